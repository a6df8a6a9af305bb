//! The frames that were sent to a subscriber and are not yet read, as far as the publisher knows.
//!
//! Invariants:
//! - Every unread frame is listed here, or its events are counted if the list was full. The list may also
//!   contain frames that were read.
//! - Only frames of a queue group keep their bytes, for redelivery to the other members.

use core::ops::Range;
use std::collections::VecDeque;

use bytes::Bytes;
use net_types::Instant;
use net_types::limits::DEFAULT_STREAM_WINDOW_BYTES;

use crate::queue::FRAME_OVERHEAD_BYTES;

/// What a session says at least to be unread of a frame, however long it is: half of the smallest window, less
/// one packet.
const MIN_SHOWN_BYTES: usize = DEFAULT_STREAM_WINDOW_BYTES as usize * 3 / 8;

/// A frame that was given to a subscriber.
#[derive(Clone)]
pub(crate) struct UnreadFrame {
    /// The frame, for another member of the group.
    pub(crate) bytes: Bytes,
    /// Its length, even if its bytes are not kept.
    pub(crate) len: usize,
    /// The sequence of its first event.
    pub(crate) first: u64,
    /// Its events.
    pub(crate) count: u64,
    /// When the first of them was published.
    pub(crate) published: Instant,
}

impl UnreadFrame {
    pub(crate) fn events(&self) -> Range<u64> {
        self.first..self.first + self.count
    }

    fn shown_bytes(&self) -> usize {
        self.len.min(MIN_SHOWN_BYTES)
    }
}

/// The frames that a subscriber has received and not read.
#[derive(Default)]
pub(crate) struct UnreadFrames {
    frames: VecDeque<UnreadFrame>,
    /// Sum of what the session shows of them.
    shown_bytes: usize,
    bytes: usize,
    /// Events of older frames, for which there was no space.
    dropped: u64,
}

impl UnreadFrames {
    pub(crate) fn is_empty(&self) -> bool {
        self.frames.is_empty() && self.dropped == 0
    }

    /// What the frames take in memory.
    pub(crate) fn cost(&self) -> usize {
        self.bytes + self.frames.len() * FRAME_OVERHEAD_BYTES
    }

    pub(crate) fn add(&mut self, given: UnreadFrame) {
        self.shown_bytes += given.shown_bytes();
        self.bytes += given.bytes.len();
        self.frames.push_back(given);
    }

    pub(crate) fn pop(&mut self) -> Option<UnreadFrame> {
        let oldest = self.frames.pop_front()?;
        self.shown_bytes -= oldest.shown_bytes();
        self.bytes -= oldest.bytes.len();
        Some(oldest)
    }

    pub(crate) fn front(&self) -> Option<&UnreadFrame> {
        self.frames.front()
    }

    /// The events of the newest frames that make up `bytes`.
    pub(crate) fn newest(&self, bytes: usize) -> impl Iterator<Item = Range<u64>> {
        let taken = self.frames.iter().rev().scan(bytes, |left, given| {
            let is_taken = *left > 0;
            *left = left.saturating_sub(given.len);
            is_taken.then(|| given.events())
        });
        taken.fuse()
    }

    /// Adds those of another member behind these; returns how many events it may lack for which there was no
    /// space.
    pub(crate) fn append(&mut self, mut other: Self) -> u64 {
        self.frames.append(&mut other.frames);
        self.shown_bytes += other.shown_bytes;
        self.bytes += other.bytes;
        other.dropped
    }

    /// Drops the oldest frames above a cost of `limit`.
    pub(crate) fn shrink(&mut self, limit: usize) {
        while self.cost() > limit
            && let Some(oldest) = self.pop()
        {
            self.dropped += oldest.count;
        }
    }

    /// Takes the number of events that [`UnreadFrames::shrink`] dropped.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        core::mem::take(&mut self.dropped)
    }

    /// The subscriber has not read `untaken_bytes`: these are of the newest frames, since it reads in order.
    pub(crate) fn confirm(&mut self, untaken_bytes: usize) {
        if self.shown_bytes >= untaken_bytes {
            self.dropped = 0;
        }
        while let Some(oldest) = self.frames.front()
            && self.shown_bytes - oldest.shown_bytes() >= untaken_bytes
        {
            self.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(len: usize, first: u64, count: u64) -> UnreadFrame {
        UnreadFrame { bytes: vec![0; len].into(), len, first, count, published: Instant::ZERO }
    }

    #[test]
    fn the_newest_frames_are_those_that_were_not_acknowledged() {
        let mut handed = UnreadFrames::default();
        (0..10).for_each(|i| handed.add(given(100, 3 * i, 3)));
        assert_eq!(handed.newest(0).count(), 0);
        assert_eq!(handed.newest(101).collect::<Vec<_>>(), [27..30, 24..27]);
        assert_eq!(handed.newest(usize::MAX).count(), 10);
    }

    #[test]
    fn what_may_be_unread_stays() {
        let mut handed = UnreadFrames::default();
        let given = |len| given(len, 0, 1);
        [100, 1 << 20, 50].into_iter().for_each(|len| handed.add(given(len)));
        handed.confirm(MIN_SHOWN_BYTES + 51);
        assert_eq!(handed.frames.len(), 3);
        handed.confirm(51);
        assert_eq!(handed.frames.len(), 2);
        handed.confirm(50);
        assert_eq!(handed.frames.len(), 1);
        handed.confirm(0);
        assert!(handed.is_empty() && (handed.shown_bytes, handed.bytes) == (0, 0));
    }

    #[test]
    fn what_there_is_no_space_for_is_missing_until_it_was_read() {
        let mut handed = UnreadFrames::default();
        (0..10).for_each(|i| handed.add(given(100, 3 * i, 3)));
        handed.shrink(handed.cost() / 2);
        handed.confirm(501);
        assert_eq!((handed.frames.len(), handed.dropped), (5, 15));
        handed.confirm(500);
        assert_eq!((handed.frames.len(), handed.dropped), (5, 0));
        handed.shrink(0);
        assert!(!handed.is_empty());
        assert_eq!(UnreadFrames::default().append(handed), 15);
    }
}
