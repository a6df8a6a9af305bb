//! One etcd watch: reads the changes of its keys and sends them as events.
//!
//! Invariants: a watch holds at most 64 KiB of events while its client does not read, and all watches of a
//! stream together two pages; a read that does not wait is never cancelled, so a watch always makes progress.

use std::pin::pin;
use std::time::{Duration, Instant};

use aspen_api::kv::{Change, ChangesResult, Consistency, Item, ReadChanges, ReadKey};
use aspen_api::limits::{MAX_REPLACED_BYTES, MAX_WATCH_WAIT};
use aspen_api::{ApiError, ErrorCode, KeyRange, Revision};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

use super::events::EventFilter;
use crate::proto::WatchResponse;
use crate::session::{Session, signed};
use crate::status::Status;

/// Number of changes in a page.
const PAGE: u32 = 1_000;
/// Largest page that a watch keeps while its stream is busy, in bytes. It reads a larger page again later.
const SMALL_PAGE: usize = 64 << 10;
/// Time for which a watch retries after errors. Then the stream ends, and the client connects to another
/// member.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two reads while this member has not applied the revision of a goal.
const LAG_PAUSE: Duration = Duration::from_millis(5);
/// Time between two retries.
const PAUSE: Duration = Duration::from_millis(100);

/// A message from a watch to its stream.
pub(super) enum WatchMessage {
    /// Answers for the client.
    Answers(Vec<WatchResponse>),
    /// The client has all events up to the goal of this round.
    Reached(u64),
    /// The last answer of the watch.
    End(WatchResponse),
    /// The node cannot serve the stream.
    Failed(Status),
}

/// A revision for which the stream waits: each watch reports when its events up to it are sent.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProgressTarget {
    /// Number of the goal. Two goals can have the same revision.
    pub(super) round: u64,
    pub(super) at: Revision,
    /// Whether the notice is not sent yet. Until it is, the watches hold back later events.
    pub(super) is_pending: bool,
}

/// The keys of a request.
pub(super) struct Watcher {
    pub(super) id: i64,
    pub(super) session: Session,
    pub(super) range: KeyRange,
    pub(super) wanted: EventFilter,
    pub(super) notifies: bool,
    /// The next revision to read.
    pub(super) next: Revision,
    /// Messages to the stream, with the serial number of the watch.
    pub(super) news: mpsc::Sender<(u64, WatchMessage)>,
    pub(super) serial: u64,
    pub(super) goal: watch::Receiver<ProgressTarget>,
}

/// Sends a message, by the slot that is reserved if there is one: the channel may have no other. Returns
/// whether the stream is still there.
async fn send(
    news: &mpsc::Sender<(u64, WatchMessage)>,
    slot: &mut Option<mpsc::Permit<'_, (u64, WatchMessage)>>,
    message: (u64, WatchMessage),
) -> bool {
    match slot.take() {
        Some(slot) => {
            slot.send(message);
            true
        }
        None => news.send(message).await.is_ok(),
    }
}

impl Watcher {
    /// Sends changes until the stream ends or the watch fails.
    pub(super) async fn run(mut self) {
        let news = self.news.clone();
        let serial = self.serial;
        let mut slot: Option<mpsc::Permit<'_, _>> = None;
        let mut failing: Option<Instant> = None;
        // The last round that was reported, and the round that holds back events of this watch.
        let mut reached = 0;
        let mut held = None;
        loop {
            let goal = *self.goal.borrow();
            if goal.round > reached && goal.at < self.next {
                reached = goal.round;
                if !send(&news, &mut slot, (serial, WatchMessage::Reached(reached))).await {
                    return;
                }
            }
            if let Some(round) = held.take() {
                // Without its stream, the watch ends at its next message.
                let _ = self.goal.wait_for(|goal| goal.round != round || !goal.is_pending).await;
                continue;
            }
            let mut page = match self.read(slot.is_none(), reached).await {
                Ok(page) => page,
                Err(error) => match self.judge(error, &mut failing).await {
                    None => continue,
                    Some(end) => {
                        // The stream may have ended meanwhile.
                        send(&news, &mut slot, (serial, end)).await;
                        return;
                    }
                },
            };
            failing = None;
            if slot.is_none() && news.capacity() == 0 && size(&page) > SMALL_PAGE {
                drop(page);
                slot = news.reserve().await.ok();
                continue;
            }
            let goal = *self.goal.borrow();
            let mut up_to = page.up_to;
            if goal.is_pending && cut(&mut page, goal.at) {
                (up_to, held) = (goal.at, Some(goal.round));
            } else if up_to < self.next && up_to < goal.at {
                tokio::time::sleep(LAG_PAUSE).await;
            }
            let memory_permit = self.complete(&mut page).await;
            let answers = self.answers(page).await;
            // The client may take them when it likes.
            drop(memory_permit);
            if !answers.is_empty()
                && !send(&news, &mut slot, (serial, WatchMessage::Answers(answers))).await
            {
                return;
            }
            slot = None;
            self.next = self.next.max(Revision(up_to.0 + 1));
        }
    }

    /// Reads the next page. Stops waiting for changes once the stream has a goal after the round `reached`.
    async fn read(&mut self, may_wait: bool, reached: u64) -> Result<ChangesResult, ApiError> {
        let request = ReadChanges {
            limit: Some(PAGE),
            should_include_previous: self.wanted.previous,
            ..ReadChanges::visible(self.range.clone(), self.next)
        };
        if !may_wait || self.goal.borrow().round > reached {
            return self.session.try_ask(&request).await;
        }
        let wait = ReadChanges { wait_ms: MAX_WATCH_WAIT.as_millis() as u64, ..request.clone() };
        let mut waiting = pin!(self.session.try_ask(&wait));
        tokio::select! {
            page = &mut waiting => return page,
            true = async { self.goal.wait_for(|goal| goal.round > reached).await.is_ok() } => {}
        }
        // The waiting read may hold a slot among the node's reads, so it is polled as well.
        let page = tokio::select! {
            page = &mut waiting => return page,
            page = self.session.try_ask(&request) => page,
        };
        match page {
            // The compaction has ended the wait, which knows whether the range changed before it.
            Err(error) if error.code == ErrorCode::Compacted => waiting.await,
            page => page,
        }
    }

    /// Reads the previous values for which the page had no space. That happens for a single revision that
    /// deleted more than a message of the store has. Returns the memory permits for them.
    async fn complete(&self, page: &mut ChangesResult) -> Option<OwnedSemaphorePermit> {
        let is_missing = |(change, before): &(&Change, &Option<Item>)| {
            before.is_none() && change.item.as_ref().is_none_or(|item| item.version > 1)
        };
        if !page.changes.iter().zip(&page.previous).any(|pair| is_missing(&pair)) {
            return None;
        }
        let kib = u32::try_from(MAX_REPLACED_BYTES >> 10).unwrap_or(u32::MAX);
        let memory_permit = self.session.node.memory.clone().acquire_many_owned(kib).await.ok();
        for (change, before) in page.changes.iter().zip(&mut page.previous) {
            if is_missing(&(change, before)) {
                let at = Some(Revision(change.revision.0 - 1));
                let consistency = Consistency::Stale;
                let read = ReadKey { key: change.key.clone(), consistency, revision: at };
                // A value that is compacted by now cannot be told.
                *before = self.session.try_ask(&read).await.ok().and_then(|found| found.item);
            }
        }
        memory_permit
    }

    /// The answers for a page; for one without events a notice, if the client wants notices.
    async fn answers(&self, page: ChangesResult) -> Vec<WatchResponse> {
        let is_idle = page.changes.is_empty();
        let up_to = page.up_to;
        if is_idle && !(self.notifies && up_to >= self.next) {
            return Vec::new();
        }
        let header = self.session.node.header(up_to).await;
        if is_idle {
            let header = Some(header);
            vec![WatchResponse { header, watch_id: self.id, ..WatchResponse::default() }]
        } else {
            self.wanted.answers(page, header, self.id)
        }
    }

    /// Decides what to do about an error. `None` means a retry.
    async fn judge(&self, error: ApiError, failing: &mut Option<Instant>) -> Option<WatchMessage> {
        let canceled = WatchResponse { watch_id: self.id, canceled: true, ..Default::default() };
        match error.code {
            ErrorCode::Compacted => {
                let header = Some(self.session.node.header(Revision(0)).await);
                let compact_revision = signed(error.oldest_kept().map_or(1, |oldest| oldest.0));
                Some(WatchMessage::End(WatchResponse { header, compact_revision, ..canceled }))
            }
            ErrorCode::Unauthorized | ErrorCode::Forbidden => {
                let header = self.session.newest_header().await;
                let cancel_reason = self.session.refusal(error).with_code();
                Some(WatchMessage::End(WatchResponse { header, cancel_reason, ..canceled }))
            }
            _ if failing.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT => {
                Some(WatchMessage::Failed(self.session.refusal(error)))
            }
            _ => {
                tokio::time::sleep(PAUSE).await;
                None
            }
        }
    }
}

/// Ends a page at a revision. Returns whether that removed changes.
fn cut(page: &mut ChangesResult, last: Revision) -> bool {
    let len = page.changes.len();
    let kept = page.changes.partition_point(|change| change.revision <= last);
    page.changes.truncate(kept);
    page.previous.truncate(kept);
    page.up_to = page.up_to.min(last);
    kept < len
}

fn size(page: &ChangesResult) -> usize {
    let now = page.changes.iter().filter_map(|change| change.item.as_ref());
    let before = page.previous.iter().flatten();
    let values: usize = now.chain(before).map(|item| item.value.len()).sum();
    values + 100 * page.changes.len()
}
