//! The endpoint's table of sessions, and the queue of sessions that are ready to be polled.
//!
//! [`SessionTable::check_invariants`] asserts these invariants:
//!
//! - An id names one session, and a slot is either used or free.
//! - A session is queued at most once, and exactly if it is marked as queued.
//! - A closed session stays queued until it has been polled.

use core::net::SocketAddr;
use core::ops::Range;
use std::collections::{BTreeSet, VecDeque};

use net_crypto::MeshSecret;
use net_session::{Phase, Session};
use net_types::limits::MAX_SESSIONS;
use net_types::{IdMap, Instant, NodeId, SessionId, SubnetPath};

use crate::relay::RelayPace;

/// One session and the endpoint's bookkeeping for it.
pub(crate) struct Slot {
    pub(crate) session: Session,
    pub(crate) peer: NodeId,
    pub(crate) is_initiator: bool,
    /// Orders sessions by when this side answered the Init or got the Response.
    pub(crate) age: u64,
    /// The peer's clock when this endpoint was made, in Unix microseconds, as the handshake told.
    pub(crate) clock_us: u64,
    /// Where the peer is in the tree of subnets.
    pub(crate) subnet: SubnetPath,
    /// When it was last reported that the peer uses another one, which this node does not have.
    pub(crate) displaced_at: Option<Instant>,
    /// When something last needed the session without sending, such as a call that waits for its reply.
    pub(crate) needed_at: Instant,
    /// What was passed on for the peer.
    pub(crate) relayed: RelayPace,
    /// Where the peer is known as a neighbour.
    pub(crate) neighbour_at: Option<SocketAddr>,
    /// What it counts in the node's memory.
    held_bytes: usize,
    /// Events that it reported since the round with this number began.
    events: (u64, usize),
    /// Whether it is in line to be polled.
    is_ready: bool,
    /// Ephemeral key of the Init that it answers, until the peer proved its keys.
    pub(crate) ephemeral: Option<[u8; 32]>,
    /// The mesh secret of its handshake.
    pub(crate) secret: MeshSecret,
    /// Whether that is the guest key.
    pub(crate) is_guest: bool,
}

impl Slot {
    /// Events that it reported in this round.
    pub(crate) fn events(&self, round: u64) -> usize {
        if self.events.0 == round { self.events.1 } else { 0 }
    }

    pub(crate) fn count_event(&mut self, round: u64) {
        self.events = (round, self.events(round) + 1);
    }
}

/// All sessions of an endpoint, by slot and by id.
#[derive(Default)]
pub(crate) struct SessionTable {
    slots: Vec<Option<Box<Slot>>>,
    free: Vec<usize>,
    by_id: IdMap<SessionId, usize>,
    /// Sessions to be polled, the next one first.
    ready: VecDeque<usize>,
    /// Sessions so far.
    ages: u64,
    /// Bytes that all of them hold.
    held_bytes: usize,
}

impl SessionTable {
    /// Adds a session; one without the `ephemeral` key of an Init is the initiator's.
    pub(crate) fn insert(
        &mut self,
        session: Session,
        ephemeral: Option<[u8; 32]>,
        secret: MeshSecret,
    ) -> usize {
        self.ages += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.by_id.insert(session.id(), slot);
        let peer = session.peer().node_id();
        let is_initiator = ephemeral.is_none();
        let age = self.ages;
        let held_bytes = 0;
        let events = (0, 0);
        let is_ready = false;
        let relayed = RelayPace::UNUSED;
        let neighbour_at = None;
        let clock_us = 0;
        let entry = Slot {
            session,
            peer,
            is_initiator,
            age,
            clock_us,
            subnet: SubnetPath::default(),
            displaced_at: None,
            needed_at: Instant::ZERO,
            relayed,
            neighbour_at,
            held_bytes,
            events,
            is_ready,
            ephemeral,
            secret,
            is_guest: false,
        };
        self.slots[slot] = Some(Box::new(entry));
        slot
    }

    pub(crate) fn remove(&mut self, slot: usize) -> Option<Slot> {
        let entry = self.slots.get_mut(slot)?.take()?;
        self.by_id.remove(&entry.session.id());
        self.held_bytes -= entry.held_bytes;
        if entry.is_ready {
            self.ready.retain(|s| *s != slot);
        }
        self.free.push(slot);
        Some(*entry)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn find(&self, id: SessionId) -> Option<usize> {
        self.by_id.get(&id).copied()
    }

    pub(crate) fn get(&self, slot: usize) -> Option<&Slot> {
        self.slots.get(slot)?.as_deref()
    }

    pub(crate) fn get_mut(&mut self, slot: usize) -> Option<&mut Slot> {
        self.slots.get_mut(slot)?.as_deref_mut()
    }

    pub(crate) fn by_id(&self, id: SessionId) -> Option<&Slot> {
        self.get(self.find(id)?)
    }

    /// All slots, the free ones included.
    pub(crate) fn slots(&self) -> Range<usize> {
        0..self.slots.len()
    }

    /// All sessions with their slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &Slot)> {
        self.slots.iter().enumerate().filter_map(|(slot, entry)| Some((slot, entry.as_deref()?)))
    }

    /// A session that is about to change; it is put in line to be polled.
    #[inline]
    pub(crate) fn touch(&mut self, slot: usize) -> Option<&mut Session> {
        let entry = self.slots.get_mut(slot)?.as_mut()?;
        if !entry.is_ready {
            entry.is_ready = true;
            self.ready.push_back(slot);
        }
        Some(&mut entry.session)
    }

    /// Counts what a session holds now; returns what all of them do.
    #[inline]
    pub(crate) fn recount(&mut self, slot: usize) -> usize {
        if let Some(entry) = self.slots.get_mut(slot).and_then(Option::as_mut) {
            let now_held = entry.session.memory().total();
            self.held_bytes = self.held_bytes - entry.held_bytes + now_held;
            entry.held_bytes = now_held;
        }
        self.held_bytes
    }

    /// The session that holds the most: of those whose peers are not known, if they hold half of everything.
    pub(crate) fn largest(&self, is_known: impl Fn(NodeId) -> bool) -> Option<usize> {
        let is_other = |(_, entry): &(usize, &Slot)| !is_known(entry.peer);
        let of_others: usize = self.iter().filter(is_other).map(|(_, e)| e.held_bytes).sum();
        let is_theirs = 2 * of_others >= self.held_bytes;
        let sessions = self.iter().filter(|entry| !is_theirs || is_other(entry));
        sessions.max_by_key(|(_, entry)| entry.held_bytes).map(|(slot, _)| slot)
    }

    /// The session that is polled next.
    pub(crate) fn next_ready(&self) -> Option<usize> {
        self.ready.front().copied()
    }

    /// The next session goes to the end of the line.
    pub(crate) fn rotate_ready(&mut self) {
        self.ready.rotate_left(1);
    }

    /// The next session leaves the line.
    pub(crate) fn pop_ready(&mut self) {
        if let Some(slot) = self.ready.pop_front()
            && let Some(entry) = self.get_mut(slot)
        {
            entry.is_ready = false;
        }
    }

    /// Whether the session is in line to be polled.
    pub(crate) fn is_ready(&self, slot: usize) -> bool {
        self.get(slot).is_some_and(|entry| entry.is_ready)
    }

    /// Asserts the module's invariants.
    pub(crate) fn check_invariants(&self) {
        assert!(self.len() <= MAX_SESSIONS);
        assert_eq!(self.by_id.len() + self.free.len(), self.slots.len());
        assert!(self.free.iter().all(|slot| self.slots[*slot].is_none()), "a used slot is free");
        let mut marked = BTreeSet::new();
        assert_eq!(self.held_bytes, self.iter().map(|(_, entry)| entry.held_bytes).sum::<usize>());
        for (slot, entry) in self.iter() {
            let id = entry.session.id();
            let phase = entry.session.phase();
            assert_eq!(self.by_id.get(&id), Some(&slot), "{id} is not found");
            assert_eq!(entry.session.peer().node_id(), entry.peer);
            assert!(phase != Phase::Closed || entry.is_ready, "{id} is closed and kept");
            assert!(entry.age <= self.ages);
            assert_eq!(entry.held_bytes, entry.session.memory().total(), "{id} is not counted");
            if entry.is_ready {
                marked.insert(slot);
            }
        }
        assert_eq!(self.ready.len(), marked.len(), "{:?} are in line", self.ready);
        assert!(self.ready.iter().all(|slot| marked.remove(slot)), "{:?} are in line", self.ready);
    }
}
