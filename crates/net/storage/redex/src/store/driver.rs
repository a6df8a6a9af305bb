//! Decides when a replica's [`Task`] takes a turn, and on which thread.
//!
//! Most turns run in a tokio task, which waits for inputs and timers. A synced append to an idle leader skips
//! that task: the caller proposes it, and the writer's thread answers it after the sync. So the append changes
//! threads twice.
//!
//! Invariants:
//! - No append overtakes an append that waits in the inbox.
//! - A sleeping replica needs a permit to act on its timeout. So the death of a node starts only a few
//!   elections at a time, and an election that a client waits for does not queue behind them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use net_log::EntryId;
use net_types::lock_for_disk;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant as Clock, sleep_until};

use super::disk::ReplicaInput;
use super::handle::Shared;
use super::task::{Input, Reply, Task};
use crate::LogsError;
use crate::protocol::Append;

/// Maximum number of things that one turn handles.
const MAX_INPUTS_PER_BATCH: usize = 256;

/// What a replica waits for after a turn, beside its inputs.
pub(super) struct Wait {
    pub(super) until: Option<Clock>,
    /// Whether it needs to hear of nodes that die and return.
    pub(super) is_asleep: bool,
    pub(super) needs_permit: bool,
}

/// Why a turn begins.
enum Cause {
    News(ReplicaInput),
    Input(Input),
    Permit(OwnedSemaphorePermit),
    Check,
}

/// Runs one replica.
pub(crate) struct Driver {
    /// `None` once the replica has ended.
    task: Mutex<Option<Task>>,
    /// Appends in the inbox.
    queued: AtomicUsize,
    runtime: Handle,
}

/// Ends the replica together with its tokio task.
struct Owner(Arc<Driver>);

impl Drop for Owner {
    fn drop(&mut self) {
        // Closing the log waits for its writer, which may wait for this lock.
        let task = lock_for_disk(&self.0.task).take();
        drop(task);
    }
}

impl Driver {
    pub(super) fn start(
        task: Task,
        inbox: mpsc::Receiver<Input>,
        heard: mpsc::UnboundedReceiver<ReplicaInput>,
    ) -> Arc<Self> {
        let shared = task.shared.clone();
        let task = Mutex::new(Some(task));
        let driver =
            Arc::new(Self { task, queued: AtomicUsize::new(0), runtime: Handle::current() });
        let owner = Owner(driver.clone());
        net_task::spawn(async move {
            let mut inbox = inbox;
            owner.0.run(&shared, &mut inbox, heard).await;
            // Who stops the replica waits for the inbox to close.
            drop(owner);
        });
        driver
    }

    async fn run(
        &self,
        shared: &Shared,
        inbox: &mut mpsc::Receiver<Input>,
        mut heard: mpsc::UnboundedReceiver<ReplicaInput>,
    ) {
        let mut nodes = shared.peers.heartbeats.changes();
        let mut permit = None;
        let mut cause = Cause::Check;
        while let Some(wait) = self.turn(cause, inbox, &mut heard) {
            if !wait.needs_permit {
                permit = None;
            } else if permit.is_none() {
                permit = Some(shared.wakeups.clone().acquire_owned().boxed());
            }
            cause = tokio::select! {
                biased;
                Some(news) = heard.recv() => Cause::News(news),
                input = inbox.recv() => match input {
                    Some(input) => Cause::Input(input),
                    None => return,
                },
                Some(granted) = OptionFuture::from(permit.as_mut()) => {
                    permit = None;
                    granted.map_or(Cause::Check, Cause::Permit)
                }
                Ok(()) = nodes.changed(), if wait.is_asleep => Cause::Check,
                Some(()) = OptionFuture::from(wait.until.map(sleep_until)) => Cause::Check,
            };
        }
    }

    /// Handles all queued inputs. Returns `None` once the replica has ended.
    fn turn(
        &self,
        cause: Cause,
        inbox: &mut mpsc::Receiver<Input>,
        heard: &mut mpsc::UnboundedReceiver<ReplicaInput>,
    ) -> Option<Wait> {
        let mut task = lock_for_disk(&self.task);
        let task = task.as_mut()?;
        task.observe();
        let queued = std::iter::from_fn(|| {
            let news = heard.try_recv().map(Cause::News);
            news.or_else(|_| inbox.try_recv().map(Cause::Input)).ok()
        });
        let mut permit = None;
        for cause in std::iter::once(cause).chain(queued.take(MAX_INPUTS_PER_BATCH)) {
            match cause {
                Cause::News(news) => task.hear(news),
                Cause::Input(input) => {
                    if matches!(input, Input::Append(..)) {
                        self.queued.fetch_sub(1, Ordering::Relaxed);
                    }
                    task.take(input);
                }
                Cause::Permit(granted) => permit = Some(granted),
                Cause::Check => {}
            }
        }
        task.end_turn(permit)
    }

    /// Gives the replica an append.
    pub(super) async fn append(
        self: &Arc<Self>,
        inputs: &mpsc::Sender<Input>,
        append: Append,
        reply: Reply,
    ) -> Result<(), LogsError> {
        let Some(input) = self.append_directly(Input::Append(append, reply)) else { return Ok(()) };
        let slot = inputs.reserve().await.map_err(|_| LogsError::Stopping)?;
        self.queued.fetch_add(1, Ordering::Relaxed);
        slot.send(input);
        Ok(())
    }

    /// Proposes an append on this thread, or returns it. Appends to a busy log gain more from sharing a turn.
    fn append_directly(self: &Arc<Self>, input: Input) -> Option<Input> {
        let Ok(mut task) = self.task.try_lock() else { return Some(input) };
        let is_first = self.queued.load(Ordering::Relaxed) == 0;
        let Some(task) = task.as_mut().filter(|task| is_first && task.is_idle_leader()) else {
            return Some(input);
        };
        let _runtime = self.runtime.enter();
        task.disk.direct = Some(Arc::downgrade(self));
        task.take(input);
        task.disk.direct = None;
        task.settle();
        None
    }

    /// Answers such an append on the writer's thread.
    pub(super) fn stored(&self, id: EntryId) {
        let _runtime = self.runtime.enter();
        if let Some(task) = lock_for_disk(&self.task).as_mut().filter(|task| !task.is_over) {
            task.hear(ReplicaInput::Stored(id));
            task.settle();
        }
    }
}
