//! Keys and transactions where the store alone cannot do what etcd does. `tests/compare.py` compares the rest
//! with etcd.

use aspen_api::KeyValueStore;
use aspen_kv::Store;
use serde_json::{Value, json};

use crate::server::{Server, plain, revision, text};

fn all() -> Value {
    json!({ "key": text("\0"), "range_end": text("\0") })
}

fn keys(answer: &Value, field: &str) -> Vec<String> {
    answer[field].as_array().into_iter().flatten().map(|kv| plain(&kv["key"])).collect()
}

#[tokio::test]
async fn everything_leaves_out_the_keys_of_services() {
    let server = Server::start().await;
    let store = Store(server.store.clone());
    for key in ["_sys:etcd:1", "dns:example", "__coord:lock:a"] {
        store.set(key.parse().unwrap(), "aspen").await.unwrap();
    }
    for key in ["a", "dns", "z"] {
        server.put(key, "1").await;
    }
    let found = server.answer("kv/range", all()).await;
    assert_eq!((keys(&found, "kvs"), revision(&found["count"])), (keys_of(&["a", "dns", "z"]), 3));
    let first = json!({ "key": text("\0"), "range_end": text("\0"), "limit": 1 });
    let first = server.answer("kv/range", first).await;
    assert_eq!((keys(&first, "kvs"), revision(&first["count"])), (keys_of(&["a"]), 3));
    assert_eq!(first["more"], true);
    let deleted = server.answer("kv/deleterange", all()).await;
    assert_eq!(revision(&deleted["deleted"]), 3);
    let left = store.get("dns:example".parse().unwrap()).await.unwrap();
    assert!(left.item.is_some(), "Aspen's own keys survive the deletion of everything");
}

fn keys_of(all: &[&str]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

#[tokio::test]
async fn a_range_of_any_size_is_read_counted_and_deleted() {
    let server = Server::start().await;
    let puts = |from: usize| -> Vec<_> {
        let put = |n| json!({ "request_put": { "key": text(&format!("many/{n:05}")) } });
        (from..from + 100).map(put).collect()
    };
    for from in (0..2_500).step_by(100) {
        server.answer("kv/txn", json!({ "success": puts(from) })).await;
    }
    let range = json!({ "key": text("many/"), "range_end": text("many0") });
    let found = server.answer("kv/range", range.clone()).await;
    assert_eq!((keys(&found, "kvs").len(), revision(&found["count"])), (2_500, 2_500));
    let in_txn = json!({ "success": [{ "request_delete_range": range }] });
    assert!(server.error("kv/txn", in_txn).await.contains("in parts"));
    assert_eq!(revision(&server.answer("kv/deleterange", range).await["deleted"]), 2_500);
}

#[tokio::test]
async fn nested_transactions_see_the_state_before_and_commit_at_once() {
    let server = Server::start().await;
    server.put("a", "old").await;
    let is_old = json!([{ "key": text("a"), "target": "VALUE", "value": text("old") }]);
    let put = |key: &str| json!({ "request_put": { "key": text(key), "value": text("new") } });
    let nested = json!({ "compare": is_old, "success": [put("b")], "failure": [put("c")] });
    let outer = json!({ "compare": is_old, "success": [put("a"), { "request_txn": nested }] });
    let done = server.answer("kv/txn", outer).await;
    assert_eq!(done["succeeded"], true);
    let inner = &done["responses"][1]["response_txn"];
    assert_eq!((&inner["succeeded"], &inner["header"]), (&json!(true), &json!({})));
    let found = server.answer("kv/range", all()).await;
    assert_eq!(keys(&found, "kvs"), ["a", "b"]);
    let revisions: Vec<_> =
        found["kvs"].as_array().unwrap().iter().map(|kv| &kv["mod_revision"]).collect();
    assert_eq!(revisions[0], revisions[1]);
}

#[tokio::test]
async fn puts_that_keep_a_part_lose_no_change_of_others() {
    let server = Server::start().await;
    let lease = server.answer("lease/grant", json!({ "TTL": 60 })).await["ID"].take();
    server.put("k", "0").await;
    let with_lease = json!({ "key": text("k"), "lease": lease, "ignore_value": true });
    let new_value = json!({ "key": text("k"), "value": text("1"), "ignore_lease": true });
    let both = tokio::join!(server.ask("kv/put", with_lease), server.ask("kv/put", new_value));
    assert_eq!((both.0.0, both.1.0), (200, 200));
    let found = server.answer("kv/range", json!({ "key": text("k") })).await;
    let kv = &found["kvs"][0];
    assert_eq!((plain(&kv["value"]), &kv["lease"]), ("1".to_owned(), &lease));
}

#[tokio::test]
async fn what_cannot_be_done_is_refused_with_the_errors_of_etcd() {
    let server = Server::start().await;
    let unsorted = json!({ "key": text("a"), "range_end": text("b"), "sort_target": 9 });
    assert_eq!(server.error("kv/range", unsorted).await, "etcdserver: invalid sort option");
    let put = |len: usize| json!({ "key": text("k"), "value": text(&"v".repeat(len)) });
    assert_eq!(server.ask("kv/put", put(1_536 << 10)).await.0, 200);
    let error = server.error("kv/put", put((1_536 << 10) + 1)).await;
    assert_eq!(error, "etcdserver: request is too large");
    assert_eq!(server.ask("kv/put", put(3 << 20)).await.0, 400, "a retry cannot succeed");
    let key = server.error("kv/put", json!({ "key": text(&"k".repeat(1_025)) })).await;
    assert!(key.contains("1025 bytes") && key.contains("1 to 1024"), "{key}");
    let negative = server.error("lease/grant", json!({ "TTL": 60, "ID": -5 })).await;
    assert!(negative.contains("negative lease ids"), "{negative}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_compares_a_range_has_one_winner() {
    let server = std::sync::Arc::new(Server::start().await);
    for round in 0..40 {
        let start = text(&format!("p{round}/"));
        let end = text(&format!("p{round}0"));
        let is_empty =
            json!([{ "key": start, "range_end": end, "target": "CREATE", "create_revision": 0 }]);
        let clients = (0..3).map(|client| {
            let put = json!({ "request_put": { "key": text(&format!("p{round}/{client}")) } });
            let flat = json!({ "compare": is_empty, "success": [put] });
            // The server decides about a nested transaction, and the store about a flat one.
            let txn =
                if round % 2 == 0 { flat } else { json!({ "success": [{ "request_txn": flat }] }) };
            let server = server.clone();
            tokio::spawn(async move { server.answer("kv/txn", txn).await })
        });
        futures_util::future::try_join_all(clients).await.unwrap();
        let found = server.answer("kv/range", json!({ "key": start, "range_end": end })).await;
        assert_eq!(revision(&found["count"]), 1, "round {round}");
    }
    for (end, succeeded) in [("p0/", Value::Null), ("p00", json!(true))] {
        let exist = json!([{ "key": text("p"), "range_end": text(end), "target": "VERSION", "result": "GREATER" }]);
        let txn = json!({ "compare": exist, "success": [{ "request_put": { "key": text("q") } }] });
        assert_eq!(
            server.answer("kv/txn", txn).await["succeeded"],
            succeeded,
            "an empty range is one absent key"
        );
    }
}

/// Sets keys below `big/` that share one value of a million bytes.
async fn fill(server: &Server, count: usize) {
    let store = Store(server.store.clone());
    let value = bytes::Bytes::from("v".repeat(1_000_000));
    for n in 0..count {
        store.set(format!("big/{n:03}").parse().unwrap(), value.clone()).await.unwrap();
    }
}

fn big(more: Value) -> Value {
    let mut range = json!({ "key": text("big/"), "range_end": text("big0") });
    range.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    range
}

#[tokio::test]
async fn a_long_answer_has_the_keys_and_the_count_of_a_short_one() {
    let server = Server::start().await;
    fill(&server, 20).await;
    let found =
        server.answer("kv/range", big(json!({ "limit": 18, "sort_order": "DESCEND" }))).await;
    let expected: Vec<_> = (2..20).rev().map(|n| format!("big/{n:03}")).collect();
    assert_eq!(
        (keys(&found, "kvs"), revision(&found["count"]), &found["more"]),
        (expected, 20, &json!(true))
    );
    assert_eq!(revision(&found["header"]["revision"]), 20);
}

#[tokio::test]
async fn a_range_that_is_larger_than_the_memory_of_the_listener_is_read() {
    use tokio::io::AsyncReadExt;

    let server = Server::start().await;
    fill(&server, 270).await;
    // As kube-apiserver asks: the keys from "big/" to "big0", at most 10,000.
    let mut answer = crate::http::grpc(
        server.addr,
        "etcdserverpb.KV/Range",
        b"\x0a\x04big/\x12\x04big0\x18\x90\x4e",
    )
    .await;
    let is_compressed = answer.read_u8().await.unwrap();
    let announced = answer.read_u32().await.unwrap();
    let len = tokio::io::copy(&mut answer, &mut tokio::io::sink()).await.unwrap();
    assert_eq!((is_compressed, u64::from(announced)), (0, len));
    assert!(len > 270_000_000);

    let newest = server
        .answer(
            "kv/range",
            big(json!({ "sort_target": "MOD", "sort_order": "DESCEND", "limit": 1 })),
        )
        .await;
    assert_eq!((keys(&newest, "kvs"), revision(&newest["count"])), (keys_of(&["big/269"]), 270));
    let (status, sorted) = server.ask("kv/range", big(json!({ "sort_target": "MOD" }))).await;
    assert_eq!(status, 400, "a retry cannot succeed: {sorted}");
}
