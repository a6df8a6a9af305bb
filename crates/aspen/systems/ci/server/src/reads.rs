//! Reads runs, logs and artifacts. A blob is found only through a run of the repository that the caller may
//! read.

use std::time::Duration;

use aspen_ci::limits::{
    MAX_ARTIFACT_PART_BYTES, MAX_RUN_LOG_PART_BYTES, MAX_RUN_PAGE, MAX_RUN_WAIT_MS,
};
use aspen_ci::requests::{
    ArtifactPart, GetRun, ListRuns, ReadArtifact, ReadRunLog, RunList, RunLog,
};
use aspen_ci::{JobState, Run, RunSummary};
use aspen_forge::RepoName;
use aspen_forge_server::{ApiResult, EVENTS};
use aspen_jobs::JobId;
use aspen_jobs::requests::ReadJobLog;
use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use crate::rows::{Log, RunId, RunRows};
use crate::task::state_of;
use crate::{Pipelines, if_found, not_found};

/// Summaries that are read at once.
const PAGE: usize = 100;

fn deadline(wait_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(wait_ms.min(MAX_RUN_WAIT_MS))
}

fn index_of(run: &Run, job: &str) -> ApiResult<usize> {
    run.jobs.iter().position(|known| known.name == job).ok_or_else(|| {
        let id = run.summary.id();
        not_found(format!(
            "the run {id} has no job {job:?}; list its jobs with: aspen ci show {id}"
        ))
    })
}

/// An answer without bytes.
fn no_log(from: u64, state: JobState, is_expired: bool) -> RunLog {
    RunLog {
        from,
        bytes: Bytes::new(),
        state,
        is_complete: state.is_final() || is_expired,
        is_expired,
    }
}

impl Pipelines {
    pub(crate) async fn find(&self, repo: &RepoName, number: u64) -> ApiResult<RunRows> {
        let rows = self.load(RunId { repo: self.forge.repo(repo).await?.id, number }).await?;
        rows.ok_or_else(|| {
            not_found(format!(
                "there is no run {repo}/{number}; list the runs with: aspen ci ls {repo}"
            ))
        })
    }

    /// Up to `limit` wanted runs before a run, newest first.
    pub(crate) async fn summaries(
        &self,
        before: RunId,
        limit: usize,
        is_wanted: impl Fn(&RunSummary) -> bool,
    ) -> ApiResult<Vec<RunSummary>> {
        let mut scan = before.earlier().descending().limit(PAGE);
        let mut runs = Vec::new();
        while runs.len() < limit
            && let Some(page) = scan.next_page(&self.site.store).await?
        {
            // A merge takes the newest run of its patch, so it must not get an older run instead.
            runs.extend(page.complete()?.into_iter().map(|row| row.value).filter(&is_wanted));
        }
        runs.truncate(limit);
        Ok(runs)
    }

    pub(crate) async fn list(&self, list: &ListRuns) -> ApiResult<RunList> {
        let before = RunId {
            repo: self.forge.repo(&list.repo).await?.id,
            number: list.before.unwrap_or(u64::MAX),
        };
        let limit = list.limit.map_or(MAX_RUN_PAGE, |limit| limit as usize).clamp(1, MAX_RUN_PAGE);
        let is_wanted = |run: &RunSummary| {
            list.patch.is_none_or(|patch| run.patch == Some(patch))
                && list.commit.is_none_or(|commit| run.commit == commit)
        };
        // Before the runs are read, so that an event that becomes a run meanwhile is in one of both.
        let events = EVENTS.scan().under(&before.repo).limit(1).page(&self.site.store).await?;
        let mut runs = self.summaries(before, limit + 1, is_wanted).await?;
        let has_more = runs.len() > limit;
        runs.truncate(limit);
        let before = runs.last().filter(|_| has_more).map(|run| run.number);
        Ok(RunList { before, runs, has_waiting_events: !events.rows.is_empty() })
    }

    /// Returns whether a run has changed before a time.
    async fn changes_before(&self, rows: &RunRows, until: Instant) -> ApiResult<bool> {
        if Instant::now() >= until {
            return Ok(false);
        }
        Ok(timeout_at(until, self.until_changed(rows)).await.ok().transpose()?.is_some())
    }

    pub(crate) async fn get(&self, get: &GetRun) -> ApiResult<Run> {
        let until = deadline(get.wait_ms);
        loop {
            let rows = self.find(&get.repo, get.number).await?;
            let summary = &rows.run.summary;
            let is_news = summary.status.is_final() || summary.version != get.known_version;
            if is_news || !self.changes_before(&rows, until).await? {
                return Ok(rows.run);
            }
        }
    }

    pub(crate) async fn log(&self, read: &ReadRunLog) -> ApiResult<RunLog> {
        let until = deadline(read.wait_ms);
        let mut is_job_gone = false;
        loop {
            let rows = self.find(&read.repo, read.number).await?;
            let index = index_of(&rows.run, &read.job)?;
            let state = rows.run.jobs[index].state;
            let task = &rows.internals.tasks[index];
            match (&task.log, &task.id) {
                (Log::Stored { from: first, blob }, _) => {
                    let offset = read.from.saturating_sub(*first).min(blob.bytes);
                    let bytes =
                        if_found(self.read_blob(*blob, offset, MAX_RUN_LOG_PART_BYTES).await)?;
                    let Some(bytes) = bytes else { return Ok(no_log(read.from, state, true)) };
                    let is_complete = offset + bytes.len() as u64 == blob.bytes;
                    return Ok(RunLog {
                        from: first + offset,
                        bytes,
                        state,
                        is_complete,
                        is_expired: false,
                    });
                }
                (Log::InJob {}, Some(_)) if is_job_gone => {
                    return Ok(no_log(read.from, state, true));
                }
                (Log::InJob {}, Some(id)) => {
                    match if_found(self.live_log(id, read.from, until).await)? {
                        Some(log) => return Ok(log),
                        // The run may have ended just now, and have the log in a blob.
                        None => is_job_gone = true,
                    }
                }
                (Log::InJob {}, None) | (Log::Empty {}, _) => {
                    if state.is_final() || !self.changes_before(&rows, until).await? {
                        return Ok(no_log(0, state, false));
                    }
                }
            }
        }
    }

    async fn live_log(&self, id: &JobId, from: u64, until: Instant) -> ApiResult<RunLog> {
        let wait_ms = until.saturating_duration_since(Instant::now()).as_millis() as u64;
        let log = self.site.others.ask(&ReadJobLog { id: id.clone(), from, wait_ms }).await?;
        let state = state_of(&log.job);
        let is_complete =
            state.is_final() && log.from + log.bytes.len() as u64 >= log.job.log_bytes;
        Ok(RunLog { from: log.from, bytes: log.bytes, state, is_complete, is_expired: false })
    }

    pub(crate) async fn artifact(&self, read: &ReadArtifact) -> ApiResult<ArtifactPart> {
        let run = self.find(&read.repo, read.number).await?.run;
        let none = || {
            not_found(format!(
                "the job {} of the run {} has no artifacts",
                read.job,
                run.summary.id()
            ))
        };
        let artifact = run.jobs[index_of(&run, &read.job)?].artifact.ok_or_else(none)?;
        Ok(ArtifactPart {
            bytes: self.read_blob(artifact, read.from, MAX_ARTIFACT_PART_BYTES).await?,
        })
    }
}
