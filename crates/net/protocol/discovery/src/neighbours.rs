//! Manages neighbours: greets new neighbours, synchronizes announcements with them, and dials more of them.
//!
//! Invariants:
//! - Two neighbours compare digests before either sends announcements.
//! - Neighbours are asked one at a time, round robin, so a silent neighbour blocks no other.
//! - Dials for more neighbours are rate limited.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use net_mesh_core::Cx;
use net_types::{NodeId, SessionId};
use net_wire::Topic;

use crate::gossip::{NO_ROUTE, gossip_message, gossip_message_by};
use crate::limits::{
    FORMER_DIAL_INTERVAL, MAX_NAMED_ANNOUNCEMENTS, MIN_NEIGHBOURS, NEIGHBOUR_DIAL_INTERVAL,
    NEIGHBOUR_RETRY_AFTER, PRESENCE_MIN_INTERVAL,
};
use crate::links::PendingUpdates;
use crate::message::BUCKETS;
use crate::nodes::{Known, Nodes, digest};
use crate::{Discovery, Message};

/// Time that a neighbour has for what it was asked for.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Neighbours asked for ways to nodes that have none.
const ROUTE_QUERY_NEIGHBOURS: usize = 4;
/// Nodes looked at for one that may become a neighbour.
const NEIGHBOUR_SAMPLE_SIZE: usize = 32;

/// The buckets to ask for whose digests are others, or that have nodes without a way, the first from `start`
/// on; and what is known of them. A presence that is told again brings a way.
fn wanted(nodes: &Nodes, own: NodeId, theirs: &[u64; BUCKETS], start: usize) -> (u64, Vec<u64>) {
    let mut buckets = 0;
    let mut has = Vec::new();
    let has_way = |id, node: &Known| id == own || !node.next_hops.is_empty();
    for i in (0..BUCKETS).map(|i| (start % BUCKETS + i) % BUCKETS) {
        let mut known = nodes.of_bucket(i, NodeId(0));
        let is_same = theirs[i] == nodes.digests()[i] && known.all(|(id, node)| has_way(id, node));
        if is_same || theirs[i] == 0 {
            continue;
        }
        let before = has.len();
        for (id, node) in nodes.of_bucket(i, NodeId(0)) {
            let known = node.announcements.values();
            let known = known.filter(|s| s.topic != Topic::PRESENCE || has_way(id, node));
            has.extend(known.map(digest));
        }
        if has.len() > MAX_NAMED_ANNOUNCEMENTS && buckets != 0 {
            // The rest is asked for next time.
            has.truncate(before);
            break;
        }
        buckets |= 1 << i;
        // Of a bucket that is too large alone, the others come again.
        has.truncate(MAX_NAMED_ANNOUNCEMENTS);
    }
    (buckets, has)
}

impl Discovery {
    /// Tells a new neighbour where it is, that this node is here, and what it knows.
    pub(crate) fn greet(&mut self, cx: &mut Cx<'_>, session: SessionId) {
        let Some(link) = self.links.get(session).cloned() else { return };
        let seen = link.addr.map(|addr| Bytes::from(Message::Seen(addr).encode()));
        let own = self.nodes.get(cx.node_id());
        let presence = own.and_then(|own| gossip_message(own, Topic::PRESENCE, true));
        let digests = Bytes::from(Message::Digests(Box::new(*self.nodes.digests())).encode());
        for message in seen.into_iter().chain(presence).chain([digests]) {
            self.send(cx, session, &link, message);
        }
    }

    /// A neighbour knows something else, perhaps: it is asked for that later.
    pub(crate) fn compare(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        theirs: Box<[u64; BUCKETS]>,
    ) {
        match self.waiting.iter_mut().find(|(other, _)| *other == session) {
            Some((_, digests)) => *digests = theirs,
            None if self.links.get(session).is_none() => {}
            None => self.waiting.push_back((session, theirs)),
        }
        self.ask(cx);
    }

    /// Some nodes have no way any more: the nearest neighbours are asked whether they have one. Their presence
    /// may not come again for minutes.
    pub(crate) fn ask_for_ways(&mut self) {
        for (session, _) in self.links.nearest().into_iter().take(ROUTE_QUERY_NEIGHBOURS) {
            if !self.waiting.iter().any(|(other, _)| *other == session) {
                self.waiting.push_back((session, Box::new(*self.nodes.digests())));
            }
        }
    }

    /// Asks the next neighbour for what it knows beside this node, unless another one has yet to answer.
    pub(crate) fn ask(&mut self, cx: &mut Cx<'_>) {
        while self.asked_until <= cx.now()
            && let Some((session, theirs)) = self.waiting.pop_front()
        {
            let (buckets, has) = wanted(&self.nodes, cx.node_id(), &theirs, cx.random() as usize);
            if let Some(link) = self.links.get(session).cloned()
                && buckets != 0
            {
                self.asked_until = cx.now() + ANSWER_TIME;
                self.send(cx, session, &link, Message::Want { buckets, has }.encode().into());
            }
        }
    }

    /// A neighbour asks for what it lacks of some buckets.
    pub(crate) fn owe(&mut self, cx: &mut Cx<'_>, session: SessionId, buckets: u64, has: Vec<u64>) {
        let is_all = has.len() < MAX_NAMED_ANNOUNCEMENTS;
        let has: Arc<BTreeSet<u64>> = Arc::new(has.into_iter().collect());
        let Some(link) = self.links.get_mut(session) else { return };
        let peer = link.peer;
        let debt = PendingUpdates { buckets, from: NodeId(0), has: has.clone() };
        link.debt = Some(debt).filter(|debt| debt.buckets != 0);
        if is_all {
            self.leave_ways(cx, peer, buckets, &has);
        }
        self.pay(cx, session);
    }

    /// A neighbour that asks for a presence has no way to its node any more, so none leads through it.
    fn leave_ways(&mut self, cx: &mut Cx<'_>, peer: NodeId, buckets: u64, has: &BTreeSet<u64>) {
        let leads_there = |node: &Known| node.copies.iter().any(|copy| copy.via == peer);
        let is_asked_for = |node: &Known| {
            node.announcements.get(&Topic::PRESENCE).is_some_and(|s| !has.contains(&digest(s)))
        };
        let asked = (0..BUCKETS).filter(|bucket| buckets >> bucket & 1 == 1);
        let nodes = asked.flat_map(|bucket| self.nodes.of_bucket(bucket, NodeId(0)));
        let left = nodes.filter(|(_, node)| leads_there(node) && is_asked_for(node));
        let mut is_any_lost = false;
        for id in left.map(|(id, _)| id).collect::<Vec<_>>() {
            if let Some(node) = self.nodes.get_mut(id) {
                node.copies.retain(|copy| copy.via != peer);
            }
            is_any_lost |= self.reroute(cx, id);
        }
        if is_any_lost {
            self.ask_for_ways();
        }
    }

    /// Sends what a neighbour asked for, as far as there is space.
    pub(crate) fn pay(&mut self, cx: &mut Cx<'_>, session: SessionId) {
        let own = cx.node_id();
        while let Some(link) = self.links.get(session).cloned()
            && let Some(mut debt) = link.debt.clone()
        {
            let of = |(id, node): (NodeId, &Known)| {
                let lacked =
                    node.announcements.iter().filter(|(_, s)| !debt.has.contains(&digest(s)));
                // A way back through the neighbour is none for it.
                let leads_back = node.next_hops.first() == Some(&link.peer);
                let way = leads_back.then(|| self.way_without(cx, id, node, link.peer));
                let waves = lacked.filter_map(|(topic, _)| match way {
                    Some(way) => gossip_message_by(node, *topic, way.unwrap_or(NO_ROUTE)),
                    None => gossip_message(node, *topic, id == own),
                });
                (id, waves.collect::<Vec<Bytes>>())
            };
            let bucket = debt.buckets.trailing_zeros() as usize;
            // What the neighbour said itself is among it: it may have forgotten that when it started again.
            let next = self.nodes.of_bucket(bucket, debt.from).next();
            match next.map(of) {
                Some((id, waves)) => {
                    for message in waves {
                        if !self.send(cx, session, &link, message) {
                            // Continues when the stream has space; what was sent twice does no harm.
                            return;
                        }
                    }
                    match id.0.checked_add(1) {
                        Some(next) => debt.from = NodeId(next),
                        None => debt.buckets = 0,
                    }
                }
                None => (debt.buckets, debt.from) = (debt.buckets & (debt.buckets - 1), NodeId(0)),
            }
            if let Some(link) = self.links.get_mut(session) {
                link.debt = Some(debt).filter(|debt| debt.buckets != 0);
            }
        }
    }

    /// Dials a former neighbour now and then, and a node at random while there are few neighbours. Returns when
    /// to look again.
    pub(crate) fn find_neighbours(&mut self, cx: &mut Cx<'_>) -> Duration {
        let now = cx.now();
        let own = cx.node_id();
        if self.dial_former_at <= now
            && let Some(former) = self.former.next()
        {
            // The dials to the other side of a partition follow each other, so that its end is noticed at once.
            let is_parted = self.partition().is_some();
            self.dial_former_at =
                now + if is_parted { PRESENCE_MIN_INTERVAL } else { FORMER_DIAL_INTERVAL };
            // One that cannot be dialled is tried again in the next round.
            let _ = cx.dial_at(&former);
        }
        if self.links.neighbour_count() >= MIN_NEIGHBOURS {
            return PRESENCE_MIN_INTERVAL;
        }
        let start = NodeId(cx.random());
        let is_fit = |(id, node): &(NodeId, &Known)| {
            *id != own
                && !node.presence.addrs.is_empty()
                && node.retry_at <= now
                && self.links.round_trip_to(*id).is_none()
        };
        // The ends of a session through relays meet without another handshake.
        let is_fit = |node: &(NodeId, &Known)| is_fit(node) && cx.live_session(node.0).is_none();
        // Alternately one at random, and of some the one with the fewest neighbours: the first nodes of a mesh
        // are not to have them all, nor those that only say that they have none.
        let looked_at = if start.0 & 1 == 0 { 1 } else { NEIGHBOUR_SAMPLE_SIZE };
        let fit =
            self.nodes.from(start).take(8 * NEIGHBOUR_SAMPLE_SIZE).filter(is_fit).take(looked_at);
        let found = fit.min_by_key(|(_, node)| node.presence.neighbours.len()).map(|(id, _)| id);
        if let Some(id) = found {
            if let Some(node) = self.nodes.get_mut(id) {
                node.retry_at = now + NEIGHBOUR_RETRY_AFTER;
            }
            // One that cannot be dialled is as good as one that does not answer.
            let _ = cx.dial(id);
        }
        if self.nodes.len() > self.links.neighbour_count() + 1 {
            NEIGHBOUR_DIAL_INTERVAL
        } else {
            PRESENCE_MIN_INTERVAL
        }
    }
}

#[cfg(test)]
mod tests {
    use net_types::Instant;

    use super::*;
    use crate::Signed;

    #[test]
    fn a_bucket_with_more_than_can_be_named_is_asked_for_too() {
        let mut nodes = Nodes::default();
        for i in 0..=MAX_NAMED_ANNOUNCEMENTS as u32 {
            // Of the topic 0, and not signed.
            let mut bytes = [0; 150];
            bytes[66..70].copy_from_slice(&i.to_le_bytes());
            let node = nodes.keep(Instant::ZERO, Signed::decode(&bytes).unwrap());
            node.next_hops = vec![NodeId(1)];
        }
        let mut theirs = [0; BUCKETS];
        (theirs[0], theirs[9]) = (1, 1);
        let asked_for = |start| {
            let (buckets, has) = wanted(&nodes, NodeId(1), &theirs, start);
            (buckets, has.len())
        };
        assert_eq!(asked_for(0), (1 | 1 << 9, MAX_NAMED_ANNOUNCEMENTS));
        assert_eq!(asked_for(1), (1 << 9, 0));
    }
}
