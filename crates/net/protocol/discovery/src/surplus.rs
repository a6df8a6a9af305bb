//! Keeps the number of sessions small: chooses the neighbours to keep, and closes other idle sessions.
//!
//! A node names the neighbours that it keeps in its presence. Other sessions come and go with the node's work,
//! and the mesh hears nothing of them.
//!
//! Invariants:
//! - A kept neighbour stays until its session ends. On one network all round trips are alike, so a choice by
//!   distance alone would change with each measurement, and the presence would never reach its long interval.
//! - A session closes only if both ends agree, and kept sessions lead from one end to the other. So closing
//!   never splits the mesh, however many nodes do it at once.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use net_mesh_core::Cx;
use net_types::{Instant, NodeId, SessionId};
use net_wire::CloseReason;

use crate::limits::{
    KEPT_NEIGHBOURS, MAX_NAMED_NEIGHBOURS, MIN_NEIGHBOURS, SURPLUS_CHECK_INTERVAL,
    SURPLUS_SESSION_TIMEOUT,
};
use crate::links::Link;
use crate::{Discovery, Message};

/// Time in which a peer closes a session that was released. A later end is a loss.
const CLOSE_TIME: Duration = Duration::from_secs(5);

impl Link {
    /// Whether an end of the session at this time was agreed.
    pub(crate) fn is_released(&self, now: Instant) -> bool {
        self.released_at.is_some_and(|at| now.since(at) < CLOSE_TIME)
    }
}

impl Discovery {
    /// Whether to dial a node that was heard on the local network. In a small mesh, all nodes dial it. In a
    /// larger one, about [`KEPT_NEIGHBOURS`] nodes do, and only while the mesh has no route to it.
    pub fn wants_neighbour(&self, node: NodeId, random: u64) -> bool {
        let nodes = self.nodes.len();
        if nodes <= KEPT_NEIGHBOURS + 1 || self.links.neighbour_count() < MIN_NEIGHBOURS {
            return true;
        }
        let has_route = self.nodes.get(node).is_some_and(|known| !known.next_hops.is_empty());
        !has_route && random % (nodes as u64) < KEPT_NEIGHBOURS as u64
    }

    /// Whether this node's sessions may rest. Only such sessions close.
    fn may_rest(&self, cx: &Cx<'_>) -> bool {
        self.links.peers(cx).next().is_some_and(|peer| cx.idle_since(peer).is_some())
    }

    fn max_kept(&self, cx: &Cx<'_>) -> usize {
        if self.may_rest(cx) { KEPT_NEIGHBOURS } else { MAX_NAMED_NEIGHBOURS }
    }

    /// Whether this node closes idle sessions, if it names so many neighbours.
    pub(crate) fn prunes(&self, cx: &Cx<'_>, named: usize) -> bool {
        named == KEPT_NEIGHBOURS && self.nodes.len() > KEPT_NEIGHBOURS + 1 && self.may_rest(cx)
    }

    fn is_kept(&self, peer: NodeId) -> bool {
        self.own.named().iter().any(|(id, _)| *id == peer)
    }

    /// The neighbours for the next presence and their round trips, nearest first.
    pub(crate) fn kept_neighbours(&self, cx: &Cx<'_>) -> Vec<(NodeId, Duration)> {
        let nearest = self.links.nearest().into_iter();
        let mut all: Vec<_> = nearest.map(|(_, link)| (link.peer, link.round_trip)).collect();
        all.sort_by_key(|(peer, _)| !self.is_kept(*peer));
        all.truncate(self.max_kept(cx));
        all.sort_by_key(|(peer, round_trip)| (*round_trip, *peer));
        all
    }

    /// Whether the next presence names other neighbours than the last one.
    pub(crate) fn has_other_kept_neighbours(&self, cx: &Cx<'_>) -> bool {
        let named = self.own.named();
        named.len() < self.links.neighbour_count().min(self.max_kept(cx))
            || named.iter().any(|(peer, _)| self.links.round_trip_to(*peer).is_none())
    }

    /// Whether this side can do without its session with a peer, provided that there is another route.
    fn is_surplus(&self, cx: &Cx<'_>, peer: NodeId) -> bool {
        let is_long = |since| cx.now().since(since) >= SURPLUS_SESSION_TIMEOUT;
        let keeps_this = |node: &crate::Known| node.presence.round_trip_to(cx.node_id()).is_some();
        cx.idle_since(peer).is_some_and(is_long)
            && self.prunes(cx, self.own.named().len())
            && !self.is_kept(peer)
            && !self.nodes.get(peer).is_some_and(keeps_this)
    }

    /// The nodes to which kept sessions lead from here.
    fn reached_by_kept(&self, own: NodeId) -> BTreeSet<NodeId> {
        let mut kept = BTreeMap::<NodeId, Vec<NodeId>>::new();
        for (id, node) in self.nodes.iter() {
            // A node that has died may still name this one.
            let is_live = |(other, _): &&(NodeId, Duration)| {
                *other != own || self.links.round_trip_to(id).is_some()
            };
            for (other, _) in node.presence.neighbours.iter().filter(is_live) {
                kept.entry(id).or_default().push(*other);
                kept.entry(*other).or_default().push(id);
            }
        }
        let mut reached = BTreeSet::from([own]);
        let mut next = vec![own];
        while let Some(id) = next.pop() {
            let relays = id == own || self.nodes.get(id).is_some_and(|node| node.presence.relays);
            let peers = kept.remove(&id).filter(|_| relays).unwrap_or_default();
            next.extend(peers.into_iter().filter(|id| reached.insert(*id)));
        }
        reached
    }

    /// Offers to close the sessions that this side does not need.
    pub(crate) fn release_surplus(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        if now < self.release_at {
            return;
        }
        self.release_at = now + SURPLUS_CHECK_INTERVAL;
        let peers = self.links.peers(cx).filter(|peer| self.is_surplus(cx, *peer));
        let peers: Vec<NodeId> = peers.collect();
        if peers.is_empty() {
            return;
        }
        let reached = self.reached_by_kept(cx.node_id());
        for peer in peers.into_iter().filter(|peer| reached.contains(peer)) {
            let Some(session) = cx.live_session(peer) else { continue };
            let Some(link) = self.links.get_mut(session) else { continue };
            link.released_at = Some(now);
            let link = link.clone();
            self.send(cx, session, &link, Message::Release.encode().into());
        }
    }

    /// A peer offers to close its session.
    pub(crate) fn on_release(&mut self, cx: &mut Cx<'_>, session: SessionId, peer: NodeId) {
        if self.is_surplus(cx, peer)
            && let Some(link) = self.links.get_mut(session)
        {
            link.released_at = Some(cx.now());
            cx.close_session(session, CloseReason::Disconnected);
        }
    }
}
