//! Reads a log for an ordered consumer.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use net_node::SubjectFilter;
use net_redex::{Event, Tail};
use tokio::time::{Instant, timeout_at};

use super::{BATCH_BYTES, Batch, Demand, first_deliveries};
use crate::jetstream::backlog::Backlog;
use crate::jetstream::error::{JsError, JsResult};
use crate::jetstream::reads::Stored;
use crate::jetstream::stream::Opened;

/// Earlier events that are read at once. Each may have 8 MiB.
const EARLIER_AT_ONCE: usize = 32;

pub(in crate::jetstream) struct LogReader {
    log: Arc<Opened>,
    filter: SubjectFilter,
    /// Single events that come before all others.
    earlier: VecDeque<u64>,
    /// The first event that `tail` has not given.
    next: u64,
    tail: Option<Tail>,
    /// Events that were read, and stay here until their batch is complete.
    taken: Vec<Event>,
    backlog: Backlog,
    deliveries: u64,
}

impl LogReader {
    pub(in crate::jetstream) fn new(
        log: Arc<Opened>,
        filter: SubjectFilter,
        earlier: Vec<u64>,
        next: u64,
    ) -> Self {
        Self {
            log,
            filter,
            earlier: earlier.into(),
            next,
            tail: None,
            taken: Vec::new(),
            backlog: Backlog::default(),
            deliveries: 0,
        }
    }

    /// The events before `end` that it has not read.
    pub(in crate::jetstream) async fn pending(&mut self, end: u64) -> JsResult<u64> {
        let unread = self.backlog.count(&self.log, &self.filter, (self.next, end), true).await?;
        Ok(unread + self.earlier.len() as u64)
    }

    pub(super) async fn take(&mut self, demand: Demand) -> JsResult<Batch> {
        if self.taken.is_empty() && !self.earlier.is_empty() {
            let count = self.earlier.len().min(demand.count).min(EARLIER_AT_ONCE);
            self.taken = self.log.log.events_at(&self.earlier.make_contiguous()[..count]).await?;
            self.earlier.drain(..count);
        } else if self.taken.is_empty() {
            if demand.is_immediate && self.pending(self.log.log.end().await?).await? == 0 {
                return Ok(Batch::empty(true));
            }
            self.read(demand).await.inspect_err(|_| self.tail = None)?;
        }
        if self.taken.is_empty() {
            return Ok(Batch::empty(self.earlier.is_empty()));
        }
        let pending = self.pending(self.log.log.end().await?).await?;
        let messages = self.taken.drain(..).map(|event| Stored::of(&self.log, event)).collect();
        Ok(first_deliveries(messages, &mut self.deliveries, pending))
    }

    /// Waits for one event, and also takes the other events that are ready.
    async fn read(&mut self, demand: Demand) -> JsResult<()> {
        let deadline = Instant::now() + demand.wait;
        let tail = self.tail.get_or_insert_with(|| self.log.log.tail_through_outages(self.next));
        let mut bytes = 0;
        while self.taken.len() < demand.count && bytes < BATCH_BYTES {
            let next = if self.taken.is_empty() {
                timeout_at(deadline, tail.next()).await.ok()
            } else {
                tail.next().now_or_never()
            };
            let Some(next) = next else { break };
            let event = next.ok_or_else(JsError::no_stream)??;
            self.next = event.seq + 1;
            if self.filter.matches(event.metadata.as_deref()) {
                bytes += event.data.len();
                self.taken.push(event);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }
}
