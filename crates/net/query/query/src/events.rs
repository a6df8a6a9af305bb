//! Reads the log events for one step of a query.
//!
//! Invariant: each wanted event before [`StepResult::next`] was given to the engine once, or lies in the gap.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use net_redex::{Event, Log, Position, Tail};
use net_sql_wire::{Cell, ErrorKind, PageWriter, QueryResult, Step, StepResult};
use net_types::lock;
use tokio::time::{Instant, timeout};

use crate::limits::{LOG_READ_TIMEOUT, STEP_TIME};
use crate::{Cursor, query_error};

pub(crate) struct EventCursor {
    log: Log,
    tail: Tail,
    /// The sequence numbers that are left.
    left: Range<u64>,
    times: Range<u64>,
    max_events: u64,
    deadline: Instant,
    has_searched: bool,
    progress: Arc<Mutex<StepResult>>,
}

impl EventCursor {
    pub(crate) fn new(log: Log, step: &Step, progress: Arc<Mutex<StepResult>>) -> Self {
        let left = step.extent.events.clone();
        let times = step.times.clone();
        // A plan that reads nothing needs no further step.
        lock(&progress).next = left.end;
        let tail = log.read_until(Position::Event(left.start), left.end);
        let max_events = step.max_events;
        let deadline = Instant::now() + STEP_TIME;
        Self { log, tail, left, times, max_events, deadline, has_searched: false, progress }
    }

    /// Passes an event, and says whether the step continues.
    fn take(
        &mut self,
        event: &Event,
        page: &mut PageWriter<'_>,
        progress: &mut StepResult,
    ) -> bool {
        // Times never fall, so no event before an early event is wanted, dropped or not.
        let is_early = event.time.0 < self.times.start;
        if event.follows > self.left.start && !is_early {
            progress.gap = Some(self.left.start..event.follows.min(self.left.end));
            self.left.start = event.seq;
            return false;
        } else if event.seq >= self.left.end || event.time.0 >= self.times.end {
            self.left.start = self.left.end;
            return false;
        }
        if !is_early {
            let [value, binary] = Cell::text_or_binary(&event.data);
            page.row(&[
                Cell::Text(self.log.name()),
                event.seq.into(),
                event.time.0.into(),
                value,
                binary,
            ]);
            progress.events += 1;
        }
        self.left.start = event.seq + 1;
        !self.left.is_empty() && progress.events < self.max_events
    }

    /// Jumps to the last event before the wanted time. If that was dropped, [`Self::take`] sees a gap.
    async fn search(&mut self) -> QueryResult<()> {
        let found =
            self.log.read_until(Position::Time(self.times.start), self.left.end).next().await;
        let after =
            found.transpose().map_err(query_error)?.map_or(self.left.end, |event| event.follows);
        self.left.start = self.left.start.max(after.min(self.left.end).saturating_sub(1));
        self.tail = self.log.read_until(Position::Event(self.left.start), self.left.end);
        Ok(())
    }
}

#[async_trait]
impl Cursor for EventCursor {
    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool> {
        let read = async {
            if !std::mem::replace(&mut self.has_searched, true) && self.times.start > 0 {
                self.search().await?;
            }
            self.tail.next_batch().await.transpose().map_err(query_error)
        };
        let silent = |_| ErrorKind::Unavailable.error("no replica that has them answers");
        let events = timeout(LOG_READ_TIMEOUT, read).await.map_err(silent)??;
        let shared = self.progress.clone();
        let mut progress = lock(&shared);
        let has_more = match events {
            Some(events) => events.iter().all(|event| self.take(event, page, &mut progress)),
            None => {
                progress.gap = Some(self.left.clone());
                self.left.start = self.left.end;
                false
            }
        };
        progress.next = self.left.start;
        Ok(has_more && Instant::now() < self.deadline)
    }
}
