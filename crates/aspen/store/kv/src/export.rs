//! Exports the raw rows of a store at one revision for a backup, without the history.
//!
//! Invariant: these rows with the [restored](Header::restored) header are a valid store.

use aspen_api::kv::KeyValue;
use aspen_api::{Key, Revision};
use bytes::Bytes;

use crate::layout::{HEADER_KEY, ItemMeta};
use crate::rows::{Fault, Rows};
use crate::{Header, History, ReadTables, TableId};

/// The tables of the history. A restored store begins without one.
const HISTORY_TABLES: [TableId; 4] =
    [TableId::History, TableId::Changes, TableId::SystemChanges, TableId::Marks];

/// A row of one of the store's own tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawRow {
    /// Its table.
    pub table: TableId,
    /// Its key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
}

impl RawRow {
    /// The row of a header. An empty store has no other row.
    pub fn of_header(header: &Header) -> Self {
        let value = aspen_api::codec::Wire::to_bytes(header);
        Self { table: TableId::Meta, key: Bytes::from_static(HEADER_KEY), value }
    }

    /// The key and the item, if it is a sound row of a key.
    pub fn entry(&self) -> Option<KeyValue> {
        let (meta, value) = ItemMeta::split(&self.value, self.table)
            .ok()
            .filter(|_| self.table == TableId::Live)?;
        Some(KeyValue { key: Key::new(self.key.clone()).ok()?, item: meta.with_value(value) })
    }

    /// The header, if it is that row.
    pub fn header(&self) -> Option<Header> {
        let is_header = self.table == TableId::Meta && self.key == HEADER_KEY;
        is_header.then(|| aspen_api::codec::Wire::from_bytes(self.value.clone()).ok())?
    }
}

/// A store that no longer changes.
pub trait FrozenRows: Send + Sync {
    /// Its header.
    fn header(&self) -> &Header;

    /// The version of the layout of its rows, those of systems included.
    fn version(&self) -> u32;

    /// See [`export`]. It blocks. The error is for people.
    fn page(
        &self,
        after: Option<(TableId, &[u8])>,
        limit: (usize, usize),
    ) -> Result<Vec<RawRow>, String>;
}

/// The rows after a cursor, in order, until they reach a number or a size in bytes. Empty after the last row.
pub fn export<T: ReadTables>(
    tables: &T,
    after: Option<(TableId, &[u8])>,
    (max_rows, max_bytes): (usize, usize),
) -> Result<Vec<RawRow>, Fault<T>> {
    let (first, mut from) =
        after.map_or((0, Vec::new()), |(table, key)| (table as usize, [key, &[0]].concat()));
    let mut page = Vec::new();
    let mut bytes = 0;
    for table in TableId::ALL[first..].iter().copied() {
        let from = std::mem::take(&mut from);
        for row in tables.rows(table, &from, None)?.take_while(|_| !HISTORY_TABLES.contains(&table))
        {
            let (key, value) = row?;
            let [key, value] = [key.as_ref(), value.as_ref()].map(Bytes::copy_from_slice);
            bytes += key.len() + value.len();
            page.push(RawRow { table, key, value });
            if page.len() >= max_rows || bytes >= max_bytes {
                return Ok(page);
            }
        }
    }
    Ok(page)
}

impl Header {
    /// The header of a store with exported rows, which continues at a revision. Watchers find what they have
    /// seen compacted, and begin again.
    #[must_use]
    pub fn restored(self, revision: Revision) -> Self {
        Self {
            applied_revision: revision,
            users: History::starting_at(revision),
            systems: History::starting_at(revision),
            last_mark_ms: 0,
            ..self
        }
    }
}
