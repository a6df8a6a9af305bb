//! The queue of one shard: pending events, the backpressure policy for a full queue, and counters. It reads no
//! clock.
//!
//! Invariants:
//! - Under the shard's lock, `ingested = dispatched + dropped + waiting + in flight`.
//! - Accepted events have consecutive positions. Within a batch, they settle as dispatched or dropped in that
//!   order.
//! - A [`Flush`] learns exactly what happened to the events before it.

use net_types::Instant;

use crate::batch::Collected;
use crate::batch_size::BatchSizer;
use crate::config::{BackpressureMode, BusConfig};

/// Why an event was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IngestError {
    /// The shard is full. With `FailProducer` the event is still the caller's, who may offer it again later;
    /// otherwise it is dropped and counted.
    #[error("the event bus is full")]
    Backpressure,
    /// The shard is nearly full and keeps a sample; the event is dropped and counted. Do not offer it again.
    #[error("the event bus is nearly full and keeps a sample of the events")]
    Sampled,
    /// The number of shards is changing; offer the event again later.
    #[error("the event found no shard; offer it again")]
    Unrouted,
    /// The bus is shut down.
    #[error("the event bus is shut down")]
    NotConnected,
    /// The event is larger than the largest.
    #[error("the event has {bytes} bytes, and {limit} are allowed")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The largest.
        limit: usize,
    },
    /// The value cannot be written as JSON.
    #[error("the event cannot be written as JSON")]
    NotJson,
}

/// Events by what became of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Taken from producers, or dropped in their sight.
    pub ingested: u64,
    /// Stored by the adapter.
    pub dispatched: u64,
    /// Lost: no space, sampled, not stored in time, or left at the end.
    pub dropped: u64,
    /// Refused and left with their producers; not among the ingested.
    pub refused: u64,
}

impl Counts {
    /// Events that are neither dispatched nor dropped yet.
    pub fn pending(&self) -> u64 {
        self.ingested.saturating_sub(self.dispatched.saturating_add(self.dropped))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.ingested += other.ingested;
        self.dispatched += other.dispatched;
        self.dropped += other.dropped;
        self.refused += other.refused;
    }
}

/// Whether a shard takes events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ShardState {
    /// It has no worker, and takes none.
    #[default]
    Stopped,
    /// It takes events.
    Active,
    /// It takes none, and its worker stores those that it has.
    Draining,
}

/// What the worker of a shard does next.
pub(crate) enum Step {
    /// Store these.
    Store(Collected),
    /// Look again at this time, or when it is woken.
    WaitUntil(Instant),
    /// Look again when it is woken.
    Wait,
    /// End: nothing is left, and nothing comes.
    End,
}

/// A caller that waits until the events before it have settled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flush {
    id: u64,
    /// Position after the last event that it waits for.
    pub(crate) until: u64,
    /// Events that it waits for.
    pub(crate) events: u64,
    /// Those of them that were lost.
    pub(crate) lost: u64,
}

/// Load since the last look.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    /// Part of the shard that was full at most, 0 to 1.
    pub(crate) fill: f64,
    /// Times that the lock was taken to add events, and those that had to wait for it.
    pub(crate) pushes: u64,
    pub(crate) contended: u64,
}

pub(crate) struct Ring {
    max_events: usize,
    max_bytes: usize,
    mode: BackpressureMode,
    pub(crate) state: ShardState,
    /// The worker that may take events, none when it was given up.
    pub(crate) worker: Option<u64>,
    waiting: Collected,
    pub(crate) pace: BatchSizer,
    /// Position of the oldest waiting event.
    position: u64,
    /// Positions that the worker has in hand.
    in_hand: std::ops::Range<u64>,
    flushes: Vec<Flush>,
    next_flush: u64,
    /// Events that were accepted and then lost, and that no flush has reported yet.
    pub(crate) unreported_losses: u64,
    /// Events that came while the shard kept a sample.
    sampled: u64,
    last_at: Instant,
    pub(crate) counts: Counts,
    fullest: usize,
    load: Load,
}

impl Ring {
    pub(crate) fn new(config: &BusConfig) -> Self {
        Self {
            max_events: config.ring_events,
            max_bytes: config.ring_bytes,
            mode: config.backpressure_mode,
            state: ShardState::Stopped,
            worker: None,
            waiting: Collected::default(),
            pace: BatchSizer::new(config.batch),
            position: 0,
            in_hand: 0..0,
            flushes: Vec::new(),
            next_flush: 0,
            unreported_losses: 0,
            sampled: 0,
            last_at: Instant::ZERO,
            counts: Counts::default(),
            fullest: 0,
            load: Load::default(),
        }
    }

    fn fits(&self, bytes: usize) -> bool {
        self.waiting.len() < self.max_events && self.waiting.bytes() + bytes <= self.max_bytes
    }

    /// Takes an event of at most `max_bytes`.
    pub(crate) fn push(&mut self, payload: &[u8], now: Instant) -> Result<(), IngestError> {
        if !self.fits(payload.len()) || matches!(self.mode, BackpressureMode::Sample { .. }) {
            self.free_space(payload.len())?;
        }
        // Strictly later than the event before, also within one tick of the clock.
        self.last_at = now.max(Instant::from_nanos(self.last_at.as_nanos() + 1));
        self.waiting.push(payload, self.last_at);
        self.counts.ingested += 1;
        Ok(())
    }

    fn free_space(&mut self, bytes: usize) -> Result<(), IngestError> {
        let lose = match self.mode {
            BackpressureMode::FailProducer => {
                self.counts.refused += 1;
                return Err(IngestError::Backpressure);
            }
            BackpressureMode::DropOldest => {
                while !self.fits(bytes) {
                    self.waiting.drop_oldest();
                    self.lose(self.position..self.position + 1);
                    self.position += 1;
                }
                return Ok(());
            }
            BackpressureMode::Sample { rate } if self.is_nearly_full() => {
                self.sampled += 1;
                if !(self.sampled - 1).is_multiple_of(u64::from(rate)) {
                    IngestError::Sampled
                } else if self.fits(bytes) {
                    return Ok(());
                } else {
                    IngestError::Backpressure
                }
            }
            _ if self.fits(bytes) => return Ok(()),
            _ => IngestError::Backpressure,
        };
        self.counts.ingested += 1;
        self.counts.dropped += 1;
        Err(lose)
    }

    fn is_nearly_full(&self) -> bool {
        self.waiting.len() * 5 >= self.max_events * 4
            || self.waiting.bytes() / 4 * 5 >= self.max_bytes
    }

    /// Whether the worker has something to do now that `before` events have become more: it sets its timer at
    /// the first, and stores them at the size that it waits for.
    pub(crate) fn wakes(&mut self, before: usize, contended: bool) -> bool {
        let len = self.waiting.len();
        self.fullest = self.fullest.max(len);
        self.load.pushes += 1;
        self.load.contended += u64::from(contended);
        let target = self.pace.target();
        (before == 0 && len > 0) || (before < target && len >= target)
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// What the worker does next. Events that it gets are in hand until [`Ring::settle`].
    pub(crate) fn step(&mut self, now: Instant) -> Step {
        let Some(began) = self.waiting.began() else {
            return if self.state == ShardState::Active { Step::Wait } else { Step::End };
        };
        let hurry = self.state != ShardState::Active || !self.flushes.is_empty();
        let due = began + self.pace.max_delay();
        if !hurry && self.waiting.len() < self.pace.target() && now < due {
            return Step::WaitUntil(due);
        }
        self.pace.observe(self.waiting.len(), now);
        let next = Collected::with_capacity_of(&self.waiting);
        let taken = std::mem::replace(&mut self.waiting, next);
        let end = self.position + taken.len() as u64;
        self.in_hand = self.position..end;
        self.position = end;
        Step::Store(taken)
    }

    /// The first `events` in hand are stored, or lost.
    pub(crate) fn settle(&mut self, events: usize, is_stored: bool) {
        // Those that were given up meanwhile are counted already.
        let settled = self.in_hand.start..self.in_hand.end.min(self.in_hand.start + events as u64);
        self.in_hand.start = settled.end;
        if is_stored {
            self.counts.dispatched += settled.end - settled.start;
        } else {
            self.lose(settled);
        }
    }

    /// Drops everything and takes no more: the worker has ended, or has no more time.
    pub(crate) fn abandon(&mut self) {
        self.lose(self.in_hand.clone());
        self.in_hand.start = self.in_hand.end;
        self.lose(self.position..self.position + self.waiting.len() as u64);
        self.position += self.waiting.len() as u64;
        self.waiting = Collected::default();
        self.state = ShardState::Stopped;
        self.worker = None;
    }

    fn lose(&mut self, positions: std::ops::Range<u64>) {
        self.counts.dropped += positions.end - positions.start;
        self.unreported_losses += positions.end - positions.start;
        for flush in &mut self.flushes {
            flush.lost += flush.until.min(positions.end).saturating_sub(positions.start);
        }
    }

    /// Begins to wait for all events that were accepted so far.
    pub(crate) fn begin_flush(&mut self) -> Flush {
        let until = self.position + self.waiting.len() as u64;
        let events = self.pending_before(until);
        let flush = Flush { id: self.next_flush, until, events, lost: 0 };
        self.next_flush += 1;
        self.flushes.push(flush);
        flush
    }

    /// Events before this position that are neither stored nor lost.
    pub(crate) fn pending_before(&self, until: u64) -> u64 {
        let in_hand = self.in_hand.end.min(until).saturating_sub(self.in_hand.start);
        let waiting = until.min(self.position + self.waiting.len() as u64);
        in_hand + waiting.saturating_sub(self.position)
    }

    /// What became of a flush.
    pub(crate) fn flush(&self, flush: Flush) -> Flush {
        self.flushes.iter().find(|f| f.id == flush.id).copied().unwrap_or(flush)
    }

    pub(crate) fn end_flush(&mut self, flush: Flush) {
        self.flushes.retain(|f| f.id != flush.id);
    }

    /// The load since the last call.
    pub(crate) fn take_load(&mut self) -> Load {
        let fill = self.fullest as f64 / self.max_events as f64;
        self.fullest = self.waiting.len();
        Load { fill, ..std::mem::take(&mut self.load) }
    }
}

#[cfg(test)]
mod tests;
