//! The drill in which disks are stolen. Nodes with odd numbers encrypt their folders in all drills.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::cluster::{Cluster, NODES, Shells};
use super::harness::{Drill, sample};

/// The files that `docs/encryption.md` lists as plain, beside the caches.
const PLAIN: [&str; 21] = [
    "address",
    "cache-dir",
    "charts",
    "cluster-settings",
    "cluster-ticket.txt",
    "encryption-keys",
    "http-address",
    "known",
    "late",
    "lock",
    "log-scrub",
    "log.json",
    "machines",
    "names",
    "node_id",
    "open",
    "removed",
    "requires_tokens",
    "secrets-audit.jsonl",
    "secrets-refused.jsonl",
    "starts",
];

/// The paths below a folder of the files that `grep` lists with these flags.
fn grep(folder: &Path, flags: &str, text: &str) -> BTreeSet<String> {
    let found = Command::new("grep").args([flags, text]).current_dir(folder).output().unwrap();
    assert!(matches!(found.status.code(), Some(0 | 1)), "{found:?}");
    String::from_utf8(found.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "cargo xtask test drills"]
fn a_stolen_disk_shows_only_what_the_documents_list() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start_on(&folder, |mut flags| {
        flags.push("--compress-blobs=false".to_owned());
        Cluster::form(folder.path(), flags, Shells::default())
    });
    drill.write_all();
    drill.cluster.make_leader(3);
    drill.write_all();
    drill.cluster.admin("cluster snapshot");
    drill.check();
    NODES.into_iter().for_each(|id| drill.cluster.kill(id));

    // The samples of all rounds begin like this.
    let marker = &sample(0)[..10];
    let plain = grep(&drill.cluster.data(2), "-rlF", marker);
    for part in ["log/", "blobs/", "logs/"] {
        assert!(plain.iter().any(|path| path.starts_with(part)), "{part} is not in {plain:?}");
    }
    for data in [1, 3].map(|id| drill.cluster.data(id)) {
        let mut readable = grep(&data, "-rlF", marker);
        // Probes of secrets use samples as names, which the audit is meant to show.
        readable.retain(|path| !path.starts_with("forge/") && !path.starts_with("secrets-audit"));
        assert_eq!(readable, BTreeSet::new());
        let mut unlisted = grep(&data, "-rLF", "NETCRYP1");
        unlisted.retain(|path| {
            let is_listed = PLAIN.iter().any(|name| path.rsplit('/').next() == Some(name));
            // The cache of blobs has a key that only its process knows.
            let is_cache = path.starts_with("forge/") || path.starts_with("blobs/cache/");
            !is_listed && !is_cache && data.join(path).metadata().unwrap().len() > 0
        });
        assert_eq!(unlisted, BTreeSet::new());
    }
}
