//! The log of a job: pages with rows of their own, and a last page in the job's row.
//!
//! Invariant: a log loses only its oldest bytes, so the place of a byte never changes.

use aspen_table::Hex;
use bytes::Bytes;

use super::JobTable;
use crate::limits::{JOB_LOG_PAGE_BYTES, MAX_JOB_LOG_PAGES, MIN_JOB_LOG_BYTES};
use crate::requests::JobLog;
use crate::rows::{self, Row};

const PAGE: u64 = JOB_LOG_PAGE_BYTES as u64;

/// The first byte that the limit of one log keeps, if the log ends at `end`.
fn first_within_limit(end: u64) -> u64 {
    (end / PAGE).saturating_sub(MAX_JOB_LOG_PAGES) * PAGE
}

impl JobLog {
    /// A line for people, if the answer begins after the place that was asked for.
    pub fn gap(&self, asked: u64) -> Option<String> {
        let bytes = self.from.checked_sub(asked).filter(|bytes| *bytes > 0)?;
        let why = match self.from > first_within_limit(self.job.log_bytes) {
            true => {
                ": the team's share of the room for jobs was almost full. Remove finished jobs with aspen-cli \
                 job rm, or ask for a higher --job-storage-mib"
            }
            false => "",
        };
        Some(format!("[{bytes} older bytes of the log are not kept{why}]\n"))
    }
}

impl JobTable {
    /// Appends to the log of a job, and keeps its newest `room` bytes, give or take a part of a page.
    pub(super) fn append(&mut self, row: &mut Row, bytes: &[u8], room: usize) {
        let (number, old_pages) = (row.job.id.number, row.log_pages());
        let mut at = row.job.log_bytes - row.log_tail.len() as u64;
        let end = row.job.log_bytes + bytes.len() as u64;
        let wanted = end.saturating_sub(room as u64).max(first_within_limit(end));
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
        let text = [&row.log_tail, bytes].concat();
        let mut rest = &text[row.log_from.saturating_sub(at) as usize..];
        at = at.max(row.log_from);
        while let Some((page, later)) = rest.split_at_checked((PAGE - at % PAGE) as usize) {
            self.draft.set(
                &rows::LOGS,
                &(Hex(number), Hex(at / PAGE)),
                &Bytes::copy_from_slice(page),
            );
            (rest, at) = (later, at + page.len() as u64);
        }
        (row.log_tail, row.job.log_bytes) = (Bytes::copy_from_slice(rest), end);
    }
}
