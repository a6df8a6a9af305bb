//! A log of all changes of keys: what changed, when, and at which revision.
//!
//! `aspen plugin call audit-logger tail '{"count": 5}'` prints the latest five entries, and `stats` how
//! many there are of each kind.

use std::collections::BTreeMap;

use aspen_wasm_guest_sdk::{
    AspenPlugin, Data, Event, HostError, Request, Response, Value, host, json, register_plugin,
    serde_json,
};

const LOG: &str = "audit:log:";
/// Bytes of a key that the name of its entry has. Names of keys have at most 1,024 bytes.
const KEY_BYTES: usize = 900;

struct AuditLogger;

/// Reads the latest entries, the newest first.
fn latest(count: u32) -> Result<Vec<Value>, HostError> {
    let entries = host::kv_scan_prefix(LOG, count)?;
    entries.iter().map(|entry| Ok(serde_json::from_slice(&entry.value)?)).collect()
}

impl AspenPlugin for AuditLogger {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn init() -> Result<(), HostError> {
        host::subscribe_hook_events("hooks.kv.*")
    }

    fn on_hook_event(event: &Event) -> Result<(), HostError> {
        let key: Data = serde_json::from_value(event.payload["key"].clone())?;
        let revision = event.revision.unwrap_or(0);
        // Scans begin with the lowest name, so the newest entry has the lowest number. The cluster may tell of
        // a change twice; the second entry then has the name of the first, and replaces it.
        let mut name = format!("{LOG}{:020}:", u64::MAX - revision).into_bytes();
        name.extend(key.iter().take(KEY_BYTES));
        let entry = json!({
            "at_ms": event.timestamp_ms,
            "key": key,
            "revision": revision,
            "topic": event.topic,
        });
        host::kv_put_value(name, entry.to_string())
    }

    fn handle(request: Request) -> Result<Response, HostError> {
        let Request::Custom { name, payload } = request else { return Err(HostError::unhandled()) };
        let answer = match name.as_str() {
            "tail" => {
                let count = payload["count"].as_u64().unwrap_or(10).clamp(1, 1_000);
                let mut entries = latest(count as u32)?;
                entries.reverse();
                json!(entries)
            }
            // A scan has at most 10,000 entries.
            "stats" => {
                let mut counts = BTreeMap::new();
                for entry in latest(10_000)? {
                    let topic = entry["topic"].as_str().unwrap_or_default().to_owned();
                    *counts.entry(topic).or_insert(0) += 1;
                }
                json!(counts)
            }
            _ => return Err(HostError::unhandled()),
        };
        Ok(Response::Custom(answer))
    }
}

register_plugin!(AuditLogger);

#[cfg(test)]
mod tests {
    use aspen_wasm_guest_sdk::testing::TestHost;

    use super::*;

    fn ask(host: &TestHost<AuditLogger>, name: &str, payload: Value) -> Value {
        match host.custom(name, payload) {
            Ok(Response::Custom(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_log_has_the_changes_of_others() {
        let host = TestHost::<AuditLogger>::start();
        for key in ["a", "b", "audit:own", "c"] {
            host.set(key, "1").unwrap();
        }
        let entries = ask(&host, "tail", json!({ "count": 2 }));
        assert_eq!((&entries[0]["key"], &entries[1]["key"]), (&json!("b"), &json!("c")));
        assert_eq!(entries.as_array().unwrap().len(), 2);
        assert_eq!(ask(&host, "stats", Value::Null), json!({ "hooks.kv.write_committed": 3 }));
    }

    #[test]
    fn a_repeated_event_has_one_entry() {
        let host = TestHost::<AuditLogger>::start();
        let event = |key: &str| Event {
            topic: "hooks.kv.delete_committed".into(),
            revision: Some(7),
            timestamp_ms: 1,
            node_id: 1,
            payload: json!({ "key": key }),
        };
        for key in ["a", "a", "b"] {
            AuditLogger::on_hook_event(&event(key)).unwrap();
        }
        assert_eq!(ask(&host, "tail", Value::Null).as_array().unwrap().len(), 2);
    }
}
