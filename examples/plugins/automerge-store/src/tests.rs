//! The store on the SDK's test host.

use aspen_wasm_guest_sdk::testing::TestHost;
use automerge::ObjType;
use automerge::transaction::Transactable;

use super::*;

/// Starts a store. The result sends it a request about `a`, and gives the answer or the code of the error.
fn start() -> impl Fn(&str, Value) -> Value {
    let host = TestHost::<Store>::start();
    host.mock("service_execute", |_| Ok(json!({ "is_success": true, "fencing_token": 1 })));
    move |request, mut payload| {
        payload["name"] = json!("a");
        match host.custom(request, payload) {
            Ok(Response::Custom(answer)) => answer,
            other => json!(other.unwrap_err().code),
        }
    }
}

#[test]
fn an_offline_edit_merges_with_edits_in_the_store() {
    let call = start();
    let first = json!({ "tasks": [{ "n": -1.5 }, null], "max": u64::MAX });
    assert_eq!(call("create", json!({ "value": first })), "a");
    let saved: Data = serde_json::from_value(call("export", json!({}))).unwrap();
    let mut offline = AutoCommit::load(&saved).unwrap();
    let title = offline.put_object(ROOT, "title", ObjType::Text).unwrap();
    offline.splice_text(&title, 0, 0, "Plan").unwrap();
    call("set", json!({ "path": "tasks.-", "value": true }));
    call("set", json!({ "path": "tasks.0.n", "value": 2 }));
    call("unset", json!({ "path": "max" }));
    let merged = json!({ "tasks": [{ "n": 2 }, null, true], "title": "Plan" });
    for _ in 0..2 {
        assert_eq!(call("merge", json!({ "data": Data(offline.save()) })), merged);
    }
    assert_eq!(call("get", json!({ "at": call("history", json!({}))[0] })), first);
    assert_eq!([call("rm", json!({})), call("get", json!({}))], ["removed", "NOT_FOUND"]);
}

#[test]
fn invalid_requests_change_nothing() {
    let call = start();
    call("create", json!({ "value": { "list": [1] } }));
    for path in ["", "list.1", "list.x", "list.0.a", "list.-.a", "no.a"] {
        assert_eq!(call("set", json!({ "path": path, "value": 1 })), "INVALID_REQUEST", "{path}");
    }
    let deep = (0..32).fold(json!(1), |inner, _| json!([inner]));
    assert_eq!(call("set", json!({ "path": "b", "value": deep })), "INVALID_REQUEST");
    assert_eq!(call("set", json!({ "path": "b", "value": "x".repeat(256 << 10) })), "TOO_LARGE");
    assert_eq!(call("unset", json!({ "path": "list.-" })), "INVALID_REQUEST");
    assert_eq!(call("set", json!({ "path": "b", "value": vec![0; 2_000] })), "TOO_LARGE");
    assert_eq!(call("merge", json!({ "data": "junk" })), "INVALID_REQUEST");
    assert_eq!(call("get", json!({ "at": "0".repeat(64) })), "INVALID_REQUEST");
    assert_eq!(call("create", json!({ "value": {} })), "CONFLICT");
    assert_eq!(call("get", json!({})), json!({ "list": [1] }));
}

#[test]
fn a_writer_that_lost_its_lock_replaces_nothing() {
    let call = start();
    let late = store::write("a", |_| {
        call("create", json!({ "value": { "n": 1 } }));
        Ok(AutoCommit::new())
    });
    assert_eq!(late.unwrap_err().code, "BUSY");
    assert_eq!(call("get", json!({})), json!({ "n": 1 }));
}

#[test]
fn a_merge_applies_all_of_its_changes_or_fails() {
    let call = start();
    let mut doc = AutoCommit::new();
    doc.put(ROOT, "a", 1).unwrap();
    let base = doc.save();
    let [b, c] = ["b", "c"].map(|field| {
        doc.put(ROOT, field, 1).unwrap();
        doc.save_incremental()
    });
    let merge = |parts: &[&[u8]]| call("merge", json!({ "data": Data(parts.concat()) }));
    assert_eq!(merge(&[&base, &c]), "INVALID_REQUEST");
    assert_eq!(merge(&[&base, &b[..b.len() - 1]]), "INVALID_REQUEST");
    assert_eq!([merge(&[&base]), merge(&[&b])], [json!({ "a": 1 }), json!({ "a": 1, "b": 1 })]);
    assert_eq!(merge(&[&base, &c]), json!({ "a": 1, "b": 1, "c": 1 }));
}
