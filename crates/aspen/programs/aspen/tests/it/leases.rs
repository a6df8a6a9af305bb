//! `aspen kv lease` against a real node.

use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::process::{Node, until};

#[test]
fn leases_are_granted_used_kept_alive_and_revoked() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    let granted = cli.json(&["kv", "lease", "grant", "600s", "--id", "7"]).json();
    assert_eq!(granted, json!({ "status": "success", "lease_id": 7, "ttl_seconds": 600 }));
    let again = cli.json(&["kv", "lease", "grant", "600s", "--id", "7"]);
    assert_eq!(again.refusal(), (1, "CONFLICT".into()));
    let generated = cli.run(&["kv", "lease", "grant", "600s"]).text().trim().to_owned();
    assert!(generated.parse::<u64>().unwrap() > 7);
    assert_eq!(cli.run(&["kv", "set", "k", "v", "--lease", "7"]).code, 0);
    let orphan = cli.json(&["kv", "set", "k", "v", "--lease", "8"]);
    assert_eq!(orphan.refusal(), (3, "NOT_FOUND".into()));
    let mut ttl = cli.json(&["kv", "lease", "show", "7", "--keys"]).json();
    assert!((1..=600_000).contains(&ttl["remaining_ms"].as_u64().unwrap()), "{ttl}");
    ttl["remaining_ms"] = json!(0);
    let expected = json!({ "lease_id": 7, "granted_ttl_seconds": 600, "remaining_ms": 0,
                           "key_count": 1, "keys": ["k"] });
    assert_eq!(ttl, expected);
    until("time to pass without a write", || {
        let ttl = cli.json(&["kv", "lease", "show", "7"]).json();
        (ttl["remaining_ms"].as_u64().unwrap() < 598_900).then_some(())
    });
    let list = cli.json(&["kv", "lease", "ls"]).json();
    assert_eq!((&list["count"], &list["items"][0]["lease_id"]), (&json!(2), &json!(7)));
    let kept = cli.json(&["kv", "lease", "keepalive", "7"]).json();
    assert_eq!(kept, json!({ "status": "success", "lease_id": 7, "ttl_seconds": 600 }));
    let plan = cli.json(&["kv", "lease", "revoke", "7", "--dry-run"]).json();
    assert_eq!((&plan["status"], &plan["keys"]), (&json!("dry_run"), &json!(["k"])));
    assert_eq!(cli.run(&["kv", "get", "k"]).code, 0, "nothing was deleted");
    let revoked = cli.json(&["kv", "lease", "revoke", "7", "--yes"]).json();
    assert_eq!(revoked, json!({ "status": "success", "lease_id": 7, "keys_deleted": 1 }));
    assert_eq!(cli.json(&["kv", "get", "k"]).document()["does_exist"], false);
    for verb in ["revoke", "keepalive", "show", "ttl"] {
        assert_eq!(
            cli.json(&["kv", "lease", verb, "7"]).refusal(),
            (3, "NOT_FOUND".into()),
            "{verb}"
        );
    }
    assert_eq!(cli.json(&["kv", "lease", "grant", "0s"]).refusal(), (2, "INVALID_REQUEST".into()));
}
