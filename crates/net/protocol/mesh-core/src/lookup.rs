//! Lookups: one datagram asks who is at an address, and one answers. A handshake needs the responder's key, so
//! a client that knows only a DNS name begins here.
//!
//! ```text
//! query    "L" · nonce [16] · tag of the nonce [16] · zeros, to 512 bytes
//! answer   "l" · sealed with the lookup key: the nonce, and the node's answer
//! ```
//!
//! The lookup key only hides a node from scans. The answer must prove itself, as a certificate does.
//!
//! Invariants: an answer is no larger than its query; a query leaves no state, and costs no curve operation.

use core::net::SocketAddr;

use net_crypto::MeshSecret;
use net_session::{DropReason, Path};

use crate::Endpoint;
use crate::limits::{LOOKUP_QUERY_BYTES, MAX_HANDSHAKE_OUTBOX};

/// The first byte of a query. No other datagram of the mesh begins with it.
pub(crate) const QUERY_TAG: u8 = b'L';
const ANSWER_TAG: u8 = b'l';
const QUERY_DOMAIN: &[u8] = b"net-lookup-query-v1";
const ANSWER_DOMAIN: &[u8] = b"net-lookup-answer-v1";

/// One question to one address.
pub struct Lookup {
    /// The key that the node has for lookups.
    pub key: MeshSecret,
    /// Fresh randomness.
    pub nonce: [u8; 16],
}

impl Lookup {
    /// The datagram to send.
    pub fn query(&self) -> Vec<u8> {
        let tag = self.key.tag(QUERY_DOMAIN, &self.nonce);
        let mut query = [&[QUERY_TAG][..], &self.nonce, &tag].concat();
        query.resize(LOOKUP_QUERY_BYTES, 0);
        query
    }

    /// The node's answer, if the datagram answers this query.
    pub fn read_answer(&self, datagram: &[u8]) -> Option<Vec<u8>> {
        let plain = self.key.open(ANSWER_DOMAIN, datagram.strip_prefix(&[ANSWER_TAG])?)?;
        plain.strip_prefix(&self.nonce).map(<[u8]>::to_vec)
    }
}

fn reply(
    (key, answer): &(MeshSecret, Vec<u8>),
    query: &[u8],
    seed: impl FnOnce() -> [u8; 32],
) -> Option<Vec<u8>> {
    let (nonce, rest) = query.get(1..)?.split_first_chunk::<16>()?;
    if !key.verify_tag(QUERY_DOMAIN, nonce, rest.first_chunk()?) {
        return None;
    }
    let sealed = key.seal(ANSWER_DOMAIN, seed(), &[nonce, &answer[..]].concat());
    Some([&[ANSWER_TAG][..], &sealed].concat()).filter(|reply| reply.len() <= query.len())
}

impl Endpoint {
    /// Answers the lookups that know `key`. An answer may have up to 447 bytes.
    pub fn answer_lookups(&mut self, key: MeshSecret, answer: Vec<u8>) {
        self.handshakes.lookup_answer = Some((key, answer));
    }

    pub(crate) fn on_lookup(&mut self, from: SocketAddr, query: &[u8]) {
        // Anyone can replay a query, so half of the queue stays free for handshakes.
        if self.handshakes.outbox.len() >= MAX_HANDSHAKE_OUTBOX / 2 {
            return self.counters.dropped(DropReason::HandshakeOverload);
        }
        let own = self.handshakes.lookup_answer.as_ref();
        let Some(packet) = own.and_then(|own| reply(own, query, || self.rng.seed_32())) else {
            return self.counters.dropped(DropReason::Foreign);
        };
        self.handshakes.send(&mut self.counters, Path::direct(from), self.node_id, packet);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn only_a_whole_query_with_the_key_gets_an_answer() {
        let lookup = |key, nonce| Lookup { key: MeshSecret::new([key; 32]), nonce: [nonce; 16] };
        let own = (MeshSecret::new([1; 32]), vec![7; 447]);
        let ask = |query: &[u8]| reply(&own, query, || [9; 32]);
        let query = lookup(1, 2).query();
        assert_eq!(&query[..2], b"L\x02");
        let answer = ask(&query).unwrap();
        assert_eq!(lookup(1, 2).read_answer(&answer).unwrap(), own.1);
        assert_eq!(lookup(1, 3).read_answer(&answer), None);
        assert_eq!(ask(&lookup(4, 2).query()), None);
        for end in 0..query.len() {
            assert_eq!(ask(&query[..end]), None);
            assert_eq!(lookup(1, 2).read_answer(&answer[..end]), None);
        }
    }
}
