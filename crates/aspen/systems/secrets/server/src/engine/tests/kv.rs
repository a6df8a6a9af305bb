//! Named secrets.

use crate::limits::{MAX_LISTED, MAX_VERSIONS};
use crate::{KvEngine, Reply};
use aspen_secrets::Operation::{Delete, List, Patch, Read, Write};
use serde_json::{Value, json};

use super::memory::Mount;

fn versioned() -> Mount {
    Mount::new(KvEngine, json!({ "version": "2" }))
}

async fn put(kv: &Mount, path: &str, value: Value) -> Value {
    kv.write(&format!("data/{path}"), json!({ "data": { "v": value } })).await["version"].clone()
}

#[tokio::test]
async fn versions_are_deleted_restored_and_destroyed() {
    let kv = versioned();
    assert_eq!(put(&kv, "app/db", json!("one")).await, 1);
    assert_eq!(put(&kv, "app/db", json!("two")).await, 2);
    let newest = kv.read("data/app/db").await;
    assert_eq!((&newest["data"]["v"], &newest["metadata"]["version"]), (&json!("two"), &json!(2)));
    assert_eq!(newest["metadata"]["created_time"], "2020-09-13T12:26:40.000000000Z");
    assert_eq!(newest["metadata"]["custom_metadata"], Value::Null);
    let first = kv.data(Read, "data/app/db", json!({ "version": "1" })).await;
    assert_eq!(first["data"]["v"], "one");

    kv.done(Delete, "data/app/db", json!({})).await;
    let Ok(Reply::Gone(gone)) = kv.call(Read, "data/app/db", json!({})).await else {
        panic!("it is not deleted");
    };
    assert_eq!((&gone["data"], &gone["metadata"]["destroyed"]), (&Value::Null, &json!(false)));
    assert_ne!(gone["metadata"]["deletion_time"], "");
    kv.done(Write, "undelete/app/db", json!({ "versions": ["2"] })).await;
    assert_eq!(kv.read("data/app/db").await["data"]["v"], "two");

    kv.done(Write, "destroy/app/db", json!({ "versions": [2, 7] })).await;
    kv.done(Write, "undelete/app/db", json!({ "versions": "1,2" })).await;
    assert!(matches!(kv.call(Read, "data/app/db", json!({})).await, Ok(Reply::Gone(_))));
    assert_eq!(kv.names().await, ["metadata/id/app/db", "version/id/0000000000000001/app/db"]);

    kv.done(Delete, "metadata/app/db", json!({})).await;
    assert!(kv.names().await.is_empty());
    assert_eq!(kv.refusal(Read, "data/app/db", json!({})).await, (404, String::new()));
    assert_eq!(put(&kv, "app/db", json!("new")).await, 1);
}

#[tokio::test]
async fn a_write_can_name_the_version_that_it_replaces() {
    let kv = versioned();
    let write = |cas: Value| json!({ "data": {}, "options": { "cas": cas } });
    kv.write("data/a", write(json!(0))).await;
    let (status, text) = kv.refusal(Write, "data/a", write(json!(0))).await;
    assert_eq!(
        (status, &text[..]),
        (400, "check-and-set parameter did not match the current version")
    );
    kv.write("data/a", write(json!("1"))).await;
    kv.done(Write, "config", json!({ "cas_required": true })).await;
    let (_, text) = kv.refusal(Write, "data/a", json!({ "data": {} })).await;
    assert_eq!(text, "check-and-set parameter required for this call");
    assert_eq!(kv.refusal(Delete, "metadata/a", json!({ "cas": 1 })).await.0, 400);
    kv.write("data/a", write(json!(2))).await;
    kv.done(Delete, "metadata/a", json!({ "cas": 3 })).await;
}

#[tokio::test]
async fn concurrent_writes_get_a_version_each() {
    let kv = versioned();
    let writers: Vec<_> = (0..20)
        .map(|number| {
            let kv = kv.clone();
            tokio::spawn(async move { put(&kv, "a", json!(number)).await.as_u64().unwrap() })
        })
        .collect();
    let mut versions = Vec::new();
    for writer in writers {
        versions.push(writer.await.unwrap());
    }
    versions.sort_unstable();
    assert_eq!(versions, (1..=20).collect::<Vec<_>>());
    // Ten versions are kept, and one description.
    assert_eq!(kv.names().await.len(), 11);
}

#[tokio::test]
async fn old_versions_go_as_the_settings_say() {
    let mut kv = versioned();
    let too_many = json!({ "max_versions": MAX_VERSIONS + 1 });
    assert_eq!(kv.refusal(Write, "metadata/a", too_many).await.0, 400);
    kv.done(Write, "metadata/a", json!({ "max_versions": 2, "delete_version_after": "1h30m" }))
        .await;
    for number in 1..=4 {
        assert_eq!(put(&kv, "a", json!(number)).await, number);
    }
    let about = kv.read("metadata/a").await;
    assert_eq!((&about["oldest_version"], &about["current_version"]), (&json!(3), &json!(4)));
    assert_eq!(about["delete_version_after"], "1h30m0s");
    assert_eq!(kv.refusal(Read, "data/a", json!({ "version": 2 })).await.0, 404);
    kv.now_ms += 5_399_999;
    assert_eq!(kv.read("data/a").await["data"]["v"], 4);
    kv.now_ms += 1;
    assert!(matches!(kv.call(Read, "data/a", json!({})).await, Ok(Reply::Gone(_))));
}

#[tokio::test]
async fn a_patch_changes_some_fields() {
    let kv = versioned();
    let patch = json!({ "data": { "b": null, "c": { "e": 3 } } });
    assert_eq!(kv.refusal(Patch, "data/a", patch.clone()).await.0, 404);
    kv.write("data/a", json!({ "data": { "a": 1, "b": 2, "c": { "d": 1 } } })).await;
    assert_eq!(kv.data(Patch, "data/a", patch).await["version"], 2);
    assert_eq!(kv.read("data/a").await["data"], json!({ "a": 1, "c": { "d": 1, "e": 3 } }));
    let subkeys = kv.read("subkeys/a").await["subkeys"].clone();
    assert_eq!(subkeys, json!({ "a": null, "c": { "d": null, "e": null } }));
}

#[tokio::test]
async fn custom_metadata_is_replaced_or_patched() {
    let kv = versioned();
    let custom = |pairs: Value| json!({ "custom_metadata": pairs });
    kv.done(Write, "metadata/a", custom(json!({ "owner": "web", "x": "1" }))).await;
    kv.done(Patch, "metadata/a", custom(json!({ "x": null, "y": "2" }))).await;
    let found = kv.read("metadata/a").await["custom_metadata"].clone();
    assert_eq!(found, json!({ "owner": "web", "y": "2" }));
    kv.done(Write, "metadata/a", custom(json!({ "z": "3" }))).await;
    assert_eq!(kv.read("metadata/a").await["custom_metadata"], json!({ "z": "3" }));
    for wrong in [json!({ "a": 1 }), json!({ "a": "v".repeat(513) }), json!({ "": "v" }), json!([])]
    {
        assert_eq!(kv.refusal(Write, "metadata/a", custom(wrong)).await.0, 400);
    }
}

#[tokio::test]
async fn lists_show_folders_once() {
    let kv = versioned();
    for path in ["a", "a/b", "a/c/d", "a/c/e", "b!", "b/c"] {
        put(&kv, path, json!(1)).await;
    }
    for number in 0..2_100 {
        kv.done(Write, &format!("metadata/many/{number:04}"), json!({})).await;
    }
    let list = async |path: &str| kv.data(List, path, json!({})).await["keys"].clone();
    let all = json!(["a", "a/", "b!", "b/", "many/"]);
    assert_eq!(list("metadata/").await, all);
    assert_eq!(list("metadata").await, all);
    assert_eq!(list("metadata/a").await, json!(["b", "c/"]));
    assert_eq!(list("metadata/a/c/").await, json!(["d", "e"]));
    assert_eq!(list("metadata/many").await.as_array().unwrap().len(), 2_100);
    let part = kv.data(List, "metadata", json!({ "after": "a/", "limit": 2 })).await;
    assert_eq!(part["keys"], json!(["b!", "b/"]));
    assert_eq!(kv.refusal(List, "metadata/x", json!({})).await, (404, String::new()));
}

#[tokio::test]
async fn a_list_is_bounded() {
    let kv = versioned();
    for number in 0..=MAX_LISTED {
        kv.done(Write, &format!("metadata/{number:05}"), json!({})).await;
    }
    let (status, text) = kv.refusal(List, "metadata", json!({})).await;
    assert!(status == 400 && text.contains("after"), "{text}");
}

#[tokio::test]
async fn wrong_calls_are_refused() {
    let kv = versioned();
    for (operation, path, arguments, status) in [
        (Write, "data/a", json!({}), 400),
        (Write, "data/a", json!({ "data": 1 }), 400),
        (Write, "data/a", json!({ "data": { "v": "x".repeat(1_000_000) } }), 400),
        (Write, "data/", json!({ "data": {} }), 400),
        (Write, "data/a/", json!({ "data": {} }), 400),
        (Write, "delete/a", json!({}), 400),
        (Read, "delete/a", json!({}), 405),
        (Read, "other/a", json!({}), 404),
        (Read, "data/a", json!({ "version": "x" }), 400),
    ] {
        assert_eq!(kv.refusal(operation, path, arguments).await.0, status, "{path}");
    }
}

#[tokio::test]
async fn version_1_has_one_value() {
    let kv = Mount::new(KvEngine, json!({}));
    kv.done(Write, "a/b", json!({ "v": 1 })).await;
    kv.done(Write, "a/b", json!({ "v": 2 })).await;
    assert_eq!(kv.read("a/b").await, json!({ "v": 2 }));
    assert_eq!(kv.data(List, "", json!({})).await["keys"], json!(["a/"]));
    assert_eq!(kv.refusal(Write, "a/b", json!({})).await.0, 400);
    kv.done(Delete, "a/b", json!({})).await;
    kv.done(Delete, "a/b", json!({})).await;
    assert_eq!(kv.refusal(Read, "a/b", json!({})).await, (404, String::new()));
}

#[tokio::test]
async fn an_undeleted_version_is_deleted_again_after_its_time() {
    let mut kv = versioned();
    kv.done(Write, "config", json!({ "delete_version_after": "1h" })).await;
    put(&kv, "a", json!(1)).await;
    kv.now_ms += 3_600_000;
    kv.done(Write, "undelete/a", json!({ "versions": [1] })).await;
    assert_eq!(kv.read("data/a").await["data"]["v"], 1);
    kv.now_ms += 3_600_000;
    assert!(matches!(kv.call(Read, "data/a", json!({})).await, Ok(Reply::Gone(_))));
}
