//! Tests whether other nodes can reach this node at a given address, for example through a port mapping.
//!
//! A NAT admits replies from any address to which the node has sent, so a packet from a neighbour proves
//! nothing. Instead the neighbour sends the first handshake packet from a fresh port. Only this node can answer
//! it, so the answer proves reachability. The neighbour does not finish the handshake.
//!
//! Invariants:
//! - A node probes a peer only at the host where it sees that peer.
//! - Probes are rate limited.
//! - Existing sessions are not affected.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use net_crypto::RngCore;
use net_mesh_core::limits::HANDSHAKE_RETRY_STEP;
use net_mesh_core::{Endpoint, EndpointConfig, Event};
use net_rpc::{CallOptions, HandlerFuture, RpcContext, RpcFailure, ServiceName, Status};
use net_types::limits::MAX_PACKET_BYTES;
use net_types::{EntityId, Instant, NodeId, PeerAddr, TokenBucket, lock};
use rand_core::OsRng;
use tokio::net::UdpSocket;

use crate::MeshNode;
use crate::limits::{MAX_REACH_ASKED, REACH_BURST, REACH_INTERVAL, REACH_TIME};
use crate::shared::Shared;
use crate::state::Handler;

/// The service that is asked. Its request is an address as text, its reply "yes" or "no".
const SERVICE: &str = "mesh.reach";

/// The service and its handler.
pub(crate) fn service(shared: &Arc<Shared>) -> Option<(ServiceName, Handler)> {
    let shared = Arc::downgrade(shared);
    let pace = Mutex::new(TokenBucket::default());
    let handler = move |context: RpcContext, body: Bytes| {
        let Some(addr) = asked_for(&shared, context.peer, &body) else {
            let detail = "a node is tried only at the host where it is seen";
            let failure = RpcFailure::new(Status::UNAUTHORIZED, "not_seen_there", detail);
            return HandlerFuture::ready(Err(failure));
        };
        let Some(node) = shared.upgrade() else {
            let failure = RpcFailure::new(Status::BACKPRESSURE, "ending", "ask another node");
            return HandlerFuture::ready(Err(failure));
        };
        if !lock(&pace).take(node.now(), REACH_INTERVAL, REACH_BURST) {
            let failure = RpcFailure::new(Status::BACKPRESSURE, "paced", "ask another node");
            return HandlerFuture::ready(Err(failure));
        }
        // It begins handshakes in the name of this node.
        let config = {
            let core = node.lock();
            let endpoint = core.mesh.endpoint();
            EndpointConfig::new(endpoint.identity().clone(), endpoint.secrets().clone())
        };
        HandlerFuture::later(async move {
            let is_reached = reaches(config, context.entity, addr);
            let is_reached = tokio::time::timeout(REACH_TIME, is_reached).await.ok().flatten();
            Ok(Bytes::from_static(if is_reached.is_some() { b"yes" } else { b"no" }))
        })
    };
    Some((ServiceName::new(SERVICE).ok()?, Handler::for_all(Arc::new(handler))))
}

/// The address in a request, if its sender is seen at that host.
fn asked_for(shared: &Weak<Shared>, peer: NodeId, body: &[u8]) -> Option<SocketAddr> {
    let addr: SocketAddr = std::str::from_utf8(body).ok()?.parse().ok()?;
    let shared = shared.upgrade()?;
    let core = shared.lock();
    let endpoint = core.mesh.endpoint();
    let way = endpoint.way(endpoint.live_session(peer)?)?;
    let is_seen = !way.is_routed && way.addr.ip().to_canonical() == addr.ip().to_canonical();
    (is_seen && addr.port() != 0).then_some(addr)
}

/// Returns once the node with this identity answers at an address.
async fn reaches(config: EndpointConfig, entity: EntityId, addr: SocketAddr) -> Option<()> {
    let any: IpAddr = match addr {
        SocketAddr::V4(_) => std::net::Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => std::net::Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    let origin = tokio::time::Instant::now();
    let now = || Instant::ZERO + origin.elapsed();
    let created_at = net_clock::since_epoch();
    let config = EndpointConfig { created_at_us: created_at.as_micros() as u64, ..config };
    let mut seed = [0; 32];
    OsRng.try_fill_bytes(&mut seed).ok()?;
    let mut endpoint = Endpoint::new(now(), config, seed).ok()?;
    endpoint.dial(now(), &PeerAddr::direct(entity, addr)).ok()?;
    let mut out = Vec::new();
    let mut received = vec![0; MAX_PACKET_BYTES];
    loop {
        while let Some(event) = endpoint.poll_event() {
            match event {
                // Nothing more is sent: without the proof of its keys, the peer forgets the handshake.
                Event::Connected { .. } => return Some(()),
                Event::DialFailed { .. } => return None,
                _ => {}
            }
        }
        while let Some(sent) = endpoint.poll_transmit(now(), &mut out, 1) {
            // What is lost is sent again.
            let _ = socket.send_to(&out, sent.to).await;
            out.clear();
        }
        let wait = endpoint.next_timeout().map_or(HANDSHAKE_RETRY_STEP, |at| at.since(now()));
        // Timers of the runtime are not finer.
        let wait = wait.max(Duration::from_millis(1));
        match tokio::time::timeout(wait, socket.recv_from(&mut received)).await {
            Ok(Ok((len, from))) => endpoint.handle_datagram(now(), from, &mut received[..len]),
            Ok(Err(_)) => tokio::time::sleep(HANDSHAKE_RETRY_STEP).await,
            Err(_) => endpoint.handle_timeout(now()),
        }
    }
}

/// Whether an address is in a network that this machine is in, so that its packets pass no gateway.
fn is_local(ip: IpAddr, interfaces: &[if_addrs::Interface]) -> bool {
    let prefix = |a: &[u8], b: &[u8], mask: &[u8]| {
        a.iter().zip(b).zip(mask).all(|((a, b), mask)| a & mask == b & mask)
    };
    interfaces.iter().filter(|interface| !interface.is_loopback()).any(|interface| {
        match (&interface.addr, ip.to_canonical()) {
            (if_addrs::IfAddr::V4(own), IpAddr::V4(ip)) => {
                prefix(&own.ip.octets(), &ip.octets(), &own.netmask.octets())
            }
            (if_addrs::IfAddr::V6(own), IpAddr::V6(ip)) => {
                prefix(&own.ip.octets(), &ip.octets(), &own.netmask.octets())
            }
            _ => false,
        }
    })
}

impl MeshNode {
    /// Asks a neighbour outside of the local networks to reach this node at an address, from where the node
    /// has sent nothing. `None` if none can tell.
    #[net_task::boxed]
    pub async fn is_reached_at(&self, addr: SocketAddr) -> Option<bool> {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
        let mut peers = self.peers();
        peers.retain(|(_, peer)| !peer.is_routed && !is_local(peer.addr.ip(), &interfaces));
        // Others each time, so that a wrong answer is not repeated.
        let start = OsRng.next_u32() as usize % peers.len().max(1);
        peers.rotate_left(start);
        let service = ServiceName::new(SERVICE).ok()?;
        for (peer, _) in peers.into_iter().take(MAX_REACH_ASKED) {
            let options = CallOptions { deadline: REACH_TIME * 2, ..CallOptions::default() };
            let reply = self.call(peer, &service, addr.to_string().into(), options).await;
            if let Ok(reply) = reply {
                return Some(reply.body == "yes");
            }
        }
        None
    }

    /// The address that [`MeshNode::set_mapped_addr`] set.
    pub fn mapped_addr(&self) -> Option<SocketAddr> {
        self.with_discovery(|discovery, _| discovery.mapped()).flatten()
    }

    /// Sets the address at which a gateway passes packets on to this node, which is told to the mesh.
    pub fn set_mapped_addr(&self, addr: Option<SocketAddr>) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        if let Some(discovery) = core.discovery {
            core.mesh.with(now, discovery, |discovery, cx| discovery.set_mapped(cx, addr));
            core.wake();
        }
    }
}
