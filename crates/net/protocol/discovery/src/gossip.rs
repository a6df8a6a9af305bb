//! Gossip: receives, verifies, signs and forwards announcements.
//!
//! If a node receives a presence in its own name that it did not sign, another node has its key.
//!
//! Invariants:
//! - A signature is checked once, and only if the announcement is new, timely, within its node's rate limit,
//!   and from a neighbour without a recent forgery.
//! - Each generation is forwarded once, to the neighbours that neither sent it nor got it from its signer.

use bytes::Bytes;
use net_mesh_core::limits::MAX_ROUTES;
use net_mesh_core::{Cx, PeerEvent, StreamRef, Topic};
use net_types::limits::MAX_CLOCK_SKEW;
use net_types::{Instant, NodeId, SessionId, TokenBucket};
use net_wire::limits::MAX_HOPS;

use crate::limits::{
    ANNOUNCEMENT_BURST, ANNOUNCEMENT_CHECKS_PER_SEC, ANNOUNCEMENT_INTERVAL, FORWARD_DELAY,
    MAX_GOSSIP_NEIGHBOURS,
};
use crate::links::Link;
use crate::nodes::{Age, Copy, Known};
use crate::reputation::{Fault, NeighbourStatus};
use crate::{Discovery, Message, Presence, Signed};

const SKEW_US: u64 = MAX_CLOCK_SKEW.as_micros() as u64;

/// Whether something was signed by a clock that is far ahead. When that is right again, what its node says then
/// would count as old.
fn is_ahead(signed: &Signed, unix_us: u64) -> bool {
    signed.generation > unix_us.saturating_add(SKEW_US)
}

/// Whether something can have been signed at a time, by clocks that are about right.
fn is_timely(signed: &Signed, unix_us: u64) -> bool {
    let age_us = unix_us.saturating_sub(signed.generation);
    !is_ahead(signed, unix_us) && age_us <= signed.lifetime.as_micros() as u64 + SKEW_US
}

impl Discovery {
    /// Takes an announcement that a neighbour told, which is `hops` and `time_us` from its signer.
    pub(crate) fn hear(
        &mut self,
        cx: &mut Cx<'_>,
        stream: StreamRef,
        (hops, time_us): (u8, u32),
        signed: Signed,
    ) {
        let now = cx.now();
        let id = signed.entity.node_id();
        let neighbour = stream.peer;
        if id == cx.node_id() {
            return self.hear_of_self(cx, stream, &signed);
        }
        let copy = Copy { via: neighbour, generation: signed.generation, hops, time_us };
        match self.nodes.age(now, &signed) {
            Age::New => {
                self.take(cx, stream.session, copy, signed);
                if id == neighbour && cx.live_session(id) != Some(stream.session) {
                    self.tell_double(cx, id);
                }
            }
            Age::Known => {
                self.counts.copies += 1;
                if signed.topic == Topic::PRESENCE {
                    self.take_copy(cx, id, copy);
                }
            }
            Age::Old => {
                self.counts.old += 1;
                // A node that restarted with an earlier clock learns what it said last.
                if id == neighbour {
                    self.remind(cx, stream, signed.topic);
                }
            }
        }
    }

    /// A node speaks over a session that it replaced: perhaps another one has its key and the newer session.
    /// That one knows what it said itself.
    fn tell_double(&mut self, cx: &mut Cx<'_>, id: NodeId) {
        let session = cx.live_session(id);
        let link = session.and_then(|session| Some((session, self.links.get(session)?.clone())));
        let presence =
            self.nodes.get(id).and_then(|node| gossip_message(node, Topic::PRESENCE, false));
        if let (Some((session, link)), Some(presence)) = (link, presence) {
            self.send(cx, session, &link, presence);
        }
    }

    fn take_copy(&mut self, cx: &mut Cx<'_>, id: NodeId, copy: Copy) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        // The way of a neighbour that is two sessions farther away than this node was may lead back here (the
        // feasibility condition of RFC 8966, 2.4; neighbours tell of no way that begins with this node).
        let is_lost = node.next_hops.is_empty() && node.hops > 0;
        if copy.hops >= MAX_HOPS || is_lost && copy.hops > node.hops + 1 {
            return;
        }
        let before = node.copies.iter().map(|copy| copy.generation).max().unwrap_or(0);
        if node.take_copy(copy, before.min(copy.generation)) {
            self.reroute(cx, id);
        }
    }

    /// Whether a neighbour told a forgery lately.
    fn has_forged(&self, neighbour: NodeId) -> bool {
        let has_forged = |standing: &NeighbourStatus| standing.counts[Fault::Forged as usize] > 0;
        self.standings.get(&neighbour).is_some_and(has_forged)
    }

    /// Whether another signature may be checked now that came over a session. Half of the checks that are saved
    /// up are for neighbours that tell less than their quota: one that tells of many nodes silences no other.
    fn may_check(&mut self, now: Instant, session: SessionId, is_known: bool) -> bool {
        const RESERVE: u32 = ANNOUNCEMENT_CHECKS_PER_SEC / 2;
        let interval = core::time::Duration::from_secs(1) / ANNOUNCEMENT_CHECKS_PER_SEC;
        let links = self.links.count().max(1);
        let kind = usize::from(is_known);
        let is_modest = self.links.get_mut(session).is_some_and(|link| {
            link.checks[kind].take(now, interval * links, (RESERVE / links).max(1))
        });
        let burst = if is_modest { ANNOUNCEMENT_CHECKS_PER_SEC } else { RESERVE };
        self.checks[kind].take(now, interval, burst)
    }

    fn take(&mut self, cx: &mut Cx<'_>, session: SessionId, copy: Copy, signed: Signed) {
        let now = cx.now();
        let id = signed.entity.node_id();
        let topic = signed.topic;
        let unix_us = cx.unix_us();
        if is_ahead(&signed, unix_us) || topic == Topic::PRESENCE && !is_timely(&signed, unix_us) {
            self.counts.untimely += 1;
            return;
        }
        if self.has_forged(copy.via) {
            self.counts.paced += 1;
            return;
        }
        if self.nodes.len() >= MAX_ROUTES && self.nodes.get(id).is_none() {
            self.evict_over_quota(cx);
        }
        let known = self.nodes.get(id);
        if known.is_none() && signed.is_goodbye() {
            self.counts.old += 1;
            return;
        }
        // Kept once the signature holds: what others forge takes nothing from the node's pace.
        let mut pace = known.map_or(TokenBucket::default(), |node| node.pace);
        let is_known = known.is_some();
        if !pace.take(now, ANNOUNCEMENT_INTERVAL, ANNOUNCEMENT_BURST) {
            // Others pass on what they are told, and do not see what their node tells elsewhere.
            self.counts.paced += 1;
            if copy.via == id {
                self.note_fault(now, id, Fault::Flood);
            }
            return;
        }
        if !self.nodes.has_space_for(&signed) || !self.may_check(now, session, is_known) {
            self.counts.paced += 1;
            return;
        }
        if !signed.verify() {
            return self.note_fault(now, copy.via, Fault::Forged);
        }
        if signed.is_goodbye() {
            self.counts.taken += 1;
            return self.part_with(cx, copy.via, signed);
        }
        let presence = (topic == Topic::PRESENCE).then(|| Presence::decode(&signed.body()));
        let Ok(presence) = presence.transpose() else {
            self.counts.malformed += 1;
            return;
        };
        self.counts.taken += 1;
        let entity = signed.entity;
        let body = signed.body();
        let node = self.nodes.keep(now, signed);
        node.pace = pace;
        match presence {
            Some(presence) => {
                let before = node.copies.iter().map(|copy| copy.generation).max().unwrap_or(0);
                node.presence = presence;
                if copy.hops < MAX_HOPS {
                    node.take_copy(copy, before);
                }
                self.reroute(cx, id);
            }
            None => cx.report(PeerEvent::Announced { peer: id, entity, topic, body }),
        }
        self.spread(now, id, topic, copy.via);
    }

    /// A node leaves: it is forgotten at once, and the others hear of it.
    fn part_with(&mut self, cx: &mut Cx<'_>, from: NodeId, signed: Signed) {
        let id = signed.entity.node_id();
        self.send_goodbye(cx, &signed, &[from, id]);
        self.nodes.remove(cx.now(), id, Some(signed));
        cx.remove_route(id);
        cx.report(PeerEvent::Forgotten { peer: id });
    }

    fn send_goodbye(&mut self, cx: &mut Cx<'_>, signed: &Signed, except: &[NodeId]) {
        let gossip_message = Bytes::from(goodbye_message(signed));
        for (session, link) in self.links.nearest().into_iter().take(MAX_GOSSIP_NEIGHBOURS) {
            if !except.contains(&link.peer) {
                self.send(cx, session, &link, gossip_message.clone());
            }
        }
    }

    /// Tells the mesh that this node leaves, so that it is forgotten at once. It neither says nor takes
    /// anything afterwards.
    pub fn leave(&mut self, cx: &mut Cx<'_>) {
        if core::mem::replace(&mut self.has_left, true) {
            return;
        }
        let generation = self.own.next_generation(cx.unix_us());
        let lifetime = core::time::Duration::ZERO;
        let signed = Signed::new(cx.identity(), Topic::PRESENCE, generation, lifetime, b"");
        self.send_goodbye(cx, &signed, &[]);
    }

    /// Something that this node signed comes back. It may be of an earlier life.
    fn hear_of_self(&mut self, cx: &mut Cx<'_>, stream: StreamRef, signed: &Signed) {
        let neighbour = stream.peer;
        let is_ours = signed.entity == cx.identity().entity_id();
        let is_news = self.nodes.age(cx.now(), signed) == Age::New;
        if !is_ours || !is_news || !is_timely(signed, cx.unix_us()) {
            return;
        }
        if self.has_forged(neighbour) || !self.may_check(cx.now(), stream.session, true) {
            self.counts.paced += 1;
        } else if !signed.verify() {
            self.note_fault(cx.now(), neighbour, Fault::Forged);
        } else {
            self.own.recall(cx.now(), signed.generation);
            self.own.announce_soon(cx.now(), self.nodes.len());
            if signed.topic != Topic::PRESENCE {
                let said = self.nodes.get(cx.node_id()).and_then(|n| n.announcement(signed.topic));
                let is_over = || self.own.takes_back(cx.now()).then(Bytes::new);
                if let Some(body) = said.or_else(is_over) {
                    self.say(cx, signed.topic, &body);
                }
            }
        }
    }

    /// Has an announcement passed on soon.
    fn spread(&mut self, now: Instant, node: NodeId, topic: Topic, from: NodeId) {
        self.pending.insert((node, topic), from);
        self.tell_at.get_or_insert(now + FORWARD_DELAY);
    }

    /// Signs what a protocol of this node announces.
    pub(crate) fn say(&mut self, cx: &mut Cx<'_>, topic: Topic, body: &Bytes) {
        let own = cx.node_id();
        let generation = self.own.next_generation(cx.unix_us());
        let signed =
            Signed::new(cx.identity(), topic, generation, core::time::Duration::ZERO, body);
        if !self.nodes.has_space_for(&signed) && self.nodes.get(own).is_some() {
            self.counts.paced += 1;
            return;
        }
        self.nodes.keep(cx.now(), signed);
        self.spread(cx.now(), own, topic, own);
    }

    /// Signs that this node is here, and where.
    pub(crate) fn say_presence(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        let own = cx.node_id();
        let neighbours = self.kept_neighbours(cx);
        let presence = Presence {
            relays: cx.relays(),
            is_hidden: self.own.is_hidden(),
            prunes: self.prunes(cx, neighbours.len()),
            subnet: cx.subnet(),
            addrs: self.own.reachable_at(),
            neighbours,
        };
        let random = cx.random();
        let lifetime = self.own.announced(now, presence.clone(), self.nodes.len(), random);
        let generation = self.own.next_generation(cx.unix_us());
        let body = presence.encode();
        let signed = Signed::new(cx.identity(), Topic::PRESENCE, generation, lifetime, &body);
        self.nodes.keep(now, signed).presence = presence;
        self.spread(now, own, Topic::PRESENCE, own);
    }

    /// Tells the neighbours what they have not heard.
    pub(crate) fn tell(&mut self, cx: &mut Cx<'_>) {
        self.tell_at = None;
        let own = cx.node_id();
        let mut nearest = self.links.nearest();
        nearest.truncate(MAX_GOSSIP_NEIGHBOURS);
        let pending = core::mem::take(&mut self.pending);
        if pending.contains_key(&(own, Topic::PRESENCE)) {
            // What neighbours miss in spite of all, they ask for.
            let digests = Message::Digests(Box::new(*self.nodes.digests())).encode();
            let digests = Bytes::from(digests);
            for (session, link) in &nearest {
                self.send(cx, *session, link, digests.clone());
            }
        }
        for ((id, topic), from) in pending {
            let Some(node) = self.nodes.get(id) else { continue };
            let Some(gossip_message) = gossip_message(node, topic, id == own) else { continue };
            let has_it = |link: &Link| {
                let generation = node.generation();
                link.peer == from
                    || (id != own && node.presence.round_trip_to(link.peer).is_some())
                    || (topic == Topic::PRESENCE
                        && node
                            .copies
                            .iter()
                            .any(|c| c.via == link.peer && c.generation == generation))
            };
            let to: Vec<_> = nearest.iter().filter(|(_, link)| !has_it(link)).collect();
            for (session, link) in to {
                self.send(cx, *session, link, gossip_message.clone());
            }
        }
    }

    /// A message that does not fit is lost: neighbours find out by their digests.
    pub(crate) fn send(
        &mut self,
        cx: &mut Cx<'_>,
        session: SessionId,
        link: &Link,
        message: Bytes,
    ) -> bool {
        let is_sent = cx.send(session, link.stream, message).is_ok();
        self.counts.told += u64::from(is_sent);
        is_sent
    }

    /// Tells a node what it said last.
    fn remind(&mut self, cx: &mut Cx<'_>, stream: StreamRef, topic: Topic) {
        let goodbye = || Some(goodbye_message(self.nodes.goodbye(stream.peer)?).into());
        let known = self.nodes.get(stream.peer);
        let known = known.map_or_else(goodbye, |known| gossip_message(known, topic, false));
        let link = self.links.get(stream.session).cloned();
        if let (Some(message), Some(link)) = (known, link) {
            self.send(cx, stream.session, &link, message);
        }
    }
}

fn goodbye_message(signed: &Signed) -> Vec<u8> {
    Message::Wave { hops: 0, time_us: 0, signed: signed.as_bytes() }.encode()
}

/// The message that tells an announcement of a node; `None` if it is not known, is too far away, or has no way
/// to it from here: the others would send its packets here.
pub(crate) fn gossip_message(node: &Known, topic: Topic, is_own: bool) -> Option<Bytes> {
    let way = if is_own { (0, 0) } else { (node.hops, node.time_us) };
    let is_near = is_own || (node.hops < MAX_HOPS && !node.next_hops.is_empty());
    is_near.then(|| gossip_message_by(node, topic, way))?
}

/// The hops and microseconds of what is told without a way.
pub(crate) const NO_ROUTE: (u8, u32) = (MAX_HOPS, u32::MAX);

/// The same by another way.
pub(crate) fn gossip_message_by(
    node: &Known,
    topic: Topic,
    (hops, time_us): (u8, u32),
) -> Option<Bytes> {
    let signed = node.announcements.get(&topic)?.as_bytes();
    Some(Message::Wave { hops, time_us, signed }.encode().into())
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use net_types::StreamId;
    use net_wire::Subprotocol;

    use super::*;

    #[test]
    fn a_neighbour_that_tells_of_many_nodes_silences_no_other() {
        let mut discovery = Discovery::new(Vec::new());
        for i in 0..8 {
            let peer = NodeId(i);
            let session = SessionId(i);
            let subprotocol = Subprotocol::DISCOVERY;
            let stream = StreamRef { peer, session, id: StreamId(i), subprotocol };
            assert!(discovery.links.add(Instant::ZERO, stream, false));
        }
        let mut checked = 0;
        for step in 1..=1_000 {
            let now = Instant::ZERO + Duration::from_millis(10) * step;
            let mut may_check = |session| discovery.may_check(now, SessionId(session), false);
            checked += (0..1_000).filter(|_| may_check(0)).count() as u32;
            // Each of the others tells of a hundred a second.
            assert!((1..8).all(may_check), "after {step} steps");
        }
        // It gets what they leave.
        let left = (ANNOUNCEMENT_CHECKS_PER_SEC - 700) * 10;
        assert!((left..left + ANNOUNCEMENT_CHECKS_PER_SEC).contains(&checked), "{checked}");
    }
}
