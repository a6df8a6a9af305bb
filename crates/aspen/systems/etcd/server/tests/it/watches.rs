//! Watches: every change once, in order, and notices that never overtake events.

use aspen_api::KeyValueStore;
use aspen_kv::Store;
use serde_json::{Value, json};

use crate::http::Stream;
use crate::server::{Server, plain, revision, text};

fn create(key: &str, end: &str, more: Value) -> Value {
    let mut create = json!({ "key": text(key), "range_end": text(end) });
    create.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    json!({ "create_request": create })
}

/// What events say: kind, key, value and revision.
fn events(answer: &Value) -> Vec<(String, String, String, i64)> {
    let event = |event: &Value| {
        let kind = event["type"].as_str().unwrap_or("PUT");
        let kv = &event["kv"];
        let key = (plain(&kv["key"]), plain(&kv["value"]));
        (kind.to_owned(), key.0, key.1, revision(&kv["mod_revision"]))
    };
    answer["events"].as_array().into_iter().flatten().map(event).collect()
}

async fn opened(server: &Server, request: Value) -> Stream {
    let mut stream = server.open("watch", request).await;
    assert_eq!(stream.next().await["created"], true);
    stream
}

#[tokio::test]
async fn history_from_the_oldest_kept_revision_is_whole() {
    let server = Server::start().await;
    for value in ["1", "2", "3"] {
        server.put("k", value).await;
    }
    let deleted = server.answer("kv/deleterange", json!({ "key": text("k") })).await;
    let deleted = revision(&deleted["header"]["revision"]);
    let again = server.put("k", "4").await;
    server.answer("kv/compaction", json!({ "revision": deleted })).await;
    let mut stream = opened(&server, create("k", "", json!({ "start_revision": deleted }))).await;
    let mut seen = events(&stream.next().await);
    if seen.len() == 1 {
        seen.extend(events(&stream.next().await));
    }
    let event = |kind: &str, value: &str, at| (kind.to_owned(), "k".into(), value.into(), at);
    assert_eq!(seen, [event("DELETE", "", deleted), event("PUT", "4", again)]);

    let early = create("k", "", json!({ "start_revision": deleted - 1 }));
    let mut early = opened(&server, early).await;
    let ended = early.next().await;
    assert_eq!((&ended["canceled"], revision(&ended["compact_revision"])), (&json!(true), deleted));
    assert_eq!((ended.get("cancel_reason"), revision(&ended["header"]["revision"])), (None, 0));
    early.send(&create("k", "", json!({}))).await;
    assert_eq!(early.next().await["created"], true, "the stream lives on");
}

#[tokio::test]
async fn a_compaction_ends_no_watch_that_has_missed_nothing() {
    let server = Server::start().await;
    let mut stream = opened(&server, create("quiet/", "quiet0", json!({}))).await;
    for round in 0..3 {
        server.put("other", "1").await;
        server.put("other", "2").await;
        server.answer("kv/compaction", json!({ "revision": server.put("other", "3").await })).await;
        if round == 1 {
            stream.send(&json!({ "progress_request": {} })).await;
            assert_eq!(stream.next().await["watch_id"], "-1");
        }
        let at = server.put("quiet/a", "1").await;
        assert_eq!(
            events(&stream.next().await),
            [("PUT".to_owned(), "quiet/a".into(), "1".into(), at)]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notice_follows_all_events_up_to_it_and_no_later_one() {
    let server = std::sync::Arc::new(Server::start().await);
    let mut stream = opened(&server, create("k", "l", json!({}))).await;
    for _ in 0..9 {
        stream.send(&create("k", "l", json!({}))).await;
        assert_eq!(stream.next().await["created"], true);
    }
    let writer = server.clone();
    let writing = tokio::spawn(async move {
        let mut last = 0;
        for n in 0..300 {
            last = writer.put(&format!("k{}", n % 7), "v").await;
        }
        last
    });
    let mut told = 0;
    let mut notices = 0;
    let mut events_seen = 0;
    let mut asked = false;
    let mut newest = 0;
    while events_seen < 3_000 {
        if !asked {
            stream.send(&json!({ "progress_request": {} })).await;
            asked = true;
        }
        let answer = stream.next().await;
        if answer["watch_id"] == "-1" {
            (told, asked) = (revision(&answer["header"]["revision"]), false);
            assert!(told >= newest, "the notice of {told} after an event at {newest}");
            notices += 1;
        }
        for (_, _, _, at) in events(&answer) {
            newest = newest.max(at);
            assert!(at > told, "an event at {at} after the notice of {told}");
            events_seen += 1;
        }
    }
    let last = writing.await.unwrap();
    stream.send(&json!({ "progress_request": {} })).await;
    while told < last {
        let answer = stream.next().await;
        assert_eq!(answer["watch_id"], "-1");
        told = revision(&answer["header"]["revision"]);
        notices += 1;
        stream.send(&json!({ "progress_request": {} })).await;
    }
    assert!(notices > 1);
}

#[tokio::test]
async fn watches_of_a_stream_are_told_apart_and_end_one_by_one() {
    let server = Server::start().await;
    let mut stream = opened(&server, create("a", "", json!({ "watch_id": 7 }))).await;
    stream.send(&create("b", "", json!({ "prev_kv": true, "filters": ["NOPUT"] }))).await;
    assert_eq!(stream.next().await["created"], true);
    server.put("b", "old").await;
    server.put("a", "1").await;
    let first = stream.next().await;
    assert_eq!((&first["watch_id"], events(&first).len()), (&json!("7"), 1));
    stream.send(&json!({ "cancel_request": { "watch_id": 7 } })).await;
    assert_eq!(stream.next().await["canceled"], true);
    server.put("a", "2").await;
    server.answer("kv/deleterange", json!({ "key": text("b") })).await;
    let deleted = stream.next().await;
    assert_eq!(events(&deleted)[0].0, "DELETE");
    assert_eq!(plain(&deleted["events"][0]["prev_kv"]["value"]), "old");
}

#[tokio::test]
async fn large_answers_come_whole_or_in_fragments() {
    let server = Server::start().await;
    let now = server.put("first", "1").await;
    let value = text(&"v".repeat(400_000));
    for half in 0..2 {
        let put =
            |n| json!({ "request_put": { "key": text(&format!("x{half}{n}")), "value": value } });
        let puts: Vec<_> = (0..3).map(put).collect();
        server.answer("kv/txn", json!({ "success": puts })).await;
    }
    let from = json!({ "start_revision": now + 1, "fragment": true });
    for more in [from, json!({ "start_revision": now + 1 })] {
        let mut stream = opened(&server, create("x", "y", more)).await;
        let mut keys = 0;
        while keys < 6 {
            let answer = stream.next().await;
            keys += events(&answer).len();
            assert!(!(keys == 6 && answer["fragment"] == true), "the last part says that it is");
        }
    }
}

#[tokio::test]
async fn previous_values_are_whole_however_many_one_deletion_takes() {
    let server = Server::start().await;
    let store = Store(server.store.clone());
    // Together they have more bytes than an answer of the store.
    let value = "v".repeat(1_000_000);
    for n in 0..15 {
        store.set(format!("big{n:02}").parse().unwrap(), value.clone()).await.unwrap();
    }
    let range = json!({ "key": text("big"), "range_end": text("bih") });
    let deleted = server.answer("kv/deleterange", range).await;
    let from = revision(&deleted["header"]["revision"]);
    let more = json!({ "prev_kv": true, "start_revision": from });
    let mut stream = opened(&server, create("big", "bih", more)).await;
    let answer = stream.next().await;
    let events = answer["events"].as_array().unwrap();
    let len = |event: &Value| event["prev_kv"]["value"].as_str().unwrap_or("").len();
    assert_eq!(events.iter().map(len).collect::<Vec<_>>(), [text(&value).len(); 15]);
}

#[tokio::test]
async fn a_watch_from_a_negative_revision_is_rejected() {
    let server = Server::start().await;
    let mut stream = server.open("watch", create("k", "", json!({ "start_revision": -1 }))).await;
    let answer = stream.next().await;
    assert_eq!(answer["canceled"], true);
    assert!(answer["cancel_reason"].as_str().unwrap().ends_with("has been compacted"));
}

#[tokio::test]
async fn a_watch_from_a_future_revision_gets_no_earlier_event_or_notice() {
    let server = Server::start().await;
    let start = server.put("k", "old").await + 5;
    let mut stream = opened(&server, create("k", "", json!({ "start_revision": start }))).await;
    stream.send(&json!({ "progress_request": {} })).await;
    // The answer to a later request shows that the server has handled the first.
    stream.send(&create("other", "", json!({}))).await;
    assert_eq!(stream.next().await["created"], true);
    while server.put("k", "new").await < start {}
    assert_eq!(events(&stream.next().await)[0].3, start);
}
