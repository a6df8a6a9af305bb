//! Locks across machines. The mount decides among its own processes, and tells the leader the whole list of a
//! file. So one more request repairs any request whose outcome is unknown.
//!
//! Invariant: the leader has at least the locks of the table, while their session exists.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_api::ApiError;
use aspen_volumes::limits::MAX_FILE_LOCKS;
use aspen_volumes::{Fault, FileLock, SetFileLocks, is_in_doubt, random};
use fuser::{Errno, FileHandle};
use net_types::Backoff;
use tokio::time::{Instant, timeout};

use crate::files::Handle;
use crate::limits::{FLOCK_GRACE, LOCK_PAUSES};
use crate::lock_table::{Held, LockTable};
use crate::node::{Node, State};
use crate::{Mount, Result, errno};

#[derive(Default)]
pub(crate) struct Locks {
    table: LockTable,
    /// The session under which the leader has locks. Reads and writes name it as their fence.
    pub(crate) session: Option<u64>,
    /// Whether the leader may have other locks than the table.
    pub(crate) is_unsynced: bool,
    /// Whether a request is or was without an answer.
    is_in_doubt: bool,
    /// How often a session has ended with locks on the file.
    pub(crate) losses: u64,
}

impl State {
    /// Gives up all locks, and all writes, since any write may rely on a lock of any file. Returns the locks.
    pub(crate) fn lose_locks(&mut self) -> Vec<Held> {
        self.discard_writes("the mount has lost its locks");
        let losses =
            self.locks.losses + u64::from(self.locks.session.is_some() || self.writers > 0);
        std::mem::replace(&mut self.locks, Locks { losses, ..Locks::default() }).table.0
    }
}

impl Node {
    /// Releases locks on this machine, and returns whether there were any.
    fn release_locks(&self, release: impl FnOnce(&mut LockTable)) -> bool {
        let locks = &mut self.state().locks;
        let before = locks.table.clone();
        release(&mut locks.table);
        let has_changed = locks.table != before;
        if has_changed {
            locks.is_unsynced = true;
            self.unlocked.notify_waiters();
        }
        has_changed
    }

    pub(crate) fn drop_locks(&self, is_dropped: impl Fn(&Held) -> bool) -> bool {
        self.release_locks(|table| table.0.retain(|held| !is_dropped(held)))
    }
}

impl Mount {
    fn lock_request(&self, node: &Node, session: u64, locks: Vec<FileLock>) -> SetFileLocks {
        let volume = self.volume.id();
        let inode = node.number;
        let sequence = self.volume.next_sequence();
        SetFileLocks {
            volume,
            inode,
            session,
            sequence,
            locks,
            follows_failure: false,
            is_test: false,
        }
    }

    /// Sends the table, with a new lock if there is one. `EAGAIN` if that is taken. The caller holds `locking`.
    async fn send_locks(&self, node: &Node, new: Option<Held>) -> Result<()> {
        let (mut table, own) = {
            let locks = &node.state().locks;
            (locks.table.clone(), locks.session)
        };
        new.into_iter().for_each(|new| table.lock(new));
        let locks = table.distinct();
        let session = own.unwrap_or_else(|| self.session.id());
        // An unlock may split a range, so new locks leave space.
        if locks.len() > if new.is_some() { MAX_FILE_LOCKS / 2 } else { MAX_FILE_LOCKS } {
            return Err(Errno::ENOLCK);
        }
        // This follows the copy of the table, so it has the writes under each lock that the copy lacks.
        self.flush(node).await?;
        let (synced, follows_failure) = {
            let locks = &mut node.state().locks;
            let was_unsynced = std::mem::replace(&mut locks.is_unsynced, true);
            (
                (!was_unsynced).then(|| locks.table.clone()),
                std::mem::replace(&mut locks.is_in_doubt, true),
            )
        };
        let request =
            SetFileLocks { follows_failure, ..self.lock_request(node, session, locks.clone()) };
        let asked = Instant::now();
        let has_copies = AtomicBool::new(false);
        let may_repeat = |error: &ApiError| {
            has_copies.fetch_or(is_in_doubt(error), Ordering::Relaxed);
            true
        };
        let answer = self.volume.send_while(request, may_repeat).await;
        // A delayed copy could still take the lock. The next request then leaves its higher number.
        let has_copies = has_copies.into_inner();
        if answer.as_ref().is_err_and(|error| Fault::of(error) == Some(Fault::SessionEnded)) {
            self.renew().await.map_err(|error| errno(&error))?;
            return if own.is_some() {
                Err(Errno::EIO)
            } else {
                Box::pin(self.send_locks(node, new)).await
            };
        }
        let mut state = node.state();
        let answer = answer.map_err(|error| errno(&error));
        let answer =
            answer.inspect_err(|errno| state.locks.is_unsynced = *errno != Errno::ESTALE)?;
        state.observe(answer.inode, asked);
        if state.locks.session != own {
            return Err(Errno::EIO);
        }
        let own = &mut state.locks;
        own.is_in_doubt = follows_failure || has_copies;
        if answer.conflict.is_some() {
            own.is_unsynced = has_copies || synced.as_ref() != Some(&own.table);
            return Err(Errno::EAGAIN);
        }
        // Processes may have released locks meanwhile.
        new.into_iter().for_each(|new| own.table.lock(new));
        (own.is_unsynced, own.session) =
            (own.table.distinct() != locks, (!locks.is_empty()).then_some(session));
        self.session.note_locks(node.number, own.session.is_some());
        Ok(())
    }

    /// Tells the leader of released locks. After a failure the timer tries again.
    pub(crate) async fn sync_locks(&self, node: &Node) -> Result<()> {
        let _guard = node.locking.lock().await;
        if node.state().locks.is_unsynced { self.send_locks(node, None).await } else { Ok(()) }
    }

    pub(crate) async fn unlock(&self, freed: Held) -> Result<()> {
        let handle = self.handle(FileHandle(freed.handle))?;
        if handle.node.release_locks(|table| table.unlock(&freed)) {
            self.sync_locks(&handle.node).await?;
        }
        handle.check()
    }

    async fn try_lock(&self, handle: &Handle, new: Held) -> Result<()> {
        let node = &handle.node;
        let _guard = node.locking.lock().await;
        handle.check()?;
        if node.state().locks.table.conflict(&new).is_some() {
            return Err(Errno::EAGAIN);
        }
        self.send_locks(node, Some(new)).await
    }

    /// Takes a lock. Call [`Self::drop_stale_pages`] afterwards.
    pub(crate) async fn lock(&self, new: Held, waits: bool) -> Result<()> {
        let handle = self.handle(FileHandle(new.handle))?;
        let mut backoff = Backoff::new(LOCK_PAUSES);
        let begun = Instant::now();
        loop {
            let mut unlocked = pin!(handle.node.unlocked.notified());
            unlocked.as_mut().enable();
            match self.try_lock(&handle, new).await {
                Err(Errno::EAGAIN) if waits => {}
                Err(Errno::EAGAIN) if new.lock.is_flock && begun.elapsed() < FLOCK_GRACE => {}
                result => return result,
            }
            // As in Linux, or two holders of a shared `flock` would wait for each other.
            if new.lock.is_flock && waits {
                self.unlock(new).await?;
            }
            // The pause ends early if a process of this machine unlocks.
            let _ = timeout(backoff.jittered(random()), unlocked).await;
        }
    }

    /// A lock that is in the way, with its process; 0 on another machine.
    pub(crate) async fn find_conflict(&self, wanted: Held) -> Result<Option<(FileLock, u32)>> {
        let node = &self.handle(FileHandle(wanted.handle))?.node;
        let _guard = node.locking.lock().await;
        if let Some(held) = node.state().locks.table.conflict(&wanted) {
            return Ok(Some((held.lock, held.pid)));
        }
        let request = self.lock_request(node, self.session.id(), vec![wanted.lock]);
        let answer =
            self.volume.send_while(SetFileLocks { is_test: true, ..request }, |_| true).await;
        Ok(answer.map_err(|error| errno(&error))?.conflict.map(|lock| (lock, 0)))
    }
}
