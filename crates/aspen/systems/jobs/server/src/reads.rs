//! Handles the API requests that read jobs. These requests ask the store, and so do not hold up the leader's
//! task.

use std::time::Duration;

use aspen_api::kv::{BatchRead, Consistency, ReadChanges};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision, Role, Scope};
use aspen_jobs::limits::{MAX_JOB_WAIT, MAX_LISTED_JOBS};
use aspen_jobs::requests::{CancelJobs, Cancelled, GetJob, JobDetails, JobPage, ListJobs, Until};
use aspen_jobs::{Job, JobId, Team};
use aspen_table::Hex;
use bytes::Bytes;
use tokio::time::Instant;

use crate::limits::{MAX_JOB_TURN_ROWS, MAX_SEARCHED_JOBS, MAX_SEARCHED_OPEN_JOBS};
use crate::rights::check_owner;
use crate::rows::{self, DATA, OPEN, RESULTS, Row, STAGES};

pub(crate) fn not_found(id: &JobId) -> ApiError {
    let text = format!("there is no job {id}. Finished jobs are removed after a while");
    ApiError::new(ErrorCode::NotFound, text)
}

/// The time that a request may wait.
pub(crate) fn wait(wait_ms: u64) -> Duration {
    Duration::from_millis(wait_ms).min(MAX_JOB_WAIT)
}

/// A job as it was read.
pub(crate) struct Found {
    pub(crate) row: Row,
    /// The revision of its last change.
    changed: Revision,
    /// The revision that was read.
    pub(crate) revision: Revision,
}

/// Reads jobs, at most 250. `NOT_FOUND` unless all exist, and `FORBIDDEN` unless `team` may see all.
pub(crate) async fn find_all(
    store: &impl KeyValueStore,
    team: &Team,
    ids: &[&JobId],
) -> Result<Vec<Found>, ApiError> {
    let keys: Vec<Key> = ids.iter().flat_map(|id| rows::row_keys(id.number)).collect();
    let read =
        BatchRead { keys: keys.clone(), consistency: Consistency::Linearizable, revision: None };
    let read = store.batch_read(read).await?;
    let items = keys.chunks(STAGES.len()).zip(read.items.chunks(STAGES.len()));
    let found = ids.iter().zip(items).map(|(id, (keys, items))| {
        let mut rows = STAGES.into_iter().zip(keys).zip(items);
        let found = rows.find_map(|(row, item)| Some((row, item.as_ref()?)));
        let ((status, key), item) = found.ok_or_else(|| not_found(id))?;
        let row = rows::jobs(status).decode(key, item.value.clone())?;
        if row.job.id != **id {
            return Err(not_found(id));
        }
        check_owner(team, &row)?;
        Ok(Found { row, changed: item.mod_revision, revision: read.revision })
    });
    found.collect()
}

/// Reads a job once it is finished or `is_enough`, or once `wait_ms` have passed.
pub(crate) async fn find(
    store: &impl KeyValueStore,
    team: &Team,
    id: &JobId,
    wait_ms: u64,
    is_enough: impl Fn(&Found) -> bool,
) -> Result<Found, ApiError> {
    let until = Instant::now() + wait(wait_ms);
    loop {
        let found = find_all(store, team, &[id]).await?.pop().ok_or_else(|| not_found(id))?;
        let wait_ms = until.saturating_duration_since(Instant::now()).as_millis() as u64;
        if wait_ms == 0 || found.row.job.status.is_final() || is_enough(&found) {
            return Ok(found);
        }
        next_change(store, &found, wait_ms).await?;
    }
}

/// Waits until an unfinished job may have changed, or until `wait_ms` have passed.
pub(crate) async fn next_change(
    store: &impl KeyValueStore,
    found: &Found,
    wait_ms: u64,
) -> Result<(), ApiError> {
    let key = OPEN.key(&Hex(found.row.job.id.number))?;
    let next = ReadChanges::since(&key, Revision(found.revision.0 + 1));
    match store.changes(ReadChanges { wait_ms, limit: Some(1), ..next }).await {
        Err(error) if error.code != ErrorCode::Compacted => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Reads rows as this node has them, at a revision or else now. An absent row is empty.
pub(crate) async fn values(
    store: &impl KeyValueStore,
    keys: Vec<Key>,
    revision: Option<Revision>,
) -> Result<Vec<Option<Bytes>>, ApiError> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let read =
        store.batch_read(BatchRead { keys, consistency: Consistency::Stale, revision }).await?;
    Ok(read.items.into_iter().map(|item| item.map(|item| item.value)).collect())
}

pub(crate) async fn get(
    store: &impl KeyValueStore,
    team: &Team,
    get: GetJob,
    now_ms: impl Fn() -> u64,
) -> Result<JobDetails, ApiError> {
    let is_enough = |found: &Found| match get.until {
        Until::Changed { revision } => found.changed > revision,
        Until::Finished {} => false,
    };
    let Found { row, changed, revision } =
        find(store, team, &get.id, get.wait_ms, is_enough).await?;
    let value = async |table, is_wanted: bool| {
        let key = is_wanted.then(|| rows::key(table, &Hex(get.id.number)));
        let mut found = values(store, key.into_iter().collect(), Some(revision)).await?;
        Ok::<_, ApiError>(found.pop().flatten().unwrap_or_default())
    };
    Ok(JobDetails {
        data: value(&DATA, get.should_include_data && row.data_bytes > 0).await?,
        result: value(&RESULTS, row.result_bytes > 0).await?,
        job: row.job.at(now_ms()),
        revision: changed,
    })
}

/// Merges the newest rows of each table. The page ends where a table may have rows that were not read.
pub(crate) async fn list(
    store: &impl KeyValueStore,
    caller: &Caller,
    list: ListJobs,
    now_ms: u64,
) -> Result<JobPage, ApiError> {
    let limit =
        list.limit.map_or(MAX_LISTED_JOBS, |limit| limit as usize).clamp(1, MAX_LISTED_JOBS);
    let is_filtered = caller.team.is_some()
        || list.job_type.is_some()
        || list.tag.is_some()
        || list.status.is_some();
    let searched = if is_filtered { MAX_SEARCHED_JOBS as usize } else { limit };
    let stages = list.status.as_ref().map_or(&STAGES[..], std::slice::from_ref);
    let mut jobs = Vec::<Job>::new();
    let mut before = None;
    let mut revision = None;
    for status in stages {
        let scan =
            rows::jobs(*status).scan().descending().continuing(list.before.map(Hex).as_ref());
        let page = scan.limit(searched).at(revision).page(store).await?;
        revision = Some(page.revision);
        before = before.max(page.next.map(|Hex(number)| number));
        let own = page.values().filter(|row| row.team.shows(caller, &row.job.id.job_type));
        jobs.extend(own.map(|row| row.job.at(now_ms)));
    }
    jobs.retain(|job| {
        before.is_none_or(|before| job.id.number >= before)
            && caller.may(Role::Read, Scope::Jobs, job.id.job_type.as_str())
            && list.status.is_none_or(|status| job.status == status)
            && list.job_type.as_ref().is_none_or(|job_type| job.id.job_type == *job_type)
            && list.tag.as_ref().is_none_or(|tag| job.options.tags.contains(tag))
    });
    jobs.sort_unstable_by_key(|job| std::cmp::Reverse(job.id.number));
    if jobs.len() > limit {
        jobs.truncate(limit);
        before = jobs.last().map(|job| job.id.number);
    }
    Ok(JobPage { jobs, before })
}

/// Whether it names a job that the caller may cancel.
pub(crate) fn selects(cancel: &CancelJobs, caller: &Caller, row: &Row, now_ms: u64) -> bool {
    let job = &row.job;
    !job.is_cancelling
        && cancel.job_type.as_ref().is_none_or(|job_type| job.id.job_type == *job_type)
        && cancel.tag.as_ref().is_none_or(|tag| job.options.tags.contains(tag))
        && caller.may(Role::Write, Scope::Jobs, job.id.job_type.as_str())
        && Team::of(caller).may_use(&job.id.job_type, &row.team)
        && job.clone().at(now_ms).status == cancel.status
}

/// The numbers of the jobs that one request cancels, the newest first, and its answer if it cancels them all.
pub(crate) async fn to_cancel(
    store: &impl KeyValueStore,
    caller: &Caller,
    cancel: &CancelJobs,
    now_ms: u64,
) -> Result<(Vec<u64>, Cancelled), ApiError> {
    // A cancellation changes at least three rows.
    const PAGE: usize = MAX_JOB_TURN_ROWS / 3;
    let mut scan = OPEN.scan().descending().continuing(cancel.before.map(Hex).as_ref()).limit(PAGE);
    let mut numbers = Vec::new();
    let mut before = cancel.before;
    let mut next = None;
    for _ in 0..MAX_SEARCHED_OPEN_JOBS / PAGE {
        let Some(page) = scan.next_page(store).await? else { break };
        before = before.or(page.rows.first().map(|newest| newest.key.0.saturating_add(1)));
        next = page.next.map(|Hex(number)| number);
        let selected = page.values().filter(|row| selects(cancel, caller, row, now_ms));
        numbers.extend(selected.map(|row| row.job.id.number));
        if numbers.len() >= PAGE && !cancel.is_dry_run {
            break;
        }
    }
    let count = numbers.len() as u64;
    Ok((numbers, Cancelled { count, before: before.unwrap_or(0), next }))
}
