//! Replaces the seal key and the key of rows, and seals all rows again.
//!
//! Invariants: the store uses a new seal key only after most key files have it; a row that is sealed again
//! keeps its value and its end.

use aspen_api::codec::Wire;
use aspen_api::kv::{
    Compare, CompareTarget, KeyValue, Lifetime, Relation, ScanKeys, WriteOperation,
};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage, LogTime, Prefix};
use aspen_secrets::{ResealedRows, RotatedKeys};
use aspen_table::{AnyStore, Only, Transactor};
use bytes::Bytes;
use futures_util::future::try_join_all;
use net_types::NodeId;

use crate::cipher::{Cipher, SecretKey};
use crate::keyring::SEAL;
use crate::limits::MAX_KEY_GENERATIONS;
use crate::members::MeshMembers;
use crate::system::TABLES;
use crate::unsealer::{Unsealed, Unsealer};

/// Rows that one request seals again.
const PAGE: u32 = 200;

fn refused(why: &str) -> ApiError {
    ApiError::new(ErrorCode::Conflict, format!("no key was replaced: {why}"))
}

impl Unsealer {
    /// Adds a key that is about to be used to the node's file. `false` if the node has no file.
    pub(crate) fn keep_next(&self, unsealed: &Unsealed, next: SecretKey) -> Result<bool, ApiError> {
        let Some(file) = &self.file else { return Ok(false) };
        match file.keep(&[unsealed.keyring().0.seal_keys(), vec![next]].concat()) {
            Ok(true) => Ok(true),
            Ok(false) => {
                Err(refused(&format!("{} belongs to another cluster", file.path().display())))
            }
            Err(error) => Err(refused(&error.to_string())),
        }
    }

    /// A key that most files have, and the members with these files.
    async fn new_seal_key(
        &self,
        unsealed: &Unsealed,
        members: &MeshMembers,
    ) -> Result<(SecretKey, Vec<NodeId>), ApiError> {
        let key = SecretKey::random();
        let mut answers =
            vec![(members.mesh.node_id(), Some(self.keep_next(unsealed, key.clone())?))];
        answers.extend(members.spread(&key).await);
        let who =
            |answer| Vec::from_iter(answers.iter().filter(|it| it.1 == answer).map(|it| it.0));
        let stored = who(Some(true));
        let failed = who(None);
        if stored.len() > failed.len() {
            return Ok((key, stored));
        }
        let advice = match Vec::from_iter(failed.iter().map(NodeId::to_string)).join(", ") {
            failed if failed.is_empty() => "no member has a --seal-key-file".to_owned(),
            failed => format!(
                "these have not: {failed}. Start them, and let them write their --seal-key-file"
            ),
        };
        Err(refused(&format!("most members must store the new seal key, and {advice}")))
    }

    pub(crate) async fn rotate(
        &self,
        unsealed: &Unsealed,
        members: &MeshMembers,
        keeps_seal_key: bool,
    ) -> Result<RotatedKeys, ApiError> {
        self.refresh(unsealed).await.map_err(|why| refused(&why.text))?;
        let (old, revision) = unsealed.keyring();
        if old.generation() >= MAX_KEY_GENERATIONS {
            return Err(refused(&format!(
                "the secrets have had {MAX_KEY_GENERATIONS} keys, and can have no more"
            )));
        }
        let (seal_key, stored_by) = if keeps_seal_key {
            (old.seal_key.clone(), Vec::new())
        } else {
            self.new_seal_key(unsealed, members).await?
        };
        let new = old.replaced(seal_key);
        let txn = Transactor::new(self.store.clone()).begin();
        txn.expect(&SEAL, &Only, revision);
        txn.set(&SEAL, &Only, &new.sealed().ok_or_else(|| refused("the keys cannot be sealed"))?);
        if !txn.commit().await? {
            return Err(refused("another replacement was faster"));
        }
        // Members without a file ask for the key at once.
        unsealed.set_keyring(new.clone(), txn.revision().unwrap_or(revision));
        Ok(RotatedKeys { generation: new.generation() as u32, stored_by })
    }

    /// Seals a page of rows with the newest key.
    pub(crate) async fn reseal(
        &self,
        unsealed: &Unsealed,
        (after, now): (Option<Bytes>, LogTime),
    ) -> Result<ResealedRows, ApiError> {
        let unavailable = |text| ApiError::new(ErrorCode::ServiceUnavailable, text);
        self.refresh(unsealed).await.map_err(|why| unavailable(why.text))?;
        let all = Prefix::new("__secrets:").expect("shorter than a key");
        let scan =
            ScanKeys { limit: Some(PAGE), continuation_token: after, ..ScanKeys::newest(all) };
        let page = self.store.scan(scan).await?;
        let cipher = unsealed.keyring().0.cipher();
        let rows = page.entries.into_iter().filter(|row| SEAL.parse(&row.key).is_none());
        let done = try_join_all(rows.map(|row| reseal_row(&self.store, &cipher, row, now))).await?;
        let count = |outcome| done.iter().filter(|it| **it == outcome).count() as u32;
        Ok(ResealedRows {
            count: count(Some(true)),
            damaged_count: count(None),
            next: page.continuation_token,
        })
    }
}

/// Whether the row was sealed again; `None` if it is damaged. A row that changes meanwhile gets the newest key.
async fn reseal_row(
    store: &AnyStore,
    cipher: &Cipher,
    KeyValue { key, item }: KeyValue,
    now: LogTime,
) -> Result<Option<bool>, ApiError> {
    let mut credentials = TABLES.iter().filter(|table| table.credential_kind().is_some());
    let start = if credentials.any(|table| key.as_bytes().starts_with(table.prefix().as_bytes())) {
        Lineage::from_newer(item.value.clone()).map_or(0, |it| it.to_bytes().len())
    } else {
        0
    };
    let (lineage, sealed) = item.value.split_at(start);
    if cipher.age_of(sealed).is_ge() {
        return Ok(Some(false));
    }
    let value =
        cipher.open(key.as_bytes(), sealed).and_then(|plain| cipher.seal(key.as_bytes(), &plain));
    let Some(value) = value.map(|sealed| [lineage, &sealed].concat().into()) else {
        return Ok(None);
    };
    let ttl = |end: LogTime| Lifetime::Ttl { ttl_ms: end.0.saturating_sub(now.0).max(1) };
    let txn = Transactor::new(store.clone()).begin();
    let lifetime = item.expires_at_ms.map_or(Lifetime::Forever {}, ttl);
    let target = CompareTarget::ModRevision { revision: item.mod_revision };
    txn.require(Compare { key: key.clone(), relation: Relation::Equal, target });
    txn.write(Ok(WriteOperation::Set { key, value, lifetime }));
    txn.commit().await.map(Some)
}
