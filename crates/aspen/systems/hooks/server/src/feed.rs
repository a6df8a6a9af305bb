//! Turns the events of one hook into jobs, and keeps the hook's cursor.
//!
//! Invariant: a cursor is written only over the cursor that was read. So an old leader, or the task of a hook
//! that was replaced or removed, cannot move it.

use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode, KeyRange, Revision};
use aspen_jobs::limits::{MAX_JOB_REQUEST_BYTES, MAX_JOBS_PER_REQUEST};
use aspen_jobs::requests::{JobStats, SubmitJobs, TypeCounts};
use aspen_jobs::{JobStatus, JobType, NewJob, shortened};
use aspen_part::Site;
use aspen_table::Row;
use tokio::time::Instant;

use crate::event::{Event, timestamp};
use crate::limits::MAX_HOOK_HISTORY_HOLD;
use crate::rows::{CURSORS, Cursor, SourcePosition, Stored};
use crate::sources::history::{hold, is_compacted_after};
use crate::supervisor::Health;
use crate::{ApiResult, BACKOFF, unavailable};

/// Submits the events of one hook as jobs.
pub(crate) struct Feed {
    pub(crate) site: Site,
    pub(crate) health: Arc<Health>,
    pub(crate) cursor: Cursor,
    /// The revision that wrote the cursor.
    pub(crate) revision: Revision,
    /// The revisions of the events that are being submitted, if they come from the history of the store.
    pub(crate) page: Option<Page>,
    /// The keys whose changes are the events, if they come from the history of the store.
    pub(crate) range: KeyRange,
    /// Whether the gap before the next events was counted while the hook waited.
    is_gap_counted: bool,
    stored: Arc<Stored>,
}

/// Revisions that a hook has read, and whose events are not all submitted.
#[derive(Clone, Copy)]
pub(crate) struct Page {
    /// The revision before them.
    pub(crate) after: Revision,
    pub(crate) last: Revision,
}

/// The unfinished jobs of a type.
pub(crate) fn unfinished(counts: &TypeCounts) -> u64 {
    JobStatus::ALL.iter().filter(|status| !status.is_final()).map(|status| counts.of(*status)).sum()
}

/// The unfinished jobs of one type among all types.
pub(crate) fn backlog(stats: &JobStats, job_type: &JobType) -> u64 {
    stats.types.iter().find(|counts| counts.job_type == *job_type).map_or(0, unfinished)
}

/// Whether jobs were refused because the hook has no capacity for them.
pub(crate) fn is_quota_error(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::QuotaExceeded | ErrorCode::RateLimited | ErrorCode::TooLarge)
}

impl Feed {
    /// Continues at the stored cursor.
    pub(crate) async fn load(
        site: &Site,
        stored: Arc<Stored>,
        health: Arc<Health>,
    ) -> ApiResult<Self> {
        let found = CURSORS.get(&site.store, &stored.hook.name).await?;
        let Row { value: cursor, revision, .. } = found.ok_or_else(damaged)?;
        health.note(&cursor);
        Ok(Self {
            site: site.clone(),
            health,
            cursor,
            revision,
            page: None,
            range: KeyRange::ALL,
            is_gap_counted: false,
            stored,
        })
    }

    /// Submits the events that the hook wants, in order. A batch without capacity is halved. A single event
    /// waits for space, and becomes a gap if it is larger than the hook's whole quota.
    pub(crate) async fn submit(&mut self, mut events: Vec<Event>) -> ApiResult<()> {
        let is_last = |event: &Event| Some(&event.position) == self.cursor.submitted.as_ref();
        events.drain(..events.iter().position(is_last).map_or(0, |last| last + 1));
        events.retain(|event| self.stored.hook.wants(event.kind));
        let mut rest = &events[..];
        let mut most = MAX_JOBS_PER_REQUEST;
        let mut was_refused = false;
        let mut backoff = BACKOFF;
        let mut since = Instant::now();
        while !rest.is_empty() {
            let jobs = self.batch(rest, most);
            let (batch, later) = rest.split_at(jobs.len());
            match self.site.others.ask(&SubmitJobs { jobs }).await {
                Ok(_) => self.cursor.event_count += batch.len() as u64,
                Err(error) if !is_quota_error(&error) => return Err(error),
                Err(_) if batch.len() > 1 => {
                    (most, was_refused) = (batch.len() / 2, true);
                    continue;
                }
                Err(error) if error.code == ErrorCode::TooLarge => {
                    let text =
                        format!("the event {} is lost: {}", batch[0].position, error.message);
                    self.count_gap(&text);
                }
                Err(error) => {
                    if let Some(page) = self.page {
                        self.guard_history(page, since.elapsed() < MAX_HOOK_HISTORY_HOLD).await?;
                    }
                    self.health.set_problem(Some(error.message));
                    tokio::time::sleep(backoff.pause()).await;
                    continue;
                }
            }
            self.health.set_problem(None);
            (rest, most) = (later, MAX_JOBS_PER_REQUEST.min(2 * most));
            (backoff, since) = (BACKOFF, Instant::now());
            if let Some(last) = batch.last().filter(|_| was_refused && !rest.is_empty()) {
                self.save_submitted(last).await?;
            }
        }
        Ok(())
    }

    /// The jobs for as many of the first events as one request holds, and at least for one.
    fn batch(&self, events: &[Event], most: usize) -> Vec<NewJob> {
        let mut bytes = 0;
        let fits = |job: &NewJob| {
            let is_first = bytes == 0;
            bytes += job.data.len() + job.file.len();
            is_first || bytes <= MAX_JOB_REQUEST_BYTES
        };
        events
            .iter()
            .take(most)
            .map(|event| self.stored.job(event.clone()))
            .take_while(fits)
            .collect()
    }

    /// Stores how far a batch is submitted. A hook that is short of capacity loses its completed jobs, so their
    /// idempotency keys would not keep the next leader from submitting the events again.
    async fn save_submitted(&mut self, last: &Event) -> ApiResult<()> {
        match (self.page, &self.cursor.position) {
            (Some(page), _) => {
                self.cursor.position = SourcePosition::History { revision: Some(page.after) }
            }
            (None, SourcePosition::Log { .. }) => {}
            // The next leader finds other differences, or finds them in another order.
            (None, _) => return Ok(()),
        }
        self.cursor.submitted = Some(last.position.clone());
        self.store().await
    }

    /// While the hook waits, keeps the changes that it still needs, or counts their loss at once.
    async fn guard_history(&mut self, page: Page, may_hold: bool) -> ApiResult<()> {
        let store = &self.site.store;
        let range = &self.range;
        // The next leader begins at the stored cursor, and would report a gap if that were compacted.
        if may_hold && let SourcePosition::History { revision } = self.cursor.position {
            hold(store, range, Revision(revision.unwrap_or(self.revision).0 + 1)).await;
        }
        // The next leader reads the page again.
        if may_hold
            && (hold(store, range, Revision(page.after.0 + 1)).await
                || hold(store, range, Revision(page.last.0 + 1)).await)
        {
            return Ok(());
        }
        if !self.is_gap_counted && is_compacted_after(store, range, page.last).await {
            self.note_gap(&format!(
                "revisions after {} were compacted while the hook waited for space; any events in them are lost",
                page.last
            ));
            self.is_gap_counted = true;
            self.cursor.position = SourcePosition::History { revision: Some(page.after) };
            self.store().await?;
        }
        Ok(())
    }

    /// Notes that the source has dropped events. The next save stores the note.
    pub(crate) fn note_gap(&mut self, text: &str) {
        self.cursor.gap_count -= u64::from(std::mem::take(&mut self.is_gap_counted));
        self.count_gap(text);
    }

    fn count_gap(&mut self, text: &str) {
        tracing::warn!(hook = %self.stored.hook.name, "{text}");
        let now = timestamp(self.site.member.wall().0);
        self.cursor.gap_count += 1;
        self.cursor.last_gap = Some(shortened(format!("{now}: {text}")));
    }

    /// Stores the cursor at a position. All events before the position were submitted.
    pub(crate) async fn save(&mut self, position: SourcePosition) -> ApiResult<()> {
        (self.cursor.position, self.cursor.submitted) = (position, None);
        self.store().await
    }

    async fn store(&mut self) -> ApiResult<()> {
        let txn = self.site.transactor().begin();
        let name = &self.stored.hook.name;
        txn.allow_on_full_disk();
        txn.expect(&CURSORS, name, self.revision);
        txn.set(&CURSORS, name, &self.cursor);
        if !txn.commit().await? {
            return Err(unavailable("another leader or a user has changed the hook"));
        }
        self.revision = txn.revision().unwrap_or(self.revision);
        self.health.note(&self.cursor);
        Ok(())
    }
}

/// The error for a cursor that is missing, or belongs to another source.
pub(crate) fn damaged() -> ApiError {
    unavailable(
        "the hook's cursor does not fit its source; if this lasts, remove the hook and add it again",
    )
}
