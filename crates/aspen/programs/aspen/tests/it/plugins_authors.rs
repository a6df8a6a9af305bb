//! From an empty folder to a plugin that serves, with `cargo aspen-plugin`.

use std::path::Path;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::cli::{self, Cli};
use crate::plugins::{custom, install, module, states};
use crate::process::{Node, until};
use crate::ran::Ran;

/// Runs `cargo aspen-plugin` in a folder. `target` has its modules and the author's key.
pub(crate) fn tool(folder: &Path, target: &Path, line: &str) -> Ran {
    let mut command = Command::new(cli::beside_node("cargo-aspen-plugin"));
    command.arg("aspen-plugin").args(line.split(' ')).current_dir(folder);
    command.env("CARGO_TARGET_DIR", target).env("XDG_CONFIG_HOME", target);
    let output = command.output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    Ran { code: output.status.code().unwrap(), stdout: output.stdout, stderr }
}

/// Creates, checks, builds and installs a plugin, without an edit.
fn create(cli: &Cli, name: &str, options: &str) {
    // This installs the compiler.
    module("echo_plugin");
    let folder = TempDir::new().unwrap();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("new-plugins");
    let run = |folder: &Path, line: &str| {
        let ran = tool(folder, &target, line);
        assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
    };
    run(folder.path(), &format!("init {name} {options}"));
    let project = folder.path().join(name);
    run(&project, "check");
    run(&project, "build --release");
    let module = format!("wasm32-unknown-unknown/release/aspen_{}.wasm", name.replace('-', "_"));
    let manifest = project.join("plugin.json");
    let installed = install(cli, &target.join(module), &["--manifest", manifest.to_str().unwrap()]);
    assert_eq!(states(&installed), ["ready"]);
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_01_each_template_is_created_checked_built_and_installed() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    create(&cli, "my-plugin", "--template basic");
    assert_eq!(cli.run(&["plugin", "call", "my-plugin", "Ping"]).text(), "Pong\n");

    create(&cli, "my-store", "--template kv --priority 940");
    assert_eq!(cli.json(&["plugin", "show", "my-store"]).json()["priority"], 940);
    cli.json(&["plugin", "call", "my-store", "WriteKey", r#"{"key": "a", "value": "1"}"#]).json();
    assert_eq!(cli.run(&["kv", "get", "my-store:a"]).text(), "1");

    create(&cli, "my-timer", "--template timer");
    let seen = custom(&cli, "my-timer", "seen", &json!("ada"));
    assert_eq!(cli.run(&["kv", "get", "my-timer:ada"]).text(), seen["seen_ms"].to_string());

    create(&cli, "my-hook", "--template hook");
    cli.json(&["kv", "set", "app/a", "1"]).json();
    until("the event", || {
        let latest = custom(&cli, "my-hook", "latest", &json!({}));
        latest.to_string().contains("hooks.kv.write_committed app/a").then_some(())
    });
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn scenario_02_kv_set_and_kv_get_reach_the_plugin_of_their_prefix() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    create(&cli, "myprefix", "--template kv");
    let requests = || {
        let metrics = cli.json(&["plugin", "metrics", "myprefix"]).json();
        metrics["items"][0]["counts"]["request_count"].as_u64().unwrap()
    };
    cli.json(&["kv", "set", "other:key1", "value1"]).json();
    assert_eq!(requests(), 0);
    cli.json(&["kv", "set", "myprefix:key1", "value1"]).json();
    let after_set = requests();
    assert_eq!(cli.run(&["kv", "get", "myprefix:key1"]).text(), "value1");
    assert!(0 < after_set && after_set < requests());
}
