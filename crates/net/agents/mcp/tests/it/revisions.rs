//! Which revision is spoken, and what depends on it.

use serde_json::{Value, json};

use crate::support::{Pipes, initialize, modern};

#[test]
fn every_client_gets_a_revision_that_is_spoken() {
    let newest = "2025-11-25";
    let cases = [
        ("2024-11-05", "2024-11-05"),
        ("2025-03-26", "2025-03-26"),
        ("2025-06-18", "2025-06-18"),
        (newest, newest),
        // It has no handshake.
        ("2026-07-28", newest),
        ("2099-01-01", newest),
        ("1999-01-01", newest),
        ("", newest),
        ("seven", newest),
    ];
    for (asked, expected) in cases {
        let mut client = Pipes::start(&[]);
        client.send(&initialize(asked));
        let answer = client.next();
        assert_eq!(answer["result"]["protocolVersion"], expected, "{asked}: {answer}");
        assert_eq!(answer["result"]["serverInfo"]["name"], "every-kind");
    }
}

#[test]
fn faults_of_the_client_are_errors_and_those_of_a_tool_results() {
    let bad = json!({ "name": "count", "arguments": { "amount": "7" } });
    // What is asked, the code of the error, and its code from 2025-11-25 on, where 0 is a result with
    // `isError`.
    let cases = [
        ("tools/call", json!({ "name": "no_such" }), -32602, -32602),
        ("tools/call", json!({ "name": "../etc" }), -32602, -32602),
        ("tools/call", json!({ "name": 7 }), -32602, -32602),
        ("tools/call", json!({ "name": "count", "arguments": [7] }), -32602, -32602),
        ("tools/call", json!({}), -32602, -32602),
        ("tools/call", bad, -32602, 0),
        ("tools/call", json!({ "name": "fail" }), 0, 0),
        ("resources/bogus", json!({}), -32601, -32601),
    ];
    for (revision, is_new) in [("2025-06-18", false), ("2025-11-25", true)] {
        let mut client = Pipes::with_revision(revision, &[]);
        for (method, params, old, new) in &cases {
            let answer = client.ask(method, params.clone());
            let expected = if is_new { *new } else { *old };
            if expected == 0 {
                assert_eq!(answer["result"]["isError"], true, "{revision} {params}: {answer}");
            } else {
                assert_eq!(answer["error"]["code"], expected, "{revision} {params}: {answer}");
            }
        }
    }
}

#[test]
fn a_misfit_is_told_with_its_location() {
    let mut client = Pipes::with_revision("2025-11-25", &[]);
    let answer = client.call("count", json!({ "amount": "7" }));
    assert_eq!(answer["result"]["content"][0]["text"], "`amount` is not of type \"integer\"");
}

#[test]
fn the_revision_without_a_handshake_is_spoken_over_pipes() {
    let mut client = Pipes::start(&[]);
    assert_eq!(client.ask("ping", modern(json!({})))["error"]["code"], -32601);
    let found = client.ask("server/discover", modern(json!({})));
    assert_eq!(client.ask("ping", modern(json!({})))["error"]["code"], -32601);
    let versions = found["result"]["supportedVersions"].as_array().expect("it is a list");
    assert!(versions.contains(&json!("2026-07-28")), "{found}");
    let list = client.ask("tools/list", modern(json!({})));
    assert_eq!(list["result"]["resultType"], "complete", "{list}");
    assert!(list["result"]["ttlMs"].is_u64() && list["result"]["cacheScope"].is_string(), "{list}");
    let call = client
        .ask("tools/call", modern(json!({ "name": "ids__same", "arguments": { "id": "7" } })));
    assert_eq!(call["result"]["resultType"], "complete", "{call}");
    assert_eq!(call["result"]["structuredContent"], json!({ "id": "7" }));
    assert_eq!(client.ask("ping", modern(json!({})))["error"]["code"], -32601);
}

#[test]
fn old_clients_get_no_fields_of_later_revisions() {
    let mut client = Pipes::with_revision("2025-11-25", &[]);
    let list = client.ask("tools/list", json!({}));
    let keys = list["result"].as_object().map(|result| result.keys().cloned().collect::<Vec<_>>());
    assert_eq!(keys, Some(vec!["tools".to_owned()]), "{list}");
    assert_eq!(list["result"]["nextCursor"], Value::Null);
}
