//! The job engine: the one task on the leader that changes jobs.
//!
//! In one *turn* of its loop, the task takes the requests that wait, reads the rows that they need, applies
//! them to the [`JobTable`], stores the result in one transaction, and then answers. So many callers share a
//! round of consensus.
//!
//! Invariants: each transaction compares and writes the head row, so that it fails if another leader has
//! written since the job table was loaded; an answer leaves only once the job table is known to be current;
//! after any failure the job table is loaded again.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::kv::{Compare, CompareTarget, Relation, Transact};
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision};
use aspen_jobs::Team;
use aspen_jobs::limits::with_reserves;
use aspen_part::Site;
use aspen_table::Only;
use net_disk::DiskUsage;
use net_types::{Backoff, lock};
use tokio::sync::{mpsc, oneshot};

use crate::JobQuota;
use crate::indexes::HEADS;
use crate::job_table::JobTable;
use crate::limits::MAX_WAITING_JOB_REQUESTS;
use crate::loader::{Loader, superseded};
use crate::metrics::Snapshot;
use crate::rows::{self, HEAD};
use crate::workers::Workers;

/// Maximum number of requests per batch. A batch also ends once this many rows were read for its requests.
const MAX_TURN_REQUESTS: (usize, usize) = (1_024, 400);
/// Jobs of one turn that other jobs wait for.
const SETTLED: usize = 100;
/// The first and the longest pause after a failure.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// A turn that ends this much later than planned means that the leader stood still, or that its clock was set.
const STALL_MS: u64 = 2_000;
/// Time after which the leader looks at the space on its disk again.
const DISK_CHECK_MS: u64 = 5_000;

/// Sends an answer once the transaction is stored, or the error that kept it from that.
pub(crate) type Reply = Box<dyn FnOnce(Result<(), ApiError>) + Send + Sync>;

/// The reply that sends `answer`.
pub(crate) fn reply<T: Send + Sync + 'static>(
    sender: oneshot::Sender<Result<T, ApiError>>,
    answer: Result<T, ApiError>,
) -> Reply {
    Box::new(move |stored| drop(sender.send(stored.and(answer))))
}

/// A request, and the rows that it needs.
struct Command {
    reads: Vec<Key>,
    apply: Box<Apply>,
    _slot: Slot,
}

type Waiting = Arc<Mutex<JobQuota<MAX_WAITING_JOB_REQUESTS>>>;

/// Counts a request against its team's quota until it is dropped.
struct Slot(Waiting, Team);

impl Slot {
    fn take(waiting: &Waiting, team: Team) -> Result<Self, ApiError> {
        lock(waiting).acquire(&team, "waiting requests about jobs")?;
        Ok(Self(waiting.clone(), team))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.0).count(&self.1, 1, false);
    }
}

type Apply = dyn FnOnce(&mut JobTable, &mut Workers) + Send + Sync;

/// The way to the task.
#[derive(Default)]
pub(crate) struct Engine {
    /// Closed or absent while this node does not lead.
    commands: Mutex<Option<mpsc::Sender<Command>>>,
    waiting: Waiting,
    /// The job table after the last turn, for metrics and health.
    pub(crate) snapshot: Mutex<Snapshot>,
    /// Rings after each turn that leaves a hook short of capacity.
    pub(crate) hook_is_tight: tokio::sync::Notify,
}

impl Engine {
    /// Has the next turn apply a request. `reads` are the keys that it may get from the draft.
    pub(crate) fn send(
        &self,
        team: Team,
        reads: Vec<Key>,
        apply: impl FnOnce(&mut JobTable, &mut Workers) + Send + Sync + 'static,
    ) -> Result<(), ApiError> {
        let command =
            Command { reads, apply: Box::new(apply), _slot: Slot::take(&self.waiting, team)? };
        let sent =
            lock(&self.commands).as_ref().and_then(|commands| commands.try_send(command).ok());
        sent.ok_or_else(|| interrupted(false))
    }

    /// Applies a request, and returns its answer once its changes are stored.
    pub(crate) async fn ask<T: Send + Sync + 'static>(
        &self,
        team: Team,
        reads: Vec<Key>,
        apply: impl FnOnce(&mut JobTable, &mut Workers) -> Result<T, ApiError> + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        let (sender, answer) = oneshot::channel();
        self.send(team, reads, move |job_table, workers| {
            let answer = apply(job_table, workers);
            workers.replies.push(reply(sender, answer));
        })?;
        answer.await.unwrap_or_else(|_| Err(interrupted(true)))
    }

    /// Whether this node carries out requests.
    pub(crate) fn is_running(&self) -> bool {
        lock(&self.commands).as_ref().is_some_and(|commands| !commands.is_closed())
    }

    /// Carries out requests until it is dropped. Jobs may take `storage` bytes.
    pub(crate) async fn run(&self, site: &Site, storage: usize) {
        let mut backoff = Backoff::new(PAUSES);
        loop {
            let (sender, commands) = mpsc::channel(with_reserves(MAX_WAITING_JOB_REQUESTS));
            *lock(&self.commands) = Some(sender);
            let error = match Term::load(site, commands).await {
                Ok(mut term) => {
                    let Err(error) = term.serve(self, storage).await;
                    if term.has_stored {
                        backoff.reset();
                    }
                    error
                }
                Err(error) => error,
            };
            tracing::info!(%error, "jobs are read again from the store");
            tokio::time::sleep(backoff.pause()).await;
        }
    }
}

/// The error for a request that the task did not answer. Clients repeat the request after either.
pub(crate) fn interrupted(may_be_stored: bool) -> ApiError {
    if may_be_stored {
        ApiError::new(ErrorCode::Timeout, "the leader was interrupted before it had an answer")
    } else {
        ApiError::new(ErrorCode::ServiceUnavailable, "no node hands out jobs right now")
    }
}

/// The time from loading the job table to the first failure.
struct Term<'s> {
    site: &'s Site,
    commands: mpsc::Receiver<Command>,
    /// Commands that have not found space in a transaction yet.
    queued: VecDeque<Command>,
    job_table: JobTable,
    workers: Workers,
    /// The revision of the head row; 0 before the first job.
    head: Revision,
    has_stored: bool,
    /// Whether the last transaction had space for none of the requests that waited.
    were_requests_left_out: bool,
}

impl<'s> Term<'s> {
    async fn load(site: &'s Site, commands: mpsc::Receiver<Command>) -> Result<Self, ApiError> {
        let store = &site.store;
        let mut job_table = JobTable::default();
        let found = store.get(HEAD.key(&Only)?).await?;
        let head = found.item.as_ref().map_or(Revision(0), |item| item.mod_revision);
        if let Some(item) = found.item {
            job_table.last_number = HEAD.row(&HEAD.key(&Only)?, item)?.value;
            Loader { store, head }.take_over(&mut job_table).await?;
        }
        // The old cluster, or an earlier restore, may have given the next numbers to other jobs.
        job_table.last_number = job_table.last_number.max(site.era().await?.0);
        job_table.now_ms = site.member.wall().0;
        job_table.renew_all();
        job_table.inherit_logs();
        let (queued, mut workers): (_, Workers) = Default::default();
        workers.is_quiet = site.is_quiet().await?;
        Ok(Self {
            site,
            commands,
            queued,
            job_table,
            workers,
            head,
            has_stored: false,
            were_requests_left_out: false,
        })
    }

    async fn serve(&mut self, engine: &Engine, storage: usize) -> Result<Infallible, ApiError> {
        let mut checked_ms = None;
        loop {
            *lock(&engine.snapshot) = Snapshot::of(&self.job_table);
            if self.job_table.tight_hooks().next().is_some() {
                engine.hook_is_tight.notify_one();
            }
            let planned_ms = self.wait().await;
            self.workers.is_quiet = self.workers.is_quiet && self.site.is_quiet().await?;
            let settled = self.read().await?;
            let usual = self.job_table.now_ms.saturating_sub(STALL_MS)
                ..=planned_ms.saturating_add(STALL_MS);
            self.job_table.now_ms = self.site.member.wall().0;
            if !usual.contains(&self.job_table.now_ms) {
                self.job_table.renew_all();
            }
            if checked_ms.is_none_or(|at| self.job_table.now_ms.abs_diff(at) >= DISK_CHECK_MS) {
                checked_ms = Some(self.job_table.now_ms);
                let disk = DiskUsage::of(&self.site.folder);
                let used = self.job_table.storage_used();
                let of_disk = disk.ok().map(|disk| self.site.disk_quotas.limit(disk, used as u64));
                self.job_table.limit_storage(storage, of_disk);
            }
            self.apply(&settled);
            let mut is_parked = self.job_table.park_surplus();
            let stored = self.store().await;
            self.workers.replies.drain(..).for_each(|reply| reply(stored.clone()));
            stored?;
            // Before further requests, so that no flood of submits fills the memory.
            while !is_parked {
                is_parked = self.job_table.park_surplus();
                self.store().await?;
            }
        }
    }

    /// Waits until there is something to do. Returns when that should have been at the latest.
    async fn wait(&mut self) -> u64 {
        let last_ms = self.job_table.now_ms;
        let timer_ms = self.job_table.next_timer_ms();
        let now_ms = self.site.member.wall().0;
        let is_busy = !self.queued.is_empty()
            || self.job_table.wants_rows()
            || self.workers.has_work(&self.job_table);
        if is_busy || now_ms > last_ms.saturating_add(STALL_MS) {
            // The store may answer at once, and the node has other tasks.
            tokio::task::yield_now().await;
            return last_ms;
        }
        let timer_ms = timer_ms.map_or(u64::MAX, |timer_ms| timer_ms.max(now_ms));
        let timer = Duration::from_millis(timer_ms - now_ms);
        // The clock may be set meanwhile.
        let is_idle = timer_ms == u64::MAX && !self.workers.is_quiet;
        let timer = timer.min(Duration::from_secs(if is_idle { 60 } else { 1 }));
        if let Ok(Some(command)) = tokio::time::timeout(timer, self.commands.recv()).await {
            self.queued.push_back(command);
        }
        timer_ms
    }

    /// Reads the rows of the next turn. Returns the finished jobs among them that other jobs wait for.
    async fn read(&mut self) -> Result<Vec<u64>, ApiError> {
        let mut keys: Vec<Key> =
            self.queued.iter().flat_map(|queued| queued.reads.clone()).collect();
        while self.queued.len() < MAX_TURN_REQUESTS.0
            && keys.len() < MAX_TURN_REQUESTS.1
            && let Ok(command) = self.commands.try_recv()
        {
            keys.extend_from_slice(&command.reads);
            self.queued.push_back(command);
        }
        let loader = Loader { store: &self.site.store, head: self.head };
        let job_table = &mut self.job_table;
        keys.iter().filter_map(|key| HEADS.parse(key)).for_each(|line| job_table.want_line(&line));
        loader.refill(job_table, self.site.member.wall().0).await?;
        let settled: Vec<u64> = job_table.unsettled().take(SETTLED).collect();
        keys.extend(settled.iter().flat_map(|number| rows::row_keys(*number)));
        job_table.draft.set_read(loader.values(&keys).await?);
        Ok(settled)
    }

    /// Applies what has space in the transaction.
    fn apply(&mut self, settled: &[u64]) {
        let Self { job_table, workers, queued, were_requests_left_out, .. } = self;
        // The job table's own work comes first, so that a flood of requests cannot starve it. But it fills only
        // every second transaction, so that one team's 100,000 timers or dependents hold up no other team.
        let has_served = !*were_requests_left_out;
        if has_served {
            settled.iter().for_each(|number| job_table.settle(*number));
            job_table.run_timers();
            workers.serve(job_table);
        }
        *were_requests_left_out = !queued.is_empty() && !job_table.draft.has_capacity();
        while job_table.draft.has_capacity()
            && let Some(command) = queued.pop_front()
        {
            (command.apply)(job_table, workers);
        }
        if has_served && job_table.has_successors_to_wake() {
            // They may have a higher priority than the ready jobs. The next turn serves workers after waking
            // them.
            job_table.draft.close();
        }
        workers.serve(job_table);
    }

    /// Stores the changes of the turn. Without changes, makes sure that the answers come from a current job
    /// table.
    async fn store(&mut self) -> Result<(), ApiError> {
        let store = &self.site.store;
        let mut operations = std::mem::take(&mut self.job_table.draft).into_operations();
        if operations.is_empty() {
            if self.workers.replies.is_empty() {
                return Ok(());
            }
            let head = store.get(HEAD.key(&Only)?).await?.item;
            let head = head.map_or(Revision(0), |item| item.mod_revision);
            return if head == self.head { Ok(()) } else { Err(superseded()) };
        }
        operations.push(HEAD.set(&Only, &self.job_table.last_number)?);
        let target = CompareTarget::ModRevision { revision: self.head };
        let compares = vec![Compare { key: HEAD.key(&Only)?, relation: Relation::Equal, target }];
        let result = store.transact(Transact { compares, ..Transact::always(operations) }).await?;
        if !result.is_success() {
            return Err(superseded());
        }
        (self.head, self.has_stored) = (result.revision, true);
        Ok(())
    }
}
