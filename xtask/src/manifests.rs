//! Versions, features and lints live at the root, and each crate has one integration binary, and one where
//! allocations are counted. Only libraries with examples look for them, since each search takes seconds.

use std::path::Path;

use toml::{Table, Value};

use crate::repo::{Package, Repo, TextFile, read};
use crate::violation::Violation;

const SECTIONS: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

/// Crates with a table of their own. `net-wasm` loads compiled code, plugins declare the functions that they
/// import, and the packages for other languages consist of functions for them. These take `unsafe`, and a lint
/// that is forbidden above cannot be allowed in one place.
const OWN_LINTS: [&str; 5] = [
    "crates/net/compute/wasm/Cargo.toml",
    "crates/aspen/systems/plugins/guest-sdk/Cargo.toml",
    "sdk/c/Cargo.toml",
    "sdk/python/Cargo.toml",
    "sdk/typescript/native/Cargo.toml",
];

/// Crates of this workspace with features. Programs for a first look leave out what runs WebAssembly modules,
/// since it takes longer to build than all the rest.
const HAVE_FEATURES: [&str; 3] = ["aspen-plugins", "net-daemons", "net-wasm"];

/// Judges the repository.
pub(crate) fn run(repo: &Repo) -> Result<Vec<Violation>, String> {
    let mut found = Vec::new();
    for package in repo.members() {
        let path = &package.manifest_path;
        let location = path.strip_prefix(&repo.root).unwrap_or(path);
        found.extend(manifest(location, &read(path)?)?);
        found.extend(integration_tests(location, package));
        let folder = location.parent().unwrap_or(location).join("src");
        let sources = repo.sources.iter().filter(|file| Path::new(&file.path).starts_with(&folder));
        found.extend(unit_tests(location, package, sources.clone()));
        found.extend(doc_tests(location, package, sources));
    }
    Ok(found)
}

/// The section, name and value of each dependency of a manifest, on any platform.
pub(crate) fn dependencies(manifest: &Table) -> Vec<(&'static str, &String, &Value)> {
    let platforms = manifest.get("target").and_then(Value::as_table).into_iter().flatten();
    let mut all = Vec::new();
    for table in platforms.filter_map(|(_, table)| table.as_table()).chain([manifest]) {
        for section in SECTIONS {
            let stated = table.get(section).and_then(Value::as_table).into_iter().flatten();
            all.extend(stated.map(|(name, value)| (section, name, value)));
        }
    }
    all
}

fn manifest(location: &Path, text: &str) -> Result<Vec<Violation>, String> {
    let location = location.display().to_string();
    let manifest: Table = text.parse().map_err(|error| format!("{location}: {error}"))?;
    let mut found = Vec::new();
    let is_inherited = |value: Option<&Value>| {
        value.and_then(|value| value.get("workspace")).and_then(Value::as_bool) == Some(true)
    };
    let is_own = OWN_LINTS.iter().any(|path| location.ends_with(path));
    if !is_own && !is_inherited(manifest.get("lints")) {
        let fix = "add [lints] workspace = true";
        found.push(Violation::new(&location, "the crate does not take the workspace's lints", fix));
    }
    for (_, name, value) in dependencies(&manifest) {
        let what = match (is_inherited(Some(value)), value.get("features")) {
            (true, None) => continue,
            (true, Some(_)) if HAVE_FEATURES.contains(&&**name) => continue,
            // Cargo compiles a package once for each set of features, and everything above it.
            (true, Some(features)) => format!("{name} has features of its own: {features}"),
            (false, _) => format!("{name} has a version of its own: {value}"),
        };
        let fix = format!("state it in the root manifest and write {name}.workspace = true");
        found.push(Violation::new(&location, what, fix));
    }
    Ok(found)
}

fn integration_tests(location: &Path, package: &Package) -> Vec<Violation> {
    let is_test = |kinds: &[String]| kinds.iter().any(|kind| kind == "test");
    let tests = package.targets.iter().filter(|target| is_test(&target.kind));
    // What counts allocations has an allocator of its own.
    let others = tests.filter(|target| !["it", "memory"].contains(&&*target.name));
    others
        .map(|target| {
            let what = format!("{} is an integration binary beside tests/it", target.name);
            let fix = "make it a module of tests/it/main.rs: every binary links the crate again";
            Violation::new(location.display().to_string(), what, fix)
        })
        .collect()
}

/// Unit tests must run, and a crate without any is not compiled a second time for them.
fn unit_tests<'a>(
    location: &Path,
    package: &Package,
    mut sources: impl Iterator<Item = &'a TextFile>,
) -> Option<Violation> {
    let is_tested = package.targets.iter().any(|target| target.test && target.kind != ["test"]);
    let (what, fix) = match (is_tested, sources.any(TextFile::has_tests)) {
        (true, false) => ("the crate has no unit tests", "add test = false"),
        (false, true) => ("the unit tests of the crate do not run", "remove test = false"),
        (true, true) | (false, false) => return None,
    };
    Some(Violation::new(
        location.display().to_string(),
        what,
        format!("{fix} below [lib] or [[bin]]"),
    ))
}

/// Examples in a library's documents must run, and a library without any says so.
fn doc_tests<'a>(
    location: &Path,
    package: &Package,
    mut sources: impl Iterator<Item = &'a TextFile>,
) -> Option<Violation> {
    let is_library = |kind: &String| ["lib", "proc-macro"].contains(&kind.as_str());
    let library = package.targets.iter().find(|target| target.kind.iter().any(is_library))?;
    let (what, fix) = match (library.doctest, sources.any(|file| has_example(&file.text))) {
        (true, false) => ("no document of the library has an example", "add doctest = false"),
        (false, true) => ("examples of the library do not run", "remove doctest = false"),
        _ => return None,
    };
    Some(Violation::new(location.display().to_string(), what, format!("{fix} below [lib]")))
}

/// Whether a doc comment has a block of Rust.
fn has_example(text: &str) -> bool {
    let mut is_open = false;
    text.lines().map(str::trim_start).any(|line| {
        let comment = line.strip_prefix("//!").or_else(|| line.strip_prefix("///"));
        let Some(fence) = comment.and_then(|comment| comment.trim().strip_prefix("```")) else {
            is_open &= comment.is_some();
            return false;
        };
        is_open = !is_open;
        let language = fence.split(',').next().unwrap_or_default();
        is_open && ["", "rust", "no_run", "should_panic", "compile_fail"].contains(&language)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repo::Target;

    fn faults(text: &str) -> Vec<String> {
        let found = manifest(Path::new("a/Cargo.toml"), text).unwrap();
        found.into_iter().map(|fault| fault.what).collect()
    }

    #[test]
    fn own_versions_and_missing_lints_are_found() {
        let good = "[dependencies]\na.workspace = true\nb = { workspace = true }\n\
                    [lints]\nworkspace = true";
        assert_eq!(faults(good), Vec::<String>::new());
        assert_eq!(
            faults("[dependencies]\na.workspace = true"),
            ["the crate does not take the workspace's lints"]
        );
        for section in SECTIONS {
            let text = format!("[{section}]\na = \"1\"\n[lints]\nworkspace = true");
            assert_eq!(faults(&text), ["a has a version of its own: \"1\""]);
            let text = format!(
                "[{section}]\na = {{ workspace = true, features = [\"b\"] }}\n[lints]\nworkspace = true"
            );
            assert_eq!(faults(&text), ["a has features of its own: [\"b\"]"]);
        }
        assert!(manifest(Path::new("a"), "[").is_err());
    }

    #[test]
    fn a_needless_test_binary_and_tests_that_never_run_are_found() {
        let target = |name: &str, kind: &str| Target {
            name: name.into(),
            kind: vec![kind.into()],
            doctest: false,
            test: true,
        };
        let mut package = Package {
            id: "a".into(),
            name: "a".into(),
            manifest_path: "a/Cargo.toml".into(),
            dependencies: Vec::new(),
            targets: vec![target("a", "lib"), target("it", "test")],
        };
        assert_eq!(integration_tests(Path::new("a"), &package), []);
        package.targets.push(target("more", "test"));
        assert_eq!(integration_tests(Path::new("a"), &package).len(), 1);

        let source = [TextFile { path: "a/src/lib.rs".into(), text: "#[test]".into() }];
        assert_eq!(unit_tests(Path::new("a"), &package, source.iter()), None);
        assert!(unit_tests(Path::new("a"), &package, [].iter()).is_some());
        package.targets[0].test = false;
        assert!(unit_tests(Path::new("a"), &package, source.iter()).is_some());
    }

    #[test]
    fn examples_are_rust_in_doc_comments() {
        assert!(has_example("//! ```\n//! f();\n//! ```"));
        assert!(has_example("/// ```text\n/// a\n/// ```\n///\n    /// ```no_run\n    /// f();"));
        assert!(!has_example("//! ```text\n//! a\n//! ```\nfn f() {} // ```"));
    }
}
