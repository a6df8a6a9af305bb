//! Long-polls for changes of keys. Watches are built on this.
//!
//! Invariant: a request that waits is never told `COMPACTED` for revisions in which its range did not change.

use core::future::{Future, poll_fn};
use core::pin::{Pin, pin};
use core::task::Poll;
use core::time::Duration;

use aspen_api::kv::{ChangesResult, Consistency, ReadChanges};
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::{ApiError, ErrorCode, Revision};

use crate::changes::ChangeRows;
use crate::layout::Changes;
use crate::{Fault, Header, HistoryKind, ReadTables, ReplicatedState, Watchers};

/// Answers a request for changes as soon as there is one, after a compaction, or when its time is up.
pub(crate) async fn read_changes<S: ReplicatedState>(
    state: &S,
    mut read: ReadChanges,
) -> Result<ChangesResult, ApiError> {
    let wait = Duration::from_millis(core::mem::take(&mut read.wait_ms)).min(MAX_WATCH_WAIT);
    if wait.is_zero() || read.limit == Some(0) {
        return state.read(read).await;
    }
    let mut time = pin!(state.pause(wait));
    loop {
        // A change between the read and the wait would be missed if the read came first.
        let mut change = state.watchers().wait(&read.range)?;
        let page = state.read(read.clone()).await?;
        if !page.changes.is_empty() {
            return Ok(page);
        }
        read.from = read.from.max(Revision(page.up_to.0 + 1));
        if page.up_to < page.revision {
            // Other keys have changed so often that the page ended before the newest revision.
            continue;
        }
        // Everything up to here is known to be committed, and what follows comes in order from any member.
        read.consistency = Consistency::Stale;
        if state.is_cut_off() {
            let text = "this node hears of no leader, and may miss changes; ask another member";
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        }
        let woken = unless(&mut change, time.as_mut()).await;
        let is_last = woken.is_none_or(|woken| woken.is_compacted);
        let woken = woken.unwrap_or_else(|| change.stop());
        read.from = read.from.max(Revision(woken.unchanged_up_to.0 + 1));
        if is_last {
            // Tells how far the store has come, so that the caller can also continue at another member.
            return state.read(read).await;
        }
    }
}

/// The output of `work`, unless `end` comes first.
async fn unless<F: Future + Unpin>(
    work: &mut F,
    mut end: Pin<&mut impl Future<Output = ()>>,
) -> Option<F::Output> {
    poll_fn(|cx| match Pin::new(&mut *work).poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => end.as_mut().poll(cx).map(|()| None),
    })
    .await
}

/// Wakes the waiters of the keys that the entries after a revision have changed. `header` is that of the last
/// entry. Call it before readers can see these entries.
pub fn wake_watchers<T: ReadTables>(
    (tables, header): (&T, &Header),
    after: Revision,
    watchers: &Watchers,
) -> Result<(), Fault<T>> {
    if header.users.first_row.max(header.systems.first_row).0 > after.0 + 1 {
        // These entries have also removed some of their own changes, so the waiters may have missed one.
        watchers.wake_all();
    }
    if !watchers.is_empty() {
        let mut rows = ChangeRows::open((tables, header), HistoryKind::ALL, Revision(after.0 + 1))?;
        while let Some((row_key, row)) = rows.next_row()? {
            let changes = Changes::split(row_key.as_ref(), row.as_ref())?;
            let revision = changes.revision;
            let keys: Result<Vec<_>, _> =
                changes.map(|change| change.map(|change| change.key)).collect();
            watchers.wake(revision, keys?);
        }
    }
    watchers
        .advance(header.applied_revision, [header.users.first_change, header.systems.first_change]);
    Ok(())
}
