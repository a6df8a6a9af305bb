//! Lists the crates of other authors that our packages contain, with their licence texts and notices.
//!
//! Invariants: the list is the same on each platform, so one file serves a whole release. A crate without a
//! licence text is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::commands;
use crate::repo::read;

/// The platforms of the release workflow.
const TARGETS: [&str; 3] =
    ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"];

/// Each compiled part of the packages: its name in the list, its workspace, and how Cargo selects it.
const PARTS: [(&str, &str, &str); 3] = [
    ("aspen", "Cargo.toml", "--package=aspen --features=wasm"),
    ("net-sql", "sql/Cargo.toml", "--package=net-sql"),
    ("SDKs", "Cargo.toml", "-p mesh-sdk-c -p mesh-sdk-python -p mesh-sdk-typescript"),
];

const INTRODUCTION: &str = "\
Third-party software in Aspen

The program aspen, the SQL engine net-sql and the SDKs contain the Rust crates below, unchanged. The source of
each crate is at https://crates.io/crates/NAME/VERSION. They also contain Rust's standard library
(MIT OR Apache-2.0, https://github.com/rust-lang/rust).

The licence texts and notices follow the list. They are all that each crate includes, so some belong to a
licence that we did not choose, or to files that we do not compile.

crate version | licence | repository | contained in
";

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Crate>,
}

/// A crate, as `cargo metadata` describes it.
#[derive(Clone, Default, Deserialize)]
struct Crate {
    name: String,
    version: String,
    /// `None` for our own crates.
    source: Option<String>,
    license: Option<String>,
    repository: Option<String>,
    authors: Vec<String>,
    manifest_path: PathBuf,
    #[serde(skip)]
    parts: Vec<&'static str>,
}

impl Crate {
    fn title(&self) -> String {
        format!("{} {}", self.name, self.version)
    }

    fn folder(&self) -> &Path {
        self.manifest_path.parent().unwrap_or(&self.manifest_path)
    }

    /// The repository as host, owner and name. Some crates link to their own folder in it.
    fn project(&self) -> Option<Vec<&str>> {
        Some(self.repository.as_ref()?.trim_end_matches(".git").split('/').take(5).collect())
    }
}

/// The text of `THIRD-PARTY.txt`.
pub(crate) fn list(root: &Path) -> Result<String, String> {
    let mut crates = BTreeMap::new();
    for (part, manifest, selection) in PARTS {
        for found in linked(root, manifest, selection)? {
            crates.entry(found.title()).or_insert(found).parts.push(part);
        }
    }
    render(root, &crates.into_values().collect::<Vec<_>>())
}

/// The crates of other authors that a build links. Macros, build scripts and tests are not shipped.
fn linked(root: &Path, manifest: &str, selection: &str) -> Result<Vec<Crate>, String> {
    let cargo = |words: &str, target_flag: &str| {
        let mut command = commands::command(env!("CARGO"));
        command.args(words.split(' ')).args(["--locked", "--manifest-path", manifest]);
        command.args(TARGETS.map(|target| format!("{target_flag}={target}"))).current_dir(root);
        let output = command.output().map_err(|error| format!("cannot run cargo: {error}"))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(format!("cargo {words} failed:\n{said}"));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    // `cargo metadata` merges the features of the whole workspace, so `cargo tree` selects the crates.
    let words =
        format!("tree --edges=normal,no-proc-macro --prefix=none --color=never {selection}");
    let tree = cargo(&words, "--target")?;
    let names: BTreeSet<&str> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    let metadata = cargo("metadata --format-version=1 --all-features", "--filter-platform")?;
    let Metadata { mut packages } = serde_json::from_str(&metadata)
        .map_err(|error| format!("cannot read the output of cargo metadata: {error}"))?;
    packages.retain(|it| {
        it.source.is_some() && names.contains(format!("{} v{}", it.name, it.version).as_str())
    });
    Ok(packages)
}

fn render(root: &Path, crates: &[Crate]) -> Result<String, String> {
    let mut list = String::from(INTRODUCTION);
    // Hundreds of crates have the same text, apart from spaces. Each text is printed once, after its users.
    let mut users: BTreeMap<String, (Vec<String>, String)> = BTreeMap::new();
    for it in crates {
        let title = it.title();
        let license = it.license.as_deref().unwrap_or("see its text");
        let repository = it.repository.as_deref().unwrap_or("none");
        list.push_str(&format!("{title} | {license} | {repository} | {}\n", it.parts.join(", ")));
        for (origin, text) in texts(root, it, crates)? {
            let key = text.split_whitespace().collect();
            users.entry(key).or_insert((Vec::new(), text)).0.push(format!("{title}: {origin}"));
        }
    }
    let rule = "=".repeat(80);
    for (names, text) in users.into_values().collect::<BTreeSet<_>>() {
        list.push_str(&format!("\n{rule}\n{}\n{rule}\n\n{}\n", names.join("\n"), text.trim_end()));
    }
    Ok(list)
}

/// The licence texts and notices of a crate, each after its origin.
fn texts(root: &Path, it: &Crate, all: &[Crate]) -> Result<Vec<(String, String)>, String> {
    let mut found = files(it.folder(), Path::new(""))?;
    // Files in subfolders cover only the code that the crate has copied from others.
    if found.iter().any(|(path, _)| !path.contains('/')) {
        return Ok(found);
    }
    // A repository with several crates often publishes its licence with only some of them.
    let same_project = |other: &&Crate| it.project().is_some() && other.project() == it.project();
    for other in all.iter().filter(same_project).filter(|other| other.license == it.license) {
        let mut shared = files(other.folder(), Path::new(""))?;
        shared.retain(|(path, _)| !path.contains('/'));
        if !shared.is_empty() {
            let origin = |path| format!("{path} of {}, from the same repository", other.name);
            found.extend(shared.into_iter().map(|(path, text)| (origin(path), text)));
            return Ok(found);
        }
    }
    found.push(standard_text(root, it)?);
    Ok(found)
}

/// The text for a crate that names its licence, but has no file with it.
fn standard_text(root: &Path, it: &Crate) -> Result<(String, String), String> {
    let offers = |name| it.license.iter().flat_map(|all| all.split(" OR ")).any(|one| one == name);
    // LLVM's exception only waives conditions.
    let text = if offers("Apache-2.0") || offers("Apache-2.0 WITH LLVM-exception") {
        read(&root.join("LICENSE-APACHE"))?
    } else if offers("MIT") {
        // Without our own copyright line.
        let ours = read(&root.join("LICENSE-MIT"))?;
        ours[ours.find("Permission").ok_or("LICENSE-MIT is not the MIT licence")?..].to_owned()
    } else {
        let title = it.title();
        return Err(format!("{title} has no licence text. Add one in xtask/src/licenses.rs"));
    };
    let authors = if it.authors.is_empty() { "its authors" } else { &it.authors.join(", ") };
    Ok((format!("the standard text; copyright {authors}"), text))
}

/// The licence files in the folder `below` of a crate and in its subfolders, as path and text.
fn files(folder: &Path, below: &Path) -> Result<Vec<(String, String)>, String> {
    let failed = |error| format!("cannot read {}: {error}", folder.join(below).display());
    let mut found = Vec::new();
    for entry in fs::read_dir(folder.join(below)).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = below.join(entry.file_name());
        if entry.path().is_dir() {
            found.extend(files(folder, &path)?);
        } else if is_license(&entry.file_name().to_string_lossy().to_lowercase()) {
            let text = String::from_utf8_lossy(&fs::read(entry.path()).map_err(failed)?).into();
            found.push((path.to_string_lossy().into_owned(), text));
        }
    }
    found.sort();
    Ok(found)
}

fn is_license(name: &str) -> bool {
    let starts = ["licen", "unlicense", "copying", "copyright", "notice"];
    // Such as `copying.rs`, a garbage collector.
    let is_code = [".rs", ".sh"].iter().any(|end| name.ends_with(end));
    starts.iter().any(|start| name.starts_with(start)) && !is_code
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repo::root;

    fn published(home: &Path, name: &str, license: &str, files: &[(&str, &str)]) -> Crate {
        fs::create_dir_all(home.join(name).join("src")).unwrap();
        for (path, text) in files {
            fs::write(home.join(name).join(path), text).unwrap();
        }
        Crate {
            name: name.into(),
            version: "1.0.0".into(),
            license: Some(license.into()),
            authors: vec!["Ann".into()],
            manifest_path: home.join(name).join("Cargo.toml"),
            ..Crate::default()
        }
    }

    #[test]
    fn equal_texts_are_printed_once_and_notices_are_kept() {
        let home = tempfile::tempdir().unwrap();
        let files = [("LICENSE", "be kind"), ("src/NOTICE", "by Ben"), ("src/copying.rs", "fn f")];
        let a = published(home.path(), "a", "ISC", &files);
        let b = published(home.path(), "b", "ISC", &[("COPYING", "be\n  kind")]);
        let list = render(&root(), &[a, b]).unwrap();
        assert!(list.contains("a 1.0.0: LICENSE\nb 1.0.0: COPYING\n"), "{list}");
        assert_eq!(list.matches("kind").count(), 1);
        assert!(list.contains("by Ben") && !list.contains("fn f"), "{list}");
    }

    #[test]
    fn a_crate_without_a_file_gets_the_text_of_its_repository_or_fails() {
        let home = tempfile::tempdir().unwrap();
        let mut a = published(home.path(), "a", "ISC", &[("LICENSE", "be kind")]);
        let mut b = published(home.path(), "b", "ISC", &[]);
        let error = render(&root(), &[a.clone(), b.clone()]).unwrap_err();
        assert!(error.contains("b 1.0.0 has no licence text"), "{error}");
        a.repository = Some("https://example.com/ann/a".into());
        b.repository = Some("https://example.com/ann/a/tree/main/b".into());
        assert!(render(&root(), &[a, b]).unwrap().contains("b 1.0.0: LICENSE of a"));
    }

    #[test]
    fn the_standard_text_names_the_authors_of_the_crate() {
        let home = tempfile::tempdir().unwrap();
        let list = render(&root(), &[published(home.path(), "a", "MIT", &[])]).unwrap();
        assert!(list.contains("copyright Ann") && list.contains("Permission is hereby"), "{list}");
        assert!(!list.contains("The Aspen authors"), "{list}");
    }
}
