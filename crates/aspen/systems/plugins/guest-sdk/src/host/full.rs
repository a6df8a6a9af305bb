//! Keys and values with all that the store knows of them: versions, revisions, lifetimes and pages.
//!
//! One function of the host, `kv_execute`, takes a [`KvOperation`] as JSON and answers with its result.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::KvBatchOp;
use crate::{Data, HostError, functions};

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// The newest value that any client has written.
    #[default]
    Linearizable,
    /// What this node knows, without asking others.
    Stale,
}

/// An operation for `kv_execute`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum KvOperation {
    /// Reads a key.
    Read {
        /// The key.
        key: Data,
        /// How fresh the answer must be.
        #[serde(default)]
        consistency: Consistency,
    },
    /// Sets a key.
    Write {
        /// The key.
        key: Data,
        /// The value.
        value: Data,
        /// How long the value lives, in milliseconds.
        #[serde(default)]
        ttl_ms: Option<u64>,
        /// The lease that the value lives with.
        #[serde(default)]
        lease_id: Option<u64>,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: Data,
    },
    /// Reads a page of the keys with a prefix.
    Scan {
        /// The prefix.
        prefix: Data,
        /// The most entries of the page, up to 10,000; 0 means 1,000.
        #[serde(default)]
        limit: u32,
        /// Where the page before ended.
        #[serde(default)]
        continuation_token: Option<Data>,
        /// How fresh the answer must be.
        #[serde(default)]
        consistency: Consistency,
    },
    /// Reads up to 100 keys at one revision.
    BatchRead {
        /// The keys.
        keys: Vec<Data>,
    },
    /// Makes up to 100 changes, all or none.
    BatchWrite {
        /// The changes.
        operations: Vec<KvBatchOp>,
    },
    /// Sets a key if it has the expected value.
    Cas {
        /// The key.
        key: Data,
        /// The value that it must have; `None` if it must be absent.
        #[serde(default)]
        expected: Option<Data>,
        /// The new value.
        new_value: Data,
    },
    /// Deletes a key if it has the expected value.
    Cad {
        /// The key.
        key: Data,
        /// The value that it must have.
        expected: Data,
    },
    /// Makes up to 100 changes if all conditions hold.
    ConditionalBatch {
        /// The conditions.
        conditions: Vec<KvCondition>,
        /// The changes.
        operations: Vec<KvBatchOp>,
    },
}

impl KvOperation {
    /// The permission that it needs.
    pub fn permission(&self) -> &'static str {
        match self {
            Self::Read { .. } | Self::Scan { .. } | Self::BatchRead { .. } => "kv_read",
            Self::Write { .. }
            | Self::Delete { .. }
            | Self::BatchWrite { .. }
            | Self::Cas { .. }
            | Self::Cad { .. }
            | Self::ConditionalBatch { .. } => "kv_write",
        }
    }

    /// All keys that it touches, and the prefix of a scan.
    pub fn keys(&self) -> Vec<&Data> {
        match self {
            Self::Read { key, .. }
            | Self::Write { key, .. }
            | Self::Delete { key }
            | Self::Scan { prefix: key, .. }
            | Self::Cas { key, .. }
            | Self::Cad { key, .. } => vec![key],
            Self::BatchRead { keys } => keys.iter().collect(),
            Self::BatchWrite { operations } => operations.iter().map(KvBatchOp::key).collect(),
            Self::ConditionalBatch { conditions, operations } => {
                let compared = conditions.iter().map(|condition| &condition.key);
                compared.chain(operations.iter().map(KvBatchOp::key)).collect()
            }
        }
    }
}

/// What a key must hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvCondition {
    /// The key.
    pub key: Data,
    /// The value that it must have; `None` if it must be absent.
    #[serde(default)]
    pub expected: Option<Data>,
}

/// A value and where it stands in history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvItem {
    /// The value.
    pub value: Data,
    /// How often the key was written since it was created.
    pub version: u64,
    /// The revision that created the key.
    pub create_revision: u64,
    /// The revision that wrote this value.
    pub mod_revision: u64,
    /// When the value ends, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

/// The result of [`kv_read_full`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvReadResult {
    /// What the key holds; `None` if it is absent.
    pub item: Option<KvItem>,
    /// The revision that was read.
    pub revision: u64,
}

/// The result of a change without a condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvWriteResult {
    /// The revision after the change.
    pub revision: u64,
}

/// The result of a change with conditions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvChangeResult {
    /// Whether the conditions held.
    pub is_success: bool,
    /// The first condition that did not hold.
    pub failed_condition: Option<u32>,
    /// If one did not hold, the value that its key has.
    pub actual_value: Option<Data>,
    /// The revision after the call.
    pub revision: u64,
}

/// A key of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvScanEntry {
    /// The key.
    pub key: Data,
    /// What it holds.
    pub item: KvItem,
}

/// The result of [`kv_scan_full`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvScanResult {
    /// The entries, ascending.
    pub entries: Vec<KvScanEntry>,
    /// Where the next page begins; `None` on the last page.
    pub continuation_token: Option<Data>,
    /// The revision that was read.
    pub revision: u64,
}

/// The result of [`kv_batch_read_full`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvBatchReadResult {
    /// One element for each key, in the order of the keys.
    pub items: Vec<Option<KvItem>>,
    /// The revision that was read.
    pub revision: u64,
}

fn execute<T: DeserializeOwned>(operation: &KvOperation) -> Result<T, HostError> {
    let result = functions::kv_execute(&serde_json::to_vec(operation)?).value()?;
    serde_json::from_slice(&result).map_err(|e| HostError::new("ABI_MISMATCH", e.to_string()))
}

/// Reads a key. Needs `kv_read`.
pub fn kv_read_full(
    key: impl Into<Data>,
    consistency: Consistency,
) -> Result<KvReadResult, HostError> {
    execute(&KvOperation::Read { key: key.into(), consistency })
}

/// Sets a key, which may live for a time in milliseconds, or as long as a lease. Needs `kv_write`.
pub fn kv_write_full(
    key: impl Into<Data>,
    value: impl Into<Data>,
    ttl_ms: Option<u64>,
    lease_id: Option<u64>,
) -> Result<KvWriteResult, HostError> {
    let key = key.into();
    let value = value.into();
    execute(&KvOperation::Write { key, value, ttl_ms, lease_id })
}

/// Deletes a key. Needs `kv_write`.
pub fn kv_delete_full(key: impl Into<Data>) -> Result<KvWriteResult, HostError> {
    execute(&KvOperation::Delete { key: key.into() })
}

/// Reads a page of the keys with a prefix. Needs `kv_read`.
pub fn kv_scan_full(
    prefix: impl Into<Data>,
    limit: u32,
    continuation_token: Option<Data>,
) -> Result<KvScanResult, HostError> {
    let prefix = prefix.into();
    let consistency = Consistency::Linearizable;
    execute(&KvOperation::Scan { prefix, limit, continuation_token, consistency })
}

/// Reads up to 100 keys at one revision. Needs `kv_read`.
pub fn kv_batch_read_full(keys: Vec<Data>) -> Result<KvBatchReadResult, HostError> {
    execute(&KvOperation::BatchRead { keys })
}

/// Makes up to 100 changes, all or none. Needs `kv_write`.
pub fn kv_batch_write_full(operations: Vec<KvBatchOp>) -> Result<KvWriteResult, HostError> {
    execute(&KvOperation::BatchWrite { operations })
}

/// Sets a key if it has the expected value; without one, if it is absent. Needs `kv_write`.
pub fn kv_cas_full(
    key: impl Into<Data>,
    expected: Option<Data>,
    new_value: impl Into<Data>,
) -> Result<KvChangeResult, HostError> {
    execute(&KvOperation::Cas { key: key.into(), expected, new_value: new_value.into() })
}

/// Deletes a key if it has the expected value. Needs `kv_write`.
pub fn kv_cad_full(
    key: impl Into<Data>,
    expected: impl Into<Data>,
) -> Result<KvChangeResult, HostError> {
    execute(&KvOperation::Cad { key: key.into(), expected: expected.into() })
}

/// Makes up to 100 changes if all conditions hold. Needs `kv_write`.
pub fn kv_conditional_batch_full(
    conditions: Vec<KvCondition>,
    operations: Vec<KvBatchOp>,
) -> Result<KvChangeResult, HostError> {
    execute(&KvOperation::ConditionalBatch { conditions, operations })
}
