//! The trait of a coordination primitive: a pure function of its state, an operation and the log time.

use aspen_api::LogTime;
use aspen_api::Revision;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use bytes::Bytes;

use crate::rows::Objects;

/// What an operation may know beside the state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// The log time, in milliseconds.
    pub(crate) now_ms: LogTime,
    /// Whether an operation that came earlier still waits. Operations that would overtake it wait too.
    pub(crate) is_behind: bool,
}

/// A change of a row beside the object's record. Its key is that of the object, a zero byte and `name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowChange {
    /// The end of the key.
    pub(crate) name: Bytes,
    /// The new value; `None` deletes the row.
    pub(crate) value: Option<Bytes>,
    /// For how long the row is needed, in milliseconds; `None` means without an end.
    pub(crate) lives_ms: Option<u64>,
    /// Bytes of the value that it replaces or deletes, if there are many.
    pub(crate) freed_bytes: usize,
}

impl RowChange {
    /// Sets a row that is needed without an end.
    pub(crate) fn set(name: Bytes, value: Bytes) -> Self {
        Self { name, value: Some(value), lives_ms: None, freed_bytes: 0 }
    }

    /// Deletes a row whose value has so many bytes.
    pub(crate) fn delete(name: Bytes, freed_bytes: usize) -> Self {
        Self { name, value: None, lives_ms: None, freed_bytes }
    }
}

/// A primitive, such as a lock. A value is the state of one object, such as the lock `deploy`.
///
/// The [executor](crate::executor) loads it, applies operations in the order in which they came, and stores
/// what changed in one transaction. If the transaction fails, the executor loads the state again.
pub(crate) trait Machine: Default + Send + Sync + 'static {
    /// Where such objects are stored.
    const TABLE: Objects;
    /// Whether objects have rows beside their record. Rows whose name begins with a byte below 0x80 are loaded
    /// with the object; the others, such as payloads, are read when they are needed.
    const HAS_ROWS: bool = false;
    /// What can be asked.
    type Operation: Send + Sync + 'static;
    /// The reply to an operation: a few kilobytes at most.
    type Reply: Wire + Clone + Send + 'static;

    /// Reads the state in an object's record.
    fn decode(state: Bytes, record: &Item) -> Result<Self, DecodeError>;

    /// The state for the record; `None` if it is that of an object without a record.
    fn encode(&self) -> Option<Bytes>;

    /// For how long the record is needed, in milliseconds; `None` means without an end.
    fn lives_ms(&self, _now_ms: LogTime) -> Option<u64> {
        None
    }

    /// The fencing token of the present holder; 0 while it is not committed. The executor deletes and
    /// creates the record when the token changes, so that the record's create revision is the token. Any
    /// transaction can compare that.
    fn token(&self) -> Option<u64> {
        None
    }

    /// Takes in a row.
    fn load_row(&mut self, _name: &[u8], _value: Bytes) -> Result<(), DecodeError> {
        Ok(())
    }

    /// Carries out an operation. `None` means that it has to wait, and that nothing has changed.
    fn apply(&mut self, operation: &Self::Operation, moment: Moment) -> Option<Self::Reply>;

    /// Whether later operations have to wait behind a waiting operation. Read-only operations need not.
    fn is_in_line(_operation: &Self::Operation) -> bool {
        true
    }

    /// Whether an operation stores data of its caller, so that the caller's team must pay for the transaction.
    fn adds_data(_operation: &Self::Operation) -> bool {
        false
    }

    /// Whether an operation works stored data off, so that a full quota must not refuse it. It may enlarge rows
    /// only a little, and only once; they still count for their owners.
    fn consumes(_operation: &Self::Operation) -> bool {
        false
    }

    /// The answer to an operation that does not wait any longer.
    fn refuse(&self, operation: &Self::Operation, now_ms: LogTime) -> Self::Reply;

    /// The rows that changed since the last call.
    fn take_changes(&mut self) -> Vec<RowChange> {
        Vec::new()
    }

    /// Notes the revision that stored the changes.
    fn committed(&mut self, _revision: Revision) {}

    /// Puts the revision that carried out an operation into its answer.
    fn sign(_answer: &mut Self::Reply, _revision: Revision) {}

    /// The next log time after `now_ms` at which a waiting operation may succeed although no other one comes.
    fn next_change_ms(&self, _now_ms: LogTime) -> Option<LogTime> {
        None
    }
}
