//! The beacon that a node multicasts on its local network, so that other nodes of its mesh find it without
//! configuration.
//!
//! `"NB", version u8 = 1, entity id 32, port u16, time u64 (Unix us), tag 16`. The tag covers the rest and the
//! IPv4 address that the beacon leaves from, under the mesh secret: to others a beacon is noise that names a
//! public key.
//!
//! Invariants:
//! - Only a sender that knows the secret can make a node dial, and only to an address on the local network.
//! - A replayed beacon leads to the address that first sent it.

use core::net::Ipv4Addr;
use core::time::Duration;

use net_crypto::MeshSecret;
use net_types::EntityId;
use net_types::limits::MAX_CLOCK_SKEW;
use net_wire::Reader;

const MAGIC: [u8; 3] = *b"NB\x01";
const DOMAIN: &[u8] = b"net-beacon-v1";
/// Bytes of a beacon.
pub const BEACON_BYTES: usize = 3 + 32 + 2 + 8 + 16;

/// A node's call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beacon {
    /// Who calls.
    pub entity: EntityId,
    /// Its UDP port, at the address that the beacon comes from.
    pub port: u16,
}

impl Beacon {
    /// The beacon's bytes as they leave from an address at a time, in Unix microseconds.
    pub fn encode(&self, secret: &MeshSecret, from: Ipv4Addr, unix_us: u64) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(self.entity.as_bytes());
        out.extend_from_slice(&self.port.to_le_bytes());
        out.extend_from_slice(&unix_us.to_le_bytes());
        let tag = secret.tag(DOMAIN, &[&out[..], &from.octets()].concat());
        out.extend_from_slice(&tag);
        out
    }

    /// Reads a beacon of the same mesh that came from an address and was made there about now.
    pub fn decode(bytes: &[u8], secret: &MeshSecret, from: Ipv4Addr, unix_us: u64) -> Option<Self> {
        let (text, tag) = bytes.split_last_chunk::<16>()?;
        if bytes.len() != BEACON_BYTES || !text.starts_with(&MAGIC) {
            return None;
        }
        if !secret.verify_tag(DOMAIN, &[text, &from.octets()].concat(), tag) {
            return None;
        }
        let mut r = Reader::new(&text[MAGIC.len()..]);
        let entity = EntityId(r.array().ok()?);
        let port = r.u16().ok()?;
        let at = r.u64().ok()?;
        let is_recent = Duration::from_micros(unix_us.abs_diff(at)) <= MAX_CLOCK_SKEW;
        is_recent.then_some(Self { entity, port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_mesh_reads_it_from_its_own_address_and_for_a_while() {
        let [own, other] = ["one", "two"].map(MeshSecret::from_cookie);
        let [here, elsewhere] = [1, 2].map(|i| Ipv4Addr::new(10, 0, 0, i));
        let beacon = Beacon { entity: EntityId([5; 32]), port: 4_646 };
        let bytes = beacon.encode(&own, here, 1 << 50);
        let now = 1 << 50;
        assert_eq!(bytes.len(), BEACON_BYTES);
        assert_eq!(Beacon::decode(&bytes, &own, here, now), Some(beacon));
        assert_eq!(Beacon::decode(&bytes, &other, here, now), None);
        assert_eq!(Beacon::decode(&bytes, &own, elsewhere, now), None);
        let late = now + MAX_CLOCK_SKEW.as_micros() as u64 + 1;
        assert_eq!(Beacon::decode(&bytes, &own, here, late), None);
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(Beacon::decode(&changed, &own, here, now), None, "byte {at}");
            assert_eq!(Beacon::decode(&bytes[..at], &own, here, now), None);
        }
    }
}
