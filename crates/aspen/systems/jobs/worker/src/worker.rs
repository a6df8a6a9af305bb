//! The worker loop: takes jobs, and renews their leases with heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_jobs::limits::{
    MAX_JOB_LEASE, MAX_JOB_WAIT, MAX_WORKER_NAME_BYTES, MAX_WORKER_SLOTS, MAX_WORKER_TYPES,
    MIN_JOB_LEASE,
};
use aspen_jobs::work::{KeepJobs, Offer, StopReason, TakeJobs, WorkerSpec};
use aspen_jobs::{JobType, Policy};
use rand_core::{OsRng, RngCore};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::Link;
use crate::link::retry_and_report;
use crate::task::{self, Interruption, Shared, Task};

/// Time between two heartbeats at least. A job that ends sooner needs none.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(200);

/// What a worker takes, and how much.
#[derive(Clone, Debug)]
pub struct WorkerOptions {
    /// The types, each with the policy for jobs that have none of their own.
    pub offers: Vec<Offer>,
    /// Jobs that it runs at the same time, 1 to 1,000.
    pub slots: u32,
    /// For people. Default: the machine and the process id.
    pub name: Option<String>,
    /// Time without a heartbeat after which other workers get its jobs, from a second to an hour.
    pub lease: Duration,
    /// For people: how it confines commands, if it runs any. At most 128 bytes.
    pub sandbox: Option<String>,
}

impl WorkerOptions {
    /// One job of one type at a time, with a lease of 20 seconds.
    pub fn of(job_type: JobType) -> Self {
        Self { offers: vec![Offer { job_type, policy: Policy::default() }], ..Self::default() }
    }

    fn into_spec(self) -> Result<WorkerSpec, ApiError> {
        let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidRequest, text));
        if !(1..=MAX_WORKER_TYPES).contains(&self.offers.len()) {
            return invalid(format!("a worker takes 1 to {MAX_WORKER_TYPES} types of jobs"));
        }
        if !(1..=MAX_WORKER_SLOTS).contains(&(self.slots as usize)) {
            return invalid(format!("a worker has 1 to {MAX_WORKER_SLOTS} slots"));
        }
        if !(MIN_JOB_LEASE..=MAX_JOB_LEASE).contains(&self.lease) {
            return invalid("the lease of a worker lasts from one second to one hour".to_owned());
        }
        self.offers.iter().try_for_each(|offer| offer.policy.validate())?;
        let mut name = self
            .name
            .unwrap_or_else(|| format!("{}:{}", net_node::host_name(), std::process::id()));
        name.truncate(name.floor_char_boundary(MAX_WORKER_NAME_BYTES));
        let offers = self.offers;
        let slots = self.slots;
        let lease_ms = self.lease.as_millis() as u64;
        Ok(WorkerSpec {
            id: OsRng.next_u64(),
            name,
            offers,
            slots,
            lease_ms,
            sandbox: self.sandbox,
        })
    }
}

impl Default for WorkerOptions {
    /// One slot, a lease of 20 seconds, and no type yet.
    fn default() -> Self {
        Self {
            offers: Vec::new(),
            slots: 1,
            name: None,
            lease: Duration::from_secs(20),
            sandbox: None,
        }
    }
}

/// What the tasks of a worker share.
pub(crate) struct State {
    pub(crate) spec: WorkerSpec,
    /// The attempts whose outcome the cluster does not have yet, by the numbers of job and attempt.
    pub(crate) held: watch::Sender<BTreeMap<(u64, u32), Arc<Shared>>>,
    is_closed: watch::Sender<bool>,
    /// Whether the last request for jobs is answered.
    has_left: watch::Sender<bool>,
    /// Why the last request for jobs has failed.
    outage: watch::Sender<Option<ApiError>>,
}

/// Takes jobs until it is closed. Dropping it is like a crash: its jobs go to others when their leases end.
pub struct Worker {
    state: Arc<State>,
    tasks: tokio::sync::Mutex<mpsc::UnboundedReceiver<Result<Task, ApiError>>>,
    _work: JoinSet<()>,
}

impl Worker {
    /// Begins to take jobs, on the present tokio runtime. `INVALID_REQUEST` for options beyond their limits.
    pub fn start(link: impl Link, options: WorkerOptions) -> Result<Self, ApiError> {
        let (held, is_closed, has_left, outage) = Default::default();
        let state =
            Arc::new(State { spec: options.into_spec()?, held, is_closed, has_left, outage });
        // The slots bound it.
        let (sender, tasks) = mpsc::unbounded_channel();
        let mut work = JoinSet::new();
        work.spawn(take(link.clone(), state.clone(), sender));
        work.spawn(keep(link, state.clone()));
        Ok(Self { state, tasks: tasks.into(), _work: work })
    }

    /// What the worker calls itself.
    pub fn name(&self) -> &str {
        &self.state.spec.name
    }

    /// The next job, once a slot is free and a job is pending; nothing once the worker is closed. Nothing is
    /// lost if the caller stops waiting.
    ///
    /// Fails only if a retry is pointless, as with a token that is revoked. The worker takes no more jobs then.
    pub async fn next(&self) -> Result<Option<Task>, ApiError> {
        let mut tasks = self.tasks.lock().await;
        loop {
            match tasks.recv().await.transpose()? {
                // Dropping it gives it back.
                Some(_) if *self.state.is_closed.borrow() => {}
                task => return Ok(task),
            }
        }
    }

    /// Waits until requests for jobs begin to fail, and returns why; or, if the caller `knows_of_one`, until
    /// they succeed again.
    pub async fn outage(&self, knows_of_one: bool) -> Option<ApiError> {
        let mut outage = self.state.outage.subscribe();
        outage.wait_for(|outage| outage.is_some() != knows_of_one).await.ok()?.clone()
    }

    /// Takes no more jobs. Jobs that run continue.
    pub fn close(&self) {
        self.state.is_closed.send_replace(true);
    }

    /// Closes the worker, and interrupts the jobs that run with [`Interruption::Shutdown`].
    pub fn interrupt(&self) {
        self.close();
        self.state.held.borrow().values().for_each(|held| held.interrupt(Interruption::Shutdown));
    }

    /// Waits until the worker has no job whose outcome the cluster lacks.
    pub async fn idle(&self) {
        let _ = self.state.held.subscribe().wait_for(BTreeMap::is_empty).await;
    }

    /// Closes the worker, and waits until the cluster has the outcomes of all its jobs. That takes as long as
    /// the cluster is unreachable, so give it a timeout.
    pub async fn finished(&self) {
        self.close();
        while let Ok(Some(_)) | Err(_) = self.next().await {}
        // The state outlives both.
        let _ = self.state.has_left.subscribe().wait_for(|has_left| *has_left).await;
        self.idle().await;
    }
}

/// Asks for jobs while slots are free.
async fn take(
    link: impl Link,
    state: Arc<State>,
    tasks: mpsc::UnboundedSender<Result<Task, ApiError>>,
) {
    let slots = Arc::new(Semaphore::new(state.spec.slots as usize));
    let mut is_closed = state.is_closed.subscribe();
    let mut attempts = JoinSet::new();
    let wait_ms = MAX_JOB_WAIT.as_millis() as u64;
    let mut request = TakeJobs { worker: state.spec.clone(), round: 0, count: 0, wait_ms };
    let mut is_last = false;
    while !is_last {
        let next = async {
            drop(slots.acquire().await);
            let count = slots.available_permits() as u32;
            let tell = |error| drop(state.outage.send_replace(Some(error)));
            let answer = retry_and_report(&link, TakeJobs { count, ..request.clone() }, tell).await;
            state.outage.send_if_modified(|outage| outage.take().is_some());
            answer
        };
        let answer = tokio::select! {
            biased;
            () = async { drop(is_closed.wait_for(|is_closed| *is_closed).await) } => None,
            answer = next => Some(answer),
        };
        is_last = !matches!(answer, Some(Ok(_)));
        let answer = match answer {
            Some(answer) => answer,
            // The interrupted request may have got jobs. They go back at once.
            None => link.send(TakeJobs { wait_ms: 0, ..request.clone() }).await,
        };
        let jobs = answer.map(|assignments| assignments.jobs).unwrap_or_else(|error| {
            if !*state.is_closed.borrow() {
                let _ = tasks.send(Err(error));
            }
            Vec::new()
        });
        request.round += u64::from(!jobs.is_empty());
        for job in jobs {
            let slot = slots.clone().try_acquire_owned().ok();
            attempts.spawn(task::attend(link.clone(), &state, (job, slot), tasks.clone()));
        }
        while attempts.try_join_next().is_some() {}
    }
    drop(tasks);
    state.has_left.send_replace(true);
    attempts.join_all().await;
}

/// Sends heartbeats while the worker has jobs, and interrupts the jobs that the cluster names.
async fn keep(link: impl Link, state: Arc<State>) {
    let mut held = state.held.subscribe();
    let lease = Duration::from_millis(state.spec.lease_ms);
    let wait = (lease / 4).min(MAX_JOB_WAIT);
    let mut refused_since = None;
    while held.wait_for(|held| !held.is_empty()).await.is_ok() {
        tokio::time::sleep(HEARTBEAT_PAUSE).await;
        let kept: Vec<Arc<Shared>> = {
            let held = held.borrow();
            held.values()
                .filter(|held| !held.is_replaced())
                .take(MAX_WORKER_SLOTS)
                .cloned()
                .collect()
        };
        if kept.is_empty() {
            continue;
        }
        let delayed = kept.iter().filter(|held| held.is_delayed());
        let keep = KeepJobs {
            worker: state.spec.clone(),
            attempts: kept.iter().map(|held| held.attempt.clone()).collect(),
            delayed: delayed.map(|held| held.attempt.id.number).collect(),
            wait_ms: wait.as_millis() as u64,
        };
        // A request that hangs must not use up the lease.
        let stops = match tokio::time::timeout(lease / 2, link.send(keep)).await {
            Ok(Ok(answer)) => answer.stops,
            // A worker with a revoked token does not hear that other workers have got its jobs.
            Ok(Err(error)) if !error.code.is_retryable() => {
                if refused_since.get_or_insert_with(Instant::now).elapsed() >= lease {
                    kept.iter().for_each(|held| held.interrupt(Interruption::Replaced));
                }
                continue;
            }
            failed => {
                tracing::debug!(?failed, "a heartbeat has no answer");
                continue;
            }
        };
        refused_since = None;
        for stop in stops {
            if let Some(held) = held.borrow().get(&(stop.attempt.id.number, stop.attempt.number)) {
                held.interrupt(match stop.reason {
                    StopReason::Cancelled => Interruption::Cancelled,
                    StopReason::Replaced => Interruption::Replaced,
                });
            }
        }
    }
}
