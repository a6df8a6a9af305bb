//! The configuration of an endpoint.
//!
//! Invariants: an endpoint holds only settings that [`EndpointConfig::check`] accepts, and they do
//! not change afterwards.

use core::time::Duration;
use std::collections::BTreeSet;

use net_crypto::{EntityKeypair, MeshSecret, MeshSecrets};
use net_types::limits::{
    BASE_DATAGRAM_BYTES, HEARTBEAT_INTERVAL, MAX_PACKET_BYTES, MAX_PEER_ADDRS,
};
use net_types::{EntityId, SubnetPath};
use net_wire::limits::ROUTING_HEADER_BYTES;
use thiserror::Error;

use crate::limits::{MAX_DIALLED_ADDRS, MAX_NODE_MEMORY_BYTES};

/// Which holders of the mesh secret an endpoint talks to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerPolicy {
    /// Every holder of the mesh secret.
    Open,
    /// Only these identities.
    Only(BTreeSet<EntityId>),
}

impl PeerPolicy {
    pub(crate) fn allows(&self, entity: &EntityId) -> bool {
        match self {
            Self::Open => true,
            Self::Only(allowed) => allowed.contains(entity),
        }
    }
}

/// Which packets a node passes on. It cannot read them, and sends none to an address that is not a neighbour's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayPolicy {
    /// None.
    Off,
    /// Those between two neighbours.
    Peers,
    /// All that neighbours hand it.
    Mesh,
}

/// Settings of an endpoint.
pub struct EndpointConfig {
    /// The node's identity.
    pub identity: EntityKeypair,
    /// The mesh secret, or two while the mesh changes to a new one.
    pub secrets: MeshSecrets,
    /// Whether an all-zero secret, a mesh without one, is meant.
    pub allow_open_mesh: bool,
    /// Whether holders of the [guest key](MeshSecrets::guest_key) get sessions. Only protocols that
    /// [serve guests](crate::Protocol::serves_guests) hear of them.
    pub admits_guests: bool,
    /// Whether the secret proves nothing, so that this node and its peers need [rights](crate::Cx::set_rights).
    pub is_restricted: bool,
    /// Which identities may be peers.
    pub policy: PeerPolicy,
    /// Where the node is in the tree of subnets.
    pub subnet: SubnetPath,
    /// Which packets between other nodes are passed on.
    pub relay: RelayPolicy,
    /// Largest datagram this node takes, from 1,232 to 8,210 bytes.
    pub max_datagram_bytes: usize,
    /// Bytes that all sessions hold together; beyond it the one with the most is closed.
    pub max_memory_bytes: usize,
    /// Addresses that the node uses at the same time of those that it sent to first. Home routers have capacity
    /// for little more; a node without a NAT before it may have as many as it likes.
    pub max_dialled_addrs: usize,
    /// Silence after which a session sends a heartbeat, 50 ms to 4 s.
    pub heartbeat_interval: Duration,
    /// Whether sessions that are not used become quiet, which saves packets. The loss of such a peer shows when
    /// it is used again, or after a minute or two.
    pub may_idle: bool,
    /// Whether AES-256-GCM is offered; it should be exactly when the CPU has AES instructions.
    pub offer_aes: bool,
    /// Epoch of this identity's signatures.
    pub generation: u32,
    /// The wall clock when the endpoint is created, in Unix microseconds. Peers tell the newest handshake
    /// of an identity by it; a clock that is wrong does no harm otherwise.
    pub created_at_us: u64,
}

impl EndpointConfig {
    /// Defaults around an identity and a mesh secret.
    pub fn new(identity: EntityKeypair, secrets: impl Into<MeshSecrets>) -> Self {
        Self {
            identity,
            secrets: secrets.into(),
            allow_open_mesh: false,
            admits_guests: false,
            is_restricted: false,
            policy: PeerPolicy::Open,
            subnet: SubnetPath::default(),
            relay: RelayPolicy::Mesh,
            max_datagram_bytes: MAX_PACKET_BYTES + ROUTING_HEADER_BYTES,
            max_memory_bytes: MAX_NODE_MEMORY_BYTES,
            max_dialled_addrs: MAX_DIALLED_ADDRS,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            may_idle: false,
            offer_aes: net_crypto::has_hardware_aes(),
            generation: 0,
            created_at_us: 0,
        }
    }

    /// What a caller may show in a handshake. The guest key comes last.
    pub(crate) fn accepted_keys(&self) -> impl Iterator<Item = MeshSecret> {
        let guest = self.admits_guests.then(|| self.secrets.guest_key());
        self.secrets.accepted().cloned().chain(guest)
    }

    pub(crate) fn check_secrets(
        secrets: &MeshSecrets,
        allow_open_mesh: bool,
    ) -> Result<(), ConfigError> {
        if !allow_open_mesh && secrets.accepted().any(MeshSecret::is_open) {
            Err(ConfigError {
                field: "secrets",
                reason: "an all-zero secret needs allow_open_mesh",
            })
        } else {
            Ok(())
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let field = |field, reason| Err(ConfigError { field, reason });
        Self::check_secrets(&self.secrets, self.allow_open_mesh)?;
        let largest = MAX_PACKET_BYTES + ROUTING_HEADER_BYTES;
        if !(BASE_DATAGRAM_BYTES..=largest).contains(&self.max_datagram_bytes) {
            return field("max_datagram_bytes", "must be 1,232 to 8,210");
        }
        if self.max_dialled_addrs < MAX_PEER_ADDRS {
            return field("max_dialled_addrs", "must be 8 or more, as many as one peer has");
        }
        // Four seconds keep three heartbeats below the session timeout.
        let beats = Duration::from_millis(50)..=Duration::from_secs(4);
        if !beats.contains(&self.heartbeat_interval) {
            return field("heartbeat_interval", "must be 50 ms to 4 s");
        }
        Ok(())
    }
}

/// A setting that cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("{field}: {reason}")]
pub struct ConfigError {
    /// The setting.
    pub field: &'static str,
    /// What is wrong and what would be right.
    pub reason: &'static str,
}
