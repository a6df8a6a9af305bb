//! Asks who is at an address or a DNS name. [`Lookup`] has the protocol.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use net_crypto::MeshSecret;
use net_mesh_core::Lookup;
use net_mesh_core::limits::LOOKUP_QUERY_BYTES;
use rand_core::{OsRng, RngCore};
use tokio::net::UdpSocket;

use crate::MeshNode;
use crate::limits::MAX_LOOKUP_ADDRS;

/// The wait after each attempt, in milliseconds.
const WAITS_MS: [u64; 3] = [100, 300, 600];

impl MeshNode {
    /// Has [`look_up`] with this key get an answer from this node, of up to 447 bytes.
    pub fn answer_lookups(&self, key: MeshSecret, answer: Vec<u8>) {
        self.shared.lock().mesh.endpoint_mut().answer_lookups(key, answer);
    }
}

async fn ask(key: MeshSecret, addr: SocketAddr) -> Option<(SocketAddr, Vec<u8>)> {
    let mut lookup = Lookup { key, nonce: [0; 16] };
    OsRng.try_fill_bytes(&mut lookup.nonce).ok()?;
    let any: IpAddr =
        if addr.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // Not connected: a machine with several addresses may answer from another one.
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    let mut buffer = [0; LOOKUP_QUERY_BYTES];
    for wait in WAITS_MS.map(Duration::from_millis) {
        socket.send_to(&lookup.query(), addr).await.ok()?;
        if let Ok(Ok((len, _))) = tokio::time::timeout(wait, socket.recv_from(&mut buffer)).await
            && let Some(answer) = lookup.read_answer(&buffer[..len])
        {
            return Some((addr, answer));
        }
    }
    None
}

async fn resolve(host_port: String) -> Vec<SocketAddr> {
    if let Ok(addr) = host_port.parse() {
        return vec![addr];
    }
    crate::names::resolve(host_port.clone()).await.unwrap_or_else(|error| {
        tracing::debug!(target: "net::node", host_port, %error, "cannot resolve a name");
        Vec::new()
    })
}

/// Asks all addresses of some `host:port` at once, and yields the answers as they arrive. An address has one
/// second. The system's resolver has no limit, so give the stream a deadline.
pub fn look_up(key: MeshSecret, targets: Vec<String>) -> BoxStream<'static, (SocketAddr, Vec<u8>)> {
    let mut asked = std::collections::BTreeSet::new();
    let addrs = stream::iter(targets).map(resolve).buffer_unordered(MAX_LOOKUP_ADDRS);
    let addrs =
        addrs.flat_map(stream::iter).filter(move |addr| std::future::ready(asked.insert(*addr)));
    let answers = addrs.map(move |addr| ask(key.clone(), addr)).buffer_unordered(MAX_LOOKUP_ADDRS);
    answers.filter_map(std::future::ready).boxed()
}
