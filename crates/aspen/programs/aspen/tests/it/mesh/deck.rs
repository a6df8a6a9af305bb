//! `top`: the mesh in a real terminal.

use std::path::Path;

use crate::mesh::daemons::{COUNTER, three};
use crate::mesh::forks::{ask, totals};
use crate::mesh::program::{Running, answer, run, until, wait_until_healthy};
use crate::terminal::Terminal;

fn open(folder: &Path, node: &str) -> Terminal {
    let program = env!("CARGO_BIN_EXE_aspen");
    let line =
        format!("{program} --context mesh --config-dir {} --node {node} top", folder.display());
    Terminal::open(folder, &line)
}

/// The node of an open page dies, and the deck tells what that means.
#[test]
#[ignore = "cargo xtask test deck"]
fn scenario_31_the_deck_shows_a_node_that_dies_while_its_page_is_open() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let started =
        ["--node", "0", "daemon", "run", COUNTER, "--input", "clicks", "--output", "totals"];
    assert!(run(folder, &started).status.success());
    answer(folder, &["--node", "0", "log", "append", "clicks", "a", "b", "c"]);
    let mesh = until(folder, &["--node", "0", "top"], |mesh| {
        mesh["daemons"][0]["events_read"] == 3
            && mesh["logs"].as_array().is_some_and(|logs| logs.len() > 3)
    });
    assert_eq!(
        (&mesh["failures"], &mesh["daemons"][0]["state"]),
        (&serde_json::json!([]), &"running".into())
    );

    let terminal = open(folder, "0");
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
    terminal.shows(&["[1 Nodes] 2 Daemons 3 Logs 4 5", &last, "silent"]);
    terminal.resize(80, 24);
    terminal.press(&["4"]);
    terminal.shows(&["degraded: ", "3 nodes, 1 away", "answer", "aspen mesh start"]);
    terminal.press(&["2"]);
    terminal.shows(&["counter", "running"]);
    terminal.press(&["q"]);
    terminal.shows(&["it ended with 0"]);
}

#[test]
#[ignore = "cargo xtask test deck"]
fn without_a_terminal_the_deck_says_what_to_use() {
    let folder = tempfile::tempdir().unwrap();
    let _node = Running::start(folder.path(), "default", None);
    let ran = crate::mesh::program::text_command(folder.path()).arg("top").output().unwrap();
    let said = String::from_utf8(ran.stderr).unwrap();
    assert!(ran.status.code() == Some(2) && said.contains("add --json"), "{said}");
}

/// Presses keys, reads the preview, and agrees.
fn operate(terminal: &Terminal, keys: &[&str], preview: &str) {
    terminal.press(keys);
    terminal.shows(&["Continue?", preview]);
    terminal.press(&["y"]);
    terminal.shows(&["Done"]);
    terminal.press(&["Enter"]);
}

#[test]
#[ignore = "cargo xtask test deck"]
fn scenario_31_keys_stop_move_drain_and_scale_on_nine_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes: Vec<_> = three(folder).into_iter().flatten().collect();
    for n in 3..9 {
        nodes.push(Running::start(folder, &n.to_string(), nodes.first()));
    }
    ask(folder, "--node 0 daemon run COUNTER --input clicks --output totals");
    wait_until_healthy(folder, &["--node", "0"]);
    let status = || ask(folder, "--node 0 daemon show counter");
    let terminal = open(folder, "0");
    terminal.shows(&["9 nodes ·", "CPU", "MEMORY"]);
    terminal.press(&["6"]);
    let map = terminal.shows(&["Round trips in ms"]);
    assert_eq!(map.matches('╲').count(), 9, "{map}");

    operate(&terminal, &["2", "s"], "it writes no more to totals");
    ask(folder, &format!("--node 0 log append clicks{}", " a".repeat(137)));
    terminal.shows(&["1 stopped", "LAG", " 137 "]);
    operate(&terminal, &["s"], "Events that wait: 137");
    terminal.shows(&["1 running", "EVENTS/S"]);
    let first = status()["node"].clone();
    operate(&terminal, &["m", "Enter"], "move counter to");
    let second = status()["node"].as_str().unwrap().to_owned();
    assert_ne!(first, second);

    wait_until_healthy(folder, &["--node", "0"]);
    operate(&terminal, &["1", "/", &second, "Enter", "d"], "other nodes take the daemon counter");
    assert_ne!(status()["node"], second);
    operate(&terminal, &["u"], "may move to it again");
    assert!(totals(folder, &["--node", "0"], "totals", 137).into_iter().eq(1..=137));
    operate(&terminal, &["2", "r", "3", "Enter"], "from 1 to 3 replicas");
    terminal.shows(&["3 running"]);
    for (tab, text) in [("7", "program of counter"), ("8", "root"), ("9", "uncordon")] {
        terminal.press(&[tab]);
        terminal.shows(&[text]);
    }
}
