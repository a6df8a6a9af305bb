//! The adapter that keeps events in memory.
//!
//! Invariant: a shard keeps its newest batches within the bounds, and at least the last; older ones go as a
//! whole, and consumers that come too late are told how many events they missed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use net_types::lock;

use crate::adapter::{Ack, Adapter, AdapterError, AdapterFuture, Page, Position, ReadError};
use crate::batch::Batch;
use crate::limits::{BUS_RETAINED_BYTES, BUS_RETAINED_EVENTS};

/// Keeps the newest events of each shard in memory. Several buses in a row may use the same one.
pub struct MemoryAdapter {
    max_events: usize,
    max_bytes: usize,
    shards: Mutex<BTreeMap<u16, Log>>,
}

#[derive(Default)]
struct Log {
    batches: VecDeque<Batch>,
    events: usize,
    bytes: usize,
    end: u64,
}

impl Default for MemoryAdapter {
    fn default() -> Self {
        Self::new(BUS_RETAINED_EVENTS, BUS_RETAINED_BYTES)
    }
}

impl MemoryAdapter {
    /// Keeps up to `max_events` and `max_bytes` of payload in each shard.
    pub fn new(max_events: usize, max_bytes: usize) -> Self {
        Self { max_events, max_bytes, shards: Mutex::default() }
    }

    fn read(&self, shard: u16, from: Option<Position>, limit: usize) -> Result<Page, ReadError> {
        let shards = lock(&self.shards);
        let mut page = Page::default();
        let end = shards.get(&shard).map_or(0, |log| log.end);
        let from = from.map(|position| position.1);
        if from.is_some_and(|from| from > end) {
            return Err(ReadError::CursorAhead { end: Position(0, end) });
        }
        let Some(log) = shards.get(&shard) else { return Ok(page) };
        let first = log.batches.partition_point(|batch| batch.end() <= from.unwrap_or(0));
        for batch in log.batches.iter().skip(first) {
            let skipped = from.unwrap_or(0).saturating_sub(batch.first) as usize;
            for event in (skipped..batch.len()).filter_map(|index| batch.get(index)) {
                if page.events.len() == limit {
                    page.has_more = true;
                    return Ok(page);
                }
                if page.events.is_empty() {
                    page.missing = event.sequence - from.unwrap_or(event.sequence);
                }
                let after = Position(0, event.sequence + 1);
                page.events.push((event, after));
            }
        }
        Ok(page)
    }
}

impl Log {
    fn add(&mut self, batch: Batch, max_events: usize, max_bytes: usize) -> Vec<Batch> {
        self.events += batch.len();
        self.bytes += batch.bytes();
        self.end = batch.end();
        self.batches.push_back(batch);
        let mut old = Vec::new();
        while self.batches.len() > 1 && (self.events > max_events || self.bytes > max_bytes) {
            let Some(batch) = self.batches.pop_front() else { break };
            self.events -= batch.len();
            self.bytes -= batch.bytes();
            old.push(batch);
        }
        old
    }
}

impl Adapter for MemoryAdapter {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn ack(&self) -> Ack {
        Ack::Memory
    }

    fn init(&self) -> AdapterFuture<'_, Result<u16, AdapterError>> {
        let last = lock(&self.shards).keys().next_back().copied();
        Box::pin(async move { Ok(last.map_or(0, |last| last.saturating_add(1))) })
    }

    fn resume(&self, shard: u16) -> AdapterFuture<'_, Result<u64, AdapterError>> {
        Box::pin(async move { Ok(lock(&self.shards).get(&shard).map_or(0, |log| log.end)) })
    }

    fn on_batch(&self, batch: Batch) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(async move {
            let mut shards = lock(&self.shards);
            let log = shards.entry(batch.shard).or_default();
            let old = log.add(batch, self.max_events, self.max_bytes);
            // Large memory is given back without the lock.
            drop(shards);
            drop(old);
            Ok(())
        })
    }

    fn poll_shard(
        &self,
        shard: u16,
        from: Option<Position>,
        limit: usize,
    ) -> AdapterFuture<'_, Result<Page, ReadError>> {
        Box::pin(async move { self.read(shard, from, limit) })
    }

    fn flush(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(async { Ok(()) })
    }

    fn is_healthy(&self) -> AdapterFuture<'_, bool> {
        Box::pin(async { true })
    }

    fn shutdown(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        Box::pin(async { Ok(()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(max_events: usize) -> MemoryAdapter {
        let adapter = MemoryAdapter::new(max_events, usize::MAX);
        for first in [0, 2, 4, 8] {
            let mut shards = lock(&adapter.shards);
            let batch = Batch::from_events(0, 1, first, [(first, &b"a"[..]), (first + 1, b"b")]);
            shards.entry(0).or_default().add(batch, max_events, usize::MAX);
        }
        adapter
    }

    fn sequences(page: &Page) -> Vec<u64> {
        page.events.iter().map(|(event, _)| event.sequence).collect()
    }

    #[test]
    fn events_that_are_gone_are_counted_for_those_who_had_not_read_them() {
        let adapter = filled(4);
        let from = |sequence| Some(Position(0, sequence));
        let page = adapter.read(0, from(1), 10).expect("events");
        assert_eq!((sequences(&page), page.missing), (vec![4, 5, 8, 9], 3));
        let page = adapter.read(0, None, 10).expect("events");
        assert_eq!((sequences(&page), page.missing), (vec![4, 5, 8, 9], 0));
    }

    #[test]
    fn pages_continue_where_the_last_ended() {
        let adapter = filled(100);
        let mut from = None;
        let mut read = Vec::new();
        loop {
            let page = adapter.read(0, from, 3).expect("events");
            read.extend(sequences(&page));
            from = page.events.last().map(|(_, next)| *next).or(from);
            if !page.has_more {
                break;
            }
        }
        assert_eq!(read, [0, 1, 2, 3, 4, 5, 8, 9]);
        assert_eq!(adapter.read(0, from, 3), Ok(Page::default()));
    }

    #[test]
    fn a_cursor_beyond_the_end_is_an_error() {
        let ahead = Err(ReadError::CursorAhead { end: Position(0, 10) });
        assert_eq!(filled(100).read(0, Some(Position(0, 11)), 1), ahead);
    }
}
