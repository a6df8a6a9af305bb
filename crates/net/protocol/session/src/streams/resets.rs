//! Tracks the stream resets that this side has sent, until the peer confirms them.
//!
//! Invariants:
//! - A reset is kept until it is confirmed or the session ends, because nothing else would tell the peer.
//! - Resets count against the limit of streams.
//! - A peer that confirms nothing gets few resets at a time, with backoff.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use net_types::{Instant, StreamId};
use net_wire::{ResetReason, StreamReset};

/// Maximum number of times that the wait between two repetitions doubles.
const MAX_DOUBLINGS: u32 = 8;
/// Maximum number of resets that are repeated at a time: they are beside the congestion window.
const MAX_REPEATED: usize = 64;

#[derive(Debug)]
struct Unconfirmed {
    reason: ResetReason,
    /// Bytes of messages that the peer had not acknowledged.
    left: usize,
    /// `None` while it waits to be sent.
    sent_at: Option<Instant>,
    repetitions: u32,
}

impl Unconfirmed {
    fn repeat_at(&self, timeout: Duration) -> Option<Instant> {
        Some(self.sent_at? + timeout * (1 << self.repetitions.min(MAX_DOUBLINGS)))
    }
}

/// The resets of a session.
#[derive(Debug, Default)]
pub(super) struct Resets {
    all: BTreeMap<StreamId, Unconfirmed>,
    /// Those that wait to be sent.
    due: VecDeque<StreamId>,
}

impl Resets {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether the peer is to confirm one that was sent.
    pub(super) fn has_sent(&self) -> bool {
        self.all.len() > self.due.len()
    }

    /// Adds a stream, with the bytes of messages that the peer had not acknowledged.
    pub(super) fn add(&mut self, stream_id: StreamId, reason: ResetReason, left: usize) {
        let reset = Unconfirmed { reason, left, sent_at: None, repetitions: 0 };
        if self.all.insert(stream_id, reset).is_none_or(|before| before.sent_at.is_some()) {
            self.due.push_back(stream_id);
        }
    }

    /// Bytes of messages that the peer had not acknowledged on a stream.
    pub(super) fn unacknowledged_bytes(&self, stream_id: StreamId) -> usize {
        self.all.get(&stream_id).map_or(0, |reset| reset.left)
    }

    /// The peer knows that the stream is gone.
    pub(super) fn confirm(&mut self, stream_id: StreamId) {
        if self.all.remove(&stream_id).is_some_and(|reset| reset.sent_at.is_none()) {
            self.due.retain(|due| *due != stream_id);
        }
    }

    /// The next one to send.
    pub(super) fn next(&mut self, now: Instant) -> Option<StreamReset> {
        let stream_id = self.due.pop_front()?;
        let reset = self.all.get_mut(&stream_id)?;
        reset.sent_at = Some(now);
        Some(StreamReset { stream_id, reason: reset.reason })
    }

    /// Has those sent again that the peer had time to confirm.
    pub(super) fn repeat(&mut self, now: Instant, timeout: Duration) {
        let is_late = |reset: &Unconfirmed| reset.repeat_at(timeout).is_some_and(|at| at <= now);
        for (stream_id, reset) in self.all.iter_mut().filter(|(_, r)| is_late(r)).take(MAX_REPEATED)
        {
            reset.sent_at = None;
            reset.repetitions += 1;
            self.due.push_back(*stream_id);
        }
    }

    /// When the first is to be sent again.
    pub(super) fn next_repeat(&self, timeout: Duration) -> Option<Instant> {
        self.all.values().filter_map(|reset| reset.repeat_at(timeout)).min()
    }

    /// Asserts that each reset that waits is in line once.
    pub(super) fn check_invariants(&self) {
        let waiting = self.all.values().filter(|reset| reset.sent_at.is_none()).count();
        assert_eq!(waiting, self.due.len());
        assert!(self.due.iter().all(|id| self.all.contains_key(id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_is_repeated_ever_more_rarely_until_it_is_confirmed() {
        const TIMEOUT: Duration = Duration::from_secs(1);
        let mut resets = Resets::default();
        let mut now = Instant::ZERO;
        for id in 0..1_000 {
            resets.add(StreamId(16 + 2 * id), ResetReason::Closed, 0);
        }
        resets.confirm(StreamId(18));
        let mut sent = 0;
        for _ in 0..1_000 {
            let all: Vec<_> = core::iter::from_fn(|| resets.next(now)).collect();
            assert!(all.len() <= if now == Instant::ZERO { 999 } else { MAX_REPEATED });
            sent += all.iter().filter(|reset| reset.stream_id == StreamId(16)).count();
            resets.check_invariants();
            now += TIMEOUT;
            resets.repeat(now, TIMEOUT);
        }
        assert_eq!((resets.len(), sent), (999, 9 + (1_000 - 256) / 256));
        for id in 0..1_000 {
            resets.confirm(StreamId(16 + 2 * id));
        }
        resets.check_invariants();
        assert_eq!((resets.len(), resets.next(now), resets.next_repeat(TIMEOUT)), (0, None, None));
    }

    #[test]
    fn what_was_left_on_a_stream_is_known_until_its_reset_is_confirmed() {
        let mut resets = Resets::default();
        let id = StreamId(16);
        resets.add(id, ResetReason::GaveUp, 7);
        assert_eq!(
            (resets.unacknowledged_bytes(id), resets.unacknowledged_bytes(StreamId(18))),
            (7, 0)
        );
        resets.confirm(id);
        assert_eq!(resets.unacknowledged_bytes(id), 0);
    }
}
