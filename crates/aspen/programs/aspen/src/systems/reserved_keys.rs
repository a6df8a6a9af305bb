//! Tests that each reserved key belongs to a table, so that code for all systems sees all rows.
//!
//! The test reads the sources: a running node has the keys of only those requests that a test has made.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_api::RESERVED_PREFIXES;
use aspen_kv::{MemoryStore, Store};

use super::SystemSettings;
use crate::node::host::Clients;

/// The authors of plugins choose these keys.
const OF_PLUGINS: &str = "__plugin:";

/// The Rust files below a folder, without test files.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_skipped = |path: &Path| {
        ["tests", "target", "reserved_keys"].iter().any(|name| path.file_stem().unwrap() == *name)
    };
    let files = |path: PathBuf| if path.is_dir() { sources(&path) } else { vec![path] };
    let files = paths.filter(|path| !is_skipped(path)).flat_map(files);
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// The texts in a source that name reserved keys outside of all tables, which are given by their prefixes.
fn strays<'s>(source: &'s str, tables: &[&str]) -> Vec<&'s str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let is_stray = |text: &&str| {
        let Some(rest) = RESERVED_PREFIXES.iter().find_map(|start| text.strip_prefix(start)) else {
            return false;
        };
        let is_key = !rest.is_empty() && !rest.starts_with(' ') && !text.starts_with(OF_PLUGINS);
        // A text may also be the common start of several tables.
        is_key && !tables.iter().any(|table| text.starts_with(table) || table.starts_with(text))
    };
    lines.flat_map(|line| line.split('"').skip(1)).filter(is_stray).collect()
}

#[tokio::test]
async fn each_reserved_key_in_the_sources_belongs_to_a_table() {
    let store = Store(Arc::new(MemoryStore::new()));
    let folder = tempfile::tempdir().unwrap();
    let site = aspen_part::testing::site(store, folder).await.unwrap();
    let mut all = SystemSettings::default().part(&site).unwrap().part;
    all.join(Clients::default().part(&site, net_blobs::limits::DEFAULT_RETENTION));
    all.join(crate::node::tables::part(&site));
    site.tables.set(all.tables).unwrap();
    let tables: Vec<_> = site.tables.all().iter().map(|table| table.prefix()).collect();
    assert_eq!(strays(r#"format!("_sys:new/{name}")"#, &tables), ["_sys:new/{name}"]);
    let sources = sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    assert!(sources.iter().any(|path| path.ends_with("rows.rs")), "the sources have moved");
    for path in sources {
        let source = fs::read_to_string(&path).unwrap();
        let strays = strays(&source, &tables);
        let path = path.display();
        assert!(
            strays.is_empty(),
            "{path}: declare a table for {strays:?}, and list it in the part"
        );
    }
}
