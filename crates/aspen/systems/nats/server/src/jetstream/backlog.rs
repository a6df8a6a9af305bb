//! Counts the events that wait for a consumer with a filter, by reading ahead of it.
//!
//! Programs take `num_pending == 0` to mean that they have caught up. So the count is exact near the end of the
//! log. Further from it, events that were not read yet count as pending.

use std::collections::VecDeque;
use std::time::Duration;

use net_node::SubjectFilter;
use tokio::time::Instant;

use super::error::JsResult;
use super::stream::Opened;
use crate::limits::MAX_COUNTED_PENDING;

/// Time after which a count stops reading, once it has found an event.
const SCAN_TIME: Duration = Duration::from_millis(500);
/// Matches that stay behind the last position, since the readers of one consumer ask in no fixed order.
const SLACK: usize = 4_096;

#[derive(Default)]
pub(super) struct Backlog {
    filter: SubjectFilter,
    /// `matches` has the matching events of this range.
    from: u64,
    scanned: u64,
    matches: VecDeque<u64>,
}

impl Backlog {
    /// The events of `from..end` that match a filter. With `must_be_exact`, the answer is 0 if none does,
    /// however long that takes to find out.
    pub(super) async fn count(
        &mut self,
        log: &Opened,
        filter: &SubjectFilter,
        (from, end): (u64, u64),
        must_be_exact: bool,
    ) -> JsResult<u64> {
        if filter.as_str().is_empty() {
            return Ok(end.saturating_sub(from));
        }
        if *filter != self.filter || !(self.from..=self.scanned).contains(&from) {
            *self = Self { filter: filter.clone(), from, scanned: from, matches: VecDeque::new() };
        }
        let mut passed = self.matches.partition_point(|sequence| *sequence < from);
        if let Some(last) = self.matches.drain(..passed.saturating_sub(SLACK)).next_back() {
            self.from = last + 1;
            passed = SLACK;
        }
        if self.matches.len() - passed < MAX_COUNTED_PENDING / 2 {
            let deadline = Instant::now() + SCAN_TIME;
            let scanned = log.scan(self.scanned, end, |event| {
                self.scanned = event.seq + 1;
                self.matches.extend(filter.matches(event.metadata.as_deref()).then_some(event.seq));
                let found = self.matches.len() - passed;
                let is_late = event.seq % 1_024 == 0 && Instant::now() > deadline;
                Ok(found < MAX_COUNTED_PENDING && !(is_late && (found > 0 || !must_be_exact)))
            });
            scanned.await?;
        }
        Ok((self.matches.len() - passed) as u64 + end.saturating_sub(self.scanned))
    }
}
