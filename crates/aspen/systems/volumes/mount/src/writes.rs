//! Collects writes, and sends them with the attributes that were set meanwhile.
//!
//! Invariant: writes stay until the cluster has them or their last writer is gone. So an `fsync` after a failed
//! one succeeds only if it has stored everything.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use aspen_volumes::limits::MAX_FILE_BYTES;
use aspen_volumes::*;
use bytes::Bytes;
use fuser::{Errno, FileHandle};
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::limits::{BATCH_BYTES, MAX_UNSENT_BYTES, WRITE_DELAY};
use crate::node::{Node, State};
use crate::{Mount, Result, errno};

/// Memory of a write beside its bytes.
const OVERHEAD_BYTES: usize = 256;

/// Changes of one file that are sent together.
struct Batch {
    extents: Extents,
    attributes: Attributes,
    changed: Timestamp,
    begun: Instant,
    /// Its part of `total`. Overwritten bytes count too, since they may share a buffer with others.
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The changes of a file that the cluster does not have yet.
#[derive(Default)]
pub(crate) struct Unsent {
    /// On its way, or left by a failure.
    sending: Option<Box<Batch>>,
    filling: Option<Box<Batch>>,
    /// How and when the last attempt has failed.
    failure: Option<(Errno, Instant)>,
}

impl Unsent {
    fn batches(&self) -> impl Iterator<Item = &Batch> {
        [&self.sending, &self.filling].into_iter().flatten().map(|batch| &**batch)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches().next().is_none()
    }

    /// Whether the timer should send it. A refusal is left to the writer, which hears of it.
    pub(crate) fn is_due(&self) -> bool {
        self.failure.is_none_or(|(errno, _)| errno == Errno::EIO)
            && self.batches().any(|batch| batch.begun.elapsed() >= WRITE_DELAY)
    }

    /// The extents in a range, older ones first.
    pub(crate) fn within(&self, range: &Range<u64>) -> Vec<Extent> {
        self.batches().flat_map(|batch| batch.extents.within(range)).collect()
    }

    pub(crate) fn apply(&self, inode: &mut Inode) {
        for batch in self.batches() {
            batch.attributes.apply(inode);
            inode.size = inode.size.max(batch.extents.end());
            inode.changed =
                std::cmp::max_by_key(inode.changed, batch.changed, |time| SystemTime::from(*time));
        }
    }

    /// Adds a change, and returns the bytes that wait to be sent.
    fn add(
        &mut self,
        total: &Arc<AtomicUsize>,
        attributes: Attributes,
        extent: Option<Extent>,
    ) -> usize {
        let changed = Timestamp::now();
        let begun = Instant::now();
        let batch = self.filling.get_or_insert_with(|| {
            Box::new(Batch {
                extents: Extents::default(),
                attributes,
                changed,
                begun,
                bytes: 0,
                total: total.clone(),
            })
        });
        let bytes = extent.as_ref().map_or(0, |extent| extent.length() as usize + OVERHEAD_BYTES);
        total.fetch_add(bytes, Ordering::Relaxed);
        batch.bytes += bytes;
        batch.extents.extend(extent);
        (batch.attributes, batch.changed) = (attributes.over(batch.attributes), changed);
        batch.bytes
    }

    /// Makes one batch of all changes so far.
    fn seal(&mut self) -> Option<&mut Batch> {
        match (&mut self.sending, self.filling.take()) {
            (Some(older), Some(mut newer)) => {
                older.extents.extend(newer.extents.iter().cloned());
                (older.attributes, older.changed) =
                    (newer.attributes.over(older.attributes), newer.changed);
                older.bytes += std::mem::take(&mut newer.bytes);
            }
            (Some(_), None) => {}
            (None, newer) => self.sending = newer,
        }
        self.sending.as_deref_mut()
    }
}

impl State {
    pub(crate) fn discard_writes(&mut self, reason: &str) {
        if !std::mem::take(&mut self.unsent).is_empty() {
            // The kernel's pages still have them.
            self.foreign_edits += 1;
            tracing::error!(inode = self.inode.number, "writes to a file are discarded: {reason}");
        }
    }
}

/// The fields that all requests of one update share.
#[derive(Clone, Copy)]
struct Update {
    inode: u64,
    attributes: Attributes,
    time: Timestamp,
    fence: Option<u64>,
}

impl Mount {
    fn begin_update(&self, state: &State, attributes: Attributes) -> Update {
        let fence = state.locks.session.or(self.session.fence());
        Update { inode: state.inode.number, attributes, time: Timestamp::now(), fence }
    }

    /// Clears the set-user-ID and set-group-ID bits of a program that a user changes.
    pub(crate) async fn drop_privileges(&self, node: &Node) -> Result<()> {
        let mode = node.state().current().mode;
        let plain = mode & if mode & 0o010 == 0 { !0o4000 } else { !0o6000 };
        if plain != mode {
            self.update(node, Attributes { mode: Some(plain), ..Attributes::default() }, None)
                .await?;
            self.expire_attributes(node);
        }
        Ok(())
    }

    pub(crate) async fn write(self: &Arc<Self>, handle: FileHandle, extent: Extent) -> Result<()> {
        let handle = self.handle(handle)?;
        if extent.range().end > MAX_FILE_BYTES {
            return Err(Errno::EFBIG);
        }
        self.free_capacity(&handle.node).await?;
        let mut state = handle.node.state();
        let length = extent.length() as usize;
        if state.locks.losses != handle.lock_losses {
            return Err(Errno::EIO);
        }
        let attributes = Attributes { modified: Some(Timestamp::now()), ..Attributes::default() };
        state.writers += usize::from(!handle.has_written.swap(true, Ordering::Relaxed));
        let bytes = state.unsent.add(&self.unsent_bytes, attributes, Some(extent));
        if bytes >= BATCH_BYTES && bytes - length - OVERHEAD_BYTES < BATCH_BYTES {
            let mount = self.clone();
            let node = handle.node.clone();
            net_task::spawn(async move { mount.flush(&node).await });
        }
        Ok(())
    }

    async fn free_capacity(&self, node: &Node) -> Result<()> {
        let is_full =
            || node.state().unsent.filling.as_ref().is_some_and(|it| it.bytes >= 2 * BATCH_BYTES);
        while is_full() && node.sending.try_lock().is_err() {
            // The next upload begins when this one ends, and the writer need not wait for both.
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
        let is_short = || self.unsent_bytes.load(Ordering::Relaxed) >= MAX_UNSENT_BYTES;
        if is_full() || is_short() || node.state().unsent.failure.is_some() {
            self.flush(node).await?;
        }
        if is_short() {
            self.flush_all().await.or_else(|errno| if is_short() { Err(errno) } else { Ok(()) })?;
        }
        Ok(())
    }

    /// The leader chooses the offset, so appends of several machines do not overwrite each other.
    pub(crate) async fn append(&self, handle: FileHandle, bytes: Bytes) -> Result<()> {
        let handle = self.handle(handle)?;
        let asked = Instant::now();
        let _guard = handle.node.sending.lock().await;
        self.send_batch(&handle.node, asked).await?;
        let update = self.begin_update(&handle.node.state(), Attributes::default());
        handle.check()?;
        // The kernel has its own idea of the offset.
        handle.node.state().foreign_edits += 1;
        self.send_extents(update, &Extents::from_iter([Extent::inline(0, bytes)]), true).await
    }

    /// Sets attributes and the size. Attributes travel with the writes that wait, which saves `cp -a` three
    /// requests.
    pub(crate) async fn update(
        &self,
        node: &Node,
        attributes: Attributes,
        size: Option<u64>,
    ) -> Result<()> {
        {
            let unsent = &mut node.state().unsent;
            if size.is_none() && !unsent.is_empty() && unsent.failure.is_none() {
                unsent.add(&self.unsent_bytes, attributes, None);
                return Ok(());
            }
        }
        let _guard = node.sending.lock().await;
        let update = self.begin_update(&node.state(), attributes);
        let edit = size.map(|size| Edit::Truncate { size });
        while self.send_update(update, edit.clone()).await?.size > size.unwrap_or(u64::MAX) {}
        // Waiting writes were not sent first, so that a truncation works in a full volume.
        let mut state = node.state();
        let modified = size.map(|_| state.inode.modified).or(attributes.modified);
        if let Some(batch) = state.unsent.seal() {
            batch.extents.erase(&(size.unwrap_or(u64::MAX)..u64::MAX));
            batch.attributes = Attributes { modified, ..attributes }.over(batch.attributes);
        }
        Ok(())
    }

    /// Returns once the cluster has all earlier writes.
    pub(crate) async fn flush(&self, node: &Node) -> Result<()> {
        if node.state().unsent.is_empty() {
            return Ok(());
        }
        let asked = Instant::now();
        let _guard = node.sending.lock().await;
        self.send_batch(node, asked).await
    }

    pub(crate) async fn flush_all(&self) -> Result<()> {
        let flushes =
            self.busy_nodes().into_iter().map(|node| async move { self.flush(&node).await });
        let results: Vec<_> =
            stream::iter(flushes.collect::<Vec<_>>()).buffer_unordered(32).collect().await;
        results.into_iter().collect()
    }

    pub(crate) async fn release_writer(&self, node: &Node) {
        // A refusal was reported by `close`. Its writes must not return later, above those of the next writer.
        let has_failed = node.state().unsent.failure.is_some() || self.flush(node).await.is_err();
        let mut state = node.state();
        state.writers -= 1;
        if has_failed && state.writers == 0 {
            state.discard_writes("the file was closed, and the cluster did not take them");
            drop(state);
            self.expire_attributes(node);
        }
    }

    /// The caller has waited for `sending` since `asked`. It shares a failure of that time, and does not wait
    /// again.
    async fn send_batch(&self, node: &Node, asked: Instant) -> Result<()> {
        let (update, extents) = {
            let mut state = node.state();
            if let Some((errno, _)) = state.unsent.failure.filter(|(_, time)| *time > asked) {
                return Err(errno);
            }
            let Some(batch) = state.unsent.seal() else { return Ok(()) };
            let attributes = batch.attributes;
            let extents = batch.extents.clone();
            (
                Update { time: state.current().changed, ..self.begin_update(&state, attributes) },
                extents,
            )
        };
        let result = self.send_extents(update, &extents, false).await;
        let unsent = &mut node.state().unsent;
        // The batch may have been discarded meanwhile.
        unsent.failure =
            result.err().filter(|_| unsent.sending.is_some()).map(|errno| (errno, Instant::now()));
        result.map(|()| unsent.sending = None)
    }

    async fn send_extents(&self, update: Update, extents: &Extents, is_append: bool) -> Result<()> {
        let Upload { writes, hold } =
            self.volume.upload(extents).await.map_err(|error| errno(&error))?;
        if writes.is_empty() {
            self.send_update(update, None).await?;
        }
        for extents in writes {
            self.send_update(update, Some(Edit::Write { extents, is_append })).await?;
        }
        net_task::spawn(hold.end());
        Ok(())
    }

    async fn send_update(&self, update: Update, edit: Option<Edit>) -> Result<Inode> {
        let Update { inode, attributes, time, fence } = update;
        let request = self.volume.request(Change::Update { inode, attributes, edit });
        Ok(self.change(ChangeVolume { time, fence, ..request }).await?.inode)
    }
}
