//! Stores and reads this node's pieces by their hashes.
//!
//! Invariants:
//! - Each read verifies the hash of the plain bytes.
//! - A damaged piece counts as missing, but stays until it is replaced or collected, because the read error may
//!   be transient.
//! - Storing a piece again resets its age, which protects it from garbage collection.

use std::collections::HashSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use net_types::{lock, lock_for_disk};
use net_wire::record;
use net_wire::schema::Wire;

use crate::erasure::is_shard;
use crate::limits::MAX_PIECE_BYTES;
use crate::quotas::QuotaId;
use crate::segments::{Entry, Segments};
use crate::totals::{PIECE, key, split_key};
use crate::tree::Node;
use crate::{BlobHash, decompress};

/// Locks for pieces, by the first byte of their hashes.
const LOCKS: usize = 256;
/// Entries that one step of a sweep reads.
const PAGE: usize = 1_024;
/// A piece's renewal is written at most once in this time, or in a shorter retention. So readers cannot fill
/// the disk.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(600);

record! {
    /// The value of a piece.
    pub struct PieceMeta {
        /// When it was stored, Unix nanoseconds.
        pub stored_ns: u64,
        /// The quota that it counts for.
        pub quota_id: Option<QuotaId>,
        /// Whether its body is a zstd frame.
        pub is_compressed: bool,
    }

    /// What has happened to a piece since it was stored.
    #[derive(Default)]
    pub struct PieceState {
        /// When it was renewed, Unix nanoseconds.
        pub renewed_ns: u64,
        /// Whether its last read has failed.
        pub is_damaged: bool,
    }
}

/// The pieces on disk.
pub(crate) struct Pieces {
    segments: Arc<Segments>,
    locks: Vec<Mutex<()>>,
    /// The time of the last renewal that was not written, Unix nanoseconds.
    unwritten_ns: AtomicU64,
    /// Time between two written renewals. A collection keeps pieces up to so much longer than it was asked to.
    renewal_ns: u64,
    /// While a collection runs: the pieces of blobs that were recorded since it began.
    pinned: Mutex<Option<HashSet<BlobHash>>>,
}

/// A piece with its kind.
pub(crate) struct Piece {
    pub(crate) bytes: Bytes,
    pub(crate) is_node: bool,
}

impl Piece {
    /// The node that this piece is, if it is one.
    pub(crate) fn node(&self) -> Result<Option<Node>, net_wire::DecodeError> {
        self.is_node.then(|| Node::decode(self.bytes.clone())).transpose()
    }
}

/// A piece as the disk stores it.
#[derive(Clone, Copy)]
pub(crate) struct Body<'b> {
    pub(crate) bytes: &'b [u8],
    pub(crate) is_compressed: bool,
}

/// The result of storing a piece.
pub(crate) enum Written {
    New,
    /// The piece was here already.
    Nothing,
    /// It has replaced a damaged piece, whose size may differ.
    Over(Space),
}

/// The disk space of a piece, and the quota that it counts for.
pub(crate) struct Space {
    pub(crate) bytes: u64,
    pub(crate) quota_id: Option<QuotaId>,
}

fn unix_ns(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

fn state_key(hash: &BlobHash) -> Vec<u8> {
    [key(PIECE, hash), vec![1]].concat()
}

fn decode<T: Wire>(entry: &Entry) -> io::Result<T> {
    T::from_bytes(entry.value.clone()).map_err(io::Error::other)
}

fn space_of(entry: &Entry) -> io::Result<Space> {
    Ok(Space { bytes: entry.body_bytes.into(), quota_id: decode::<PieceMeta>(entry)?.quota_id })
}

impl Pieces {
    pub(crate) fn new(segments: Arc<Segments>, retention: Duration) -> Self {
        let renewal_ns = RENEWAL_INTERVAL.min(retention).as_nanos() as u64;
        let locks = (0..LOCKS).map(|_| Mutex::default()).collect();
        Self {
            segments,
            locks,
            unwritten_ns: AtomicU64::new(0),
            renewal_ns,
            pinned: Mutex::default(),
        }
    }

    /// Has a piece, or the record of its blob, alone.
    pub(crate) fn lock_piece(&self, hash: &BlobHash) -> MutexGuard<'_, ()> {
        lock_for_disk(&self.locks[usize::from(hash.0[0]) % LOCKS])
    }

    fn state(&self, hash: &BlobHash) -> io::Result<PieceState> {
        let entry = self.segments.get(&state_key(hash))?;
        entry.map_or_else(|| Ok(PieceState::default()), |entry| decode(&entry))
    }

    /// Whether a piece takes space here, even if it is damaged.
    pub(crate) fn is_stored(&self, hash: &BlobHash) -> io::Result<bool> {
        Ok(self.segments.get(&key(PIECE, hash))?.is_some())
    }

    /// Whether a piece is here, and not known to be damaged.
    pub(crate) fn has(&self, hash: &BlobHash) -> io::Result<bool> {
        Ok(self.is_stored(hash)? && !self.state(hash)?.is_damaged)
    }

    /// The same, and a collection that runs now keeps the piece.
    pub(crate) fn pin(&self, hash: &BlobHash) -> io::Result<bool> {
        let _guard = self.lock_piece(hash);
        let is_here = self.has(hash)?;
        if let Some(pinned) = lock(&self.pinned).as_mut().filter(|_| is_here) {
            pinned.insert(*hash);
        }
        Ok(is_here)
    }

    /// Begins or ends a collection.
    pub(crate) fn set_collecting(&self, is_collecting: bool) {
        *lock(&self.pinned) = is_collecting.then(HashSet::new);
    }

    /// When a piece was last stored or renewed as far as the disk tells, and its state.
    fn age(&self, hash: &BlobHash, entry: &Entry) -> io::Result<(u64, PieceState)> {
        let state = self.state(hash)?;
        Ok((decode::<PieceMeta>(entry)?.stored_ns.max(state.renewed_ns), state))
    }

    /// Makes a piece young again, if it is here.
    pub(crate) fn renew(&self, hash: &BlobHash) -> io::Result<()> {
        let _guard = self.lock_piece(hash);
        let Some(entry) = self.segments.get(&key(PIECE, hash))? else { return Ok(()) };
        let (last_ns, state) = self.age(hash, &entry)?;
        let renewed_ns = unix_ns(SystemTime::now());
        if renewed_ns.saturating_sub(last_ns) < self.renewal_ns {
            self.unwritten_ns.store(renewed_ns, Ordering::Relaxed);
        } else {
            // A full disk must answer readers. An upload fails at its end if the piece is gone by then.
            let _ = self.segments.set(
                &state_key(hash),
                &PieceState { renewed_ns, ..state }.to_bytes(),
                &[],
            );
        }
        Ok(())
    }

    /// Stores a piece. The caller has computed its hash. A piece that replaces a damaged one keeps its quota.
    pub(crate) fn put(
        &self,
        hash: &BlobHash,
        Body { bytes, is_compressed }: Body<'_>,
        quota_id: Option<QuotaId>,
    ) -> io::Result<Written> {
        self.renew(hash)?;
        if self.get(hash)?.is_some() {
            return Ok(Written::Nothing);
        }
        let _guard = self.lock_piece(hash);
        let key = key(PIECE, hash);
        let old = self.segments.get(&key)?.as_ref().map(space_of).transpose()?;
        let quota_id = old.as_ref().map_or(quota_id, |old| old.quota_id);
        let meta = PieceMeta { stored_ns: unix_ns(SystemTime::now()), quota_id, is_compressed };
        self.segments.set(&key, &meta.to_bytes(), bytes)?;
        self.segments.delete(&state_key(hash))?;
        Ok(old.map_or(Written::New, Written::Over))
    }

    /// Reads a piece. A piece that is damaged or cannot be read counts as missing.
    pub(crate) fn get(&self, hash: &BlobHash) -> io::Result<Option<Piece>> {
        let key = key(PIECE, hash);
        let Some((entry, bytes)) = self.segments.read(&key)? else { return Ok(None) };
        let is_compressed = decode::<PieceMeta>(&entry)?.is_compressed;
        let checked = |body: Bytes| {
            let bytes =
                if is_compressed { decompress(&body, MAX_PIECE_BYTES)?.into() } else { body };
            let is_node =
                hash.kind_of(&bytes).or_else(|| is_shard(hash, &bytes).then_some(false))?;
            Some(Piece { bytes, is_node })
        };
        let piece = bytes.and_then(checked);
        let is_damaged = piece.is_none();
        if self.state(hash)?.is_damaged == is_damaged {
            return Ok(piece);
        }
        let _guard = self.lock_piece(hash);
        // Another thread may have replaced it meanwhile. A compaction leaves the value as it is.
        if self.segments.get(&key)?.is_some_and(|now| now.value == entry.value) {
            if is_damaged {
                tracing::error!(target: "net::blobs", %hash, segment = entry.segment, "a piece is damaged on disk");
            }
            let state = PieceState { is_damaged, ..self.state(hash)? };
            // On a full disk the next read finds the damage again.
            let _ = self.segments.set(&state_key(hash), &state.to_bytes(), &[]);
        }
        Ok(piece)
    }

    /// Shows `see` each piece.
    fn for_each(&self, mut see: impl FnMut(BlobHash, &Entry) -> io::Result<()>) -> io::Result<()> {
        let mut from = vec![PIECE];
        loop {
            let page = self.segments.scan(&from, &[PIECE + 1], PAGE)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            from = [last, &[0][..]].concat();
            for (key, entry) in &page {
                split_key(key).map_or(Ok(()), |(_, hash)| see(hash, entry))?;
            }
        }
    }

    /// Notes that the pieces in missing segments are damaged.
    pub(crate) fn note_missing_segments(&self) -> io::Result<()> {
        let missing = self.segments.missing()?;
        if missing.is_empty() {
            return Ok(());
        }
        self.for_each(|hash, entry| {
            if missing.contains(&entry.segment) && self.has(&hash)? {
                self.get(&hash).map(drop)
            } else {
                Ok(())
            }
        })
    }

    /// Removes pieces that were stored up to `limit` and that are not kept, or only tells of them. `is_kept`
    /// runs under the piece's lock.
    pub(crate) fn sweep(
        &self,
        is_kept: &dyn Fn(&BlobHash) -> io::Result<bool>,
        (limit, is_dry): (SystemTime, bool),
        tell: &mut dyn FnMut(Space),
    ) -> io::Result<()> {
        self.for_each(|hash, _| {
            let _guard = self.lock_piece(&hash);
            let is_pinned = lock(&self.pinned).as_ref().is_some_and(|all| all.contains(&hash));
            if !is_pinned && !is_kept(&hash)? {
                self.remove_if_old(&hash, unix_ns(limit), is_dry)?.map(&mut *tell);
            }
            Ok(())
        })
    }

    fn remove_if_old(
        &self,
        hash: &BlobHash,
        limit_ns: u64,
        is_dry: bool,
    ) -> io::Result<Option<Space>> {
        let key = key(PIECE, hash);
        let Some(entry) = self.segments.get(&key)? else { return Ok(None) };
        let (last_ns, _) = self.age(hash, &entry)?;
        // The last unwritten renewal may have been of this piece.
        let unwritten_ns = self.unwritten_ns.load(Ordering::Relaxed);
        if last_ns.max(unwritten_ns.min(last_ns.saturating_add(self.renewal_ns))) > limit_ns {
            return Ok(None);
        }
        if !is_dry {
            self.segments.delete(&state_key(hash))?;
            self.segments.delete(&key)?;
        }
        space_of(&entry).map(Some)
    }
}
