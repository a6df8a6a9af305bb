//! No restore drops the need for tokens.

use std::fs;

use super::Machine;
use crate::ran::Ran;

#[test]
fn a_restored_cluster_never_runs_without_its_tokens() {
    let mut old = Machine::new();
    let mut new = Machine::new();
    old.init(&[]);
    old.json("secret put app/db password=s3cret");
    let home = new.home.path().display();
    old.json(&format!("backup create {home}/backups --backup-key-file {home}/backup.key"));
    fs::copy(old.data().with_extension("seal-key"), new.path("seal.key")).unwrap();
    old.kill();

    let flags =
        ["--restore", "backups", "--backup-key-file", "backup.key", "--seal-key-file", "seal.key"];
    let init = [&["init"], &flags[..]].concat();
    let assert_rejected = |machine: &Machine, words: &[&str], advice| {
        let ran = Ran::finish(machine.node(words), b"");
        assert!(ran.code != 0 && ran.stderr.contains(advice), "{}", ran.stderr);
    };
    assert_rejected(&new, &flags, "aspen init --restore");
    assert_rejected(&new, &init[..5], "--seal-key-file");
    let mut overridden = new.node(&init);
    overridden.env("ASPEN_RESTORE", "other");
    assert!(Ran::finish(overridden, b"").stderr.contains("would override --restore"));
    assert!(!new.data().exists());

    // The second attempt continues the restore, and needs the key for its blobs at once.
    assert_rejected(&new, &[&init[..6], &["wrong.key"]].concat(), "cannot sign its TLS");
    new.init(&[&flags[..], &["--encrypt-blobs"]].concat());
    assert!(new.printed().contains("cluster release"));
    assert_eq!(new.json("user whoami")["requires_tokens"], true);
    assert!(new.json("secret get app/db").to_string().contains("s3cret"));
    assert_rejected(&new, &["init", "--restore", "other"], "has a cluster already");
    new.kill();
    new.spawn(&init);
    assert!(new.printed().contains("exists already"));
    let settings = fs::read_to_string(new.data().join("node.toml")).unwrap();
    assert!(!settings.contains("backup"), "{settings}");
}
