//! The sessions over which announcements travel.
//!
//! Invariants:
//! - A session has at most one link.
//! - Only a direct link carries announcements or counts as a route, because relayed traffic has already passed
//!   through neighbours.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use net_mesh_core::{Cx, StreamRef};
use net_types::{Instant, NodeId, SessionId, StreamId, TokenBucket};

use crate::limits::{HOLE_PUNCH_INTERVAL, HOLE_PUNCH_MAX_INTERVAL, RACE_INTERVAL, RACE_PAUSE};

/// What a neighbour is owed.
#[derive(Clone, Debug)]
pub(crate) struct PendingUpdates {
    pub(crate) buckets: u64,
    /// The node from which on it lacks the first of them.
    pub(crate) from: NodeId,
    /// Digests of what it has.
    pub(crate) has: Arc<BTreeSet<u64>>,
}

/// One session's link.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) peer: NodeId,
    pub(crate) stream: StreamId,
    /// Where the peer is; `None` while a relay is between.
    pub(crate) addr: Option<SocketAddr>,
    pub(crate) round_trip: Duration,
    /// The relay that it goes through.
    relay: Option<SocketAddr>,
    /// What the peer asked for and has not got.
    pub(crate) debt: Option<PendingUpdates>,
    /// Its pace of questions and hints, each of which may cost this node a search.
    pub(crate) questions: TokenBucket,
    /// Its quotas of signature checks, for new nodes and for known nodes.
    pub(crate) checks: [TokenBucket; 2],
    /// Whether this side dialled, and so leads.
    pub(crate) is_initiator: bool,
    /// When both ends are to try each other without relays next, and how long they waited before.
    pub(crate) meet_at: Instant,
    pub(crate) meet_interval: Duration,
    /// When a quicker relay is looked for next.
    race_at: Instant,
    /// When this side last agreed to close the session.
    pub(crate) released_at: Option<Instant>,
}

/// The sessions that carry announcements.
#[derive(Debug, Default)]
pub(crate) struct Links {
    of_sessions: BTreeMap<SessionId, Link>,
    /// The neighbours that a link without a relay leads to, and their round trips.
    neighbours: BTreeMap<NodeId, Duration>,
    /// The round trips that ways were judged by last.
    judged: BTreeMap<NodeId, Duration>,
    /// Relays that sessions left for others.
    left_relays: Vec<SocketAddr>,
}

/// Whether a time is no longer what ways were judged by.
pub(crate) fn has_changed(judged: Duration, found: Duration) -> bool {
    judged.abs_diff(found) > judged.min(found) / 4 + Duration::from_micros(200)
}

impl Links {
    /// Adds the link of a session; false if it has one.
    pub(crate) fn add(&mut self, now: Instant, stream: StreamRef, is_initiator: bool) -> bool {
        let addr = None;
        let round_trip = Duration::ZERO;
        let debt = None;
        let link = Link {
            peer: stream.peer,
            stream: stream.id,
            addr,
            round_trip,
            relay: None,
            debt,
            questions: TokenBucket::default(),
            checks: Default::default(),
            is_initiator,
            meet_at: now,
            meet_interval: HOLE_PUNCH_INTERVAL,
            race_at: now + RACE_INTERVAL,
            released_at: None,
        };
        let is_new = !self.of_sessions.contains_key(&stream.session);
        if is_new {
            self.of_sessions.insert(stream.session, link);
        }
        is_new
    }

    pub(crate) fn remove(&mut self, session: SessionId) -> Option<Link> {
        self.of_sessions.remove(&session)
    }

    /// Sessions that have one.
    pub(crate) fn count(&self) -> u32 {
        self.of_sessions.len() as u32
    }

    pub(crate) fn get(&self, session: SessionId) -> Option<&Link> {
        self.of_sessions.get(&session)
    }

    pub(crate) fn get_mut(&mut self, session: SessionId) -> Option<&mut Link> {
        self.of_sessions.get_mut(&session)
    }

    /// Looks where the peers are now; returns the sessions whose link has become one without a relay, or is at
    /// another address, and whether the neighbours are others.
    pub(crate) fn refresh(&mut self, cx: &Cx<'_>) -> (Vec<SessionId>, bool) {
        let mut moved = Vec::new();
        let before = core::mem::take(&mut self.neighbours);
        for (session, link) in &mut self.of_sessions {
            // A session that another one took over from carries nothing new.
            let is_used = cx.live_session(link.peer) == Some(*session);
            let way = cx.way(*session).filter(|_| is_used);
            let relay = way.filter(|way| way.is_routed).map(|way| way.addr);
            let had_way = link.relay.is_some() || link.addr.is_some();
            if relay.is_some() && relay != link.relay && had_way {
                link.race_at = cx.now() + RACE_PAUSE;
                self.left_relays.extend(link.relay.filter(|_| way.is_some_and(|w| w.is_refuge)));
            }
            link.relay = relay;
            let way = way.filter(|way| !way.is_routed);
            let addr = way.map(|way| way.addr);
            link.round_trip = way.map_or(link.round_trip, |way| way.round_trip);
            if addr.is_some() {
                self.neighbours.insert(link.peer, link.round_trip);
            }
            if addr != link.addr {
                link.addr = addr;
                moved.extend(addr.map(|_| *session));
            }
        }
        let is_same = before.keys().eq(self.neighbours.keys());
        (moved, !is_same)
    }

    /// Sessions in use that go through relays and whose ends are to try without now.
    pub(crate) fn take_due_to_hole_punch(&mut self, cx: &Cx<'_>) -> Vec<SessionId> {
        let mut due = Vec::new();
        for (session, link) in &mut self.of_sessions {
            let is_used = cx.live_session(link.peer) == Some(*session);
            if link.addr.is_none() && link.is_initiator && is_used && link.meet_at <= cx.now() {
                link.meet_at = cx.now() + link.meet_interval;
                link.meet_interval = (link.meet_interval * 2).min(HOLE_PUNCH_MAX_INTERVAL);
                due.push(*session);
            }
        }
        due
    }

    /// Sessions in use whose ends are to look for a quicker way now: those through relays, and those with nodes
    /// to which another way is the best. One end leads.
    pub(crate) fn take_due_to_race(
        &mut self,
        cx: &Cx<'_>,
        is_beaten: impl Fn(NodeId) -> bool,
    ) -> Vec<SessionId> {
        let mut due = Vec::new();
        for (session, link) in &mut self.of_sessions {
            let is_used = cx.live_session(link.peer) == Some(*session);
            let is_due = link.is_initiator && is_used && link.race_at <= cx.now();
            if is_due && (link.relay.is_some() || is_beaten(link.peer)) {
                link.race_at = cx.now() + RACE_INTERVAL;
                due.push(*session);
            }
        }
        due
    }

    /// Whether the node has neighbours on its own machine, as it sees them itself.
    pub(crate) fn has_loopback(&self) -> bool {
        let addrs = self.of_sessions.values().filter_map(|link| link.addr);
        addrs.into_iter().any(|addr| addr.ip().to_canonical().is_loopback())
    }

    /// Nodes with a session in use, through relays or not.
    pub(crate) fn peers(&self, cx: &Cx<'_>) -> impl Iterator<Item = NodeId> {
        let is_used =
            |(session, link): &(&SessionId, &Link)| cx.live_session(link.peer) == Some(**session);
        self.of_sessions.iter().filter(is_used).map(|(_, link)| link.peer)
    }

    /// Links that carry announcements, nearest first.
    pub(crate) fn nearest(&self) -> Vec<(SessionId, Link)> {
        let direct = self.of_sessions.iter().filter(|(_, link)| link.addr.is_some());
        let mut links: Vec<_> = direct.map(|(session, link)| (*session, link.clone())).collect();
        links.sort_by_key(|(_, link)| (link.round_trip, link.peer));
        links
    }

    /// Neighbours that sessions went through until they fell silent, and that are heard themselves.
    pub(crate) fn take_left_relays(&mut self) -> Vec<NodeId> {
        let left = core::mem::take(&mut self.left_relays);
        let is_left = |link: &&Link| link.addr.is_some_and(|addr| left.contains(&addr));
        self.of_sessions.values().filter(is_left).map(|link| link.peer).collect()
    }

    /// Whether ways are to be judged again, since a round trip is another; they are then.
    pub(crate) fn take_changes(&mut self) -> bool {
        let is_same = |(id, found): (&NodeId, &Duration)| {
            self.judged.get(id).is_some_and(|judged| !has_changed(*judged, *found))
        };
        let is_changed = !self.neighbours.iter().all(is_same);
        if is_changed {
            self.judged = self.neighbours.clone();
        }
        is_changed
    }

    /// The round trip to a neighbour.
    pub(crate) fn round_trip_to(&self, node: NodeId) -> Option<Duration> {
        self.neighbours.get(&node).copied()
    }

    /// Neighbours, by node id.
    pub(crate) fn neighbours(&self) -> impl Iterator<Item = NodeId> {
        self.neighbours.keys().copied()
    }

    pub(crate) fn neighbour_count(&self) -> usize {
        self.neighbours.len()
    }
}
