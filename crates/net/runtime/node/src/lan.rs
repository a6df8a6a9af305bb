//! Discovery on the local network: each node multicasts a beacon, and dials a few of the nodes that it
//! hears.
//!
//! Invariants:
//! - Multicast groups are joined repeatedly, because networks come and go. A missing network is not an error.
//! - A change of the machine's addresses resets the beacon interval.
//! - An unresponsive node is dialled at most once per [`LAN_DIAL_INTERVAL`].
//! - The table of heard nodes is bounded.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use net_discovery::{BEACON_BYTES, Beacon};
use net_types::{Backoff, EntityId, PeerAddr};
use rand_core::{OsRng, RngCore};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use crate::MeshNode;
use crate::limits::{
    LAN_BEACON_INTERVAL, LAN_BEACON_MAX_INTERVAL, LAN_DIAL_INTERVAL, MAX_LAN_NODES,
};
use crate::names::learn;
use crate::state::Lan;

/// The group, of those for use within an organisation (RFC 2365, 6.2), and its port.
const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 77, 66), 4_647);

/// Calls and listens until the node ends.
pub(crate) async fn run(node: MeshNode) {
    let mut networks = node.shared.networks.subscribe();
    let mut backoff = Backoff::new((LAN_BEACON_INTERVAL, LAN_BEACON_MAX_INTERVAL));
    while !node.is_ending() {
        let addrs = networks.borrow_and_update().clone();
        tokio::select! {
            () = call_and_listen(&node, &addrs, backoff.pause()) => {}
            _ = networks.changed() => {
                backoff.reset();
                node.with_lan(|lan| lan.dialled.clear());
            }
        }
    }
}

async fn call_and_listen(node: &MeshNode, addrs: &[IpAddr], time: Duration) {
    let until = tokio::time::Instant::now() + time;
    let opened = open(addrs);
    let joined = opened.as_ref().map_or(Vec::new(), |(_, joined)| joined.clone());
    node.with_lan(|lan| lan.addrs.clone_from(&joined));
    match opened {
        Ok((socket, _)) => {
            call(node, &socket, &joined).await;
            listen(node, &socket, until).await;
        }
        Err(error) => {
            tracing::debug!(target: "net::lan", %error, "no multicast here now");
            tokio::time::sleep_until(until).await;
        }
    }
}

fn unix_us() -> u64 {
    crate::wall_clock().0.saturating_mul(1_000)
}

/// A socket in the group on each network where the machine has one of `addrs` and multicast works.
fn open(addrs: &[IpAddr]) -> io::Result<(UdpSocket, Vec<Ipv4Addr>)> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    // Every node on the machine listens at the same port.
    socket.set_reuse_address(true)?;
    #[cfg(unix)]
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, GROUP.port())).into())?;
    let join = |ip: &IpAddr| match ip {
        IpAddr::V4(ip) => socket.join_multicast_v4(GROUP.ip(), ip).is_ok().then_some(*ip),
        IpAddr::V6(_) => None,
    };
    let joined: Vec<Ipv4Addr> = addrs.iter().filter_map(join).collect();
    if joined.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NetworkDown, "no network takes multicast"));
    }
    Ok((UdpSocket::from_std(socket.into())?, joined))
}

/// Calls once on each network, under each secret that the node accepts.
async fn call(node: &MeshNode, socket: &UdpSocket, addrs: &[Ipv4Addr]) {
    let beacon = Beacon { entity: node.entity_id(), port: node.local_addr().port() };
    let secrets = node.secrets();
    let calls = addrs.iter().flat_map(|ip| {
        let call = |secret| (*ip, beacon.encode(secret, *ip, unix_us()));
        secrets.accepted().map(call).collect::<Vec<_>>()
    });
    for (ip, bytes) in calls.collect::<Vec<_>>() {
        let sent = match socket2::SockRef::from(socket).set_multicast_if_v4(&ip) {
            Ok(()) => socket.send_to(&bytes, GROUP).await,
            Err(error) => Err(error),
        };
        if let Err(error) = sent {
            tracing::debug!(target: "net::lan", %ip, %error, "a call was not sent");
        }
    }
}

/// Dials those that are heard.
async fn listen(node: &MeshNode, socket: &UdpSocket, until: tokio::time::Instant) {
    // One byte more tells a longer datagram apart.
    let mut buffer = [0; BEACON_BYTES + 1];
    while let Ok(received) = tokio::time::timeout_at(until, socket.recv_from(&mut buffer)).await {
        let Ok((len, from)) = received else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let IpAddr::V4(ip) = from.ip() else { continue };
        let secrets = node.secrets();
        let now_us = unix_us();
        let mut accepted = secrets.accepted();
        let heard = accepted.find_map(|one| Beacon::decode(&buffer[..len], one, ip, now_us));
        let Some(beacon) = heard else { continue };
        let addr = SocketAddr::new(from.ip(), beacon.port);
        if node.hear_on_lan(beacon.entity, addr) {
            let node = node.clone();
            tokio::spawn(async move { node.dial_on_lan(beacon.entity, addr).await });
        }
    }
}

impl MeshNode {
    fn with_lan<T>(&self, act: impl FnOnce(&mut Lan) -> T) -> T {
        act(self.shared.lock().lan.get_or_insert_default())
    }

    /// A node is heard at an address; true if it is to be dialled there. Otherwise the address serves a later
    /// dial, or a session that falls silent: both ends may have moved.
    fn hear_on_lan(&self, entity: EntityId, addr: SocketAddr) -> bool {
        let now = self.shared.now();
        let id = entity.node_id();
        if id == self.node_id() {
            return false;
        }
        let random = OsRng.next_u64();
        let is_wanted = self.with_discovery(|discovery, _| discovery.wants_neighbour(id, random));
        let is_wanted = is_wanted.unwrap_or(true) && !self.has_session(id);
        if !is_wanted {
            learn(&self.shared, entity, &[addr]);
        }
        self.with_lan(|lan| {
            lan.heard_at = Some(now);
            lan.dialled.retain(|_, at| now.since(*at) < LAN_DIAL_INTERVAL);
            let is_due =
                is_wanted && !lan.dialled.contains_key(&id) && lan.dialled.len() < MAX_LAN_NODES;
            if is_due {
                lan.dialled.insert(id, now);
            }
            is_due
        })
    }

    async fn dial_on_lan(&self, entity: EntityId, addr: SocketAddr) {
        let id = entity.node_id();
        tracing::info!(target: "net::lan", %id, %addr, "a node of the mesh is near");
        match self.connect(&PeerAddr::direct(entity, addr)).await {
            Ok(_) => drop(self.with_lan(|lan| lan.dialled.remove(&id))),
            Err(error) => tracing::info!(target: "net::lan", %id, %error, "it cannot be reached"),
        }
    }
}
