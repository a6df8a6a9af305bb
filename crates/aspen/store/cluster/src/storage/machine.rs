//! Implements openraft's state machine.
//!
//! Invariants: entries are applied in the order of the log; a checkpoint or a snapshot holds no entry that
//! the log could still lose.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use net_disk::is_full;
use openraft::impls::EntryPayload;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{OptionalSend, Snapshot};

use super::durable::{RaftLog, flush};
use crate::runtime::Blocking;
use crate::snapshot::{SnapshotData, Spool};
use crate::state::{Progress, Store, StoreError};
use crate::types::{LogId, RaftEntry, SnapshotMeta, StoredMembership, Types, entry_id, log_id};

/// Entries applied at once. More would only delay the answer to the first of them.
const BATCH_ENTRIES: usize = 512;
/// Bytes of commands after which a batch ends.
const BATCH_BYTES: usize = 4 << 20;

/// Wait before what found no space on the disk is tried again.
const DISK_FULL_RETRY: Duration = Duration::from_secs(1);

type RaftSnapshot = openraft::alias::SnapshotOf<Types, SnapshotData>;

/// The state machine of a node.
#[derive(Clone)]
pub(crate) struct StateMachine {
    store: Arc<Store>,
    log: RaftLog,
    spool: Arc<Spool>,
    blocking: Blocking,
}

impl StateMachine {
    /// Applies to `store`. A checkpoint waits for `log`, so that it never holds an entry that the
    /// log could still lose. Followers that need a snapshot get the files of `spool`.
    pub(crate) fn new(
        store: Arc<Store>,
        log: RaftLog,
        spool: Arc<Spool>,
        blocking: Blocking,
    ) -> Self {
        Self { store, log, spool, blocking }
    }

    /// The state.
    pub(crate) fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// The log that leads to the state.
    pub(crate) fn log(&self) -> &RaftLog {
        &self.log
    }

    /// The store of snapshot files.
    pub(crate) fn spool(&self) -> &Arc<Spool> {
        &self.spool
    }

    /// The newest state.
    pub(crate) fn view(&self) -> Result<Arc<crate::state::StoreView>, StoreError> {
        self.store.view()
    }

    /// The newest state as a file, which is written unless one is there.
    #[cfg(test)]
    pub(crate) async fn snapshot_file(&self) -> io::Result<crate::snapshot::SnapshotFile> {
        let spool = self.spool.clone();
        let view = self.store.view().map_err(StoreError::into_io)?;
        self.blocking.run(move || spool.file_of(&view)).await?.map_err(StoreError::into_io)
    }

    /// Makes the state durable and says how far that is. Waits while the disk is full, as long as the log
    /// would: consensus takes a failure for the end of the node.
    pub(crate) async fn checkpoint(&self) -> io::Result<Progress> {
        self.retry_until_space(|| self.write_checkpoint()).await
    }

    /// Tries to write until there is space.
    async fn retry_until_space<T, F: Future<Output = io::Result<T>>>(
        &self,
        write: impl Fn() -> F,
    ) -> io::Result<T> {
        loop {
            match write().await {
                Err(error) if is_full(&error) && self.log.waits_for_space() => {
                    tracing::warn!(%error, "the state is written once there is space");
                    tokio::time::sleep(DISK_FULL_RETRY).await;
                }
                result => return result,
            }
        }
    }

    async fn install(&self, progress: Progress, snapshot: Arc<SnapshotData>) -> io::Result<()> {
        let writing = self.store.begin_writing().await;
        // What the log was told to drop is gone before the state goes beyond it: a log that ends
        // before the state, but with conflicting entries, could not be opened again.
        flush(&self.log).await?;
        let store = self.store.clone();
        self.blocking
            .run(move || {
                let _writing = writing;
                store.replace(progress, |state| snapshot.install(state))?;
                #[cfg(debug_assertions)]
                aspen_kv::check_invariants(store.view()?.tables())?;
                Ok(())
            })
            .await?
            .map_err(StoreError::into_io)
    }

    async fn write_checkpoint(&self) -> io::Result<Progress> {
        let writing = self.store.begin_writing().await;
        let store = self.store.clone();
        let Some(frozen) = self.blocking.run(move || store.freeze()).await? else {
            return Ok(self.store.progress());
        };
        // The log follows what is applied, so it holds all of it once it is flushed from here.
        flush(&self.log).await?;
        let store = self.store.clone();
        // The waiting task may be dropped; the lock stays with the work.
        let write = move || {
            let _writing = writing;
            store.write(&frozen)
        };
        self.blocking.run(write).await?.map_err(StoreError::into_io)
    }

    /// Waits for the checkpoint under way, and for another one if that did not free enough.
    async fn free_memory(&self) -> io::Result<()> {
        drop(self.store.begin_writing().await);
        if self.store.is_memory_full() { self.checkpoint().await.map(drop) } else { Ok(()) }
    }

    /// Applies entries and sends each reply to the task that waits for it.
    pub(crate) async fn apply_batch(
        &self,
        entries: Vec<RaftEntry>,
        responders: Vec<Option<ApplyResponder<Types>>>,
    ) -> io::Result<()> {
        let mut responders = responders.into_iter();
        let batch = Arc::new(self.store.decode(entries).map_err(StoreError::into_io)?);
        let mut done = 0;
        while done < batch.len() {
            if self.store.is_memory_full() {
                self.free_memory().await?;
            }
            let replies = if self.store.is_quick(&batch, done) {
                self.store.apply(&batch, done)
            } else {
                let store = self.store.clone();
                let batch = batch.clone();
                self.blocking.run(move || store.apply_to_copy(&batch, done)).await?
            };
            let replies = replies.map_err(StoreError::into_io)?;
            done += replies.len();
            for (reply, responder) in replies.into_iter().zip(&mut responders) {
                if let Some(responder) = responder {
                    responder.send(reply);
                }
            }
        }
        Ok(())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let progress = self.store.progress();
        Ok((progress.applied.map(log_id), progress.membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut is_more = true;
        while is_more {
            let count = entries.size_hint().0.min(BATCH_ENTRIES);
            let mut batch = Vec::with_capacity(count);
            let mut responders = Vec::with_capacity(count);
            let mut bytes = 0;
            while batch.len() < BATCH_ENTRIES && bytes < BATCH_BYTES {
                let Some(item) = entries.next().await else {
                    is_more = false;
                    break;
                };
                let (entry, responder) = item?;
                if let EntryPayload::Normal(command) = &entry.payload {
                    bytes += command.0.len();
                }
                batch.push(entry);
                responders.push(responder);
            }
            self.apply_batch(batch, responders).await?;
            if is_more {
                // A long backlog must not keep heartbeats and reads waiting.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Self> {
        Some(self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let progress = Progress {
            applied: meta.last_log_id.as_ref().map(entry_id),
            membership: meta.last_membership.clone(),
        };
        let snapshot = Arc::new(snapshot);
        self.retry_until_space(|| self.install(progress.clone(), snapshot.clone())).await
    }

    /// The file that is being sent to followers while the log still continues it, so that a
    /// transfer can resume; else the newest state.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        if let Some(file) = self.spool.newest()
            && file.progress.applied >= self.log.purged()
        {
            let meta = file.progress.meta();
            return Ok(Some(Snapshot { meta, snapshot: SnapshotData::File(file) }));
        }
        if self.store.applied().is_none() {
            return Ok(None);
        }
        let view = self.store.view().map_err(StoreError::into_io)?;
        let meta = view.progress().meta();
        Ok(Some(Snapshot { meta, snapshot: SnapshotData::View(view) }))
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotData;

    /// The state is its own snapshot. Building one makes it durable, so that the log before it may
    /// go; its bytes are only written out when a follower needs them.
    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let progress = self.checkpoint().await?;
        let view = self.store.view().map_err(StoreError::into_io)?;
        Ok(Snapshot { meta: progress.meta(), snapshot: SnapshotData::View(view) })
    }
}
