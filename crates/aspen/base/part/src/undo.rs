//! [`Undo`]: restores single things into a running cluster. A system reads its own tables as a backup has them.
//!
//! Invariants: a row is written after its blobs; only [`Undo::admit`] decides whether a thing is written; a
//! second run completes an interrupted one.

mod copy;

use std::sync::{Arc, Mutex, Weak};

use aspen_api::kv::KeyValue;
use aspen_api::service::{BoxFuture, Origin};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, invalid};
use aspen_table::limits::{MAX_KEPT_NAMES, MAX_UNDO_LIST_BYTES};
use aspen_table::undo::{Restored, Wanted};
use aspen_table::{KeyPart, RowKey, Scan, Table};
use bytes::Bytes;
pub use copy::copied_id;
use net_types::lock;

use crate::Site;

type Result<T> = core::result::Result<T, ApiError>;

/// Restores the things of one kind. See [`Tables::restorable`](crate::Tables::restorable).
pub type Restorer = Arc<dyn Fn(Arc<Undo>) -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// A backup, as the leader reads it. Make one call at a time.
pub trait SavedRows: Send + Sync {
    /// The first rows of a range, and whether it has more. One transaction can write them.
    fn page(&self, range: KeyRange) -> BoxFuture<'_, Result<(Vec<KeyValue>, bool)>>;

    /// Stores the blobs of some rows, or only the lost blobs, and counts them. A dry run only counts.
    fn bring_blobs<'a>(
        &'a self,
        rows: &'a [KeyValue],
        only_lost: bool,
    ) -> BoxFuture<'a, Result<u64>>;
}

/// What the cluster has under the name of a thing that is to come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Live {
    /// Nothing.
    Absent,
    /// The same as the backup.
    Same,
    /// Something else, which the caller may choose to overwrite.
    Different,
    /// Something that no restore overwrites.
    Protected,
}

impl Live {
    /// Compares a value of the cluster with the value in the backup.
    pub fn of<T: PartialEq>(live: Option<&T>, saved: &T) -> Self {
        match live {
            None => Self::Absent,
            Some(live) if live == saved => Self::Same,
            Some(_) => Self::Different,
        }
    }
}

/// One restore, on the leader.
pub struct Undo {
    /// The node.
    pub site: Site,
    /// What the caller asks for.
    pub wanted: Wanted,
    /// Where the caller is.
    pub origin: Origin,
    /// The backup.
    pub saved: Arc<dyn SavedRows>,
    /// The result so far.
    pub restored: Mutex<Restored>,
}

fn bad_name(error: impl core::fmt::Display) -> ApiError {
    invalid(format!("invalid name: {error}"))
}

impl Undo {
    /// The state of a system, unless the node stops.
    pub fn upgrade<T>(system: &Weak<T>) -> Result<Arc<T>> {
        system.upgrade().ok_or_else(|| {
            ApiError::new(ErrorCode::Conflict, "the leader stops; run the command again")
        })
    }

    /// Fails if the caller wants newer things deleted. Call it first, unless you use [`Undo::copy_rows`].
    pub fn reject_delete(&self) -> Result<()> {
        if self.wanted.deletes {
            return Err(invalid(format!(
                "--delete does not work for the kind {}; leave it out",
                self.wanted.kind
            )));
        }
        Ok(())
    }

    /// Counts a thing, and returns whether to write it.
    pub fn admit(&self, name: impl AsRef<[u8]>, live: Live) -> bool {
        let restored = &mut *lock(&self.restored);
        let (count, should_write) = match live {
            Live::Absent => (&mut restored.created, true),
            Live::Same => (&mut restored.unchanged, false),
            Live::Different if self.wanted.overwrites => (&mut restored.overwritten, true),
            Live::Different | Live::Protected => {
                restored.can_overwrite |= live == Live::Different;
                restored.kept_names.extend(Key::new(name.as_ref().to_vec()));
                restored.kept_names.truncate(MAX_KEPT_NAMES);
                (&mut restored.kept, false)
            }
        };
        *count += 1;
        should_write && !self.wanted.is_dry_run
    }

    /// The next rows of a range in the backup. Takes them out of `rest`.
    #[net_task::boxed]
    pub async fn next_page(&self, rest: &mut Option<KeyRange>) -> Result<Option<Vec<KeyValue>>> {
        let Some(range) = rest.take() else { return Ok(None) };
        let end = range.end().map(Bytes::copy_from_slice);
        let (rows, has_more) = self.saved.page(range).await?;
        if let Some(last) = rows.last().filter(|_| has_more) {
            *rest =
                Some(KeyRange::new([last.key.as_bytes(), &[0]].concat(), end).map_err(bad_name)?);
        }
        Ok(Some(rows))
    }

    /// All rows of a range in the backup. `TOO_LARGE` above [`MAX_UNDO_LIST_BYTES`].
    #[net_task::boxed]
    pub async fn raw_rows(&self, mut range: Option<KeyRange>) -> Result<Vec<KeyValue>> {
        let size = |row: &KeyValue| {
            size_of::<KeyValue>() + row.key.as_bytes().len() + row.item.value.len()
        };
        let mut all = Vec::new();
        let mut bytes = 0;
        while let Some(page) = self.next_page(&mut range).await? {
            bytes += page.iter().map(size).sum::<usize>();
            if bytes > MAX_UNDO_LIST_BYTES {
                let text =
                    "too many things for one restore; restore them in parts, with longer prefixes";
                return Err(ApiError::new(ErrorCode::TooLarge, text));
            }
            all.extend(page);
        }
        Ok(all)
    }

    /// A row of the backup.
    pub async fn get<K: RowKey, V>(&self, table: &Table<K, V>, key: &K) -> Result<Option<V>> {
        let row = self.raw_rows(Some(KeyRange::from(&table.key(key)?))).await?.pop();
        row.map(|row| table.decode(&row.key, row.item.value)).transpose()
    }

    /// The rows that a scan of `table` finds in the backup.
    pub async fn rows<K: RowKey, V>(
        &self,
        table: &Table<K, V>,
        scan: Scan<K, V>,
    ) -> Result<Vec<(K, V)>> {
        let rows = self.raw_rows(scan.range()?).await?.into_iter();
        rows.map(|row| table.row(&row.key, row.item).map(|row| (row.key, row.value))).collect()
    }

    /// The wanted rows of a table whose keys are names: each with its name in the backup, and in the cluster.
    pub async fn named<K: KeyPart, V>(&self, table: &Table<K, V>) -> Result<Vec<(K, K, V)>> {
        let mut found = Vec::new();
        for (name, value) in self.rows(table, table.scan().starting_with(&self.wanted.name)).await?
        {
            if let Some(new) = self.wanted.renamed(&name.to_string()) {
                found.push((name, new.parse().map_err(|_| bad_name(&new))?, value));
            }
        }
        Ok(found)
    }
}
