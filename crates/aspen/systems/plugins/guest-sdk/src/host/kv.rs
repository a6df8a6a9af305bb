//! Host functions that read and write keys.

use serde::{Deserialize, Serialize};

use crate::functions::{self, Reply};
use crate::{Data, Entry, HostError};

/// Attempts of [`cas_update`].
const ATTEMPTS: usize = 100;

/// Reads a key, linearizably; `None` if it is absent. Needs `kv_read`.
pub fn kv_get_value(key: impl AsRef<[u8]>) -> Result<Option<Data>, HostError> {
    Ok(functions::kv_get(key.as_ref()).found()?.map(Data))
}

/// Sets a key to a value of at most 1.5 MiB. Needs `kv_write`.
pub fn kv_put_value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), HostError> {
    functions::kv_put(key.as_ref(), value.as_ref()).value().map(drop)
}

/// Deletes a key. An absent key is no error. Needs `kv_write`.
pub fn kv_delete_key(key: impl AsRef<[u8]>) -> Result<(), HostError> {
    functions::kv_delete(key.as_ref()).value().map(drop)
}

/// Reads the keys with a prefix, in ascending order. The limit is at most 10,000; 0 means 1,000. Needs
/// `kv_read`.
pub fn kv_scan_prefix(prefix: impl AsRef<[u8]>, limit: u32) -> Result<Vec<Entry>, HostError> {
    let found = functions::kv_scan(prefix.as_ref(), &limit.to_le_bytes()).value()?;
    read_entries(&found)
        .ok_or_else(|| HostError::new("ABI_MISMATCH", "the list of keys is damaged"))
}

/// Reads a count of entries, and of each entry the length and bytes of key and value.
fn read_entries(mut list: &[u8]) -> Option<Vec<Entry>> {
    fn number(list: &mut &[u8]) -> Option<usize> {
        let (number, rest) = list.split_first_chunk()?;
        *list = rest;
        Some(u32::from_le_bytes(*number) as usize)
    }
    fn bytes(list: &mut &[u8]) -> Option<Data> {
        let len = number(list)?;
        let (bytes, rest) = list.split_at_checked(len)?;
        *list = rest;
        Some(bytes.into())
    }
    let count = number(&mut list)?;
    let entries = (0..count)
        .map(|_| Some(Entry { key: bytes(&mut list)?, value: bytes(&mut list)? }))
        .collect::<Option<_>>()?;
    list.is_empty().then_some(entries)
}

/// Why [`kv_compare_and_swap`] did not set a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CasError {
    /// The key has this value, or is absent.
    Conflict(Option<Data>),
    /// The host failed.
    Host(HostError),
}

impl From<CasError> for HostError {
    fn from(error: CasError) -> Self {
        match error {
            CasError::Conflict(_) => Self::new("CAS_CONFLICT", "the value has changed"),
            CasError::Host(error) => error,
        }
    }
}

/// Sets a key if it has the expected value; without one, if it is absent. Needs `kv_write`.
pub fn kv_compare_and_swap(
    key: impl AsRef<[u8]>,
    expected: Option<&[u8]>,
    value: impl AsRef<[u8]>,
) -> Result<(), CasError> {
    // Nothing means absent; a value follows a byte, so that it can be empty.
    let expected = expected.map_or_else(Vec::new, |value| [b"\x01", value].concat());
    match functions::kv_cas(key.as_ref(), &expected, value.as_ref()) {
        Reply::Conflict(actual) => Err(CasError::Conflict(actual.map(Data))),
        reply => reply.value().map(drop).map_err(CasError::Host),
    }
}

/// Computes a new value from the old one, stores it and returns it. Retries if another writer was faster. Needs
/// `kv_read` and `kv_write`.
pub fn cas_update(
    key: impl AsRef<[u8]>,
    compute: impl Fn(Option<&Data>) -> Data,
) -> Result<Data, HostError> {
    let key = key.as_ref();
    let mut old = kv_get_value(key)?;
    for _ in 0..ATTEMPTS {
        let value = compute(old.as_ref());
        match kv_compare_and_swap(key, old.as_deref(), &value) {
            Ok(()) => return Ok(value),
            Err(CasError::Conflict(actual)) => old = actual,
            Err(CasError::Host(error)) => return Err(error),
        }
    }
    Err(HostError::new("CAS_CONFLICT", "other writers were faster each time; retry"))
}

/// A change of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvBatchOp {
    /// Sets a key.
    Set {
        /// The key.
        key: Data,
        /// The value.
        value: Data,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: Data,
    },
}

impl KvBatchOp {
    /// The key that changes.
    pub fn key(&self) -> &Data {
        match self {
            Self::Set { key, .. } | Self::Delete { key } => key,
        }
    }
}

/// Makes up to 100 changes, all or none. Needs `kv_write`.
pub fn kv_batch_write(operations: &[KvBatchOp]) -> Result<(), HostError> {
    functions::kv_batch(&serde_json::to_vec(operations)?).value().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_keys_are_read_whole_or_not_at_all() {
        let list = [&[1, 0, 0, 0][..], &[1, 0, 0, 0], b"a", &[2, 0, 0, 0], b"\0b"].concat();
        let entry = Entry { key: "a".into(), value: "\0b".into() };
        assert_eq!(read_entries(&list), Some(vec![entry]));
        assert_eq!(read_entries(&[0; 4]), Some(vec![]));
        for end in 0..list.len() {
            assert_eq!(read_entries(&list[..end]), None);
        }
        assert_eq!(read_entries(&[list, vec![0]].concat()), None);
        assert_eq!(read_entries(&[0xff; 8]), None);
    }
}
