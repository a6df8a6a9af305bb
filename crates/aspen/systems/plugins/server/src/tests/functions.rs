//! The functions of the host.

use std::sync::Arc;

use aspen_api::LeaseId;
use aspen_plugin_api::Permissions;
use aspen_wasm_guest_sdk::FUNCTIONS;
use bytes::Bytes;
use net_wasm::{Host, Reply};
use serde_json::{Value, json};

use super::{context, plugin};
use crate::host::{InstanceHost, Registration};
use crate::limits::MAX_PLUGIN_REGISTRATIONS;
use crate::running::blocking;

async fn host(permissions: Permissions) -> Arc<InstanceHost> {
    let plugin = plugin(
        r#","kv_prefixes":["app:"],"doc_prefixes":["notes/"],"services":["lock","hook:lock"],"permissions":{"hooks":true}"#,
    );
    Arc::new(InstanceHost::new(context(&plugin, permissions).await))
}

pub(super) async fn call(host: &Arc<InstanceHost>, function: &str, arguments: &[&[u8]]) -> Reply {
    let host = host.clone();
    let function = function.to_owned();
    let arguments: Vec<_> = arguments.iter().map(|bytes| Bytes::copy_from_slice(bytes)).collect();
    blocking(move || host.call(&function, &arguments)).await.unwrap()
}

fn code(reply: &Reply) -> &str {
    match reply {
        Reply::Error { code, .. } => code,
        _ => "",
    }
}

fn found(value: &[u8]) -> Reply {
    Reply::Found(Bytes::copy_from_slice(value))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_function_exists_and_needs_its_permission() {
    let nothing = host(Permissions::default()).await;
    let all = host(Permissions::all()).await;
    for function in FUNCTIONS {
        let arguments = vec![&b"lock"[..]; function.arguments];
        let refused = call(&nothing, function.name, &arguments).await;
        assert_eq!(
            code(&refused) == "PERMISSION_DENIED",
            !function.permission.is_empty(),
            "{function:?}"
        );
        let allowed = call(&all, function.name, &arguments).await;
        assert_ne!(code(&allowed), "PERMISSION_DENIED", "{function:?}");
        assert_ne!(code(&allowed), "CAPABILITY_UNAVAILABLE", "{function:?}");
        let more = [arguments, vec![b""]].concat();
        assert_eq!(code(&call(&all, function.name, &more).await), "ABI_MISMATCH");
    }
    assert_eq!(code(&call(&all, "http_get", &[]).await), "CAPABILITY_UNAVAILABLE");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_others_are_out_of_reach_on_every_way() {
    let host = host(Permissions::all()).await;
    let execute = |operation: Value| operation.to_string().into_bytes();
    let other = json!({ "key": "other", "value": "1" });
    for (function, arguments) in [
        ("kv_get", vec![&b"other"[..]]),
        ("federation_key_origin", vec![b"other"]),
        ("service_execute", vec![b"lock", b"release", br#"{"name":"app:a","name":"other"}"#]),
        ("kv_put", vec![b"other", b"1"]),
        ("kv_delete", vec![b"app"]),
        ("kv_scan", vec![b"", &[0; 4]]),
        ("kv_cas", vec![b"other", b"", b"1"]),
        (
            "kv_batch",
            vec![&execute(json!([{ "Set": { "key": "app:a", "value": "1" } }, { "Set": other }]))],
        ),
        ("kv_execute", vec![&execute(json!({ "op": "read", "key": "other" }))]),
        ("kv_execute", vec![&execute(json!({ "op": "write", "key": "other", "value": "" }))]),
        ("kv_execute", vec![&execute(json!({ "op": "delete", "key": "other" }))]),
        ("kv_execute", vec![&execute(json!({ "op": "scan", "prefix": "ap" }))]),
        ("kv_execute", vec![&execute(json!({ "op": "batch_read", "keys": ["app:a", "other"] }))]),
        (
            "kv_execute",
            vec![&execute(json!({ "op": "batch_write", "operations": [{ "Set": other }] }))],
        ),
        ("kv_execute", vec![&execute(json!({ "op": "cas", "key": "other", "new_value": "" }))]),
        ("kv_execute", vec![&execute(json!({ "op": "cad", "key": "other", "expected": "" }))]),
        (
            "kv_execute",
            vec![&execute(json!({
                "op": "conditional_batch", "conditions": [{ "key": "other" }], "operations": [],
            }))],
        ),
    ] {
        let reply = call(&host, function, &arguments).await;
        assert_eq!(code(&reply), "KV_PREFIX_DENIED", "{function} {arguments:?}");
    }
    assert_eq!(call(&host, "kv_get", &[b"app:a"]).await, Reply::NotFound, "no change of the batch");
}

#[tokio::test(flavor = "multi_thread")]
async fn documents_and_origins_of_others_are_out_of_reach() {
    let host = host(Permissions { kv_read: false, ..Permissions::all() }).await;
    for function in FUNCTIONS.iter().filter(|function| function.name.starts_with("doc_")) {
        for name in ["", "notes", "other/notes/a", "app:a"] {
            let arguments = [name.as_bytes(), b"", b""];
            let reply = call(&host, function.name, &arguments[..function.arguments]).await;
            assert_eq!(code(&reply), "DOC_PREFIX_DENIED", "{function:?} {name}");
        }
    }
    assert_eq!(code(&call(&host, "federation_key_origin", &[b"app:a"]).await), "PERMISSION_DENIED");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_permissions_give_no_service_and_no_hook() {
    let host = host(Permissions::all()).await;
    for name in [&b"counter"[..], b"LOCK", b"locks", b"", b"write_committed"] {
        let used = call(&host, "service_execute", &[name, b"get", br#"{"name":"app:a"}"#]).await;
        let triggered = call(&host, "hook_trigger", &[name, b"{}"]).await;
        assert_eq!([code(&used), code(&triggered)], ["PERMISSION_DENIED"; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_have_values_and_absence_is_no_error() {
    let host = host(Permissions::all()).await;
    assert_eq!(call(&host, "kv_get", &[b"app:a"]).await, Reply::NotFound);
    assert_eq!(call(&host, "kv_put", &[b"app:a", b""]).await, found(b""));
    assert_eq!(call(&host, "kv_get", &[b"app:a"]).await, found(b""));
    assert_eq!(
        call(&host, "kv_cas", &[b"app:a", b"", b"1"]).await,
        Reply::Conflict(Some(Bytes::new()))
    );
    assert_eq!(call(&host, "kv_cas", &[b"app:a", b"\x01", b"\xff\x00"]).await, found(b""));
    assert_eq!(call(&host, "kv_cas", &[b"app:b", b"\x01x", b""]).await, Reply::Conflict(None));
    let list = [&[1, 0, 0, 0][..], &[5, 0, 0, 0], b"app:a", &[2, 0, 0, 0], b"\xff\x00"].concat();
    assert_eq!(call(&host, "kv_scan", &[b"app:", &[0; 4]]).await, found(&list));
    let read = json!({ "op": "read", "key": "app:a" }).to_string();
    let Reply::Found(read) = call(&host, "kv_execute", &[read.as_bytes()]).await else { panic!() };
    let read: Value = serde_json::from_slice(&read).unwrap();
    assert_eq!(read["item"]["value"], json!({ "base64": "/wA=" }));
    assert_eq!(read["item"]["version"], 2);
    let swap =
        json!({ "op": "cas", "key": "app:a", "expected": "no", "new_value": "2" }).to_string();
    let Reply::Found(swap) = call(&host, "kv_execute", &[swap.as_bytes()]).await else { panic!() };
    let swap: Value = serde_json::from_slice(&swap).unwrap();
    assert_eq!(
        (&swap["is_success"], &swap["actual_value"]),
        (&json!(false), &read["item"]["value"])
    );
    assert_eq!(call(&host, "kv_delete", &[b"app:a"]).await, found(b""));
    assert_eq!(call(&host, "kv_delete", &[b"app:a"]).await, found(b""), "absent");
    let long = vec![0; aspen_api::limits::MAX_VALUE_BYTES + 1];
    assert_eq!(code(&call(&host, "kv_put", &[b"app:a", &long]).await), "TOO_LARGE");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_signs_for_the_plugin_alone() {
    let host = host(Permissions::all()).await;
    let Reply::Found(signature) = call(&host, "sign", &[b"data"]).await else { panic!() };
    let Reply::Found(key) = call(&host, "public_key_hex", &[]).await else { panic!() };
    assert_eq!(call(&host, "verify", &[&key, b"data", &signature]).await, found(&[1]));
    assert_eq!(call(&host, "verify", &[&key, b"date", &signature]).await, found(&[0]));
    assert_eq!(call(&host, "verify", &[b"no key", b"data", &signature]).await, found(&[0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_and_patterns_are_checked_and_wait_for_the_end_of_the_call() {
    let host = host(Permissions::all()).await;
    host.begin(None);
    for (timer, expected) in [
        (json!({ "name": "t", "interval_ms": 1_000 }), ""),
        (json!({ "name": "t", "interval_ms": 999 }), "TIMER_INVALID"),
        (json!({ "name": "t", "interval_ms": 86_400_001 }), "TIMER_INVALID"),
        (json!({ "name": "", "interval_ms": 1_000 }), "TIMER_INVALID"),
        (json!({ "name": "t" }), "INVALID_REQUEST"),
    ] {
        let reply = call(&host, "schedule_timer", &[timer.to_string().as_bytes()]).await;
        assert_eq!(code(&reply), expected, "{timer}");
    }
    assert_eq!(code(&call(&host, "hook_subscribe", &[b"hooks.kv.*"]).await), "");
    for wrong in ["hooks.forge.*", "a..b", "hooks.kv"] {
        assert_eq!(
            code(&call(&host, "hook_subscribe", &[wrong.as_bytes()]).await),
            "PATTERN_INVALID"
        );
    }
    let asked = host.finish();
    assert!(
        matches!(&asked[..], [Registration::Schedule(_), Registration::Subscribe(_)]),
        "{asked:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_host_keeps_for_a_call_has_limits() {
    let host = host(Permissions::all()).await;
    let long = vec![b'a'; 15 << 20];
    for function in ["cancel_timer", "hook_subscribe", "hook_unsubscribe", "blob_has"] {
        assert_eq!(code(&call(&host, function, &[&long]).await), "TOO_LARGE", "{function}");
    }
    for _ in 0..MAX_PLUGIN_REGISTRATIONS {
        assert_eq!(call(&host, "cancel_timer", &[b"a"]).await, found(b""));
    }
    assert_eq!(code(&call(&host, "cancel_timer", &[b"a"]).await), "REGISTRATION_LIMIT");
    assert_eq!(host.finish().len(), MAX_PLUGIN_REGISTRATIONS);
    assert_eq!(call(&host, "cancel_timer", &[b"a"]).await, found(b""), "the next call");
    let values = format!(r#"{{"op":"read","key":"app:a","more":[{}0]}}"#, "0,".repeat(1 << 20));
    let refused = call(&host, "kv_execute", &[values.as_bytes()]).await;
    assert_eq!(code(&refused), "INVALID_REQUEST");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_for_the_request_that_names_it() {
    let host = host(Permissions::all()).await;
    let write = json!({ "op": "write", "key": "app:a", "value": "1", "lease_id": 5 }).to_string();
    assert_eq!(code(&call(&host, "kv_execute", &[write.as_bytes()]).await), "FORBIDDEN");
    host.begin(Some(LeaseId(5)));
    assert_eq!(code(&call(&host, "kv_execute", &[write.as_bytes()]).await), "NOT_FOUND");
    host.begin(Some(LeaseId(6)));
    assert_eq!(code(&call(&host, "kv_execute", &[write.as_bytes()]).await), "FORBIDDEN");
}
