//! Remembers ended streams, to answer their late packets.
//!
//! The newest ended streams are answered with their final windows. Of older ones it is known whether they
//! ended by force: a late packet of such a one is answered so, any other is acknowledged as received.
//!
//! Invariants: an id that a side hands out in ascending order never opens again; nothing is acknowledged
//! as received that was not; at most [`MAX_ENDED`] windows are kept.

use std::collections::VecDeque;

use net_types::StreamId;
use net_wire::StreamWindow;

use super::is_dynamic;
use crate::ranges::{Inserted, RangeSet};

/// Maximum number of ended streams whose final windows are kept, 32 bytes each.
pub(super) const MAX_ENDED: usize = 1_024;
/// What an acknowledgement says of a stream that ended by force: everything is over.
pub(crate) const GONE: u64 = u64::MAX;

/// The final window of a stream that ended by force.
pub(crate) fn gone(stream_id: StreamId) -> StreamWindow {
    StreamWindow::ack(stream_id, GONE)
}

/// The streams of a session that have ended.
#[derive(Debug, Default)]
pub(super) struct EndedStreams {
    windows: VecDeque<StreamWindow>,
    /// Ids, halved, of all streams that the peer ever opened: those that are not open have ended.
    /// Peers count up, so this stays one range.
    seen: RangeSet,
    /// Ids, halved, of streams that ended by force: those of the responder and those of the initiator.
    /// Others can be among them once there are too many to tell apart.
    gone: [RangeSet; 2],
}

fn side(id: StreamId) -> usize {
    (id.0 & 1) as usize
}

impl EndedStreams {
    /// Asserts that what is remembered is within its bounds.
    pub(super) fn check_invariants(&self) {
        assert!(self.windows.len() <= MAX_ENDED);
        self.seen.check_invariants();
        self.gone.iter().for_each(RangeSet::check_invariants);
    }

    /// Bytes that it takes to remember them.
    pub(super) fn bytes(&self) -> usize {
        let ranges = self.gone.iter().chain([&self.seen]);
        self.windows.len() * size_of::<StreamWindow>() + ranges.map(RangeSet::bytes).sum::<usize>()
    }

    /// Remembers the id of a stream of the peer's; false if the table is full.
    pub(super) fn see(&mut self, id: StreamId) -> bool {
        !is_dynamic(id) || self.seen.insert(id.0 >> 1) != Inserted::NoSpace
    }

    /// Whether the peer ever opened a stream with this id.
    pub(super) fn has_seen(&self, id: StreamId) -> bool {
        self.seen.contains(id.0 >> 1)
    }

    /// A stream ended with this window.
    pub(super) fn remember(&mut self, window: StreamWindow) {
        if self.windows.len() >= MAX_ENDED {
            self.windows.pop_front();
        }
        self.windows.push_back(window);
        if window.ack_seq == GONE && is_dynamic(window.stream_id) {
            self.gone[side(window.stream_id)].insert_about(window.stream_id.0 >> 1);
        }
    }

    /// What to answer to packet `sequence` of a stream that was open and is no more.
    pub(super) fn window(&self, stream_id: StreamId, sequence: u64) -> Option<StreamWindow> {
        let kept = self.windows.iter().rev().find(|w| w.stream_id == stream_id).copied();
        let old = || {
            if self.gone[side(stream_id)].contains(stream_id.0 >> 1) {
                gone(stream_id)
            } else {
                // It had everything, so this packet too.
                StreamWindow::ack(stream_id, sequence.saturating_add(1))
            }
        };
        kept.or_else(|| is_dynamic(stream_id).then(old))
    }

    #[cfg(test)]
    pub(super) fn is_full(&self) -> bool {
        self.windows.len() == MAX_ENDED
    }
}
