//! Chooses the stream that sends next.
//!
//! Priority classes are served by urgency, and each yields to the next class after a run of packets. Streams
//! within a class are served by deficit round robin (Shreedhar and Varghese).
//!
//! Invariants:
//! - A stream is in the queue of its class at most once.
//! - A stream waits outside the queue while the peer has no buffer space for its next message.
//! - A waiting class gets a packet after [`CLASS_RUN`] packets of the class above it.

use std::collections::VecDeque;

use net_wire::Class;

use super::{Stream, Streams, is};
use crate::limits::MAX_REASSEMBLY_BYTES;

/// Bytes of the round-robin quantum per unit of weight.
const QUANTUM_PER_WEIGHT: i64 = 512;
/// Packets of a class in a row before a lower class that waits gets one.
pub(super) const CLASS_RUN: u32 = 16;

/// The lines of all classes.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    ready: [VecDeque<usize>; 3],
    /// Streams whose next message waits until the peer has buffer space for it.
    waiting: VecDeque<usize>,
    /// Packets in a row of each class, most urgent first.
    runs: [u32; 3],
}

impl Schedule {
    /// Takes a stream that ended out of line.
    pub(super) fn remove(&mut self, slot: usize, stream: &Stream) {
        if stream.is_ready {
            self.ready[stream.send.config.class as usize].retain(|s| *s != slot);
        }
        if stream.is_waiting {
            self.waiting.retain(|s| *s != slot);
        }
    }

    /// Asserts that as many streams are in line and wait as are marked so, all of them marked.
    pub(super) fn check_invariants(&self, slots: &[Option<Stream>], ready: usize, waiting: usize) {
        assert_eq!(self.ready.iter().map(VecDeque::len).sum::<usize>(), ready);
        assert_eq!(self.waiting.len(), waiting);
        assert!(self.in_line().all(|slot| is(slots, slot, |s| s.is_ready)), "{:?}", self.ready);
        assert!(
            self.waiting.iter().all(|slot| is(slots, *slot, |s| s.is_waiting)),
            "{:?}",
            self.waiting
        );
        assert!(self.runs.iter().all(|run| *run <= CLASS_RUN), "{:?}", self.runs);
    }

    /// Streams in line, most urgent class first.
    pub(super) fn in_line(&self) -> impl Iterator<Item = usize> {
        Class::BY_URGENCY.iter().flat_map(|c| &self.ready[*c as usize]).copied()
    }
}

impl Streams {
    /// Counts what the stream holds after something changed its sending half, and puts it in line
    /// if it can send.
    #[inline]
    pub(super) fn settle(&mut self, slot: usize) {
        self.line_up(slot);
        if self.recount(slot) {
            self.wake_waiting();
        }
    }

    /// Schedules the streams that wait for buffer space at the peer, as far as their messages fit.
    pub(super) fn wake_waiting(&mut self) {
        let mut begun_bytes = self.sums.begun_bytes;
        while let Some(&slot) = self.schedule.waiting.front() {
            let Some(stream) = self.get_mut(slot) else { return };
            begun_bytes += stream.send.next_charge();
            if begun_bytes > MAX_REASSEMBLY_BYTES {
                return;
            }
            stream.is_waiting = false;
            self.schedule.waiting.pop_front();
            self.line_up(slot);
        }
    }

    #[inline]
    fn line_up(&mut self, slot: usize) {
        let Some(stream) = self.slots.get_mut(slot).and_then(Option::as_mut) else { return };
        if !stream.is_ready && stream.send.is_sendable() {
            stream.is_ready = true;
            self.schedule.ready[stream.send.config.class as usize].push_back(slot);
        }
    }

    /// Whether a stream is in line.
    pub(crate) fn has_line(&self) -> bool {
        self.schedule.ready.iter().any(|line| !line.is_empty())
    }

    /// The stream that sends next.
    pub(super) fn next_ready(&mut self) -> Option<usize> {
        if !self.has_line() {
            self.schedule.runs = [0; 3];
            return None;
        }
        self.next_from(0)
    }

    fn next_from(&mut self, level: usize) -> Option<usize> {
        let class = *Class::BY_URGENCY.get(level)?;
        if self.schedule.runs[level] >= CLASS_RUN {
            self.schedule.runs[level] = 0;
            if let Some(slot) = self.next_from(level + 1) {
                return Some(slot);
            }
        }
        if let Some(slot) = self.next_of(class) {
            self.schedule.runs[level] += 1;
            return Some(slot);
        }
        self.schedule.runs[level] = 0;
        self.next_from(level + 1)
    }

    /// A stream in line whose oldest packet was lost.
    pub(super) fn next_stalled(&self) -> Option<usize> {
        if self.sums.stalled == 0 {
            return None;
        }
        self.schedule.in_line().find(|slot| self.get(*slot).is_some_and(|s| s.send.is_head_lost()))
    }

    fn next_of(&mut self, class: Class) -> Option<usize> {
        let queue = &mut self.schedule.ready[class as usize];
        while let Some(&slot) = queue.front() {
            let stream = self.slots.get_mut(slot).and_then(Option::as_mut)?;
            let charge = stream.send.next_charge();
            let must_wait = charge > 0 && self.sums.begun_bytes + charge > MAX_REASSEMBLY_BYTES;
            if must_wait && !stream.is_waiting {
                stream.is_waiting = true;
                self.schedule.waiting.push_back(slot);
            }
            if must_wait || !stream.send.is_sendable() {
                stream.is_ready = false;
                // A debt stays: leaving the line does not make the last packet free.
                stream.deficit = stream.deficit.min(0);
                queue.pop_front();
                continue;
            }
            if stream.deficit > 0 {
                return Some(slot);
            }
            stream.deficit += i64::from(stream.send.config.weight) * QUANTUM_PER_WEIGHT;
            queue.rotate_left(1);
        }
        None
    }
}
