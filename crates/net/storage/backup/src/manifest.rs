//! A backup's manifest, and the records in its lists of blobs and logs. All are MessagePack with field names.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use net_blobs::{BlobHash, Policy};
use net_daemons::backup::Links;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{BackupError, Result, Tree};

/// The root of one backup.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// Its name: the time of its start in UTC, and random digits.
    pub id: String,
    /// When it began, Unix milliseconds.
    pub created_ms: u64,
    /// Tells a mesh or cluster from others, also from one that was restored from its backup.
    pub origin: String,
    /// Whether a schedule has made it.
    pub is_scheduled: bool,
    /// The rows, if it is of a cluster.
    pub rows: Option<Rows>,
    /// The number of its blobs.
    pub blob_count: u64,
    /// The number of its logs, without those of the mesh itself and of daemons.
    pub log_count: u64,
    /// The number of its daemons; each replica counts.
    pub daemon_count: u64,
    /// Bytes of all its data. Data that occurs twice counts twice.
    pub bytes: u64,
    /// Bytes that it has added to the archive.
    pub added_bytes: u64,
    /// The number of things that could not be read.
    pub gap_count: u64,
    /// The first of them, each with the reason.
    pub gaps: Vec<String>,
    /// What no backup has, for people.
    pub left_out: Vec<String>,
    /// The first secret of the mesh, from which the keys of daemons derive.
    pub(crate) secret: Bytes,
    pub(crate) policies: BTreeMap<String, Policy>,
    /// Records of [`SavedBlob`], by their hashes.
    pub(crate) blobs: Tree,
    /// Records of [`SavedLog`].
    pub(crate) logs: Tree,
}

/// The rows of a cluster at one revision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rows {
    /// Their records.
    pub records: Tree,
    /// The revision.
    pub revision: u64,
    /// The number of keys.
    pub key_count: u64,
    /// The version of their layout.
    pub version: u32,
    /// The version of a member's program, such as `0.1.0`. It and all later versions can restore the rows.
    pub program_version: String,
    /// The feature level of the cluster.
    pub level: u32,
    /// Whether the cluster rejected requests without a token.
    #[serde(default)]
    pub requires_tokens: bool,
    /// The keys of its secrets, which only the recovery key opens. Empty if the cluster has no recovery key.
    pub seal_keys: Bytes,
}

/// A blob. Its root is the chunk with its hash.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedBlob {
    pub(crate) hash: BlobHash,
    pub(crate) bytes: u64,
    /// The names that keep it, each with its copies; 0 for the usual number.
    pub(crate) names: BTreeMap<String, usize>,
    pub(crate) team: Option<String>,
}

/// A log from `first` until before `end`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedLog {
    /// Without members.
    pub(crate) manifest: net_redex::Manifest,
    pub(crate) first: u64,
    pub(crate) end: u64,
    pub(crate) chunks: Vec<LogChunk>,
    /// The hash of the last entry. A later backup continues here only if the log still has that entry.
    pub(crate) last_entry: Option<BlobHash>,
    /// For the history of a daemon.
    pub(crate) links: Links,
}

/// A chunk whose records are entries of a log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LogChunk {
    pub(crate) hash: BlobHash,
    /// The sequence number after its last event.
    pub(crate) end: u64,
    pub(crate) bytes: u64,
}

/// The id of a backup that begins at a time. Ids sort by their times.
pub(crate) fn new_id(now_ms: u64) -> String {
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(now_ms));
    let time = time.to_string().replace(['-', ':', 'Z'], "").replace('T', "-");
    format!("{time}-{}", &crate::key::random_id()[..6])
}

pub(crate) fn is_id(text: &str) -> bool {
    let lengths = text.split('-').map(str::len);
    lengths.eq([8, 6, 6]) && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("these types have no value that MessagePack lacks")
}

/// The bytes are authenticated, so only another version can have written invalid ones.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    rmp_serde::from_slice(bytes).map_err(|error| {
        BackupError::Invalid(format!("another version has written this backup: {error}"))
    })
}
