//! Key-value requests and results.
//!
//! Values are always bytes. A missing key (`None`) and a failed comparison are results, not errors. Errors are
//! [`crate::ApiError`].

mod history;
mod read;
mod transaction;
mod watch;

use bytes::Bytes;

use crate::limits::MAX_VALUE_BYTES;
use crate::{Key, LeaseId, RequestVisitor, Revision, numbers, record};

pub use crate::request::Consistency;
pub use history::{Change, ChangeKind, ChangesResult, Compact, CompactResult, ReadChanges};
pub use read::{
    BatchRead, BatchReadResult, CountKeys, CountResult, HashKeys, HashResult, ReadKey, ReadResult,
    ScanKeys, ScanResult,
};
pub use transaction::{
    Compare, CompareTarget, Lifetime, NumberRange, RangeTarget, Relation, Transact, TransactResult,
    TransactionOperation, TransactionOutcome, WriteOperation, leases_of,
};
pub use watch::{WatchCommand, WatchPage};

numbers! {
    /// In which order keys come.
    #[derive(Default)]
    pub enum Order {
        /// The smallest key first.
        #[default]
        Ascending = 1,
        /// The largest key first.
        Descending = 2,
    }
}

record! {
    /// A value and where it stands in history.
    pub struct Item {
        /// The bytes.
        pub value: Bytes [MAX_VALUE_BYTES],
        /// Writes since the key was created, the creation being 1.
        pub version: u64,
        /// The log index that created the key.
        pub create_revision: Revision,
        /// The log index that wrote this value.
        pub mod_revision: Revision,
        /// When the value ends.
        pub expires_at_ms: Option<crate::LogTime>,
        /// The lease that the value lives with.
        pub lease_id: Option<LeaseId>,
    }

    /// An item with its key.
    pub struct KeyValue {
        /// The key.
        pub key: Key,
        /// What it holds.
        pub item: Item,
    }
}

/// Visits every type of request of the store.
pub fn each_request(visitor: &mut impl RequestVisitor) {
    read::each_request(visitor);
    transaction::each_request(visitor);
    history::each_request(visitor);
}
