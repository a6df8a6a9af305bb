//! The library for plugins, as new projects get it: it is not on crates.io.

/// `Cargo.toml` of the copy.
pub(crate) const CARGO_TOML: &str = include_str!("../templates/sdk.toml");

/// The format settings, so that `cargo fmt` changes nothing.
pub(crate) const RUSTFMT_TOML: &str = include_str!("../../../../../../rustfmt.toml");

macro_rules! files {
    ($($path:literal),* $(,)?) => {
        /// The files under `src`, and their texts.
        pub(crate) const FILES: &[(&str, &str)] =
            &[$(($path, include_str!(concat!("../../guest-sdk/src/", $path)))),*];
    };
}

files! {
    "data.rs",
    "functions.rs",
    "guest.rs",
    "host.rs",
    "host/documents.rs",
    "host/federation.rs",
    "host/full.rs",
    "host/hooks.rs",
    "host/kv.rs",
    "host/sql.rs",
    "lib.rs",
    "plugin.rs",
    "request.rs",
    "testing.rs",
    "testing/mocks.rs",
    "testing/store.rs",
    "topic.rs",
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;

    fn crates() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
    }

    fn files(folder: &Path, root: &Path, found: &mut Vec<String>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                files(&path, root, found);
            } else {
                found.push(path.strip_prefix(root).unwrap().to_str().unwrap().to_owned());
            }
        }
    }

    #[test]
    fn the_copy_is_whole() {
        let root = crates().join("guest-sdk/src");
        let mut found = Vec::new();
        files(&root, &root, &mut found);
        found.sort();
        assert_eq!(FILES.iter().map(|(path, _)| *path).collect::<Vec<_>>(), found);
    }

    /// The dependencies of a manifest, each with the first text of its line in quotation marks.
    fn dependencies(manifest: &str) -> Vec<(String, String)> {
        let lines = manifest.lines().skip_while(|line| !line.contains("dependencies]")).skip(1);
        let lines =
            lines.take_while(|line| !line.starts_with('[')).filter(|line| line.contains('='));
        let pair = |line: &str| {
            let (name, value) = line.split_once(" = ").unwrap();
            (name.to_owned(), value.split('"').nth(1).unwrap_or_default().to_owned())
        };
        lines.map(pair).collect()
    }

    #[test]
    fn the_copy_has_the_dependencies_of_the_library() {
        let read = |path: &str| fs::read_to_string(crates().join(path)).unwrap();
        let workspace = dependencies(&read("../../../../Cargo.toml"));
        let own = dependencies(CARGO_TOML);
        let names: Vec<_> = own.iter().map(|(name, _)| name.clone()).collect();
        let expected = dependencies(&read("guest-sdk/Cargo.toml"));
        assert_eq!(names, expected.into_iter().map(|(name, _)| name).collect::<Vec<_>>());
        assert!(own.iter().all(|one| workspace.contains(one)), "{own:?}");
    }
}
