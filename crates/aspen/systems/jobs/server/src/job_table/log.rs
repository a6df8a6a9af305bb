//! The log of a job: pages in blobs, and *live* bytes in memory.
//!
//! Readers see live bytes at once. The worker keeps them until they are stored, so that they outlast either the
//! worker or the leader.
//!
//! Invariant: a stored log loses only its oldest bytes, so the offset of a byte never changes.

use std::collections::BTreeMap;
use std::ops::Range;

use aspen_api::codec::Wire;
use aspen_api::{ApiError, invalid};
use aspen_jobs::limits::JOB_LOG_PAGE_BYTES;
use aspen_jobs::requests::first_within_limit;
use aspen_jobs::work::{ReportJob, Reported};
use aspen_jobs::{Progress, Team};
use aspen_table::Hex;
use bytes::Bytes;
use net_blobs::BlobHash;
use tokio::sync::watch;

use super::JobTable;
use crate::JobQuota;
use crate::limits::{
    MAX_INLINE_JOB_LOG_BYTES, MAX_LIVE_JOB_LOG_BYTES, MAX_LIVE_JOB_LOG_TIME,
    MAX_LIVE_JOB_LOGS_BYTES, MIN_JOB_LOG_BYTES,
};
use crate::pages::{self, LogPiece};
use crate::rows::{self, Row};

const PAGE: u64 = JOB_LOG_PAGE_BYTES as u64;
/// Time in which a worker repeats its unstored output to a new leader.
const REPEAT_MS: u64 = 5_000;
const LOSS_NOTE: &[u8] =
    b"\n[output may be missing here: the leader changed, and the worker was lost]\n";

/// The end of a running job's log.
#[derive(Clone, Default)]
pub(crate) struct LiveLog {
    /// The offset of its first byte.
    at: u64,
    bytes: Bytes,
    /// When it began at that offset.
    since_ms: u64,
    /// Whether the attempt began under an earlier leader, and this leader has got none of its output.
    is_inherited: bool,
}

impl LiveLog {
    /// Whether the worker may be about to repeat output that the last leader had.
    pub(crate) fn is_unknown(&self, now_ms: u64) -> bool {
        self.is_inherited && now_ms.abs_diff(self.since_ms) < REPEAT_MS
    }

    /// The bytes that continue a log with so many stored bytes.
    pub(crate) fn after(&self, stored: u64) -> Bytes {
        let known = stored.checked_sub(self.at).unwrap_or(u64::MAX);
        self.bytes.slice(known.min(self.bytes.len() as u64) as usize..)
    }
}

/// The live logs of running jobs.
#[derive(Default)]
pub(super) struct LiveLogs {
    logs: BTreeMap<u64, watch::Sender<LiveLog>>,
    bytes: JobQuota<MAX_LIVE_JOB_LOGS_BYTES>,
}

/// Output that is to become a blob.
pub(crate) struct Upload {
    pub(crate) team: Team,
    /// The offset of the first byte.
    pub(crate) at: u64,
    pub(crate) bytes: Vec<u8>,
}

/// A blob with a part of a log.
pub(crate) struct LogBlob {
    pub(crate) hash: BlobHash,
    pub(crate) offsets: Range<u64>,
}

/// The last page of a log, and new bytes after it. `blob` may have these, or their start.
fn continued(row: &Row, bytes: &[u8], blob: Option<&LogBlob>) -> Vec<LogPiece> {
    let at = row.job.log_bytes;
    let mut text = row.log_pieces.clone();
    let inline = |parts: &[&[u8]]| LogPiece::Inline { bytes: parts.concat().into() };
    let blob = blob.filter(|blob| blob.offsets.contains(&at));
    let covered = blob.map_or(0, |blob| bytes.len().min((blob.offsets.end - at) as usize));
    match blob.filter(|_| covered > MAX_INLINE_JOB_LOG_BYTES) {
        Some(LogBlob { hash, offsets }) => {
            let start = at - offsets.start;
            let piece = LogPiece::InBlob { blob: *hash, start, end: start + covered as u64 };
            text.extend([inline(&[&row.log_tail]), piece, inline(&[&bytes[covered..]])]);
        }
        None => text.push(inline(&[&row.log_tail, bytes])),
    }
    text
}

/// Bytes of the running attempt's log that are stored.
fn stored_of_attempt(row: &Row) -> u64 {
    row.job.log_bytes - row.lease.as_ref().map_or(0, |lease| lease.log_start)
}

impl JobTable {
    /// The bytes of a report that are not stored, and how many of them to store: a part of a page stays live if
    /// it can.
    fn unstored<'r>(
        &self,
        row: &Row,
        report: &'r ReportJob,
    ) -> Result<(&'r [u8], usize), ApiError> {
        let stored = stored_of_attempt(row);
        let offset = report.offset;
        let gap =
            || invalid(format!("the attempt has stored {stored} bytes of its log, not {offset}"));
        let known = stored.checked_sub(offset).ok_or_else(gap)?;
        let new = report.log.get(known as usize..).unwrap_or_default();
        let rest = new.len().min(((row.job.log_bytes + new.len() as u64) % PAGE) as usize);
        let may_wait = !report.is_last && self.live.bytes.allows(&row.team, rest);
        Ok((new, if may_wait { new.len() - rest } else { new.len() }))
    }

    /// See [`ReportJob`]. If it returns output, store it and call [`JobTable::store_log`].
    pub(crate) fn report(&mut self, report: &ReportJob) -> Result<Option<Upload>, ApiError> {
        let number = report.attempt.id.number;
        let Some(row) = self.held_by(report.worker, &report.attempt) else { return Ok(None) };
        let (new, due) = self.unstored(row, report)?;
        let live = self.live.logs.get(&number).map(|live| live.borrow().clone());
        let age_ms = live
            .filter(|live| !live.bytes.is_empty())
            .map_or(0, |live| self.now_ms.abs_diff(live.since_ms));
        let may_wait = !report.is_last
            && new.len() < MAX_LIVE_JOB_LOG_BYTES
            && u128::from(age_ms) < MAX_LIVE_JOB_LOG_TIME.as_millis()
            && self.live.bytes.allows(&row.team, new.len());
        let has_blob = !may_wait
            && due > MAX_INLINE_JOB_LOG_BYTES
            && self.quotas.log_blobs.allows(&row.team, due);
        let upload = has_blob.then(|| Upload {
            team: row.team.clone(),
            at: row.job.log_bytes,
            bytes: new[..due].to_vec(),
        });
        match &upload {
            Some(upload) => self.count_log_blob(&upload.team, upload.bytes.len()),
            None if may_wait => self.set_live(number, new),
            None => self.store_log(report, None)?,
        }
        if let Some(progress) = report.progress.clone()
            && let Some(mut open) = self.take_out(number)
        {
            open.row.job.progress =
                Some(Progress { percent: progress.percent.min(100), ..progress });
            self.save(open);
        }
        Ok(upload)
    }

    /// The answer to a report.
    pub(crate) fn reported(&self, report: &ReportJob) -> Reported {
        Reported {
            stored_bytes: self.held_by(report.worker, &report.attempt).map(stored_of_attempt),
        }
    }

    /// Stores the full pages of a report. The rest stays live if it can.
    pub(crate) fn store_log(
        &mut self,
        report: &ReportJob,
        blob: Option<&LogBlob>,
    ) -> Result<(), ApiError> {
        let number = report.attempt.id.number;
        let Some(row) = self.held_by(report.worker, &report.attempt) else { return Ok(()) };
        let (new, due) = self.unstored(row, report)?;
        let (stored, live) = new.split_at(due);
        let remaining = self.log_space(row, stored.len());
        if !stored.is_empty()
            && let Some(mut open) = self.take_out(number)
        {
            self.append(&mut open.row, stored, remaining, blob);
            self.save(open);
        }
        self.set_live(number, live);
        Ok(())
    }

    /// Shows readers the bytes after a job's stored log. A late copy of a report takes no bytes back.
    fn set_live(&mut self, number: u64, bytes: &[u8]) {
        let Some(row) = self.open.get(&number).map(|open| &open.row) else { return };
        let LiveLogs { logs, bytes: team_bytes } = &mut self.live;
        let at = row.job.log_bytes;
        logs.entry(number).or_default().send_if_modified(|live| {
            let known = live.after(at);
            let has_news = bytes.len() > known.len();
            let is_continued = live.at == at && !known.is_empty();
            let since_ms = if is_continued { live.since_ms } else { self.now_ms };
            let bytes = Bytes::copy_from_slice(if has_news { bytes } else { &known });
            team_bytes.count(&row.team, live.bytes.len(), false);
            team_bytes.count(&row.team, bytes.len(), true);
            *live = LiveLog { at, bytes, since_ms, is_inherited: false };
            has_news
        });
    }

    /// Notes that the live logs of all running jobs have ended with the last leader.
    pub(crate) fn inherit_logs(&mut self) {
        let log = LiveLog { since_ms: self.now_ms, is_inherited: true, ..LiveLog::default() };
        self.live
            .logs
            .extend(self.held.iter().map(|(_, job)| (*job, watch::Sender::new(log.clone()))));
    }

    /// Like [`JobTable::close_log`], for an attempt whose worker is silent.
    pub(super) fn abandon_log(&mut self, number: u64) {
        if self.live.logs.get(&number).is_some_and(|live| live.borrow().is_inherited) {
            self.append_unsaved(number, LOSS_NOTE);
        }
        self.close_log(number);
    }

    /// The live log of a job, if the job runs. It closes when the attempt ends.
    pub(crate) fn follow(&mut self, number: u64) -> Option<watch::Receiver<LiveLog>> {
        self.open.get(&number)?.row.lease.as_ref()?;
        Some(self.live.logs.entry(number).or_default().subscribe())
    }

    /// Keeps the live bytes of an attempt that ends without a last report. The caller saves the job.
    pub(super) fn close_log(&mut self, number: u64) {
        let live = self.live.logs.remove(&number).map(|live| live.borrow().bytes.clone());
        if let Some(bytes) = live.filter(|bytes| !bytes.is_empty())
            && let Some(open) = self.open.get(&number)
        {
            self.live.bytes.count(&open.row.team, bytes.len(), false);
            self.append_unsaved(number, &bytes);
        }
    }

    /// Appends to the log of a job without a blob. The caller saves the job.
    pub(super) fn append_unsaved(&mut self, number: u64, bytes: &[u8]) {
        let Some(open) = self.open.get(&number) else { return };
        let remaining = self.log_space(&open.row, bytes.len());
        let Some(mut open) = self.take_out(number) else { return };
        self.append(&mut open.row, bytes, remaining, None);
        open.bytes = open.row.to_bytes().len();
        self.enter(open);
    }

    /// Appends to the log of a job, and keeps its newest `remaining` bytes, give or take a part of a page.
    fn append(&mut self, row: &mut Row, bytes: &[u8], remaining: usize, blob: Option<&LogBlob>) {
        let number = row.job.id.number;
        let old_pages = row.log_rows();
        let at = row.log_from.max(row.job.log_bytes / PAGE * PAGE);
        let end = row.job.log_bytes + bytes.len() as u64;
        let wanted = end.saturating_sub(remaining as u64).max(first_within_limit(end));
        // A stored page goes as a whole, but not before enough has followed it: the last lines say most.
        let first = match wanted.next_multiple_of(PAGE) {
            _ if wanted >= at => wanted,
            next if next + MIN_JOB_LOG_BYTES as u64 <= end => next,
            _ => wanted / PAGE * PAGE,
        };
        if wanted > row.log_from {
            row.log_from = row.log_from.max(first);
        }
        for page in old_pages.start..old_pages.end.min(row.log_from / PAGE) {
            self.draft.delete(&rows::LOGS, &(Hex(number), Hex(page)), PAGE);
        }
        let text = continued(row, bytes, blob);
        let from = at.max(row.log_from);
        let page =
            |page: u64| pages::slice(&text, from.max(page * PAGE) - at, (page + 1) * PAGE - at);
        for full in from / PAGE..end / PAGE {
            self.draft.set(&rows::LOGS, &(Hex(number), Hex(full)), &page(full));
        }
        let mut last = page(end / PAGE);
        let key = (Hex(number), Hex(end / PAGE));
        row.log_tail = match last.pop_if(|piece| piece.blob().is_none()) {
            Some(LogPiece::Inline { bytes }) => bytes,
            _ => Bytes::new(),
        };
        if !last.is_empty() {
            self.draft.set(&rows::LOGS, &key, &last);
        } else if old_pages.contains(&(end / PAGE)) {
            self.draft.delete(&rows::LOGS, &key, 0);
        }
        (row.log_pieces, row.job.log_bytes) = (last, end);
    }
}
