//! Entries that a timer deletes when their time is over.
//!
//! `aspen plugin call scheduled-cleanup put '{"key": "a", "value": "1", "ttl_ms": 300000}'` writes two
//! keys:
//!
//! ```text
//! cleanup:data:a                              {"expires_at_ms":1767225900000,"value":"1"}
//! cleanup:expiry:00000001767225900000:a       cleanup:data:a
//! ```
//!
//! The second one is an index: a scan of `cleanup:expiry:` finds first what expires first.
//!
//! The timer runs every minute, or every `cleanup:interval_ms` milliseconds if that key is set when the plugin
//! starts.

use aspen_wasm_guest_sdk::host::{self, KvBatchOp, KvCondition, TimerConfig, TimerScope};
use aspen_wasm_guest_sdk::{
    AspenPlugin, Data, Entry, HostError, Request, Response, Value, json, register_plugin,
    serde_json,
};

const INTERVAL_MS: u64 = 60_000;
/// Entries that are deleted at once. Each has two keys, and a batch has at most 100.
const BATCH: u32 = 50;
/// Attempts to write an entry that others write at the same time.
const ATTEMPTS: usize = 10;

struct Cleanup;

fn data_key(key: &str) -> String {
    format!("cleanup:data:{key}")
}

fn expiry_key(at_ms: u64, key: &str) -> String {
    format!("cleanup:expiry:{at_ms:020}:{key}")
}

/// Writes an entry, and returns when it expires.
fn put(key: &str, value: &Value, ttl_ms: u64) -> Result<u64, HostError> {
    let data = data_key(key);
    let expires_at_ms = host::hlc_now_ms()?.saturating_add(ttl_ms);
    let expiry = expiry_key(expires_at_ms, key);
    let row = json!({ "expires_at_ms": expires_at_ms, "value": value }).to_string();
    for _ in 0..ATTEMPTS {
        let old = host::kv_get_value(&data)?;
        let mut changes = vec![
            KvBatchOp::Set { key: data.clone().into(), value: row.clone().into() },
            KvBatchOp::Set { key: expiry.clone().into(), value: data.clone().into() },
        ];
        if let Some(old) = &old {
            let old: Value = serde_json::from_slice(old)?;
            let old_expiry = expiry_key(old["expires_at_ms"].as_u64().unwrap_or(0), key);
            if old_expiry != expiry {
                changes.push(KvBatchOp::Delete { key: old_expiry.into() });
            }
        }
        let is_unchanged = KvCondition { key: data.clone().into(), expected: old };
        if host::kv_conditional_batch_full(vec![is_unchanged], changes)?.is_success {
            return Ok(expires_at_ms);
        }
    }
    Err(HostError::new("CAS_CONFLICT", "others write the same key; retry"))
}

fn get(key: &str) -> Result<Value, HostError> {
    let Some(row) = host::kv_get_value(data_key(key))? else { return Ok(Value::Null) };
    let mut row: Value = serde_json::from_slice(&row)?;
    // The timer may not have come to it yet.
    let is_expired = row["expires_at_ms"].as_u64() <= Some(host::hlc_now_ms()?);
    Ok(if is_expired { Value::Null } else { row["value"].take() })
}

/// Deletes the entries that expired first, and returns how many.
fn delete_expired() -> Result<usize, HostError> {
    let end = Data::from(expiry_key(host::hlc_now_ms()? + 1, ""));
    let mut expired = host::kv_scan_prefix("cleanup:expiry:", BATCH)?;
    expired.retain(|entry| entry.key < end);
    if expired.is_empty() {
        return Ok(0);
    }
    let is_there =
        |entry: &Entry| KvCondition { key: entry.key.clone(), expected: Some(entry.value.clone()) };
    let conditions = expired.iter().map(is_there).collect();
    let count = expired.len();
    let keys = expired.into_iter().flat_map(|entry| [entry.key, entry.value]);
    let changes = keys.map(|key| KvBatchOp::Delete { key }).collect();
    // If an entry is written again meanwhile, nothing is deleted, and the next run of the timer tries again.
    let result = host::kv_conditional_batch_full(conditions, changes)?;
    Ok(if result.is_success { count } else { 0 })
}

impl AspenPlugin for Cleanup {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn init() -> Result<(), HostError> {
        let interval = host::kv_get_value("cleanup:interval_ms")?;
        let interval_ms = interval.and_then(|text| text.as_str()?.parse().ok());
        host::schedule_timer_on_host(&TimerConfig {
            name: "cleanup".into(),
            interval_ms: interval_ms.unwrap_or(INTERVAL_MS),
            repeating: true,
            scope: TimerScope::Leader,
        })
    }

    fn on_timer(_: &str) -> Result<(), HostError> {
        while delete_expired()? == BATCH as usize {}
        Ok(())
    }

    fn handle(request: Request) -> Result<Response, HostError> {
        let Request::Custom { name, payload } = request else { return Err(HostError::unhandled()) };
        let invalid = |text: &str| HostError::new("INVALID_REQUEST", text);
        let key = payload["key"].as_str().ok_or_else(|| invalid("key must be a text"))?;
        let answer = match name.as_str() {
            "put" => {
                let ttl_ms = payload["ttl_ms"].as_u64();
                let ttl_ms = ttl_ms.ok_or_else(|| invalid("ttl_ms must be a whole number"))?;
                json!({ "expires_at_ms": put(key, &payload["value"], ttl_ms)? })
            }
            "get" => get(key)?,
            _ => return Err(HostError::unhandled()),
        };
        Ok(Response::Custom(answer))
    }
}

register_plugin!(Cleanup);

#[cfg(test)]
mod tests {
    use aspen_wasm_guest_sdk::testing::TestHost;

    use super::*;

    fn put(host: &TestHost<Cleanup>, key: &str, ttl_ms: u64) {
        let entry = json!({ "key": key, "value": ttl_ms, "ttl_ms": ttl_ms });
        host.custom("put", entry).unwrap();
    }

    fn get(host: &TestHost<Cleanup>, key: &str) -> Value {
        match host.custom("get", json!({ "key": key })) {
            Ok(Response::Custom(value)) => value,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn expired_entries_are_deleted() {
        let host = TestHost::<Cleanup>::start();
        // More than a batch.
        for number in 0..60 {
            put(&host, &format!("short{number}"), 1_000);
        }
        put(&host, "long", 2_000);
        host.advance(1_000);
        assert_eq!((get(&host, "short0"), get(&host, "long")), (Value::Null, json!(2_000)));
        assert!(host.get("cleanup:data:short59").is_some());
        host.fire("cleanup").unwrap();
        assert_eq!(host.get("cleanup:data:short59"), None);
        assert_eq!(host::kv_scan_prefix("cleanup:", 0).unwrap().len(), 2);
    }

    #[test]
    fn an_entry_that_is_written_again_lives_longer() {
        let host = TestHost::<Cleanup>::start();
        put(&host, "a", 1_000);
        put(&host, "a", 5_000);
        put(&host, "a", 5_000);
        host.advance(1_000);
        host.fire("cleanup").unwrap();
        assert_eq!(get(&host, "a"), json!(5_000));
        host.advance(4_000);
        host.fire("cleanup").unwrap();
        assert_eq!(host::kv_scan_prefix("cleanup:", 0), Ok(vec![]));
    }
}
