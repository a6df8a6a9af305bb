//! The lifecycle of sessions: chooses the active session for each peer, and retires the others.
//!
//! Invariants:
//! - A peer has at most one active session: that of the newest handshake, unless the peer says that it uses
//!   another.
//! - A replaced session drains.
//! - A modified session is queued for polling.
//! - The events of a session are forwarded in order.

use core::time::Duration;

use net_crypto::{EPHEMERAL_BYTES, MeshSecret};
use net_session::limits::MISSED_HEARTBEATS;
use net_session::{CloseCause, CloseReason, Context, Event as SessionEvent, Phase, Session};
use net_types::{Instant, NodeId};

use crate::limits::MAX_DRAINING_PER_PEER;
use crate::peers::Peer;
use crate::timers::Timer;
use crate::{Endpoint, Event, PeerEvent};

/// Time after which it is reported again that a peer uses another session with this node's key. Each that is
/// silent ends before.
const DISPLACED_AGAIN: Duration = Duration::from_secs(120);

impl Endpoint {
    /// Runs `call` on a session, forwards its events and puts it in line to be polled.
    pub(crate) fn with_session<T>(
        &mut self,
        now: Instant,
        slot: usize,
        call: impl FnOnce(&mut Session, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let session = self.sessions.touch(slot)?;
        let rng = &mut self.rng;
        let counters = &mut self.counters;
        let mut ctx = Context { now, rng, counters, events: &mut self.scratch };
        let out = call(session, &mut ctx);
        // Its timer is armed once it has nothing more to send: every input is followed by a poll.
        if !self.scratch.is_empty() {
            self.forward_events(now, slot);
        }
        if self.sessions.recount(slot) > self.config.max_memory_bytes {
            self.free_memory(now);
        }
        Some(out)
    }

    /// Closes the session that holds the most. Those with peers of the address book stay as long as others
    /// hold half of the memory: anyone with the mesh secret can have any number of the others.
    fn free_memory(&mut self, now: Instant) {
        let peers = &self.peers;
        let is_known = |peer| peers.get(&peer).is_some_and(|p: &Peer| p.addr.is_some());
        if let Some(largest) = self.sessions.largest(is_known) {
            self.with_session(now, largest, |s, ctx| s.close(ctx, CloseReason::Overloaded));
        }
    }

    /// Forwards the events of a session.
    pub(crate) fn forward_events(&mut self, now: Instant, slot: usize) {
        // Taken out, since handling an event may call other sessions, which report their own.
        let mut events = core::mem::take(&mut self.scratch);
        for event in events.drain(..) {
            let Some(entry) = self.sessions.get_mut(slot) else { continue };
            let peer = entry.peer;
            let session = entry.session.id();
            entry.count_event(self.event_round);
            match event {
                SessionEvent::Confirmed => self.confirm(now, slot),
                SessionEvent::Closed { cause } => self.on_closed(now, slot, cause),
                event => self.events.push_back(Event::Session { peer, session, event }),
            }
        }
        self.scratch = events;
    }

    /// Adds a session, which is not yet in use for its peer. One that answers an Init has its
    /// `ephemeral` key.
    pub(crate) fn insert(
        &mut self,
        now: Instant,
        session: Session,
        ephemeral: Option<[u8; EPHEMERAL_BYTES]>,
        secret: MeshSecret,
    ) -> usize {
        let next_timeout = session.next_timeout().unwrap_or(now);
        let slot = self.sessions.insert(session, ephemeral, secret);
        self.timers.arm(Timer::Session(slot), next_timeout);
        slot
    }

    /// The peer proved its keys for a session that this side answered. The newest handshake decides
    /// which session is in use, in whatever order the proofs come.
    fn confirm(&mut self, now: Instant, slot: usize) {
        let Some(entry) = self.sessions.get(slot) else { return };
        let peer = entry.peer;
        let entity = entry.session.peer();
        let live = self.live_slot(peer);
        if live.is_some_and(|l| l.session.peer() != entity) {
            // Another identity took the address meanwhile, and keeps it.
            self.with_session(now, slot, |s, ctx| s.close(ctx, CloseReason::Overloaded));
        } else if live.is_none_or(|l| l.age < entry.age) {
            self.promote(now, slot);
        } else {
            self.announce(slot);
            self.drain(now, slot, peer);
        }
    }

    /// A heartbeat came, which may say that the peer uses another session.
    ///
    /// When dials cross, "newest" may differ at both ends. The smaller identity then follows the
    /// larger one, which says by its heartbeats what it no longer uses.
    pub(crate) fn follow_peer(&mut self, now: Instant, slot: usize) {
        let Some(entry) = self.sessions.get(slot) else { return };
        let peer = entry.peer;
        let entity = entry.session.peer();
        if !entry.session.is_peer_draining() {
            return;
        }
        let is_alone =
            |p: &Peer| p.live == Some(slot) && p.dial.is_none() && p.sessions().count() == 1;
        let is_told = entry.displaced_at.is_some_and(|at| now.since(at) < DISPLACED_AGAIN);
        if !is_told && !entry.is_guest && self.peers.get(&peer).is_some_and(is_alone) {
            self.sessions.get_mut(slot).into_iter().for_each(|e| e.displaced_at = Some(now));
            self.events.push_back(Event::Peer(PeerEvent::Displaced { peer }));
        }
        if self.entity >= entity {
            return;
        }
        if self.peers.get(&peer).is_some_and(|p| p.live == Some(slot))
            && self.resume_other(now, peer)
        {
            self.drain(now, slot, peer);
        }
    }

    /// Makes the newest draining session that the peer still uses the one in use again.
    fn resume_other(&mut self, now: Instant, peer_id: NodeId) -> bool {
        let Some(peer) = self.peers.get_mut(&peer_id) else { return false };
        let sessions = &self.sessions;
        let is_used = |slot: &usize| {
            let session = sessions.get(*slot).map(|s| &s.session);
            session.is_some_and(|s| s.phase() != Phase::Closed && !s.is_peer_draining())
        };
        let Some(other) = peer.draining.iter().copied().rev().find(is_used) else { return false };
        peer.draining.retain(|s| *s != other);
        peer.live = Some(other);
        self.with_session(now, other, |session, _| session.resume());
        true
    }

    /// Makes a session the one in use for its peer; an older one may finish what is under way.
    pub(crate) fn promote(&mut self, now: Instant, slot: usize) {
        let Some(peer_id) = self.announce(slot) else { return };
        let peer = self.peers.entry(peer_id).or_default();
        peer.is_offline = false;
        let old = peer.live.replace(slot);
        if let Some(dial) = peer.dial.take() {
            self.handshakes.dials.remove(&dial.init.handshake_id);
            self.timers.disarm(Timer::Dial(peer_id));
        }
        if let Some(old) = old {
            self.drain(now, old, peer_id);
        }
        if let Some(entity) = self.live_entity(peer_id) {
            self.dial_through(now, entity);
        }
    }

    /// Reports that a session is up. Its Init is never answered again.
    fn announce(&mut self, slot: usize) -> Option<NodeId> {
        let entry = self.sessions.get_mut(slot)?;
        let peer = entry.peer;
        let is_initiator = entry.is_initiator;
        let entity = entry.session.peer();
        let session = entry.session.id();
        if let Some(ephemeral) = entry.ephemeral.take() {
            self.handshakes.answered.finished(&ephemeral);
        }
        self.forget_provisional(peer, slot);
        self.counters.handshakes_ok += 1;
        self.events.push_back(Event::Connected { peer, entity, session, is_initiator });
        Some(peer)
    }

    /// Takes a session off the list of those that wait for proof; false if it was not on it.
    fn forget_provisional(&mut self, peer: NodeId, slot: usize) -> bool {
        let Some(peer) = self.peers.get_mut(&peer) else { return false };
        let before = peer.provisional.len();
        peer.provisional.retain(|p| p.slot != slot);
        let is_forgotten = peer.provisional.len() < before;
        self.provisional_sessions -= usize::from(is_forgotten);
        is_forgotten
    }

    fn drain(&mut self, now: Instant, slot: usize, peer: NodeId) {
        let path = self.live_slot(peer).map(|live| live.session.path());
        let session = self.with_session(now, slot, |session, ctx| {
            session.drain(ctx, path);
            session.id()
        });
        self.events.extend(session.map(|session| Event::Draining { session }));
        let peer = self.peers.entry(peer).or_default();
        peer.draining.push_back(slot);
        if peer.draining.len() > MAX_DRAINING_PER_PEER
            && let Some(oldest) = peer.draining.front().copied()
        {
            self.with_session(now, oldest, |s, ctx| s.close(ctx, CloseReason::Replaced));
        }
    }

    fn on_closed(&mut self, now: Instant, slot: usize, cause: CloseCause) {
        let Some(entry) = self.sessions.get(slot) else { return };
        let peer_id = entry.peer;
        let session = entry.session.id();
        if self.forget_provisional(peer_id, slot) {
            self.counters.handshakes_failed += 1;
            return;
        }
        let Some(peer) = self.peers.get_mut(&peer_id) else { return };
        peer.draining.retain(|s| *s != slot);
        let was_live = peer.live.take_if(|s| *s == slot).is_some();
        let addr = peer.addr.clone();
        self.events.push_back(Event::Disconnected { peer: peer_id, session, cause, was_live });
        match cause {
            // The peer uses another session, or never came to this one.
            CloseCause::Peer(CloseReason::Replaced) | CloseCause::Timeout if was_live => {
                self.resume_other(now, peer_id);
            }
            CloseCause::Exhausted if was_live => {
                // A failure is reported by the dial itself.
                let _ = addr.map(|addr| self.dial(now, &addr));
            }
            _ => {}
        }
    }

    /// Forgets a session that is over and has nothing more to send.
    pub(crate) fn remove_if_closed(&mut self, slot: usize) {
        if self.sessions.get(slot).is_none_or(|s| s.session.phase() != Phase::Closed) {
            return;
        }
        let Some(entry) = self.sessions.remove(slot) else { return };
        self.timers.disarm(Timer::Session(slot));
        if let Some(ephemeral) = entry.ephemeral {
            self.handshakes.answered.finished(&ephemeral);
        }
        if self.peers.get(&entry.peer).is_some_and(Peer::is_idle) {
            self.peers.remove(&entry.peer);
        }
    }

    /// The node was stopped for about `slept`, together with its machine or alone. In that time it heard of
    /// no peer, so none was silent.
    pub(crate) fn on_wake(&mut self, now: Instant, slept: Duration) {
        for slot in self.sessions.slots() {
            self.with_session(now, slot, |session, _| session.on_wake(now, slept));
        }
        self.dial_again(now);
    }

    /// Notes that the session with a peer is needed now, even if it carries nothing.
    pub fn note_needed(&mut self, now: Instant, peer: NodeId) {
        let slot = self.peers.get(&peer).and_then(|peer| peer.live);
        if let Some(entry) = slot.and_then(|slot| self.sessions.get_mut(slot)) {
            entry.needed_at = now;
        }
    }

    /// When the session with a peer was last used or needed. `None` if there is none, or it may not rest.
    pub(crate) fn idle_since(&self, peer: NodeId) -> Option<Instant> {
        let entry = self.live_slot(peer)?;
        Some(entry.session.idle_since()?.max(entry.needed_at))
    }

    /// Asks every peer whether it is there. Each learns from where that comes, should this node have moved; one
    /// that does not answer counts as silent soon, and is looked for elsewhere.
    pub fn ask_all(&mut self, now: Instant) {
        for slot in self.sessions.slots() {
            self.with_session(now, slot, |session, ctx| session.ask(ctx));
        }
    }

    /// When to look again whether a peer from which something is expected is there; `None` if it is silent. One
    /// that is idle is asked, so that its end shows within six heartbeats.
    pub fn expect(&mut self, now: Instant, peer: NodeId) -> Option<Instant> {
        let max_wait = self.config.heartbeat_interval * MISSED_HEARTBEATS;
        let Some(slot) = self.peers.get(&peer).and_then(|peer| peer.live) else {
            // What waits for a session has its own time.
            return Some(now + max_wait);
        };
        if self.sessions.get(slot).is_some_and(|entry| entry.session.is_unheard(now)) {
            self.with_session(now, slot, |session, ctx| session.ask(ctx));
        }
        let silent_at = self.sessions.get(slot)?.session.silent_at();
        (now < silent_at).then(|| silent_at.min(now + max_wait))
    }

    /// Dials the peer of a live session that went silent.
    pub(crate) fn redial_if_silent(&mut self, now: Instant, slot: usize) {
        let Some(entry) = self.sessions.get(slot) else { return };
        let silent_at = entry.session.silent_at();
        if now < silent_at {
            return;
        }
        let peer = entry.peer;
        if self.peers.get(&peer).is_some_and(|p| p.live == Some(slot)) {
            // A session that finds another way is worth more than a new one.
            let has_others = self.challenge_other_paths(now, slot);
            if !has_others || now >= silent_at + self.config.heartbeat_interval {
                self.dial_for_silence(now, peer);
            }
        }
    }
}
