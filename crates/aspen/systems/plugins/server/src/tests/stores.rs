//! Guest code uses the guarded store, and the tables of the system use the other one.

use std::sync::Arc;

use aspen_api::kv::ScanKeys;
use aspen_api::service::{Caller, Origin};
use aspen_api::{ClientId, KeyRange, KeyValueStore, RequestId, Revision};
use aspen_part::AnyStore;
use aspen_plugin_api::Permissions;
use aspen_plugin_api::requests::AddAuthor;
use net_crypto::EntityKeypair;
use net_wasm::Reply;
use serde_json::json;

use super::functions::call;
use super::{context, plugin, shared};
use crate::admin::{Stores, add_author, purge};
use crate::catalog::PURGES;
use crate::host::InstanceHost;

async fn keys(store: &AnyStore) -> Vec<String> {
    let all = store.scan(ScanKeys::newest(KeyRange::ALL)).await.unwrap().entries;
    all.iter().map(|entry| entry.key.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_and_the_purge_of_their_keys_reach_the_guarded_store_alone() {
    let context = context(&plugin(r#","kv_prefixes":["app:"]"#), Permissions::all()).await;
    let site = context.site.clone();
    let host = Arc::new(InstanceHost::new(context));
    assert_eq!(call(&host, "kv_get", &[b"app:unguarded"]).await, Reply::NotFound);
    let batch = json!([{ "Set": { "key": "app:c", "value": "1" } }]).to_string();
    let write = json!({ "op": "write", "key": "app:d", "value": "1" }).to_string();
    call(&host, "kv_put", &[b"app:a", b"1"]).await;
    call(&host, "kv_cas", &[b"app:b", b"", b"1"]).await;
    call(&host, "kv_batch", &[batch.as_bytes()]).await;
    call(&host, "kv_execute", &[write.as_bytes()]).await;
    call(&host, "kv_delete", &[b"app:unguarded"]).await;
    assert_eq!(keys(&site.node.guarded_store).await, ["app:a", "app:b", "app:c", "app:d"]);

    let order = PURGES.set(&"guest".to_owned(), &vec!["app:".to_owned()]).unwrap();
    // On a node, both stores have the same rows and revisions.
    let revision = site.node.guarded_store.write(vec![order.clone()]).await.unwrap().revision;
    while site.own_store.write(vec![order.clone()]).await.unwrap().revision < revision {}
    purge::finish(&Stores::of(&site), usize::MAX).await.unwrap();
    assert_eq!(keys(&site.node.guarded_store).await, ["plugins/purges/guest"]);
    assert_eq!(keys(&site.own_store).await, ["app:unguarded"]);
}

#[tokio::test]
async fn the_catalog_and_replies_bypass_the_guard() {
    let site = shared().await;
    let request_id = Some(RequestId { client: ClientId([1; 16]), counter: 1, since: Revision(0) });
    let reach = None;
    let rights = None;
    let team = None;
    let token = None;
    let caller = Caller {
        origin: Origin::Process,
        request_id,
        reach,
        rights,
        team,
        is_service: false,
        token,
    };
    let key = EntityKeypair::from_seed([1; 32]).entity_id().to_string();
    let request = AddAuthor { key, name: "Ada".into() };
    add_author(Arc::new(Stores::of(&site)), caller, request).await.unwrap();
    assert!(keys(&site.own_store).await[0].starts_with("_sys:reply/"));
    assert!(keys(&site.node.guarded_store).await.is_empty());
}
