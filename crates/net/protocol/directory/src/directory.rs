//! The directory protocol: announces this node's offer, and indexes the offers of all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use net_caps::{CapabilityIndex, CapabilitySet, Predicate, SERVICE, Subject};
use net_mesh_core::{
    Cx, Message, PeerEvent, Protocol, ResetReason, StreamEvent, StreamRef, Topic, Verb,
};
use net_types::limits::MAX_OFFER_WAIT;
use net_types::{EntityId, Instant, NodeId};

use crate::claims::Claims;
use crate::limits::{MAX_FOUND_SERVICES, OFFER_INTERVAL, SERVICE_DELAY};
use crate::offer::parent;
use crate::own::Own;
use crate::{Callers, Group, Offer, OfferError, State};

/// A node and what it offers.
#[derive(Clone, Debug)]
pub struct Known {
    /// Its identity, which signed the offer.
    pub entity: EntityId,
    /// What it offers.
    pub offer: Offer,
}

/// What became of offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryCounts {
    /// Nodes that offer something.
    pub nodes: u64,
    /// Offers that were taken, of new nodes or in place of older ones.
    pub taken: u64,
    /// Offers that cannot be read, be it that their node is newer.
    pub unreadable: u64,
    /// Offers that found the index full.
    pub refused: u64,
    /// Searches.
    pub searches: u64,
}

/// The protocol that announces this node's offer and indexes the offers of all nodes.
#[derive(Default)]
pub struct Directory {
    own: Own,
    own_capabilities: Arc<CapabilitySet>,
    /// What this node announces next, and when.
    next: Option<(Instant, Bytes)>,
    /// The part that it waits for before it says anything, and until when.
    awaited: Option<(&'static str, Instant)>,
    /// When it may speak again.
    may_announce_at: Instant,
    offers: BTreeMap<NodeId, Known>,
    index: CapabilityIndex,
    claims: Claims,
    /// Nodes that answer a service, and take calls now, by its name.
    found: BTreeMap<String, Arc<[NodeId]>>,
    counts: DirectoryCounts,
}

impl Directory {
    /// What became of offers so far.
    pub fn counts(&self) -> DirectoryCounts {
        DirectoryCounts { nodes: self.offers.len() as u64, ..self.counts }
    }

    /// What this node can do now. Its announcement may be older.
    pub fn own_capabilities(&self) -> &Arc<CapabilitySet> {
        &self.own_capabilities
    }

    /// What a node offers.
    pub fn get(&self, node: NodeId) -> Option<&Known> {
        self.offers.get(&node)
    }

    /// All nodes that offer something.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &Known)> {
        self.offers.iter().map(|(id, known)| (*id, known))
    }

    /// Nodes whose capabilities a predicate matches, by id.
    pub fn find(&mut self, predicate: &Predicate) -> Vec<NodeId> {
        self.counts.searches += 1;
        self.index.find(predicate)
    }

    /// Says nothing until a part has declared what it can do, for [`MAX_OFFER_WAIT`] at most. Others would take
    /// the rest for the whole, in place of what this node said before it started again.
    pub fn wait_for(&mut self, cx: &Cx<'_>, part: &'static str) {
        self.awaited = Some((part, cx.now() + MAX_OFFER_WAIT));
    }

    /// Changes this node's offer. It is announced within [`OFFER_INTERVAL`], together with what changes until
    /// then.
    fn change(&mut self, now: Instant, change: impl FnOnce(&mut Own)) -> Result<(), OfferError> {
        let mut own = self.own.clone();
        change(&mut own);
        let (bytes, capabilities) = own.encode()?;
        (self.own, self.own_capabilities) = (own, capabilities);
        let at = self.next.as_ref().map_or(self.may_announce_at.max(now), |(at, _)| *at);
        self.next = Some((at, bytes));
        Ok(())
    }

    /// Sets what one part of this node says that it can do, in place of what that part said before.
    pub fn declare(
        &mut self,
        cx: &Cx<'_>,
        part: &'static str,
        capabilities: Arc<CapabilitySet>,
    ) -> Result<(), OfferError> {
        self.awaited.take_if(|(awaited, _)| *awaited == part);
        if self.own.parts.get(part) == Some(&capabilities) {
            return Ok(());
        }
        self.change(cx.now(), |own| drop(own.parts.insert(part, capabilities)))
    }

    /// Announces a service that is answered here, and who may call it.
    pub fn serve(
        &mut self,
        cx: &Cx<'_>,
        service: &str,
        callers: Callers,
    ) -> Result<(), OfferError> {
        let at = cx.now() + SERVICE_DELAY;
        self.change(at, |own| drop(own.services.insert(service.to_owned(), callers)))
    }

    /// Announces a key and a value of metadata as long as a service is answered here.
    pub fn describe(
        &mut self,
        cx: &Cx<'_>,
        service: &str,
        pair: (String, String),
    ) -> Result<(), OfferError> {
        self.change(cx.now(), |own| drop(own.descriptions.insert(service.to_owned(), pair)))
    }

    /// Takes back a service.
    pub fn unserve(&mut self, cx: &Cx<'_>, service: &str) {
        // Less than before always fits.
        let _ = self.change(cx.now(), |own| {
            own.services.remove(service);
            own.descriptions.remove(service);
        });
    }

    /// Says whether this node takes work.
    pub fn set_state(&mut self, cx: &Cx<'_>, state: State) {
        if self.own.state != state {
            // The state takes one byte, whatever it is.
            let _ = self.change(cx.now(), |own| own.state = state);
        }
    }

    /// Stands in line for a resource.
    pub fn claim(&mut self, cx: &Cx<'_>, resource: &str) -> Result<(), OfferError> {
        cx.check_own_right(Verb::Serve, resource)?;
        if self.own.claims.contains_key(resource) {
            return Ok(());
        }
        let number = self.claims.next_number(resource);
        // Others must hear of it before it counts.
        self.awaited = None;
        self.change(cx.now(), |own| _ = own.claims.insert(resource.to_owned(), number))
    }

    /// Gives a resource up, or the position in its line.
    pub fn release(&mut self, cx: &Cx<'_>, resource: &str) {
        let _ = self.change(cx.now(), |own| _ = own.claims.remove(resource));
    }

    /// The node that holds a resource now.
    pub fn holder(&self, resource: &str) -> Option<NodeId> {
        self.claims.holder(resource)
    }

    /// The nodes that claim each resource, in their order. The first is the holder.
    pub fn claims(&self) -> BTreeMap<String, Vec<NodeId>> {
        self.claims.lines()
    }

    /// Nodes that answer a service and take calls now: those that announce it, or the service whose method it
    /// is, the name up to its last dot. Those that are busy are among them only if all are.
    pub fn providers(&mut self, service: &str) -> Arc<[NodeId]> {
        if let Some(found) = self.found.get(service) {
            return found.clone();
        }
        let available = self.providers_in(service, State::Available);
        let found =
            if available.is_empty() { self.providers_in(service, State::Busy) } else { available };
        if self.found.len() >= MAX_FOUND_SERVICES {
            self.found.clear();
        }
        self.found.insert(service.to_owned(), found.clone());
        found
    }

    /// Nodes in one state that answer a service. It searches the index each time.
    pub fn providers_in(&mut self, service: &str, state: State) -> Arc<[NodeId]> {
        let names = [Some(service), parent(service)].into_iter().flatten();
        let answers = |name: &str| Subject::tag(SERVICE).ok().map(|key| key.is(name));
        let nodes: BTreeSet<NodeId> =
            names.filter_map(answers).flat_map(|answers| self.index.find(&answers)).collect();
        let is_in_state = |id: &NodeId| self.offers.get(id).is_some_and(|k| k.offer.state == state);
        nodes.into_iter().filter(is_in_state).collect()
    }

    /// Whether a node says that this one, a member of `groups`, may call its service.
    pub fn admits(
        &self,
        provider: NodeId,
        service: &str,
        own: NodeId,
        groups: &BTreeSet<Group>,
    ) -> bool {
        let known = self.offers.get(&provider);
        let callers = known.and_then(|known| known.offer.callers(service));
        callers.is_none_or(|callers| callers.admit(own, |group| groups.contains(group)))
    }

    fn take(&mut self, node: NodeId, entity: EntityId, body: &Bytes) {
        let Ok(offer) = Offer::decode(body) else {
            self.counts.unreadable += 1;
            return self.forget(node);
        };
        if !self.index.put(node, offer.capabilities.clone()) {
            self.counts.refused += 1;
            return self.forget(node);
        }
        self.counts.taken += 1;
        let before = self.offers.remove(&node).map(|known| known.offer.claims).unwrap_or_default();
        before.keys().for_each(|resource| self.claims.remove(node, resource));
        for (resource, number) in &offer.claims {
            self.claims.add(node, resource, *number);
        }
        self.offers.insert(node, Known { entity, offer });
        self.found.clear();
    }

    fn forget(&mut self, node: NodeId) {
        if let Some(known) = self.offers.remove(&node) {
            known.offer.claims.keys().for_each(|resource| self.claims.remove(node, resource));
            self.index.remove(node);
            self.found.clear();
        }
    }
}

impl Protocol for Directory {
    fn on_message(&mut self, _: &mut Cx<'_>, _: StreamRef, _: Message) {}

    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, _: StreamEvent) {
        cx.reset_stream(stream.session, stream.id, ResetReason::Refused);
    }

    fn on_peer(&mut self, _: &mut Cx<'_>, event: &PeerEvent) {
        match event {
            PeerEvent::Announced { peer, entity, topic: Topic::OFFER, body } => {
                if body.is_empty() {
                    self.forget(*peer);
                } else {
                    self.take(*peer, *entity, body);
                }
            }
            PeerEvent::Forgotten { peer } => self.forget(*peer),
            PeerEvent::Announced { .. }
            | PeerEvent::Up { .. }
            | PeerEvent::Down { .. }
            | PeerEvent::Displaced { .. }
            | PeerEvent::PathNarrow { .. }
            | PeerEvent::Dialling { .. }
            | PeerEvent::DialFailed { .. }
            | PeerEvent::Parted { .. } => {}
        }
    }

    fn next_timeout(&self) -> Option<Instant> {
        let (at, _) = self.next.as_ref()?;
        Some(self.awaited.map_or(*at, |(_, until)| until.max(*at)))
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        if self.next_timeout().is_some_and(|at| at <= cx.now())
            && let Some((_, body)) = self.next.take()
        {
            self.may_announce_at = cx.now() + OFFER_INTERVAL;
            cx.announce(Topic::OFFER, body);
        }
    }

    fn check_invariants(&self) {
        assert_eq!(self.index.len(), self.offers.len());
    }
}
