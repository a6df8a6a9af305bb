//! The in-memory key-value store of the test host.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde_json::{Value, json};

use super::{Rights, json as parsed};
use crate::functions::Reply;
use crate::host::{KvBatchOp, KvItem, KvOperation, KvScanEntry};
use crate::{Data, HostError};

/// The keys that a plugin sees in a test.
#[derive(Default)]
pub(super) struct Store {
    /// The clock of the host, in Unix milliseconds.
    pub(super) now_ms: u64,
    keys: BTreeMap<Data, KvItem>,
    revision: u64,
}

/// Maximum number of keys of a batch.
const MAX_BATCH: usize = 100;

/// How many keys an operation compares, reads or changes.
fn size(operation: &KvOperation) -> usize {
    match operation {
        KvOperation::BatchRead { keys } => keys.len(),
        KvOperation::BatchWrite { operations } => operations.len(),
        KvOperation::ConditionalBatch { conditions, operations } => {
            conditions.len().max(operations.len())
        }
        _ => 1,
    }
}

fn done() -> Reply {
    Reply::Found(Vec::new())
}

impl Store {
    pub(super) fn get(&self, key: &[u8]) -> Option<Data> {
        self.keys.get(&Data::from(key)).map(|item| item.value.clone())
    }

    pub(super) fn set(&mut self, key: Data, value: Data) -> u64 {
        self.revision += 1;
        let revision = self.revision;
        let old = self.keys.get(&key);
        let version = old.map_or(0, |old| old.version) + 1;
        let create_revision = old.map_or(revision, |old| old.create_revision);
        let mod_revision = revision;
        let expires_at_ms = None;
        let item = KvItem { value, version, create_revision, mod_revision, expires_at_ms };
        self.keys.insert(key, item);
        revision
    }

    /// Lets time pass.
    pub(super) fn advance(&mut self, ms: u64) {
        self.now_ms += ms;
        let now_ms = self.now_ms;
        self.keys.retain(|_, item| item.expires_at_ms.is_none_or(|at| at > now_ms));
    }

    fn apply(&mut self, operations: Vec<KvBatchOp>) {
        for operation in operations {
            match operation {
                KvBatchOp::Set { key, value } => drop(self.set(key, value)),
                KvBatchOp::Delete { key } => self.delete(&key),
            }
        }
    }

    fn delete(&mut self, key: &Data) {
        self.revision += 1;
        self.keys.remove(key);
    }

    /// A page of the keys with a prefix, and where the next one begins.
    fn under(
        &self,
        prefix: &[u8],
        limit: u32,
        after: Option<Data>,
    ) -> (Vec<KvScanEntry>, Option<Data>) {
        let limit = if limit == 0 { 1_000 } else { limit.min(10_000) as usize };
        let start = after.map_or(Bound::Included(prefix.into()), Bound::Excluded);
        let all = self.keys.range((start, Bound::Unbounded));
        let mut all = all.take_while(|(key, _)| key.starts_with(prefix));
        let entry =
            |(key, item): (&Data, &KvItem)| KvScanEntry { key: key.clone(), item: item.clone() };
        let page: Vec<_> = all.by_ref().take(limit).map(entry).collect();
        let last = page.last().map(|entry| entry.key.clone());
        (page, last.filter(|_| all.next().is_some()))
    }

    /// Carries out a function about keys.
    pub(super) fn call(&mut self, rights: &Rights, function: &str, arguments: &[&[u8]]) -> Reply {
        let checked = match function {
            "kv_execute" | "kv_batch" => Ok(()),
            _ => rights.own(arguments[0]),
        };
        if let Err(error) = checked {
            return Reply::Error(error);
        }
        match (function, arguments) {
            ("kv_get", [key]) => {
                self.get(key).map_or(Reply::NotFound, |value| Reply::Found(value.0))
            }
            ("kv_put", [key, value]) => {
                self.set((*key).into(), (*value).into());
                done()
            }
            ("kv_delete", [key]) => {
                self.delete(&(*key).into());
                done()
            }
            ("kv_scan", [prefix, limit]) => {
                let limit = u32::from_le_bytes((*limit).try_into().unwrap_or_default());
                let (found, _) = self.under(prefix, limit, None);
                let mut list = (found.len() as u32).to_le_bytes().to_vec();
                for bytes in found.iter().flat_map(|entry| [&entry.key, &entry.item.value]) {
                    list.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
                    list.extend_from_slice(bytes);
                }
                Reply::Found(list)
            }
            ("kv_cas", [key, expected, value]) => {
                let actual = self.get(key);
                if actual.as_deref() != expected.split_first().map(|(_, value)| value) {
                    return Reply::Conflict(actual.map(|value| value.0));
                }
                self.set((*key).into(), (*value).into());
                done()
            }
            ("kv_batch", [operations]) => parsed(operations, |operations| {
                let result = self.checked(rights, KvOperation::BatchWrite { operations });
                result.map_or_else(Reply::Error, |_| done())
            }),
            ("kv_execute", [operation]) => parsed(operation, |operation| {
                let result = self.checked(rights, operation);
                result.map_or_else(Reply::Error, |json| Reply::Found(json.to_string().into()))
            }),
            _ => Reply::Error(HostError::new(
                "CAPABILITY_UNAVAILABLE",
                format!("the host of tests has no function {function}"),
            )),
        }
    }

    fn checked(&mut self, rights: &Rights, operation: KvOperation) -> Result<Value, HostError> {
        rights.allow(operation.permission())?;
        if size(&operation) > MAX_BATCH {
            let text = format!("a batch has at most {MAX_BATCH} keys");
            return Err(HostError::new("TOO_LARGE", text));
        }
        operation.keys().into_iter().try_for_each(|key| rights.own(key))?;
        Ok(self.execute(operation))
    }

    fn execute(&mut self, operation: KvOperation) -> Value {
        let (conditions, operations) = match operation {
            KvOperation::Read { key, .. } => {
                return json!({ "item": self.keys.get(&key), "revision": self.revision });
            }
            KvOperation::BatchRead { keys } => {
                let items: Vec<_> = keys.iter().map(|key| self.keys.get(key)).collect();
                return json!({ "items": items, "revision": self.revision });
            }
            KvOperation::Scan { prefix, limit, continuation_token, .. } => {
                let (entries, next) = self.under(&prefix, limit, continuation_token);
                return json!({
                    "entries": entries,
                    "continuation_token": next,
                    "revision": self.revision,
                });
            }
            // The leases of a test never end.
            KvOperation::Write { key, value, ttl_ms, .. } => {
                self.set(key.clone(), value);
                if let Some(item) = self.keys.get_mut(&key) {
                    item.expires_at_ms = ttl_ms.map(|ttl_ms| self.now_ms + ttl_ms);
                }
                return json!({ "revision": self.revision });
            }
            KvOperation::Delete { key } => (vec![], vec![KvBatchOp::Delete { key }]),
            KvOperation::BatchWrite { operations } => (vec![], operations),
            KvOperation::Cas { key, expected, new_value } => {
                let set = KvBatchOp::Set { key: key.clone(), value: new_value };
                (vec![(key, expected)], vec![set])
            }
            KvOperation::Cad { key, expected } => {
                (vec![(key.clone(), Some(expected))], vec![KvBatchOp::Delete { key }])
            }
            KvOperation::ConditionalBatch { conditions, operations } => {
                let conditions = conditions.into_iter().map(|one| (one.key, one.expected));
                (conditions.collect(), operations)
            }
        };
        let failed = conditions.iter().position(|(key, expected)| self.get(key) != *expected);
        if failed.is_none() {
            self.apply(operations);
        }
        let actual = failed.and_then(|at| self.get(&conditions[at].0));
        json!({
            "is_success": failed.is_none(),
            "failed_condition": failed,
            "actual_value": actual,
            "revision": self.revision,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use crate::host::{
        KvBatchOp, kv_batch_write, kv_delete_key, kv_get_value, kv_scan_full, kv_write_full,
    };
    use crate::testing::TestHost;
    use crate::{AspenPlugin, HostError, Request, Response};

    struct Plugin;

    impl AspenPlugin for Plugin {
        const MANIFEST: &'static str = r#"{
            "name": "a",
            "handles": ["Ping"],
            "kv_prefixes": ["a:"],
            "permissions": { "kv_read": true, "kv_write": true }
        }"#;

        fn handle(_: Request) -> Result<Response, HostError> {
            Ok(Response::Pong)
        }
    }

    #[test]
    fn keys_expire_and_come_in_pages() {
        let host = TestHost::<Plugin>::start();
        for (key, ttl_ms) in [("a:1", None), ("a:2", Some(10)), ("a:3", None)] {
            kv_write_full(key, "v", ttl_ms, None).unwrap();
        }
        let page = kv_scan_full("a:", 2, None).unwrap();
        assert_eq!(page.entries.len(), 2);
        let next = kv_scan_full("a:", 2, page.continuation_token).unwrap();
        assert_eq!((next.entries[0].key.as_str(), next.continuation_token), (Some("a:3"), None));
        host.advance(10);
        assert_eq!(host.get("a:2"), None);
        kv_delete_key("a:3").unwrap();
        assert_eq!(kv_scan_full("a:", 0, None).unwrap().entries.len(), 1);
    }

    #[test]
    fn a_batch_with_a_key_of_others_changes_nothing() {
        let host = TestHost::<Plugin>::start();
        let set = |key: &str| KvBatchOp::Set { key: key.into(), value: "v".into() };
        let code = |result: Result<(), HostError>| result.unwrap_err().code;
        assert_eq!(code(kv_batch_write(&[set("a:1"), set("b:1")])), "KV_PREFIX_DENIED");
        assert_eq!(code(kv_batch_write(&vec![set("a:1"); 101])), "TOO_LARGE");
        assert_eq!(kv_get_value("a:1"), Ok(None));
        kv_batch_write(&[set("a:1"), set("a:2")]).unwrap();
        assert_eq!(host.get("a:2"), Some("v".into()));
    }
}
