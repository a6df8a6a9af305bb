//! Groups of daemons, with a standby that takes over.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Output;

use crate::mesh::daemons::{COUNTER, name_of, three};
use crate::mesh::program::{answer, drain_when_allowed, run, until};

/// Each event goes to one replica, also after their number has changed.
#[test]
#[ignore = "cargo xtask test daemons"]
fn scenario_27_replicas_share_the_events() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    let written = |count: usize| {
        until(folder, &["--node", "0", "log", "show", "small"], |log| log["next"] == count);
    };
    let started = answer(
        folder,
        &[
            "--node",
            "0",
            "daemon",
            "run",
            COUNTER,
            "--name",
            "resize",
            "--input",
            "images",
            "--output",
            "small",
            "--replicas",
            "3",
        ],
    );
    assert_eq!(started["replicas"], 3, "{started}");
    answer(folder, &["--node", "1", "log", "append", "images", "1", "2", "3", "4", "5", "6"]);
    written(6);
    let all = answer(folder, &["--node", "2", "daemon", "ls"]);
    let nodes = all.as_array().unwrap().iter().map(|daemon| daemon["node"].to_string());
    assert_eq!(nodes.collect::<BTreeSet<_>>().len(), 3, "{all}");

    let scaled = answer(folder, &["--node", "0", "daemon", "scale", "resize", "2"]);
    assert_eq!(scaled["from"]["images"], 6, "{scaled}");
    answer(folder, &["--node", "1", "log", "append", "images", "7", "8", "9", "10"]);
    written(10);
    let refused = run(folder, &["--node", "0", "daemon", "scale", "resize/1", "2"]);
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("daemon scale resize"),
        "{refused:?}"
    );

    answer(
        folder,
        &[
            "--node", "0", "daemon", "run", COUNTER, "--name", "keyed", "--input", "images",
            "--key", "user",
        ],
    );
    let asked = run(folder, &["--node", "0", "daemon", "scale", "keyed", "2"]);
    assert!(
        !asked.status.success() && String::from_utf8_lossy(&asked.stderr).contains("--yes"),
        "{asked:?}"
    );
}

/// Runs a command through the first node.
fn typed(folder: &Path, line: &str) -> Output {
    run(folder, &[&["--node", "0"], &line.split(' ').collect::<Vec<_>>()[..]].concat())
}

fn done(folder: &Path, line: &str) {
    let ran = typed(folder, line);
    assert!(ran.status.success(), "{line}: {ran:?}");
}

fn refused(folder: &Path, line: &str, reason: &str) {
    let ran = typed(folder, line);
    assert!(
        !ran.status.success() && String::from_utf8_lossy(&ran.stderr).contains(reason),
        "{line}: {ran:?}"
    );
}

/// A replica's last place in the output log is far behind, and trimmed.
#[test]
#[ignore = "cargo xtask test daemons"]
fn a_replica_that_returns_loses_no_output() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    let append = |count: usize, total: usize| {
        done(folder, &format!("log append images{}", " x".repeat(count)));
        until(folder, &["--node", "0", "log", "show", "small"], |log| log["next"] == total);
    };
    done(
        folder,
        &format!("daemon run {COUNTER} --name r --input images --output small --replicas 2"),
    );
    append(2, 2);
    done(folder, "daemon scale r 1");
    append(20_000, 20_002);
    append(1, 20_003);
    done(folder, "log trim small --before 20002 --yes");
    done(folder, "daemon scale r 2");
    append(10, 20_013);
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn a_group_changes_only_as_a_whole() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    done(folder, &format!("daemon run {COUNTER} --name w/2 --input other"));
    let group = format!("daemon run {COUNTER} --name w --input images --output small --replicas");
    refused(folder, &format!("{group} 3"), "which a replica needs");
    done(folder, &format!("{group} 2"));
    refused(folder, "daemon scale w 3", "another daemon has the name");
    refused(folder, "daemon stop w/1", "daemon stop w");
    done(folder, "log append images 1 2 3 4");
    until(folder, &["--node", "0", "log", "show", "small"], |log| log["next"] == 4);
    done(folder, "daemon scale w 1");
    refused(folder, "daemon rm w/1 --yes", "daemon rm w");
    // The partitionings name offsets in the old input.
    done(folder, "log rm images --yes");
    done(folder, "log append images 1 2");
    until(folder, &["--node", "0", "daemon", "show", "w"], |daemon| {
        daemon.to_string().contains("Remove the group")
    });
    refused(folder, "daemon start w", "Remove the group");
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn a_drain_ends_standbys_and_obeys_a_freeze() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    done(folder, &format!("daemon run {COUNTER} --name s --input payments --standbys 1"));
    let status = ["--node", "0", "daemon", "show", "s"];
    until(folder, &status, |daemon| daemon["standbys"][0].is_string());
    let standby = name_of(folder, &answer(folder, &status)["standbys"][0]).to_string();
    drain_when_allowed(folder, &["--node", &standby, "admin", "drain"]);
    done(folder, "admin freeze --reason test --yes");
    until(folder, &["--node", "0", "daemon", "ls"], |_| {
        typed(folder, "daemon start s").status.code() == Some(5)
    });
    refused(folder, "admin drain", "frozen");
}

/// The active node is killed, and a standby continues with every event.
#[test]
#[ignore = "cargo xtask test daemons"]
fn scenario_27_a_standby_continues_when_the_host_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let args = ["--node", "0", "daemon", "run", COUNTER, "--name", "ledger"];
    let logs = ["--input", "payments", "--output", "balances", "--standbys", "2"];
    answer(folder, &[&args[..], &logs[..]].concat());
    answer(folder, &["--node", "1", "log", "append", "payments", "1", "2", "3"]);
    let status = ["--node", "0", "daemon", "show", "ledger"];
    until(folder, &status, |daemon| {
        daemon["standbys"].as_array().is_some_and(|nodes| nodes.len() == 2)
            && daemon["next_output"] == 3
    });
    let before = answer(folder, &status);
    let host = name_of(folder, &before["node"]);
    nodes[host] = None;
    let left = ((host + 1) % 3).to_string();
    answer(folder, &["--node", &left, "log", "append", "payments", "4"]);
    until(folder, &["--node", &left, "daemon", "show", "ledger"], |daemon| {
        let is_standby = before["standbys"].as_array().unwrap().contains(&daemon["node"]);
        is_standby && daemon["next_output"] == 4
    });
}
