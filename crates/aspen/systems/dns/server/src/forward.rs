//! Forwards DNS queries for names outside the cluster to upstream resolvers.
//!
//! Invariants: only clients on this machine and in private networks are served, so that the node cannot be
//! used to flood others; each question has a random id and a port of its own; an answer counts only if it
//! comes from the resolver and repeats the question.

use core::str::FromStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use aspen_dns::Domain;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, Record};
use rand_core::{OsRng, RngCore};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::limits::{DNS_FORWARD_TIMEOUT, MAX_DNS_FORWARDED, MAX_DNS_RESOLVERS, MAX_DNS_UDP_BYTES};
use crate::packet::Question;

/// The port of DNS.
const PORT: u16 = 53;

/// How a client asks, and how its question is passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// The addresses of resolvers, the preferred one first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolvers(Vec<SocketAddr>);

/// Why a text names no resolvers.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidResolver {
    /// It is no address.
    #[error("{0:?} is no resolver; write an IP address, or IP:PORT")]
    Address(String),
    /// There are none, or too many.
    #[error("name 1 to {MAX_DNS_RESOLVERS} resolvers")]
    Count,
}

impl FromStr for Resolvers {
    type Err = InvalidResolver;

    /// Reads addresses that are separated by commas.
    fn from_str(text: &str) -> Result<Self, InvalidResolver> {
        let read = |text: &str| {
            let ip = text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, PORT));
            let addr = ip.or_else(|_| text.parse::<SocketAddr>());
            addr.map_err(|_| InvalidResolver::Address(text.to_owned()))
        };
        let all: Vec<_> = text.split(',').map(|one| read(one.trim())).collect::<Result<_, _>>()?;
        if all.len() <= MAX_DNS_RESOLVERS { Ok(Self(all)) } else { Err(InvalidResolver::Count) }
    }
}

/// Sends queries for foreign names to resolvers.
pub(crate) struct Forwarder {
    resolvers: Resolvers,
    permits: Semaphore,
}

/// Whether an address is on this machine or in a private network.
pub(crate) fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            // 100.64.0.0/10 is that of carriers and of overlay networks.
            let is_shared = ip.octets()[0] == 100 && ip.octets()[1] & 0xc0 == 64;
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

impl Forwarder {
    pub(crate) fn new(resolvers: Resolvers) -> Self {
        Self { resolvers, permits: Semaphore::new(MAX_DNS_FORWARDED) }
    }

    /// Whether one of the resolvers has this address.
    pub(crate) fn asks(&self, addr: SocketAddr) -> bool {
        self.resolvers.0.contains(&addr)
    }

    /// Whether questions of a client are passed on.
    pub(crate) fn serves(&self, client: IpAddr) -> bool {
        is_private(client)
    }

    /// The answer of a resolver to a question, as the client gets it.
    pub(crate) async fn relay(&self, question: &Question, transport: Transport) -> Option<Vec<u8>> {
        let mut packet = self.ask(question, question.query.clone(), transport).await?;
        packet.get_mut(..2)?.copy_from_slice(&question.id.to_be_bytes());
        Some(packet)
    }

    /// The records of another name, of the type that a client asked for.
    pub(crate) async fn records(&self, question: &Question, name: &Domain) -> Option<Vec<Record>> {
        let name = Name::from_labels(name.as_str().split('.').map(str::as_bytes)).ok()?;
        let query = Query::query(name, question.query.query_type());
        let packet = self.ask(question, query, Transport::Udp).await?;
        Some(Message::from_vec(&packet).ok()?.answers)
    }

    /// Asks one resolver after another until one answers.
    async fn ask(
        &self,
        question: &Question,
        query: Query,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let _permit = self.permits.try_acquire().ok()?;
        let id = OsRng.next_u32() as u16;
        let mut message = Message::new(id, MessageType::Query, OpCode::Query);
        message.metadata.recursion_desired = true;
        message.metadata.checking_disabled = question.checking_disabled;
        message.edns = question.edns.as_ref().map(|asked| {
            let mut edns = Edns::new();
            let max_payload = asked.max_payload().min(MAX_DNS_UDP_BYTES);
            edns.set_max_payload(max_payload).set_dnssec_ok(asked.flags().dnssec_ok);
            edns
        });
        message.add_query(query.clone());
        let packet = message.to_vec().ok()?;
        for resolver in &self.resolvers.0 {
            let asked = async {
                match transport {
                    Transport::Udp => over_udp(*resolver, &packet, id, &query).await,
                    Transport::Tcp => over_tcp(*resolver, &packet, id, &query).await,
                }
            };
            match timeout(DNS_FORWARD_TIMEOUT, asked).await {
                Ok(Ok(answer)) => return Some(answer),
                Ok(Err(error)) => tracing::debug!(%resolver, %error, "a resolver failed"),
                Err(_) => tracing::debug!(%resolver, "a resolver does not answer"),
            }
        }
        None
    }
}

/// Whether a packet answers a question.
fn is_answer(packet: &[u8], id: u16, query: &Query) -> bool {
    let Ok(message) = Message::from_vec(packet) else { return false };
    message.metadata.id == id
        && message.metadata.message_type == MessageType::Response
        && matches!(&message.queries[..], [repeated] if repeated == query)
}

async fn over_udp(
    resolver: SocketAddr,
    packet: &[u8],
    id: u16,
    query: &Query,
) -> io::Result<Vec<u8>> {
    let any: IpAddr = match resolver {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    // The system drops packets from other addresses.
    socket.connect(resolver).await?;
    socket.send(packet).await?;
    let mut buffer = vec![0; usize::from(MAX_DNS_UDP_BYTES) + 1];
    loop {
        let len = socket.recv(&mut buffer).await?;
        if is_answer(&buffer[..len], id, query) {
            buffer.truncate(len);
            return Ok(buffer);
        }
    }
}

async fn over_tcp(
    resolver: SocketAddr,
    packet: &[u8],
    id: u16,
    query: &Query,
) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(resolver).await?;
    let len = u16::try_from(packet.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&len.to_be_bytes(), packet].concat()).await?;
    let len = stream.read_u16().await?;
    let mut answer = vec![0; len.into()];
    stream.read_exact(&mut answer).await?;
    if is_answer(&answer, id, query) { Ok(answer) } else { Err(io::ErrorKind::InvalidData.into()) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn resolvers_are_addresses() {
        let read = |text: &str| text.parse::<Resolvers>().map(|resolvers| resolvers.0);
        let addr = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(read("10.0.0.1"), Ok(vec![addr("10.0.0.1:53")]));
        assert_eq!(read("::1, 10.0.0.1:5353"), Ok(vec![addr("[::1]:53"), addr("10.0.0.1:5353")]));
        assert_eq!(read("dns.example"), Err(InvalidResolver::Address("dns.example".to_owned())));
        assert_eq!(read("::1,::1,::1,::1,::1"), Err(InvalidResolver::Count));
    }

    #[test]
    fn only_private_clients_are_served() {
        let serves = |text: &str| is_private(text.parse().unwrap());
        for private in [
            "127.0.0.1",
            "::1",
            "10.1.2.3",
            "192.168.0.9",
            "::ffff:172.16.0.1",
            "fd00::1",
            "100.100.1.1",
        ] {
            assert!(serves(private), "{private}");
        }
        for public in
            ["8.8.8.8", "2001:4860:4860::8888", "::ffff:8.8.8.8", "100.128.0.1", "172.32.0.1"]
        {
            assert!(!serves(public), "{public}");
        }
    }
}
