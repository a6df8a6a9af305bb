//! Mounts and their versions.

use super::*;

fn version(number: u8) -> Value {
    json!({ "options": { "version": number.to_string() } })
}

#[tokio::test]
async fn an_unused_mount_is_enabled_again_with_its_own_version_only() {
    let world = World::new().await;
    let enable = async |path, kind| world.write(&world.root, path, json!({ "type": kind })).await.0;
    assert_eq!(enable("sys/mounts/secret", "kv").await, 400, "it has version 2");
    assert_eq!(enable("sys/mounts/secret", "kv-v2").await, 204);
    world.set("secret/data/a", json!({ "data": { "b": "c" } })).await;
    assert_eq!(enable("sys/mounts/secret", "kv-v2").await, 400, "it has a secret");
    let removed =
        world.call(&world.root, Operation::Delete, "sys/mounts/secret", Value::Null).await;
    assert_eq!((removed.0, enable("sys/mounts/secret", "kv-v2").await), (204, 204));
    assert_eq!(world.read(&world.root, "secret/data/a").await.0, 404);
    assert_eq!(enable("sys/mounts/team/kv", "kv-v2").await, 204);
    let (_, mounts) = world.read(&world.root, "sys/mounts").await;
    assert_eq!(mounts["data"]["team/kv/"]["options"], json!({ "version": "2" }));
    assert_eq!(mounts["team/kv/"]["type"], json!("kv"));
}

#[tokio::test]
async fn a_sealed_value_does_not_open_in_another_row() {
    let world = World::new().await;
    world.set("sys/mounts/other", json!({ "type": "transit" })).await;
    for path in ["transit/keys/a", "other/keys/a"] {
        world.set(path, Value::Null).await;
    }
    let mut keys = world.rows().await.entries;
    keys.retain(|row| row.key.to_string().contains("transit/key/"));
    for (to, from) in [(0, 1), (1, 0)] {
        world.store.set(keys[to].key.clone(), keys[from].item.value.clone()).await.unwrap();
    }
    assert_eq!(world.read(&world.root, "transit/keys/a").await.0, 500);
}

#[tokio::test]
async fn disabling_a_mount_deletes_its_rows_and_no_others() {
    let world = World::new().await;
    world.set("pki/root/generate/internal", json!({ "common_name": "kept" })).await;
    let keys = async || Vec::from_iter(world.rows().await.entries.into_iter().map(|row| row.key));
    let before = keys().await;
    world.set("sys/mounts/other", json!({ "type": "pki" })).await;
    world.set("other/root/generate/internal", json!({ "common_name": "other" })).await;
    world.set("other/crl/rotate", Value::Null).await;
    world.set("other/roles/web", json!({ "allow_any_name": true })).await;
    world.call(&world.root, Operation::Delete, "sys/mounts/other", Value::Null).await;
    assert_eq!(keys().await, before);
}

#[tokio::test]
async fn versioning_converts_the_secrets_of_a_mount_and_cannot_be_undone() {
    let world = World::new().await;
    world.set("sys/mounts/old", json!({ "type": "kv" })).await;
    for n in 0..40 {
        world.set(&format!("old/app/{n}"), json!({ "n": n })).await;
    }
    world.set("sys/mounts/old/tune", version(2)).await;
    let (_, listed) =
        world.call(&world.root, Operation::List, "old/metadata/app", Value::Null).await;
    assert_eq!(listed["data"]["keys"].as_array().unwrap().len(), 40);
    let (_, read) = world.read(&world.root, "old/data/app/7").await;
    assert_eq!(read["data"]["data"], json!({ "n": 7 }));
    assert_eq!(read["data"]["metadata"]["version"], 1);
    assert_eq!(world.write(&world.root, "sys/mounts/old/tune", version(1)).await.0, 400);
    assert_eq!(world.write(&world.root, "sys/mounts/pki/tune", version(2)).await.0, 400);
    world.set("sys/mounts/old/tune", version(2)).await;
}

#[tokio::test]
async fn a_conversion_that_was_interrupted_hides_nothing() {
    let world = World::new().await;
    world.set("sys/mounts/old", json!({ "type": "kv" })).await;
    world.set("old/a", json!({ "b": "c" })).await;
    // The node stops after it has moved the rows, and before it changes the mount.
    let view = world.system.view().await.unwrap();
    let rows = world.system.rows.of_mount(&view.mounts.all["old/"].id);
    let options = version(2)["options"].as_object().unwrap().clone();
    crate::KvEngine.convert(&rows, &options, 1).await.unwrap();
    assert!(!world.rows().await.entries.iter().any(|row| row.key.to_string().contains("/plain/")));
    for operation in [Operation::Read, Operation::List, Operation::Write] {
        let arguments = if operation == Operation::Write { json!({ "d": 1 }) } else { Value::Null };
        let (status, answer) = world.call(&world.root, operation, "old/a", arguments).await;
        assert!(status == 400 && answer.to_string().contains("enable-versioning"), "{answer}");
    }
    world.set("sys/mounts/old/tune", version(2)).await;
    assert_eq!(world.read(&world.root, "old/data/a").await.1["data"]["data"], json!({ "b": "c" }));
}

#[tokio::test]
async fn a_plain_secret_says_when_to_read_it_again() {
    let world = World::new().await;
    world.set("sys/mounts/old", json!({ "type": "kv" })).await;
    for (secret, seconds) in [(json!({ "a": 1 }), 2_764_800), (json!({ "ttl": "1h" }), 3_600)] {
        world.set("old/a", secret).await;
        assert_eq!(world.read(&world.root, "old/a").await.1["lease_duration"], seconds);
    }
}

#[tokio::test]
async fn a_destroyed_version_is_not_in_the_history_of_the_store() {
    let world = World::new().await;
    world.set("secret/data/a", json!({ "data": { "password": "hunter2" } })).await;
    let before = world.rows().await;
    let is_version =
        |row: &&aspen_api::kv::KeyValue| row.key.to_string().ends_with("/0000000000000001/a");
    assert!(!before.entries.iter().find(is_version).unwrap().item.value.is_empty());
    world.set("secret/destroy/a", json!({ "versions": [1] })).await;
    let all: aspen_api::Prefix = "__secrets:".parse().unwrap();
    let mut scan = aspen_api::kv::ScanKeys::newest(all);
    scan.revision = Some(before.revision);
    let history = world.store.scan(scan).await.unwrap();
    assert!(history.entries.iter().find(is_version).unwrap().item.value.is_empty());
}

#[tokio::test]
async fn the_longest_name_in_the_longest_mount_works_at_each_path_of_version_2() {
    let world = World::new().await;
    let longest = async |start: &str, arguments: Value| {
        for bytes in (1..=aspen_secrets::limits::MAX_PATH_BYTES - start.len()).rev() {
            let name = "x".repeat(bytes);
            if world.write(&world.root, &format!("{start}{name}"), arguments.clone()).await.0 < 300
            {
                return name;
            }
        }
        panic!("no name works below {start}");
    };
    let mount = longest("sys/mounts/", json!({ "type": "kv" })).await;
    let name = longest(&format!("{mount}/"), json!({ "a": 1 })).await;
    let key = longest("transit/keys/", Value::Null).await;
    for path in [
        format!("{mount}/undelete/{name}"),
        format!("sys/internal/ui/mounts/{mount}/{name}"),
        format!("{mount}/datakey/plaintext/{key}"),
    ] {
        assert!(path.len() <= aspen_secrets::limits::MAX_PATH_BYTES, "{}", path.len());
    }
    world.set(&format!("sys/mounts/{mount}/tune"), version(2)).await;
    assert_eq!(world.read(&world.root, &format!("{mount}/data/{name}")).await.0, 200);
}

#[tokio::test]
async fn approle_keeps_its_description() {
    let world = World::new().await;
    world.set("sys/auth/approle", json!({ "type": "approle", "description": "x" })).await;
    world.set("sys/auth/approle", json!({ "type": "approle", "description": "" })).await;
    assert_eq!(world.read(&world.root, "sys/auth").await.1["approle/"]["description"], "x");
}
