//! Ranks the neighbours that lead to a node, best first.
//!
//! A neighbour is a candidate if it forwarded the node's presence, or if the node lists it as a neighbour.
//! Candidates that are closer to the node than we are come first, because their packets cannot loop back (the
//! downstream condition of RFC 5286, 3.6). The other candidates are fallbacks.
//!
//! Invariants:
//! - The order depends only on the arguments.
//! - The best route stays until another is clearly better, so jitter does not move traffic.

use std::collections::BTreeMap;

use net_types::{Instant, NodeId};

use crate::links::Links;
use crate::nodes::{Known, Nodes};
use crate::reputation::NeighbourStatus;

/// What each hop costs beside its time, so that of two equal ways the shorter one is taken.
const HOP_US: u32 = 100;

/// A way to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RouteCandidate {
    pub(crate) via: NodeId,
    pub(crate) hops: u8,
    /// From the neighbour to the node.
    rest_us: u32,
    /// From here to the node.
    pub(crate) time_us: u32,
}

/// What ways are judged by.
pub(crate) struct RouteScorer<'a> {
    pub(crate) now: Instant,
    pub(crate) links: &'a Links,
    pub(crate) nodes: &'a Nodes,
    pub(crate) standings: &'a BTreeMap<NodeId, NeighbourStatus>,
}

impl RouteScorer<'_> {
    /// A way through a neighbour that is `rest_us` and `hops` from the node.
    fn way(&self, via: NodeId, hops: u8, rest_us: u32) -> Option<RouteCandidate> {
        let half = self.links.round_trip_to(via)?.as_micros() / 2;
        let factor = self.standings.get(&via).map_or(1, |standing| standing.factor(self.now));
        let link_us = (half.min(u32::MAX.into()) as u32).saturating_add(HOP_US);
        let time_us = rest_us.saturating_add(link_us.saturating_mul(factor));
        Some(RouteCandidate { via, hops: hops.saturating_add(1), rest_us, time_us })
    }

    /// The ways to a node, best first.
    pub(crate) fn ways(&self, id: NodeId, node: &Known) -> Vec<RouteCandidate> {
        let mut ways: Vec<RouteCandidate> = self.way(id, 0, 0).into_iter().collect();
        let copies = node.copies.iter().map(|copy| (copy.via, copy.hops, copy.time_us));
        let named = node.presence.neighbours.iter().map(|(neighbour, round_trip)| {
            (*neighbour, 1, (round_trip.as_micros() / 2) as u32 + HOP_US)
        });
        for (via, hops, time_us) in copies.chain(named) {
            if ways.iter().any(|known| known.via == via) {
                continue;
            }
            // Most of those that a node names are no neighbours of this one, and there are few of these.
            let way = self.way(via, hops, time_us);
            let relays = |via| self.nodes.get(via).is_none_or(|node| node.presence.relays);
            ways.extend(way.filter(|way| relays(way.via)));
        }
        // A session that neither end names may have closed since. Ways over such sessions can form loops.
        let may_be_closed = |way: &RouteCandidate| {
            let names_it = |via: &Known| via.presence.round_trip_to(id).is_some();
            way.hops == 2
                && node.presence.round_trip_to(way.via).is_none()
                && !self.nodes.get(way.via).is_some_and(names_it)
        };
        let is_certain = |way: &RouteCandidate| way.hops <= 2 && !may_be_closed(way);
        if node.presence.prunes && ways.iter().any(is_certain) {
            ways.retain(|way| !may_be_closed(way));
        }
        let Some(least_us) = ways.iter().map(|way| way.time_us).min() else { return ways };
        ways.sort_by_key(|way| (way.rest_us >= least_us, way.time_us, way.hops, way.via));
        let is_current = |way: &RouteCandidate| node.next_hops.first() == Some(&way.via);
        if let Some(at) = ways.iter().position(is_current)
            && ways[at].time_us <= least_us.saturating_add(least_us / 4).saturating_add(HOP_US)
            && ways[at].rest_us < least_us
        {
            ways[..=at].rotate_right(1);
        }
        ways
    }
}
