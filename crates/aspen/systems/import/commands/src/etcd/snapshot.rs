//! Reads a file of `etcdctl snapshot save`: a bbolt database, and then its SHA-256.
//!
//! The bucket `key` has all versions of all keys, by revision. Only the offsets of the newest stay in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;

use aspen_api::Prefix;
use bytes::Bytes;
use prost::Message;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::bolt::{Bolt, damaged};
use super::limits::{MAX_PAGE_KEYS, PAGE_BYTES};
use super::proto::{KeyValue, Lease, RangeResponse};

/// A revision is two big-endian numbers with `_` between them. A deletion has one more byte.
const REVISION_BYTES: usize = 17;

pub(super) struct Snapshot {
    bolt: Bolt,
    /// The offset and the size of each key's message.
    keys: BTreeMap<Bytes, (u64, usize)>,
    /// The seconds that each lease was granted.
    pub(super) leases: BTreeMap<u64, u64>,
    pub(super) revision: u64,
}

fn verify(bolt: &Bolt, file_bytes: u64) -> io::Result<()> {
    let end = file_bytes.saturating_sub(SHA256_OUTPUT_LEN as u64);
    let mut hash = Context::new(&SHA256);
    for offset in (0..end).step_by(PAGE_BYTES) {
        hash.update(&bolt.read(offset, (end - offset).min(PAGE_BYTES as u64) as usize)?);
    }
    if hash.finish().as_ref() == bolt.read(end, SHA256_OUTPUT_LEN)? {
        return Ok(());
    }
    Err(io::Error::other(
        "its checksum is wrong, so it is damaged, incomplete, or a copy from etcd's data folder",
    ))
}

fn revision_of(bytes: &[u8]) -> io::Result<u64> {
    bytes.first_chunk().map(|first| u64::from_be_bytes(*first)).ok_or_else(damaged)
}

impl Snapshot {
    /// Reads the whole file, and blocks meanwhile.
    pub(super) fn open(path: &str, prefix: &Prefix) -> io::Result<Self> {
        let file = File::open(path)?;
        let file_bytes = file.metadata()?.len();
        let bolt = Bolt::open(file)?;
        verify(&bolt, file_bytes)?;
        let mut keys = BTreeMap::new();
        let mut revision = 1;
        bolt.bucket("key", &mut |at, value, offset| {
            revision = revision_of(at)?;
            let key = KeyValue::decode(value).map_err(|_| damaged())?.key;
            if at.len() > REVISION_BYTES {
                keys.remove(&key);
            } else if key.starts_with(prefix.as_bytes()) {
                keys.insert(key, (offset, value.len()));
            }
            Ok(())
        })?;
        // A compaction removes the last revision if that was a deletion.
        bolt.bucket("meta", &mut |name, value, _| {
            if name == b"scheduledCompactRev" {
                revision = revision.max(revision_of(value)?);
            }
            Ok(())
        })?;
        let mut leases = BTreeMap::new();
        bolt.bucket("lease", &mut |_, value, _| {
            let Lease { id, ttl } = Lease::decode(value).map_err(|_| damaged())?;
            leases.insert(id, ttl);
            Ok(())
        })?;
        Ok(Self { bolt, keys, leases, revision })
    }

    pub(super) fn page(&self, from: Bytes) -> io::Result<RangeResponse> {
        let mut page = RangeResponse { count: self.keys.len() as u64, ..RangeResponse::default() };
        let mut bytes = 0;
        for (_, (offset, length)) in self.keys.range(from..) {
            page.more = page.kvs.len() >= MAX_PAGE_KEYS || bytes >= PAGE_BYTES;
            if page.more {
                break;
            }
            let message = Bytes::from(self.bolt.read(*offset, *length)?);
            page.kvs.push(KeyValue::decode(message).map_err(|_| damaged())?);
            bytes += length;
        }
        Ok(page)
    }
}
