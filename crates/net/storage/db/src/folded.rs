//! Runs a fold on a node: follows the log, applies the events, and saves snapshots.
//!
//! Invariants:
//! - A caller that waits for an event resumes once the state includes the event, and not before.
//! - If the fold stops, all waiting callers get an error.
//! - If a recovery of the log loses applied events, the state is rebuilt.

use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use net_redex::{Log, LogsError};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use crate::{Bundle, DbError, Fold, OnError, Positioned, SavedState, SnapshotError, WriteToken};

/// Maximum number of callers that wait for events of one fold.
const MAX_WAITERS: usize = 1_024;
/// Callers that wait for events of all folds of the process.
static WAITERS: Semaphore = Semaphore::const_new(16_384);
/// Time that [`Folded::refresh`] waits.
const REFRESH_TIME: Duration = Duration::from_secs(30);

/// Time between two attempts to follow a log whose nodes are away.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How a fold works.
#[derive(Clone, Debug)]
pub struct FoldOptions {
    /// What happens with events that cannot be applied.
    pub on_error: OnError,
    /// File in which the state is saved, and from which it continues.
    pub file: Option<PathBuf>,
    /// Events between two saves.
    pub save_every: u64,
}

impl Default for FoldOptions {
    fn default() -> Self {
        Self { on_error: OnError::Stop, file: None, save_every: 100_000 }
    }
}

/// The progress of a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Sequence number after the last event of the state.
    pub next: u64,
    /// Why the state changes no more.
    pub stopped: Option<String>,
    /// How often the state has begun again, because a recovery had lost some of its events.
    pub rebuilds: u64,
}

struct Shared<F> {
    positioned: RwLock<Positioned<F>>,
    progress: watch::Sender<Progress>,
    waiters: Semaphore,
}

impl<F> Shared<F> {
    fn read<T>(&self, look: impl FnOnce(&Positioned<F>) -> T) -> T {
        // A fold that panicked has stopped; its state is as it was left.
        look(&self.positioned.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<F: Fold> Shared<F> {
    /// Begins with an empty state again.
    fn reset(&self) {
        let mut positioned = self.positioned.write().unwrap_or_else(PoisonError::into_inner);
        *positioned = Positioned::default();
        self.progress.send_modify(|progress| {
            progress.next = 0;
            progress.rebuilds += 1;
        });
    }
}

/// The state of a log, kept up to date until this is dropped.
pub struct Folded<F> {
    shared: Arc<Shared<F>>,
    log: Log,
    file: Option<PathBuf>,
    task: JoinHandle<()>,
}

impl<F> Drop for Folded<F> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Tells when a state has changed.
pub struct Changes(watch::Receiver<Progress>);

impl Changes {
    /// Waits for a change; returns the sequence number after the last event of the state, or `None` when it
    /// changes no more. Changes that come quickly are told together.
    pub async fn next(&mut self) -> Option<u64> {
        self.0.changed().await.ok()?;
        let progress = self.0.borrow_and_update();
        progress.stopped.is_none().then_some(progress.next)
    }
}

impl<F: Fold> Folded<F> {
    /// Continues from the file, if there is one, and follows the log.
    ///
    /// A file of another version is ignored, if the log still has its first event; otherwise the fold stops,
    /// and says which versions do not fit.
    pub async fn open(log: &Log, options: FoldOptions) -> Result<Self, DbError> {
        let (positioned, outdated) = match &options.file {
            None => (Positioned::default(), None),
            Some(path) => {
                let named = |source| SnapshotError::FoldFile {
                    path: path.clone(),
                    source: Box::new(source),
                };
                match Bundle::read(path)
                    .map_err(named)?
                    .and_then(|bundle| bundle.0.into_iter().next())
                {
                    None => (Positioned::default(), None),
                    // The log was removed, and another one has its name.
                    Some(saved) if saved.log != log.id() => (Positioned::default(), None),
                    Some(saved) => match Positioned::load(&saved) {
                        Ok(positioned) => (positioned, None),
                        Err(error @ SnapshotError::Form { .. }) => {
                            (Positioned::default(), Some(error.to_string()))
                        }
                        Err(error) => return Err(named(error).into()),
                    },
                }
            }
        };
        Ok(Self::start(log, options, positioned, outdated))
    }

    /// Continues from a saved state of the same log.
    pub fn continue_from(
        log: &Log,
        options: FoldOptions,
        saved: &SavedState,
    ) -> Result<Self, DbError> {
        Ok(Self::start(log, options, Positioned::load(saved)?, None))
    }

    fn start(
        log: &Log,
        options: FoldOptions,
        positioned: Positioned<F>,
        outdated: Option<String>,
    ) -> Self {
        let (progress, _) =
            watch::channel(Progress { next: positioned.next, ..Progress::default() });
        let positioned = RwLock::new(positioned);
        let shared =
            Arc::new(Shared { positioned, progress, waiters: Semaphore::new(MAX_WAITERS) });
        let file = options.file.clone();
        let task = net_task::spawn(follow(shared.clone(), log.clone(), options, outdated));
        Self { shared, log: log.clone(), file, task }
    }

    /// Looks at the state. Events wait meanwhile.
    pub fn read<T>(&self, look: impl FnOnce(&F) -> T) -> T {
        self.shared.read(|positioned| look(&positioned.state))
    }

    /// Looks at the state and at the sequence number after its last event.
    pub(crate) fn read_at<T>(&self, look: impl FnOnce(u64, &F) -> T) -> T {
        self.shared.read(|positioned| look(positioned.next, &positioned.state))
    }

    /// How far the state is.
    pub fn progress(&self) -> Progress {
        self.shared.progress.borrow().clone()
    }

    /// Tells of changes from now on.
    pub fn changes(&self) -> Changes {
        Changes(self.shared.progress.subscribe())
    }

    /// Waits until the state has the event of a token, for `time` at most; with no time, it only looks.
    pub async fn wait_for(&self, token: WriteToken, time: Duration) -> Result<(), DbError> {
        if !token.is_of(&self.log) {
            return Err(DbError::WrongLog);
        }
        self.wait_until(token.seq() + 1, time).await?;
        let gap = |positioned: &Positioned<F>| {
            positioned.gaps.iter().find(|it| it.contains(&token.seq())).cloned()
        };
        if let Some(gap) = self.shared.read(gap) {
            return Err(
                LogsError::Lost { name: self.log.name().to_owned(), from: gap.start }.into()
            );
        }
        if self.shared.read(|positioned| positioned.skipped.contains(&token.seq())) {
            Err(DbError::Skipped(token.seq()))
        } else {
            Ok(())
        }
    }

    async fn wait_until(&self, next: u64, time: Duration) -> Result<(), DbError> {
        let mut progress = self.shared.progress.subscribe();
        if progress.borrow().next >= next {
            return Ok(());
        }
        let _one = self.shared.waiters.try_acquire().map_err(|_| DbError::TooManyWaiters)?;
        let _of_all = WAITERS.try_acquire().map_err(|_| DbError::TooManyWaiters)?;
        let is_there = |progress: &Progress| progress.next >= next || progress.stopped.is_some();
        let reached = tokio::time::timeout(time, progress.wait_for(is_there)).await;
        let Progress { next: reached_next, stopped, .. } = match reached {
            Ok(Ok(progress)) => progress.clone(),
            Ok(Err(_)) | Err(_) => {
                let reached = self.progress().next;
                return Err(DbError::Timeout { wanted: next.saturating_sub(1), reached });
            }
        };
        match stopped {
            Some(reason) if reached_next < next => {
                let log = self.log.name().to_owned();
                Err(DbError::Stopped { log, at: reached_next, reason })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Waits until the state has every event that was appended before this call, on any node.
    pub async fn refresh(&self) -> Result<(), DbError> {
        let mut progress = self.shared.progress.subscribe();
        let before = progress.borrow().clone();
        let end = self.log.end().await?;
        if end < before.next {
            // The log has lost events of the state, and the fold is about to notice.
            let is_noticed =
                |now: &Progress| now.rebuilds > before.rebuilds || now.stopped.is_some();
            let noticed = tokio::time::timeout(REFRESH_TIME, progress.wait_for(is_noticed)).await;
            if !noticed.is_ok_and(|now| now.is_ok_and(|now| now.rebuilds > before.rebuilds)) {
                return Err(LogsError::Lost { name: self.log.name().to_owned(), from: end }.into());
            }
        }
        self.wait_until(end, REFRESH_TIME).await
    }

    /// The state as it is, to be kept elsewhere.
    pub fn snapshot(&self) -> Result<SavedState, DbError> {
        Ok(self.shared.read(|positioned| positioned.save(self.log.id()))?)
    }

    /// Saves the state in its file now.
    pub async fn save(&self) -> Result<(), DbError> {
        match &self.file {
            Some(file) => Ok(save(&self.shared, self.log.id(), file.clone()).await?),
            None => Ok(()),
        }
    }
}

async fn save<F: Fold>(
    shared: &Arc<Shared<F>>,
    log: &str,
    file: PathBuf,
) -> Result<(), SnapshotError> {
    let shared = shared.clone();
    let log = log.to_owned();
    let saved = net_task::spawn_blocking(move || {
        let state = shared.read(|positioned| positioned.save(&log))?;
        Bundle(vec![state]).write(&file)
    });
    saved.await.unwrap_or_else(|error| Err(SnapshotError::State(error.to_string())))
}

/// Applies events as they come.
async fn follow<F: Fold>(
    shared: Arc<Shared<F>>,
    log: Log,
    options: FoldOptions,
    outdated: Option<String>,
) {
    let mut next = shared.progress.borrow().next;
    let mut saved = next;
    // Also if an event makes the program panic, those who wait hear that nothing more comes.
    let mut end =
        End { progress: &shared.progress, reason: "applying an event panicked".to_owned() };
    let mut tail = log.follow(next);
    let reason = loop {
        let events = match tail.next_batch().await {
            Some(Ok(events)) => events,
            Some(Err(error @ LogsError::Replaced { .. })) => break error.to_string(),
            Some(Err(error @ LogsError::Lost { .. })) => {
                tracing::warn!(target: "net::db", %error, "a state is built again");
                shared.reset();
                (next, saved, tail) = (0, 0, log.follow(0));
                continue;
            }
            // Its nodes may be away, all of them, for as long as it takes.
            Some(Err(_)) | None => {
                tokio::time::sleep(RETRY_DELAY).await;
                tail = log.follow(next);
                continue;
            }
        };
        let result = {
            let mut positioned = shared.positioned.write().unwrap_or_else(PoisonError::into_inner);
            let result =
                events.iter().try_for_each(|event| positioned.take(event, options.on_error));
            next = positioned.next;
            // Under the lock, so that who is told sees the state.
            shared.progress.send_modify(|progress| progress.next = next);
            result
        };
        if let Err(error) = result {
            break match &outdated {
                Some(outdated) => format!("{outdated}; and {error}"),
                None => error.to_string(),
            };
        }
        if let Some(file) = &options.file
            && next - saved >= options.save_every
        {
            saved = next;
            if let Err(error) = save(&shared, log.id(), file.clone()).await {
                tracing::warn!(target: "net::db", log = log.name(), %error, "cannot save a state");
            }
        }
    };
    tracing::warn!(target: "net::db", log = log.name(), %reason, "a state changes no more");
    end.reason = reason;
}

/// Tells the waiters of a state that it no longer changes.
struct End<'a> {
    progress: &'a watch::Sender<Progress>,
    reason: String,
}

impl Drop for End<'_> {
    fn drop(&mut self) {
        let reason = std::mem::take(&mut self.reason);
        self.progress.send_modify(|progress| progress.stopped = Some(reason));
    }
}
