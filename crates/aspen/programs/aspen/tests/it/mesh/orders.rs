//! The commands of `admin` that a node carries out once.

use std::path::Path;

use serde_json::Value;

use crate::mesh::daemons::three;
use crate::mesh::forks::{ask, code, frail, totals};
use crate::mesh::program::{Running, run, until, wait_until_healthy};

fn status(folder: &Path, daemon: &str, is_right: impl Fn(&Value) -> bool) -> Value {
    until(folder, &["--node", "0", "daemon", "show", daemon], is_right)
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn a_restart_has_a_preview_signatures_and_audit_lines_and_happens_once() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let node = Running::start(folder, "0", None);
    ask(folder, "--node 0 daemon run COUNTER --input clicks --output totals");
    ask(folder, "--node 0 log append clicks a b");
    let starts =
        || status(folder, "counter", |it| it["state"] == "running")["hosts_so_far"].clone();
    for verb in
        ["restart-all-daemons", "invalidate-placement", "cordon", "drain", "enter-maintenance"]
    {
        assert!(
            ask(folder, &format!("--node 0 admin {verb} --preview"))["effects"]
                .to_string()
                .contains("counter")
        );
    }
    assert_eq!(code(folder, "--node 0 admin restart-all-daemons"), 2);
    assert_eq!((starts(), ask(folder, "--node 0 admin ls")), (1.into(), Value::Array(Vec::new())));
    ask(folder, "--node 0 admin restart-all-daemons --yes");
    assert_eq!(starts(), 2);

    ask(folder, "--node 0 admin freeze --reason test --yes");
    assert_eq!(code(folder, "--node 0 admin restart-all-daemons --yes"), 5);
    for name in ["alice", "bob"] {
        let key = ask(folder, &format!("mesh identity create {name}"))["identity"]
            .as_str()
            .unwrap()
            .to_owned();
        ask(folder, &format!("--node 0 --identity alice admin operator create {name} --key {key}"));
    }
    assert_eq!(code(folder, "--node 0 admin force-restart-daemon counter --yes"), 5);
    let waiting = ask(folder, "--node 0 --identity alice admin force-restart-daemon Counter --yes");
    let sign = |name| {
        format!("--node 0 --identity {name} admin sign {} --yes", waiting["id"].as_str().unwrap())
    };
    assert_eq!((code(folder, &sign("alice")), starts()), (5, 2.into()));
    ask(folder, &sign("bob"));
    assert_eq!(starts(), 3);

    drop(node);
    let _node = Running::start(folder, "0", None);
    ask(folder, "--node 0 log append clicks c");
    assert_eq!(
        (totals(folder, &["--node", "0"], "totals", 3), starts()),
        (vec![1, 2, 3], 4.into())
    );
    let audit = String::from_utf8(run(folder, &["--node", "0", "admin", "audit"]).stdout).unwrap();
    assert_eq!(audit.matches("finish the command to restart").count(), 2, "{audit}");
}

#[test]
#[ignore = "cargo xtask test mesh-storms"]
fn replicas_leave_a_node_and_only_force_makes_them_fewer() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let nodes = three(folder);
    ask(folder, "--node 0 log append clicks 1 2");
    wait_until_healthy(folder, &["--node", "0"]);
    let [first, second] = [0, 1].map(|at| nodes[at].as_ref().unwrap());
    let has =
        |node: &Running| ask(folder, "--node 0 log show clicks").to_string().contains(&node.node);
    assert_eq!(code(folder, "--node 0 admin drop-replicas clicks --yes"), 1);
    assert_eq!(code(folder, "--node 0 admin drop-replicas none --yes"), 3);
    let fourth = Running::start(folder, "3", Some(first));
    until(folder, &["--node", "0", "blob", "status"], |all| all.as_array().unwrap().len() == 4);
    // The others name a leader that has left until they have elected the next one.
    let wait_until_gone = |node: &Running| {
        until(folder, &["--node", "0", "log", "show", "clicks"], |log| {
            !log.to_string().contains(&node.node)
        });
    };
    ask(folder, "--node 0 admin drop-replicas --yes");
    wait_until_gone(first);
    assert!(!has(first) && has(second) && has(&fourth));
    ask(folder, &format!("--node 0 admin force-evict-replica clicks --from {} --yes", second.node));
    wait_until_gone(second);
    assert!(!has(first) && !has(second));
    ask(folder, "--node 0 log append clicks 3");
    assert_eq!(totals(folder, &["--node", "0"], "clicks", 3), [1, 2, 3]);
}

#[test]
#[ignore = "cargo xtask test mesh-storms"]
fn scenario_28_a_crash_loop_stops_and_a_failed_node_is_avoided_until_an_operator_ends_that() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    ask(folder, &format!("--node 0 daemon run {} --input clicks --output totals", frail(folder)));
    ask(folder, "--node 0 log append clicks a poison b");
    status(folder, "frail", |it| it["state"] == "crash loop");
    let lines =
        String::from_utf8(run(folder, &["--node", "0", "daemon", "logs", "frail"]).stdout).unwrap();
    assert_eq!(lines.matches("stopped, next start").count(), 5, "{lines}");
    ask(folder, "--node 0 daemon skip frail 1");
    assert_eq!(totals(folder, &["--node", "0"], "totals", 2), [1, 2]);

    wait_until_healthy(folder, &["--node", "0"]);
    let victim = nodes.pop().flatten().unwrap();
    ask(folder, &format!("--node 0 daemon migrate frail --to {}", victim.node));
    let id = victim.node.clone();
    drop(victim);
    status(folder, "frail", |it| it["state"] == "running" && it["node"] != id);
    let _back = Running::start(folder, "2", nodes[0].as_ref());
    let is_avoided = |why: &Value| why.to_string().contains("avoided for");
    until(folder, &["--node", "0", "daemon", "why", "frail"], is_avoided);
    ask(folder, &format!("--identity 0 --node {id} admin clear-avoid-list"));
    assert!(!is_avoided(&ask(folder, "--node 0 daemon why frail")));
}
