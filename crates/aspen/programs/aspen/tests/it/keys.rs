//! `aspen kv` against a real node: results, JSON shapes and exit codes.

use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::process::{Node, until};
use crate::shared;

fn node() -> (TempDir, Node, Cli) {
    let folder = TempDir::new().unwrap();
    let node = Node::start(&folder.path().join("node"), &["--cookie", "secret"]).unwrap();
    let cli = Cli::of(&node);
    (folder, node, cli)
}

#[test]
fn scenario_06_keys_are_set_read_overwritten_and_deleted() {
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    let run = |args: &[&str]| {
        let ran = cli.run(args);
        (ran.code, ran.text().to_owned())
    };
    assert_eq!(run(&["kv", "set", "k", "v"]), (0, "ok\n".into()));
    assert_eq!(run(&["kv", "get", "k"]), (0, "v".into()), "not a byte more than the value");
    let set = cli.json(&["kv", "put", "k", ""]).json();
    assert_eq!(set, json!({ "status": "success", "key": "k" }));
    let got = cli.json(&["kv", "get", "k"]).json();
    let created = &got["create_revision"];
    let changed = &got["mod_revision"];
    assert!(created.as_u64().unwrap() < changed.as_u64().unwrap());
    let expected = json!({ "key": "k", "does_exist": true, "value": "", "version": 2,
                           "create_revision": created, "mod_revision": changed });
    assert_eq!(got, expected);
    assert_eq!(run(&["kv", "rm", "k"]), (0, "deleted\n".into()));
    assert_eq!(run(&["kv", "rm", "k"]), (3, "".into()));
    let deleted = cli.json(&["kv", "rm", "k"]).document();
    assert_eq!(deleted, json!({ "status": "success", "key": "k", "was_deleted": false }));
    let absent = cli.run(&["kv", "get", "k"]);
    assert_eq!((absent.code, absent.stdout.len()), (3, 0));
    assert!(absent.stderr.contains("does not exist"));
    assert_eq!(cli.run(&["-q", "kv", "get", "k"]).stderr, "");
    let absent = cli.json(&["kv", "get", "k"]);
    assert_eq!(absent.document(), json!({ "key": "k", "does_exist": false, "value": null }));
    assert_eq!(absent.stderr, "");
}

#[test]
fn scenario_06_values_of_any_bytes_and_odd_keys_come_out_unchanged() {
    let folder = TempDir::new().unwrap();
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let path = folder.path().join("value");
    std::fs::write(&path, &bytes).unwrap();
    assert_eq!(cli.run(&["kv", "set", "f", "--file", path.to_str().unwrap()]).code, 0);
    assert_eq!(cli.run(&["kv", "get", "f"]).stdout, bytes);
    assert_eq!(cli.run_with(&["kv", "set", "s", "--file", "-"], &bytes).code, 0);
    assert_eq!(cli.run(&["kv", "get", "s"]).stdout, bytes);
    let largest = vec![7; aspen_api::limits::MAX_VALUE_BYTES];
    assert_eq!(cli.run_with(&["kv", "set", "l", "--file", "-"], &largest).code, 0);
    assert_eq!(cli.run(&["kv", "get", "l"]).stdout, largest);
    assert_eq!(cli.run_with(&["kv", "set", "b", "--file", "-"], &[0xff]).code, 0);
    assert_eq!(cli.json(&["kv", "get", "b"]).json()["value"], json!({ "base64": "/w==" }));
    let conflict = cli.json(&["kv", "cas", "b", "--expected", "x", "--new-value", "y"]);
    assert_eq!(conflict.document()["actual_value"], json!({ "base64": "/w==" }));
    let longest = "k".repeat(1_024);
    for key in ["ключ", "two\nlines", "a b", " ", "-", "\"'\\", "🗝", longest.as_str()] {
        assert_eq!(cli.run(&["kv", "set", "--", key, key]).code, 0, "{key:?}");
        let got = cli.json(&["kv", "get", "--", key]).json();
        assert_eq!((&got["key"], &got["value"]), (&json!(key), &json!(key)));
    }
}

#[test]
fn scenario_06_scans_show_revisions_go_on_where_they_ended_and_skip_nothing() {
    let (_folder, _node, cli) = node();
    assert_eq!(cli.run(&["kv", "batch-write", "p/a=1", "p/b=2", "p/c=3", "q=4"]).code, 0);
    let first = cli.json(&["kv", "ls", "p/", "--limit", "2"]).json();
    let at = first["items"][0]["mod_revision"].as_u64().unwrap();
    let entry = |key: &str, value: &str| {
        json!({ "key": key, "value": value, "version": 1, "create_revision": at,
                "mod_revision": at })
    };
    let token = first["continuation_token"].as_str().unwrap().to_owned();
    let expected = json!({
        "items": [entry("p/a", "1"), entry("p/b", "2")],
        "count": 2,
        "is_truncated": true,
        "continuation_token": token,
        "revision": first["revision"],
    });
    assert_eq!(first, expected);
    // What changes between two pages does not show in the second.
    assert_eq!(cli.run(&["kv", "set", "p/c", "changed"]).code, 0);
    assert_eq!(cli.run(&["kv", "set", "p/d", "new"]).code, 0);
    let second = cli.json(&["kv", "ls", "p/", "--token", &token]).json();
    let expected = json!({
        "items": [entry("p/c", "3")],
        "count": 1,
        "is_truncated": false,
        "continuation_token": null,
        "revision": first["revision"],
    });
    assert_eq!(second, expected);
    let foreign = cli.json(&["kv", "ls", "q", "--token", &token]);
    assert_eq!(foreign.refusal(), (2, "INVALID_TOKEN".into()));
    assert_eq!(cli.run(&["kv", "ls"]).text(), "p/a\t1\np/b\t2\np/c\tchanged\np/d\tnew\nq\t4\n");
    let csv = cli.run(&["--csv", "kv", "ls", "q"]);
    let header = "key,value,version,create_revision,mod_revision,expires_at_ms,lease_id";
    assert_eq!(csv.text(), format!("{header}\nq,4,1,{at},{at},,\n"));
    assert_eq!(cli.run(&["kv", "scan", "q"]).text(), "q\t4\n");
    let empty = cli.json(&["kv", "ls", "none/"]).json();
    assert_eq!((&empty["count"], &empty["items"]), (&json!(0), &json!([])));
    let note = cli.run(&["kv", "ls", "--limit", "1"]).stderr;
    assert!(note.contains("--token "), "{note}");
}

#[test]
fn keys_are_counted_by_prefix_at_any_revision() {
    let (_folder, _node, cli) = node();
    assert_eq!(cli.run(&["kv", "batch-write", "p/a=1", "p/b=2", "q=3"]).code, 0);
    let before = cli.json(&["kv", "count", "p/"]).json();
    let revision = before["revision"].as_u64().unwrap();
    assert_eq!(before, json!({ "count": 2, "revision": revision }));
    assert_eq!(cli.run(&["kv", "rm", "p/a"]).code, 0);
    assert_eq!(cli.run(&["kv", "count", "p/"]).text(), "1\n");
    assert_eq!(cli.run(&["kv", "count"]).text(), "2\n");
    assert_eq!(cli.run(&["kv", "count", "none/"]).text(), "0\n");
    let revision = revision.to_string();
    assert_eq!(cli.run(&["kv", "count", "p/", "--revision", &revision]).text(), "2\n");
}

#[test]
fn keys_are_deleted_by_prefix_only_on_a_second_word() {
    let (_folder, node, cli) = node();
    for part in 0..3 {
        let pairs: Vec<_> = (0..400).map(|n| format!("app/{:04}=v", part * 400 + n)).collect();
        let pairs: Vec<_> = pairs.iter().map(String::as_str).collect();
        assert_eq!(cli.run(&[&["kv", "batch-write"], &pairs[..]].concat()).code, 0);
    }
    assert_eq!(cli.run(&["kv", "set", "other", "v"]).code, 0);
    let count = || cli.json(&["kv", "count"]).json()["count"].clone();
    let said = format!(
        "1201 keys, app/0000, app/0001, app/0002 among them, of the cluster at {}",
        node.field("udp")
    );
    let slip = cli.run(&["kv", "rm", "", "--prefix"]);
    assert_eq!(slip.code, 2);
    assert!(slip.stderr.contains(&said) && slip.stderr.contains("--yes"), "{}", slip.stderr);
    let plan = cli.run(&["kv", "rm", "", "--prefix", "--dry-run"]);
    assert_eq!((plan.code, plan.text().contains(&said)), (0, true), "{}", plan.text());
    assert_eq!(count(), 1_201);
    let done = cli.json(&["kv", "rm", "app/", "--prefix", "--yes"]).json();
    assert_eq!((&done["deleted"], count()), (&1_200.into(), 1.into()));
}

#[test]
fn any_number_of_large_values_is_replaced_and_deleted() {
    let folder = TempDir::new().unwrap();
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    let file = folder.path().join("keys");
    let import = |value: &str| {
        let lines: String = (0..40).map(|n| format!("p/{n}={value}\n")).collect();
        std::fs::write(&file, lines).unwrap();
        cli.json(&["kv", "import", file.to_str().unwrap()]).json()["count"].clone()
    };
    let large = "v".repeat(1 << 20);
    assert_eq!([&large, "", &large].map(import), [40, 40, 40]);
    let done = cli.json(&["kv", "rm", "p/", "--prefix", "--yes"]).json();
    assert_eq!(done["deleted"], 40);
}

#[test]
fn older_revisions_are_read_and_those_to_come_are_refused() {
    let (_folder, _node, cli) = node();
    assert_eq!(cli.run(&["kv", "set", "k", "old"]).code, 0);
    let entries = cli.json(&["kv", "ls"]).json();
    let revision = entries["items"][0]["mod_revision"].to_string();
    assert_eq!(cli.run(&["kv", "set", "k", "new"]).code, 0);
    assert_eq!(cli.run(&["kv", "get", "k", "--revision", &revision]).text(), "old");
    let old = cli.run(&["kv", "batch-read", "k", "--revision", &revision]);
    assert_eq!(old.text(), "k\told\n");
    let future = cli.json(&["kv", "get", "k", "--revision", "1000000"]);
    assert_eq!(future.refusal(), (2, "INVALID_REQUEST".into()));
    for consistency in ["linearizable", "lease", "stale"] {
        let read = cli.run(&["kv", "get", "k", "--consistency", consistency]);
        assert_eq!((read.code, read.text()), (0, "new"), "{consistency}");
    }
}

#[test]
fn scenario_06_a_conflict_is_exit_code_1_with_the_result_on_stdout() {
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    let swap = |expected: Option<&str>, new: &str| {
        let expected = expected.map(|e| ["--expected", e]);
        let expected = expected.as_ref().map_or(&[][..], |e| &e[..]);
        let ran = cli.json(&[&["kv", "cas", "swapped", "--new-value", new], expected].concat());
        assert_eq!(ran.stderr, "");
        (ran.code, ran.document())
    };
    let success = json!({ "status": "success", "key": "swapped", "is_success": true });
    let conflict = |actual: &str| json!({ "status": "conflict", "key": "swapped", "is_success": false, "actual_value": actual });
    let absent = json!({ "status": "conflict", "key": "swapped", "is_success": false });
    assert_eq!(swap(Some("1"), "2"), (1, absent.clone()));
    assert_eq!(swap(None, "1"), (0, success.clone()));
    assert_eq!(swap(None, "2"), (1, conflict("1")));
    assert_eq!(swap(Some("1"), "2"), (0, success.clone()));
    assert_eq!(swap(Some("1"), "3"), (1, conflict("2")));
    let cad = |expected: &str| {
        let ran = cli.json(&["kv", "cad", "swapped", "--expected", expected]);
        (ran.code, ran.document())
    };
    assert_eq!(cad("1"), (1, conflict("2")));
    assert_eq!(cad("2"), (0, success));
    assert_eq!(cad("2"), (1, absent));
    let text = cli.run(&["kv", "cad", "swapped", "--expected", "2"]);
    assert_eq!((text.code, text.text()), (1, "conflict: the key does not exist\n"));
}

#[test]
fn scenario_06_batches_are_one_revision_and_all_or_nothing() {
    let (_folder, _node, cli) = node();
    let written = cli.json(&["kv", "batch-write", "a=1", "b==", "c="]).json();
    assert_eq!(written, json!({ "is_success": true, "operations_applied": 3 }));
    let read = cli.json(&["kv", "batch-read", "c", "nope", "a", "b"]).json();
    let at = &read["items"][0]["mod_revision"];
    let result = |key: &str, value: &str| {
        json!({ "key": key, "does_exist": true, "value": value, "version": 1,
                "create_revision": at, "mod_revision": at })
    };
    let absent = json!({ "key": "nope", "does_exist": false, "value": null });
    let results = [result("c", ""), absent, result("a", "1"), result("b", "=")];
    assert_eq!(read, json!({ "count": 4, "items": results }));
    let revisions: Vec<_> = cli.json(&["kv", "ls"]).json()["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| entry["mod_revision"].clone())
        .collect();
    assert!(revisions.iter().all(|revision| *revision == revisions[0]), "{revisions:?}");
    // One key that is too long spoils the whole batch, before anything is sent.
    let long = format!("{}=1", "k".repeat(1_025));
    assert_eq!(cli.json(&["kv", "batch-write", "x=1", &long]).refusal(), (2, "USAGE".into()));
    assert_eq!(cli.json(&["kv", "get", "x"]).document()["does_exist"], false);
}

#[test]
fn a_batch_that_cannot_be_meant_changes_nothing() {
    let (_folder, _node, cli) = node();
    let many: Vec<_> = (0..1_001).map(|n| format!("k{n:04}=v")).collect();
    let many: Vec<_> = many.iter().map(String::as_str).collect();
    for (pairs, text) in [
        (&["a=1", "b=2", "a=3"][..], "\"a\" appears twice"),
        (&["a=1", "b"], "expected KEY=VALUE"),
        (&["a=1", "=2"], "=2"),
        (&many, "1001 pairs are given, and a batch has at most 1000"),
    ] {
        let refused = cli.run(&[&["kv", "batch-write"], pairs].concat());
        assert_eq!((refused.code, refused.stdout.len()), (2, 0), "{pairs:?}");
        assert!(refused.stderr.contains(text), "{}", refused.stderr);
        let refused = cli.json(&[&["kv", "batch-write"], pairs].concat());
        assert_eq!(refused.refusal(), (2, "USAGE".into()));
    }
    let read = cli.json(&[&["kv", "batch-read"], &many[..]].concat());
    assert_eq!(read.refusal(), (2, "USAGE".into()));
    assert_eq!(cli.json(&["kv", "ls"]).json()["count"], 0, "nothing was written");
    let hundred = [&["kv", "batch-write"], &many[..100]].concat();
    assert_eq!(cli.json(&hundred).json()["operations_applied"], 100);
}

#[test]
fn the_lifetime_of_a_key_is_shown() {
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    assert_eq!(cli.run(&["kv", "lease", "grant", "600s", "--id", "7"]).code, 0);
    assert_eq!(cli.run(&["kv", "set", "leased", "v", "--lease", "7"]).code, 0);
    assert_eq!(cli.run(&["kv", "set", "mortal", "v", "--ttl", "1h"]).code, 0);
    assert_eq!(cli.run(&["kv", "set", "plain", "v"]).code, 0);
    let get = |key: &str| cli.json(&["kv", "get", key]).json();
    assert_eq!(get("leased")["lease_id"], 7);
    assert!(get("mortal")["expires_at_ms"].as_u64().unwrap() > 3_600_000);
    let plain = get("plain");
    assert_eq!((plain.get("lease_id"), plain.get("expires_at_ms")), (None, None));
}

#[test]
fn a_key_with_a_time_to_live_goes_by_itself() {
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    assert_eq!(cli.run(&["kv", "set", "short-lived", "v", "--ttl", "200ms"]).code, 0);
    assert_eq!(cli.run(&["kv", "set", "kept", "v", "--ttl", "1h"]).code, 0);
    until("the end of the key", || {
        cli.run(&["kv", "get", "short-lived"]).stdout.is_empty().then_some(())
    });
    assert_eq!(cli.run(&["kv", "get", "kept"]).text(), "v");
}

#[test]
fn commands_without_a_prefix_leave_out_the_rows_of_systems() {
    let folder = TempDir::new().unwrap();
    let node = crate::cluster::start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let mut keys = ["A", "a", "b", "z"];
    for key in keys {
        assert_eq!(cli.run(&["kv", "set", key, "v"]).code, 0);
    }
    for order in [&[][..], &["--reverse"]] {
        let mut found = Vec::new();
        let mut more = Vec::new();
        loop {
            let more_words: Vec<&str> = more.iter().map(String::as_str).collect();
            let page =
                cli.json(&[&["kv", "ls", "--limit", "1"], order, &more_words].concat()).json();
            found.push(page["items"][0]["key"].as_str().unwrap().to_owned());
            let Some(token) = page["continuation_token"].as_str() else { break };
            more = vec![format!("--token={token}")];
        }
        assert_eq!(found, keys);
        keys.reverse();
    }
    let of_systems = || cli.json(&["kv", "count", "_sys:"]).json()["count"].as_u64().unwrap();
    assert!(of_systems() > 0);
    assert_eq!(cli.json(&["kv", "rm", "", "--prefix", "--yes"]).json()["deleted"], 4);
    assert!(of_systems() > 0);
}

#[test]
fn the_spellings_of_kubectl_etcdctl_and_rm_work() {
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    let run = |line: &str| cli.run(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(run("kv batch-write habit/a=1 habit/b=2").code, 0);
    for line in ["kv get habit/a -o json", "-ojson kv get habit/a", "kv get --format=json habit/a"]
    {
        assert_eq!(run(line).json()["value"], "1", "{line}");
    }
    assert_eq!(run("kv get habit/a -o yaml").code, 2);
    assert_eq!(run("kv get habit/ --prefix -w json").json()["count"], 2);
    assert_eq!(run("kv rm habit/ --prefix -f").text(), "2 keys deleted\n");
}
