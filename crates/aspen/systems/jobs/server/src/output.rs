//! Moves a job's output from its worker into blobs, and serves it to readers. `job_table/log.rs` tracks the
//! offsets.
//!
//! Invariants: a blob is held until the rows of its pages are written; trouble with blobs neither stops a job
//! nor loses its output, since the rows then take the bytes.

use std::future::pending;
use std::io::Cursor;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_blobs::{Hold, RowBlobs};
use aspen_jobs::limits::{JOB_LOG_PAGE_BYTES, MAX_JOB_LOG_PART_BYTES};
use aspen_jobs::requests::{JobLog, ReadJobLog};
use aspen_jobs::work::{ReportJob, Reported};
use aspen_jobs::{JobId, Team};
use aspen_table::Hex;
use bytes::Bytes;
use net_blobs::KeepOptions;
use net_types::lock;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::job_table::{JobTable, LiveLog, LogBlob, Upload};
use crate::limits::MAX_LIVE_JOB_LOG_BYTES;
use crate::pages::{self, LogPiece};
use crate::reads::{self, Found};
use crate::rows::{LOG_BLOBS, LOGS, Row};
use crate::service::{JobService, repeatable};

const PAGE: u64 = JOB_LOG_PAGE_BYTES as u64;
const PART: u64 = MAX_JOB_LOG_PART_BYTES as u64;
/// Time for storing one blob. A worker drops output if the cluster takes none for five seconds.
const UPLOAD_TIME: Duration = Duration::from_secs(3);
/// Time after such a timeout in which no blob is tried.
const UPLOAD_PAUSE: Duration = Duration::from_secs(15);

/// Never `NOT_FOUND`, which tells readers that the job is gone.
fn unreadable(id: &JobId, why: &str) -> ApiError {
    let text = format!("cannot read the log of {id}: {why}. Run: aspen cluster health");
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

impl JobService {
    /// See [`ReportJob`].
    pub(crate) async fn take_output(
        &self,
        team: Team,
        report: ReportJob,
    ) -> Result<Reported, ApiError> {
        let first = report.clone();
        let apply = move |job_table: &mut JobTable, _: &mut _| {
            Ok((job_table.report(&first)?, job_table.reported(&first)))
        };
        let (upload, reported) = self.engine.ask(team.clone(), Vec::new(), apply).await?;
        let Some(upload) = upload else { return Ok(reported) };
        let (blob, hold) = self.upload(upload).await.unzip();
        let apply = move |job_table: &mut JobTable, _: &mut _| {
            job_table.store_log(&report, blob.as_ref())?;
            Ok(job_table.reported(&report))
        };
        let reported = self.engine.ask(team, Vec::new(), apply).await?;
        if let Some(hold) = hold {
            hold.end().await;
        }
        Ok(reported)
    }

    async fn upload(&self, Upload { team, at, bytes }: Upload) -> Option<(LogBlob, Hold)> {
        let is_slow = lock(&self.slow_upload).is_some_and(|at| at.elapsed() < UPLOAD_PAUSE);
        if is_slow || self.keeps_logs_in_rows {
            return None;
        }
        let offsets = at..at + bytes.len() as u64;
        let options = KeepOptions::named(LOG_BLOBS);
        let blobs =
            RowBlobs::in_node(self.site.store.clone(), &self.site.blobs).for_team(team.name());
        match timeout(UPLOAD_TIME, blobs.put(Cursor::new(bytes), &options)).await {
            Ok(Ok((stored, hold))) => return Some((LogBlob { hash: stored.hash, offsets }, hold)),
            Ok(Err(error)) => tracing::debug!(%error, "the output of a job is stored in rows"),
            Err(_) => {
                tracing::info!("blobs are slow, so the output of jobs is stored in rows");
                *lock(&self.slow_upload) = Some(Instant::now());
            }
        }
        None
    }

    /// See [`ReadJobLog`].
    pub(crate) async fn read_output(
        &self,
        team: Team,
        read: ReadJobLog,
    ) -> Result<JobLog, ApiError> {
        let (Found { row, revision, .. }, live) = self.wait_for_output(&team, &read).await?;
        let stored = row.job.log_bytes;
        let mut job = row.job.clone().at(self.site.member.wall().0);
        job.log_bytes += live.len() as u64;
        // The reader may have seen live bytes that this leader has yet to get. It must not see them twice.
        let is_early = row.lease.is_some() && read.from <= stored + MAX_LIVE_JOB_LOG_BYTES as u64;
        let from = read.from.clamp(row.log_from, if is_early { u64::MAX } else { job.log_bytes });
        let pages = row.log_pages();
        let first = pages.end.min(from / PAGE);
        let end = pages.end.min((from + PART) / PAGE);
        let mut text = self.pages(&read.id, first..end, revision).await?;
        if end == pages.end {
            text.extend(row.log_pieces);
            text.extend([row.log_tail, live].map(|bytes| LogPiece::Inline { bytes }));
        }
        let known = from - row.log_from.max(first * PAGE);
        let bytes = self.bytes_of(&read.id, pages::slice(&text, known, known + PART)).await?;
        Ok(JobLog { from, bytes: bytes.into(), job })
    }

    /// Returns a job, and the live bytes that follow its stored log.
    async fn wait_for_output(
        &self,
        team: &Team,
        read: &ReadJobLog,
    ) -> Result<(Found, Bytes), ApiError> {
        let store = &self.site.store;
        let until = Instant::now() + reads::wait(read.wait_ms);
        loop {
            let found = reads::find(store, team, &read.id, 0, |_| true).await?;
            let mut updates = self.live_log(team, &found.row).await?;
            let stored = found.row.job.log_bytes;
            let is_final = found.row.job.status.is_final();
            let is_unknown = updates
                .as_ref()
                .is_some_and(|live| live.borrow().is_unknown(self.site.member.wall().0));
            if is_unknown && read.wait_ms == 0 && read.from <= stored {
                let text = "the new leader waits for the job's newest output; try again";
                return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
            }
            let live = updates.as_mut().map(|live| live.borrow_and_update().after(stored));
            let live = live.unwrap_or_default();
            let wait_ms = until.saturating_duration_since(Instant::now()).as_millis() as u64;
            if wait_ms == 0 || is_final || stored + live.len() as u64 > read.from {
                return Ok((found, live));
            }
            let update = async {
                match &mut updates {
                    Some(updates) => drop(updates.changed().await),
                    None => pending().await,
                }
            };
            tokio::select! {
                () = update => {}
                changed = reads::next_change(store, &found, wait_ms) => changed?,
            }
        }
    }

    async fn live_log(
        &self,
        team: &Team,
        row: &Row,
    ) -> Result<Option<watch::Receiver<LiveLog>>, ApiError> {
        if row.lease.is_none() {
            return Ok(None);
        }
        let number = row.job.id.number;
        let follow = move |job_table: &mut JobTable, _: &mut _| Ok(job_table.follow(number));
        self.engine.ask(team.clone(), Vec::new(), follow).await.map_err(repeatable)
    }

    /// The pieces of some full pages.
    async fn pages(
        &self,
        id: &JobId,
        pages: std::ops::Range<u64>,
        revision: Revision,
    ) -> Result<Vec<LogPiece>, ApiError> {
        let keys: Vec<_> = pages.map(|page| (Hex(id.number), Hex(page))).collect();
        let mut text = Vec::new();
        for page in LOGS.get_many(&self.site.store, &keys, Some(revision)).await? {
            text.extend(page.ok_or_else(|| unreadable(id, "a page is missing"))?.value);
        }
        Ok(text)
    }

    async fn bytes_of(&self, id: &JobId, text: Vec<LogPiece>) -> Result<Vec<u8>, ApiError> {
        let mut all = Vec::new();
        let mut last_blob = None;
        let mut content = Vec::new();
        for piece in text {
            match piece {
                LogPiece::Inline { bytes } => all.extend_from_slice(&bytes),
                LogPiece::InBlob { blob, start, end } => {
                    if last_blob.replace(blob) != Some(blob) {
                        let read = self.site.blobs.get_bytes(blob, PART + PAGE).await;
                        content = read.map_err(|error| unreadable(id, &error.to_string()))?;
                    }
                    let bytes = content.get(start as usize..end as usize);
                    all.extend_from_slice(
                        bytes.ok_or_else(|| unreadable(id, "a blob is too short"))?,
                    );
                }
            }
        }
        Ok(all)
    }
}
