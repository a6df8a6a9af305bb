//! The state of a streaming call at each end, with flow control.
//!
//! A call has one [`End`] at the caller and one at the server. They differ only in which side sends first. Each
//! end has a sending half, which needs credit from the other end, and a receiving half, which grants credit as
//! its reader consumes chunks. Credit counts chunks; the window of the call's stream bounds their bytes.
//!
//! Invariants:
//! - Chunks are delivered in order and without gaps.
//! - The peer's credit, the unread chunks and the pending grant add up to one window.
//! - The receiving half ends once, after all earlier chunks.

use core::ops::Bound;
use core::task::Waker;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use net_types::{Instant, SessionId, StreamId};
use net_wire::Class;
use net_wire::rpc::Side;

use crate::{Chunks, RpcError, Shape};

/// Names an end of a call, as long as its owner has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EndId {
    pub(crate) session: SessionId,
    pub(crate) stream: StreamId,
    pub(crate) side: Side,
}

impl EndId {
    /// The other end of a call of this node to itself.
    pub(crate) fn other(self) -> Self {
        let side = match self.side {
            Side::Caller => Side::Server,
            Side::Server => Side::Caller,
        };
        Self { side, ..self }
    }
}

/// The peer sent what its call does not take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Broken;

/// Chunks on their way to the peer.
#[derive(Debug)]
pub(crate) struct Sending {
    /// Chunks that were sent.
    pub(crate) sent: u64,
    /// Chunks that the peer takes in all.
    allowed: u64,
    /// Whether the last frame was sent.
    pub(crate) is_over: bool,
}

impl Sending {
    pub(crate) fn new(window: u32) -> Self {
        Self { sent: 0, allowed: window.into(), is_over: false }
    }

    /// Chunks that may be sent.
    pub(crate) fn credit(&self) -> u64 {
        self.allowed - self.sent
    }

    pub(crate) fn grant(&mut self, chunks: u32) {
        self.allowed = self.allowed.saturating_add(chunks.into());
    }

    /// Credit that this half has and that `to` will tell it of: the window, if nothing is under way or unread.
    #[cfg(test)]
    pub(crate) fn send_window(&self, to: &Receiving) -> u64 {
        let untold = to.taken + u64::from(to.window) - to.granted;
        assert!(untold < u64::from(to.window.div_ceil(2)), "{untold} of {}", to.window);
        self.allowed - self.sent + untold
    }
}

/// Chunks that came from the peer.
#[derive(Debug)]
pub(crate) struct Receiving {
    /// Those that are not taken, as they came, with the credit of their stream.
    chunks: VecDeque<(Chunks, u32)>,
    bytes: usize,
    received: u64,
    taken: u64,
    /// Chunks that the peer may send in all.
    granted: u64,
    window: u32,
    /// How it ended.
    end: Option<Result<(), RpcError>>,
    /// Whether the reader was told.
    is_told: bool,
    /// Whether what comes is of no use.
    pub(crate) is_unread: bool,
}

impl Receiving {
    pub(crate) fn new(window: u32) -> Self {
        Self {
            chunks: VecDeque::new(),
            bytes: 0,
            received: 0,
            taken: 0,
            granted: window.into(),
            window,
            end: None,
            is_told: false,
            is_unread: false,
        }
    }

    /// Bytes that are not taken.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Chunks came.
    pub(crate) fn push(
        &mut self,
        sequence: u64,
        chunks: Chunks,
        credit: u32,
    ) -> Result<(), Broken> {
        let received = self.received + u64::from(chunks.count());
        if sequence != self.received || received > self.granted || self.end.is_some() {
            return Err(Broken);
        }
        self.received = received;
        self.add(chunks, credit);
        Ok(())
    }

    fn add(&mut self, chunks: Chunks, credit: u32) {
        self.bytes += chunks.bytes();
        self.chunks.push_back((chunks, credit));
    }

    /// The peer's last frame came, behind this many chunks.
    pub(crate) fn finish(&mut self, chunks: u64) -> Result<(), Broken> {
        if chunks != self.received || self.end.is_some() {
            return Err(Broken);
        }
        self.end = Some(Ok(()));
        Ok(())
    }

    /// The whole response came, or why there is none. Nothing changes after the end.
    pub(crate) fn complete(&mut self, result: Result<Bytes, RpcError>) {
        if self.end.is_some() {
            return;
        }
        self.end = Some(result.map(|body| self.add(Chunks::one(body), 0)));
    }

    pub(crate) fn end(&self) -> Option<&Result<(), RpcError>> {
        self.end.as_ref()
    }

    /// The next chunks that came together, and the credit of their stream.
    pub(crate) fn take(&mut self) -> Option<(Chunks, u32)> {
        let (chunks, credit) = self.chunks.pop_front()?;
        self.bytes -= chunks.bytes();
        // The body of a whole response is no chunk.
        self.taken = self.received.min(self.taken + u64::from(chunks.count()));
        Some((chunks, credit))
    }

    /// The end, once everything before it was taken: an error once, then nothing.
    pub(crate) fn take_end(&mut self) -> Option<Option<RpcError>> {
        let end = self.end.as_ref()?;
        let is_told = core::mem::replace(&mut self.is_told, true);
        Some(end.as_ref().err().filter(|_| !is_told).cloned())
    }

    /// Credit that the peer is to be told of, once half a window of it came together.
    pub(crate) fn take_grant(&mut self) -> Option<u32> {
        let left = (self.granted - self.taken) as u32;
        if self.end.is_some() || left > self.window / 2 {
            return None;
        }
        self.granted = self.taken + u64::from(self.window);
        Some(self.window - left)
    }
}

/// One end of a call.
#[derive(Debug)]
pub(crate) struct End {
    pub(crate) shape: Shape,
    pub(crate) class: Class,
    pub(crate) sending: Sending,
    pub(crate) receiving: Receiving,
    /// What waits to send, and to receive.
    pub(crate) sender: Option<Waker>,
    pub(crate) receiver: Option<Waker>,
    pub(crate) deadline: Option<Instant>,
}

impl End {
    /// The caller's end, which takes `window` chunks, or the server's, whose caller does.
    pub(crate) fn new(shape: Shape, class: Class, sending: u32, receiving: u32) -> Self {
        Self {
            shape,
            class,
            sending: Sending::new(sending),
            receiving: Receiving::new(receiving),
            sender: None,
            receiver: None,
            deadline: None,
        }
    }

    /// Has its owner look at it again.
    pub(crate) fn wake(&mut self) {
        let wakers = [self.sender.take(), self.receiver.take()];
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

/// The ends that a node has of calls with chunks.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    open: BTreeMap<EndId, End>,
    deadlines: BTreeSet<(Instant, EndId)>,
    /// Streams that peers opened and on which nothing came: the first frame begins a call, no other does.
    fresh: BTreeSet<(SessionId, StreamId)>,
}

impl Ends {
    pub(crate) fn insert(&mut self, id: EndId, end: End) {
        self.deadlines.extend(end.deadline.map(|at| (at, id)));
        self.open.insert(id, end);
    }

    pub(crate) fn get_mut(&mut self, id: EndId) -> Option<&mut End> {
        self.open.get_mut(&id)
    }

    /// Takes an end out; what waits for it is to look again.
    pub(crate) fn remove(&mut self, id: EndId) -> Option<End> {
        self.end_deadline(id);
        let mut end = self.open.remove(&id)?;
        end.wake();
        Some(end)
    }

    /// The call is over, and has no deadline any more.
    pub(crate) fn end_deadline(&mut self, id: EndId) {
        if let Some(at) = self.open.get_mut(&id).and_then(|end| end.deadline.take()) {
            self.deadlines.remove(&(at, id));
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// The next call whose deadline has passed.
    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<EndId> {
        let (_, id) = *self.deadlines.first().filter(|(at, _)| *at <= now)?;
        self.end_deadline(id);
        Some(id)
    }

    /// A peer opened a stream.
    pub(crate) fn expect(&mut self, session: SessionId, stream: StreamId) {
        self.fresh.insert((session, stream));
    }

    /// Whether a frame is the first on a stream of the peer's; or the stream has ended.
    pub(crate) fn take_fresh(&mut self, session: SessionId, stream: StreamId) -> bool {
        self.fresh.remove(&(session, stream))
    }

    /// The ends on a session.
    pub(crate) fn of_session(&self, session: SessionId) -> impl Iterator<Item = EndId> {
        let from = EndId { session, stream: StreamId(0), side: Side::Caller };
        let of_session = self.open.range((Bound::Included(from), Bound::Unbounded));
        of_session.map(|(id, _)| *id).take_while(move |id| id.session == session)
    }

    /// Whether a call on a session is not over.
    pub(crate) fn needs_session(&self, session: SessionId) -> bool {
        let mut ends = self.of_session(session).filter_map(|id| self.open.get(&id));
        ends.any(|end| end.receiving.end().is_none() || !end.sending.is_over)
    }

    /// Forgets the streams of a session that has ended.
    pub(crate) fn forget_streams(&mut self, session: SessionId) {
        self.fresh.retain(|(of, _)| *of != session);
    }

    /// Calls of one side.
    pub(crate) fn count(&self, side: Side) -> usize {
        self.open.keys().filter(|id| id.side == side).count()
    }

    /// Asserts that credits and deadlines are those of the open ends.
    pub(crate) fn check_invariants(&self) {
        let deadlines = self.open.iter().filter_map(|(id, end)| Some((end.deadline?, *id)));
        assert_eq!(self.deadlines, deadlines.collect());
        for (id, End { sending, receiving: r, .. }) in &self.open {
            assert!(sending.sent <= sending.allowed, "{id:?}");
            assert!(r.taken <= r.received && r.received <= r.granted, "{id:?}");
            assert!(r.granted - r.taken <= r.window.into(), "{id:?}");
            assert_eq!(r.bytes, r.chunks.iter().map(|(chunks, _)| chunks.bytes()).sum::<usize>());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk() -> Chunks {
        Chunks::one(Bytes::new())
    }

    fn take_all(receiving: &mut Receiving) -> usize {
        core::iter::from_fn(|| receiving.take()).count()
    }

    #[test]
    fn credit_returns_in_halves_of_a_window_and_one_chunk_at_a_time_when_that_is_the_window() {
        let mut receiving = Receiving::new(8);
        for sequence in 0..8 {
            assert_eq!(receiving.push(sequence, chunk(), 0), Ok(()));
        }
        assert_eq!(receiving.push(8, chunk(), 0), Err(Broken), "beyond the credit");
        let grants = (0..8).map(|_| {
            receiving.take().unwrap();
            receiving.take_grant()
        });
        assert_eq!(grants.flatten().collect::<Vec<_>>(), [4, 4]);
        let mut one = Receiving::new(1);
        for sequence in 0..3 {
            assert_eq!(one.take_grant(), None);
            assert_eq!(one.push(sequence, chunk(), 0), Ok(()));
            assert_eq!((take_all(&mut one), one.take_grant()), (1, Some(1)));
        }
    }

    #[test]
    fn a_gap_is_an_error_also_at_the_end() {
        let mut receiving = Receiving::new(8);
        assert_eq!(receiving.push(1, chunk(), 0), Err(Broken));
        assert_eq!(receiving.push(0, chunk(), 0), Ok(()));
        assert_eq!(receiving.push(0, chunk(), 0), Err(Broken));
        assert_eq!(receiving.finish(2), Err(Broken));
        assert_eq!(receiving.finish(1), Ok(()));
        assert_eq!(receiving.push(1, chunk(), 0), Err(Broken), "after the end");
        assert_eq!(receiving.finish(1), Err(Broken));
    }

    #[test]
    fn an_error_is_told_once_behind_what_came_before_it() {
        let mut receiving = Receiving::new(8);
        receiving.push(0, Chunks::one(Bytes::from_static(b"x")), 5).unwrap();
        receiving.complete(Err(RpcError::Timeout));
        receiving.complete(Err(RpcError::Transport));
        assert_eq!(receiving.take(), Some((Chunks::one(Bytes::from_static(b"x")), 5)));
        assert_eq!(receiving.take_end(), Some(Some(RpcError::Timeout)));
        assert_eq!(receiving.take_end(), Some(None));
    }

    /// Both ends of one direction, with chunks and grants under way.
    struct Pair {
        sending: Sending,
        receiving: Receiving,
        chunks: VecDeque<u64>,
        grants: Vec<u32>,
    }

    impl Pair {
        fn new(window: u32) -> Self {
            let sending = Sending::new(window);
            let receiving = Receiving::new(window);
            Self { sending, receiving, chunks: VecDeque::new(), grants: Vec::new() }
        }

        fn step(&mut self, choice: u64) {
            match choice % 4 {
                0 if self.sending.credit() > 0 => {
                    self.chunks.push_back(self.sending.sent);
                    self.sending.sent += 1;
                }
                1 => {
                    if let Some(sequence) = self.chunks.pop_front() {
                        self.receiving.push(sequence, chunk(), 0).unwrap();
                    }
                }
                2 if self.receiving.take().is_some() => {
                    self.grants.extend(self.receiving.take_grant());
                }
                // Grants overtake each other.
                _ if !self.grants.is_empty() => {
                    let at = (choice >> 8) as usize % self.grants.len();
                    self.sending.grant(self.grants.swap_remove(at));
                }
                _ => {}
            }
        }
    }

    #[test]
    fn no_credit_is_lost_in_a_million_steps() {
        for window in [1, 2, 3, 8, 1_024] {
            let mut pair = Pair::new(window);
            let mut x = u64::from(window);
            for _ in 0..200_000 {
                x = x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                pair.step(x >> 33);
            }
            assert!(pair.sending.sent > 10_000, "{} chunks", pair.sending.sent);
            // Everything arrives and is read.
            for choice in [1, 2, 3].into_iter().cycle().take(20_000) {
                pair.step(choice);
            }
            assert_eq!(pair.sending.send_window(&pair.receiving), window.into());
        }
    }
}
