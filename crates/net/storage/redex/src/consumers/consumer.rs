//! [`Consumer`]: one member of a group, in the program that handles the events.
//!
//! The consumer keeps the timeouts of its messages itself. So a timeout begins when the program takes a
//! message, and not while the message waits in a buffer.
//!
//! Invariant: each received event is in `buffer`, in `working`, in `outbox`, or settled.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::fetching;
use super::protocol::{GroupOptions, Outcome, Receipt};
use crate::limits::MAX_REASON_BYTES;
use crate::{Event, Log, LogsError, Position};

/// Buffered messages go back to the group after this time, since other consumers may be idle.
const BUFFER_TIMEOUT: Duration = Duration::from_secs(1);

/// How a program consumes a log.
#[derive(Clone, Debug)]
pub struct ConsumeOptions {
    /// The settings of the group.
    pub group: GroupOptions,
    /// Where a new group begins. Default: at the oldest event.
    pub start: Position,
    /// A message that is not settled within this time has failed. Default: 30 seconds.
    pub ack_timeout: Duration,
}

impl Default for ConsumeOptions {
    fn default() -> Self {
        Self {
            group: GroupOptions::default(),
            start: Position::Start,
            ack_timeout: Duration::from_secs(30),
        }
    }
}

/// An event that a consumer is to handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The event.
    pub event: Event,
    /// The number of this delivery, from 1.
    pub attempt: u32,
    /// Events that the log has trimmed before the group finished them. One consumer hears of each.
    pub lost: u64,
    /// Names the message to its [`Consumer`].
    pub receipt: Receipt,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    #[default]
    Running,
    /// It takes no more messages, and closes when the program has settled its messages.
    Draining,
    Closing,
    Closed,
}

/// What the program and the consumer's task share.
#[derive(Default)]
pub(super) struct Local {
    pub(super) phase: Phase,
    pub(super) error: Option<LogsError>,
    /// Whether the program waits for a message.
    pub(super) is_wanted: bool,
    pub(super) buffer: VecDeque<Message>,
    pub(super) buffered_at: Option<Instant>,
    /// Trimmed events for the next message to report.
    pub(super) lost: u64,
    /// The messages that the program has, with the start of their timeouts.
    pub(super) working: BTreeMap<Receipt, Instant>,
    pub(super) outbox: BTreeMap<Receipt, Outcome>,
    /// How many requests with outcomes were sent, and how many were answered.
    pub(super) sent: u64,
    pub(super) confirmed: u64,
}

impl Local {
    /// Gives buffered messages back if they are too old.
    pub(super) fn release_buffer(&mut self, now: Instant) {
        let is_stale = self.buffered_at.is_some_and(|at| now - at > BUFFER_TIMEOUT);
        if is_stale || self.phase != Phase::Running {
            self.outbox.extend(self.buffer.drain(..).map(|it| (it.receipt, Outcome::Release)));
        }
    }

    /// Fails the messages that the program has had for a time.
    pub(super) fn fail_after(&mut self, time: Duration, reason: &str) {
        let now = Instant::now();
        for (receipt, _) in self.working.extract_if(.., |_, since| now - *since >= time) {
            self.outbox
                .insert(receipt, Outcome::Retry { delay_ms: None, reason: reason.to_owned() });
        }
    }

    fn pop(&mut self) -> Option<Message> {
        let now = Instant::now();
        // After a pause of the whole process, other consumers may have these events.
        self.release_buffer(now);
        self.is_wanted = self.buffer.is_empty();
        let message = self.buffer.pop_front()?;
        self.working.insert(message.receipt, now);
        Some(Message { lost: std::mem::take(&mut self.lost), ..message })
    }
}

/// A consumer, as its task sees it.
pub(super) struct Shared {
    pub(super) log: Log,
    pub(super) group: String,
    pub(super) ack_timeout: Duration,
    pub(super) local: watch::Sender<Local>,
}

impl Shared {
    pub(super) async fn until(&self, is_met: impl FnMut(&Local) -> bool) {
        // The sender lives as long as `self`.
        let _ = self.local.subscribe().wait_for(is_met).await;
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.local.send_modify(|local| local.phase = local.phase.max(phase));
    }
}

/// A member of a consumer group. It waits through outages. Dropping it closes it in the background.
pub struct Consumer(Arc<Shared>);

impl Drop for Consumer {
    fn drop(&mut self) {
        self.0.enter(Phase::Closing);
    }
}

impl Log {
    /// Joins a consumer group, which is created if it is missing.
    #[net_task::boxed]
    pub async fn consume(
        &self,
        group: &str,
        options: ConsumeOptions,
    ) -> Result<Consumer, LogsError> {
        if options.ack_timeout.is_zero() {
            return Err(LogsError::Settings("the timeout for acknowledgements is zero".to_owned()));
        }
        let start = self.sequence_at(options.start).await?;
        self.set_group(group, options.group, start, Vec::new()).await?;
        let shared = Arc::new(Shared {
            log: self.clone(),
            group: group.to_owned(),
            ack_timeout: options.ack_timeout,
            local: watch::Sender::default(),
        });
        net_task::spawn(fetching::run(shared.clone()));
        Ok(Consumer(shared))
    }
}

impl Consumer {
    /// Waits for the next message; `None` once the consumer is stopped. Dropping the future loses nothing.
    pub async fn next(&self) -> Result<Option<Message>, LogsError> {
        loop {
            let mut next = None;
            self.0.local.send_if_modified(|local| {
                next = if local.phase == Phase::Running {
                    local.pop().map(|message| Ok(Some(message)))
                } else {
                    Some(local.error.clone().map_or(Ok(None), Err))
                };
                next.is_none()
            });
            if let Some(next) = next {
                return next;
            }
            self.0.until(|local| !local.is_wanted || local.phase != Phase::Running).await;
        }
    }

    /// Acknowledges a message, and waits until that is stored. The group never delivers it again then.
    pub async fn ack(&self, receipt: Receipt) -> Result<(), LogsError> {
        self.settle(receipt, Outcome::Ack);
        self.flush().await
    }

    /// Queues the outcome of a message, which is sent in the background. After a timeout or an earlier outcome,
    /// only an acknowledgement counts.
    pub fn settle(&self, receipt: Receipt, mut outcome: Outcome) {
        if let Outcome::Retry { reason, .. } | Outcome::Reject(reason) = &mut outcome {
            reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
        }
        self.0.local.send_if_modified(|local| {
            let was_idle = local.outbox.is_empty();
            if local.working.remove(&receipt).is_some() || outcome == Outcome::Ack {
                local.outbox.insert(receipt, outcome);
            }
            was_idle
        });
    }

    /// Waits until all queued outcomes are stored.
    pub async fn flush(&self) -> Result<(), LogsError> {
        let round = {
            let local = self.0.local.borrow();
            local.sent + u64::from(!local.outbox.is_empty())
        };
        self.0.until(|local| local.confirmed >= round || local.phase == Phase::Closed).await;
        let local = self.0.local.borrow();
        if local.confirmed >= round {
            return Ok(());
        }
        let closed = || {
            LogsError::Unreachable(
                "the consumer is closed, so the group may deliver the event again".to_owned(),
            )
        };
        Err(local.error.clone().unwrap_or_else(closed))
    }

    /// Starts the timeout of a message again. Returns false if it is settled, or has timed out.
    pub fn extend(&self, receipt: Receipt) -> bool {
        let mut is_held = false;
        self.0.local.send_if_modified(|local| {
            is_held =
                local.working.get_mut(&receipt).map(|since| *since = Instant::now()).is_some();
            false
        });
        is_held
    }

    /// Takes no more messages, and closes once the program has settled those that it has.
    pub fn stop(&self) {
        self.0.enter(Phase::Draining);
    }

    /// Sends the queued outcomes and leaves the group, within three seconds. Unsettled messages have failed.
    pub async fn close(&self) {
        self.closer().await;
    }

    /// A future that does [`Consumer::close`] once it is polled, also after the consumer was dropped.
    pub fn closer(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.0.clone();
        async move {
            shared.enter(Phase::Closing);
            shared.until(|local| local.phase == Phase::Closed).await;
        }
    }

    /// A future that ends when the consumer has closed.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.0.clone();
        async move { shared.until(|local| local.phase == Phase::Closed).await }
    }
}
