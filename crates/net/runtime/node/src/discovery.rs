//! The node's API for listing the members of its mesh.
//!
//! Invariant: results are copies. Making them blocks the driver briefly for each node of the mesh.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use net_discovery::{Discovery, Known};
use net_types::{EntityId, Instant, NodeId, SubnetPath};

use crate::MeshNode;
use crate::limits::{MAX_FULLY_POLLED_NODES, POLLED_NODES};

/// A node of the mesh, as this one knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshMember {
    /// Its identity.
    pub entity: EntityId,
    /// Sessions between this node and it by the best way; 0 for this node itself.
    pub hops: u8,
    /// Time there by the best way, as the sessions on it measured it.
    pub time: Duration,
    /// Neighbours that lead to it, best first.
    pub next_hops: Vec<NodeId>,
    /// Its subnet.
    pub subnet: SubnetPath,
    /// Where others see it.
    pub addrs: Vec<SocketAddr>,
    /// The neighbours that it keeps, and their round trips; nearest first. It may have further sessions.
    pub neighbours: Vec<(NodeId, Duration)>,
    /// Whether it passes packets on.
    pub relays: bool,
    /// Time since something new was heard of it.
    pub silence: Duration,
}

impl MeshMember {
    fn of(known: &Known, now: Instant) -> Self {
        Self {
            entity: known.entity,
            hops: known.hops,
            time: Duration::from_micros(known.time_us.into()),
            next_hops: known.next_hops.clone(),
            subnet: known.presence.subnet,
            addrs: known.presence.addrs.clone(),
            neighbours: known.presence.neighbours.clone(),
            relays: known.presence.relays,
            silence: now.since(known.heard_at),
        }
    }
}

/// A neighbour's faults, each with how often it was seen, and how many times longer its ways count for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// What it did, in words, and how often.
    pub faults: Vec<(&'static str, u64)>,
    /// 1 once they are forgiven.
    pub factor: u32,
}

/// How the node's calls on local networks fare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalCalls {
    /// Its own addresses on the networks that it calls on; none without a network that takes multicast.
    pub addrs: Vec<Ipv4Addr>,
    /// Time since another node of the mesh was heard there, if one was.
    pub silence: Option<Duration>,
}

impl MeshNode {
    /// How the node's calls on local networks fare; `None` if it makes none.
    pub fn local_calls(&self) -> Option<LocalCalls> {
        let now = self.shared.now();
        let core = self.shared.lock();
        let lan = core.lan.as_ref()?;
        Some(LocalCalls { addrs: lan.addrs.clone(), silence: lan.heard_at.map(|at| now.since(at)) })
    }

    pub(crate) fn with_discovery<T>(
        &self,
        look: impl FnOnce(&Discovery, Instant) -> T,
    ) -> Option<T> {
        let now = self.shared.now();
        let core = self.shared.lock();
        Some(look(core.mesh.get(core.discovery?), now))
    }

    /// The nodes of the mesh that this one knows, itself included, by node id. Empty unless the node takes
    /// part in discovery, [`crate::MeshConfig::discovers`].
    pub fn members(&self) -> Vec<(NodeId, MeshMember)> {
        let members = self.with_discovery(|discovery, now| {
            discovery.nodes().map(|(id, known)| (id, MeshMember::of(known, now))).collect()
        });
        members.unwrap_or_default()
    }

    /// The nodes that a periodic check of `nodes` asks in every round: all others in a small mesh, or else the
    /// next few by id. So each node is watched by a few, and the sessions with all others can rest.
    pub fn polled(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let own = self.node_id();
        let mut others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != own).collect();
        if others.len() >= MAX_FULLY_POLLED_NODES {
            others.sort_unstable_by_key(|node| node.0.wrapping_sub(own.0));
            others.truncate(POLLED_NODES);
        }
        others
    }

    /// Whether another node seems to run with this one's key.
    pub fn has_duplicate_key(&self) -> bool {
        self.with_discovery(|discovery, now| discovery.has_duplicate_key(now)).unwrap_or_default()
    }

    /// What neighbours did that no correct node does.
    pub fn suspicions(&self) -> Vec<(NodeId, Suspicion)> {
        let suspicions = self.with_discovery(|discovery, now| {
            let of = |(id, standing): (NodeId, &net_discovery::NeighbourStatus)| {
                let faults =
                    net_discovery::Fault::ALL.map(|f| (f.label(), standing.counts[f as usize]));
                let faults = faults.into_iter().filter(|(_, count)| *count > 0).collect();
                (id, Suspicion { faults, factor: standing.factor(now) })
            };
            discovery.neighbour_statuses().map(of).collect()
        });
        suspicions.unwrap_or_default()
    }
}
