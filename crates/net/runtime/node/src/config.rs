//! The configuration of a node, and the errors of starting and connecting.
//!
//! Invariants: settings are read once, when the node binds; a failure to start names the setting or
//! the address.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use net_mesh_core::{ConfigError, DialError, EndpointConfig, Protocols};
use net_types::{Exit, Failure};
use thiserror::Error;

use crate::limits::SHUTDOWN_LINGER;
use crate::{EntityKeypair, MeshSecrets};

/// Settings of a node.
pub struct MeshConfig {
    /// Where to listen; port 0 picks a free one.
    pub bind: SocketAddr,
    /// Bytes asked of the kernel for each direction of the socket.
    pub socket_buffer_bytes: usize,
    /// Identity, secrets and limits of the endpoint.
    pub endpoint: EndpointConfig,
    /// Time that [`crate::MeshNode::shutdown`] gives peers to acknowledge what they were sent.
    pub linger: Duration,
    /// Whether the node takes part in discovery: it tells the mesh that it is here, learns of all other nodes
    /// and looks for neighbours. One that stays for a few calls does without.
    pub discovers: bool,
    /// Whether nodes of the mesh on the same local network find each other by multicast.
    pub calls_on_lan: bool,
    /// Addresses at which others reach the node, beside those that its neighbours see.
    pub public_addrs: Vec<SocketAddr>,
    /// The services that answer guests, each with its methods. Without any, the node admits no guests. A guest
    /// knows only the [guest key](MeshSecrets::guest_key), so these services must check the rights of callers.
    pub guest_services: &'static [&'static str],
    /// Protocols beside calls and the streams of applications, which every node has.
    pub protocols: Protocols,
}

impl MeshConfig {
    /// Defaults around an identity, a mesh secret and an address.
    pub fn new(identity: EntityKeypair, secrets: impl Into<MeshSecrets>, bind: SocketAddr) -> Self {
        let endpoint = EndpointConfig::new(identity, secrets);
        let protocols = Protocols::default();
        Self {
            bind,
            socket_buffer_bytes: 4 << 20,
            endpoint,
            linger: SHUTDOWN_LINGER,
            discovers: false,
            calls_on_lan: false,
            public_addrs: Vec::new(),
            guest_services: &[],
            protocols,
        }
    }
}

/// Why a node did not start.
#[derive(Debug, Error)]
pub enum BindError {
    /// The address cannot be used.
    #[error("cannot listen on UDP {addr}: {source}")]
    Socket {
        /// The address.
        addr: SocketAddr,
        /// The system's reason.
        source: io::Error,
    },
    /// A setting cannot be used.
    #[error("bad setting: {0}")]
    Config(#[from] ConfigError),
    /// The system gives no randomness.
    #[error("the system's random source failed: {0}")]
    Random(String),
}

/// Why there is no session with a peer.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConnectError {
    /// The dial failed.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The node shuts down.
    #[error("the node is shutting down")]
    Closed,
}

impl From<BindError> for Failure {
    fn from(error: BindError) -> Self {
        let exit = match error {
            BindError::Config(_) => Exit::Usage,
            BindError::Socket { .. } | BindError::Random(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        Self::new(Exit::NotConnected, error.to_string())
    }
}
