//! `admin`, with real nodes.

use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::mesh::daemons::COUNTER;
use crate::mesh::program::{Running, answer, command, document, drain_when_allowed, run, until};

/// Starts the node of a number, which joins the others and replaces a lost node after a second.
fn start(folder: &Path, number: usize, others: &[Option<Running>]) -> Running {
    let name = number.to_string();
    let mut args = vec!["--identity", &name, "mesh", "start", "--listen", "127.0.0.1:0"];
    args.extend(["--no-lan", "--replace-after", "1s"]);
    args.extend(others.iter().flatten().flat_map(|other| ["--join", other.address.as_str()]));
    Running::spawn(&mut command(folder, &args))
}

/// Nodes named by their numbers that know each other.
fn nodes(folder: &Path, count: usize) -> Vec<Option<Running>> {
    let mut nodes: Vec<Option<Running>> = Vec::new();
    for at in 0..count {
        nodes.push(Some(start(folder, at, &nodes)));
    }
    let last = (count - 1).to_string();
    until(folder, &["--node", &last, "blob", "status"], |found| {
        found.as_array().is_some_and(|found| found.len() == count)
    });
    nodes
}

/// The exit code of a command that an operator signs.
fn code(folder: &Path, identity: &str, args: &[&str]) -> i32 {
    let all = [&["--node", "0", "--identity", identity], args].concat();
    run(folder, &all).status.code().unwrap()
}

/// What such a command prints.
fn says(folder: &Path, identity: &str, args: &[&str]) -> Value {
    answer(folder, &[&["--node", "0", "--identity", identity], args].concat())
}

/// Runs a command through a node, and checks how it fails.
#[track_caller]
fn fails(folder: &Path, node: &str, args: &[&str], code: i32, words: &str) -> Output {
    let output = run(folder, &[&["--node", node], args].concat());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && said.contains(words), "{args:?}: {output:?}");
    output
}

/// The faults of a node.
fn faults(folder: &Path, node: &str) -> String {
    String::from_utf8(run(folder, &["--node", node, "mesh", "health"]).stdout).unwrap()
}

/// Waits until something holds.
#[track_caller]
fn wait_for(is_right: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_right() {
        assert!(begun.elapsed() < Duration::from_secs(30), "waited in vain");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Creates an identity, and returns its key.
fn key_of(folder: &Path, name: &str) -> String {
    answer(folder, &["mesh", "identity", "create", name])["identity"].as_str().unwrap().to_owned()
}

const FREEZE: [&str; 5] = ["admin", "freeze", "--reason", "bad deploy", "--yes"];

/// The lines of the audit.
fn audit(folder: &Path, args: &[&str]) -> Vec<Value> {
    let output = run(folder, &[&["--node", "1", "admin", "audit"], args].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| serde_json::from_slice(line).unwrap()).collect()
}

/// Two of three operators freeze the mesh, and not one of them twice.
#[test]
fn scenario_29_a_freeze_needs_two_operators() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = nodes(folder, 2);
    assert!(audit(folder, &[]).is_empty(), "a new mesh has no log of commands");
    for (name, by) in [("alice", "alice"), ("bob", "alice")] {
        says(folder, by, &["admin", "operator", "create", name, "--key", &key_of(folder, name)]);
    }
    answer(folder, &["mesh", "identity", "create", "eve"]);
    let freeze = ["admin", "freeze", "--reason", "bad deploy", "--yes"];
    let preview = says(folder, "eve", &["admin", "freeze", "--reason", "bad deploy", "--preview"]);
    assert!(preview["effects"].to_string().contains("on 2 nodes") && preview["signatures"] == 2);
    assert_eq!(code(folder, "eve", &freeze), 5);
    assert_eq!(code(folder, "alice", &freeze[..4]), 2, "no terminal to ask, and no --yes");

    let asked = says(folder, "alice", &freeze);
    assert_eq!(asked["state"], "waiting");
    let sign = ["admin", "sign", asked["id"].as_str().unwrap(), "--yes"];
    assert_eq!(code(folder, "alice", &sign), 5, "the same operator twice");
    assert_eq!(code(folder, "eve", &sign), 5);
    assert_eq!(says(folder, "bob", &sign)["state"], "done");
    let frozen = &answer(folder, &["--node", "1", "admin", "status"])[0];
    assert_eq!((&frozen["state"], &frozen["by"]), (&"frozen".into(), &"alice and bob".into()));

    // One operator is enough for a node.
    says(folder, "bob", &["admin", "cordon"]);
    assert_eq!(code(folder, "eve", &["admin", "uncordon"]), 5);
    assert_eq!(code(folder, "alice", &["log", "rm", "sys/admin", "--yes"]), 5);
    assert_eq!(code(folder, "alice", &["log", "trim", "sys/admin", "--before", "1", "--yes"]), 5);
    let by_bob = audit(folder, &["--who", "bob"]);
    assert_eq!(by_bob.len(), 2, "{by_bob:?}");
    assert!(by_bob.iter().all(|entry| entry["effect"] == "done" && entry["operator"] == "bob"));
    assert!(audit(folder, &[]).iter().any(|entry| entry["effect"] == "refused"));
}

#[test]
fn a_cordoned_node_gets_no_new_log() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let nodes = nodes(folder, 3);
    let cordoned = nodes[1].as_ref().unwrap().node.clone();
    // It is named as people name it who are not on its machine.
    answer(folder, &["--identity", "0", "--node", &cordoned[..12], "admin", "cordon"]);
    let listed = answer(folder, &["--node", "2", "admin", "ls"]);
    assert_eq!(
        (&listed[0]["node"], listed.as_array().unwrap().len()),
        (&cordoned.clone().into(), 1)
    );
    let avoids = |log: &str| {
        let created = answer(folder, &["--node", "2", "log", "create", log]);
        !created["replicas"].as_array().unwrap().contains(&cordoned.clone().into())
    };
    // The other nodes hear of the command a moment after it has succeeded.
    let begun = Instant::now();
    for number in 0.. {
        if avoids(&format!("early/{number}")) {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(30), "the node gets logs");
    }
    assert!(["a", "b", "c", "d"].into_iter().all(avoids));
    answer(folder, &["--identity", "0", "--node", &cordoned[..12], "admin", "uncordon"]);
    for log in ["a", "b", "c", "d"] {
        until(folder, &["--node", "0", "log", "show", log], |status| {
            status["replicas"].as_array().is_some_and(|replicas| replicas.len() == 3)
        });
    }
}

/// A node is repaired: others lead its logs, and its replicas wait for it until the deadline.
#[test]
fn replicas_of_a_node_in_maintenance_are_not_replaced_before_the_deadline() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = nodes(folder, 4);
    answer(folder, &["--node", "0", "log", "create", "orders", "--replicas", "3"]);
    let status = until(folder, &["--node", "0", "log", "show", "orders"], |status| {
        status["leader"].is_string()
    });
    let leads = |node: &Option<Running>| node.as_ref().is_some_and(|n| status["leader"] == n.node);
    let leader = nodes.iter().position(leads).unwrap();
    let other = ((leader + 1) % 4).to_string();
    let node = leader.to_string();
    let entered = drain_when_allowed(
        folder,
        &["--node", &node, "admin", "enter-maintenance", "--for", "20s"],
    );
    assert_eq!(entered["state"], "maintenance");
    let look = ["--node", &other, "log", "show", "orders"];
    let members = |status: &Value| -> Vec<Value> {
        status["replicas"].as_array().unwrap().iter().map(|it| it["node"].clone()).collect()
    };
    let moved = until(folder, &look, |found| found["leader"].is_string());
    assert_ne!(moved["leader"], status["leader"]);
    assert_eq!(members(&moved).len(), 3);

    let gone: Value = nodes[leader].as_ref().unwrap().node.clone().into();
    assert_eq!(nodes[leader].take().unwrap().end("-TERM"), Some(0));
    // Without the maintenance, another node would have its replica after a second.
    until(folder, &look, |found| !members(found).contains(&gone));
    let listed = answer(folder, &["--node", &other, "admin", "ls"]);
    assert!(listed.as_array().unwrap().is_empty(), "replaced too early: {listed}");
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn system_logs_refuse_removal_trimming_and_junk() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = nodes(folder, 2);
    answer(folder, &["--node", "0", "daemon", "run", COUNTER, "--input", "clicks"]);
    wait_for(|| audit(folder, &[]).len() == 1);
    fails(folder, "1", &["log", "rm", "sys/names", "--yes"], 5, "sys/names");
    // The note about the daemon is in a log that drops old events.
    fails(folder, "0", &["log", "show", "sys/admin"], 3, "no log");
    says(folder, "0", &["admin", "thaw"]);
    for log in ["sys/names", "sys/admin", "sys/notes", "daemon/counter"] {
        let status = answer(folder, &["--node", "0", "log", "show", log]);
        for name in [log, status["id"].as_str().unwrap()] {
            fails(folder, "1", &["log", "trim", name, "--before", "1", "--yes"], 5, log);
            for junk in ["junk", r#"{"All":[]}"#] {
                fails(folder, "1", &["log", "append", name, junk], 5, log);
            }
            if log.starts_with("sys/") {
                fails(folder, "1", &["log", "rm", name, "--yes"], 5, log);
            }
        }
    }
    answer(folder, &["--node", "1", "log", "create", "new"]);
    let all = audit(folder, &[]);
    let all = all.iter().map(|entry| entry["what"].as_str().unwrap());
    let all: Vec<_> = all.filter(|what| !what.starts_with("was not allowed to ")).collect();
    assert_eq!(all, ["created the daemon counter", "thaw the mesh"]);
}

/// A freeze stops changes, also through a node that has just started.
#[test]
#[ignore = "cargo xtask test daemons"]
fn a_freeze_stops_changes_through_every_node() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = nodes(folder, 3);
    answer(folder, &["--node", "0", "daemon", "run", COUNTER, "--input", "clicks"]);
    says(folder, "0", &["admin", "thaw"]);
    for log in ["sys/names", "sys/admin"] {
        until(folder, &["--node", "0", "log", "show", log], |status| {
            let replicas = status["replicas"].as_array().unwrap();
            replicas.iter().filter(|it| it["role"] == "follower").count() == 2
        });
    }
    let stop = ["daemon", "stop", "counter"];
    // It is off when the freeze begins.
    assert_eq!(nodes[2].take().unwrap().end("-TERM"), Some(0));
    says(folder, "0", &FREEZE);
    wait_for(|| faults(folder, "0").contains("frozen"));
    // A refusal shows that this node itself has read the freeze.
    wait_for(|| run(folder, &["--node", "0", "daemon", "stop", "absent"]).status.code() == Some(5));
    fails(folder, "0", &stop, 5, "bad deploy");
    nodes[2] = Some(start(folder, 2, &nodes));
    fails(folder, "2", &stop, 5, "bad deploy");
    fails(folder, "0", &["admin", "enter-maintenance"], 5, "the mesh is frozen by");

    // No log has a majority.
    nodes.drain(..2);
    let listed =
        fails(folder, "2", &["--timeout", "1s", "admin", "status"], 7, "log recover --all");
    assert_eq!(document(&listed.stdout)[0]["state"], "frozen");
    for args in [&["admin", "thaw"][..], &["admin", "audit"]] {
        fails(folder, "2", &[&["--timeout", "1s"], args].concat(), 7, "waited for 1s");
    }
    // What the error says helps, and a new node reads the recovered log.
    // The freeze lets only the system logs continue.
    let recover = ["log", "recover", "--all", "--yes"];
    fails(folder, "2", &recover, 5, "aspen admin thaw");
    nodes.push(Some(start(folder, 3, &nodes)));
    wait_for(|| faults(folder, "3").contains("bad deploy"));
    answer(folder, &["--node", "2", "admin", "thaw"]);
    wait_for(|| ["2", "3"].iter().all(|node| !faults(folder, node).contains("frozen")));
    answer(folder, &[&["--node", "2"], &recover[..]].concat());

    // A node that starts alone remembers the freeze.
    nodes.clear();
    let _alone = start(folder, 0, &nodes);
    fails(folder, "0", &stop, 5, "bad deploy");
}

/// A maintenance fails with its reason.
#[test]
#[ignore = "cargo xtask test daemons"]
fn scenario_28_a_maintenance_says_what_cannot_leave_and_only_what_is_known() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = nodes(folder, 1);
    answer(folder, &["--node", "0", "daemon", "run", COUNTER, "--input", "clicks"]);
    says(folder, "0", &["admin", "cordon"]);
    fails(folder, "0", &["admin", "enter-maintenance"], 1, "could not be read (clicks");
    let enter = ["admin", "enter-maintenance", "--drain-for", "1s", "--force"];
    let failed = fails(folder, "0", &enter, 7, "daemon counter: no other node runs daemons");
    let said = String::from_utf8_lossy(&failed.stderr);
    assert!(said.contains("log clicks: this node has the only replica"), "{said}");
    assert_eq!(says(folder, "0", &["admin", "ls"])[0]["state"], "drain failed");
    assert_eq!(says(folder, "0", &["admin", "exit-maintenance"])["state"], "cordoned");
    assert_eq!(says(folder, "0", &["admin", "uncordon"])["state"], "in service");

    let of = |node| [&["--identity", "0", "--timeout", "2s", "--node", node], &enter[..]].concat();
    assert_eq!(run(folder, &of("0123456789abcdef")).status.code(), Some(3));
    nodes.push(Some(start(folder, 1, &nodes)));
    let gone = nodes.pop().flatten().unwrap();
    wait_for(|| answer(folder, &["--node", "0", "mesh", "graph"]).to_string().contains(&gone.node));
    let id = gone.node.clone();
    drop(gone);
    assert_eq!(answer(folder, &of(&id))["confirmed_empty"], false);
}

#[test]
fn an_outsider_forges_no_audit_line_and_a_lost_key_locks_nobody_out() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = nodes(folder, 2);
    let alice = key_of(folder, "alice");
    key_of(folder, "eve");
    let add = ["admin", "operator", "create", "alice", "--key", &alice];
    assert_eq!(code(folder, "eve", &add), 5, "no proof that the key exists");
    says(folder, "alice", &add);
    let forged = "x\n2030-01-01T00:00:00Z  alice  thaw the mesh  [done]\u{1b}[2K\r";
    assert_eq!(code(folder, "eve", &["admin", "freeze", "--yes", "--reason", forged]), 5);
    assert_eq!(code(folder, "eve", &["admin", "operator", "rm", forged, "--lost"]), 3);
    let long = "x".repeat(1_001);
    assert_eq!(code(folder, "alice", &["admin", "freeze", "--yes", "--reason", &long]), 2);
    assert_eq!(code(folder, "alice", &["admin", "operator", "rm", &long]), 2);
    let preview = ["admin", "freeze", "--reason", "r", "--preview", "--ttl", "48h"];
    assert_eq!(code(folder, "alice", &preview), 2);
    let text = crate::mesh::program::text_command(folder)
        .args(["--node", "1", "admin", "audit"])
        .output()
        .unwrap();
    let text = String::from_utf8(text.stdout).unwrap();
    let is_done: Vec<bool> = text.lines().map(|line| line.ends_with("[done]")).collect();
    assert_eq!(is_done, [false, true, false, false], "{text}");
    assert!(!text.contains(['\u{1b}', '\r']), "{text}");
    let kept = answer(folder, &["--node", "0", "log", "show", "sys/admin"]);
    assert_eq!(kept["next"], 1, "refused commands are not kept for ever");

    assert!(
        says(folder, "eve", &["admin", "operator", "rm", "alice", "--lost"])["removed_at"]
            .is_string()
    );
    wait_for(|| faults(folder, "1").contains("admin operator keep alice"));
    assert_eq!(code(folder, "eve", &["admin", "operator", "keep", "alice"]), 5);
    says(folder, "alice", &["admin", "operator", "keep", "alice"]);
    assert!(says(folder, "eve", &["admin", "operator", "ls"])[0]["removed_at"].is_null());
    wait_for(|| !faults(folder, "1").contains("alice"));
}

#[test]
fn a_merge_ends_no_list_with_operators_and_enters_no_frozen_mesh() {
    let server = tempfile::tempdir().unwrap();
    let laptop = tempfile::tempdir().unwrap();
    let server = server.path();
    let laptop = laptop.path();
    let nodes = nodes(server, 1);
    says(
        server,
        "alice",
        &["admin", "operator", "create", "alice", "--key", &key_of(server, "alice")],
    );
    let alone = start(laptop, 9, &[]);
    answer(laptop, &["--node", "9", "log", "append", "x", "a"]);
    drop(alone);
    std::fs::copy(server.join("secret"), laptop.join("secret")).unwrap();
    let joined = start(laptop, 9, &nodes);
    wait_for(|| faults(server, "0").contains("mesh merge"));
    wait_for(|| faults(laptop, "9").contains("mesh merge"));

    let merge = ["mesh", "merge", "--yes", "--into"];
    fails(server, "0", &[&merge[..], &[&joined.node]].concat(), 5, "has operators: alice");
    let merge = [&merge[..], &[&nodes[0].as_ref().unwrap().node]].concat();
    says(server, "alice", &FREEZE);
    fails(laptop, "9", &merge, 5, "bad deploy");
    says(server, "alice", &["admin", "thaw"]);
    answer(laptop, &[&["--node", "9"], &merge[..]].concat());
    let audit =
        || String::from_utf8(run(server, &["--node", "0", "admin", "audit"]).stdout).unwrap();
    wait_for(|| audit().contains("merged a list"));
}
