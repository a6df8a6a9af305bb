//! [`Client`]: connects to a cluster and sends requests.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::limits::DEFAULT_REQUEST_DEADLINE;
use aspen_api::{ApiError, ClusterTicket, EncodedReply, Request, RequestId};
use bytes::Bytes;
use net_node::{BindError, EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_types::{EntityId, lock};
use rand_core::{OsRng, RngCore};
use thiserror::Error;
use tokio::time::Instant;

use crate::classify::unanswered;
use crate::discovery::Discovery;
use crate::follow::follow_members;
use crate::requests::Requests;
use crate::routing::Routing;

/// Settings of a client.
pub struct ClientOptions {
    /// Time for one request, all attempts together.
    pub deadline: Duration,
    /// The identity to appear with; absent makes one up.
    pub identity: Option<EntityKeypair>,
    /// Whether to ask a leader that is named by a member but not in the ticket.
    pub should_follow_leader: bool,
    /// A capability token to send with every request.
    pub token: Option<Bytes>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            deadline: DEFAULT_REQUEST_DEADLINE,
            identity: None,
            should_follow_leader: true,
            token: None,
        }
    }
}

/// Why there is no client.
#[derive(Debug, Error)]
pub enum ConnectError {
    /// The ticket names no member.
    #[error("the ticket names no member of the cluster")]
    NoPeers,
    /// The system gives no randomness.
    #[error("the system's random source failed: {0}")]
    Random(String),
    /// No socket.
    #[error(transparent)]
    Bind(#[from] BindError),
}

/// A cluster, as a program holds it. Cheap to clone; clones share sessions and what is known about
/// the leader.
///
/// A write keeps one id, and the client one identity, through all attempts and sessions, so that it is
/// applied at most once however often it had to be sent.
#[derive(Clone)]
pub struct Client {
    pub(crate) requests: Arc<Requests>,
}

impl Client {
    /// A client of the cluster that a ticket names, on a node of its own, which runs on the present
    /// tokio runtime. Sessions are made when they are first needed.
    pub fn connect(ticket: &ClusterTicket, options: ClientOptions) -> Result<Self, ConnectError> {
        let discovery = Discovery::of(ticket).filter(|_| options.should_follow_leader);
        let peers = discovery.as_ref().map_or(ticket.peers(), |it| &it.members).to_vec();
        let bind = bind_address(&peers).ok_or(ConnectError::NoPeers)?;
        let identity = match options.identity.clone() {
            Some(identity) => identity,
            None => {
                let mut seed = [0; 32];
                OsRng
                    .try_fill_bytes(&mut seed)
                    .map_err(|error| ConnectError::Random(error.to_string()))?;
                EntityKeypair::from_seed(seed)
            }
        };
        let secret = MeshSecret::new(ticket.mesh_key.0);
        // What a client sent and got no answer to is settled by no acknowledgement.
        let config =
            MeshConfig { linger: Duration::ZERO, ..MeshConfig::new(identity, secret, bind) };
        let node = MeshNode::bind(config)?;
        let routing = Routing::new(node, peers, options.token, options.should_follow_leader);
        Ok(Self::start(routing, options.deadline, discovery))
    }

    /// A client over a node that exists already, inside its tokio runtime. `peers` are the members to
    /// ask, in order, until one of them tells who the members are.
    pub fn over(
        node: MeshNode,
        peers: Vec<PeerAddr>,
        options: ClientOptions,
    ) -> Result<Self, ConnectError> {
        if peers.is_empty() {
            return Err(ConnectError::NoPeers);
        }
        let routing = Routing::new(node, peers, options.token, options.should_follow_leader);
        Ok(Self::start(routing, options.deadline, None))
    }

    /// A client of the same cluster with the same token, over another node.
    #[must_use]
    pub fn on(&self, node: MeshNode) -> Self {
        let routing = &self.requests.routing;
        let discovery = lock(&routing.discovery).clone();
        Self::start(routing.on(node), self.requests.deadline, discovery)
    }

    fn start(routing: Routing, deadline: Duration, discovery: Option<Discovery>) -> Self {
        lock(&routing.discovery).clone_from(&discovery);
        let requests = Arc::new(Requests::new(routing, deadline));
        if let Some(discovery) = discovery {
            net_task::spawn(discovery.run(Arc::downgrade(&requests)));
        } else {
            let _ = requests.routing.has_searched.set(());
        }
        let doubt = requests.routing.doubt.clone();
        net_task::spawn(follow_members(Arc::downgrade(&requests), doubt));
        Self { requests }
    }

    /// The highest epoch that the client has seen, if it follows a cluster with a lasting identity.
    pub fn epoch(&self) -> Option<aspen_api::Epoch> {
        lock(&self.requests.routing.discovery).as_ref().map(|it| it.identity.epoch)
    }

    /// The time that a request has, with all retries.
    pub fn deadline(&self) -> Duration {
        self.requests.deadline
    }

    /// Carries out one request within the client's deadline.
    ///
    /// `TIMEOUT`, `SESSION_EXPIRED` and `INTERNAL_ERROR` leave open whether a write happened; with
    /// any other error it did not and will not. A write that a node leaves open is asked again; if
    /// no answer settles it, `TIMEOUT` is returned, whatever later attempts were refused with.
    pub async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        self.send_within(request, self.requests.deadline).await
    }

    /// Carries out one request within a deadline of its own.
    pub async fn send_within<R: Request>(
        &self,
        request: R,
        deadline: Duration,
    ) -> Result<R::Reply, ApiError> {
        self.requests.send(request, deadline).await
    }

    /// Asks one node, once: what it says of itself.
    pub async fn send_to<R: Request>(
        &self,
        peer: &PeerAddr,
        request: R,
    ) -> Result<R::Reply, ApiError> {
        request.check()?;
        let body = self.requests.routing.frame(&request, RequestId::NONE);
        self.send_frame_to(peer, body).await?.decode()
    }

    #[net_task::boxed]
    async fn send_frame_to(&self, peer: &PeerAddr, body: Bytes) -> Result<EncodedReply, ApiError> {
        let until = Instant::now() + self.requests.deadline;
        let _permit = self.requests.permit(until).await?;
        let left = until.saturating_duration_since(Instant::now());
        let answer = self.requests.routing.call(peer, body, left).await;
        answer.map_err(|error| unanswered(&error))?.result
    }

    /// The mesh node underneath.
    pub fn node(&self) -> &MeshNode {
        &self.requests.routing.node
    }

    /// The record of its token, for services of the mesh that check it themselves.
    pub fn token(&self) -> Option<Bytes> {
        lock(&self.requests.routing.token).clone()
    }

    /// Sends another token from the next request on, such as a renewed token. Clones of the client do so too.
    pub fn set_token(&self, record: Bytes) {
        *lock(&self.requests.routing.token) = Some(record);
    }

    /// Ends all sessions. Requests under way fail.
    #[net_task::boxed]
    pub async fn shutdown(&self) {
        self.requests.routing.node.shutdown().await;
    }
}

/// Any port of the family of the first address, on loopback if all addresses are.
fn bind_address(peers: &[PeerAddr]) -> Option<SocketAddr> {
    let mut addrs = peers.iter().flat_map(|peer| &peer.addrs);
    let is_loopback = addrs.clone().all(|addr| addr.ip().is_loopback());
    let ip = match (addrs.next()?, is_loopback) {
        (SocketAddr::V4(_), true) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        (SocketAddr::V4(_), false) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        (SocketAddr::V6(_), true) => IpAddr::V6(Ipv6Addr::LOCALHOST),
        (SocketAddr::V6(_), false) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    Some(SocketAddr::new(ip, 0))
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let peers: Vec<EntityId> = lock(&self.requests.routing.peers).entities().collect();
        f.debug_struct("Client").field("peers", &peers).finish_non_exhaustive()
    }
}
