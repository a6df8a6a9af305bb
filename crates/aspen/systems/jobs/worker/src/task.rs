//! One attempt of a job at a worker: its log, its timeout and its outcome.

use std::pin::pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::Hold;
use aspen_blobs::large::{Reference, is_large};
use aspen_jobs::limits::MAX_JOB_LOG_PART_BYTES;
use aspen_jobs::work::{Assignment, Attempt, FinishJob, Outcome, ReportJob, ReserveJobBytes};
use aspen_jobs::{Job, Policy, Progress, Team, shortened};
use bytes::Bytes;
use net_types::{Backoff, lock};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot, watch};

use crate::clock::Clock;
use crate::limits::MAX_UNSENT_LOG_BYTES;
use crate::link::{PAUSES, retry_and_report};
use crate::worker::State;
use crate::{Link, retry};

/// Time between two reports of a log that grows slowly.
const REPORT_PAUSE: Duration = Duration::from_millis(200);
/// Time after which output that is not stored yet is sent again. A new leader does not have it.
const REPEAT_PAUSE: Duration = Duration::from_secs(3);
/// Time for which a job waits for space in its log. After that its output is dropped, so that an outage of the
/// cluster stops no job.
const LOG_SPACE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time after which a blob that no member seems to have is looked for once more.
const BLOB_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Why a job is to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    /// A user has cancelled it.
    Cancelled,
    /// Its time is over. The attempt fails.
    TimedOut,
    /// The cluster has ended the attempt, for example because this process was frozen. Its outcome is ignored.
    Replaced,
    /// The worker stops. Another worker gets the job.
    Shutdown,
}

/// What the cluster has not stored yet.
#[derive(Default)]
struct Unsent {
    log: Vec<u8>,
    dropped_bytes: u64,
    progress: Option<Progress>,
    /// Whether the job has timed out waiting for space since the last report.
    is_stuck: bool,
}

/// What the program and the worker know of an attempt.
pub(crate) struct Shared {
    worker: u64,
    pub(crate) attempt: Attempt,
    /// Bytes of blobs that the cluster has allowed it.
    reserved_bytes: Mutex<u64>,
    interruption: watch::Sender<Option<Interruption>>,
    clock: Clock,
    unsent: Mutex<Unsent>,
    has_news: Notify,
    has_capacity: Notify,
    /// The outcome, and where to say whether the cluster has accepted it.
    ending: Mutex<Option<oneshot::Sender<Ending>>>,
    slot: Weak<Option<OwnedSemaphorePermit>>,
}

type Ending = (Outcome, oneshot::Sender<bool>);

impl Shared {
    /// Tells the program to stop. The first reason counts.
    pub(crate) fn interrupt(&self, reason: Interruption) {
        self.interruption.send_if_modified(|known| {
            let is_new = known.is_none() || reason == Interruption::Replaced;
            *known = if is_new { Some(reason) } else { *known };
            is_new
        });
    }

    /// See [`Task::retry`]. Only an interruption that `ends_it` counts.
    async fn retry<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        mut operation: impl FnMut() -> F,
        ends_it: fn(Interruption) -> bool,
    ) -> Result<T, ApiError> {
        let _pause = self.clock.pause();
        let mut backoff = Backoff::new(PAUSES);
        let mut interruption = self.interruption.subscribe();
        loop {
            let error = match operation().await {
                Err(error) if error.code.is_retryable() => error,
                answer => return answer,
            };
            tracing::debug!(%error, job = %self.attempt.id, "a job waits for the cluster");
            let ended = interruption.wait_for(|reason| reason.is_some_and(ends_it));
            tokio::select! {
                () = async { drop(ended.await) } => return Err(error),
                () = tokio::time::sleep(backoff.pause()) => {}
            }
        }
    }

    /// See [`Task::reserve`].
    async fn reserve(
        &self,
        link: &impl Link,
        more: u64,
        ends_it: fn(Interruption) -> bool,
    ) -> Result<(), ApiError> {
        let bytes = lock(&self.reserved_bytes).saturating_add(more);
        let reserve = ReserveJobBytes { worker: self.worker, attempt: self.attempt.clone(), bytes };
        if !self.retry(|| link.send(reserve.clone()), ends_it).await?.is_accepted {
            self.interrupt(Interruption::Replaced);
            return Err(ApiError::new(ErrorCode::Conflict, "the cluster has ended the attempt"));
        }
        *lock(&self.reserved_bytes) = bytes;
        Ok(())
    }

    /// Whether the attempt has waited for the cluster, and its time is not over.
    pub(crate) fn is_delayed(&self) -> bool {
        self.clock.was_paused() && *self.interruption.borrow() != Some(Interruption::TimedOut)
    }

    pub(crate) fn is_replaced(&self) -> bool {
        *self.interruption.borrow() == Some(Interruption::Replaced)
    }
}

/// A job that this worker runs. Dropping it without [`Task::finish`] gives the job back.
pub struct Task {
    assignment: Assignment,
    shared: Arc<Shared>,
}

impl Drop for Task {
    fn drop(&mut self) {
        lock(&self.shared.ending).take();
    }
}

impl Task {
    /// The job. `attempts` is the number of this attempt.
    pub fn job(&self) -> &Job {
        &self.assignment.job
    }

    /// Its input.
    pub fn data(&self) -> &Bytes {
        &self.assignment.data
    }

    /// The program that it runs, or empty.
    pub fn file(&self) -> &Bytes {
        &self.assignment.file
    }

    /// The policy of the job and of the worker together.
    pub fn policy(&self) -> Policy {
        self.assignment.policy
    }

    /// The team whose job it is.
    pub fn team(&self) -> &Team {
        &self.assignment.team
    }

    /// See [`Assignment::keeps_slot`].
    pub fn keeps_slot(&self) -> bool {
        self.assignment.keeps_slot
    }

    /// Appends to the job's log, without waiting. Drops what is more than 1 MiB ahead of the cluster, and says
    /// so in the log.
    pub fn log(&self, bytes: &[u8]) {
        let mut unsent = lock(&self.shared.unsent);
        let remaining = match unsent.dropped_bytes {
            0 => MAX_UNSENT_LOG_BYTES.saturating_sub(unsent.log.len()),
            _ => 0,
        };
        let (kept, dropped) = bytes.split_at(bytes.len().min(remaining));
        unsent.log.extend_from_slice(kept);
        unsent.dropped_bytes += dropped.len() as u64;
        self.shared.has_news.notify_one();
    }

    /// Waits until the log has space for 512 KiB, unless the cluster takes nothing for five seconds.
    pub async fn log_space(&self) {
        loop {
            let sent = self.shared.has_capacity.notified();
            let may_log =
                |unsent: &Unsent| unsent.is_stuck || unsent.log.len() <= MAX_UNSENT_LOG_BYTES / 2;
            if may_log(&lock(&self.shared.unsent)) {
                return;
            }
            if tokio::time::timeout(LOG_SPACE_TIMEOUT, sent).await.is_err() {
                lock(&self.shared.unsent).is_stuck = true;
            }
        }
    }

    /// Says how far the job has come, from 0 to 100, without waiting.
    pub fn progress(&self, percent: u8, message: impl Into<String>) {
        let progress = Progress { percent, message: shortened(message.into()) };
        lock(&self.shared.unsent).progress = Some(progress);
        self.shared.has_news.notify_one();
    }

    /// Why the job is to stop, if it is.
    pub fn interruption(&self) -> Option<Interruption> {
        *self.shared.interruption.borrow()
    }

    /// Waits until the job is to stop. Stop it then, and finish it with any outcome: a job that has completed
    /// in spite of the interruption counts as completed, and else the interruption decides what becomes of it.
    pub async fn interrupted(&self) -> Interruption {
        let mut interruption = self.shared.interruption.subscribe();
        let reason = interruption.wait_for(Option::is_some).await.ok().and_then(|reason| *reason);
        // The sender lives as long as the task.
        reason.unwrap_or(Interruption::Shutdown)
    }

    /// Repeats an operation of the worker, such as fetching a secret or storing an archive, while it fails with
    /// an error that [passes](ErrorCode::is_retryable). So an outage of the cluster uses up no attempt. The
    /// job's time limit
    /// stands still meanwhile.
    ///
    /// Returns an error that lasts, or the last error once the job is [interrupted](Task::interrupted). Finish
    /// the task as failed in both cases: the interruption then decides what becomes of the job.
    pub async fn retry<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        operation: impl FnMut() -> F,
    ) -> Result<T, ApiError> {
        self.shared.retry(operation, |_| true).await
    }

    /// Reads a blob, and once more after a pause if no member seems to have it: a member that has just started
    /// may not know all others yet. The job's time limit stands still in the pause.
    pub async fn read_with_retry<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<T, ApiError> {
        match read().await {
            Err(error) if error.code == ErrorCode::NotFound => {}
            answer => return answer,
        }
        let pause = self.shared.clock.pause();
        tokio::time::sleep(BLOB_RETRY_DELAY).await;
        drop(pause);
        read().await
    }

    /// Counts a blob against the quota of the job's team. Call it before you store a blob for the job, one call
    /// at a time. Waits like [`Task::retry`]; `QUOTA_EXCEEDED` if it does not fit.
    pub async fn reserve(&self, link: &impl Link, bytes: u64) -> Result<(), ApiError> {
        self.shared.reserve(link, bytes, |_| true).await
    }

    /// Keeps the job's slot occupied until the result is dropped, also after [`Task::finish`]. For work
    /// that cannot be stopped, such as a thread.
    pub fn hold_slot(&self) -> impl Send + Sync + use<> {
        self.shared.slot.upgrade()
    }

    /// Ends the attempt and frees its slot; only the first call counts. A result may have up to 256 MiB, and
    /// waits through any outage of the cluster. A long error is cut.
    ///
    /// The future says whether the cluster has accepted the outcome. It need not be awaited.
    pub fn finish(&self, outcome: Outcome) -> impl Future<Output = bool> + Send + use<> {
        let (sender, is_accepted) = oneshot::channel();
        if let Some(ending) = lock(&self.shared.ending).take() {
            let _ = ending.send((outcome, sender));
        }
        async { is_accepted.await.unwrap_or(false) }
    }
}

/// Keeps a job from now on. The future hands it to the program, and tells the cluster how it goes.
pub(crate) fn attend<L: Link>(
    link: L,
    state: &Arc<State>,
    (assignment, slot): (Assignment, Option<OwnedSemaphorePermit>),
    tasks: mpsc::UnboundedSender<Result<Task, ApiError>>,
) -> impl Future<Output = ()> + Send + use<L> {
    let attempt = Attempt { id: assignment.job.id.clone(), number: assignment.job.attempts };
    let key = (attempt.id.number, attempt.number);
    let (ending, ended) = oneshot::channel();
    let (interruption, unsent, has_news, has_capacity, reserved_bytes) = Default::default();
    let ending = Mutex::new(Some(ending));
    let permit = Arc::new(slot);
    let slot = Arc::downgrade(&permit);
    let clock = Clock::start();
    let shared = Arc::new(Shared {
        worker: state.spec.id,
        attempt,
        reserved_bytes,
        interruption,
        clock,
        unsent,
        has_news,
        has_capacity,
        ending,
        slot,
    });
    state.held.send_modify(|held| drop(held.insert(key, shared.clone())));
    let state = state.clone();
    let timeout_ms = assignment.policy.timeout_ms;
    async move {
        let mut reporter = Reporter { link, shared, team: assignment.team.clone(), offset: 0 };
        reporter.hand_over(assignment, tasks).await;
        let mut slot = Some(permit);
        let (outcome, reply) = reporter.follow(ended, timeout_ms, &mut slot).await;
        let is_accepted = reporter.finish(outcome).await;
        drop(slot);
        state.held.send_modify(|held| drop(held.remove(&key)));
        let _ = reply.map(|reply| reply.send(is_accepted));
    }
}

/// Tells the cluster about one attempt.
struct Reporter<L> {
    link: L,
    shared: Arc<Shared>,
    /// The team of the job.
    team: Team,
    /// Bytes of the log that the cluster has stored.
    offset: u64,
}

impl<L: Link> Reporter<L> {
    /// Gives the program the job, with its large values.
    async fn hand_over(
        &self,
        assignment: Assignment,
        tasks: mpsc::UnboundedSender<Result<Task, ApiError>>,
    ) {
        let mut task = Task { assignment, shared: self.shared.clone() };
        match tokio::try_join!(self.load(&task, task.data()), self.load(&task, task.file())) {
            Ok(values) => {
                (task.assignment.data, task.assignment.file) = values;
                let _ = tasks.send(Ok(task));
            }
            // Dropping the task gives the job back.
            Err(_) if task.interruption().is_some() => {}
            Err(error) => {
                let error = format!("cannot read its input: {}", error.message);
                drop(task.finish(Outcome::Failed { error, is_final: true }));
            }
        }
    }

    async fn load(&self, task: &Task, held: &Bytes) -> Result<Bytes, ApiError> {
        if Reference::of(held).is_none() {
            return Ok(held.clone());
        }
        task.read_with_retry(|| task.retry(|| self.link.load(held.clone()))).await
    }

    /// Reports the log until the program has finished the attempt, and the rest of the log afterwards.
    async fn follow(
        &mut self,
        ended: oneshot::Receiver<Ending>,
        timeout_ms: Option<u64>,
        slot: &mut Option<Arc<Option<OwnedSemaphorePermit>>>,
    ) -> (Outcome, Option<oneshot::Sender<bool>>) {
        let shared = self.shared.clone();
        let (over, mut is_over) = watch::channel(false);
        let run = async {
            let mut ended = pin!(ended);
            let timeout = Duration::from_millis(timeout_ms.unwrap_or(u64::MAX));
            let ending = tokio::select! {
                biased;
                ending = &mut ended => ending,
                () = shared.clock.reach(timeout) => {
                    shared.interrupt(Interruption::TimedOut);
                    ended.await
                }
            };
            // A large result may wait for the cluster. It keeps its slot, so that results do not pile up.
            let has_blob =
                matches!(&ending, Ok((Outcome::Completed { result }, _)) if is_large(result));
            slot.take_if(|_| !has_blob);
            over.send_replace(true);
            // What happens to the worker from now on changes nothing.
            (ending, *shared.interruption.borrow())
        };
        let report = async {
            while !*is_over.borrow() {
                let news = async {
                    let is_stored = lock(&shared.unsent).log.is_empty();
                    if is_stored {
                        shared.has_news.notified().await;
                    } else {
                        let _ =
                            tokio::time::timeout(REPEAT_PAUSE, shared.has_news.notified()).await;
                    }
                    self.report(false).await;
                    tokio::time::sleep(REPORT_PAUSE).await;
                };
                tokio::select! {
                    () = news => {}
                    _ = is_over.changed() => {}
                }
            }
            self.report(true).await;
        };
        let ((ending, interruption), ()) = tokio::join!(run, report);
        let (outcome, reply) = match ending {
            Ok((outcome, reply)) => (outcome, Some(reply)),
            Err(_) => (Outcome::Released {}, None),
        };
        (judged(outcome, interruption, timeout_ms), reply)
    }

    /// Sends what the cluster has not stored. Nothing is lost or doubled if the caller stops waiting.
    async fn report(&mut self, is_over: bool) {
        loop {
            let (log, progress) = lock(&self.shared.unsent).next_part();
            if log.is_empty() && progress.is_none() {
                return;
            }
            let worker = self.shared.worker;
            let attempt = self.shared.attempt.clone();
            let offset = self.offset;
            let sent = log.len();
            let sent_progress = progress.clone();
            let is_last = is_over && sent < MAX_JOB_LOG_PART_BYTES;
            let report = ReportJob { worker, attempt, offset, log, progress, is_last };
            let is_full = Notify::new();
            let tell = |error: ApiError| {
                if error.code == ErrorCode::DiskFull {
                    is_full.notify_one();
                }
            };
            let answer = tokio::select! {
                answer = retry_and_report(&self.link, report, tell) => answer,
                // The outcome must not wait for space for the log: finishing jobs frees space.
                () = is_full.notified() => return,
            };
            let stored = match answer.map(|reported| reported.stored_bytes) {
                Ok(Some(stored)) => stored.saturating_sub(offset).min(sent as u64),
                Ok(None) => return self.shared.interrupt(Interruption::Replaced),
                Err(error) => return tracing::warn!(%error, "cannot send the log of a job"),
            };
            self.offset += stored;
            let mut unsent = lock(&self.shared.unsent);
            unsent.log.drain(..stored as usize);
            unsent.progress.take_if(|progress| Some(&*progress) == sent_progress.as_ref());
            unsent.is_stuck = false;
            self.shared.has_capacity.notify_waiters();
            // A log that grows slowly waits for the next report.
            if sent < MAX_JOB_LOG_PART_BYTES && !is_over {
                return;
            }
        }
    }

    /// Tells the cluster the outcome. Returns whether it has accepted it.
    async fn finish(&self, outcome: Outcome) -> bool {
        let mut hold = Hold::default();
        let outcome = match outcome {
            Outcome::Completed { result } => self.with_result(result, &mut hold).await,
            outcome => outcome,
        };
        let worker = self.shared.worker;
        let attempt = self.shared.attempt.clone();
        let receipt = retry(&self.link, FinishJob { worker, attempt, outcome }).await;
        if receipt.is_ok() {
            hold.end().await;
        }
        let job = &self.shared.attempt.id;
        let receipt =
            receipt.inspect_err(|error| tracing::warn!(%job, %error, "cannot finish a job"));
        receipt.is_ok_and(|receipt| receipt.is_accepted)
    }

    /// Stores a large result as a blob, unless another attempt replaces this one first.
    async fn with_result(&self, result: Bytes, hold: &mut Hold) -> Outcome {
        if !is_large(&result) {
            return Outcome::Completed { result };
        }
        let store = || async {
            let mut hold = Hold::default();
            Ok((self.link.store(self.team.name(), result.clone(), &mut hold).await?, hold))
        };
        let ends_it = |reason| reason == Interruption::Replaced;
        if let Err(error) = self.shared.reserve(&self.link, result.len() as u64, ends_it).await {
            return Outcome::without_result(&error);
        }
        match self.shared.retry(store, ends_it).await {
            Ok((result, held)) => {
                hold.add(held);
                Outcome::Completed { result }
            }
            Err(error) => Outcome::without_result(&error),
        }
    }
}

impl Unsent {
    /// The start of the log, and the progress.
    fn next_part(&mut self) -> (Bytes, Option<Progress>) {
        if self.dropped_bytes > 0 && self.log.len() <= MAX_UNSENT_LOG_BYTES / 2 {
            let note = format!("\n[{} bytes of the log were dropped]\n", self.dropped_bytes);
            self.log.extend_from_slice(note.as_bytes());
            self.dropped_bytes = 0;
        }
        let part = &self.log[..self.log.len().min(MAX_JOB_LOG_PART_BYTES)];
        (Bytes::copy_from_slice(part), self.progress.clone())
    }
}

/// What becomes of an attempt that the program has ended.
fn judged(
    outcome: Outcome,
    interruption: Option<Interruption>,
    timeout_ms: Option<u64>,
) -> Outcome {
    match (outcome, interruption) {
        (Outcome::Completed { result }, _) => Outcome::Completed { result },
        (Outcome::Failed { error, is_final }, None) => {
            Outcome::Failed { error: shortened(error), is_final }
        }
        (Outcome::FailedWithResult { error, mut result }, None) => {
            if result.len() > aspen_jobs::limits::MAX_JOB_TEXT_BYTES {
                result.clear();
            }
            Outcome::FailedWithResult { error: shortened(error), result }
        }
        (_, Some(Interruption::TimedOut)) => {
            let timeout = Duration::from_millis(timeout_ms.unwrap_or_default());
            Outcome::Failed { error: format!("timeout after {timeout:?}"), is_final: false }
        }
        (Outcome::Throttled { error, delay_ms }, None) => {
            Outcome::Throttled { error: shortened(error), delay_ms }
        }
        (Outcome::Crashed { error }, None) => Outcome::Crashed { error: shortened(error) },
        (Outcome::Postponed { delay_ms }, _) => Outcome::Postponed { delay_ms },
        (Outcome::Failed { .. } | Outcome::Throttled { .. } | Outcome::Crashed { .. }, _)
        | (Outcome::FailedWithResult { .. } | Outcome::Released {}, _) => Outcome::Released {},
    }
}
