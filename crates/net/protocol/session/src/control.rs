//! The queues of outgoing control frames, and of the final windows of ended streams.
//!
//! Invariants:
//! - Both queues are bounded.
//! - An item that is dropped from a full queue comes again: a frame when its cause repeats, and a final window
//!   with the peer's next packet on that stream.

use std::collections::VecDeque;

use net_types::StreamId;
use net_wire::{
    CloseReason, Heartbeat, Kind, MtuProbe, Nack, StreamReset, StreamWindow, Subprotocol,
};

use crate::{Counters, DropReason, Path};

/// Maximum number of control frames that may wait.
const MAX_FRAMES: usize = 256;
/// Maximum number of final windows that may wait.
const MAX_FINAL_WINDOWS: usize = 1_024;

/// Asks the peer for the window of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowProbe {
    pub(crate) stream_id: StreamId,
    /// The stream's; the peer drops packets of another.
    pub(crate) subprotocol: Subprotocol,
    pub(crate) sequence: u64,
}

/// A session message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    /// The windows that the peer is owed.
    Acks,
    Nack(Nack),
    Reset(StreamReset),
    /// An acknowledged sequence without data, which the peer answers with its window.
    WindowProbe(WindowProbe),
    /// Part of a packet that is larger than the path takes.
    Piece {
        stream_id: StreamId,
        sequence: u64,
        offset: usize,
    },
    Heartbeat(Heartbeat),
    /// A probe, padded so that its packet has this many bytes at least, or the answer to one.
    MtuProbe {
        probe: MtuProbe,
        packet_bytes: usize,
    },
    /// A challenge, padded so that its packet has this many bytes at least.
    PathChallenge {
        to: Path,
        bytes: [u8; 8],
        packet_bytes: usize,
    },
    /// The answer to one, as long as it was.
    PathResponse {
        to: Path,
        bytes: [u8; 8],
        packet_bytes: usize,
    },
    Close(CloseReason),
}

impl Control {
    /// A probe of whether the path carries a packet of so many bytes or, if that is 0, of whether the
    /// peer answers.
    pub(crate) fn probe(id: u32, packet_bytes: usize) -> Self {
        let probe = MtuProbe { id, is_answer: false, size: packet_bytes as u16 };
        Self::MtuProbe { probe, packet_bytes }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Acks | Self::Nack(_) | Self::Reset(_) => Kind::Data,
            Self::WindowProbe(_) | Self::Piece { .. } => Kind::Data,
            Self::Heartbeat(_) => Kind::Heartbeat,
            Self::MtuProbe { .. } => Kind::MtuProbe,
            Self::PathChallenge { .. } => Kind::PathChallenge,
            Self::PathResponse { .. } => Kind::PathResponse,
            Self::Close(_) => Kind::SessionClose,
        }
    }

    /// The subprotocol of a control frame about streams.
    pub(crate) fn subprotocol(&self) -> Option<Subprotocol> {
        match self {
            Self::Acks => Some(Subprotocol::STREAM_WINDOW),
            Self::Nack(_) => Some(Subprotocol::STREAM_NACK),
            Self::Reset(_) => Some(Subprotocol::STREAM_RESET),
            // Written with the stream that they are about.
            Self::Piece { .. } | Self::WindowProbe(_) => None,
            Self::Heartbeat(_)
            | Self::MtuProbe { .. }
            | Self::PathChallenge { .. }
            | Self::PathResponse { .. }
            | Self::Close(_) => None,
        }
    }
}

/// The queues of a session's control frames.
#[derive(Debug, Default)]
pub(crate) struct ControlQueue {
    frames: VecDeque<Control>,
    final_windows: VecDeque<StreamWindow>,
}

impl ControlQueue {
    /// Asserts that the queues are within their bounds.
    pub(crate) fn check_invariants(&self) {
        assert!(self.frames.len() <= MAX_FRAMES);
        assert!(self.final_windows.len() <= MAX_FINAL_WINDOWS);
    }

    /// Queues a frame; one that does not fit is dropped and counted.
    pub(crate) fn push(&mut self, counters: &mut Counters, frame: Control) {
        if self.frames.len() >= MAX_FRAMES {
            return counters.dropped(DropReason::ControlQueue);
        }
        self.frames.push_back(frame);
    }

    pub(crate) fn pop(&mut self) -> Option<Control> {
        self.frames.pop_front()
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The peer is to hear the last state of a stream that has ended.
    pub(crate) fn push_final_window(&mut self, window: StreamWindow) {
        if self.final_windows.len() < MAX_FINAL_WINDOWS {
            self.final_windows.push_back(window);
        }
    }

    pub(crate) fn has_final_windows(&self) -> bool {
        !self.final_windows.is_empty()
    }

    /// Moves up to `limit` final windows into `out`.
    pub(crate) fn take_final_windows(&mut self, limit: usize, out: &mut Vec<StreamWindow>) {
        out.extend(self.final_windows.drain(..self.final_windows.len().min(limit)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_finds_no_space_is_dropped_and_counted() {
        let mut queue = ControlQueue::default();
        let mut counters = Counters::default();
        for id in 0..=MAX_FRAMES as u32 {
            queue.push(&mut counters, Control::probe(id, 0));
        }
        assert_eq!(counters.drops(DropReason::ControlQueue), 1);
        for _ in 0..2 * MAX_FINAL_WINDOWS {
            let window = StreamWindow::ack(StreamId(16), 1);
            queue.push_final_window(window);
        }
        queue.check_invariants();
        let mut out = Vec::new();
        queue.take_final_windows(40, &mut out);
        queue.take_final_windows(MAX_FINAL_WINDOWS, &mut out);
        assert_eq!((out.len(), queue.has_final_windows()), (MAX_FINAL_WINDOWS, false));
    }
}
