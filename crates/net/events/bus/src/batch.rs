//! The buffer in which a shard collects events, and the batch that an adapter receives.
//!
//! Invariants:
//! - The bytes of all events are in one buffer, in order, and a mark records where each event ends.
//! - An event costs one copy and no allocation.
//! - Timestamps increase strictly from event to event.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use net_types::Instant;

/// Where an event ends among the bytes, and when it arrived.
#[derive(Clone, Copy, Debug)]
struct Mark {
    end: u32,
    at: Instant,
}

/// Events that a shard collects.
#[derive(Default)]
pub(crate) struct Collected {
    bytes: Vec<u8>,
    marks: Vec<Mark>,
    /// Events at the front that were dropped.
    gone: usize,
}

impl Collected {
    pub(crate) fn with_capacity_of(other: &Self) -> Self {
        Self {
            bytes: Vec::with_capacity(other.bytes.len()),
            marks: Vec::with_capacity(other.marks.len()),
            gone: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.marks.len() - self.gone
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len() - self.start_of(self.gone)
    }

    /// When the oldest event arrived.
    pub(crate) fn began(&self) -> Option<Instant> {
        self.marks.get(self.gone).map(|mark| mark.at)
    }

    /// The caller keeps the bytes within `u32`.
    pub(crate) fn push(&mut self, payload: &[u8], at: Instant) {
        self.bytes.extend_from_slice(payload);
        self.marks.push(Mark { end: self.bytes.len() as u32, at });
    }

    /// Drops the oldest event. Memory is given back once half of the events or of the bytes are gone, so that
    /// an event is moved about once.
    pub(crate) fn drop_oldest(&mut self) {
        self.gone = (self.gone + 1).min(self.marks.len());
        let start = self.start_of(self.gone);
        if self.gone * 2 >= self.marks.len() || (start > 0 && start * 2 >= self.bytes.len()) {
            self.bytes.drain(..start);
            self.marks.drain(..self.gone);
            self.marks.iter_mut().for_each(|mark| mark.end -= start as u32);
            self.gone = 0;
        }
    }

    fn start_of(&self, index: usize) -> usize {
        start_of(&self.marks, index)
    }

    /// The events as batches of at most `size`, which share their memory.
    pub(crate) fn into_batches(self, size: usize) -> impl Iterator<Item = Events> {
        let first = self.gone;
        let end = self.marks.len();
        let bytes = Bytes::from(self.bytes);
        let marks = Arc::new(self.marks);
        (first..end).step_by(size.max(1)).map(move |from| Events {
            bytes: bytes.clone(),
            marks: marks.clone(),
            range: from..end.min(from + size.max(1)),
        })
    }
}

fn start_of(marks: &[Mark], index: usize) -> usize {
    index.checked_sub(1).and_then(|before| marks.get(before)).map_or(0, |mark| mark.end as usize)
}

/// Some events in a row. Copies share the memory.
#[derive(Clone, Debug)]
pub(crate) struct Events {
    bytes: Bytes,
    marks: Arc<Vec<Mark>>,
    range: Range<usize>,
}

/// What an adapter stores at once: events of one shard, in order. Copies share the memory.
///
/// The message id of an event is its `(nonce, shard, sequence)`. A batch that is offered again has the same
/// ids, which lets an adapter store it once.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The shard whose events these are.
    pub shard: u16,
    /// A random number, new whenever a shard starts, which tells batches with equal sequences apart.
    pub nonce: u64,
    /// Sequence of the first event; the others follow without gaps.
    pub first: u64,
    pub(crate) events: Events,
}

impl Batch {
    /// A batch of these events, each with its time, for tests of adapters.
    pub fn from_events<'a>(
        shard: u16,
        nonce: u64,
        first: u64,
        events: impl IntoIterator<Item = (u64, &'a [u8])>,
    ) -> Self {
        let mut collected = Collected::default();
        for (unix_nanos, payload) in events {
            collected.push(payload, Instant::from_nanos(unix_nanos));
        }
        let bytes = Bytes::from(collected.bytes);
        let marks = Arc::new(collected.marks);
        let range = 0..marks.len();
        Self { shard, nonce, first, events: Events { bytes, marks, range } }
    }

    /// Events, at least one.
    pub fn len(&self) -> usize {
        self.events.range.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.events.range.is_empty()
    }

    /// Bytes of all payloads.
    pub fn bytes(&self) -> usize {
        let marks = &self.events.marks;
        start_of(marks, self.events.range.end) - start_of(marks, self.events.range.start)
    }

    /// Sequence after the last event.
    pub fn end(&self) -> u64 {
        self.first.saturating_add(self.len() as u64)
    }

    /// The event at `index`, which shares the batch's memory.
    pub fn get(&self, index: usize) -> Option<Stored> {
        let (unix_nanos, bytes) = self.find(index)?;
        let payload = self.events.bytes.slice(bytes);
        Some(Stored { sequence: self.first + index as u64, unix_nanos, payload })
    }

    fn find(&self, index: usize) -> Option<(u64, Range<usize>)> {
        let range = &self.events.range;
        let at = range.start.checked_add(index).filter(|at| range.contains(at))?;
        let mark = self.events.marks.get(at)?;
        Some((mark.at.as_nanos(), start_of(&self.events.marks, at)..mark.end as usize))
    }

    /// Time and bytes of each event, in order.
    pub fn payloads(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let found = (0..self.len()).filter_map(|index| self.find(index));
        found.filter_map(|(at, bytes)| Some((at, self.events.bytes.get(bytes)?)))
    }

    /// The events in order.
    pub fn iter(&self) -> impl Iterator<Item = Stored> {
        (0..self.len()).filter_map(|index| self.get(index))
    }
}

/// An event as an adapter keeps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Its position in its shard.
    pub sequence: u64,
    /// When it was ingested, nanoseconds since 1970; rises strictly within a shard.
    pub unix_nanos: u64,
    /// The bytes that were ingested. They share memory with the events around them: copy what is kept for long.
    pub payload: Bytes,
}
