//! Three voting nodes, each asked on its own: every node shows the same store, a node that does not
//! lead says so, and a lost majority acknowledges nothing until it is back.

use aspen_api::kv::{Transact, TransactResult, WriteOperation};
use aspen_api::{ErrorCode, Key, RequestFrame, RequestId, Response, service};
use net_node::{CallOptions, EntityKeypair, MeshConfig, MeshNode, MeshSecret, ServiceName};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, join, only, start};
use crate::http::ask;
use crate::process::{Node, ticket, until};

/// Nodes 1 (which leads), 2 and 3, all voters, whose tickets name each other.
pub(crate) fn formed(folder: &TempDir) -> [Node; 3] {
    let first = start(folder, "1", &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let (second, two) = join(folder, "2", &cli, &first);
    let (third, three) = join(folder, "3", &cli, &first);
    let two = two.to_string();
    let three = three.to_string();
    let voters = cli.run(&["cluster", "change-membership", "1", &two, &three]);
    assert_eq!(voters.code, 0, "{}", voters.stderr);
    let nodes = [first, second, third];
    until("the tickets with all members", || {
        nodes.iter().all(|node| ticket(node.folder()).peers().len() == 3).then_some(())
    });
    nodes
}

/// What a node itself holds, keys, values and revisions.
fn held(node: &Node) -> Value {
    let own = Cli::with(&only(node));
    let page = own.json(&["kv", "ls", "app/", "--consistency", "stale", "--limit", "1000"]);
    page.json()["items"].clone()
}

#[test]
fn every_node_shows_the_same_store() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let clients = nodes.each_ref().map(|node| Cli::with(&only(node)));
    // Through each node in turn, the leader and the followers.
    for n in 0..9 {
        let key = format!("app/{n}");
        let value = format!("v{n}");
        assert_eq!(clients[n % 3].run(&["kv", "set", &key, &value]).code, 0);
    }
    assert_eq!(clients[1].run(&["kv", "batch-write", "app/x=1", "app/y=2"]).code, 0);
    assert_eq!(clients[2].json(&["kv", "rm", "app/4"]).json()["was_deleted"], true);
    let swap = |cli: &Cli, new: &str| {
        cli.json(&["kv", "cas", "app/cas", "--new-value", new]).document()["is_success"].clone()
    };
    assert_eq!(
        clients.each_ref().map(|cli| swap(cli, "once")),
        [true, false, false].map(Value::from)
    );
    let expected = clients[0].json(&["kv", "ls", "app/"]).json()["items"].clone();
    assert_eq!(expected.as_array().unwrap().len(), 11);
    for node in &nodes {
        until("the same entries at every node", || (held(node) == expected).then_some(()));
    }
}

#[test]
fn a_lost_majority_acknowledges_nothing_until_it_is_back() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let cli = Cli::of(&first);
    assert_eq!(cli.run(&["kv", "set", "app/before", "1"]).code, 0);
    let path = second.folder().to_owned();
    second.kill();
    third.kill();
    let alone = cli.json(&["--timeout", "1500ms", "kv", "set", "app/alone", "1"]);
    assert!(matches!(alone.refusal().0, 6 | 7), "{}", alone.stderr);
    assert_eq!(held(&first).as_array().unwrap().len(), 1);
    let second = Node::start(&path, &TIMING).unwrap();
    until("the majority's return", || {
        let ran = cli.run(&["--timeout", "5s", "kv", "set", "app/after", "1"]);
        (ran.code == 0).then_some(())
    });
    until("the returned node's catching up", || {
        let keys: Vec<_> =
            held(&second).as_array().unwrap().iter().map(|e| e["key"].clone()).collect();
        // The write that was not acknowledged may have been carried out.
        let is_there = |key: &str| keys.contains(&json!(key));
        (is_there("app/before") && is_there("app/after")).then_some(())
    });
}

#[test]
fn a_leader_that_slept_through_an_election_shows_nothing_old() {
    let folder = TempDir::new().unwrap();
    let [first, second, _third] = formed(&folder);
    assert_eq!(Cli::of(&first).run(&["kv", "set", "k", "old"]).code, 0);
    first.signal("STOP");
    until("a write without the leader", || {
        let written = Cli::with(&only(&second)).run(&["kv", "set", "k", "new"]);
        (written.code == 0).then_some(())
    });
    // Some of them wait at its listener when it wakes.
    let sleeper = Cli::with(&only(&first));
    std::thread::scope(|scope| {
        for consistency in ["linearizable", "lease"].repeat(4) {
            let read = ["kv", "get", "k", "--consistency", consistency];
            let sleeper = &sleeper;
            scope.spawn(move || {
                let read = sleeper.run(&read);
                assert_eq!((read.code, read.text()), (0, "new"), "{consistency}: {}", read.stderr);
            });
        }
        first.signal("CONT");
    });
}

#[test]
fn without_a_majority_callers_hear_at_once_who_is_silent() {
    let folder = TempDir::new().unwrap();
    let [first, second, third] = formed(&folder);
    let cli = Cli::of(&first);
    let http = first.field("http");
    let states = || {
        ["/healthz", "/readyz", "/writablez"].map(|path| {
            let answer = ask(&http, path);
            let (head, body) = answer.split_once("\r\n\r\n").unwrap();
            (head.contains("200 OK"), body.to_owned())
        })
    };
    assert_eq!(states().map(|state| state.0), [true; 3]);
    let silent = [&second, &third].map(|node| (node.field("node_id"), node.field("udp")));
    second.kill();
    third.kill();
    // An hour: who waits for the end of it does not pass.
    let read = cli.json(&["--timeout", "1h", "kv", "get", "k"]);
    assert_eq!(read.refusal(), (6, "NO_QUORUM".into()));
    for (id, addr) in silent {
        let text = format!("/{id} at {addr} for ");
        assert!(read.stderr.contains(&text), "{}", read.stderr);
    }
    let write = cli.json(&["--timeout", "1h", "kv", "set", "k", "v"]);
    assert_eq!(write.refusal(), (6, "NO_QUORUM".into()), "it was not proposed");
    let [alive, readable, writable] = states();
    assert_eq!((alive.0, readable.0, writable.0), (true, false, false), "a restart fixes nothing");
    for body in [readable.1, writable.1] {
        assert!(body.contains("2 of 3 voters are offline"), "{body}");
        assert!(body.lines().count() == 2 && !body.contains("cluster remove"), "{body}");
    }
    let health = cli.json(&["cluster", "health", "--node"]);
    assert_ne!(health.code, 0);
    let health = health.document();
    assert_eq!((&health["is_alive"], &health["is_writable"]), (&json!(true), &json!(false)));
    assert_eq!(health["reasons"][0]["prevents"], "readable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_that_does_not_lead_says_so_and_who_does() {
    let folder = TempDir::new().unwrap();
    let [first, second, _third] = formed(&folder);
    let ticket = only(&second);
    let secret = MeshSecret::new(ticket.mesh_key.0);
    let bind = "127.0.0.1:0".parse().unwrap();
    let mesh = MeshNode::bind(MeshConfig::new(EntityKeypair::from_seed([8; 32]), secret, bind));
    let mesh = mesh.unwrap();
    let peer = mesh.connect(&ticket.peers()[0]).await.unwrap();
    let name = ServiceName::new(service::CLIENT).unwrap();
    let write = Transact::always([WriteOperation::set(Key::new("k").unwrap(), "v")]);
    let body = RequestFrame::of(&write, RequestId::NONE, None);
    let reply = mesh.call(peer, &name, body, CallOptions::default()).await.unwrap();
    let error = Response::<TransactResult>::decode(reply.body).unwrap().result.unwrap_err();
    assert_eq!(error.code, ErrorCode::NotLeader);
    let leader = error.leader_hint.unwrap();
    assert_eq!(leader.entity_id.to_string(), first.field("entity_id"));
    assert_eq!(leader.addrs[0].to_string(), first.field("udp"));
    mesh.shutdown().await;
}
