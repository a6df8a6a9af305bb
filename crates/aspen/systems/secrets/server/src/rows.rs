//! Tables whose values are sealed: JSON, encrypted and bound to the key of its row.
//!
//! Invariants: a value reaches the store only as a [`Ciphertext`]; keys are readable there. All keys begin with
//! `__secrets:`, for which the store keeps no old values, so a deleted value is in no later backup. The first
//! part of each key of an engine is the id of its mount.

use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use aspen_api::codec::Wire;
use aspen_api::kv::{Consistency, Lifetime, ScanKeys};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Lineage, Prefix, Revision};
use aspen_table::{AnyStore, AnyTable, Only, RowKey, Scan, Table, Transactor, Txn};
use bytes::Bytes;
use net_types::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::Failure;
use crate::cipher::Cipher;
use crate::failure::{internal, invalid};
use crate::guard::WriteGuard;
use crate::keyring::{Keyring, SEAL};
use crate::limits::MAX_ROW_BYTES;

/// Each change compares the revisions that it has read, so a read need not ask a quorum.
pub(crate) const READS: Consistency = Consistency::Lease;

/// A `V` as the store has it.
pub(crate) struct Ciphertext<V> {
    sealed: Bytes,
    /// A plain copy of a credential's lineage, so that the revocation of a key finds the row.
    pub(crate) lineage: Lineage,
    of: PhantomData<fn() -> V>,
}

/// A table with sealed values. Read and write it through [`Rows`].
pub(crate) type SealedTable<K, V> = Table<K, Ciphertext<V>>;

/// The tables of an engine, or of the system.
pub(crate) type Tables = &'static [&'static dyn AnyTable];

/// The id of a mount, and a name in the mount.
pub(crate) type Name = (String, String);

/// Declares a table with sealed values.
pub(crate) const fn sealed<K, V>(name: &'static str, pattern: &'static str) -> SealedTable<K, V> {
    Table::with_codec(
        name,
        pattern,
        |value| Ok(value.sealed.clone()),
        |sealed| Ok(Ciphertext { sealed, lineage: Lineage::default(), of: PhantomData }),
    )
}

/// Like [`sealed`], for credentials. Write them with [`SealedTxn::set_credential`].
pub(crate) const fn sealed_with_lineage<K, V>(
    name: &'static str,
    pattern: &'static str,
) -> SealedTable<K, V> {
    let encode = |value: &Ciphertext<V>| {
        value.lineage.check().map_err(|error| error.to_string())?;
        Ok([value.lineage.to_bytes(), value.sealed.clone()].concat().into())
    };
    let decode = |bytes: Bytes| {
        let lineage = Lineage::from_newer(bytes.clone()).map_err(|error| error.to_string())?;
        let sealed = bytes.slice(lineage.to_bytes().len()..);
        Ok(Ciphertext { sealed, lineage, of: PhantomData })
    };
    Table::with_codec(name, pattern, encode, decode)
}

/// A [`Lineage`] in JSON, as the hexadecimal digits of its record.
pub(crate) mod lineage_json {
    use aspen_api::Lineage;
    use aspen_api::codec::Wire;
    use data_encoding::HEXLOWER;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(lineage: &Lineage, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&HEXLOWER.encode(&lineage.to_bytes()))
    }

    pub(crate) fn deserialize<'d, D: Deserializer<'d>>(from: D) -> Result<Lineage, D::Error> {
        let bytes = HEXLOWER.decode(String::deserialize(from)?.as_bytes());
        Lineage::from_bytes(bytes.map_err(D::Error::custom)?.into()).map_err(D::Error::custom)
    }
}

impl<V: Serialize> Ciphertext<V> {
    fn seal(cipher: &Cipher, key: &Key, value: &V) -> Result<Self, Failure> {
        let json = serde_json::to_vec(value).map(Zeroizing::new);
        let json = json.map_err(|_| internal("a row cannot be encoded"))?;
        if json.len() > MAX_ROW_BYTES {
            return Err(invalid(format!("more than {MAX_ROW_BYTES} bytes")));
        }
        let sealed = cipher.seal(key.as_bytes(), &json);
        let sealed = sealed.ok_or_else(|| internal("the value cannot be sealed"))?.into();
        Ok(Self { sealed, lineage: Lineage::default(), of: PhantomData })
    }
}

impl<V: DeserializeOwned> Ciphertext<V> {
    fn open(self, cipher: &Cipher, key: &Key) -> Result<V, Failure> {
        if cipher.age_of(&self.sealed).is_gt() {
            return Err(Failure {
                status: 503,
                text: "this node lacks the newest key of the secrets; try again".to_owned(),
            });
        }
        let json = cipher.open(key.as_bytes(), &self.sealed);
        let json = json.ok_or_else(|| internal("a stored row is damaged"))?;
        // The error of the parser may quote the value.
        serde_json::from_slice(&json).map_err(|_| internal("a stored row cannot be read"))
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let status = match error.code {
            ErrorCode::InternalError | ErrorCode::Timeout => 500,
            ErrorCode::TooLarge | ErrorCode::InvalidRequest => 400,
            ErrorCode::QuotaExceeded => 507,
            _ => 503,
        };
        Self { status, text: error.message }
    }
}

/// The store, with the key that opens its rows.
#[derive(Clone)]
pub(crate) struct Rows {
    store: AnyStore,
    /// With the revision of the keyring that it comes from, if the store has one.
    cipher: Arc<Mutex<(Arc<Cipher>, Option<Revision>)>>,
    /// Checks each change, if these are the rows of a call.
    guard: Option<Arc<dyn WriteGuard>>,
    /// The id of the mount, if these are the rows of an engine.
    pub(crate) mount: String,
}

impl Rows {
    pub(crate) fn new(store: AnyStore, cipher: Cipher) -> Self {
        let cipher = Arc::new(Mutex::new((Arc::new(cipher), None)));
        Self { store, cipher, guard: None, mount: String::new() }
    }

    /// Has all clones use the keyring of a revision. Their writes commit only while the store has that keyring,
    /// so no row gets an old key after its replacement.
    pub(crate) fn use_keyring(&self, keyring: &Keyring, revision: Revision) {
        *lock(&self.cipher) = (Arc::new(keyring.cipher()), Some(revision));
    }

    fn cipher(&self) -> Arc<Cipher> {
        lock(&self.cipher).0.clone()
    }

    /// The same rows for one call.
    pub(crate) fn behind(&self, guard: Arc<dyn WriteGuard>) -> Self {
        Self { guard: Some(guard), ..self.clone() }
    }

    /// The same rows without the audit log, for state that any unauthenticated client can change.
    pub(crate) fn unguarded(&self) -> Self {
        Self { guard: None, ..self.clone() }
    }

    /// The same rows for the engine of a mount.
    pub(crate) fn of_mount(&self, id: &str) -> Self {
        Self { mount: id.to_owned(), ..self.clone() }
    }

    /// The key of a name in this mount.
    pub(crate) fn name(&self, name: &str) -> Name {
        (self.mount.clone(), name.to_owned())
    }

    pub(crate) async fn get<K: RowKey, V: DeserializeOwned>(
        &self,
        table: &SealedTable<K, V>,
        key: &K,
    ) -> Result<Option<V>, Failure> {
        let row = table.get_with(&self.store, key, READS).await?;
        row.map(|row| row.value.open(&self.cipher(), &table.key(key)?)).transpose()
    }

    /// Reads a row of a backup. The keyring has the keys of all backups of this cluster.
    pub(crate) async fn get_saved<K: RowKey, V: DeserializeOwned>(
        &self,
        undo: &aspen_part::Undo,
        table: &SealedTable<K, V>,
        key: &K,
    ) -> Result<Option<V>, Failure> {
        let Some(sealed) = undo.get(table, key).await? else { return Ok(None) };
        sealed.open(&self.cipher(), &table.key(key)?).map(Some).map_err(|_| {
            invalid("the keys of this cluster do not open the secrets of the backup. Restore it as a second cluster")
        })
    }

    pub(crate) async fn contains<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        key: &K,
    ) -> Result<bool, Failure> {
        Ok(table.get_with(&self.store, key, READS).await?.is_some())
    }

    /// Whether the revocation of a key has ended a credential. The node's own copy will do: the revocation also
    /// deletes the row of the credential, which was read with [`READS`].
    pub(crate) async fn has_ended(&self, lineage: &Lineage) -> Result<bool, Failure> {
        Ok(aspen_auth::has_ended(lineage, &self.store, Consistency::Stale).await?)
    }

    /// Reads up to `most` keys.
    pub(crate) async fn keys<K: RowKey, V>(
        &self,
        scan: Scan<K, V>,
        most: usize,
    ) -> Result<Vec<K>, Failure> {
        Ok(scan.consistency(READS).keys(&self.store, most).await?)
    }

    fn transactor(&self) -> Transactor {
        Transactor::new(self.store.clone()).consistency(READS)
    }

    /// A transaction for reads. Calls make their changes with [`Rows::update`], which asks the guard.
    pub(crate) fn begin(&self) -> SealedTxn {
        SealedTxn { txn: self.transactor().begin(), cipher: self.cipher() }
    }

    async fn check_write(&self) -> Result<(), Failure> {
        let Some(guard) = &self.guard else { return Ok(()) };
        guard.check_write().await
    }

    /// Runs `body` and commits its writes, and repeats both after a conflict.
    pub(crate) async fn update<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        mut body: impl FnMut(SealedTxn) -> F,
    ) -> Result<T, Failure> {
        let attempt = |txn: Txn| {
            let (cipher, keyring) = lock(&self.cipher).clone();
            let result = body(SealedTxn { txn: txn.clone(), cipher });
            async move {
                let result = result.await?;
                if txn.has_writes() {
                    keyring.into_iter().for_each(|revision| txn.expect(&SEAL, &Only, revision));
                    self.check_write().await?;
                }
                Ok(result)
            }
        };
        self.transactor().run(attempt).await
    }

    /// Changes one row, which has its default value if it is absent.
    pub(crate) async fn edit<K: RowKey, V: Default + Serialize + DeserializeOwned, T>(
        &self,
        table: &SealedTable<K, V>,
        key: &K,
        change: impl Fn(&mut V) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let change = &change;
        self.update(|txn| async move {
            let mut value = txn.get(table, key).await?.unwrap_or_default();
            let result = change(&mut value)?;
            txn.set(table, key, &value).map(|()| result)
        })
        .await
    }

    /// Deletes a row, whether or not it exists.
    pub(crate) async fn delete<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        key: &K,
    ) -> Result<(), Failure> {
        self.check_write().await?;
        Ok(self.store.write(vec![table.delete(key)?]).await.map(drop)?)
    }

    /// Deletes rows, however many.
    pub(crate) async fn clear<K: RowKey, V>(&self, scan: Scan<K, V>) -> Result<(), Failure> {
        self.check_write().await?;
        Ok(scan.clear(&self.store).await.map(drop)?)
    }

    /// The keys of this mount in a table. All ids of mounts have the same length.
    fn range_in(&self, table: &dyn AnyTable) -> Result<KeyRange, Failure> {
        let prefix = Prefix::new([table.prefix(), &self.mount].concat());
        prefix.map(KeyRange::from).map_err(|_| internal("the id of a mount is damaged"))
    }

    /// Whether this mount has no row in the tables of its engine.
    pub(crate) async fn is_empty(&self, tables: Tables) -> Result<bool, Failure> {
        for table in tables {
            let all = ScanKeys { is_keys_only: true, ..ScanKeys::newest(self.range_in(*table)?) };
            let first = self.store.scan(ScanKeys { limit: Some(1), consistency: READS, ..all });
            if !first.await?.entries.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Deletes the rows of this mount in the tables of an engine.
    pub(crate) async fn clear_mount(&self, tables: Tables) -> Result<(), Failure> {
        self.check_write().await?;
        for table in tables {
            self.store.delete_all(self.range_in(*table)?).await?;
        }
        Ok(())
    }
}

/// A [`Txn`] that decrypts the values that it reads, and seals the values that it writes.
pub(crate) struct SealedTxn {
    txn: Txn,
    cipher: Arc<Cipher>,
}

impl Deref for SealedTxn {
    type Target = Txn;

    fn deref(&self) -> &Txn {
        &self.txn
    }
}

impl SealedTxn {
    pub(crate) async fn get<K: RowKey, V: DeserializeOwned>(
        &self,
        table: &SealedTable<K, V>,
        key: &K,
    ) -> Result<Option<V>, Failure> {
        let value = self.txn.get(table, key).await?;
        value.map(|value| value.open(&self.cipher, &table.key(key)?)).transpose()
    }

    pub(crate) fn set<K: RowKey, V: Serialize>(
        &self,
        table: &SealedTable<K, V>,
        key: &K,
        value: &V,
    ) -> Result<(), Failure> {
        self.set_credential(table, key, (value, &Lineage::default()), None)
    }

    /// Sets a row that ends after so many seconds.
    pub(crate) fn set_expiring<K: RowKey, V: Serialize>(
        &self,
        table: &SealedTable<K, V>,
        key: &K,
        value: &V,
        seconds: u64,
    ) -> Result<(), Failure> {
        self.set_credential(table, key, (value, &Lineage::default()), Some(seconds))
    }

    /// Sets a row of [`sealed_with_lineage`], which ends after so many seconds, or never.
    pub(crate) fn set_credential<K: RowKey, V: Serialize>(
        &self,
        table: &SealedTable<K, V>,
        key: &K,
        (value, lineage): (&V, &Lineage),
        seconds: Option<u64>,
    ) -> Result<(), Failure> {
        let ttl = |seconds: u64| Lifetime::Ttl { ttl_ms: seconds.max(1).saturating_mul(1_000) };
        let value = Ciphertext::seal(&self.cipher, &table.key(key)?, value)?;
        let value = Ciphertext { lineage: lineage.clone(), ..value };
        self.txn.set_with_lifetime(table, key, &value, seconds.map_or(Lifetime::Forever {}, ttl));
        Ok(())
    }

    /// Commits only if a row is absent, without reading it. For keys that were drawn at random.
    pub(crate) fn expect_absent<K: RowKey, V>(&self, table: &Table<K, V>, key: &K) {
        self.txn.expect(table, key, Revision(0));
    }
}
