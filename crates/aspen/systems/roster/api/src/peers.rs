//! The roster inside a program's node. It takes the place of discovery: it gives the other protocols the
//! announcements of peers, and the endpoint their routes and rights.
//!
//! Invariant: a peer has rights only while a leader has confirmed it lately.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_node::{
    Cx, EntityId, Message, NodeId, PeerEvent, Protocol, Route, StreamEvent, StreamRef, Topic,
};
use net_types::Instant;
use tokio::sync::watch;

use crate::limits::{MAX_OFFLINE, NEW_ROSTER_GRACE, PUNCH_INTERVAL};
use crate::{RosterChanges, RosterCursor, RosterEntry, mesh_rights};

/// The announcements of this program, by topic.
pub(crate) type Own = BTreeMap<Topic, Bytes>;

struct Peer {
    entry: RosterEntry,
    /// When it is dropped, while the roster of a new leader lacks it.
    doubted_until: Option<Instant>,
}

pub(crate) struct Peers {
    own: watch::Sender<Own>,
    peers: BTreeMap<EntityId, Peer>,
    /// How far `peers` follows the roster.
    pub(crate) cursor: RosterCursor,
    /// The program's own rights when it read the roster.
    rights: Option<Vec<aspen_api::NamedRight>>,
    synced_at: Instant,
    maintain_at: Option<Instant>,
}

impl Peers {
    pub(crate) fn new(own: watch::Sender<Own>) -> Self {
        Self {
            own,
            peers: BTreeMap::new(),
            cursor: RosterCursor::default(),
            rights: None,
            synced_at: Instant::ZERO,
            maintain_at: None,
        }
    }

    /// Takes the answer to a request with the cursor `asked`.
    pub(crate) fn apply(&mut self, cx: &mut Cx<'_>, asked: RosterCursor, changes: RosterChanges) {
        if asked != self.cursor {
            return;
        }
        (self.cursor, self.synced_at) = (changes.cursor, cx.now());
        if changes.is_reset {
            let end = cx.now() + NEW_ROSTER_GRACE;
            self.peers.values_mut().for_each(|peer| _ = peer.doubted_until.get_or_insert(end));
            self.maintain_at = Some(self.maintain_at.map_or(end, |at| at.min(end)));
        }
        changes.departed.into_iter().for_each(|entity| self.remove(cx, entity));
        changes.entries.into_iter().for_each(|entry| self.set(cx, entry, changes.relay));
        cx.set_rights(cx.identity().entity_id(), Some(mesh_rights(&changes.rights)));
        // With other rights it has other peers, also among the changes that it has passed.
        if self.rights.as_ref().is_some_and(|old| *old != changes.rights) {
            self.cursor = RosterCursor::default();
        }
        self.rights = Some(changes.rights);
    }

    fn set(&mut self, cx: &mut Cx<'_>, entry: RosterEntry, relay: NodeId) {
        let entity = entry.addr.entity_id;
        // An offer that was checked against other rights must not stay.
        if self.peers.get(&entity).is_some_and(|old| old.entry.rights != entry.rights) {
            self.remove(cx, entity);
        }
        cx.set_rights(entity, Some(mesh_rights(&entry.rights)));
        cx.set_route(Route { entity, addrs: entry.addr.addrs.clone(), next_hops: vec![relay] });
        let known = self.peers.get(&entity).map_or(&[][..], |old| &old.entry.announcements);
        for new in entry.announcements.iter().filter(|new| !known.contains(new)) {
            if let Ok(topic) = new.topic.try_into().map(Topic) {
                let peer = entity.node_id();
                let body = new.body.clone();
                cx.report(PeerEvent::Announced { peer, entity, topic, body });
            }
        }
        self.peers.insert(entity, Peer { entry, doubted_until: None });
    }

    fn remove(&mut self, cx: &mut Cx<'_>, entity: EntityId) {
        if self.peers.remove(&entity).is_some() {
            cx.set_rights(entity, None);
            cx.remove_route(entity.node_id());
            cx.report(PeerEvent::Forgotten { peer: entity.node_id() });
        }
    }
}

/// Looks for a direct path of a relayed session. Both ends do so when it begins, which opens their translators.
fn punch(cx: &mut Cx<'_>, peer: &Peer) {
    let Some(session) = cx.live_session(peer.entry.addr.entity_id.node_id()) else { return };
    if cx.way(session).is_some_and(|way| way.is_routed) {
        peer.entry.addr.addrs.iter().for_each(|addr| cx.challenge(session, *addr));
    }
}

// It has no subprotocol numbers, and so no streams.
impl Protocol for Peers {
    fn on_message(&mut self, _: &mut Cx<'_>, _: StreamRef, _: Message) {}

    fn on_stream(&mut self, _: &mut Cx<'_>, _: StreamRef, _: StreamEvent) {}

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        if let PeerEvent::Announced { peer, topic, body, .. } = event
            && *peer == cx.node_id()
        {
            self.own.send_modify(|own| drop(own.insert(*topic, body.clone())));
        }
        if let PeerEvent::Up { entity, .. } = event
            && let Some(peer) = self.peers.get(entity)
        {
            punch(cx, peer);
        }
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.maintain_at
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        let is_offline = now.since(self.synced_at) >= MAX_OFFLINE;
        if is_offline {
            self.cursor = RosterCursor::default();
        }
        let is_over = |peer: &Peer| is_offline || peer.doubted_until.is_some_and(|end| end <= now);
        let over = self.peers.iter().filter(|(_, peer)| is_over(peer)).map(|(entity, _)| *entity);
        over.collect::<Vec<_>>().into_iter().for_each(|entity| self.remove(cx, entity));
        self.peers.values().for_each(|peer| punch(cx, peer));
        let doubts = self.peers.values().filter_map(|peer| peer.doubted_until);
        self.maintain_at = doubts.chain([now + PUNCH_INTERVAL]).min();
    }
}
