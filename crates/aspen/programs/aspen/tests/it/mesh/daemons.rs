//! `daemon` and `admin`, with nodes that are killed.

use std::path::Path;

use net_daemons::{Daemons, NewDaemon};
use net_node::NodeId;
use serde_json::Value;

use crate::mesh::program::{Running, answer, drain_when_allowed, run, text_command, until};
use crate::mesh::services::join;

/// A daemon that counts events.
pub(crate) const COUNTER: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../net/compute/daemon/fixtures/counter.wat");

pub(crate) fn three(folder: &Path) -> Vec<Option<Running>> {
    let first = Running::start(folder, "0", None);
    let others = ["1", "2"].map(|name| Some(Running::start(folder, name, Some(&first))));
    until(folder, &["--node", "0", "blob", "status"], |nodes| {
        nodes.as_array().is_some_and(|nodes| nodes.len() == 3)
    });
    [Some(first)].into_iter().chain(others).collect()
}

/// The name of the identity whose node has an id.
pub(crate) fn name_of(folder: &Path, node: &Value) -> usize {
    let is_meant = |name: &usize| {
        answer(folder, &["--node", &name.to_string(), "mesh", "status"])["node"] == *node
    };
    (0..3).find(is_meant).unwrap()
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn a_node_reads_no_module_that_is_too_large() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let node = Running::start(folder, "default", None);
    let large = folder.join("large.wasm");
    std::fs::File::create(&large).unwrap().set_len(60 << 20).unwrap();
    let ran = run(folder, &["daemon", "run", large.to_str().unwrap(), "--input", "clicks"]);
    let said = String::from_utf8(ran.stderr).unwrap();
    assert!(said.contains("62914560 bytes"), "{said}");

    // A program that does not look first.
    let stored = answer(folder, &["blob", "put", large.to_str().unwrap()]);
    let program = stored["hash"].as_str().unwrap().to_owned();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let gate = NodeId(u64::from_str_radix(&node.node, 16).unwrap());
    let refused = runtime.block_on(async {
        let program =
            NewDaemon { program, inputs: vec!["clicks".to_owned()], ..NewDaemon::default() };
        let client = join(folder, &node).await;
        Daemons::through(&client, gate).run("large", program).await
    });
    assert!(
        refused.as_ref().is_err_and(|error| error.to_string().contains("62914560 bytes")),
        "{refused:?}"
    );
}

/// No event is lost or doubled while a daemon moves, is updated, stops, and loses its
/// host.
#[test]
#[ignore = "cargo xtask test daemons"]
fn scenario_26_a_daemon_counts_on_wherever_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let append = |node: &str, count: usize| {
        let events = vec!["click"; count];
        answer(folder, &[&["--node", node, "log", "append", "clicks"], &events[..]].concat());
    };
    let counts_to = |node: &str, total: usize| {
        until(folder, &["--node", node, "daemon", "show", "counter"], |daemon| {
            daemon["next_output"] == total
        });
    };
    let daemon = |node: &str, args: &[&str]| {
        let ran = run(folder, &[&["--node", node, "daemon"], args].concat());
        ran.status.code().unwrap()
    };
    let started = ["run", COUNTER, "--input", "clicks", "--output", "totals"];
    assert_eq!(daemon("0", &started), 0);
    let shown =
        text_command(folder).args(["--node", "0", "daemon", "show", "counter"]).output().unwrap();
    let shown = String::from_utf8(shown.stdout).unwrap();
    assert!(shown.starts_with("state ") && !shown.contains(" -\n"), "{shown}");
    assert_eq!(daemon("1", &started), 4, "there is one of this name");
    append("1", 10);
    counts_to("2", 10);

    let at = answer(folder, &["--node", "0", "daemon", "show", "counter"])["node"].clone();
    let next = (name_of(folder, &at) + 1) % 3;
    let node = answer(folder, &["--node", &next.to_string(), "mesh", "status"])["node"].clone();
    assert_eq!(daemon("0", &["migrate", "counter", "--to", node.as_str().unwrap()]), 0);
    append("0", 10);
    counts_to("0", 20);

    let broken = folder.join("broken.wat");
    std::fs::write(&broken, "(module)").unwrap();
    assert_ne!(daemon("0", &["update", "counter", broken.to_str().unwrap()]), 0);
    assert_eq!(daemon("0", &["update", "counter", COUNTER]), 0);
    assert_eq!(daemon("0", &["stop", "counter"]), 0);
    append("1", 5);
    assert_eq!(daemon("1", &["start", "counter"]), 0);
    counts_to("1", 25);

    // The host is killed: another node has the daemon a few seconds later.
    let at = answer(folder, &["--node", "0", "daemon", "show", "counter"])["node"].clone();
    let host = name_of(folder, &at);
    nodes[host] = None;
    let left = ((host + 1) % 3).to_string();
    append(&left, 5);
    until(folder, &["--node", &left, "daemon", "show", "counter"], |daemon| {
        daemon["node"] != at && daemon["next_output"] == 30
    });
    let totals = run(folder, &["--node", &left, "log", "show", "totals"]);
    assert!(String::from_utf8_lossy(&totals.stdout).contains("30"), "{totals:?}");
}

/// The daemons of a node move away before it is repaired.
#[test]
#[ignore = "cargo xtask test daemons"]
fn scenario_29_a_drained_node_has_no_daemons() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    for name in ["a", "b", "c"] {
        let input = format!("in/{name}");
        let output = format!("out/{name}");
        let ran = run(
            folder,
            &[
                "--node", "0", "daemon", "run", COUNTER, "--name", name, "--input", &input,
                "--output", &output,
            ],
        );
        assert!(ran.status.success(), "{ran:?}");
    }
    drain_when_allowed(folder, &["--node", "1", "admin", "drain", "--drain-for", "30s"]);
    let empty = answer(folder, &["--node", "1", "mesh", "status"])["node"].clone();
    let all = answer(folder, &["--node", "0", "daemon", "ls"]);
    let all = all.as_array().unwrap();
    assert_eq!(all.len(), 3);
    assert!(all.iter().all(|daemon| daemon["node"] != empty), "{all:?}");
    assert!(run(folder, &["--node", "1", "admin", "resume"]).status.success());
}
