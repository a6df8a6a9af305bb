//! The host functions that a plugin can call on its node.
//!
//! Each function needs the permission that its documentation names; a node answers `PERMISSION_DENIED` if the
//! plugin's manifest lacks it or the administrator has not granted it. Keys must begin with one of the plugin's
//! prefixes, otherwise the error is `KV_PREFIX_DENIED`.

mod documents;
mod federation;
mod full;
mod hooks;
mod kv;
mod sql;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{HostError, Value, functions};

pub use documents::{
    DocChange, DocInfo, DocPage, doc_change, doc_create, doc_delete, doc_get, doc_history, doc_list,
};
pub use federation::{FederationSource, federation_key_origin, federation_sources};
pub use full::{
    Consistency, KvBatchReadResult, KvChangeResult, KvCondition, KvItem, KvOperation, KvReadResult,
    KvScanEntry, KvScanResult, KvWriteResult, kv_batch_read_full, kv_batch_write_full, kv_cad_full,
    kv_cas_full, kv_conditional_batch_full, kv_delete_full, kv_read_full, kv_scan_full,
    kv_write_full,
};
pub use hooks::{
    HookInfo, HookMetrics, HookTriggerResult, get_hook_metrics, list_hooks, trigger_hook,
};
pub use kv::{
    CasError, KvBatchOp, cas_update, kv_batch_write, kv_compare_and_swap, kv_delete_key,
    kv_get_value, kv_put_value, kv_scan_prefix,
};
pub use sql::{SqlQuery, SqlQueryResult, execute_sql};

/// Writes an error into the log of the plugin.
pub fn log_error_msg(text: &str) {
    functions::log(1, text);
}

/// Writes a warning into the log of the plugin.
pub fn log_warn_msg(text: &str) {
    functions::log(2, text);
}

/// Writes into the log of the plugin: at most 8 KiB, and 100 messages a second.
pub fn log_info_msg(text: &str) {
    functions::log(3, text);
}

/// Writes a message for developers into the log of the plugin.
pub fn log_debug_msg(text: &str) {
    functions::log(4, text);
}

fn number(reply: functions::Reply) -> Result<u64, HostError> {
    let bytes = reply.value()?.try_into();
    bytes.map(u64::from_le_bytes).map_err(|_| HostError::new("ABI_MISMATCH", "expected a number"))
}

fn text(reply: functions::Reply) -> Result<String, HostError> {
    let bytes = String::from_utf8(reply.value()?);
    bytes.map_err(|_| HostError::new("ABI_MISMATCH", "expected text"))
}

fn json<T: DeserializeOwned>(reply: functions::Reply) -> Result<T, HostError> {
    Ok(serde_json::from_slice(&reply.value()?)?)
}

/// The clock of the node, in Unix milliseconds.
pub fn current_time_ms() -> Result<u64, HostError> {
    number(functions::now_ms())
}

/// Log time, in milliseconds: the clock by which keys end. On one node it never goes back. It is no date, since
/// it stands still while the whole cluster is down.
pub fn hlc_now_ms() -> Result<u64, HostError> {
    number(functions::hlc_now())
}

/// Whether a node of the cluster stores a blob. The hash is the text that `blob put` prints. Needs `blob_read`.
pub fn blob_exists(hash: &str) -> Result<bool, HostError> {
    Ok(functions::blob_has(hash.as_bytes()).value()? == [1])
}

/// Reads a blob of at most 16 MiB; `None` if no node has it. Needs `blob_read`.
pub fn blob_get_data(hash: &str) -> Result<Option<Vec<u8>>, HostError> {
    functions::blob_get(hash.as_bytes()).found()
}

/// Stores a blob of at most 16 MiB on the nodes of the cluster, and returns its hash. Needs `blob_write`.
pub fn blob_put_data(data: &[u8]) -> Result<String, HostError> {
    text(functions::blob_put(data))
}

/// The number of the node that runs this instance.
pub fn get_node_id() -> Result<u64, HostError> {
    number(functions::node_id())
}

/// Whether this node leads the cluster. Needs `cluster_info`.
pub fn is_current_leader() -> Result<bool, HostError> {
    Ok(functions::is_leader().value()? == [1])
}

/// The number of the leader; `None` while there is none. Needs `cluster_info`.
pub fn get_leader_id() -> Result<Option<u64>, HostError> {
    Ok(Some(number(functions::leader_id())?).filter(|id| *id > 0))
}

/// Signs data with the key of the node (Ed25519). The signature also covers the plugin's name, so that it is no
/// signature of the node itself. Needs `signing`.
pub fn sign_data(data: &[u8]) -> Result<Vec<u8>, HostError> {
    functions::sign(data).value()
}

/// Whether a signature of [`sign_data`] by this plugin on the node with this key is right.
pub fn verify_signature(
    public_key: &str,
    data: &[u8],
    signature: &[u8],
) -> Result<bool, HostError> {
    Ok(functions::verify(public_key.as_bytes(), data, signature).value()? == [1])
}

/// The public key of the node, in hexadecimal digits. Needs `signing`.
pub fn public_key() -> Result<String, HostError> {
    text(functions::public_key_hex())
}

/// Random bytes, at most 4,096, fit for keys. Needs `randomness`.
pub fn get_random_bytes(count: u32) -> Result<Vec<u8>, HostError> {
    functions::random_bytes(&count.to_le_bytes()).value()
}

/// A timer of the plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerConfig {
    /// Its name, at most 64 bytes.
    pub name: String,
    /// Time until it fires, from a second to a day. A repeating timer waits so long after each run.
    pub interval_ms: u64,
    /// Whether it fires again and again.
    #[serde(default)]
    pub repeating: bool,
    /// Which nodes run it.
    #[serde(default)]
    pub scope: TimerScope,
}

/// Which nodes run a timer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimerScope {
    /// The leader alone. Around a change of leader it may fire twice.
    #[default]
    Leader,
    /// Every node.
    Node,
}

/// Starts a timer, in place of one with the same name. At most 16 are possible. It takes effect once the
/// present call has ended well. Needs `timers`.
pub fn schedule_timer_on_host(config: &TimerConfig) -> Result<(), HostError> {
    functions::schedule_timer(&serde_json::to_vec(config)?).value().map(drop)
}

/// Stops a timer, if there is one with this name. Needs `timers`.
pub fn cancel_timer_on_host(name: &str) -> Result<(), HostError> {
    functions::cancel_timer(name.as_bytes()).value().map(drop)
}

/// Subscribes to events: `hooks.kv.write_committed`, `hooks.kv.*` or `hooks.>`. At most 16 patterns are
/// possible. Changes under the plugin's own prefixes are not told. Needs `hooks`, which shows the keys and
/// small values of everyone.
pub fn subscribe_hook_events(pattern: &str) -> Result<(), HostError> {
    functions::hook_subscribe(pattern.as_bytes()).value().map(drop)
}

/// Ends a subscription, if there is one with this pattern. Needs `hooks`.
pub fn unsubscribe_hook_events(pattern: &str) -> Result<(), HostError> {
    functions::hook_unsubscribe(pattern.as_bytes()).value().map(drop)
}

/// Uses a `counter`, `lock`, `queue`, `ratelimit` or `sequence` of the cluster; docs/plugins.md lists the
/// operations. The manifest's `services` must list the service, and the parameter `name` must begin with one of
/// the plugin's prefixes. After `TIMEOUT`, the operation may have happened.
pub fn execute_service(service: &str, op: &str, params: &Value) -> Result<Value, HostError> {
    json(functions::service_execute(
        service.as_bytes(),
        op.as_bytes(),
        &serde_json::to_vec(params)?,
    ))
}

/// The version of the host's functions.
pub fn get_host_api_version() -> Result<String, HostError> {
    text(functions::query_host_api_version())
}

/// The functions that this node offers.
pub fn get_host_capabilities() -> Result<Vec<String>, HostError> {
    json(functions::host_capabilities())
}

/// Whether this node offers a function.
pub fn has_capability(name: &str) -> Result<bool, HostError> {
    Ok(get_host_capabilities()?.iter().any(|own| own == name))
}
