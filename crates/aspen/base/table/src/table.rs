//! [`Table`]: declares a table, and reads and writes single rows.

use std::collections::BTreeSet;

use aspen_api::codec::Wire;
use aspen_api::kv::{BatchRead, Consistency, Item, KeyValue, ReadKey, WriteOperation};
use aspen_api::service::Caller;
use aspen_api::{
    ApiError, ClusterTime, ErrorCode, Key, KeyRange, KeyValueStore, LeaseId, Level, Lineage,
    LogTime, RESERVED_PREFIXES, Revision, Scope,
};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::column::{Column, NameOf, Readers};
use crate::key::{Pattern, RowKey};
use crate::limits::MAX_TABLES;
use crate::migration::{Codec, Migration, unmarked};
use crate::requests::{Cell, TableInfo};
use crate::scan::Scan;

/// The hash that names a blob.
pub type Digest = [u8; 32];

/// Finds the blobs that a value needs.
type BlobsOf<V> = fn(&V) -> Vec<Digest>;

/// Finds the ids that a row has a name for, each with that name.
type AliasesOf<K, V> = fn(K, V) -> Vec<(String, String)>;

/// Finds the name and the lineage of a credential.
type CredentialOf<K, V> = fn(K, V) -> (String, Lineage);

/// The rows of one kind: their keys `K`, their values `V`, and how both are stored. Declare it as a constant.
pub struct Table<K: 'static, V: 'static> {
    name: &'static str,
    pub(crate) pattern: Pattern,
    pub(crate) codec: Codec<V>,
    blobs: Option<(&'static str, BlobsOf<V>)>,
    kind: Option<&'static str>,
    union: Option<&'static str>,
    key_columns: usize,
    part_of: Option<(&'static str, PartRole)>,
    named_by: Option<fn(K) -> String>,
    aliases: Option<AliasesOf<K, V>>,
    credentials: Option<(&'static str, CredentialOf<K, V>)>,
    outlasts_owner: bool,
    columns: &'static [Column<K, V>],
    readers: Readers<K, V>,
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for Table<K, V> {}

/// What a table is to the things of a kind. See [`Table::part_of`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartRole {
    /// It has one row for each thing, with the [aliases](Table::aliases) of its ids.
    Root,
    /// It has the contents.
    Contents,
    /// A row says that the contents are being deleted. No restore begins meanwhile.
    Removal,
}

/// A row as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<K, V> {
    /// Its key.
    pub key: K,
    /// Its value.
    pub value: V,
    /// The revision that wrote it.
    pub revision: Revision,
    /// The revision that created it.
    pub created: Revision,
    /// When it ends, if it has a time to live.
    pub expires_at: Option<LogTime>,
    /// The lease that it ends with.
    pub lease: Option<LeaseId>,
    /// Bytes of its value in the store.
    pub bytes: usize,
}

impl<K, V: Wire> Table<K, V> {
    /// A table whose values have the encoding of requests. `pattern` is the key, with `{}` for each part of
    /// `K`. It must begin with a reserved prefix, usually `_sys:`.
    pub const fn new(name: &'static str, pattern: &'static str) -> Self {
        let encode = |value: &V| match value.check() {
            Ok(()) => unmarked(value.to_bytes()),
            Err(error) => Err(error.to_string()),
        };
        let decode = |bytes| V::from_newer(bytes).map_err(|error| error.to_string());
        Self::with_codec(name, pattern, encode, decode)
    }
}

impl<K, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Like [`Table::new`], for values in JSON.
    pub const fn json(name: &'static str, pattern: &'static str) -> Self {
        let encode =
            |value: &V| serde_json::to_vec(value).map(Bytes::from).map_err(|e| e.to_string());
        let decode = |bytes: Bytes| serde_json::from_slice(&bytes).map_err(|e| e.to_string());
        Self::with_codec(name, pattern, encode, decode)
    }
}

impl<K> Table<K, Bytes> {
    /// Like [`Table::new`], for values that are stored as they are.
    pub const fn raw(name: &'static str, pattern: &'static str) -> Self {
        Self::with_codec(name, pattern, |bytes| Ok(bytes.clone()), Ok)
    }
}

impl<K, V> Table<K, V> {
    /// Like [`Table::new`], for values with an encoding of their own.
    pub const fn with_codec(
        name: &'static str,
        pattern: &'static str,
        encode: fn(&V) -> Result<Bytes, String>,
        decode: fn(Bytes) -> Result<V, String>,
    ) -> Self {
        let pattern = Pattern(pattern);
        let readers = Readers::ADMINISTRATORS;
        Self {
            name,
            pattern,
            codec: Codec { encode, decode, older: None },
            blobs: None,
            kind: None,
            union: None,
            key_columns: 0,
            part_of: None,
            named_by: None,
            aliases: None,
            credentials: None,
            outlasts_owner: false,
            columns: &[],
            readers,
        }
    }

    /// Declares that earlier versions stored another type. The table reads both, and writes the new one once
    /// the upgrade is finished. The keys stay.
    ///
    /// Write such rows only through `Site::store`, and compare their revisions, not their bytes. Raw rows may
    /// begin with any bytes, so they cannot be migrated: declare a second table.
    #[must_use]
    pub const fn migrated<Old>(self, migration: &'static Migration<K, Old, V>) -> Self {
        Self { codec: Codec { older: Some(migration), ..self.codec }, ..self }
    }

    /// Declares all that readers see of a row. A table without columns cannot be read. Never show a secret,
    /// its salt or its hash, or data that needs another right than the table's.
    ///
    /// Closures need the types of the table: write `Table::<K, V>::new(..)`.
    #[must_use]
    pub const fn columns(self, columns: &'static [Column<K, V>]) -> Self {
        Self { columns, ..self }
    }

    /// Declares that the first `count` columns are the first parts of the key, byte for byte. SQL then reads
    /// only the range that a condition on them allows.
    #[must_use]
    pub const fn key_columns(self, count: usize) -> Self {
        Self { key_columns: count, ..self }
    }

    /// Adds the rows to an SQL table that several tables with the same columns form together, such as `jobs`.
    #[must_use]
    pub const fn in_union(self, name: &'static str) -> Self {
        Self { union: Some(name), ..self }
    }

    /// Opens each row to the callers who may read its name in a scope. Otherwise only administrators read the
    /// table. The system's own requests must show these callers the same rows and columns.
    #[must_use]
    pub const fn readers(self, scope: Scope, name: NameOf<K, V>) -> Self {
        Self { readers: Readers { named: Some((scope, name)), ..self.readers }, ..self }
    }

    /// A further condition for [`Table::readers`], such as the team that owns a row. Administrators are exempt.
    #[must_use]
    pub const fn only_if(self, only_if: fn(&Caller, &K, &V) -> bool) -> Self {
        Self { readers: Readers { only_if, ..self.readers }, ..self }
    }

    /// Declares the blobs that a row needs. The cluster keeps them under `name` while the row exists, and
    /// releases the other blobs with that name. Store them with `aspen_blobs::RowBlobs`, which holds them until
    /// their rows are written.
    #[must_use]
    pub const fn blobs(self, name: &'static str, of: BlobsOf<V>) -> Self {
        Self { blobs: Some((name, of)), ..self }
    }

    /// Says what users lose with the blob of a row, such as an `object`. Health names that thing by the parts
    /// of the row's key, or by the [alias](Self::aliases) of the first part.
    #[must_use]
    pub const fn known_as(self, kind: &'static str) -> Self {
        Self { kind: Some(kind), ..self }
    }

    /// Gives health another name for that thing. Neighbouring rows with one name count as one thing.
    #[must_use]
    pub const fn named_by(self, name: fn(K) -> String) -> Self {
        Self { named_by: Some(name), ..self }
    }

    /// Declares that the rows belong to things of a kind, such as a `repo`, which come back from a backup as a
    /// whole. The key of a root is a name. The other keys begin with an id, which is an alias in the root.
    #[must_use]
    pub const fn part_of(self, kind: &'static str, role: PartRole) -> Self {
        Self { part_of: Some((kind, role)), ..self }
    }

    /// Declares the names that rows give to the ids in the keys of other tables, as pairs of id and name.
    #[must_use]
    pub const fn aliases(self, of: AliasesOf<K, V>) -> Self {
        Self { aliases: Some(of), ..self }
    }

    /// Declares that each row is a credential of a kind, such as `S3 access key`. `of` gives its name,
    /// and its lineage from `Site::lineage`. The revocation of a key lists and deletes the rows that it ends.
    ///
    /// A row may arrive later, so ask `aspen_auth::has_ended` at each use. Clients must not write the rows.
    #[must_use]
    pub const fn credentials(self, kind: &'static str, of: CredentialOf<K, V>) -> Self {
        Self { credentials: Some((kind, of)), ..self }
    }

    /// Like [`Self::credentials`], but an ended row is only listed. It stays, so that its system can report it.
    #[must_use]
    pub const fn owned(self, kind: &'static str, of: CredentialOf<K, V>) -> Self {
        Self { outlasts_owner: true, ..self.credentials(kind, of) }
    }

    /// A value as it is stored. `TOO_LARGE` if it exceeds a limit of its type.
    pub fn encode(&self, value: &V) -> Result<Bytes, ApiError> {
        self.codec.encode(value).map_err(|why| self.cannot_store(&why))
    }

    fn cannot_store(&self, why: &str) -> ApiError {
        let text = format!("a row of the table {} cannot be stored: {why}", self.name);
        ApiError::new(ErrorCode::TooLarge, text)
    }

    /// The value that is stored under a key. `INTERNAL_ERROR` if it is damaged.
    pub fn decode(&self, key: &Key, value: Bytes) -> Result<V, ApiError> {
        self.codec.decode(value).map_err(|why| damaged(key, &why))
    }
}

pub(crate) fn damaged(key: &Key, why: &str) -> ApiError {
    ApiError::new(ErrorCode::InternalError, format!("the row {key} is damaged: {why}"))
}

pub(crate) fn too_long(_: impl Sized) -> ApiError {
    ApiError::new(ErrorCode::TooLarge, "the name is too long for a key")
}

impl<K: RowKey, V> Table<K, V> {
    /// The key of a row in the store. `TOO_LARGE` or `INVALID_REQUEST` if its parts do not fit into a key.
    pub fn key(&self, key: &K) -> Result<Key, ApiError> {
        Key::new(self.pattern.fill(key)?).map_err(too_long)
    }

    /// The row that a key of the store names. `None` if it is no key of this table.
    pub fn parse(&self, key: &Key) -> Option<K> {
        K::parse(&self.pattern.split(key.as_bytes())?)
    }

    /// The row in an item of the store. `INTERNAL_ERROR` if it is damaged.
    pub fn row(&self, key: &Key, item: Item) -> Result<Row<K, V>, ApiError> {
        let parsed = self.parse(key).ok_or_else(|| damaged(key, "its key is not valid"))?;
        Ok(Row {
            key: parsed,
            revision: item.mod_revision,
            created: item.create_revision,
            expires_at: item.expires_at_ms,
            lease: item.lease_id,
            bytes: item.value.len(),
            value: self.decode(key, item.value)?,
        })
    }

    /// Reads the newest state of a row. `INTERNAL_ERROR` if it is damaged.
    pub async fn get(
        &self,
        store: &impl KeyValueStore,
        key: &K,
    ) -> Result<Option<Row<K, V>>, ApiError> {
        self.get_with(store, key, Consistency::Linearizable).await
    }

    /// Like [`Table::get`], with another consistency.
    pub async fn get_with(
        &self,
        store: &impl KeyValueStore,
        key: &K,
        consistency: Consistency,
    ) -> Result<Option<Row<K, V>>, ApiError> {
        let key = self.key(key)?;
        let read = store.read(ReadKey { consistency, ..ReadKey::newest(key.clone()) }).await?;
        read.item.map(|item| self.row(&key, item)).transpose()
    }

    /// Reads up to 1,000 rows at one revision, or at the newest. The result has the order of the keys.
    pub async fn get_many(
        &self,
        store: &impl KeyValueStore,
        keys: &[K],
        revision: Option<Revision>,
    ) -> Result<Vec<Option<Row<K, V>>>, ApiError> {
        let keys = keys.iter().map(|key| self.key(key)).collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let read =
            BatchRead { keys: keys.clone(), consistency: Consistency::Linearizable, revision };
        let items = keys.iter().zip(store.batch_read(read).await?.items);
        items.map(|(key, item)| item.map(|item| self.row(key, item)).transpose()).collect()
    }

    /// The write that sets a row, for a change that depends on no other row. Otherwise use a
    /// [`Txn`](crate::Txn).
    pub fn set(&self, key: &K, value: &V) -> Result<WriteOperation, ApiError> {
        Ok(WriteOperation::set(self.key(key)?, self.encode(value)?))
    }

    /// The write that deletes a row.
    pub fn delete(&self, key: &K) -> Result<WriteOperation, ApiError> {
        Ok(WriteOperation::Delete { key: self.key(key)? })
    }

    /// All rows, in the order of their keys. The methods of [`Scan`] narrow, read, watch or delete them.
    pub fn scan(&self) -> Scan<K, V> {
        Scan::new(*self)
    }
}

/// A table of any type, for code that serves all systems.
pub trait AnyTable: Send + Sync {
    /// Its name, which is unique in a node.
    fn name(&self) -> &'static str;

    /// The start of all its keys.
    fn prefix(&self) -> &'static str;

    /// Whether its pattern has a `{}` for each part of its keys.
    fn is_well_formed(&self) -> bool;

    /// A value in the newest layout that a feature level allows. See [`Table::migrated`].
    fn at_level(&self, key: &Key, value: Bytes, level: Level) -> Result<Bytes, ApiError>;

    /// The name that keeps the blobs of its rows, if they need blobs.
    fn blob_name(&self) -> Option<&'static str>;

    /// The blobs that a row needs. `INTERNAL_ERROR` if the row is damaged.
    fn blobs_of(&self, key: &Key, value: Bytes) -> Result<Vec<Digest>, ApiError>;

    /// See [`Table::known_as`].
    fn kind(&self) -> Option<&'static str>;

    /// See [`Table::named_by`].
    fn name_of(&self, key: &Key) -> Option<String>;

    /// See [`Table::part_of`].
    fn owner(&self) -> Option<(&'static str, PartRole)>;

    /// Whether its rows have [aliases](Table::aliases).
    fn has_aliases(&self) -> bool;

    /// The aliases of a row; none if it is damaged.
    fn aliases_of(&self, key: &Key, value: Bytes) -> Vec<(String, String)>;

    /// The kind of its rows, if they are credentials.
    fn credential_kind(&self) -> Option<&'static str>;

    /// See [`Table::owned`].
    fn outlasts_owner(&self) -> bool;

    /// The name and the lineage of a credential. `None` for other rows, and for damaged rows.
    fn credential(&self, key: &Key, value: Bytes) -> Option<(String, Lineage)>;

    /// Its columns and its readers.
    fn info(&self) -> TableInfo;

    /// See [`Table::in_union`].
    fn union(&self) -> Option<&'static str>;

    /// The number of its [key columns](Table::key_columns), and of all parts of its key.
    fn key_shape(&self) -> (usize, usize);

    /// The keys of the rows with these first parts. `INVALID_REQUEST` if no key can have them.
    fn range(&self, parts: &[Key]) -> Result<KeyRange, ApiError>;

    /// The cells of a row, or `None` if the caller may not read it. `INTERNAL_ERROR` if the row is damaged.
    fn cells(
        &self,
        caller: &Caller,
        row: KeyValue,
        now: &ClusterTime,
    ) -> Result<Option<Vec<Cell>>, ApiError>;
}

impl<K: RowKey, V> AnyTable for Table<K, V> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn prefix(&self) -> &'static str {
        self.pattern.prefix()
    }

    fn is_well_formed(&self) -> bool {
        self.pattern.fits(K::PARTS)
    }

    fn at_level(&self, key: &Key, value: Bytes, level: Level) -> Result<Bytes, ApiError> {
        if self.codec.older.is_none() {
            return Ok(value);
        }
        self.codec.encode_at(self.decode(key, value)?, level).map_err(|why| self.cannot_store(&why))
    }

    fn blob_name(&self) -> Option<&'static str> {
        self.blobs.map(|(name, _)| name)
    }

    fn blobs_of(&self, key: &Key, value: Bytes) -> Result<Vec<Digest>, ApiError> {
        let value = self.decode(key, value)?;
        Ok(self.blobs.map_or_else(Vec::new, |(_, of)| of(&value)))
    }

    fn kind(&self) -> Option<&'static str> {
        self.kind
    }

    fn owner(&self) -> Option<(&'static str, PartRole)> {
        self.part_of
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        Some(self.named_by?(self.parse(key)?))
    }

    fn has_aliases(&self) -> bool {
        self.aliases.is_some()
    }

    fn aliases_of(&self, key: &Key, value: Bytes) -> Vec<(String, String)> {
        let of = |of: AliasesOf<K, V>| Some(of(self.parse(key)?, self.decode(key, value).ok()?));
        self.aliases.and_then(of).unwrap_or_default()
    }

    fn outlasts_owner(&self) -> bool {
        self.outlasts_owner
    }

    fn credential_kind(&self) -> Option<&'static str> {
        self.credentials.map(|(kind, _)| kind)
    }

    fn credential(&self, key: &Key, value: Bytes) -> Option<(String, Lineage)> {
        let (_, of) = self.credentials?;
        Some(of(self.parse(key)?, self.decode(key, value).ok()?))
    }

    fn info(&self) -> TableInfo {
        let columns = self.columns.iter().map(Column::info).collect();
        let scope = self.readers.named.map(|(scope, _)| scope);
        TableInfo { name: self.name.to_owned(), columns, scope }
    }

    fn union(&self) -> Option<&'static str> {
        self.union
    }

    fn key_shape(&self) -> (usize, usize) {
        (self.key_columns.min(K::PARTS), K::PARTS)
    }

    fn range(&self, parts: &[Key]) -> Result<KeyRange, ApiError> {
        self.pattern.range(parts)
    }

    fn cells(
        &self,
        caller: &Caller,
        row: KeyValue,
        now: &ClusterTime,
    ) -> Result<Option<Vec<Cell>>, ApiError> {
        let Row { key, value, .. } = self.row(&row.key, row.item)?;
        let cells = || self.columns.iter().map(|column| column.cell(&key, &value, now)).collect();
        Ok(self.readers.include(caller, &key, &value).then(cells))
    }
}

/// Checks that the tables of a node have distinct names and keys, and that users cannot write their rows as
/// plain keys. The error names the first table that breaks a rule.
pub fn check_tables(tables: &[&dyn AnyTable]) -> Result<(), String> {
    if tables.len() > MAX_TABLES {
        return Err(format!("a node has at most {MAX_TABLES} tables"));
    }
    for (index, table) in tables.iter().enumerate() {
        let name = table.name();
        let prefix = table.prefix();
        if !table.is_well_formed() {
            return Err(format!("the pattern of the table {name} does not fit its key"));
        }
        if !RESERVED_PREFIXES.iter().any(|reserved| prefix.starts_with(reserved)) {
            return Err(format!("the keys of the table {name} are not reserved: begin with _sys:"));
        }
        check_columns(&table.info())?;
        for other in &tables[..index] {
            let overlaps = prefix.starts_with(other.prefix()) || other.prefix().starts_with(prefix);
            if overlaps || other.name() == name {
                return Err(format!("the tables {name} and {} share a name or keys", other.name()));
            }
        }
    }
    Ok(())
}

fn check_columns(table: &TableInfo) -> Result<(), String> {
    let TableInfo { name, columns, scope } = table;
    table.check().map_err(|error| format!("the table {name} exceeds a limit: {error}"))?;
    if scope.is_some() && columns.is_empty() {
        return Err(format!("the table {name} has readers, but no columns"));
    }
    let names: BTreeSet<_> = columns.iter().map(|column| &column.name).collect();
    if names.len() < columns.len() {
        return Err(format!("two columns of the table {name} share a name"));
    }
    Ok(())
}
