//! Functions about keys. Every key is checked against the plugin's prefixes here, and nowhere else.

use aspen_api::kv::{Lifetime, ScanKeys, Transact, WriteOperation};
use aspen_api::limits::{MAX_KEY_BYTES, MAX_SCAN_LIMIT, MAX_VALUE_BYTES};
use aspen_api::{Key, KeyValueStore, Prefix, Revision};
use aspen_wasm_guest_sdk::Data;
use aspen_wasm_guest_sdk::host::{KvBatchOp, KvOperation};
use bytes::Bytes;
use net_wasm::Reply;
use net_wasm::limits::MAX_WASM_DATA_BYTES;

use super::{InstanceHost, done, fault, json, u32_of};
use crate::limits::MAX_PLUGIN_BATCH;

impl InstanceHost {
    pub(super) fn about_keys(&self, function: &str, arguments: &[Bytes]) -> Result<Reply, Reply> {
        let store = &self.context.site.node.store;
        match (function, arguments) {
            ("kv_get", [key]) => {
                let item = self.wait(store.get(self.key(key)?))?.item;
                Ok(item.map_or(Reply::NotFound, |item| Reply::Found(item.value)))
            }
            ("kv_put", [key, value]) => {
                self.write(vec![self.set(key, value.clone())?])?;
                Ok(done())
            }
            ("kv_delete", [key]) => {
                self.write(vec![WriteOperation::Delete { key: self.key(key)? }])?;
                Ok(done())
            }
            ("kv_scan", [prefix, limit]) => self.scan(prefix, u32_of(limit)?),
            ("kv_cas", [key, expected, value]) => {
                let expected = match expected.split_first() {
                    None => None,
                    Some((1, _)) => Some(expected.slice(1..)),
                    Some(_) => return Err(fault("ABI_MISMATCH", "no expected value")),
                };
                let key = self.key(key)?;
                let value = sized(value.clone())?;
                let swap = store.compare_and_swap(key, expected, value, Lifetime::Forever {});
                let result = self.wait(swap)?;
                if !result.is_success {
                    return Ok(Reply::Conflict(result.actual_value));
                }
                Ok(done())
            }
            ("kv_batch", [operations]) => {
                self.write(self.batch(json(operations)?)?)?;
                Ok(done())
            }
            ("kv_execute", [operation]) => {
                let operation: KvOperation = json(operation)?;
                self.allow(operation.permission())?;
                self.execute(operation)
            }
            _ => Err(Reply::unknown(function)),
        }
    }

    /// A key, if it is one of the plugin's own.
    pub(super) fn key(&self, key: &[u8]) -> Result<Key, Reply> {
        self.own(key)?;
        Key::new(key.to_vec()).map_err(|error| fault("INVALID_REQUEST", error.to_string()))
    }

    pub(super) fn own(&self, key: &[u8]) -> Result<(), Reply> {
        let prefixes = &self.context.rights.kv_prefixes;
        if prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes())) {
            return Ok(());
        }
        let own: Vec<_> = prefixes.iter().map(String::as_str).collect();
        let shown = &key[..key.len().min(MAX_KEY_BYTES)];
        let key = String::from_utf8_lossy(shown);
        let own = own.join(", ");
        let text = format!("the key {key:?} is not under the plugin's prefixes: {own}");
        Err(self.refuse(&self.context.counts.prefix_denied, "KV_PREFIX_DENIED", text))
    }

    pub(super) fn set(&self, key: &[u8], value: Bytes) -> Result<WriteOperation, Reply> {
        Ok(WriteOperation::set(self.key(key)?, sized(value)?))
    }

    /// The changes of a batch, all of them checked.
    pub(super) fn batch(&self, operations: Vec<KvBatchOp>) -> Result<Vec<WriteOperation>, Reply> {
        if operations.len() > MAX_PLUGIN_BATCH {
            let text = format!("a batch has at most {MAX_PLUGIN_BATCH} changes");
            return Err(fault("TOO_LARGE", text));
        }
        let checked = operations.into_iter().map(|operation| match operation {
            KvBatchOp::Set { key, value } => self.set(&key, value.0.into()),
            KvBatchOp::Delete { key } => Ok(WriteOperation::Delete { key: self.key(&key)? }),
        });
        checked.collect()
    }

    pub(super) fn write(&self, operations: Vec<WriteOperation>) -> Result<Revision, Reply> {
        let transaction = Transact::always(operations);
        Ok(self.wait(self.context.site.node.store.transact(transaction))?.revision)
    }

    fn scan(&self, prefix: &[u8], limit: u32) -> Result<Reply, Reply> {
        let mut scan = self.scan_of(prefix, limit)?;
        let wanted = scan.limit.unwrap_or(0) as usize;
        let mut count = 0;
        let mut list = vec![0; 4];
        loop {
            let page = self.wait(self.context.site.node.store.scan(scan.clone()))?;
            for entry in &page.entries {
                for bytes in [entry.key.as_bytes(), &entry.item.value] {
                    list.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
                    list.extend_from_slice(bytes);
                }
            }
            if list.len() > MAX_WASM_DATA_BYTES {
                let text = "the keys and values are larger than 16 MiB; read fewer at once";
                return Err(fault("RESULT_TOO_LARGE", text));
            }
            count += page.entries.len();
            // A page may end early by its bytes.
            if page.continuation_token.is_none() || count >= wanted {
                break;
            }
            scan.limit = Some((wanted - count) as u32);
            (scan.revision, scan.continuation_token) =
                (Some(page.revision), page.continuation_token);
        }
        list[..4].copy_from_slice(&(count as u32).to_le_bytes());
        Ok(Reply::Found(list.into()))
    }

    pub(super) fn scan_of(&self, prefix: &[u8], limit: u32) -> Result<ScanKeys, Reply> {
        self.own(prefix)?;
        let limit = if limit == 0 { 1_000 } else { limit.min(MAX_SCAN_LIMIT) };
        let prefix = Prefix::new(prefix.to_vec());
        let prefix = prefix.map_err(|error| fault("INVALID_REQUEST", error.to_string()))?;
        Ok(ScanKeys { limit: Some(limit), ..ScanKeys::newest(prefix) })
    }
}

pub(super) fn sized(value: Bytes) -> Result<Bytes, Reply> {
    if value.len() <= MAX_VALUE_BYTES {
        Ok(value)
    } else {
        let text = format!("a value has at most {MAX_VALUE_BYTES} bytes; store a blob instead");
        Err(fault("TOO_LARGE", text))
    }
}

pub(super) fn data(value: &Bytes) -> Data {
    value[..].into()
}
