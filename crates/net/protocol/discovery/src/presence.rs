//! The body of a node's presence announcement: its addresses and its neighbours.
//!
//! `flags u8 (1: relays, 2: hides, 4: prunes), subnet u32, addresses u8 and each, neighbours u8 and for each
//! node id u64 and round trip u16`, the latter in tenths of a millisecond.
//!
//! Invariants:
//! - Counts are within their limits.
//! - Unknown flags and trailing bytes are reserved for later versions.

use core::net::SocketAddr;
use core::time::Duration;

use net_types::{NodeId, SubnetPath};
use net_wire::{DecodeError, Reader, decode_addr, encode_addr};

use crate::limits::{MAX_NAMED_NEIGHBOURS, MAX_OWN_ADDRS};

const RELAYS: u8 = 1;
const HIDES: u8 = 2;
const PRUNES: u8 = 4;
const TENTH_MS: Duration = Duration::from_micros(100);

/// What a node says of itself in each interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    /// Whether it passes on what neighbours hand it.
    pub relays: bool,
    /// Whether its NAT shows another port of it to each destination, so that its addresses serve only
    /// those who see them (a symmetric NAT).
    pub is_hidden: bool,
    /// Whether it may have sessions beside those with `neighbours`, and closes them without notice.
    pub prunes: bool,
    /// Its subnet.
    pub subnet: SubnetPath,
    /// Where others saw it, best first.
    pub addrs: Vec<SocketAddr>,
    /// Nodes that it has a session with and no relay between, and their round trips; nearest first.
    pub neighbours: Vec<(NodeId, Duration)>,
}

impl Presence {
    /// The body.
    pub fn encode(&self) -> Vec<u8> {
        let addrs = &self.addrs[..self.addrs.len().min(MAX_OWN_ADDRS)];
        let neighbours = &self.neighbours[..self.neighbours.len().min(MAX_NAMED_NEIGHBOURS)];
        let flag = |is_set: bool, bit| if is_set { bit } else { 0 };
        let flags =
            flag(self.relays, RELAYS) | flag(self.is_hidden, HIDES) | flag(self.prunes, PRUNES);
        let mut out = vec![flags];
        out.extend_from_slice(&self.subnet.to_wire().to_le_bytes());
        out.push(addrs.len() as u8);
        addrs.iter().for_each(|addr| encode_addr(*addr, &mut out));
        out.push(neighbours.len() as u8);
        for (node, round_trip) in neighbours {
            let tenths = round_trip.as_micros() / TENTH_MS.as_micros();
            out.extend_from_slice(&node.0.to_le_bytes());
            out.extend_from_slice(&(tenths.min(u16::MAX.into()) as u16).to_le_bytes());
        }
        out
    }

    /// Reads a body.
    pub fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(body);
        let flags = r.u8()?;
        let relays = flags & RELAYS != 0;
        let is_hidden = flags & HIDES != 0;
        let prunes = flags & PRUNES != 0;
        let subnet =
            SubnetPath::from_wire(r.u32()?).map_err(|_| DecodeError::BadValue("subnet"))?;
        let count = r.u8()?;
        let count = r.bounded("addresses", count.into(), MAX_OWN_ADDRS)?;
        let addrs = (0..count).map(|_| {
            let family = r.u8()?;
            decode_addr(family, &mut r)
        });
        let addrs = addrs.collect::<Result<_, _>>()?;
        let count = r.u8()?;
        let count = r.bounded("neighbours", count.into(), MAX_NAMED_NEIGHBOURS)?;
        let neighbours = (0..count).map(|_| Ok((NodeId(r.u64()?), TENTH_MS * u32::from(r.u16()?))));
        let neighbours = neighbours.collect::<Result<_, DecodeError>>()?;
        Ok(Self { relays, is_hidden, prunes, subnet, addrs, neighbours })
    }

    /// The round trip that it names for a neighbour.
    pub fn round_trip_to(&self, node: NodeId) -> Option<Duration> {
        self.neighbours.iter().find(|(id, _)| *id == node).map(|(_, round_trip)| *round_trip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_is_pinned_and_later_fields_are_ignored() {
        let presence = Presence {
            relays: true,
            is_hidden: true,
            prunes: true,
            subnet: "7".parse().unwrap(),
            addrs: vec!["10.0.0.1:80".parse().unwrap()],
            neighbours: vec![(NodeId(5), Duration::from_millis(3))],
        };
        let mut bytes = presence.encode();
        assert_eq!(
            bytes,
            [7, 7, 0, 0, 0, 1, 4, 10, 0, 0, 1, 80, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 30, 0]
        );
        assert_eq!(Presence::decode(&bytes), Ok(presence.clone()));
        (1..bytes.len()).for_each(|cut| assert!(Presence::decode(&bytes[..cut]).is_err()));
        bytes[0] |= 0x80;
        bytes.push(1);
        assert_eq!(Presence::decode(&bytes), Ok(presence));
    }
}
