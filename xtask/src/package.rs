//! `cargo xtask package`: builds what users install, with the scripts in `packaging/`.

use std::path::Path;
use std::{env, fs};

use crate::{commands, licenses};

/// A package and its script.
struct Package {
    name: &'static str,
    about: &'static str,
    needs_linux: bool,
}

const PACKAGES: &[Package] = &[
    Package {
        name: "deb",
        about: "Debian and Ubuntu: programs, service, man pages",
        needs_linux: true,
    },
    Package {
        name: "tar",
        about: "other Linux distributions and macOS: the programs in an archive",
        needs_linux: false,
    },
    Package {
        name: "image",
        about: "container image for Docker, Podman and Kubernetes",
        needs_linux: true,
    },
    Package { name: "python", about: "wheel for Python", needs_linux: false },
    Package { name: "npm", about: "package for Node.js", needs_linux: false },
    Package { name: "go", about: "module for Go with its compiled library", needs_linux: false },
];

/// The packages that this system can build.
fn packages() -> impl Iterator<Item = &'static Package> {
    PACKAGES.iter().filter(|package| cfg!(target_os = "linux") || !package.needs_linux)
}

/// What a command line asks for.
#[derive(Debug, PartialEq, Eq)]
struct Request<'a> {
    names: Vec<&'a str>,
    profile: &'a str,
}

/// How the command is used.
fn usage() -> String {
    let mut text = String::from(
        "usage: cargo xtask package [--profile PROFILE] [PACKAGE ..]\n\n\
         Builds packages into dist/: all of them, or those that you name. Also writes SHA256SUMS, and the \
         licences of\nother authors' code to THIRD-PARTY.txt.\n\n",
    );
    for package in packages() {
        text.push_str(&format!("  {:<10} {}\n", package.name, package.about));
    }
    text.push_str(
        "\nThe profile is one of Cargo's: dist (the default) makes the fastest programs, and release takes half the \
         time.\n\n\
         Examples:\n  \
         cargo xtask package\n  \
         cargo xtask package deb python --profile release",
    );
    text
}

fn parse<'a>(words: &[&'a str]) -> Result<Request<'a>, String> {
    let mut request = Request { names: Vec::new(), profile: "dist" };
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match (*word, word.strip_prefix("--profile=")) {
            (_, Some(profile)) => request.profile = profile,
            ("--profile", _) => {
                request.profile = words.next().ok_or("--profile needs a name, such as release")?;
            }
            (name, _) if packages().any(|package| package.name == name) => {
                request.names.push(name);
            }
            (other, _) => return Err(format!("there is no package {other}\n\n{}", usage())),
        }
    }
    if request.names.is_empty() {
        request.names = packages().map(|package| package.name).collect();
    }
    Ok(request)
}

/// Builds packages one after the other, and stops at the first that fails.
pub(crate) fn run(root: &Path, words: &[&str]) -> Result<(), String> {
    if words.iter().any(|word| ["--help", "-h"].contains(word)) {
        println!("{}", usage());
        return Ok(());
    }
    let request = parse(words)?;
    // The scripts copy this list into the packages.
    let list = licenses::list(root)?;
    let dist = root.join(env::var_os("DIST").unwrap_or_else(|| "dist".into()));
    fs::create_dir_all(&dist)
        .and_then(|()| fs::write(dist.join("THIRD-PARTY.txt"), list))
        .map_err(|error| format!("cannot write to {}: {error}", dist.display()))?;
    println!("dist/THIRD-PARTY.txt");
    for name in request.names.into_iter().chain(["checksums"]) {
        let mut command = commands::command(root.join("packaging").join(name));
        command.env("PROFILE", request.profile).current_dir(root);
        let status =
            command.status().map_err(|error| format!("cannot run packaging/{name}: {error}"))?;
        if !status.success() {
            return Err(format!("packaging/{name} failed; the messages above say why"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_packages_are_built_unless_some_are_named() {
        assert_eq!(parse(&[]).unwrap().names.len(), PACKAGES.len());
        let asked = parse(&["deb", "--profile", "release", "go"]).unwrap();
        assert_eq!(asked, Request { names: vec!["deb", "go"], profile: "release" });
        assert!(parse(&["rpm"]).unwrap_err().contains("there is no package rpm"));
        assert!(parse(&["--profile"]).is_err());
    }

    #[test]
    fn each_package_has_a_script() {
        for package in PACKAGES {
            let script = crate::repo::root().join("packaging").join(package.name);
            assert!(script.is_file(), "{}", script.display());
        }
    }
}
