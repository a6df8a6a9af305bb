//! `daemon fork`, `lineage` and `skip`, and groups with a key.

use std::path::Path;

use serde_json::{Value, json};

use crate::mesh::daemons::COUNTER;
use crate::mesh::program::{Running, answer, run, until};

/// Runs a command that must succeed.
pub(crate) fn ask(folder: &Path, line: &str) -> Value {
    let words = line.split(' ').map(|word| if word == "COUNTER" { COUNTER } else { word });
    answer(folder, &words.collect::<Vec<_>>())
}

pub(crate) fn code(folder: &Path, line: &str) -> i32 {
    run(folder, &line.split(' ').collect::<Vec<_>>()).status.code().unwrap()
}

/// Waits for so many totals in a log.
pub(crate) fn totals(folder: &Path, options: &[&str], log: &str, count: usize) -> Vec<usize> {
    let tail = run(
        folder,
        &[options, &["log", "tail", log, "--from", "0", "--count", &count.to_string()]].concat(),
    );
    let events = serde_json::Deserializer::from_slice(&tail.stdout).into_iter::<Value>();
    events.map(|event| event.unwrap()["event"].as_str().unwrap().parse().unwrap()).collect()
}

/// The counter with a change in its text.
fn variant(folder: &Path, name: &str, old: &str, new: &str) -> String {
    let path = folder.join(name);
    let text = std::fs::read_to_string(COUNTER).unwrap();
    assert!(text.contains(old));
    std::fs::write(&path, text.replace(old, new)).unwrap();
    path.display().to_string()
}

/// A counter that crashes at events of six bytes.
pub(crate) fn frail(folder: &Path) -> String {
    let trap =
        "(if (i32.eq (i32.load offset=12 (local.get $in)) (i32.const 6)) (then unreachable))";
    variant(folder, "frail.wat", ";; total += 1", trap)
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn scenario_27_a_fork_has_the_past_of_its_parent_and_a_future_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let node = Running::start(folder, "default", None);
    ask(folder, "daemon run COUNTER --input clicks --output totals");
    ask(folder, "log append clicks a b c");
    assert_eq!(totals(folder, &[], "totals", 3), [1, 2, 3]);
    let tens = variant(folder, "tens.wat", "(i64.const 1)))", "(i64.const 10)))");
    let picky = variant(folder, "picky.wat", "$len) (i32.const 8)", "$len) (i32.const 9)");
    assert_eq!(code(folder, &format!("daemon fork counter --name trial --module {picky}")), 1);
    assert_eq!(code(folder, "daemon fork counter --name trial --output totals"), 1);
    assert_eq!(code(folder, "daemon fork counter --name Counter"), 4);
    ask(folder, &format!("daemon fork counter --name trial --module {tens} --output tens"));
    ask(folder, "log append clicks d");
    assert_eq!((totals(folder, &[], "totals", 4)[3], totals(folder, &[], "tens", 1)[0]), (4, 13));

    ask(folder, "daemon fork trial --name heir --output more");
    for line in ["daemon stop trial", "daemon rm trial --yes", "blob gc --yes --older-than 0s"] {
        assert_eq!(code(folder, line), 0, "{line}");
    }
    drop(node);
    let _node = Running::start(folder, "default", None);
    ask(folder, "log append clicks e");
    assert_eq!(totals(folder, &[], "more", 1), [23]);
    let lineage = ask(folder, "daemon lineage heir");
    let row = |it: &Value| json!([it["name"], it["state"], it["forked_at"], it["proof"]]);
    let rows: Value = lineage.as_array().unwrap().iter().map(row).collect();
    assert_eq!(
        rows,
        json!([["trial", "removed", [4], "valid"], ["counter", "exists", [3], "valid"]])
    );
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn an_operator_skips_only_the_event_of_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    let frail = frail(folder);
    ask(folder, &format!("daemon run {frail} --input clicks --output totals"));
    ask(folder, "log append clicks a poison poison b");
    for event in [1, 2] {
        let shown = until(folder, &["daemon", "show", "frail"], |it| it["crashes_at"] == event);
        assert!(shown["lag"].as_u64() >= Some(2), "{shown}");
        assert_eq!(code(folder, "daemon skip frail 3"), 1);
        ask(folder, &format!("daemon skip frail {event}"));
    }
    assert_eq!(totals(folder, &[], "totals", 2), [1, 2]);
    until(folder, &["daemon", "show", "frail"], |it| it["lag"] == 0 && it["crashes_at"].is_null());
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn one_replica_gets_all_events_of_a_key() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "default", None);
    ask(folder, "daemon run COUNTER --input clicks --output totals --replicas 3 --key user");
    ask(folder, &format!("log append clicks{}", r#" {"user":"ann"}"#.repeat(6)));
    assert_eq!(totals(folder, &[], "totals", 6), [1, 2, 3, 4, 5, 6]);
    until(folder, &["daemon", "ls"], |all| all.as_array().unwrap().iter().all(|it| it["lag"] == 0));
    let why = ask(folder, "daemon why counter/1");
    assert_eq!(
        (&why["nodes"][0]["note"].is_string(), &why["nodes"][0]["other_daemons"]),
        (&true, &json!(2))
    );
    assert_eq!(code(folder, "daemon fork counter --name copy"), 1);
}

#[test]
#[ignore = "cargo xtask test daemons"]
fn a_crashing_replica_shows_in_its_group_moves_and_keeps_its_pin() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = Running::start(folder, "default", None);
    ask(folder, &format!("daemon run {} --input clicks --replicas 2", frail(folder)));
    let second = Running::start(folder, "second", Some(&first));
    ask(folder, "log append clicks a poison");
    until(folder, &["daemon", "show", "frail"], |it| {
        it["replica_problems"].to_string().contains("frail/1: event 1")
    });
    for name in ["frail/1", "frail"] {
        ask(folder, &format!("daemon migrate {name} --to {}", second.node));
    }
    assert!(run(folder, &["daemon", "stop", "frail"]).status.success());
    until(folder, &["daemon", "show", "frail/1"], |it| it["state"] == "stopped");
    // It may report the next crash.
    run(folder, &["daemon", "start", "frail"]);
    let all = until(folder, &["daemon", "ls"], |all| all[1]["node"].is_string());
    assert_eq!([&all[0]["node"], &all[1]["node"]], [&second.node; 2]);
}
