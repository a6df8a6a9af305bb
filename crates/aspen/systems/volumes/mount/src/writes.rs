//! Collects writes, and sends them with the attributes that were set meanwhile.
//!
//! Invariant: writes stay until the cluster has them or their last writer is gone. So an `fsync` after a failed
//! one succeeds only if it has stored everything.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aspen_volumes::limits::MAX_FILE_BYTES;
use aspen_volumes::*;
use fuser::{Errno, FileHandle};
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::changes::ChangeId;
use crate::files::Handle;
use crate::limits::{APPEND_BATCH_BYTES, BATCH_BYTES, MAX_UNSENT_BYTES};
use crate::node::{Node, State};
use crate::{Mount, Result, errno};

/// The number of waiting bytes that start an upload.
fn batch_bytes(is_append: bool) -> usize {
    if is_append { APPEND_BATCH_BYTES } else { BATCH_BYTES }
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

    /// Collects a write. The leader chooses the offset of an append, so appends of several machines do not
    /// overwrite each other.
    pub(crate) async fn write(
        self: &Arc<Self>,
        handle: FileHandle,
        extent: Extent,
        is_append: bool,
    ) -> Result<()> {
        let handle = self.handle(handle)?;
        if extent.range().end > MAX_FILE_BYTES {
            return Err(Errno::EFBIG);
        }
        self.free_capacity(&handle.node, batch_bytes(is_append)).await?;
        while !self.try_write(&handle, &extent, is_append)? {
            self.flush(&handle.node).await?;
        }
        Ok(())
    }

    /// `false` if the other kind of write is waiting: appends and writes at an offset cannot share a request.
    fn try_write(
        self: &Arc<Self>,
        handle: &Handle,
        extent: &Extent,
        is_append: bool,
    ) -> Result<bool> {
        let mut state = handle.node.state();
        if state.locks.losses != handle.lock_losses {
            return Err(Errno::EIO);
        }
        if !state.unsent.is_empty() && state.unsent.has_appends() != is_append {
            return Ok(false);
        }
        let mut extent = extent.clone();
        let size = state.current().size;
        // The kernel has its own idea of an append's offset. Its last page also ends with zeros.
        let outgrows_pages = state.pages.readers > 0 && extent.range().end > size;
        state.foreign_edits += u64::from(is_append || outgrows_pages);
        if is_append {
            extent = state.unsent.place_append(size, extent);
        }
        let attributes = Attributes { modified: Some(Timestamp::now()), ..Attributes::default() };
        state.writers += usize::from(!handle.has_written.swap(true, Ordering::Relaxed));
        let before = state.unsent.waiting_bytes();
        state.unsent.add(&self.unsent_bytes, attributes, Some(extent));
        if (before + 1..=state.unsent.waiting_bytes()).contains(&batch_bytes(is_append)) {
            let mount = self.clone();
            let node = handle.node.clone();
            net_task::spawn(async move { mount.flush(&node).await });
        }
        Ok(true)
    }

    async fn free_capacity(&self, node: &Node, batch_bytes: usize) -> Result<()> {
        let is_full = || node.state().unsent.waiting_bytes() >= 2 * batch_bytes;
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
        let asked = Instant::now();
        let _guard = node.sending.lock().await;
        // Only the leader knows which appends lie below the size. The kernel holds back further appends.
        if size.is_some_and(|size| size > 0) && node.state().unsent.has_appends() {
            self.send_batches(node, asked).await?;
        }
        let update = self.begin_update(&node.state(), attributes);
        let edit = size.map(|size| Edit::Truncate { size });
        while self.send_update(update, edit.clone(), None).await?.size > size.unwrap_or(u64::MAX) {}
        // Other waiting writes were not sent first, so that a truncation works in a full volume.
        let mut state = node.state();
        let modified = size.map(|_| state.inode.modified).or(attributes.modified);
        state.unsent.overtake(Attributes { modified, ..attributes }, size);
        state.pages.safe_size = size.unwrap_or(state.pages.safe_size);
        Ok(())
    }

    /// Returns once the cluster has all earlier writes.
    pub(crate) async fn flush(&self, node: &Node) -> Result<()> {
        if node.state().unsent.is_empty() {
            return Ok(());
        }
        let asked = Instant::now();
        let _guard = node.sending.lock().await;
        self.send_batches(node, asked).await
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
    async fn send_batches(&self, node: &Node, asked: Instant) -> Result<()> {
        if let Some((errno, _)) = node.state().unsent.failure.filter(|(_, time)| *time > asked) {
            return Err(errno);
        }
        if node.state().unsent.is_frozen() {
            self.send_batch(node).await?;
        }
        self.send_batch(node).await
    }

    async fn send_batch(&self, node: &Node) -> Result<()> {
        let (update, extents, id) = {
            let mut state = node.state();
            let is_append = state.unsent.has_appends();
            let Some(batch) = state.unsent.seal() else { return Ok(()) };
            // An append must keep its id after a timeout or a signal, or it could be applied twice.
            let id = is_append
                .then(|| batch.id.get_or_insert_with(|| Arc::new(self.change_id())).clone());
            let attributes = batch.attributes;
            let extents = batch.extents.clone();
            let time = state.current().changed;
            (Update { time, ..self.begin_update(&state, attributes) }, extents, id)
        };
        let result = loop {
            match self.send_extents(update, &extents, id.as_deref()).await {
                // The hold on the blobs has ended during a long outage.
                Err(Errno::EAGAIN) if self.volume.retries().is_unlimited() => {}
                Err(Errno::EAGAIN) => break Err(Errno::EIO),
                result => break result,
            }
        };
        node.state().unsent.settle(result.err());
        result
    }

    /// Appends come with an id, and fit into one request.
    async fn send_extents(
        &self,
        update: Update,
        extents: &Extents,
        append: Option<&ChangeId>,
    ) -> Result<()> {
        let Upload { writes, hold } =
            self.volume.upload(extents).await.map_err(|error| errno(&error))?;
        if writes.is_empty() {
            self.send_update(update, None, append).await?;
        }
        for extents in writes {
            let edit = Edit::Write { extents, is_append: append.is_some() };
            self.send_update(update, Some(edit), append).await?;
        }
        net_task::spawn(hold.end());
        Ok(())
    }

    async fn send_update(
        &self,
        update: Update,
        edit: Option<Edit>,
        id: Option<&ChangeId>,
    ) -> Result<Inode> {
        let Update { inode, attributes, time, fence } = update;
        let request = self.volume.request(Change::Update { inode, attributes, edit });
        let request = ChangeVolume { time, fence, ..request };
        let changed = match id {
            Some(id) => self.send_change(id, request).await,
            None => self.send_change(&self.change_id(), request).await,
        };
        Ok(changed?.inode)
    }
}
