//! The keys of the records that fences compare.

use aspen_api::kv::{Compare, CompareTarget, Relation};
use aspen_api::{ApiError, ErrorCode, Key, Revision};
use aspen_table::Table;
use bytes::Bytes;

/// The pattern of the keys of locks.
pub const LOCK_KEYS: &str = "__coord:lock:{}";
/// The pattern of the keys of elections.
pub const ELECTION_KEYS: &str = "__coord:election:{}";
/// The pattern of the keys of read-write locks.
pub const RWLOCK_KEYS: &str = "__coord:rwlock:{}";

/// The key of an object's record.
pub fn object_key(table: &Table<Key, Bytes>, name: &Key) -> Result<Key, ApiError> {
    // A zero byte separates the object from the names of its rows.
    if name.as_bytes().contains(&0) {
        let text = "names of locks, queues and the like have no zero byte";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    table.key(name)
}

/// Holds as long as the record of an object was created with this token.
pub(crate) fn fence(pattern: &'static str, name: &Key, token: u64) -> Result<Compare, ApiError> {
    let key = object_key(&Table::raw("fences", pattern), name)?;
    let target = CompareTarget::CreateRevision { revision: Revision(token) };
    Ok(Compare { key, relation: Relation::Equal, target })
}
