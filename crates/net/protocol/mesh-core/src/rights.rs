//! The rights of nodes that do not have the mesh secret.
//!
//! A node with the secret may do everything. A [restricted](crate::EndpointConfig::is_restricted) node knows
//! only the guest key, like its peers. An authority, such as a cluster, tells it the rights of each peer.
//!
//! Invariants: a restricted node answers the handshakes of listed peers alone; the sessions with a peer end
//! when its rights change, so that no call or subscription outlives its right.

use std::collections::BTreeMap;
use std::sync::Arc;

use net_types::{EntityId, Instant, NodeId};

use crate::{Cx, Endpoint};

/// A use of a channel or a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Publishes on a channel.
    Publish,
    /// Subscribes to a channel.
    Subscribe,
    /// Joins a queue group of a channel, and so takes events from its other members. Includes `Subscribe`.
    Consume,
    /// Answers the calls of a method, or reserves a resource.
    Serve,
    /// Calls a method.
    Call,
}

impl Verb {
    fn name(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Subscribe => "subscribe",
            Self::Consume => "consume",
            Self::Serve => "serve",
            Self::Call => "call",
        }
    }

    /// Whether nodes that do this and `other` with one name must know each other. Servers share reservations.
    fn meets(self, other: Self) -> bool {
        match self {
            Self::Publish => matches!(other, Self::Subscribe | Self::Consume),
            Self::Subscribe | Self::Consume => other == Self::Publish,
            Self::Serve => matches!(other, Self::Call | Self::Serve),
            Self::Call => other == Self::Serve,
        }
    }
}

/// A node lacks a right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("permission denied: this needs a token with the capability {}:{name}", verb.name())]
pub struct NoRight {
    verb: Verb,
    name: String,
}

/// Verbs, each for the names that start with a prefix. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights(Arc<[(Verb, String)]>);

impl FromIterator<(Verb, String)> for Rights {
    fn from_iter<T: IntoIterator<Item = (Verb, String)>>(rights: T) -> Self {
        Self(rights.into_iter().collect())
    }
}

impl Rights {
    /// Fails unless one of the rights covers a name.
    pub fn check(&self, verb: Verb, name: &str) -> Result<(), NoRight> {
        let covers = |own: Verb| own == verb || (own, verb) == (Verb::Consume, Verb::Subscribe);
        if self.0.iter().any(|(own, prefix)| covers(*own) && name.starts_with(prefix)) {
            Ok(())
        } else {
            Err(NoRight { verb, name: name.to_owned() })
        }
    }

    /// Whether the holders of both may have business with each other.
    pub fn meets(&self, other: &Self) -> bool {
        self.0.iter().any(|(verb, prefix)| {
            let mut others = other.0.iter().filter(|(other, _)| verb.meets(*other));
            others.any(|(_, other)| prefix.starts_with(other) || other.starts_with(prefix))
        })
    }
}

/// The rights of a restricted node and its peers. The authority bounds their number.
pub(crate) type RightsTable = BTreeMap<EntityId, Rights>;

impl Endpoint {
    /// See [`crate::EndpointConfig::is_restricted`].
    pub fn is_restricted(&self) -> bool {
        self.config.is_restricted
    }

    /// Fails if a peer, or this node, lacks a right.
    pub fn check_right(&self, node: EntityId, verb: Verb, name: &str) -> Result<(), NoRight> {
        match self.rights.get(&node) {
            _ if !self.config.is_restricted => Ok(()),
            Some(rights) => rights.check(verb, name),
            None => Rights::default().check(verb, name),
        }
    }

    /// Whether the node answers the handshake of a peer.
    pub(crate) fn answers(&self, peer: &EntityId) -> bool {
        self.config.policy.allows(peer)
            && (!self.config.is_restricted || self.rights.contains_key(peer))
    }

    fn set_rights(&mut self, now: Instant, node: EntityId, rights: Option<Rights>) {
        let before = match rights.clone() {
            Some(rights) => self.rights.insert(node, rights),
            None => self.rights.remove(&node),
        };
        if before.is_some() && before != rights {
            self.disconnect(now, node.node_id());
        }
    }

    /// Sets whether this node relays between a guest and the other guests for which it does.
    pub fn relay_for_guest(&mut self, guest: NodeId, should_relay: bool) {
        if should_relay {
            self.relayed_guests.insert(guest)
        } else {
            self.relayed_guests.remove(&guest)
        };
        if let Some(slot) = self.peers.get(&guest).and_then(|peer| peer.live) {
            self.note_neighbour(slot);
        }
    }
}

impl Cx<'_> {
    /// See [`crate::EndpointConfig::is_restricted`].
    pub fn is_restricted(&self) -> bool {
        self.endpoint.is_restricted()
    }

    /// Fails if a peer lacks a right.
    pub fn check_right(&self, peer: EntityId, verb: Verb, name: &str) -> Result<(), NoRight> {
        self.endpoint.check_right(peer, verb, name)
    }

    /// Fails if this node lacks a right. Peers check it again; this gives the application a clear error.
    pub fn check_own_right(&self, verb: Verb, name: &str) -> Result<(), NoRight> {
        self.check_right(self.endpoint.entity_id(), verb, name)
    }

    /// Sets the rights of a restricted node or of its peer; `None` takes the peer off the list.
    pub fn set_rights(&mut self, node: EntityId, rights: Option<Rights>) {
        self.endpoint.set_rights(self.now, node, rights);
    }
}
