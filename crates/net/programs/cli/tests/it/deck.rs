//! `deck`: the mesh in a real terminal.

use std::path::Path;

use crate::daemons::{COUNTER, three};
use crate::program::{answer, run, until};
use crate::terminal::Terminal;

fn open(folder: &Path, node: &str) -> Option<Terminal> {
    let program = env!("CARGO_BIN_EXE_net-mesh");
    let line = format!("{program} --config-dir {} --node {node} deck", folder.display());
    Terminal::open(folder, &line)
}

/// Scenario 31: the node of an open page dies, and the deck tells what that means.
#[test]
fn the_deck_shows_a_node_that_dies_while_its_page_is_open() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let started =
        ["--node", "0", "daemon", "run", COUNTER, "--input", "clicks", "--output", "totals"];
    assert!(run(folder, &started).status.success());
    answer(folder, &["--node", "0", "log", "append", "clicks", "a", "b", "c"]);
    let mesh = until(folder, &["--node", "0", "deck"], |mesh| {
        mesh["daemons"][0]["events_read"] == 3
            && mesh["logs"].as_array().is_some_and(|logs| logs.len() > 3)
    });
    assert_eq!(
        (&mesh["failures"], &mesh["daemons"][0]["state"]),
        (&serde_json::json!([]), &"running".into())
    );

    let Some(terminal) = open(folder, "0") else { return };
    terminal.shows(&["no failures · 3 nodes · 1 daemon: 1 running"]);
    terminal.press(&["2", "Enter"]);
    terminal.shows(&["Daemon counter", "clicks from event 3", "totals from event 3"]);
    terminal.press(&["3", "Enter"]);
    terminal.shows(&["Log clicks", "3 of 3 answer", "follower", "has all events"]);

    let last = nodes[2].as_ref().unwrap().node.clone();
    terminal.press(&["1", "/", &last[..6], "Enter", "Enter"]);
    terminal.shows(&[&last, "ok"]);
    nodes[2] = None;
    terminal.shows(&[&last, "silent"]);
    terminal.resize(40, 12);
    terminal.shows(&["[1 Nodes] 2  3  4  5", &last, "silent"]);
    terminal.resize(80, 24);
    terminal.press(&["4"]);
    terminal.shows(&["degraded: ", "3 nodes, 1 away", "answer", "net-mesh node start"]);
    terminal.press(&["2"]);
    terminal.shows(&["counter", "running"]);
    terminal.press(&["q"]);
    terminal.shows(&["it ended with 0"]);
}

#[test]
fn without_a_terminal_the_deck_says_what_to_use() {
    let folder = tempfile::tempdir().unwrap();
    let _node = crate::program::Running::start(folder.path(), "default", None);
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_net-mesh"));
    let ran = command.arg("--config-dir").arg(folder.path()).arg("deck").output().unwrap();
    let said = String::from_utf8(ran.stderr).unwrap();
    assert!(ran.status.code() == Some(2) && said.contains("net-mesh --json deck"), "{said}");
}
