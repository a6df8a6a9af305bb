//! Locks and elections, held by commands on three real nodes: contention, the death of the leader, and holders
//! that are suspended for longer than their lock lives.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Output};
use std::sync::Arc;

use aspen_api::{Key, KeyValueStore};
use aspen_client::{Client, ClientOptions};
use aspen_coordination::lock::{LockAcquire, LockRelease, LockResult};
use serde_json::Value;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::only;
use crate::process::{Node, signal, ticket, until};
use crate::shared;
use crate::three::formed;

/// Files by which the commands under a lock and the test tell each other how far they are.
struct Files(TempDir);

impl Files {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str) {
        fs::write(self.path(name), "").unwrap();
    }

    /// Waits for a file with something in it.
    fn read(&self, name: &str) -> String {
        until(name, || fs::read_to_string(self.path(name)).ok().filter(|text| !text.is_empty()))
    }

    /// The script of a command, which runs in the folder of the files.
    fn script(&self, text: &str) -> String {
        format!("cd {}; {text}", self.0.path().display())
    }
}

/// A loop of the shell that ends when a file appears.
fn wait_for(name: &str) -> String {
    format!("until [ -e {name} ]; do sleep 0.05; done")
}

fn end(child: Child) -> (i32, String) {
    let Output { status, stderr, .. } = child.wait_with_output().unwrap();
    (status.code().unwrap(), String::from_utf8(stderr).unwrap())
}

fn holder(cli: &Cli, name: &str) -> Value {
    cli.json(&["lock", "show", name]).json()["holder"].clone()
}

#[test]
fn scenario_08_all_nodes_share_the_same_counters_locks_and_queues() {
    let shared = shared::three();
    let nodes = &shared.nodes;
    let [a, b, c] = nodes.each_ref().map(|node| Cli::with(&only(node)));
    std::thread::scope(|scope| {
        for cli in [&a, &b, &c] {
            let count = || assert_eq!(cli.run(&["coord", "counter", "incr", "visits"]).code, 0);
            scope.spawn(move || (0..5).for_each(|_| count()));
        }
    });
    assert_eq!(b.run(&["coord", "counter", "get", "visits"]).text(), "15\n");

    let lock = |cli: &Cli, args: &[&str]| cli.run(&[args, &["--try"]].concat()).code;
    assert_eq!(lock(&a, &["lock", "acquire", "deploy", "--holder", "x"]), 0);
    assert_eq!(lock(&b, &["lock", "acquire", "deploy", "--holder", "y"]), 1);
    assert_eq!(c.json(&["lock", "ls", "deploy"]).json()["items"][0]["holder"], "x");
    assert_eq!(lock(&a, &["coord", "rwlock", "read", "catalog", "--holder", "x"]), 0);
    assert_eq!(lock(&b, &["coord", "rwlock", "read", "catalog", "--holder", "y"]), 0);
    assert_eq!(lock(&c, &["coord", "rwlock", "write", "catalog", "--holder", "z"]), 1);

    assert_eq!(a.run(&["queue", "enqueue", "mail", "hello"]).code, 0);
    let taken = b.json(&["queue", "dequeue", "mail"]).json()["items"][0].clone();
    assert_eq!(taken["payload"], "hello");
    let receipt = taken["receipt"].as_str().unwrap();
    assert_eq!(c.run(&["queue", "nack", "mail", receipt, "--reject"]).code, 0);
    assert_eq!(a.json(&["queue", "dlq", "mail"]).json()["count"], 1);
    assert_eq!(b.run(&["queue", "redrive", "mail", "--all"]).code, 0);
    let again = c.json(&["queue", "dequeue", "mail"]).json()["items"][0].clone();
    assert_eq!((&again["payload"], &again["attempts"]), (&"hello".into(), &1.into()));
}

#[test]
fn commands_from_three_nodes_run_one_after_the_other() {
    let files = Files(TempDir::new().unwrap());
    let shared = shared::three();
    let nodes = &shared.nodes;
    // Two commands at the same time would make the same folder.
    let script =
        "mkdir busy || exit 9; echo $ASPEN_FENCING_TOKEN >> tokens; sleep 0.02; rmdir busy; exit 7";
    let script = files.script(script);
    std::thread::scope(|scope| {
        for node in nodes {
            let cli = Cli::with(&only(node));
            let script = &script;
            scope.spawn(move || {
                for _ in 0..5 {
                    let ran = cli.run(&["lock", "acquire", "in-turn", "--", "sh", "-c", script]);
                    assert_eq!((ran.code, &ran.stderr[..]), (7, ""), "the command's exit code");
                }
            });
        }
    });
    let tokens = files.read("tokens");
    let tokens: Vec<u64> = tokens.lines().map(|token| token.parse().unwrap()).collect();
    assert_eq!(tokens.len(), 15);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    assert_eq!(holder(&Cli::of(&nodes[0]), "in-turn"), Value::Null, "it is released");
}

#[test]
fn a_lock_outlives_the_leader_for_its_holder_and_for_who_waits() {
    let folder = TempDir::new().unwrap();
    let files = Files(TempDir::new().unwrap());
    let [leader, second, third] = formed(&folder);
    let cli = Cli::of(&second);
    let script = |name: &str, then: &str| {
        files.script(&format!("echo $ASPEN_FENCING_TOKEN > {name}; {then}"))
    };
    let first = script("first", &wait_for("go"));
    let first =
        cli.start(&["lock", "acquire", "deploy", "--holder", "first", "--", "sh", "-c", &first]);
    let token: u64 = files.read("first").trim().parse().unwrap();
    let last = script("last", "true");
    let last =
        cli.start(&["lock", "acquire", "deploy", "--holder", "last", "--", "sh", "-c", &last]);
    let candidates = |node: &Node| Cli::with(&only(node));
    leader.kill();
    until("the next leader", || {
        let status = candidates(&third).json(&["lock", "show", "deploy"]);
        (status.code == 0).then_some(())
    });
    assert_eq!(holder(&candidates(&third), "deploy"), "first");
    assert!(!files.path("last").exists());
    files.write("go");
    assert_eq!(end(first), (0, String::new()));
    assert_eq!(end(last), (0, String::new()));
    assert!(files.read("last").trim().parse::<u64>().unwrap() > token);
}

/// Suspends the holder of a lock beyond its time to live, while its command runs.
#[test]
fn a_holder_that_slept_writes_nothing_over_the_next_one() {
    let files = Files(TempDir::new().unwrap());
    let shared = shared::three();
    let nodes = &shared.nodes;
    let cli = Cli::of(&nodes[0]);
    let write = |value: &str, result: &str| {
        let step = format!(r#"{{\"set\":\"version\",\"value\":\"{value}\"}}"#);
        let document = format!(r#"{{\"if\":[$ASPEN_FENCE],\"then\":[{step}]}}"#);
        let program = crate::cli::program().display();
        format!("echo \"{document}\" | {program} kv txn -; echo $? > {result}")
    };
    let early = write("early", "early");
    let late = format!("{early}; {}; {}; sleep 600", wait_for("go"), write("late", "late"));
    let sleeper =
        ["lock", "acquire", "fenced", "--ttl", "1s", "--", "sh", "-c", &files.script(&late)];
    let sleeper = cli.start(&sleeper);
    assert_eq!(files.read("early"), "0\n");
    signal(&sleeper, "STOP");
    let next = files.script(&write("next", "next"));
    assert_eq!(cli.run(&["lock", "acquire", "fenced", "--", "sh", "-c", &next]).code, 0);
    assert_eq!(files.read("next"), "0\n");
    files.write("go");
    assert_eq!(files.read("late"), "1\n", "the fence refuses the write");
    assert_eq!(cli.run(&["kv", "get", "version"]).text(), "next");
    signal(&sleeper, "CONT");
    let (code, stderr) = end(sleeper);
    assert_eq!(code, 128 + 15, "the command is stopped: {stderr}");
    assert!(stderr.contains("lost the lock fenced"), "{stderr}");
}

#[test]
fn the_next_candidate_leads_when_the_leader_is_asked_to_end() {
    let files = Files(TempDir::new().unwrap());
    let shared = shared::three();
    let nodes = &shared.nodes;
    let cli = Cli::of(&nodes[0]);
    let campaign = |name: &str| {
        let script = files.script(&format!("echo $ASPEN_FENCING_TOKEN > {name}; exec sleep 600"));
        let note = format!("{name}:5432");
        cli.start(&[
            "coord", "election", "campaign", "primary", "--note", &note, "--", "sh", "-c", &script,
        ])
    };
    let leader = |name: &str| {
        files.read(name);
        assert_eq!(
            cli.run(&["coord", "election", "leader", "primary"]).text().trim(),
            format!("{name}:5432")
        );
    };
    let first = campaign("first");
    leader("first");
    let second = campaign("second");
    signal(&first, "TERM");
    assert_eq!(end(first).0, 128 + 15);
    leader("second");
    signal(&second, "INT");
    assert_eq!(end(second).0, 128 + 2);
    assert_eq!(cli.run(&["coord", "election", "leader", "primary"]).code, 3);
}

/// Interrupts a command that waits for a lock just when it gets the lock.
#[test]
fn who_gives_up_waiting_keeps_no_lock() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    let acquire = |name| ["lock", "acquire", "deploy", "--holder", name, "--ttl", "10min"];
    let first = cli.run(&acquire("first"));
    let second = cli.start(&[&acquire("second")[..], &["--", "sleep", "600"]].concat());
    // The second command looks whether the lock is free before it waits.
    let all = "aspen_requests_total{request=\"LockAcquire\"} 3\n";
    until("the request that waits", || {
        cli.run(&["cluster", "prometheus"]).text().contains(all).then_some(())
    });
    signal(&second, "STOP");
    assert_eq!(cli.run(&["lock", "release", "deploy", first.text().trim()]).code, 0);
    until("the lock of the next one", || (holder(&cli, "deploy") == "second").then_some(()));
    signal(&second, "INT");
    signal(&second, "CONT");
    assert_eq!(end(second).0, 128 + 2);
    assert_eq!(holder(&cli, "deploy"), Value::Null);
}

/// Suspends the leader while clients wait there for locks. Others give them the locks meanwhile, and get them
/// back.
#[test]
fn a_leader_that_slept_gives_no_lock_to_those_who_have_had_it() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let names: Vec<Key> = (0..50).map(|n| format!("lock-{n}").parse().unwrap()).collect();
    let acquire = |name: &Key, holder: &str, timeout_ms| LockAcquire {
        name: name.clone(),
        holder: holder.to_owned(),
        note: String::new(),
        ttl_ms: 600_000,
        timeout_ms,
    };
    let token = |granted: LockResult| granted.held.unwrap().fencing_token;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let options = ClientOptions::default();
        let client = Arc::new(Client::connect(&ticket(nodes[0].folder()), options).unwrap());
        let release = async |name: &Key, granted: LockResult| {
            let release = LockRelease { name: name.clone(), fencing_token: token(granted) };
            assert!(client.send(release).await.unwrap().is_success);
        };
        let mut held = Vec::new();
        for name in &names {
            let first = client.send(acquire(name, "first", 0)).await.unwrap();
            let client = client.clone();
            let next = acquire(name, "second", 120_000);
            held.push((first, tokio::spawn(async move { client.send(next).await })));
        }
        // What comes later is answered, so the leader has what came before.
        client.get("k".parse().unwrap()).await.unwrap();
        nodes[0].signal("STOP");
        for (name, (first, second)) in names.iter().zip(held) {
            release(name, first).await;
            release(name, second.await.unwrap().unwrap()).await;
        }
        nodes[0].signal("CONT");
    });
    let woken = Cli::with(&only(&nodes[0]));
    until("the former leader as a follower", || {
        let status = woken.json(&["cluster", "status"]).document();
        let own = nodes[0].field("entity_id");
        let leads = |node: &Value| node["is_leader"] == true && node["endpoint_id"] != own.as_str();
        status["items"].as_array()?.iter().any(leads).then_some(())
    });
    let cli = Cli::of(&nodes[1]);
    for name in &names {
        assert_eq!(holder(&cli, &name.to_string()), Value::Null, "{name}");
    }
}
