//! The traits that a storage backend implements: ordered tables of bytes.
//!
//! Keys are ordered bytewise. A backend does not interpret keys or values: [`crate::layout`] defines them. The
//! writes of one batch become durable atomically, and the backend's caller decides when.
//!
//! Invariants: a batch is visible to its own later reads; a scan sees a table in key order.

use std::convert::Infallible;

use aspen_api::kv::Order;
use aspen_api::numbers;
use imbl::OrdMap;
use imbl::shared_ptr::DefaultSharedPtr;

numbers! {
    /// The tables, each a keyspace of its own. Numbers are part of the snapshot format.
    #[derive(Default)]
    pub enum TableId {
        /// One row: the [`Header`](crate::Header).
        #[default]
        Meta = 0 as "header",
        /// Key to its newest version, for keys that have one.
        Live = 1 as "live keys",
        /// (key, revision that ended it) to a superseded version.
        History = 2 as "history",
        /// Revision to what it changed in users' keys.
        Changes = 3 as "changes",
        /// (deadline, key or lease) of everything that expires.
        Expiry = 4 as "expiry",
        /// Log time to the first revision that had reached it, while removals lag behind.
        Marks = 5 as "marks",
        /// Lease id to lease.
        Leases = 6 as "leases",
        /// (lease id, key) of every attached key.
        LeaseKeys = 7 as "lease keys",
        /// Client id to when it last wrote.
        Clients = 8 as "clients",
        /// (when it last wrote, client id).
        ClientAges = 9 as "client ages",
        /// (client id, slot) to the answer recorded there.
        Replies = 10 as "replies",
        /// Team to the sums of its rows.
        Usage = 11 as "usage of teams",
        /// Revision to what it changed in systems' rows.
        SystemChanges = 12 as "changes of systems",
    }
}

impl TableId {
    /// How many tables there are; numbers are below it.
    pub const COUNT: usize = Self::ALL.len();
}

/// Reading. All calls between two writes see the same rows.
pub trait ReadTables {
    /// What can go wrong in the backend.
    type Error: core::error::Error + Send + Sync + 'static;
    /// A borrowed key or value.
    type Slice<'a>: AsRef<[u8]>
    where
        Self: 'a;
    /// Rows of a range.
    type Rows<'a>: Iterator<Item = Result<(Self::Slice<'a>, Self::Slice<'a>), Self::Error>>
    where
        Self: 'a;

    /// The value at `key`.
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Self::Slice<'_>>, Self::Error>;

    /// Whether [`ReadTables::get`] of `key` reads nothing from a medium.
    fn is_resident(&self, table: TableId, key: &[u8]) -> bool;

    /// Whether a walk over the whole table is known to be short, and to read nothing from a medium.
    fn is_small(&self, _table: TableId) -> bool {
        false
    }

    /// The rows with `from <= key`, and `key < to` if there is a `to`. Empty if `to <= from`.
    fn range(
        &self,
        table: TableId,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
    ) -> Result<Self::Rows<'_>, Self::Error>;
}

/// Writing. Later calls see earlier writes, and copies do not.
pub trait WriteTables: ReadTables + Clone {
    /// Sets the value at `key`, replacing the previous value.
    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), Self::Error>;

    /// Copies the value of one row, if it exists, to another row; backends may share its bytes.
    fn copy(&mut self, from: (TableId, &[u8]), to: (TableId, &[u8])) -> Result<(), Self::Error>;

    /// Removes the row at `key`, if there is one.
    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), Self::Error>;
}

/// Tables in memory: for tests, and for stores without a disk. A copy costs nothing until it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryTables {
    tables: [OrdMap<Vec<u8>, Vec<u8>>; TableId::COUNT],
}

impl MemoryTables {
    /// Empty tables.
    pub fn new() -> Self {
        Self::default()
    }
}

/// Rows of [`MemoryTables`].
pub struct MemoryRows<'a> {
    range: imbl::ordmap::RangedIter<'a, Vec<u8>, Vec<u8>, DefaultSharedPtr>,
    order: Order,
}

impl<'a> Iterator for MemoryRows<'a> {
    type Item = Result<(&'a [u8], &'a [u8]), Infallible>;

    fn next(&mut self) -> Option<Self::Item> {
        let (key, value) = match self.order {
            Order::Ascending => self.range.next(),
            Order::Descending => self.range.next_back(),
        }?;
        Some(Ok((key, value)))
    }
}

impl ReadTables for MemoryTables {
    type Error = Infallible;
    type Slice<'a> = &'a [u8];
    type Rows<'a> = MemoryRows<'a>;

    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<&[u8]>, Infallible> {
        Ok(self.tables[table as usize].get(key).map(Vec::as_slice))
    }

    fn is_resident(&self, _: TableId, _: &[u8]) -> bool {
        true
    }

    fn range(
        &self,
        table: TableId,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
    ) -> Result<MemoryRows<'_>, Infallible> {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        // A range that ends before it begins is empty.
        let to = to.map_or(Unbounded, |to| Excluded(to.max(from)));
        let range = self.tables[table as usize].range::<_, [u8]>((Included(from), to));
        Ok(MemoryRows { range, order })
    }
}

impl WriteTables for MemoryTables {
    fn insert(&mut self, table: TableId, key: &[u8], value: &[u8]) -> Result<(), Infallible> {
        self.tables[table as usize].insert(key.to_vec(), value.to_vec());
        Ok(())
    }

    fn copy(
        &mut self,
        from: (TableId, &[u8]),
        (table, key): (TableId, &[u8]),
    ) -> Result<(), Infallible> {
        if let Some(value) = self.tables[from.0 as usize].get(from.1).cloned() {
            self.tables[table as usize].insert(key.to_vec(), value);
        }
        Ok(())
    }

    fn remove(&mut self, table: TableId, key: &[u8]) -> Result<(), Infallible> {
        self.tables[table as usize].remove(key);
        Ok(())
    }
}
