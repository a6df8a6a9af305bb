//! The store's tables: in-memory layers of changes over the LSM files of the last checkpoint.
//!
//! Writes go to the newest layer. During a checkpoint, a frozen layer lies between the newest layer and the
//! files.

mod gaps;

use std::cmp::Ordering;

use aspen_api::kv::Order;
use aspen_kv::{ReadTables, TableId, WriteTables};
use net_lsm::{Row as FileRow, Rows as FileRows, TreeError, View};

use super::layer::{Changes, Layer, Row};
use super::row_key::RowKey;
use gaps::{Gaps, KeySpan, next_of};

/// Removed rows that a walk passes before the stretch is worth remembering.
const MIN_GAP_TOMBSTONES: usize = 64;

/// The key of a row in the files: the table's number, and the row's key.
pub(super) fn file_key(table: TableId, key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 1);
    out.push(table as u8);
    out.extend_from_slice(key);
    out
}

/// The tables at one moment. A copy is cheap and does not change.
#[derive(Clone)]
pub struct StoreTables {
    newest: Layer,
    /// What a checkpoint is writing to the files.
    frozen: Option<Layer>,
    files: View,
    gaps: [Gaps; TableId::COUNT],
}

impl StoreTables {
    /// What the files hold.
    pub(super) fn of_files(files: View) -> Self {
        Self { newest: Layer::default(), frozen: None, files, gaps: Default::default() }
    }

    /// Bytes of all rows, about; what was superseded and not merged yet counts.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.bytes() + self.memory_bytes() as u64
    }

    /// Memory that the rows take which the files do not hold, about.
    pub(super) fn memory_bytes(&self) -> usize {
        self.newest.bytes() + self.frozen.as_ref().map_or(0, Layer::bytes)
    }

    /// The part of it that no checkpoint is writing.
    pub(super) fn newest_bytes(&self) -> usize {
        self.newest.bytes()
    }

    /// Whether a checkpoint is being written.
    pub(super) fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    /// Runs of the files that are not merged yet.
    pub(super) fn unmerged_runs(&self) -> usize {
        self.files.unmerged_runs()
    }

    /// Begins a checkpoint: what was written so far is frozen, for the files.
    pub(super) fn freeze(&mut self) -> Layer {
        self.thaw();
        let frozen = std::mem::take(&mut self.newest);
        self.frozen = Some(frozen.clone());
        frozen
    }

    /// Takes back a checkpoint that was not written.
    pub(super) fn thaw(&mut self) {
        if let Some(mut frozen) = self.frozen.take() {
            frozen.absorb(&self.newest);
            self.newest = frozen;
        }
    }

    /// Ends a checkpoint: `files` hold what was frozen.
    pub(super) fn settle(&mut self, files: View) {
        self.frozen = None;
        self.files = files;
    }

    /// Reads the same rows from other files, which merging has left.
    pub(super) fn move_to(&mut self, files: View) {
        self.files = files;
    }

    /// Whether a row may be there below the newest layer.
    fn may_be_below(&self, table: TableId, key: &[u8]) -> Result<bool, TreeError> {
        match self.frozen.as_ref().and_then(|layer| layer.get(table, key)) {
            Some(value) => Ok(value.is_some()),
            None => self.files.may_hold(&file_key(table, key)),
        }
    }

    fn seek(
        &self,
        table: TableId,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
    ) -> Result<Rows<'_>, TreeError> {
        if to.is_some_and(|to| to <= from) {
            return Ok(Rows::default());
        }
        let layers = [Some(&self.newest), self.frozen.as_ref()].into_iter().flatten();
        let layers = layers.map(|layer| layer.range(table, from, to, order)).collect();
        let end = to.map_or_else(|| vec![table as u8 + 1], |to| file_key(table, to));
        let direction = match order {
            Order::Ascending => net_lsm::Order::Ascending,
            Order::Descending => net_lsm::Order::Descending,
        };
        let files = self.files.rows(&file_key(table, from), Some(&end), direction)?;
        Ok(Rows { layers, files: Some(files), head: None, order, passed: 0, range: None })
    }

    /// Sets a value in the newest layer.
    fn put(&mut self, table: TableId, key: &[u8], value: Row) {
        self.gaps[table as usize].fill(key);
        self.newest.put(table, key, Some(value));
    }
}

/// A key or a value, in memory or in a block that it keeps there.
pub enum Slice<'a> {
    /// Of a layer.
    Memory(&'a [u8]),
    /// The key of a file's row.
    Key(FileRow),
    /// The value of a file's row.
    Value(FileRow),
}

impl AsRef<[u8]> for Slice<'_> {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Memory(bytes) => bytes,
            // The table's number stands before it.
            Self::Key(row) => row.key().get(1..).unwrap_or_default(),
            Self::Value(row) => row.value().unwrap_or_default(),
        }
    }
}

/// Rows of a range.
#[derive(Default)]
pub struct Rows<'a> {
    /// Newest first.
    layers: Vec<Changes<'a>>,
    files: Option<FileRows>,
    /// The files' row that comes next.
    head: Option<FileRow>,
    order: Order,
    /// Removed rows that were passed.
    passed: usize,
    /// The whole range, until its first row is found.
    range: Option<(&'a Gaps, KeySpan)>,
}

impl<'a> Rows<'a> {
    /// The change that comes next, of the newest layer that knows its key, unless a file's row comes
    /// before it. Older changes of the key are passed, and the files' row of it.
    fn next_change(&mut self) -> Option<(&'a [u8], Option<&'a [u8]>)> {
        let order = self.order;
        let compare = |one: &[u8], other: &[u8]| match order {
            Order::Ascending => one.cmp(other),
            Order::Descending => other.cmp(one),
        };
        let mut next: Option<(usize, &[u8])> = None;
        for (at, layer) in self.layers.iter_mut().enumerate() {
            if let Some((key, _)) = layer.peek()
                && next.is_none_or(|(_, other)| compare(key, other) == Ordering::Less)
            {
                next = Some((at, key));
            }
        }
        let (at, key) = next?;
        if let Some(head) = &self.head {
            match compare(&head.key()[1..], key) {
                Ordering::Less => return None,
                Ordering::Equal => self.head = None,
                Ordering::Greater => {}
            }
        }
        for older in &mut self.layers[at + 1..] {
            older.next_if(|(other, _)| *other == key);
        }
        self.layers[at].next()
    }

    /// Notes what was passed, once the first row is found, or that there is none.
    fn found(&mut self, key: Option<&[u8]>) {
        let Some((gaps, (from, to))) = self.range.take() else { return };
        if self.passed >= MIN_GAP_TOMBSTONES {
            gaps.note(match (key, self.order) {
                (None, _) => (from, to),
                (Some(key), Order::Ascending) => (from, Some(key.into())),
                (Some(key), Order::Descending) => (next_of(key), to),
            });
        }
    }
}

impl<'a> Iterator for Rows<'a> {
    type Item = Result<(Slice<'a>, Slice<'a>), TreeError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.head.is_none()
                && let Some(files) = &mut self.files
            {
                match files.next() {
                    Some(Ok(row)) => self.head = Some(row),
                    Some(Err(error)) => {
                        // What comes now says nothing of the rows that were not read.
                        self.range = None;
                        return Some(Err(error));
                    }
                    None => self.files = None,
                }
            }
            let row = match self.next_change() {
                Some((key, value)) => value.map(|v| (Slice::Memory(key), Slice::Memory(v))),
                None => {
                    let Some(row) = self.head.take() else {
                        self.found(None);
                        return None;
                    };
                    row.value().is_some().then(|| (Slice::Key(row.clone()), Slice::Value(row)))
                }
            };
            if let Some(row) = row {
                self.found(Some(row.0.as_ref()));
                return Some(Ok(row));
            }
            self.passed += 1;
        }
    }
}

impl ReadTables for StoreTables {
    type Error = TreeError;
    type Slice<'a> = Slice<'a>;
    type Rows<'a> = Rows<'a>;

    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Slice<'_>>, TreeError> {
        let layers = [Some(&self.newest), self.frozen.as_ref()];
        for layer in layers.into_iter().flatten() {
            if let Some(value) = layer.get(table, key) {
                return Ok(value.map(Slice::Memory));
            }
        }
        Ok(self.files.get(&file_key(table, key))?.map(Slice::Value))
    }

    fn is_resident(&self, table: TableId, key: &[u8]) -> bool {
        let layers = [Some(&self.newest), self.frozen.as_ref()];
        layers.into_iter().flatten().any(|layer| layer.get(table, key).is_some())
            || self.files.is_resident(&file_key(table, key))
    }

    fn is_small(&self, table: TableId) -> bool {
        let layers = [Some(&self.newest), self.frozen.as_ref()];
        layers.into_iter().flatten().all(|layer| layer.len(table) <= MIN_GAP_TOMBSTONES)
            && self.files.is_range_resident(&[table as u8], &[table as u8 + 1])
    }

    fn range(
        &self,
        table: TableId,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
    ) -> Result<Rows<'_>, TreeError> {
        let gaps = &self.gaps[table as usize];
        let range = (from.into(), to.map(Into::into));
        let Some(left) = gaps.shorten(&range, order) else { return Ok(Rows::default()) };
        let rows = self.seek(table, &left.0, left.1.as_deref(), order)?;
        Ok(Rows { range: Some((gaps, range)), ..rows })
    }
}

impl WriteTables for StoreTables {
    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), TreeError> {
        self.put(table, key, value.into());
        Ok(())
    }

    fn copy(
        &mut self,
        (table, key): (TableId, &[u8]),
        to: (TableId, &[u8]),
    ) -> Result<(), TreeError> {
        let layers = [Some(&self.newest), self.frozen.as_ref()];
        let known = layers.into_iter().flatten().find_map(|layer| layer.row(table, key));
        let value = match known {
            Some(value) => value.clone(),
            None => self.get(table, key)?.map(|value| value.as_ref().into()),
        };
        if let Some(value) = value {
            self.put(to.0, to.1, value);
        }
        Ok(())
    }

    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), TreeError> {
        if self.newest.get(table, key) == Some(None) {
            return Ok(());
        }
        // What came and went since the last checkpoint leaves nothing to write.
        if self.may_be_below(table, key)? {
            self.newest.put(table, key, None);
        } else {
            self.newest.forget(table, key);
        }
        self.gaps[table as usize].clear(key);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use bytes::Bytes;
    use net_disk::{Disk, MemoryDisk};
    use net_lsm::{Tree, TreeOptions};

    use super::*;

    const ROWS: u16 = 1_001;

    /// The first key of the queue, and how many removed rows were passed on the way to it.
    fn first(tables: &StoreTables, order: Order) -> (Vec<u8>, usize) {
        let mut rows = tables.range(TableId::Expiry, &[], None, order).unwrap();
        let key = rows.next().unwrap().unwrap().0.as_ref().to_vec();
        (key, rows.passed)
    }

    /// A queue in files on a disk.
    fn queue(disk: &MemoryDisk) -> StoreTables {
        let tree = Tree::open(Arc::new(disk.clone()), TreeOptions::default()).unwrap();
        let fill = |files: &mut net_lsm::Writer<'_>| {
            (0..ROWS).try_for_each(|n| {
                files.put(&file_key(TableId::Expiry, &n.to_be_bytes()), Some(&[]))
            })
        };
        tree.add::<TreeError>(Bytes::new(), fill).unwrap();
        StoreTables::of_files(tree.view())
    }

    #[test]
    fn rows_that_could_not_be_read_are_not_taken_for_removed() {
        let disk = MemoryDisk::new();
        let mut tables = queue(&disk);
        for n in 0..ROWS - 1 {
            tables.remove(TableId::Expiry, &n.to_be_bytes()).unwrap();
        }
        let file = disk.list().unwrap().into_iter().find(|name| name.ends_with(".sst")).unwrap();
        let file = disk.open(&file).unwrap();
        let mut kept = [0; 8];
        file.read_at(&mut kept, 5_000).unwrap();
        file.write_at(&[0xff; 8], 5_000).unwrap();
        let rows = tables.range(TableId::Expiry, &[], None, Order::Ascending).unwrap();
        assert_eq!(rows.filter(Result::is_err).count(), 1);
        file.write_at(&kept, 5_000).unwrap();
        assert_eq!(first(&tables, Order::Ascending).0, (ROWS - 1).to_be_bytes());
    }

    #[test]
    fn rows_that_were_removed_at_an_end_of_a_queue_are_passed_once() {
        let middle = (ROWS / 2).to_be_bytes();
        for order in [Order::Ascending, Order::Descending] {
            let mut tables = queue(&MemoryDisk::new());
            for n in (0..ROWS).map(u16::to_be_bytes).filter(|key| *key != middle) {
                tables.remove(TableId::Expiry, &n).unwrap();
            }
            assert_eq!(first(&tables, order), (middle.to_vec(), usize::from(ROWS) / 2));
            // Short lives come and go at the end, before the rows that were removed and among them.
            for early in [vec![0], vec![0, 100], vec![3, 0], vec![255]] {
                tables.insert(TableId::Expiry, &early, &[]).unwrap();
                assert!(first(&tables, order).1 <= 1);
                tables.remove(TableId::Expiry, &early).unwrap();
                assert_eq!(first(&tables, order).0, middle);
                assert!(first(&tables, order).1 <= 1);
            }
        }
    }
}
