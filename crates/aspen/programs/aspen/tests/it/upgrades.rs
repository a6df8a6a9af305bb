//! The upgrade gate on real nodes: one program that understands as many feature levels as a
//! variable for tests says.

use std::path::Path;

use aspen_api::Level;
use serde_json::Value;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::TIMING;
use crate::process::{Node, program, ticket, ticket_path, until};

const OLD: u32 = Level::TOP.0;
const NEW: u32 = OLD + 1;
const FINISH: [&str; 3] = ["cluster", "upgrade", "finish"];

/// A node of a folder whose program understands levels up to `top`.
fn start(folder: &Path, top: u32, flags: &[&str]) -> Node {
    let flags = [&TIMING[..], flags].concat();
    Node::start_with(folder, "ASPEN_TEST_TOP_LEVEL", top.to_string(), &flags)
}

fn join(folder: &Path, top: u32, cli: &Cli, first: &Node) -> (Node, u64) {
    let ticket = ticket_path(first.folder());
    let node = start(folder, top, &["--ticket", ticket.to_str().unwrap()]);
    let id: u64 = node.field("node_id").parse().unwrap();
    let addr = format!("{}@{}", node.field("entity_id"), node.field("udp"));
    let added = cli.run(&["cluster", "add-learner", "--node-id", &id.to_string(), "--addr", &addr]);
    assert_eq!(added.code, 0, "{}", added.stderr);
    (node, id)
}

fn status(cli: &Cli) -> (Value, String) {
    let ran = cli.json(&["cluster", "status"]);
    let note = cli.run(&["cluster", "status"]).stderr;
    (ran.json(), note)
}

fn level(cli: &Cli) -> u32 {
    status(cli).0["feature_level"].as_u64().unwrap().try_into().unwrap()
}

/// Ends the upgrade once the leader has heard from all members.
fn finish(cli: &Cli) {
    until("the end of the upgrade", || (cli.run(&FINISH).code == 0).then_some(()));
    until("the new level", || (level(cli) == NEW).then_some(()));
}

#[test]
fn the_way_back_is_open_until_an_operator_finishes_the_upgrade() {
    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name);
    let first = start(&path("1"), OLD, &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let (second, two) = join(&path("2"), OLD, &cli, &first);
    let (third, three) = join(&path("3"), OLD, &cli, &first);
    let two = two.to_string();
    let three = three.to_string();
    let voters = cli.run(&["cluster", "change-membership", "1", &two, &three]);
    assert_eq!(voters.code, 0, "{}", voters.stderr);
    let nodes = [&first, &second, &third];
    until("the tickets with all members", || {
        nodes.iter().all(|node| ticket(node.folder()).peers().len() == 3).then_some(())
    });

    // One member after the other is upgraded, and one is taken back before the step.
    third.stop();
    let third = start(&path("3"), NEW, &[]);
    second.stop();
    let second = start(&path("2"), NEW, &[]);
    second.stop();
    let second = start(&path("2"), OLD, &[]);
    until("status naming the members that hold the step back", || {
        let (_, note) = status(&Cli::of(&third));
        let names = |id: &str| {
            let waiting = note.lines().find_map(|line| line.split_once("It waits for "));
            waiting
                .is_some_and(|(_, all)| all.split(", ").any(|it| it.ends_with(&format!("/{id}"))))
        };
        (names("1") && names(&two) && !names(&three)).then_some(())
    });
    until("a refusal that names the old member", || {
        let ran = cli.run(&FINISH);
        assert_ne!(ran.code, 0);
        ran.stderr.contains(&format!("/{two} runs an older version")).then_some(())
    });
    assert_eq!(cli.run(&["kv", "set", "k", "before"]).code, 0);

    second.stop();
    let second = start(&path("2"), NEW, &[]);
    first.stop();
    let first = start(&path("1"), NEW, &[]);
    until("the advice", || (status(&Cli::of(&second)).0["upgrade"] == "unfinished").then_some(()));
    assert_eq!(Cli::of(&second).run(&["kv", "get", "k"]).text(), "before");
    first.stop();
    let first = start(&path("1"), OLD, &[]);
    assert_eq!(Cli::of(&first).run(&["kv", "set", "old", "again"]).code, 0);
    first.stop();
    let first = start(&path("1"), NEW, &[]);
    assert_eq!(level(&Cli::of(&second)), OLD);
    finish(&Cli::of(&first));
    assert_eq!(Cli::of(&second).json(&FINISH).json()["has_changed"], false);
    assert_eq!(Cli::of(&second).run(&["kv", "get", "k"]).text(), "before");

    // There is no way back for a member: it says which versions are meant and changes nothing.
    first.stop();
    let refusal = refused(&path("1"), OLD);
    assert!(refusal.contains(&format!("needs feature level {NEW}")), "{refusal}");
    assert!(refusal.contains("no way back"), "{refusal}");
    assert!(refusal.contains(env!("CARGO_PKG_VERSION")), "{refusal}");
    let first = start(&path("1"), NEW, &[]);
    until("the member's return", || (level(&Cli::of(&first)) == NEW).then_some(()));

    // Nor does a node join that understands less.
    let late = start(&path("4"), OLD, &["--ticket", ticket_path(first.folder()).to_str().unwrap()]);
    let addr = format!("{}@{}", late.field("entity_id"), late.field("udp"));
    let id = late.field("node_id");
    let cli = Cli::of(&second);
    let added = cli.run(&["cluster", "add-learner", "--node-id", &id, "--addr", &addr]);
    assert_eq!(added.code, 1, "{}", added.stderr);
    assert!(added.stderr.contains(&format!("this cluster is at level {NEW}")), "{}", added.stderr);
}

#[test]
fn an_upgrade_brings_no_replaced_member_back() {
    let folder = TempDir::new().unwrap();
    let path = |number: usize| folder.path().join(number.to_string());
    let mut nodes = vec![start(&path(0), OLD, &["--node-id", "1"])];
    let mut ids = vec![1];
    // Each of these takes the place of the one before and the last is added beside it.
    for number in 1..4 {
        let newest = nodes.last().unwrap();
        let (node, id) = join(&path(number), OLD, &Cli::of(newest), newest);
        let id = id.to_string();
        let before = ids[number - 1].to_string();
        let promote = ["cluster", "promote", &id, "--force"];
        let replace = ["--replace-node", &before];
        let options = if number < 3 { &replace[..] } else { &[] };
        let promoted = Cli::of(newest).run(&[&promote[..], options].concat());
        assert_eq!(promoted.code, 0, "{}", promoted.stderr);
        nodes.push(node);
        ids.push(id.parse().unwrap());
    }
    let members = |cli: &Cli| -> Vec<u64> {
        let status = until("a leader", || {
            let ran = cli.json(&["cluster", "status"]);
            (ran.code == 0).then(|| ran.json())
        });
        let nodes = status["items"].as_array().unwrap().iter();
        nodes.map(|node| node["node_id"].as_u64().unwrap()).collect()
    };
    let mut expected = ids[2..].to_vec();
    expected.sort_unstable();
    let ticket = Cli::with(&ticket(nodes[3].folder()));
    assert_eq!(members(&ticket), expected);
    for (number, id) in ids.iter().enumerate() {
        nodes.remove(number).stop();
        nodes.insert(number, start(&path(number), NEW, &[]));
        assert_eq!(members(&ticket), expected, "after the upgrade of node {id}");
    }
    finish(&ticket);
    assert_eq!(members(&ticket), expected);
}

#[test]
fn a_backup_of_a_newer_version_is_refused_and_leaves_no_trace() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder.path().join("1"), NEW, &[]);
    let cli = Cli::of(&node);
    until("the step", || (level(&cli) == NEW).then_some(()));
    let backup = folder.path().join("backup");
    let file = backup.to_str().unwrap();
    assert_eq!(cli.run(&["backup", "create", file]).code, 0);
    let new = folder.path().join("2");
    let (_, log) = Node::start(&new, &["--restore", file]).err().unwrap();
    assert!(log.contains("a newer version has written the backup"), "{log}");
    assert!(!new.exists());

    let old = start(&folder.path().join("3"), OLD, &[]);
    let cli = Cli::of(&old);
    assert_eq!(
        cli.json(&["backup", "ls", file]).json()["items"][0]["version"],
        env!("CARGO_PKG_VERSION")
    );
    let refused = cli.run(&["restore", file, "--only", "key:a"]);
    assert!(refused.code != 0 && refused.stderr.contains("a newer version"), "{}", refused.stderr);
}

/// What a node says that ends by itself.
fn refused(folder: &Path, top: u32) -> String {
    let mut command = program();
    command.env("ASPEN_TEST_TOP_LEVEL", top.to_string());
    let output = command.arg("--data-dir").arg(folder).args(TIMING).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_folder_with_older_rows_is_refused_and_stays_as_it_is() {
    let folder = TempDir::new().unwrap();
    // The magic, version 2 and the checksum.
    std::fs::write(folder.path().join("member"), b"ASPENMBR\x02\0\0\0\xf4\x7d\xdf\xaf").unwrap();
    for verb in ["start", "init"] {
        let mut node = crate::process::aspen();
        node.arg(verb).arg("--data-dir").arg(folder.path());
        let ran = crate::ran::Ran::finish(node, b"");
        assert!(
            ran.code != 0 && ran.stderr.contains("an older version wrote it"),
            "{}",
            ran.stderr
        );
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
