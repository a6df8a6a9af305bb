//! Work in the background: renews the session, and sends the writes and unlocks that no caller waits for.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use aspen_api::limits::MAX_MACHINE_NAME_BYTES;
use aspen_api::{ApiError, ErrorCode};
use aspen_volumes::limits::{LOCK_LEASE, MAX_OPEN_FILES, SESSION_RENEWAL};
use aspen_volumes::{EndMount, RenewMount, ShowVolume};
use fuser::FileHandle;
use futures_util::{StreamExt, stream};
use net_types::lock;
use tokio::time::{sleep, timeout};

use crate::Mount;
use crate::limits::WRITE_DELAY;
use crate::node::Node;

#[derive(Default)]
pub(crate) struct Session {
    id: Mutex<Option<u64>>,
    /// The files with locks.
    locked: Mutex<HashSet<u64>>,
    /// The handles whose locks have ended with an earlier session.
    lost: Mutex<Vec<u64>>,
    renewing: tokio::sync::Mutex<()>,
}

impl Session {
    /// The session that a change must name. A lock may guard other files too, such as the journal of SQLite.
    pub(crate) fn fence(&self) -> Option<u64> {
        let has_locks = !lock(&self.locked).is_empty();
        has_locks.then(|| self.id())
    }

    pub(crate) fn note_locks(&self, inode: u64, has_locks: bool) {
        let mut locked = lock(&self.locked);
        if has_locks {
            locked.insert(inode)
        } else {
            locked.remove(&inode)
        };
    }

    pub(crate) fn id(&self) -> u64 {
        lock(&self.id).unwrap_or_default()
    }
}

impl Mount {
    pub(crate) async fn renew(&self) -> Result<(), ApiError> {
        let _guard = self.session.renewing.lock().await;
        let mut machine = net_node::host_name();
        machine.truncate(machine.floor_char_boundary(MAX_MACHINE_NAME_BYTES));
        let open = self.busy_nodes().iter().map(|node| node.number).take(MAX_OPEN_FILES).collect();
        let session = *lock(&self.session.id);
        let request = RenewMount { volume: self.volume.id(), session, machine, open };
        let id = self.volume.send_while(request, |_| true).await?;
        let nodes = self.busy_nodes();
        if nodes.iter().any(|node| node.state().locks.session.is_some_and(|own| own != id)) {
            let lost: Vec<_> = nodes.iter().flat_map(|node| node.state().lose_locks()).collect();
            let pids: HashSet<_> = lost.iter().map(|held| held.pid).collect();
            tracing::error!(
                ?pids,
                "the mount has lost its locks. It rejects changes until these processes close the locked files"
            );
            lock(&self.session.lost).extend(lost.iter().map(|held| held.handle));
            lock(&self.session.locked).clear();
        }
        *lock(&self.session.id) = Some(id);
        Ok(())
    }

    /// Whether a process still believes that it has a lock.
    pub(crate) fn has_lost_locks(&self) -> bool {
        let mut lost = lock(&self.session.lost);
        lost.retain(|handle| self.handle(FileHandle(*handle)).is_ok());
        !lost.is_empty()
    }

    pub(crate) fn start(self: &Arc<Self>) {
        let mut background = lock(&self.background);
        background.spawn(self.clone().keep_session());
        background.spawn(self.clone().send_in_time());
    }

    async fn keep_session(self: Arc<Self>) {
        let mut has_failed = false;
        loop {
            sleep(if has_failed { SESSION_RENEWAL / 4 } else { SESSION_RENEWAL }).await;
            // The limit lets the log report an outage, and keeps the list of open files current.
            let result = timeout(LOCK_LEASE, self.renew()).await;
            let result =
                result.unwrap_or_else(|_| Err(ApiError::new(ErrorCode::Timeout, "no answer")));
            match &result {
                Err(error) if !has_failed => {
                    tracing::warn!(%error, "cannot reach the volume; retrying");
                }
                Ok(()) if has_failed => tracing::info!("the volume answers again"),
                _ => {}
            }
            has_failed = result.is_err();
        }
    }

    async fn send_in_time(self: Arc<Self>) {
        loop {
            sleep(WRITE_DELAY / 2).await;
            let catch_up = |node| {
                // A file that waits for a missing member continues in its task, and does not block the others.
                let task = net_task::spawn(self.clone().catch_up(node));
                async { drop(timeout(SESSION_RENEWAL, task).await) }
            };
            let nodes = self.busy_nodes().into_iter().filter(|node| {
                let state = node.state();
                state.unsent.is_due() || state.locks.is_unsynced || state.handles == 0
            });
            stream::iter(nodes.collect::<Vec<_>>()).for_each_concurrent(16, catch_up).await;
        }
    }

    /// The node remembers a failure, for its next caller and for the next round.
    async fn catch_up(self: Arc<Self>, node: Arc<Node>) {
        if node.state().unsent.is_due() && node.sending.try_lock().is_ok() {
            let _ = self.flush(&node).await;
        }
        if node.locking.try_lock().is_ok() {
            let _ = self.sync_locks(&node).await;
        }
        self.release_if_idle(&node);
    }

    async fn await_outage(&self) {
        while self.volume.send(ShowVolume { name: self.volume.id().name }).await.is_ok() {
            sleep(WRITE_DELAY).await;
        }
    }

    pub(crate) async fn close(&self) {
        self.volume.retries().set_unlimited(false);
        // Otherwise the timeouts of many files would add up.
        let is_stored = tokio::select! {
            biased;
            result = self.flush_all() => result.is_ok(),
            () = self.await_outage() => false,
        };
        if !is_stored {
            tracing::error!("writes to files that were still open are lost");
        }
        lock(&self.background).abort_all();
        let end =
            self.volume.send(EndMount { volume: self.volume.id(), session: self.session.id() });
        // Otherwise the session ends by itself.
        let _ = timeout(SESSION_RENEWAL / 4, end).await;
    }
}
