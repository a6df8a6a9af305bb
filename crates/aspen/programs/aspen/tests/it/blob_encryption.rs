//! `aspen start --encrypt-blobs` on real nodes.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join_with, only, start};
use crate::process::{Node, until};

const ENCRYPT: &str = "--encrypt-blobs";

/// Whether any file below a folder has this text.
fn has(folder: &Path, text: &str) -> bool {
    let found = Command::new("grep").args(["-rqF", text]).arg(folder).status().unwrap();
    assert!(matches!(found.code(), Some(0 | 1)), "{found}");
    found.success()
}

/// Stores a text, and returns its hash.
fn put(folder: &TempDir, cli: &Cli, text: &str) -> Result<String, String> {
    let file = folder.path().join("file");
    std::fs::write(&file, text).unwrap();
    let put = cli.run(&["blob", "put", file.to_str().unwrap()]);
    if put.code == 0 { Ok(put.text().trim().to_owned()) } else { Err(put.stderr) }
}

/// Waits until so many members have blobs, and have encrypted them.
fn until_encrypted(cli: &Cli, members: usize) {
    until("encrypted blobs", || {
        let status = cli.run(&["--json", "blob", "status"]);
        let status: serde_json::Value = serde_json::from_slice(&status.stdout).ok()?;
        let nodes = status["items"].as_array()?;
        let is_done = |node: &&serde_json::Value| {
            node["is_encrypted"] == true && node["unencrypted_bytes"] == 0 && node["blobs"] != 0
        };
        (nodes.iter().filter(is_done).count() == members).then_some(())
    });
}

fn until_health_says(cli: &Cli, text: &str) {
    until(text, || cli.run(&["cluster", "health"]).text().contains(text).then_some(()));
}

#[test]
fn members_encrypt_their_blobs_once_they_have_the_seal_key() {
    let folder = TempDir::new().unwrap();
    let key = folder.path().join("seal.key").display().to_string();
    let old = "an old plain text";
    let new = "a new plain text";
    let first = start(&folder, "1", &[]);
    let old_hash = put(&folder, &Cli::of(&first), old).unwrap();
    assert!(has(first.folder(), old));
    assert!(first.stop().0.success());

    // No node has a seal key yet.
    let first = start(&folder, "1", &[ENCRYPT]);
    until_health_says(&Cli::of(&first), "--seal-key-file");
    assert!(first.stop().0.success());

    let first = start(&folder, "1", &[ENCRYPT, "--seal-key-file", &key]);
    let cli = Cli::with(&only(&first));
    until_encrypted(&cli, 1);
    // It has no file, and gets the key from the first.
    let (second, _) = join_with(&folder, "2", &cli, &first, &[ENCRYPT], &[]);
    let other = Cli::with(&only(&second));
    let new_hash = until("an upload", || put(&folder, &other, new).ok());
    until_encrypted(&cli, 2);
    assert_eq!(other.run(&["blob", "get", &old_hash]).text(), old);
    assert_eq!(cli.run(&["blob", "get", &new_hash]).text(), new);
    for node in [second, first] {
        let data = node.folder().to_owned();
        assert!(node.stop().0.success());
        assert!(!has(&data, old) && !has(&data, new));
    }

    let (status, log) = Node::start(&folder.path().join("1"), &[]).err().unwrap();
    assert!(!status.success() && log.contains(ENCRYPT), "{log}");
}
