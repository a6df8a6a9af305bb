//! Plugins on three nodes: they serve everywhere, outlive the leader, and are replaced without a failed
//! request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use aspen_client::{Client, ClientOptions};
use aspen_plugin_api::requests::CallPlugin;
use aspen_plugin_api::variant;
use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{only, start};
use crate::plugins::{custom, install, module, states};
use crate::process::{Node, ticket, until};
use crate::three::formed;

/// The new count, or the error.
fn increment(cli: &Cli) -> Result<u64, String> {
    let ran = cli.run(&["plugin", "call", "kv-counter", "increment", r#"{"name": "all"}"#]);
    ran.text().trim().parse().ok().filter(|_| ran.code == 0).ok_or(ran.stderr)
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_05_the_examples_serve_on_all_nodes_and_outlive_the_leader() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let [one, two, three] = nodes.each_ref().map(|node| Cli::with(&only(node)));
    assert_eq!(one.run(&["kv", "set", "cleanup:interval_ms", "1000"]).code, 0);
    for name in ["echo_plugin", "kv_counter", "audit_logger", "scheduled_cleanup"] {
        assert_eq!(states(&install(&two, &module(name), &[])), ["ready"; 3], "{name}");
    }
    // A client repeats a call whose answer comes late, so a count may grow by more than one.
    let mut count = 0;
    for cli in [&one, &two, &three, &one, &two, &three] {
        assert_eq!(cli.run(&["plugin", "call", "echo-plugin", "Ping"]).text(), "Pong\n");
        let next = increment(cli).unwrap();
        assert!(next > count, "{next} after {count}");
        count = next;
    }

    // A timer of the leader deletes what has expired.
    let entry = json!({ "key": "a", "value": "1", "ttl_ms": 1 });
    assert!(custom(&three, "scheduled-cleanup", "put", &entry)["expires_at_ms"].is_u64());
    until("the timer", || {
        let left = one.json(&["kv", "ls", "cleanup:data:"]).json();
        left["items"].as_array().unwrap().is_empty().then_some(())
    });

    // The logger hears of the changes of others, and not of its own.
    assert_eq!(three.run(&["kv", "set", "app/a", "1"]).code, 0);
    let logged = |cli: &Cli, key: &str| {
        let tail = custom(cli, "audit-logger", "tail", &json!({}));
        assert!(!tail.to_string().contains("\"audit:"), "{tail}");
        tail.to_string().contains(&format!("\"{key}\"")).then_some(())
    };
    until("the event", || logged(&two, "app/a"));

    let [first, second, third] = nodes;
    first.kill();
    let all = Cli::of(&second);
    until("a count without the old leader", || increment(&all).ok());
    let next = increment(&all).unwrap();
    assert!(next >= count + 2, "{next} after {count}: a count was lost");
    until("a write", || (all.run(&["kv", "set", "app/b", "1"]).code == 0).then_some(()));
    until("the event of the next leader", || logged(&all, "app/b"));

    // A node that comes back serves without being told to.
    let first = start(&folder, "1", &[]);
    let one = Cli::with(&only(&first));
    until("the plugin on the node that is back", || {
        (one.run(&["plugin", "call", "echo-plugin", "Ping"]).text() == "Pong\n").then_some(())
    });
    let last = increment(&one).unwrap();
    assert!(last > next, "{last} after {next}");
    drop((first, second, third));
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn no_request_fails_while_a_plugin_is_replaced() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    install(&cli, &module("echo_plugin"), &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(async {
        Client::connect(&ticket(node.folder()), ClientOptions::default()).unwrap()
    });
    let is_over = Arc::new(AtomicBool::new(false));
    let answered = Arc::new(AtomicU64::new(0));
    let callers: Vec<_> = (0..8)
        .map(|_| {
            let client = client.clone();
            let is_over = is_over.clone();
            let answered = answered.clone();
            runtime.spawn(async move {
                while !is_over.load(Ordering::Relaxed) {
                    let call = variant("Ping", None).unwrap();
                    let request = CallPlugin { plugin: "echo-plugin".parse().unwrap(), call };
                    let answer = client.send(request).await.unwrap();
                    assert_eq!(answer.response, "\"Pong\"");
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    for _ in 0..10 {
        let before = answered.load(Ordering::Relaxed);
        assert_eq!(states(&cli.json(&["plugin", "reload", "echo-plugin"]).json()), ["ready"]);
        until("more answers", || (answered.load(Ordering::Relaxed) > before + 100).then_some(()));
    }
    is_over.store(true, Ordering::Relaxed);
    for caller in callers {
        runtime.block_on(caller).unwrap();
    }
}
