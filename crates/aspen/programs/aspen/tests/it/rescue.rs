//! A cluster that is lost: restored from a backup, or continued by the one member that is left.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_api::KeyValueStore;
use aspen_api::kv::WriteOperation;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, join, start};
use crate::process::{Node, client, program, until};
use crate::ran::Ran;
use crate::three::formed;

/// Runs `aspen cluster recover` on a folder.
fn recover(folder: &Path, flags: &[&str]) -> Ran {
    let mut command = crate::process::aspen();
    command.args(["cluster", "recover"]).arg("--data-dir").arg(folder).args(flags);
    Ran::finish(command, b"")
}

fn revision(entry: &Value) -> u64 {
    entry["mod_revision"].as_u64().unwrap()
}

#[test]
fn a_backup_taken_under_writes_begins_another_cluster() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    let lease = cli.json(&["kv", "lease", "grant", "1h"]).json()["lease_id"].to_string();
    assert_eq!(cli.run(&["kv", "set", "leased", "v", "--lease", &lease]).code, 0);

    let written = AtomicU64::new(0);
    let before = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !path.join("backups").exists() {
                let n = written.load(Ordering::SeqCst) + 1;
                assert_eq!(cli.run(&["kv", "set", &format!("app/{n:05}"), "v"]).code, 0);
                written.store(n, Ordering::SeqCst);
            }
        });
        until("some writes", || (written.load(Ordering::SeqCst) > 5).then_some(()));
        let before = written.load(Ordering::SeqCst);
        assert_eq!(cli.json(&["backup", "create", file]).json()["status"], "stored");
        before
    });
    let old = cli.json(&["kv", "get", "leased"]).json();

    let restored = start(&folder, "2", &["--restore", file]);
    let other = Cli::of(&restored);
    let held = other.json(&["kv", "count", "app/"]).json()["count"].as_u64().unwrap();
    assert!((before..=written.load(Ordering::SeqCst)).contains(&held), "{before} {held}");
    let last = format!("app/{held:05}");
    assert_eq!(other.run(&["kv", "get", &last]).code, 0, "the first {held} of them");
    let leased = other.json(&["kv", "lease", "show", &lease, "--keys"]).json();
    assert_eq!(leased["keys"], json!(["leased"]));
    let new = other.json(&["kv", "set", "leased", "w"]);
    assert_eq!(new.code, 0, "{}", new.stderr);
    let new = other.json(&["kv", "get", "leased"]).json();
    assert!(revision(&new) > revision(&old) + 1_000_000, "no revision is given out twice");

    let absent = folder.path().join("absent/file");
    let new = folder.path().join("3");
    let (_, log) = Node::start(&new, &["--restore", absent.to_str().unwrap()]).err().unwrap();
    assert!(log.contains("does not exist") && !new.exists(), "{log}");

    let (_, log) = Node::start(restored.folder(), &["--restore", file]).err().unwrap();
    assert!(log.contains("another process"), "{log}");
    assert_eq!(other.run(&["kv", "get", "leased"]).text(), "w", "it still serves");
    let used = restored.folder().to_owned();
    let _ = restored.stop();
    let (_, log) = Node::start(node.folder(), &["--restore", file]).err().unwrap();
    assert!(log.contains("restore into a new one"), "{log}");
    // The setting may stay.
    let again = Node::start(&used, &["--restore", file]).unwrap();
    assert_eq!(Cli::of(&again).run(&["kv", "get", "leased"]).text(), "w");
}

#[test]
fn a_backup_with_more_rows_than_one_transaction_deletes_is_restored() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        // Rows of another list stand for logs, which would take long to create.
        let client = client(node.folder());
        for batch in 0..3 {
            let key = |number| format!("_sys:log/0/{batch}-{number}").parse().unwrap();
            let rows = (0..500).map(|number| WriteOperation::set(key(number), "{}"));
            client.write(rows.collect()).await.unwrap();
        }
    });
    let path = folder.path().join("backup");
    assert_eq!(cli.run(&["backup", "create", path.to_str().unwrap()]).code, 0);
    let restored = start(&folder, "2", &["--restore", path.to_str().unwrap()]);
    assert_eq!(Cli::of(&restored).json(&["kv", "count", "_sys:log/0/"]).json()["count"], 0);
}

#[test]
fn a_restore_that_was_interrupted_is_repeated_and_not_forgotten() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let value = "v".repeat(1 << 19);
    for n in 0..8 {
        let set = Cli::of(&node)
            .run_with(&["kv", "set", &n.to_string(), "--file", "-"], value.as_bytes());
        assert_eq!(set.code, 0);
    }
    let backup = folder.path().join("backup");
    let flags = ["--restore", backup.to_str().unwrap()];
    assert_eq!(Cli::of(&node).run(&["backup", "create", flags[1]]).code, 0);
    let new = folder.path().join("2");
    // Files cannot grow beyond 1 MiB.
    let mut command = crate::ran::isolated(Path::new("sh"));
    command.args(["-c", "ulimit -f 2048; exec \"$0\" \"$@\""]).arg(program().get_program());
    command.args(["start", "--data-dir"]).arg(&new).args(flags);
    assert_ne!(Ran::finish(command, b"").code, 0);
    let (_, log) = Node::start(&new, &["--existing"]).err().unwrap();
    assert!(log.contains("Continue it with --restore"), "{log}");
    let restored = Node::start(&new, &flags).unwrap();
    assert_eq!(Cli::of(&restored).json(&["kv", "count"]).json()["count"], 8);
}

#[test]
fn the_last_member_continues_alone_and_grows_again() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let cli = Cli::of(&second);
    for n in 0..20 {
        assert_eq!(cli.run(&["kv", "set", &format!("app/{n}"), "v"]).code, 0);
    }
    let path = third.folder().to_owned();
    let given_up = first.folder().to_owned();
    until("all keys at the member that will be left", || {
        let own = Cli::with(&crate::cluster::only(&third));
        let count = own.json(&["kv", "count", "app/", "--consistency", "stale"]);
        (count.json()["count"] == 20).then_some(())
    });
    let running = recover(&path, &["--yes"]);
    assert_ne!(running.code, 0, "the node runs");
    third.kill();
    let needless = recover(&path, &["--yes"]);
    assert_ne!(needless.code, 0, "the others write without it");
    assert!(needless.stderr.contains("the quorum is not lost"), "{}", needless.stderr);
    first.kill();
    second.kill();

    assert_ne!(recover(&path, &[]).code, 0, "the loss must be said");
    let recovered = recover(&path, &["--yes"]);
    assert_eq!(recovered.code, 0, "{}", recovered.stderr);
    assert!(recovered.stderr.contains("cluster lost"), "{}", recovered.stderr);
    let survivor = Node::start(&path, &TIMING).unwrap();
    let cli = Cli::of(&survivor);
    assert_eq!(cli.json(&["kv", "count", "app/"]).json()["count"], 20);
    assert_eq!(cli.run(&["kv", "set", "app/20", "v"]).code, 0);
    let new = cli.json(&["kv", "get", "app/20"]).json();
    assert!(revision(&new) > 1 << 40, "no revision is given out twice");
    assert_eq!(cli.run(&["kv", "get", "app/0", "--revision", "12"]).code, 1, "it is compacted");
    let status = cli.json(&["cluster", "status"]).json();
    assert_eq!(status["items"].as_array().unwrap().len(), 1);
    let (added, _) = join(&folder, "4", &cli, &survivor);
    until("the keys at a new member", || {
        let own = Cli::with(&crate::cluster::only(&added));
        let count = own.json(&["kv", "count", "app/", "--consistency", "stale"]);
        (count.code == 0 && count.json()["count"] == 21).then_some(())
    });

    let given_up = Node::start(&given_up, &TIMING).unwrap();
    until("word of the node that was given up", || {
        let health = cli.json(&["cluster", "health"]).document().to_string();
        health.contains("member 1 of another cluster").then_some(())
    });
    drop(given_up);
}

#[test]
fn a_folder_with_logs_of_an_older_version_is_refused_unchanged() {
    let folder = TempDir::new().unwrap();
    let location = folder.path().join("logs/x");
    std::fs::create_dir_all(&location).unwrap();
    let id = "11".repeat(16);
    let settings = json!({ "replicas": 1 });
    let log = json!({ "format": 1, "id": id, "name": "x", "members": [1], "settings": settings });
    std::fs::write(location.join("log.json"), log.to_string()).unwrap();
    let (_, said) = Node::start(folder.path(), &[]).err().unwrap();
    assert!(said.contains("an older version wrote it"), "{said}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
}
