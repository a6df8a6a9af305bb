//! Starts and stops the leader's tasks to match the hooks in the store.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use aspen_api::{ErrorCode, Request, Revision};
use aspen_hooks::{HookName, Target};
use aspen_jobs::requests::{CancelJob, ListJobs, RemoveJob, SetJobRules};
use aspen_jobs::{JobStatus, Limit, shortened};
use aspen_part::Site;
use aspen_table::{Row, Table, Update};
use futures_util::future::try_join_all;
use net_types::lock;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::limits::MAX_QUIET_HOOK_WAIT;
use crate::rows::{Cursor, HOOKS, REMOVED, Stored, URLS};
use crate::{ApiResult, BACKOFF, Hooks, delivery, sources};

/// Without a worker, deliveries change their status in this order, so a search in this order misses none.
const UNFINISHED: [JobStatus; 4] =
    [JobStatus::Running, JobStatus::Retrying, JobStatus::Scheduled, JobStatus::Pending];

/// What the leader knows of a hook that it runs.
pub(crate) struct Health {
    name: HookName,
    /// Why the hook reads no events, and since when.
    pub(crate) problem: Mutex<Option<(String, Instant)>>,
    /// Why the last call of its URL or plugin failed.
    pub(crate) last_error: Mutex<Option<String>>,
    /// Calls that have failed since the last success.
    pub(crate) failures: AtomicU32,
    /// The counts of its stored cursor.
    pub(crate) events: AtomicU64,
    pub(crate) gaps: AtomicU64,
}

impl Health {
    pub(crate) fn new(name: HookName) -> Self {
        let (problem, last_error, failures, events, gaps) = Default::default();
        Self { name, problem, last_error, failures, events, gaps }
    }

    pub(crate) fn note(&self, cursor: &Cursor) {
        self.events.store(cursor.event_count, Ordering::Relaxed);
        self.gaps.store(cursor.gap_count, Ordering::Relaxed);
    }

    /// Sets the problem, and logs it if the hook had none.
    pub(crate) fn set_problem(&self, problem: Option<String>) {
        let mut known = lock(&self.problem);
        if let (None, Some(problem)) = (&*known, &problem) {
            tracing::warn!(hook = %self.name, "a hook waits: {problem}");
        }
        let since = known.as_ref().map_or_else(Instant::now, |(_, since)| *since);
        *known = problem.map(|problem| (shortened(problem), since));
    }

    pub(crate) fn has_waited_long(&self) -> bool {
        lock(&self.problem)
            .as_ref()
            .is_some_and(|(_, since)| since.elapsed() >= MAX_QUIET_HOOK_WAIT)
    }
}

/// The tasks of one hook. Dropping it ends them.
struct Running {
    _tasks: JoinSet<()>,
    /// The worker is not aborted, so that it can give its jobs back.
    _stop_worker: oneshot::Sender<()>,
    hooks: Arc<Hooks>,
    name: HookName,
}

impl Drop for Running {
    fn drop(&mut self) {
        lock(&self.hooks.health).remove(&self.name);
    }
}

/// Runs all hooks until it is dropped.
pub(crate) async fn run(hooks: &Arc<Hooks>) {
    let site = &hooks.site;
    tokio::join!(
        supervise(site, HOOKS, |row| start(hooks, row.value)),
        supervise(site, REMOVED, |row| start_clean_up(site.clone(), row.key, row.revision)),
    );
}

/// Keeps the result of `start` for each row, until the row changes.
async fn supervise<V: 'static, T>(
    site: &Site,
    table: Table<HookName, V>,
    start: impl Fn(Row<HookName, V>) -> T,
) {
    let mut watch = table.watch(&site.store);
    let mut running = BTreeMap::new();
    let mut unconfirmed = BTreeMap::new();
    loop {
        match watch.next().await {
            Update::Reset => unconfirmed.append(&mut running),
            Update::Rows(rows) => {
                for (name, row) in rows {
                    let old = running.remove(&name).or_else(|| unconfirmed.remove(&name));
                    let Some(row) = row else { continue };
                    let same = old.filter(|(revision, _)| *revision == row.revision);
                    running.insert(name, same.unwrap_or_else(|| (row.revision, start(row))));
                }
            }
            Update::Current(_) => unconfirmed.clear(),
            Update::Failed(error) => tracing::debug!(%error, "cannot read the hooks; retrying"),
        }
    }
}

fn start(hooks: &Arc<Hooks>, stored: Stored) -> Running {
    let mut tasks = JoinSet::new();
    let (stop_worker, stop) = oneshot::channel();
    let name = stored.hook.name.clone();
    let stored = Arc::new(stored);
    let health = Arc::new(Health::new(name.clone()));
    lock(&hooks.health).insert(name.clone(), health.clone());
    if !stored.is_paused && !matches!(stored.hook.target, Target::Job { .. }) {
        net_task::spawn(delivery::run(hooks.clone(), stored.clone(), health.clone(), stop));
    }
    tasks.spawn(sources::run(hooks.site.clone(), stored, health));
    Running { _tasks: tasks, _stop_worker: stop_worker, hooks: hooks.clone(), name }
}

fn start_clean_up(site: Site, name: HookName, revision: Revision) -> JoinSet<()> {
    JoinSet::from_iter([async move {
        let mut backoff = BACKOFF;
        while let Err(error) = clean_up(&site, &name, revision).await {
            tracing::info!(hook = %name, %error, "cannot remove the deliveries of a removed hook; retrying");
            tokio::time::sleep(backoff.pause()).await;
        }
    }])
}

/// Ends and removes the deliveries of a removed hook, and then deletes the row that asks for that. Their type
/// would otherwise keep its slot in the reserve of the hooks.
async fn clean_up(site: &Site, name: &HookName, revision: Revision) -> ApiResult<()> {
    end_deliveries(site, name, &UNFINISHED).await?;
    // The hook's tasks may have submitted or taken a job while they stopped.
    tokio::time::sleep(delivery::LEASE).await;
    end_deliveries(site, name, &UNFINISHED).await?;
    end_deliveries(site, name, &JobStatus::FINAL).await?;
    if HOOKS.get(&site.store, name).await?.is_none() {
        clear_leftovers(site, name).await?;
    }
    let txn = site.transactor().begin();
    txn.expect(&REMOVED, name, revision);
    txn.delete(&REMOVED, name);
    txn.commit().await.map(drop)
}

/// Deletes the URLs of a removed hook, and ends the limits that `job limit` has set for its deliveries.
pub(crate) async fn clear_leftovers(site: &Site, name: &HookName) -> ApiResult<()> {
    URLS.scan().under(name).clear(&site.store).await?;
    let keep = SetJobRules::of(name.job_type());
    let none = Some(Limit::default());
    let clear = SetJobRules { is_paused: Some(false), all: none, per_key: none, ..keep };
    site.others.ask(&clear).await.map(drop)
}

/// Cancels the deliveries with these statuses, or removes them if they are finished.
async fn end_deliveries(site: &Site, name: &HookName, statuses: &[JobStatus]) -> ApiResult<()> {
    for status in statuses {
        let status = Some(*status);
        let job_type = Some(name.job_type());
        let mut next = Some(ListJobs { status, job_type, ..ListJobs::default() });
        while let Some(list) = next {
            let page = site.others.ask(&list).await?;
            next = list.next(&page);
            // A new hook may have the name. It is read after the jobs, so it is known if it has started any.
            let heir = HOOKS.get(&site.store, name).await?;
            let is_old =
                |job: &_| heir.as_ref().is_none_or(|heir| heir.value.event_id(job).is_none());
            let ends = page.jobs.into_iter().filter(is_old).map(async |job| {
                let id = job.id;
                let reason = Some(delivery::REMOVED.to_owned());
                let ended = if job.status.is_final() {
                    site.others.ask(&RemoveJob { id }).await.map(drop)
                } else {
                    site.others.ask(&CancelJob { id, reason }).await.map(drop)
                };
                match ended {
                    Err(error)
                        if !matches!(error.code, ErrorCode::Conflict | ErrorCode::NotFound) =>
                    {
                        Err(error)
                    }
                    _ => Ok(()),
                }
            });
            try_join_all(ends.collect::<Vec<_>>()).await?;
        }
    }
    Ok(())
}
