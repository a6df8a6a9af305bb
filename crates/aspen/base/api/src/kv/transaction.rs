//! Writing keys: a transaction compares, reads and changes many at once.
//!
//! Invariant: a request needs the rights over everything that either of its branches may touch.

use bytes::Bytes;

use super::{Item, KeyValue, Order};
use crate::limits::{
    MAX_BATCH_OPERATIONS, MAX_DELETED_KEYS, MAX_IMPORT_OPERATIONS, MAX_TRANSACTION_READ_KEYS,
    MAX_VALUE_BYTES,
};
use crate::{Action, Key, KeyRange, Kind, LeaseId, Needs, Over, Revision, Right, family};
use crate::{choice, numbers, record, request};

choice! {
    /// How long a written value lives.
    pub enum Lifetime {
        /// Until it is overwritten or deleted.
        Forever {} = 0,
        /// Until this much log time has passed, at least 1 ms and at most ten years.
        Ttl {
            /// Milliseconds from the log entry that writes it.
            ttl_ms: u64,
        } = 1,
        /// As long as a lease, which must exist.
        Lease {
            /// The lease.
            lease_id: LeaseId,
        } = 2,
    }

    /// One change of a batch or transaction.
    pub enum WriteOperation {
        /// Sets a value. Its lifetime replaces the one the key had.
        Set {
            /// The key.
            key: Key,
            /// The value, at most 1.5 MiB; empty is a value.
            value: Bytes [MAX_VALUE_BYTES],
            /// How long it lives.
            lifetime: Lifetime,
        } = 1,
        /// Removes a key; an absent one is no error.
        Delete {
            /// The key.
            key: Key,
        } = 2,
    }

    /// What of a key a transaction compares, and with what.
    ///
    /// An absent key has version and revisions 0 and no value: a comparison with its value is
    /// false, whatever the relation.
    pub enum CompareTarget {
        /// The value.
        Value {
            /// Compared as bytes.
            value: Bytes [MAX_VALUE_BYTES],
        } = 1,
        /// How often the key was written since it was created.
        Version {
            /// The version.
            version: u64,
        } = 2,
        /// The revision that created the key.
        CreateRevision {
            /// The revision.
            revision: Revision,
        } = 3,
        /// The revision that last wrote the key.
        ModRevision {
            /// The revision.
            revision: Revision,
        } = 4,
        /// Whether the key is present. Use with [`Relation::Equal`] or [`Relation::NotEqual`]; the
        /// order is absent before present.
        Exists {
            /// Presence.
            exists: bool,
        } = 5,
        /// The value as a decimal number, an absent key as 0. A value that is no number of 64 bits
        /// makes the comparison false, whatever the relation.
        Number {
            /// The number's distance from 0.
            magnitude: u64,
            /// Whether it is below 0.
            is_negative: bool,
        } = 6,
        /// The lease that the value lives with; 0 for none.
        Lease {
            /// The lease.
            lease_id: LeaseId,
        } = 7,
        /// The keys of a range, from the comparison's key on. The ranges of a transaction compare at most
        /// 20,000 keys and 32 MiB together. More refuse the whole transaction as `TOO_LARGE`.
        Range {
            /// The keys.
            range: KeyRange,
            /// The property to compare.
            target: RangeTarget,
        } = 8,
    }

    /// What a transaction compares of a range.
    ///
    /// The comparison of a field holds if it holds for every key, and so for a range without keys.
    pub enum RangeTarget {
        /// The number of keys.
        Count {
            /// The number.
            count: u64,
        } = 1,
        /// The value of each key.
        Value {
            /// Compared as bytes.
            value: Bytes [MAX_VALUE_BYTES],
        } = 2,
        /// The version of each key.
        Version {
            /// The version.
            version: u64,
        } = 3,
        /// The revision that created each key.
        CreateRevision {
            /// The revision.
            revision: Revision,
        } = 4,
        /// The revision that last wrote each key.
        ModRevision {
            /// The revision.
            revision: Revision,
        } = 5,
        /// The lease of each key; 0 for none.
        Lease {
            /// The lease.
            lease_id: LeaseId,
        } = 6,
    }

    /// One step of a transaction branch. Steps see the effects of those before them.
    pub enum TransactionOperation {
        /// A change.
        Write {
            /// The change.
            operation: WriteOperation,
            /// Whether the outcome has the item that was there before.
            should_return_previous: bool,
        } = 1,
        /// A read. A transaction returns at most 14 MiB of keys and values.
        Read {
            /// The key.
            key: Key,
        } = 2,
        /// Adds to a decimal number, an absent key being 0, and stops at the ends of its range. The
        /// lifetime of the key stays. A value that is no number of the range refuses the whole
        /// transaction as `CONFLICT`.
        Add {
            /// The key.
            key: Key,
            /// How much.
            amount: u64,
            /// Whether it is subtracted.
            is_subtraction: bool,
            /// The range.
            range: NumberRange,
        } = 3,
        /// Reads the keys of a range. The ranges of a transaction return at most 10,000 keys together.
        ReadRange {
            /// The keys.
            range: KeyRange,
            /// In which order they come.
            order: Order,
            /// How many are returned at most; the outcome says whether there are more.
            limit: u32,
            /// Whether their values are left out.
            is_keys_only: bool,
        } = 4,
        /// Deletes the keys of a range, at most 1,000 in a transaction, with values of at most 32 MiB. A
        /// larger range refuses the whole transaction as `TOO_LARGE`.
        DeleteRange {
            /// The keys.
            range: KeyRange,
            /// Whether the outcome has the items that were there before.
            should_return_previous: bool,
        } = 5,
    }

    /// What one step of a transaction did.
    pub enum TransactionOutcome {
        /// The value was set.
        Set {
            /// The previous item, if it was requested.
            previous: Option<Item>,
        } = 1,
        /// The key was deleted or was not there.
        Deleted {
            /// Whether it was there.
            was_deleted: bool,
            /// The previous item, if it was requested.
            previous: Option<Item>,
        } = 2,
        /// The result of a read.
        Read {
            /// The value, absent if the key was.
            item: Option<Item>,
        } = 3,
        /// The number was added to.
        Added {
            /// The new number's distance from 0.
            magnitude: u64,
            /// Whether it is below 0.
            is_negative: bool,
        } = 4,
        /// The result of the read is no longer known: the answer to a repeated request leaves out values that
        /// are large. Read the key at the revision of the answer.
        NotKept {} = 5,
        /// The keys of a range.
        Range {
            /// The entries, in the requested order.
            entries: Vec<KeyValue> [MAX_TRANSACTION_READ_KEYS],
            /// Whether there are more.
            is_truncated: bool,
        } = 6,
        /// The keys of a range were deleted.
        RangeDeleted {
            /// How many there were.
            count: u64,
            /// What they held, in key order, if it was asked for.
            previous: Vec<KeyValue> [MAX_DELETED_KEYS],
        } = 7,
    }
}

numbers! {
    /// The numbers that [`TransactionOperation::Add`] stays within.
    pub enum NumberRange {
        /// 0 to 2^64 - 1.
        Unsigned = 1,
        /// -2^63 to 2^63 - 1.
        Signed = 2,
    }

    /// How a transaction relates what a key has (left) to what it names (right).
    pub enum Relation {
        /// Equal.
        Equal = 1,
        /// Not equal.
        NotEqual = 2,
        /// Left greater than right.
        Greater = 3,
        /// Left less than right.
        Less = 4,
    }
}

record! {
    /// One comparison of a transaction.
    pub struct Compare {
        /// The key.
        pub key: Key,
        /// How the two sides relate.
        pub relation: Relation,
        /// The right side.
        pub target: CompareTarget,
    }

    /// The answer to [`Transact`].
    pub struct TransactResult {
        /// The first comparison that did not hold; absent if all held, and so `then` ran.
        pub failed_compare: Option<u32>,
        /// One outcome for each step of the branch that ran.
        pub outcomes: Vec<TransactionOutcome> [MAX_IMPORT_OPERATIONS],
        /// The revision after the request.
        pub revision: Revision,
    }
}

request! {
    /// Atomically runs the steps of `then` if all comparisons hold, and otherwise the steps of `otherwise`.
    /// Steps that replace or delete more than 32 MiB of values refuse it as `TOO_LARGE`.
    pub struct Transact {
        /// The comparisons, at most 1,000; none means that they hold.
        pub compares: Vec<Compare> [MAX_IMPORT_OPERATIONS],
        /// Steps if they hold, at most 1,000.
        pub then: Vec<TransactionOperation> [MAX_IMPORT_OPERATIONS],
        /// Steps if they do not, at most 1,000.
        pub otherwise: Vec<TransactionOperation> [MAX_BATCH_OPERATIONS],
    }
    number: family::KV, 3;
    reply: TransactResult;
    kind: |_| Kind::Write;
    needs: |transaction| Needs::Rights(transaction.rights());
}

impl WriteOperation {
    /// The key that changes.
    pub fn key(&self) -> &Key {
        match self {
            Self::Set { key, .. } | Self::Delete { key } => key,
        }
    }

    /// A set without TTL or lease.
    pub fn set(key: Key, value: impl Into<Bytes>) -> Self {
        Self::Set { key, value: value.into(), lifetime: Lifetime::Forever {} }
    }

    /// The lease that the key is hung on.
    fn lease(&self) -> Option<LeaseId> {
        match self {
            Self::Set { lifetime: Lifetime::Lease { lease_id }, .. } => Some(*lease_id),
            Self::Set { lifetime: Lifetime::Forever {} | Lifetime::Ttl { .. }, .. }
            | Self::Delete { .. } => None,
        }
    }

    fn action(&self) -> Action {
        match self {
            Self::Set { .. } => Action::Write,
            Self::Delete { .. } => Action::Delete,
        }
    }
}

impl From<WriteOperation> for TransactionOperation {
    fn from(operation: WriteOperation) -> Self {
        Self::Write { operation, should_return_previous: false }
    }
}

impl Compare {
    /// Holds if the key has this value; without a value, if it is absent.
    pub fn value(key: Key, expected: Option<Bytes>) -> Self {
        let target = match expected {
            Some(value) => CompareTarget::Value { value },
            None => CompareTarget::Exists { exists: false },
        };
        Self { key, relation: Relation::Equal, target }
    }
}

impl Compare {
    /// The keys that it reads.
    fn keys(&self) -> Over<'_> {
        if let CompareTarget::Range { range, .. } = &self.target {
            Over::Range(range)
        } else {
            Over::Key(&self.key)
        }
    }

    /// Whether it only checks that a lock or the like is still held with a token that the caller knows. That
    /// needs no right over the keys of the coordination service, and tells no more.
    fn is_fence(&self) -> bool {
        let is_known = |target: &CompareTarget| matches!(target, CompareTarget::CreateRevision { revision } if revision.0 > 0);
        self.relation == Relation::Equal
            && is_known(&self.target)
            && self.key.as_bytes().starts_with(b"__coord:")
    }
}

impl Transact {
    /// Whether it has more than 1,000 comparisons or steps without being an import from another cluster. An
    /// import first writes a row of the federation, which clients cannot write.
    pub fn is_too_long(&self) -> bool {
        let is_import = matches!(self.then.first(), Some(TransactionOperation::Write { operation, .. })
            if operation.key().as_bytes().starts_with(b"_sys:federation/"));
        !is_import && self.compares.len().max(self.then.len()) > MAX_BATCH_OPERATIONS
    }

    /// Makes changes, whatever the store holds.
    pub fn always(operations: impl IntoIterator<Item = impl Into<TransactionOperation>>) -> Self {
        let then = operations.into_iter().map(Into::into).collect();
        Self { compares: Vec::new(), then, otherwise: Vec::new() }
    }

    /// What it reads, compares and changes, in both branches. Adding to a number tells the number, and
    /// who hangs a key on a lease has a say in when its other keys end.
    fn rights(&self) -> Vec<Right<'_>> {
        let right = |action, over| Right { action, over };
        let compared = self.compares.iter().filter(|compare| !compare.is_fence());
        let compared = compared.map(Compare::keys);
        let mut rights: Vec<_> = compared.map(|key| right(Action::Read, key)).collect();
        for step in self.then.iter().chain(&self.otherwise) {
            let (over, action, does_read) = match step {
                TransactionOperation::Write { operation, should_return_previous } => {
                    (Over::Key(operation.key()), Some(operation.action()), *should_return_previous)
                }
                TransactionOperation::Read { key } => (Over::Key(key), None, true),
                TransactionOperation::Add { key, .. } => {
                    (Over::Key(key), Some(Action::Write), true)
                }
                TransactionOperation::ReadRange { range, .. } => (Over::Range(range), None, true),
                TransactionOperation::DeleteRange { range, should_return_previous } => {
                    (Over::Range(range), Some(Action::Delete), *should_return_previous)
                }
            };
            rights.extend(does_read.then(|| right(Action::Read, over)));
            rights.extend(action.map(|action| right(action, over)));
        }
        let leases = [&self.then, &self.otherwise].map(|branch| leases_of(branch).next());
        let is_leased = leases.iter().any(Option::is_some);
        rights.extend(is_leased.then(|| right(Action::Write, Over::LeaseKeys)));
        rights
    }
}

/// The leases that a branch of a transaction hangs keys on.
pub fn leases_of(branch: &[TransactionOperation]) -> impl Iterator<Item = LeaseId> {
    branch.iter().filter_map(|step| match step {
        TransactionOperation::Write { operation, .. } => operation.lease(),
        TransactionOperation::Read { .. }
        | TransactionOperation::Add { .. }
        | TransactionOperation::ReadRange { .. }
        | TransactionOperation::DeleteRange { .. } => None,
    })
}

impl TransactResult {
    /// Whether the comparisons held.
    pub fn is_success(&self) -> bool {
        self.failed_compare.is_none()
    }
}
