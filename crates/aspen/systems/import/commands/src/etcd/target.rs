//! Writes imported keys to the cluster, and detects changes that the import has not made.
//!
//! Each transaction compares the revisions of its keys, so it replaces only what the import has seen. It also
//! updates a row with a checksum of all imported keys without a lease. A later import finds a client's write or
//! deletion by that row, also after a compaction.

use std::collections::{BTreeMap, HashSet};

use aspen_api::kv::{
    Compare, CompareTarget, Lifetime, NumberRange, Relation, ScanKeys, Transact,
    TransactionOperation, WriteOperation,
};
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_api::{Key, KeyRange, KeySet, KeyValueStore, LeaseId, Prefix, Revision};
use aspen_auth::rights::ProtectKeys;
use aspen_client::Client;
use aspen_command::{Exit, Failure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::limits::{MAX_WRITE_KEYS, MAX_WRITES, WRITE_BYTES};
use super::proto::Header;

const KUBERNETES: &str = "/registry/";

/// What both sides must agree on for a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Fingerprint {
    hash: [u8; 32],
    bytes: usize,
    pub(super) lease: u64,
}

/// A key of the cluster.
pub(super) struct Stored {
    pub(super) fingerprint: Fingerprint,
    pub(super) created: Revision,
    modified: Revision,
}

/// A write, or without a value a deletion.
pub(super) struct Change {
    pub(super) key: Key,
    pub(super) value: Option<(Bytes, Fingerprint)>,
}

pub(super) struct Target<'c> {
    client: &'c Client,
    prefix: Prefix,
    checksum_row: Key,
    is_protected: bool,
    pub(super) keys: BTreeMap<Key, Stored>,
}

impl Fingerprint {
    pub(super) fn new(key: &Key, value: &[u8], lease: u64) -> Self {
        let hash = blake3::Hasher::new().update(key.as_bytes()).update(value).finalize().into();
        Self { hash, bytes: value.len(), lease }
    }

    /// Its part of the checksum. Keys with a lease have none, since they expire between two imports.
    fn summand(&self) -> i64 {
        let [a, b, c, d, ..] = self.hash;
        if self.lease == 0 { u32::from_le_bytes([a, b, c, d]).into() } else { 0 }
    }
}

impl Change {
    pub(super) fn fingerprint(&self) -> Option<Fingerprint> {
        self.value.as_ref().map(|(_, fingerprint)| *fingerprint)
    }

    fn operation(&self) -> WriteOperation {
        let key = self.key.clone();
        let Some((value, fingerprint)) = self.value.clone() else {
            return WriteOperation::Delete { key };
        };
        let lifetime = match fingerprint.lease {
            0 => Lifetime::Forever {},
            id => Lifetime::Lease { lease_id: LeaseId(id) },
        };
        WriteOperation::Set { key, value, lifetime }
    }
}

fn row(name: &str, prefix: &Prefix) -> Result<Key, Failure> {
    let key = Key::new(format!("_sys:etcd-import:{name}:{prefix}"));
    key.map_err(|error| Failure::usage(format!("invalid --prefix: {error}")))
}

fn changed_here(key: Option<&Key>) -> Failure {
    let example = key.map(|key| format!(", such as {key:?}")).unwrap_or_default();
    let text = format!(
        "cannot import: clients have written or deleted keys in this cluster{example}. If they have moved \
         here, you need no further import. To import beside those keys, pass --prefix. To discard the \
         changes, run `aspen import etcd` with --force"
    );
    Failure::new(Exit::Exists, text)
}

async fn scan(
    client: &Client,
    prefix: &Prefix,
    mut visit: impl FnMut(&Key, Stored),
) -> Result<(), Failure> {
    for range in KeySet::of(vec![KeyRange::from(prefix)]).and(&KeySet::unreserved()).into_ranges() {
        let mut pages =
            client.pages(ScanKeys { limit: Some(MAX_SCAN_LIMIT), ..ScanKeys::newest(range) });
        while let Some(page) = pages.next().await {
            for entry in page?.entries {
                let item = entry.item;
                let fingerprint =
                    Fingerprint::new(&entry.key, &item.value, item.lease_id.unwrap_or_default().0);
                visit(
                    &entry.key,
                    Stored {
                        fingerprint,
                        created: item.create_revision,
                        modified: item.mod_revision,
                    },
                );
            }
        }
    }
    Ok(())
}

impl<'c> Target<'c> {
    /// Reads the keys of the cluster. Fails if an import has not left them so, unless it may `overwrite` them.
    pub(super) async fn open(
        client: &'c Client,
        prefix: Prefix,
        overwrite: bool,
    ) -> Result<Self, Failure> {
        let checksum_row = row("checksum", &prefix)?;
        // The log orders this write after those of an interrupted import.
        client
            .send(Transact::always([TransactionOperation::Read { key: checksum_row.clone() }]))
            .await?;
        let recorded = client.get(checksum_row.clone()).await?.item;
        let mut keys = BTreeMap::new();
        // Without the copy, each key would keep its whole page in memory.
        let copy = |key: &Key| Key::new(key.as_bytes().to_vec());
        scan(client, &prefix, |key, stored| keys.extend(copy(key).map(|key| (key, stored))))
            .await?;
        let checksum =
            keys.values().map(|it: &Stored| it.fingerprint.summand()).sum::<i64>().to_string();
        let (expected, last_write) =
            recorded.map_or(("0".into(), Revision(0)), |item| (item.value, item.mod_revision));
        let newer =
            keys.iter().find(|(_, stored)| stored.modified > last_write).map(|(key, _)| key);
        if overwrite {
            client.set(checksum_row.clone(), Bytes::from(checksum)).await?;
        } else if newer.is_some() || expected != checksum {
            return Err(changed_here(newer));
        }
        Ok(Self { client, prefix, checksum_row, is_protected: false, keys })
    }

    /// Notes where the keys come from. A wrong URL or an old snapshot must not replace an earlier import.
    pub(super) async fn record_source(
        &self,
        head: &Header,
        overwrite: bool,
    ) -> Result<(), Failure> {
        let row = row("source", &self.prefix)?;
        let item = self.client.get(row.clone()).await?.item;
        let earlier = item.and_then(|item| serde_json::from_slice::<(u64, u64)>(&item.value).ok());
        if let Some((id, revision)) = earlier.filter(|_| !overwrite && !self.keys.is_empty())
            && (head.revision < revision
 // A snapshot does not say which etcd it is from.
 || head.cluster_id == 0 && head.revision != revision
                || ![id, head.cluster_id].contains(&0) && id != head.cluster_id)
        {
            let text = format!(
                "cannot import: this cluster may have the keys of another etcd, or newer keys (revision {revision}; the \
                 source has {}). To replace them, run `aspen import etcd` with --force",
                head.revision
            );
            return Err(Failure::new(Exit::Exists, text));
        }
        self.client
            .set(row, Bytes::from(format!("[{},{}]", head.cluster_id, head.revision)))
            .await?;
        Ok(())
    }

    pub(super) fn fingerprint(&self, key: &Key) -> Option<Fingerprint> {
        self.keys.get(key).map(|stored| stored.fingerprint)
    }

    /// The leases that have keys.
    pub(super) fn leases(&self) -> HashSet<u64> {
        self.keys.values().map(|stored| stored.fingerprint.lease).filter(|id| *id != 0).collect()
    }

    /// Makes changes of distinct keys, in any order.
    pub(super) async fn write(&mut self, changes: &[Change]) -> Result<(), Failure> {
        let prefix: Prefix = KUBERNETES.parse().expect("it is shorter than a key");
        if !self.is_protected && changes.iter().any(|change| prefix.contains(&change.key)) {
            self.client.send(ProtectKeys { prefix, is_protected: true }).await?;
            self.is_protected = true;
        }
        let batches = self.batches(changes);
        let commits = stream::iter(&batches).map(|batch| self.commit(batch));
        let revisions: Vec<_> = commits.buffered(MAX_WRITES).try_collect().await?;
        for (batch, modified) in batches.into_iter().zip(revisions) {
            for change in batch {
                let created = self.keys.remove(&change.key).map_or(modified, |old| old.created);
                if let Some(fingerprint) = change.fingerprint() {
                    self.keys.insert(change.key.clone(), Stored { fingerprint, created, modified });
                }
            }
        }
        Ok(())
    }

    fn batches<'a>(&self, changes: &'a [Change]) -> Vec<&'a [Change]> {
        let mut keys = 0;
        let mut bytes = 0;
        let is_last = |change: &Change| {
            let both = [change.fingerprint(), self.fingerprint(&change.key)];
            keys += 1;
            bytes += both.iter().flatten().map(|it| it.bytes).sum::<usize>();
            let is_full = keys >= MAX_WRITE_KEYS || bytes >= WRITE_BYTES;
            if is_full {
                keys = 0;
                bytes = 0;
            }
            is_full
        };
        changes.split_inclusive(is_last).collect()
    }

    async fn commit(&self, batch: &[Change]) -> Result<Revision, Failure> {
        let mut transaction = Transact::always(batch.iter().map(Change::operation));
        let mut difference = 0;
        for change in batch {
            let old = self.keys.get(&change.key);
            difference += change.fingerprint().map_or(0, |new| new.summand())
                - old.map_or(0, |old| old.fingerprint.summand());
            let target = CompareTarget::ModRevision {
                revision: old.map_or(Revision(0), |old| old.modified),
            };
            transaction.compares.push(Compare {
                key: change.key.clone(),
                relation: Relation::Equal,
                target,
            });
        }
        transaction.then.push(TransactionOperation::Add {
            key: self.checksum_row.clone(),
            amount: difference.unsigned_abs(),
            is_subtraction: difference < 0,
            range: NumberRange::Signed,
        });
        let result = self.client.send(transaction).await?;
        match result.failed_compare.and_then(|index| batch.get(index as usize)) {
            None => Ok(result.revision),
            Some(change) => Err(self.explain(&change.key).await),
        }
    }

    /// Says why a key differs. After the end of a lease, another attempt can succeed.
    async fn explain(&self, key: &Key) -> Failure {
        let is_leased = self.fingerprint(key).is_some_and(|it| it.lease != 0);
        match self.client.get(key.clone()).await {
            Ok(found) if found.item.is_none() && is_leased => {
                Failure::other(format!("the lease of {key:?} has ended in this cluster"))
            }
            Ok(_) => changed_here(Some(key)),
            Err(error) => error.into(),
        }
    }

    /// Reads all keys back, and compares them with the fingerprints of the source.
    pub(super) async fn compare(&self) -> Result<(), Failure> {
        let mut expected = self.keys.iter();
        let mut different = None;
        let check = |key: &Key, found: Stored| match expected.next() {
            _ if different.is_some() => {}
            Some((next, stored)) if next == key && stored.fingerprint == found.fingerprint => {}
            next => different = Some(next.map_or(key, |(next, _)| next.min(key)).clone()),
        };
        scan(self.client, &self.prefix, check).await?;
        match different.as_ref().or(expected.next().map(|(key, _)| key)) {
            None => Ok(()),
            Some(key) => Err(self.explain(key).await),
        }
    }
}
