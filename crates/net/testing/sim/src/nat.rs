//! Simulated NATs between hosts and the rest of the network (RFC 4787).
//!
//! Hosts behind the same NAT reach each other directly.
//!
//! Invariants:
//! - Only outgoing packets create a mapping.
//! - The same calls give the same ports.

use core::net::{IpAddr, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};

/// Which packets a NAT lets in, and whether the port of a host depends on whom it sends to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NatKind {
    /// All to a port that a host has used.
    FullCone,
    /// Those from addresses that the host has sent to.
    Restricted,
    /// Those from addresses and ports that the host has sent to.
    PortRestricted,
    /// The same, and each destination sees another port of the host.
    Symmetric,
}

#[derive(Debug)]
struct Mapping {
    inside: SocketAddr,
    sent_to: BTreeSet<SocketAddr>,
}

/// One NAT.
#[derive(Debug)]
pub(crate) struct Nat {
    kind: NatKind,
    hosts: BTreeSet<SocketAddr>,
    /// Ports by host, and by destination where it matters.
    ports: BTreeMap<(SocketAddr, Option<SocketAddr>), u16>,
    mappings: BTreeMap<u16, Mapping>,
}

const FIRST_PORT: u16 = 20_000;

impl Nat {
    pub(crate) fn new(kind: NatKind, hosts: &[SocketAddr]) -> Self {
        let hosts = hosts.iter().copied().collect();
        Self { kind, hosts, ports: BTreeMap::new(), mappings: BTreeMap::new() }
    }

    pub(crate) fn has(&self, host: SocketAddr) -> bool {
        self.hosts.contains(&host)
    }

    /// The port that a packet of a host leaves from.
    pub(crate) fn outbound(&mut self, inside: SocketAddr, to: SocketAddr) -> u16 {
        let next = FIRST_PORT + self.mappings.len() as u16;
        let by_destination = (self.kind == NatKind::Symmetric).then_some(to);
        let port = *self.ports.entry((inside, by_destination)).or_insert(next);
        let mapping = Mapping { inside, sent_to: BTreeSet::new() };
        self.mappings.entry(port).or_insert(mapping).sent_to.insert(to);
        port
    }

    /// The host that a packet for a port reaches, if it is let in.
    pub(crate) fn inbound(&self, port: u16, from: SocketAddr) -> Option<SocketAddr> {
        let mapping = self.mappings.get(&port)?;
        let is_known = match self.kind {
            NatKind::FullCone => true,
            NatKind::Restricted => mapping.sent_to.iter().any(|to| to.ip() == from.ip()),
            NatKind::PortRestricted | NatKind::Symmetric => mapping.sent_to.contains(&from),
        };
        is_known.then_some(mapping.inside)
    }
}

/// All NATs of a network, by public address.
#[derive(Debug, Default)]
pub(crate) struct Nats(BTreeMap<IpAddr, Nat>);

impl Nats {
    pub(crate) fn insert(&mut self, public: IpAddr, nat: Nat) {
        self.0.insert(public, nat);
    }

    /// Where a packet seems to come from.
    pub(crate) fn outbound(&mut self, from: SocketAddr, to: SocketAddr) -> SocketAddr {
        let of_sender = self.0.iter_mut().find(|(_, nat)| nat.has(from) && !nat.has(to));
        match of_sender {
            Some((public, nat)) => SocketAddr::new(*public, nat.outbound(from, to)),
            None => from,
        }
    }

    /// The host that a packet is for; `None` if a NAT refuses it.
    pub(crate) fn inbound(&self, from: SocketAddr, to: SocketAddr) -> Option<SocketAddr> {
        match self.0.get(&to.ip()) {
            Some(nat) => nat.inbound(to.port(), from),
            // No network carries packets to an address behind a NAT.
            None if self.0.values().any(|nat| nat.has(to) && !nat.has(from)) => None,
            None => Some(to),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_lets_in_what_it_should() {
        let inside = SocketAddr::from(([192, 168, 0, 2], 5));
        let at = |host: u8, port: u16| SocketAddr::from(([10, 0, 0, host], port));
        for (kind, expected) in [
            (NatKind::FullCone, [true, true, true]),
            (NatKind::Restricted, [true, true, false]),
            (NatKind::PortRestricted, [true, false, false]),
            (NatKind::Symmetric, [true, false, false]),
        ] {
            let mut nat = Nat::new(kind, &[inside]);
            let port = nat.outbound(inside, at(1, 1));
            let enters =
                [at(1, 1), at(1, 2), at(2, 1)].map(|from| nat.inbound(port, from).is_some());
            assert_eq!(enters, expected, "{kind:?}");
            assert_eq!(nat.outbound(inside, at(2, 1)) == port, kind != NatKind::Symmetric);
            assert_eq!(nat.inbound(port + 9, at(1, 1)), None);
        }
    }
}
