//! Plugins, from their installation to their removal, with the command line and real nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use aspen_plugin_api::Manifest;
use net_wasm::{Engine, EngineOptions};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::plugins_authors::tool;
use crate::process::{Node, compiled_modules, until};

/// The module of an example. The first test that needs it builds it.
pub(crate) fn module(name: &str) -> PathBuf {
    static MODULES: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    let build = || {
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
        let mut build = Command::new(examples().join("build"));
        let built =
            build.arg(name.replace('_', "-")).env("CARGO_TARGET_DIR", target).output().unwrap();
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        let path = PathBuf::from(String::from_utf8(built.stdout).unwrap().trim_end());
        // Nodes that get a module at the same time would each compile it.
        let cache = Some(compiled_modules());
        let engine = Engine::new(EngineOptions { cache, ..EngineOptions::default() }).unwrap();
        engine.load_trusted(&std::fs::read(&path).unwrap()).unwrap();
        path
    };
    net_types::lock(&MODULES).entry(name.to_owned()).or_insert_with(build).clone()
}

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../examples/plugins")
}

/// The answer to a custom request.
pub(crate) fn custom(cli: &Cli, plugin: &str, name: &str, payload: &Value) -> Value {
    let call = ["--timeout=60s", "plugin", "call", plugin, name, &payload.to_string()];
    cli.json(&call).json()["Custom"].clone()
}

pub(crate) fn install(cli: &Cli, module: &Path, options: &[&str]) -> Value {
    change(cli, &[&["install", module.to_str().unwrap()], options].concat())
}

/// Changes plugins. A busy machine may need longer for it than the command waits.
pub(crate) fn change(cli: &Cli, words: &[&str]) -> Value {
    let ran = cli.json(&[&["plugin"], words].concat());
    let mut changed = ran.document();
    if ran.code != 0 {
        assert!(!states(&changed).contains(&"failed"), "{changed}");
        let name = changed["nodes"][0]["name"].as_str().unwrap().to_owned();
        changed["nodes"] = until("the plugin", || {
            let info = cli.json(&["plugin", "show", &name]).json();
            states(&info).iter().all(|state| *state == "ready").then(|| info["nodes"].clone())
        });
    }
    changed
}

/// The states of a plugin on its nodes.
pub(crate) fn states(info: &Value) -> Vec<&str> {
    info["nodes"].as_array().unwrap().iter().map(|node| node["state"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_plugin_is_installed_changed_found_and_removed() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("1"), &[]).unwrap();
    let cli = Cli::of(&node);
    let plugin = |args: &[&str]| cli.json(&[&["plugin"], args].concat());
    assert_eq!(plugin(&["ls"]).json(), json!({ "count": 0, "items": [] }));
    assert_eq!(cli.run(&["plugin", "ls"]).text(), "");

    let echo = module("echo_plugin");
    let counter = module("kv_counter");
    let options =
        ["--kv-prefixes", "x:,y:", "--fuel-limit", "1000000", "--memory-limit", "9000000"];
    let installed = install(&cli, &echo, &options);
    assert_eq!((&installed["status"], states(&installed)), (&json!("installed"), vec!["ready"]));
    let info = plugin(&["show", "echo-plugin"]).json();
    assert_eq!(
        (&info["fuel_limit"], &info["memory_limit"]),
        (&json!(1_000_000), &json!(9_000_000))
    );
    assert_eq!(info["kv_prefixes"], json!(["x:", "y:"]));
    assert_eq!(info["wasm_hash"], installed["wasm_hash"]);

    // A manifest of the installer's own, under another name.
    let manifest = folder.path().join("own.json");
    let text = r#"{
        "name": "counters", "handles": ["custom:get", "custom:increment"], "tags": ["numbers"],
        "kv_prefixes": ["counter:"], "permissions": { "kv_read": true, "kv_write": true },
        "dependencies": [{ "name": "echo-plugin" }]
    }"#;
    std::fs::write(&manifest, text).unwrap();
    let manifest = manifest.to_str().unwrap();
    let installed = install(&cli, &counter, &["--manifest", manifest, "--priority", "901"]);
    assert_eq!(installed["permissions"], json!(["kv_read", "kv_write", "keys under counter:"]));
    assert_eq!(plugin(&["show", "counters"]).json()["priority"], 901);
    assert_eq!(plugin(&["search", "COUNT"]).json()["count"], 1);
    assert_eq!(plugin(&["search", "--tag", "numbers"]).json()["items"][0]["name"], "counters");
    assert_eq!(
        plugin(&["deps"]).json()["items"],
        json!([{ "name": "echo-plugin" }, { "name": "counters" }])
    );
    assert_eq!(plugin(&["check"]).json()["is_valid"], true);

    let refused = cli.run(&["plugin", "rm", "echo-plugin"]);
    assert_eq!(refused.code, 1);
    assert!(refused.stderr.contains("DEPENDENCY_MISSING: counters"), "{}", refused.stderr);
    let disabled = plugin(&["disable", "echo-plugin"]).json();
    assert_eq!(disabled, json!({ "name": "echo-plugin", "enabled": false }));
    assert_eq!(plugin(&["check"]).document()["is_valid"], false);
    until("the end of the plugin", || {
        (cli.run(&["plugin", "call", "echo-plugin", "Ping"]).code == 3).then_some(())
    });
    assert_eq!(states(&change(&cli, &["enable", "echo-plugin"])), ["ready"]);
    assert_eq!(cli.run(&["plugin", "call", "echo-plugin", "Ping"]).text(), "Pong\n");

    // Installed again, it has the limits of its manifest.
    install(&cli, &echo, &[]);
    assert_eq!(plugin(&["show", "echo-plugin"]).json()["fuel_limit"], Value::Null);
    for name in ["counters", "echo-plugin"] {
        let removed = plugin(&["rm", name]).json();
        assert_eq!(removed, json!({ "status": "removed", "name": name }));
        for verb in ["show", "enable", "disable", "rm"] {
            assert_eq!(cli.run(&["plugin", verb, name]).code, 3, "{verb}");
        }
    }
    assert_eq!(plugin(&["ls"]).json()["count"], 0);
    // The cluster does not keep modules that no plugin needs.
    cli.json(&["blob", "gc", "--yes", "--older-than", "0s"]).json();
    assert_eq!(cli.json(&["blob", "ls"]).json()["items"], json!([]));
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_plugin_answers_and_says_what_it_did() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    assert_eq!(cli.run(&["kv", "set", "counter:old", "7"]).code, 0);
    let installed = cli.run(&["plugin", "install", module("kv_counter").to_str().unwrap()]);
    assert_eq!(installed.code, 0, "{}", installed.stderr);
    assert!(installed.stderr.contains("1 keys under counter: already"), "{}", installed.stderr);
    let call = |args: &[&str]| cli.run(&[&["plugin", "call", "kv-counter"], args].concat());
    assert_eq!(call(&["increment", r#"{"name": "visits", "by": 5}"#]).text(), "5\n");
    assert_eq!(call(&["custom:get", r#"{"name": "visits"}"#]).text(), "5\n");
    assert_eq!(call(&["ReadKey", r#"{"key": "counter:visits"}"#]).text(), "5");
    let json = cli.json(&["plugin", "call", "kv-counter", "get", r#"{"name": "visits"}"#]).json();
    assert_eq!(json, json!({ "Custom": 5 }));
    let stdin = ["plugin", "call", "kv-counter", "increment", "-"];
    assert_eq!(cli.run_with(&stdin, br#"{"name": "visits"}"#).text(), "6\n");
    // The plugin answers for its keys.
    assert_eq!(cli.run(&["kv", "get", "counter:new"]).text(), "0");

    let wrong = cli.json(&["plugin", "call", "kv-counter", "increment", "{}"]);
    assert_eq!(wrong.refusal(), (1, "INVALID_REQUEST".into()));
    let unknown = cli.json(&["plugin", "call", "kv-counter", "Ping"]);
    assert_eq!(unknown.refusal(), (1, "UNHANDLED".into()));
    assert_eq!(call(&["ReadKey", "{"]).code, 2);

    let metrics = cli.json(&["plugin", "metrics", "kv-counter"]).json();
    let counts = &metrics["items"][0]["counts"];
    assert!(counts["request_count"].as_u64().unwrap() >= 6, "{metrics}");
    assert_eq!(cli.json(&["plugin", "logs", "kv-counter"]).json()["count"], 0);
    let loads = counts["loads"].as_u64().unwrap();
    assert_eq!(states(&change(&cli, &["reload"])), ["ready"]);
    let metrics = cli.json(&["plugin", "metrics"]).json();
    assert_eq!(metrics["items"][0]["counts"]["loads"], loads + 1);
    // Its keys go with it if that is wanted.
    let refused = cli.run(&["plugin", "rm", "kv-counter", "--purge"]);
    assert_eq!(refused.code, 2, "{}", refused.stderr);
    assert!(refused.stderr.contains("Pass --yes"), "{}", refused.stderr);
    assert_eq!(cli.run(&["plugin", "rm", "kv-counter", "--purge", "--yes"]).code, 0);
    assert_eq!(cli.run(&["kv", "get", "counter:visits"]).code, 3);
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn more_permissions_wait_for_approval_and_a_version_can_come_back() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("1"), &[]).unwrap();
    let cli = Cli::of(&node);
    let counter = module("kv_counter");
    let manifest = folder.path().join("less.json");
    let less = r#"{ "name": "kv-counter", "handles": ["custom:get"], "kv_prefixes": ["counter:"],
                    "permissions": { "kv_read": true } }"#;
    std::fs::write(&manifest, less).unwrap();
    install(&cli, &counter, &["--manifest", manifest.to_str().unwrap()]);

    let install = ["plugin", "install", counter.to_str().unwrap()];
    let waits = cli.json(&install);
    assert_eq!(waits.code, 1, "{}", waits.stderr);
    assert_eq!(
        (&waits.document()["status"], &waits.document()["asked"]),
        (&json!("pending"), &json!(["kv_write"]))
    );
    let increment = ["plugin", "call", "kv-counter", "increment", r#"{"name": "a"}"#];
    assert_eq!(cli.json(&increment).refusal(), (1, "UNHANDLED".into()));
    assert_eq!(states(&change(&cli, &["approve", "kv-counter"])), ["ready"]);
    let collected = cli.json(&["blob", "gc", "--yes", "--older-than", "0s"]).json();
    assert_eq!(collected["items"][0]["bytes"], 0, "the module is needed");
    assert_eq!(cli.run(&increment).text(), "1\n");
    assert_eq!(states(&change(&cli, &["rollback", "kv-counter"])), ["ready"]);
    assert_eq!(cli.json(&increment).refusal(), (1, "UNHANDLED".into()));
    assert_eq!(cli.run(&["plugin", "rollback", "kv-counter"]).code, 1);
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_03_a_node_runs_only_unchanged_plugins_of_trusted_authors() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("1"), &["--plugin-signatures", "require"]).unwrap();
    let cli = Cli::of(&node);
    let echo = folder.path().join("wasm32-unknown-unknown/release/echo_plugin.wasm");
    std::fs::create_dir_all(echo.parent().unwrap()).unwrap();
    std::fs::copy(module("echo_plugin"), &echo).unwrap();
    let install = |options: &[&str]| {
        cli.json(&[&["plugin", "install", echo.to_str().unwrap()], options].concat())
    };
    let state = |expected: &str, reason: &str| {
        until(reason, || {
            let info = cli.json(&["plugin", "show", "echo-plugin"]).json();
            let found = info["nodes"][0]["reason"].as_str().unwrap().contains(reason);
            (states(&info) == [expected] && found).then_some(())
        });
    };
    assert_eq!(install(&[]).code, 1, "it is not signed");
    state("failed", "SIGNER_UNTRUSTED");

    let project = examples().join("echo-plugin");
    let author = |line| tool(&project, folder.path(), line);
    let key = author("keygen").text().trim().to_owned();
    for ran in ["sign", "verify"].map(author) {
        assert_eq!(ran.code, 0, "{}", ran.stderr);
    }
    let manifest = std::fs::read_to_string(project.join("plugin.json")).unwrap();
    let (manifest, _) = Manifest::parse(&manifest).unwrap();
    let bytes = std::fs::read(&echo).unwrap();
    let untrusted = (5, "SIGNER_UNTRUSTED".to_owned());
    assert_eq!(install(&["--verify-signature"]).refusal(), untrusted);
    assert_eq!(install(&[]).code, 1, "no trusted author has signed it");
    let add = cli.json(&["plugin", "key", "create", &key, "--name", "Ada"]).json();
    assert_eq!(add["status"], "success");
    assert_eq!(cli.json(&["plugin", "key", "ls"]).json()["items"][0]["name"], "Ada");
    state("ready", "");
    install(&["--verify-signature"]).json();

    // A byte and a permission that the author has not signed.
    std::fs::write(&echo, [&bytes[..], b"\0\x02\x01x"].concat()).unwrap();
    assert_eq!(author("verify").code, 1);
    for options in [&[][..], &["--verify-signature"]] {
        assert_eq!(install(options).refusal(), (5, "HASH_MISMATCH".into()));
    }
    std::fs::write(&echo, &bytes).unwrap();
    let more = folder.path().join("more.json");
    let mut greedy = manifest;
    greedy.permissions.signing = true;
    std::fs::write(&more, json!(greedy).to_string()).unwrap();
    let greedy = install(&["--manifest", more.to_str().unwrap()]);
    assert_eq!(greedy.refusal(), (5, "SIGNATURE_INVALID".into()));

    assert_eq!(cli.run(&["plugin", "key", "rm", &key]).code, 0);
    state("failed", "SIGNER_UNTRUSTED");
    assert_eq!(cli.run(&["plugin", "key", "rm", &key]).code, 3);
}
