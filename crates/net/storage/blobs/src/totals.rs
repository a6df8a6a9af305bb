//! The keys of the blob store, and running totals of their entries. Each checkpoint stores the totals, so
//! neither startup nor an idle node scans the entries.
//!
//! ```text
//! b · hash       the record of a blob
//! p · hash       a piece: `PieceMeta`, and its plain or compressed bytes as the body
//! p · hash · 1   what has happened to the piece since: `PieceState`
//! s              the state of the scrub, as JSON
//! y              the policies, as JSON
//! n              the other nodes of a mesh, as JSON
//! ```

use std::collections::BTreeMap;

use net_wire::DecodeError;
use net_wire::schema::{Input, Wire};

use crate::BlobHash;
use crate::limits::PLACEMENT_GROUPS;
use crate::pieces::PieceMeta;
use crate::pressure::on_disk;
use crate::quotas::QuotaId;
use crate::record::Record;
use crate::segments::Entry;

/// The first byte of the keys of records.
pub(crate) const RECORD: u8 = b'b';
/// The first byte of the keys of pieces.
pub(crate) const PIECE: u8 = b'p';
/// The key of the scrub.
pub(crate) const SCRUB: &[u8] = b"s";
/// The key of the policies.
pub(crate) const POLICIES: &[u8] = b"y";
/// The key of the nodes that this one remembers.
pub(crate) const ROSTER: &[u8] = b"n";

/// The key of a record or a piece.
pub(crate) fn key(kind: u8, hash: &BlobHash) -> Vec<u8> {
    [&[kind], &hash.0[..]].concat()
}

/// The kind and the hash in the key of a record or a piece.
pub(crate) fn split_key(key: &[u8]) -> Option<(u8, BlobHash)> {
    let (kind, hash) = key.split_first()?;
    Some((*kind, BlobHash(hash.try_into().ok()?)))
}

/// Whether an entry begins or ceases to count.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Added,
    Removed,
}

impl Change {
    /// Sums wrap, so that digests can be sums too.
    pub(crate) fn apply(self, sum: &mut u64, by: u64) {
        *sum = match self {
            Self::Added => sum.wrapping_add(by),
            Self::Removed => sum.wrapping_sub(by),
        };
    }

    /// The same for a sum in a map that has no zeros.
    fn apply_at<K: Ord>(self, sums: &mut BTreeMap<K, u64>, key: K, by: u64) {
        let mut sum = sums.remove(&key).unwrap_or(0);
        self.apply(&mut sum, by);
        if sum != 0 {
            sums.insert(key, sum);
        }
    }
}

/// The sums of all entries. Pieces count with their size on the disk, after compression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Blobs that have a name.
    pub(crate) blobs: u64,
    /// Bytes of their pieces or shards. Pieces that blobs share count for each.
    pub(crate) blob_bytes: u64,
    /// The sum of their [`Record::plain_bytes`].
    pub(crate) plain_bytes: u64,
    /// How many of them are damaged here, in each placement group that has some.
    pub(crate) damaged: BTreeMap<u32, u64>,
    /// Bytes of all pieces.
    pub(crate) piece_bytes: u64,
    /// What they take [`on_disk`].
    pub(crate) disk_bytes: u64,
    /// The same for each quota.
    pub(crate) quota_bytes: BTreeMap<QuotaId, u64>,
    /// The digest of the records of each placement group that has some.
    pub(crate) digests: BTreeMap<u32, u64>,
}

impl Totals {
    pub(crate) fn count(&mut self, key: &[u8], entry: &Entry, change: Change) {
        match split_key(key) {
            Some((RECORD, hash)) => {
                let Ok(record) = Record::decode(hash, entry.value.clone()) else { return };
                change.apply_at(&mut self.digests, hash.group(), record.digest());
                if record.wanted() > 0 {
                    change.apply(&mut self.blobs, 1);
                    change.apply(&mut self.blob_bytes, record.stored_bytes);
                    change.apply(&mut self.plain_bytes, record.plain_bytes());
                    change.apply_at(&mut self.damaged, hash.group(), record.is_damaged.into());
                }
            }
            Some((PIECE, _)) => {
                let bytes = entry.body_bytes.into();
                change.apply(&mut self.piece_bytes, bytes);
                change.apply(&mut self.disk_bytes, on_disk(bytes));
                if let Ok(PieceMeta { quota_id: Some(quota_id), .. }) =
                    Wire::from_bytes(entry.value.clone())
                {
                    change.apply_at(&mut self.quota_bytes, quota_id, on_disk(bytes));
                }
            }
            Some(_) | None => {}
        }
    }

    /// The digests of all groups in order; 0 for a group without records.
    pub(crate) fn all_digests(&self) -> Vec<u64> {
        (0..PLACEMENT_GROUPS).map(|group| self.digests.get(&group).copied().unwrap_or(0)).collect()
    }
}

fn put_map<K: Wire>(map: &BTreeMap<K, u64>, out: &mut Vec<u8>) {
    (map.len() as u64).put(out);
    for (key, sum) in map {
        key.put(out);
        sum.put(out);
    }
}

fn take_map<K: Wire + Ord>(input: &mut Input) -> Result<BTreeMap<K, u64>, DecodeError> {
    (0..u64::take(input)?).map(|_| Ok((K::take(input)?, u64::take(input)?))).collect()
}

impl Wire for Totals {
    fn put(&self, out: &mut Vec<u8>) {
        let sums =
            [self.blobs, self.blob_bytes, self.plain_bytes, self.piece_bytes, self.disk_bytes];
        sums.iter().for_each(|sum| sum.put(out));
        put_map(&self.damaged, out);
        put_map(&self.quota_bytes, out);
        put_map(&self.digests, out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            blobs: u64::take(input)?,
            blob_bytes: u64::take(input)?,
            plain_bytes: u64::take(input)?,
            piece_bytes: u64::take(input)?,
            disk_bytes: u64::take(input)?,
            damaged: take_map(input)?,
            quota_bytes: take_map(input)?,
            digests: take_map(input)?,
        })
    }
}
