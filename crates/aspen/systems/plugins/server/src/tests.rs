//! Plugins on a node without a cluster: a store in memory, and modules that are written by hand.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod functions;
mod hostile;
mod stores;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use aspen_api::KeyValueStore;
use aspen_kv::{MemoryStore, Store};
use aspen_part::AnyStore;
use aspen_part::testing::site;
use aspen_plugin_api::{InstalledManifest, Manifest, Permissions};
use bytes::Bytes;

use crate::catalog::Plugin;
use crate::host::Context;
use crate::running::{CallError, Purpose, Running};
use crate::site::{Settings, Shared};

/// A node that leads a cluster of one. Its guarded store has other keys than its store, so that tests can tell
/// which of them was used.
async fn shared() -> Arc<Shared> {
    let store = || AnyStore::new(Store(Arc::new(MemoryStore::new())));
    let mut node = site(store(), tempfile::tempdir().unwrap()).await.unwrap();
    node.store.set("app:unguarded".parse().unwrap(), "").await.unwrap();
    node.guarded_store = store();
    Arc::new(Shared::new(node, Settings::default()))
}

/// A plugin that may do everything that its manifest asks for. `fields` are further fields of the manifest.
pub(crate) fn plugin(fields: &str) -> Plugin {
    let json = format!(r#"{{"name":"guest","handles":["Ping","custom:bad"]{fields}}}"#);
    let (manifest, unknown) = Manifest::parse(&json).unwrap();
    assert_eq!((manifest.problems(), unknown), (vec![], vec![]));
    let grant = manifest.rights();
    let installed = InstalledManifest {
        manifest,
        wasm_hash: String::new(),
        blob: String::new(),
        enabled: true,
        guest_name: None,
        signature: None,
    };
    Plugin { installed, grant, reloads: 0, pending: None, previous: vec![] }
}

pub(crate) async fn context(plugin: &Plugin, permissions: Permissions) -> Arc<Context> {
    let mut rights = plugin.grant.clone();
    rights.permissions = permissions;
    let name = "guest".to_owned();
    let counts = Arc::default();
    let log = Arc::default();
    let is_ended = AtomicBool::new(false);
    Arc::new(Context {
        name,
        rights,
        call_time: plugin.call_time(),
        site: shared().await,
        counts,
        log,
        is_ended,
    })
}

/// Starts a module that answers `Ping`, and runs `code` for all longer requests.
pub(crate) async fn start(plugin: Plugin, code: &str) -> Result<Arc<Running>, CallError> {
    let info = r#"{\"name\":\"guest\",\"handles\":[\"Ping\",\"custom:bad\"]}"#;
    let len = info.replace('\\', "").len();
    let module = format!(
        r#"(module
            (import "aspen" "now_ms" (func $now_ms (result i32)))
            (memory (export "memory") 1)
            (data (i32.const 1024) "{info}")
            (data (i32.const 2048) "\"Pong\"")
            (func (export "aspen_abi_version") (result i32) i32.const 1)
            (func (export "aspen_reserve") (param i32) (result i32) i32.const 4096)
            (func (export "plugin_info") (param i32 i32) (result i64)
                i64.const {})
            (func (export "handle_request") (param i32 i32) (result i64)
                (if (i32.gt_u (local.get 1) (i32.const 6)) (then {code}))
                i64.const {}))"#,
        (1024_u64 << 32) + len as u64,
        (2048_u64 << 32) + 6,
    );
    let context = context(&plugin, Permissions::default()).await;
    let module = context.site.engine().unwrap().load_trusted(module.as_bytes()).unwrap();
    let start = move || Running::start(plugin, context, module).map(Arc::new);
    crate::running::blocking(start).await.unwrap()
}

/// Sends a request: `Ping`, or one that runs the code.
pub(crate) async fn ask(running: &Arc<Running>, request: &str) -> Result<Bytes, &'static str> {
    let answer = running.call("handle_request", request.into(), Purpose::Request(None)).await;
    answer.map_err(|error| error.code)
}
