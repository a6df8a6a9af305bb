//! Reads files: the cluster's extents, and above them the writes that it does not have yet.

use std::ops::Range;
use std::sync::Arc;

use aspen_volumes::*;
use bytes::Bytes;
use fuser::{Errno, FileHandle, INodeNo};
use net_types::lock;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tokio::time::Instant;

use crate::limits::{CHUNK_CACHE_BYTES, MAX_READ_AHEAD_BYTES};
use crate::node::{Node, State};
use crate::{Mount, Result, errno};

/// The inode, its version and the chunk's index. So no entry ever becomes wrong.
type ChunkKey = (u64, u64, u64);
pub(crate) type Chunks = Cache<ChunkKey, Arc<Chunk>, ByMemory>;

#[derive(Clone)]
pub(crate) struct ByMemory;

impl Weighter<ChunkKey, Arc<Chunk>> for ByMemory {
    fn weight(&self, _: &ChunkKey, chunk: &Arc<Chunk>) -> u64 {
        let bytes = chunk.extents.iter().map(|extent| 128 + extent.bytes().map_or(0, Bytes::len));
        1_024 + bytes.sum::<usize>() as u64
    }
}

pub(crate) fn chunks() -> Chunks {
    Cache::with_weighter(4_096, CHUNK_CACHE_BYTES, ByMemory)
}

/// Detects a sequential reader. The kernel's reads may arrive a little out of order.
#[derive(Default)]
pub(crate) struct ReadAhead {
    run: Range<u64>,
    fetched: u64,
}

impl ReadAhead {
    const STEP: u64 = 2 << 20;

    /// The range to fetch next. The distance grows with the run.
    fn after(&mut self, read: &Range<u64>) -> Option<Range<u64>> {
        if read.start.abs_diff(self.run.end) > Self::STEP {
            *self = Self { run: read.clone(), fetched: 0 };
        }
        self.run.end = self.run.end.max(read.end);
        let distance = (4 * (self.run.end - self.run.start)).min(MAX_READ_AHEAD_BYTES);
        let next = self.fetched.max(self.run.end)..self.run.end + distance;
        (next.end >= next.start + Self::STEP).then_some(next)
    }
}

/// Lets a reader reach the end of a file to which this machine appends without a pause.
///
/// A read of the end waits until the cluster has the appends, and more arrive meanwhile. So `cat` would never
/// see the end of the file. After two such reads in a row, the next one therefore reports the end, once. It
/// hides only appends that were made while the read before it was running.
#[derive(Default)]
pub(crate) struct CatchUp {
    /// Reads in a row that have waited for appends.
    rounds: u8,
    /// Where the last read has ended, and the count of edits at that time.
    last: (u64, u64),
}

impl CatchUp {
    fn take_end(&mut self, offset: u64, state: &State) -> bool {
        let is_due = self.rounds >= 2
            && offset >= state.inode.size
            && self.last == (offset, state.foreign_edits);
        self.rounds = if is_due { 0 } else { self.rounds.saturating_add(1) };
        is_due
    }
}

impl State {
    /// Whether a range may have waiting appends. Another machine may append first, so they cannot be read yet.
    fn awaits_offsets(&self, range: &Range<u64>) -> bool {
        self.unsent.has_appends() && range.end > self.inode.size
    }

    fn readable_size(&self) -> u64 {
        if self.unsent.has_appends() { self.inode.size } else { self.current().size }
    }
}

impl Mount {
    pub(crate) fn read_request(&self, node: &Node, chunk: Option<u64>) -> ReadInode {
        ReadInode { chunk, ..ReadInode::of(self.volume.id(), node.number) }
    }

    pub(crate) async fn read_inode(&self, node: &Node, request: ReadInode) -> Result<Found> {
        let asked = Instant::now();
        let index = request.chunk;
        let fence = node.state().locks.session;
        let found = self.send(ReadInode { fence, ..request }).await?;
        let inode = found.inode.clone().ok_or(Errno::ESTALE)?;
        if let Some(index) = index {
            self.chunks.insert((inode.number, inode.version, index), Arc::new(found.chunk.clone()));
        }
        node.state().observe(inode, asked);
        Ok(found)
    }

    pub(crate) fn lacks_first_chunk(&self, node: &Node) -> bool {
        let inode = &node.state().inode;
        inode.kind == FileKind::File && !self.chunks.contains_key(&(inode.number, inode.version, 0))
    }

    /// The inline extents of a range.
    async fn fetch(&self, node: &Node, range: &Range<u64>) -> Result<Vec<Extent>> {
        // Unsent writes are taken first: once they are gone, the cluster's version has them.
        let (unsent, version, size) = {
            let state = node.state();
            (state.unsent.within(range), state.inode.version, state.inode.size)
        };
        let mut extents = Extents::default();
        for index in chunks_of(&(range.start..range.end.min(size))) {
            let chunk = match self.chunks.get(&(node.number, version, index)) {
                Some(chunk) => chunk,
                None => Arc::new(
                    self.read_inode(node, self.read_request(node, Some(index))).await?.chunk,
                ),
            };
            extents.extend(chunk.extents.iter().filter_map(|extent| extent.within(range)));
        }
        extents.extend(unsent);
        let extents = extents.iter().cloned().collect();
        self.volume.download(extents).await.map_err(|error| errno(&error))
    }

    pub(crate) async fn read(
        self: &Arc<Self>,
        handle: FileHandle,
        range: Range<u64>,
    ) -> Result<Bytes> {
        let handle = self.handle(handle)?;
        self.fresh(INodeNo(handle.node.number)).await?;
        if handle.node.state().awaits_offsets(&range) {
            // The page cache would take a short read for a truncation.
            if !handle.is_cached
                && lock(&handle.catch_up).take_end(range.start, &handle.node.state())
            {
                return handle.check().map(|()| Bytes::new());
            }
            match self.flush(&handle.node).await {
                // A full volume stays readable. The page cache would fill the missing bytes with zeros.
                Err(errno) if errno == Errno::EIO || handle.is_cached => return Err(errno),
                _ => {}
            }
        } else {
            lock(&handle.catch_up).rounds = 0;
        }
        let size = || handle.node.state().readable_size();
        let range = range.start..range.end.min(size());
        if range.is_empty() {
            return handle.check().map(|()| Bytes::new());
        }
        {
            let mut read_ahead = lock(&handle.read_ahead);
            if let Some(next) = read_ahead.after(&range)
                && let Ok(permit) = self.prefetches.clone().try_acquire_owned()
            {
                read_ahead.fetched = next.end;
                let mount = self.clone();
                let node = handle.node.clone();
                // The reader gets an error when it arrives there.
                net_task::spawn(async move { drop((mount.fetch(&node, &next).await, permit)) });
            }
        }
        let extents = self.fetch(&handle.node, &range).await?;
        handle.check()?;
        // The fetch may have shown that the file has shrunk.
        let end = range.end.min(size());
        let edits = handle.node.state().foreign_edits;
        lock(&handle.catch_up).last = (end, edits);
        Ok(assemble(&extents, &(range.start..end)))
    }
}
