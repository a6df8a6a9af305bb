//! `kv_execute`: key-value operations with versions, revisions and lifetimes.

use aspen_api::KeyValueStore;
use aspen_api::kv::{
    BatchRead, Compare, Consistency as Freshness, Item, Lifetime, ReadKey, Transact,
    TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_wasm_guest_sdk::host::{
    Consistency, KvBatchReadResult, KvChangeResult, KvCondition, KvItem, KvOperation, KvReadResult,
    KvScanEntry, KvScanResult, KvWriteResult,
};
use net_wasm::Reply;

use super::kv::{data, sized};
use super::{InstanceHost, answer, fault};
use crate::limits::MAX_PLUGIN_BATCH;

fn item(item: &Item) -> KvItem {
    KvItem {
        value: data(&item.value),
        version: item.version,
        create_revision: item.create_revision.0,
        mod_revision: item.mod_revision.0,
        expires_at_ms: item.expires_at_ms.map(|time| time.0),
    }
}

fn freshness(consistency: Consistency) -> Freshness {
    match consistency {
        Consistency::Linearizable => Freshness::Linearizable,
        Consistency::Stale => Freshness::Stale,
    }
}

impl InstanceHost {
    pub(super) fn execute(&self, operation: KvOperation) -> Result<Reply, Reply> {
        let store = &self.context.site.node.store;
        match operation {
            KvOperation::Read { key, consistency } => {
                let consistency = freshness(consistency);
                let read = ReadKey { consistency, ..ReadKey::newest(self.key(&key)?) };
                let read = self.wait(store.read(read))?;
                let item = read.item.as_ref().map(item);
                let revision = read.revision.0;
                answer(&KvReadResult { item, revision })
            }
            KvOperation::Scan { prefix, limit, continuation_token, consistency } => {
                let mut scan = self.scan_of(&prefix, limit)?;
                scan.continuation_token = continuation_token.map(|token| token.0.into());
                scan.consistency = freshness(consistency);
                let page = self.wait(store.scan(scan))?;
                let entries = page.entries.iter().map(|entry| KvScanEntry {
                    key: entry.key.as_bytes().into(),
                    item: item(&entry.item),
                });
                answer(&KvScanResult {
                    entries: entries.collect(),
                    continuation_token: page.continuation_token.as_ref().map(data),
                    revision: page.revision.0,
                })
            }
            KvOperation::BatchRead { keys } => {
                if keys.len() > MAX_PLUGIN_BATCH {
                    let text = format!("a batch has at most {MAX_PLUGIN_BATCH} keys");
                    return Err(fault("TOO_LARGE", text));
                }
                let keys = keys.iter().map(|key| self.key(key)).collect::<Result<_, _>>()?;
                let consistency = Freshness::Linearizable;
                let read = BatchRead { keys, consistency, revision: None };
                let read = self.wait(store.batch_read(read))?;
                let items = read.items.iter().map(|found| found.as_ref().map(item)).collect();
                answer(&KvBatchReadResult { items, revision: read.revision.0 })
            }
            KvOperation::Write { key, value, ttl_ms, lease_id } => {
                let lifetime = match (lease_id, ttl_ms) {
                    (Some(lease), _) => Lifetime::Lease { lease_id: self.lease(lease)? },
                    (None, Some(ttl_ms)) => Lifetime::Ttl { ttl_ms },
                    (None, None) => Lifetime::Forever {},
                };
                let key = self.key(&key)?;
                let value = sized(value.0.into())?;
                let revision = self.write(vec![WriteOperation::Set { key, value, lifetime }])?.0;
                answer(&KvWriteResult { revision })
            }
            KvOperation::Delete { key } => {
                let delete = WriteOperation::Delete { key: self.key(&key)? };
                answer(&KvWriteResult { revision: self.write(vec![delete])?.0 })
            }
            KvOperation::BatchWrite { operations } => {
                answer(&KvWriteResult { revision: self.write(self.batch(operations)?)?.0 })
            }
            KvOperation::Cas { key, expected, new_value } => {
                let set = self.set(&key, new_value.0.into())?;
                self.change(&[KvCondition { key, expected }], vec![set])
            }
            KvOperation::Cad { key, expected } => {
                let delete = WriteOperation::Delete { key: self.key(&key)? };
                self.change(&[KvCondition { key, expected: Some(expected) }], vec![delete])
            }
            KvOperation::ConditionalBatch { conditions, operations } => {
                self.change(&conditions, self.batch(operations)?)
            }
        }
    }

    /// Makes changes if all conditions hold; otherwise tells what the key of the first one has that does not.
    fn change(
        &self,
        conditions: &[KvCondition],
        operations: Vec<WriteOperation>,
    ) -> Result<Reply, Reply> {
        if conditions.len() > MAX_PLUGIN_BATCH {
            let text = format!("a batch has at most {MAX_PLUGIN_BATCH} conditions");
            return Err(fault("TOO_LARGE", text));
        }
        let compare = |condition: &KvCondition| {
            let expected = condition.expected.clone().map(|value| value.0.into());
            Ok(Compare::value(self.key(&condition.key)?, expected))
        };
        let compares = conditions.iter().map(compare).collect::<Result<Vec<_>, Reply>>()?;
        let read = |compare: &Compare| TransactionOperation::Read { key: compare.key.clone() };
        let otherwise = compares.iter().map(read).collect();
        let then = operations.into_iter().map(Into::into).collect();
        let transaction = Transact { compares, then, otherwise };
        let result = self.wait(self.context.site.node.store.transact(transaction))?;
        let actual = result.failed_compare.and_then(|at| result.outcomes.get(at as usize));
        let actual_value = match actual {
            Some(TransactionOutcome::Read { item }) => item.as_ref().map(|item| data(&item.value)),
            _ => None,
        };
        answer(&KvChangeResult {
            is_success: result.is_success(),
            failed_condition: result.failed_compare,
            actual_value,
            revision: result.revision.0,
        })
    }
}
