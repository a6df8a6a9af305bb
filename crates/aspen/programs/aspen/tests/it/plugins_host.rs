//! The functions of the host on real nodes: their rights and limits, services, hooks and SQL.

use std::process::Child;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::only;
use crate::installed::installed;
use crate::plugins::{change, custom, install, module, states};
use crate::process::{Node, until};
use crate::three::formed;

/// The answer of the example `host-calls`, or the code of its error.
fn call(cli: &Cli, name: &str, payload: Value) -> Value {
    let ran =
        cli.json(&["--timeout=60s", "plugin", "call", "host-calls", name, &payload.to_string()]);
    if ran.code == 0 { ran.json()["Custom"].clone() } else { ran.refusal().1.into() }
}

fn run(cli: &Cli, line: &str) -> Value {
    cli.json(&line.split(' ').collect::<Vec<_>>()).json()
}

fn alone(folder: &TempDir, options: &[&str]) -> (Node, Cli) {
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    install(&cli, &module("host_calls"), options);
    (node, cli)
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_04_a_plugin_meets_its_permissions_prefixes_and_limits() {
    let folder = TempDir::new().unwrap();
    let (_node, cli) = alone(&folder, &[]);
    assert_eq!(call(&cli, "random", json!(8)), "PERMISSION_DENIED");
    assert_eq!(call(&cli, "get", json!("try:a")), Value::Null);
    assert_eq!(call(&cli, "get", json!("other:a")), "KV_PREFIX_DENIED");
    let patterns = ["hooks.kv", "hooks.*", "*.kv", "*.*"].into_iter().flat_map(|start| {
        ["*", ">", "write_committed", "delete_committed", "ttl_expired"]
            .map(|end| format!("{start}.{end}"))
    });
    for (count, pattern) in (1..=17).zip(patterns) {
        let timer = json!({ "name": pattern, "interval_ms": 3_600_000 });
        let answers = json!([call(&cli, "timer", timer), call(&cli, "subscribe", json!(pattern))]);
        let refusals = ["TIMER_LIMIT", "SUBSCRIPTION_LIMIT"].map(|it| (count == 17).then_some(it));
        assert_eq!(answers, json!(refusals), "{count}");
    }
}

/// Reloads the plugin during a request that lasts until the key `try:go` exists.
fn reload_during_a_request(cli: &Cli) -> Child {
    let slow = cli.start(&[
        "--timeout=300s",
        "--json",
        "plugin",
        "call",
        "host-calls",
        "wait",
        "\"try:go\"",
    ]);
    until("the request", || (run(cli, "plugin logs host-calls")["count"] == 1).then_some(()));
    assert_eq!(states(&change(cli, &["reload", "host-calls"])), ["ready"]);
    assert_eq!(run(cli, "plugin metrics")["items"][0]["counts"]["loads"], 2);
    assert_eq!(call(cli, "get", json!("try:go")), Value::Null, "the new instance serves");
    slow
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_05_a_slow_request_finishes_after_a_reload() {
    let folder = TempDir::new().unwrap();
    let (_node, cli) = alone(&folder, &[]);
    let slow = reload_during_a_request(&cli);
    run(&cli, "kv set try:go done");
    assert_eq!(slow.wait_with_output().unwrap().stdout, b"{\"Custom\":\"done\"}\n");
    assert_eq!(run(&cli, "plugin logs host-calls")["count"], 1, "the request ran once");
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_05_the_end_of_the_drain_ends_an_endless_request() {
    let folder = TempDir::new().unwrap();
    let (_node, cli) = alone(&folder, &["--execution-timeout", "300s"]);
    let ended = reload_during_a_request(&cli).wait_with_output().unwrap();
    let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
    assert!(said.contains("PLUGIN_NOT_READY"), "{said}");
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_plugin_on_a_follower_uses_services_and_hooks() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let cli = Cli::with(&only(&nodes[2]));
    install(&cli, &module("host_calls"), &[]);
    use_services(&cli);
    use_hooks(&cli);
    assert_eq!(run(&cli, "plugin show host-calls")["services"][0], "counter");
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn the_documents_of_a_plugin_use_its_quotas_at_every_member() {
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    let cli = Cli::of(&nodes[0]);
    install(&cli, &module("notebook"), &[]);
    for (number, node) in nodes.iter().enumerate() {
        let line = json!({ "name": format!("notes/{number}"), "line": "a" });
        run(&Cli::with(&only(node)), &format!("plugin call notebook add {line}"));
    }
    let rows = run(&cli, "sql table rows documents").to_string();
    assert_eq!(rows.matches("of the plugin notebook").count(), nodes.len(), "{rows}");
}

fn use_services(cli: &Cli) {
    let ask = |service: &str, op: &str, mut params: Value| {
        params["name"] = json!("try:a");
        call(cli, "service", json!([service, op, params]))
    };
    assert_eq!(ask("counter", "set", json!({ "value": 5 }))["value"], 5);
    assert_eq!(ask("counter", "add", json!({ "amount": 3 }))["value"], 8);
    assert_eq!(ask("counter", "subtract", json!({ "amount": 1 }))["value"], 7);
    assert_eq!(cli.run(&["coord", "counter", "get", "try:a"]).text(), "7\n");
    assert_eq!(ask("counter", "delete", json!({}))["was_deleted"], true);
    assert_eq!(ask("counter", "get", json!({}))["value"], 0);
    assert_eq!(ask("counter", "get", json!({ "stale": true })), "INVALID_REQUEST");
    assert_eq!(ask("hook:try", "get", json!({})), "INVALID_REQUEST");
    assert_eq!(ask("secrets", "get", json!({})), "PERMISSION_DENIED");
    assert_eq!([1, 2].map(|_| ask("sequence", "next", json!({}))["value"].clone()), [1, 2]);
    let rate = json!({ "capacity": 1, "refill": 1, "interval_ms": 3_600_000 });
    for is_success in [true, false] {
        assert_eq!(ask("ratelimit", "acquire", rate.clone())["is_success"], is_success);
    }

    let acquire = |holder: &str, wait_ms: u64| {
        ask("lock", "acquire", json!({ "holder": holder, "ttl_ms": 600_000, "wait_ms": wait_ms }))
    };
    let token = &acquire("a", 0)["fencing_token"];
    assert_eq!(acquire("b", 10), json!({ "is_success": false, "fencing_token": null }));
    assert_eq!(acquire("b", 3_001), "INVALID_REQUEST");
    let renew = json!({ "fencing_token": token, "ttl_ms": 600_000 });
    assert_eq!(ask("lock", "renew", renew)["is_success"], true);
    assert_eq!(ask("lock", "release", json!({ "fencing_token": token }))["is_success"], true);

    ask("queue", "enqueue", json!({ "payload": { "base64": "/w==" } }));
    let item = ask("queue", "dequeue", json!({ "visibility_timeout_ms": 600_000 }));
    assert_eq!(item["payload"]["base64"], "/w==");
    assert_eq!(ask("queue", "status", json!({}))["in_flight"], 1);
    assert_eq!(ask("queue", "ack", json!({ "receipt": item["receipt"] }))["is_success"], true);
    assert_eq!(ask("queue", "dequeue", json!({})), Value::Null);
}

fn use_hooks(cli: &Cli) {
    let trigger = |name: &str| call(cli, "trigger", json!([name, { "key": "app/a" }]));
    assert_eq!([trigger("try"), call(cli, "metrics", json!("try"))], ["NOT_FOUND"; 2]);
    run(cli, "hook create try --job tried");
    run(cli, "hook create deploy --on kv:app/* --only ttl_expired --plugin host-calls");
    run(cli, "hook pause deploy");
    let deploy = json!({
        "name": "deploy", "pattern": "kv:app/*", "events": ["ttl_expired"], "handler_type": "plugin",
        "enabled": false,
    });
    assert_eq!(call(cli, "hooks", json!({}))[0], deploy);
    assert_eq!([trigger("deploy"), trigger("write_committed")], ["PERMISSION_DENIED"; 2]);
    for name in ["try", "ttl_expired"] {
        assert_eq!(trigger(name), json!({ "dispatched_count": 1, "handler_failures": [] }));
    }
    assert!(run(cli, "job ls --tag hook=try").to_string().contains("tried"));
    assert_eq!(call(cli, "metrics", json!("deploy"))[0]["pending"], 1);
    assert_eq!(call(cli, "metrics", json!(""))[1]["name"], "try");
}

#[test]
#[ignore = "cargo xtask test plugins-sql"]
fn sql_shows_a_plugin_its_own_keys_and_nothing_else() {
    installed("debug/net-sql");
    let folder = TempDir::new().unwrap();
    let (_node, cli) = alone(&folder, &[]);
    for key in ["try:a", "try", "try;", "other:a", "__plugin:host-calls:a", "__plugin:other:a"] {
        run(&cli, &format!(r#"kv set {key} {{"n":"1"}}"#));
    }
    run(&cli, "log append orders 1");
    run(&cli, "sql index create all --prefix= --field n");
    until("the index", || run(&cli, "sql index ls").to_string().contains("ready").then_some(()));
    let sql = |query: Value| call(&cli, "sql", query);
    let numbers = json!([902.091_338_401_503_1, u64::MAX]);
    assert_eq!(
        sql(json!({ "query": "SELECT $1 AS a, $2 AS b", "params": numbers }))["rows"][0],
        numbers
    );
    let all = "SELECT key FROM kv WHERE value->>'n' = $1 ORDER BY key";
    for (limit, consistency) in [(1, "linearizable"), (2, "stale")] {
        let found = sql(
            json!({ "query": all, "params": ["1"], "limit": limit, "consistency": consistency }),
        );
        assert_eq!(
            found["rows"],
            json!([["__plugin:host-calls:a"], ["try:a"]][..limit]),
            "{found}"
        );
        assert_eq!(found["is_truncated"], limit == 1);
    }
    for (query, rows) in [
        ("SELECT count(*) FROM kv", json!([[2]])),
        ("SELECT key FROM kv WHERE key = 'other:a'", json!([])),
        ("SELECT key FROM kv WHERE key > 'a' AND value->>'n' = '1'", json!([["try:a"]])),
    ] {
        assert_eq!(sql(json!({ "query": query }))["rows"], rows, "{query}");
    }
    for table in ["kv_history", "members", "nodes", "logs", "indexes", "log('orders')", "log('*')"]
    {
        let query = format!("SELECT * FROM {table}");
        assert_eq!(cli.run(&["sql", &query]).code, 0, "{table}");
        let code = sql(json!({ "query": query }));
        assert!(code == "NOT_FOUND" || code == "FORBIDDEN", "{table}: {code}");
    }
    let endless = "SELECT sum(value % 7) FROM generate_series(1, 1000000000000)";
    for (query, code) in [
        (json!({ "query": "DELETE FROM kv" }), "INVALID_REQUEST"),
        (json!({ "query": "SELECT 1", "limit": 10_001 }), "INVALID_REQUEST"),
        (json!({ "query": "SELECT 1", "timeout_ms": 30_001 }), "INVALID_REQUEST"),
        (json!({ "query": "SELECT repeat('a', 3000000)" }), "TOO_LARGE"),
        (json!({ "query": endless, "timeout_ms": 500 }), "TIMEOUT"),
    ] {
        assert_eq!(sql(query.clone()), code, "{query}");
    }
}

#[test]
#[ignore = "cargo xtask test plugins-sql"]
fn scenario_04_secrets_and_automerge_run_as_guests() {
    installed("debug/net-sql");
    let folder = TempDir::new().unwrap();
    let modules = ["secrets", "automerge_store"].map(module);
    let nodes = formed(&folder);
    let clis = nodes.each_ref().map(|node| Cli::with(&only(node)));
    for module in modules {
        assert_eq!(states(&install(&clis[0], &module, &[])), ["ready"; 3]);
    }
    let secrets = |at: usize, name, payload| custom(&clis[at], "secrets", name, &payload);
    run(&clis[0], "hook create secrets-audit --job audit");
    assert_eq!(secrets(0, "put", json!({ "name": "db", "data": "old" })), 1);
    assert_eq!(secrets(1, "put", json!({ "name": "db", "data": "new" })), 2);
    assert_eq!(secrets(2, "get", json!({ "name": "db", "version": 1 }))["data"], "old");
    assert_eq!(secrets(2, "ls", json!({}))["names"], json!(["db"]));
    secrets(0, "create-key", json!({ "name": "k" }));
    let sealed = secrets(1, "encrypt", json!({ "name": "k", "plaintext": "card" }));
    assert_eq!(secrets(2, "rotate", json!({ "name": "k" })), 2);
    assert_eq!(secrets(0, "decrypt", json!({ "name": "k", "ciphertext": sealed })), "card");
    assert_eq!(secrets(0, "show-key", json!({ "name": "k" }))["encryptions"], 1);
    assert_eq!(secrets(1, "stale", json!({ "older_than_ms": 0 }))["names"], json!(["db"]));
    assert_eq!(secrets(1, "stale", json!({ "older_than_ms": 86_400_000 }))["names"], json!([]));
    assert_eq!(secrets(2, "audit", json!({}))["hook"]["handler_type"], "job");
    assert!(run(&clis[0], "job ls --tag hook=secrets-audit").to_string().contains("audit-"));

    let docs = |at: usize, name, payload| custom(&clis[at], "automerge", name, &payload);
    let name = docs(0, "create", json!({ "value": { "tasks": [] } }));
    docs(1, "merge", json!({ "name": "copy", "data": docs(1, "export", json!({ "name": name })) }));
    docs(1, "set", json!({ "name": "copy", "path": "owner", "value": "ada" }));
    docs(2, "set", json!({ "name": name, "path": "tasks.-", "value": "ship" }));
    let found = docs(2, "find", json!({ "field": "owner", "equals": "ada" }));
    assert_eq!(found["names"], json!(["copy"]));
    let merge = json!({ "name": name, "data": docs(0, "export", json!({ "name": "copy" })) });
    assert_eq!(docs(0, "merge", merge), json!({ "owner": "ada", "tasks": ["ship"] }));
    assert_eq!(docs(0, "ls", json!({}))["names"], json!(["copy", "doc-1"]));
}
