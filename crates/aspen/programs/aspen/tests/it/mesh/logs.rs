//! `log`, `db` and `chain`, with processes that are killed.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::mesh::daemons::COUNTER;
use crate::mesh::program::{Running, answer, command, run, until};

/// Three nodes that know each other.
fn three(folder: &Path) -> Vec<Option<Running>> {
    let mut nodes: Vec<Option<Running>> = Vec::new();
    for at in 0..3 {
        let node = start(folder, at, &nodes);
        nodes.push(Some(node));
    }
    nodes
}

fn start(folder: &Path, at: usize, others: &[Option<Running>]) -> Running {
    let name = at.to_string();
    let mut args =
        vec!["--identity", &name, "mesh", "start", "--listen", "127.0.0.1:0", "--no-lan"];
    args.extend(others.iter().flatten().flat_map(|other| ["--join", other.address.as_str()]));
    Running::spawn(&mut command(folder, &args))
}

fn wait_for(is_true: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_true() {
        assert!(begun.elapsed() < Duration::from_secs(60), "waited in vain");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// What a command prints that asks one of the nodes.
fn ask(folder: &Path, at: usize, args: &[&str]) -> Value {
    answer(folder, &[&["--node", &at.to_string()], args].concat())
}

/// The events of a log, as a node has them.
fn events(folder: &Path, at: usize, log: &str) -> Vec<Value> {
    let at = at.to_string();
    let output = run(folder, &["--node", &at, "log", "tail", log, "--from", "0", "--end"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| serde_json::from_slice::<Value>(line).unwrap()["event"].clone()).collect()
}

#[test]
fn scenario_23_a_log_outlives_its_killed_leader_which_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    ask(folder, 0, &["log", "create", "chat", "--replicas", "3", "--keep", "7d"]);
    ask(folder, 1, &["log", "append", "chat", "a", "b"]);
    let status = until(folder, &["--node", "2", "log", "show", "chat"], |status| {
        status["leader"].is_string()
    });
    let leads = |node: &Option<Running>| node.as_ref().is_some_and(|n| status["leader"] == n.node);
    let leader = nodes.iter().position(leads).unwrap();
    let one = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    nodes[leader] = None;
    ask(folder, one, &["log", "append", "chat", "c"]);
    assert_eq!(events(folder, other, "chat"), ["a", "b", "c"]);
    nodes[leader] = Some(start(folder, leader, &nodes));
    assert_eq!(events(folder, leader, "chat"), ["a", "b", "c"]);
    until(folder, &["--node", &other.to_string(), "log", "show", "chat"], |status| {
        let replicas = status["replicas"].as_array().unwrap();
        replicas.iter().all(|replica| replica["next"] == 3 && replica["fault"].is_null())
    });
}

/// An acknowledged log and its events survive a killed majority, whichever it is.
#[test]
fn logs_survive_kills_of_a_majority() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    for round in 0..3 {
        let name = format!("log{round}");
        ask(folder, round, &["log", "create", &name, "--replicas", "3"]);
        let numbers: Vec<String> = (0..10).map(|number| number.to_string()).collect();
        let numbers: Vec<&str> = numbers.iter().map(String::as_str).collect();
        ask(folder, (round + 1) % 3, &[&["log", "append", &name], &numbers[..]].concat());
        let killed = [round, (round + 1) % 3];
        killed.iter().for_each(|at| nodes[*at] = None);
        killed.iter().for_each(|at| nodes[*at] = Some(start(folder, *at, &nodes)));
        for at in 0..3 {
            assert_eq!(events(folder, at, &name), numbers, "node {at}, round {round}");
        }
        let list = ask(folder, round, &["log", "ls"]);
        assert_eq!(list.as_array().unwrap().len(), round + 1);
    }
}

/// A laptop had a mesh of its own and gets the secret of three servers.
#[test]
fn two_meshes_that_meet_keep_the_events_of_both() {
    let servers = tempfile::tempdir().unwrap();
    let laptop = tempfile::tempdir().unwrap();
    let servers = servers.path();
    let laptop = laptop.path();
    let nodes = three(servers);
    until(servers, &["--node", "0", "log", "show", "sys/names"], |status| {
        status["replicas"].as_array().is_some_and(|replicas| replicas.len() == 3)
    });
    ask(servers, 0, &["log", "create", "orders"]);
    ask(servers, 0, &["log", "append", "orders", "of the servers"]);
    let alone = start(laptop, 9, &[]);
    ask(laptop, 9, &["log", "create", "orders"]);
    ask(laptop, 9, &["log", "append", "orders", "of the laptop"]);
    drop(alone);
    std::fs::copy(servers.join("secret"), laptop.join("secret")).unwrap();
    let _joined = start(laptop, 9, &nodes);
    let health = || serde_json::from_slice::<Value>(&run(laptop, &["mesh", "health"]).stdout);
    wait_for(|| health().is_ok_and(|health| health["faults"].to_string().contains("mesh merge")));
    let of = |log: &str| events(laptop, 9, log);
    assert_eq!(of("orders"), ["of the laptop"]);
    let server = &nodes[0].as_ref().unwrap().node;
    let merged = ask(laptop, 9, &["mesh", "merge", "--into", server, "--yes"]);
    assert_eq!(merged["names_taken"], json!(["orders"]));
    assert_eq!(of("orders"), ["of the servers"]);
    let listed = until(servers, &["--node", "0", "log", "ls"], |logs| {
        logs.as_array().is_some_and(|logs| logs.len() == 2)
    });
    let ids = listed.as_array().unwrap().iter().map(|log| log["id"].as_str().unwrap());
    let mut all: Vec<Value> = ids.flat_map(of).collect();
    all.sort_by_key(Value::to_string);
    assert_eq!(all, ["of the laptop", "of the servers"]);
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn one_command_recovers_all_logs_and_their_readers_continue() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let group = ["--input", "clicks", "--output", "totals", "--replicas", "2"];
    ask(folder, 0, &[&["daemon", "run", COUNTER], &group[..]].concat());
    ask(folder, 0, &["log", "append", "clicks", "a", "b"]);
    ask(folder, 0, &["mesh", "db", "set", "users", "ann", "1"]);
    ask(folder, 0, &["mesh", "chain", "append", "audit", "before"]);
    wait_for(|| events(folder, 0, "totals").len() == 2);
    let known = ["clicks", "totals", "daemon/counter", "daemon/counter/1", "db/records/users"];
    for log in known.into_iter().chain(["audit", "sys/names"]) {
        until(folder, &["--node", "0", "log", "show", log], |status| {
            let replicas = status["replicas"].as_array().unwrap();
            let is_whole = |it: &Value| it["next"] == status["next"] && it["role"] != "catching up";
            replicas.len() == 3 && replicas.iter().all(is_whole) && status["moves_to"].is_null()
        });
    }
    let recover = ["log", "recover", "--all", "--yes"];
    assert_eq!(ask(folder, 0, &recover), json!([]), "no log needs it");
    nodes.truncate(1);
    std::thread::scope(|scope| {
        for command in ["log", "daemon"] {
            let listed = move || run(folder, &["--node", "0", command, "ls"]).status.code();
            scope.spawn(move || wait_for(|| listed() == Some(6)));
        }
    });

    let status = ask(folder, 0, &["log", "show", "clicks"]);
    assert!(status["events"].is_null() && status["next"].is_null(), "{status}");

    assert_eq!(ask(folder, 0, &recover)[0]["log"], "sys/names");
    ask(folder, 0, &["log", "append", "clicks", "c", "d"]);
    ask(folder, 0, &["mesh", "db", "set", "users", "bob", "2"]);
    ask(folder, 0, &["mesh", "chain", "append", "audit", "after"]);
    wait_for(|| events(folder, 0, "totals").len() == 4);
    nodes.clear();
    let _restarted = start(folder, 0, &nodes);
    ask(folder, 0, &["log", "append", "clicks", "e", "f"]);
    wait_for(|| events(folder, 0, "totals").len() == 6);
    let mut totals = events(folder, 0, "totals");
    totals.sort_by_key(Value::to_string);
    assert_eq!(totals, ["1", "1", "2", "2", "3", "3"]);
    assert_eq!(ask(folder, 0, &["mesh", "db", "get", "users", "ann"]), 1);
    assert_eq!(ask(folder, 0, &["mesh", "chain", "verify", "audit"])[0]["events"], 2);
    assert_eq!(ask(folder, 0, &["log", "ls", "clicks"])[0]["events"], 6);
    assert_eq!(ask(folder, 0, &["daemon", "ls"]).as_array().unwrap().len(), 2);
}

#[test]
fn every_node_reads_all_writes_of_collections() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let created = ask(folder, 0, &["mesh", "db", "tasks", "create", "ship it"]);
    assert_eq!(created["id"], 1);
    for round in 0..10 {
        let title = format!("task {round}");
        ask(folder, round % 3, &["mesh", "db", "tasks", "rename", "1", &title]);
        for at in 0..3 {
            assert_eq!(ask(folder, at, &["mesh", "db", "tasks", "ls"])[0]["title"], title);
        }
    }
    ask(folder, 1, &["mesh", "db", "set", "users", "ann", "{\"age\": 31}"]);
    let file = folder.join("all.ndb");
    ask(folder, 2, &["mesh", "db", "snapshot", file.to_str().unwrap()]);
    assert!(run(folder, &["--node", "0", "mesh", "db", "compact"]).status.success());
    nodes.clear();

    // Another mesh reads the file.
    let other = tempfile::tempdir().unwrap();
    let other = other.path();
    let _node = Running::start(other, "default", None);
    assert!(run(other, &["mesh", "db", "restore", file.to_str().unwrap()]).status.success());
    assert_eq!(answer(other, &["mesh", "db", "tasks", "ls"])[0]["title"], "task 9");
    assert_eq!(answer(other, &["mesh", "db", "get", "users", "ann"]), json!({ "age": 31 }));
    let again = run(other, &["mesh", "db", "restore", file.to_str().unwrap()]);
    assert_eq!(again.status.code(), Some(4));
}

#[test]
fn signed_events_are_checked_and_mistakes_have_exit_codes() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    answer(folder, &["mesh", "chain", "append", "audit", "opened", "closed"]);
    answer(folder, &["mesh", "identity", "create", "ann"]);
    answer(
        folder,
        &["--node", "default", "--identity", "ann", "mesh", "chain", "append", "audit", "ok"],
    );
    let chains = answer(folder, &["mesh", "chain", "verify", "audit"]);
    let rows = chains.as_array().unwrap();
    assert_eq!(rows.len(), 2);
    assert!(rows.iter().all(|row| row["forks"] == json!([])));
    answer(folder, &["log", "append", "audit", "not signed"]);
    assert_eq!(run(folder, &["mesh", "chain", "verify", "audit"]).status.code(), Some(1));
    for (code, args) in [
        (3, &["log", "tail", "none"][..]),
        (0, &["log", "append", "none", "the log is created"]),
        (0, &["log", "tail", "none", "--end"]),
        (4, &["log", "create", "audit"]),
        (2, &["log", "create", "a*"]),
        (1, &["log", "create", "big", "--replicas", "3"]),
        (3, &["mesh", "db", "tasks", "complete", "7"]),
    ] {
        assert_eq!(run(folder, args).status.code(), Some(code), "{args:?}");
    }
    let mut piped = command(folder, &["log", "append", "audit"]);
    let mut piped = piped.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    piped.stdin.take().unwrap().write_all(&b"line\n".repeat(3_000)).unwrap();
    let output = piped.wait_with_output().unwrap();
    let output: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(output["appended"], 3_000);
}
