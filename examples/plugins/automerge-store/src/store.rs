//! Documents in the cluster's store. Each has two keys: its saved form, and its value as JSON for queries.
//!
//! Invariants: both keys change in one batch; no write replaces a change that it has not seen.

use aspen_wasm_guest_sdk::host::{self, KvBatchOp, KvCondition, SqlQuery};
use aspen_wasm_guest_sdk::{Data, HostError, Value, json};
use automerge::{ActorId, AutoCommit};

use crate::{Result, invalid, values};

const SAVED: &str = "automergew:doc:";
const JSON: &str = "automergew:json:";
const MAX_NAME_BYTES: usize = 256;
/// Maximum size in bytes of each form of a document.
const MAX_DOCUMENT_BYTES: usize = 256 << 10;
const PAGE: u32 = 100;

fn key(prefix: &str, name: &str) -> Result<Data> {
    match name.len() {
        1..=MAX_NAME_BYTES => Ok(format!("{prefix}{name}").into()),
        _ => Err(invalid(format!("use a name of 1 to {MAX_NAME_BYTES} bytes"))),
    }
}

pub fn missing(name: &str) -> HostError {
    HostError::new("NOT_FOUND", format!("there is no document {name:?}"))
}

pub fn check_size(bytes: &[u8]) -> Result<()> {
    let text = format!("a document has at most {MAX_DOCUMENT_BYTES} bytes; split it");
    (bytes.len() <= MAX_DOCUMENT_BYTES).then_some(()).ok_or(HostError::new("TOO_LARGE", text))
}

fn decode(saved: &[u8]) -> Result<AutoCommit> {
    AutoCommit::load(saved).map_err(|error| HostError::new("DAMAGED", error.to_string()))
}

pub fn load(name: &str) -> Result<AutoCommit> {
    decode(&host::kv_get_value(key(SAVED, name)?)?.ok_or_else(|| missing(name))?)
}

pub fn next_name() -> Result<String> {
    let next = host::execute_service("sequence", "next", &json!({ "name": "automergew:names" }))?;
    Ok(format!("doc-{}", next["value"]))
}

/// Lets the writers of a document take turns, so that none has to repeat an expensive merge.
fn locked<T>(name: &Data, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let holder = ActorId::random().to_string();
    let wanted = json!({ "name": name, "holder": holder, "ttl_ms": 10_000, "wait_ms": 3_000 });
    let lock = host::execute_service("lock", "acquire", &wanted)?;
    if lock["is_success"] != true {
        return Err(busy());
    }
    let result = work();
    let held = json!({ "name": name, "fencing_token": lock["fencing_token"] });
    if let Err(error) = host::execute_service("lock", "release", &held) {
        host::log_warn_msg(&format!("the lock {name:?} stays until it expires: {error}"));
    }
    result
}

fn busy() -> HostError {
    HostError::new("BUSY", "another writer has the document, and nothing was changed; retry")
}

/// Creates or changes a document, and returns its value.
pub fn write(
    name: &str,
    change: impl FnOnce(Option<AutoCommit>) -> Result<AutoCommit>,
) -> Result<Value> {
    let saved = key(SAVED, name)?;
    locked(&saved, || {
        let old = host::kv_get_value(&saved)?;
        let mut doc = change(old.as_deref().map(decode).transpose()?)?;
        let value = values::to_json(&doc)?;
        values::check_count(&value)?;
        let mut batch = Vec::new();
        for (prefix, bytes) in [(SAVED, doc.save()), (JSON, value.to_string().into())] {
            check_size(&bytes)?;
            batch.push(KvBatchOp::Set { key: key(prefix, name)?, value: Data(bytes) });
        }
        // A lock can expire, so this comparison decides.
        let unchanged = KvCondition { key: saved.clone(), expected: old };
        let written = host::kv_conditional_batch_full(vec![unchanged], batch)?;
        written.is_success.then_some(value).ok_or_else(busy)
    })
}

pub fn remove(name: &str) -> Result<Value> {
    let keys = [key(SAVED, name)?, key(JSON, name)?];
    host::kv_get_value(&keys[0])?.ok_or_else(|| missing(name))?;
    host::kv_batch_write(&keys.map(|key| KvBatchOp::Delete { key }))?;
    Ok(json!("removed"))
}

pub fn list(cursor: Option<Data>) -> Result<Value> {
    let page = host::kv_scan_full(JSON, PAGE, cursor)?;
    let names: Vec<_> = page.entries.iter().map(|it| Data::from(&it.key[JSON.len()..])).collect();
    Ok(json!({ "names": names, "cursor": page.continuation_token }))
}

/// The documents in which a field at the top has a value.
pub fn find(field: &str, equals: &str) -> Result<Value> {
    let found = host::execute_sql(&SqlQuery::new(
        "SELECT key FROM kv WHERE starts_with(key, $1) AND (value->>$2::text) = $3 ORDER BY key",
        &[json!(JSON), json!(field), json!(equals)],
    ))?;
    let names = found.rows.iter().filter_map(|row| row[0].as_str()?.strip_prefix(JSON));
    Ok(json!({ "names": names.collect::<Vec<_>>(), "is_truncated": found.is_truncated }))
}
