//! A layer (memtable): the changed rows that no checkpoint has written yet.
//!
//! A layer is a copy-on-write map, so cloning it is cheap. A reader keeps its view while later batches are
//! applied.
//!
//! Invariant: `bytes` is the memory cost of the rows.

use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use aspen_api::kv::Order;
use aspen_kv::TableId;
use imbl::OrdMap;
use imbl::shared_ptr::DefaultSharedPtr;

use super::row_key::RowKey;

/// A value.
pub(super) type Row = Arc<[u8]>;
/// What a layer knows of a key: its value, or that it is gone.
type Change = Option<Row>;

/// What a row costs in addition to its bytes: a counted allocation and its quota of tree nodes.
const ROW_OVERHEAD_BYTES: usize = 128;

fn cost(key: &[u8], change: &Change) -> usize {
    ROW_OVERHEAD_BYTES + key.len() + change.as_ref().map_or(0, |value| value.len())
}

/// Changes of the tables since the last checkpoint.
#[derive(Clone, Default)]
pub(super) struct Layer {
    tables: [OrdMap<RowKey, Change>; TableId::COUNT],
    bytes: usize,
}

impl Layer {
    /// Memory that the rows take, about.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Rows of a table, removed rows included.
    pub(super) fn len(&self, table: TableId) -> usize {
        self.tables[table as usize].len()
    }

    /// What the layer knows of `key`: a value, that there is none, or nothing.
    pub(super) fn get(&self, table: TableId, key: &[u8]) -> Option<Option<&[u8]>> {
        self.row(table, key).map(Option::as_deref)
    }

    /// The same, to be shared.
    pub(super) fn row(&self, table: TableId, key: &[u8]) -> Option<&Option<Row>> {
        self.tables[table as usize].get(key)
    }

    /// Sets a value, or hides the one below.
    pub(super) fn put(&mut self, table: TableId, key: &[u8], value: Option<Row>) {
        self.put_row(table, key.into(), value);
    }

    fn put_row(&mut self, table: TableId, key: RowKey, change: Change) {
        let key_len = key.len();
        self.bytes += cost(&key, &change);
        if let Some(old) = self.tables[table as usize].insert(key, change) {
            self.bytes -= ROW_OVERHEAD_BYTES + key_len + old.map_or(0, |value| value.len());
        }
    }

    /// Takes back what the layer knows of `key`.
    pub(super) fn forget(&mut self, table: TableId, key: &[u8]) {
        if let Some(old) = self.tables[table as usize].remove(key) {
            self.bytes -= cost(key, &old);
        }
    }

    /// Adds what a newer layer knows.
    pub(super) fn absorb(&mut self, newer: &Self) {
        for table in TableId::ALL {
            for (key, change) in &newer.tables[*table as usize] {
                self.put_row(*table, key.clone(), change.clone());
            }
        }
    }

    /// Every change of a table, in key order.
    pub(super) fn changes(
        &self,
        table: TableId,
    ) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + '_ {
        self.tables[table as usize].iter().map(|(key, change)| (&**key, change.as_deref()))
    }

    /// The changes with `from <= key < to`; `from` is below `to`.
    pub(super) fn range(
        &self,
        table: TableId,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
    ) -> Changes<'_> {
        let to = to.map_or(Bound::Unbounded, Bound::Excluded);
        let range = self.tables[table as usize].range::<_, [u8]>((Bound::Included(from), to));
        ChangesInOrder { range, order }.peekable()
    }
}

/// Changes of one layer in a range.
pub(super) type Changes<'a> = Peekable<ChangesInOrder<'a>>;

/// See [`Changes`].
pub(super) struct ChangesInOrder<'a> {
    range: imbl::ordmap::RangedIter<'a, RowKey, Change, DefaultSharedPtr>,
    order: Order,
}

impl<'a> Iterator for ChangesInOrder<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);

    fn next(&mut self) -> Option<Self::Item> {
        let (key, change) = match self.order {
            Order::Ascending => self.range.next(),
            Order::Descending => self.range.next_back(),
        }?;
        Some((key, change.as_deref()))
    }
}
