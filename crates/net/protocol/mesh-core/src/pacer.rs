//! Rate limits for incoming handshakes, per source address and in total.
//!
//! Invariants:
//! - A limit holds for any span of one second.
//! - Excess handshakes of one source do not count against other sources or the node.
//! - Sources that a cookie has validated have a separate limit.
//! - At most [`MAX_PACER_SOURCES`] sources are tracked. Further sources need a cookie.

use core::net::{IpAddr, Ipv6Addr};
use core::time::Duration;
use std::collections::BTreeMap;

use net_types::{Instant, NodeId, TokenBucket};

use crate::limits::{
    HANDSHAKES_PER_NODE_PER_SEC, HANDSHAKES_PER_PROVED_SOURCE_PER_SEC,
    HANDSHAKES_PER_SOURCE_PER_SEC, MAX_PACER_SOURCES,
};

/// The sources that count against one rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// An IPv4 address, or an IPv6 network of 64 bits, since the holder of one address of it has all of them
    /// (RFC 4291, 2.5.4).
    Network(IpAddr),
    /// A node behind a relay, by the id that its packets name.
    Relayed(NodeId),
}

impl Source {
    /// The source that an address belongs to.
    pub(crate) fn of(addr: IpAddr) -> Self {
        Self::Network(match addr.to_canonical() {
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
            v4 => v4,
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Buckets {
    claimed: TokenBucket,
    proved: TokenBucket,
}

/// Time after which every bucket is full again.
const REFILL: Duration = Duration::from_secs(1);

/// Takes one of `per_second` tokens, of which there may be as many at once.
fn take(bucket: &mut TokenBucket, now: Instant, per_second: u32) -> bool {
    bucket.take(now, REFILL / per_second, per_second)
}

/// Token buckets for Inits: two for the node and two for each source that sent some lately.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    of_node: Buckets,
    sources: BTreeMap<Source, Buckets>,
    /// When sources whose buckets are full are looked for next.
    sweep_at: Instant,
}

impl Pacer {
    /// Asserts that the table has its bound.
    pub(crate) fn check_invariants(&self) {
        assert!(self.sources.len() <= MAX_PACER_SOURCES);
    }

    fn source(&mut self, now: Instant, source: Source) -> Option<&mut Buckets> {
        if now >= self.sweep_at {
            self.sweep_at = now + REFILL;
            self.sources.retain(|_, s| !s.claimed.is_full(now) || !s.proved.is_full(now));
        }
        if self.sources.len() >= MAX_PACER_SOURCES && !self.sources.contains_key(&source) {
            return None;
        }
        Some(self.sources.entry(source).or_default())
    }

    /// Counts an Init that claims to come from `source` and tells whether it is within the pace.
    /// What one source sends above its pace does not count against the others.
    pub(crate) fn admit(&mut self, now: Instant, source: Source) -> bool {
        // A full table means a flood of sources: a cookie sorts the real ones out.
        let source = self.source(now, source);
        source.is_some_and(|s| take(&mut s.claimed, now, HANDSHAKES_PER_SOURCE_PER_SEC))
            && take(&mut self.of_node.claimed, now, HANDSHAKES_PER_NODE_PER_SEC)
    }

    /// The same for an Init whose source was proved by a cookie.
    pub(crate) fn admit_proved(&mut self, now: Instant, source: Source) -> bool {
        let source = self.source(now, source);
        source.is_none_or(|s| take(&mut s.proved, now, HANDSHAKES_PER_PROVED_SOURCE_PER_SEC))
            && take(&mut self.of_node.proved, now, HANDSHAKES_PER_NODE_PER_SEC)
    }

    /// Sources in the table.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.sources.len()
    }
}

#[cfg(test)]
mod tests {
    use core::net::Ipv4Addr;

    use super::*;

    fn source(i: u32) -> Source {
        Source::of(IpAddr::V4(Ipv4Addr::from(i)))
    }

    #[test]
    fn limits_each_source_and_the_whole_node_per_second() {
        let mut pacer = Pacer::default();
        let admitted = (0..20).filter(|_| pacer.admit(Instant::ZERO, source(1))).count();
        assert_eq!(admitted, HANDSHAKES_PER_SOURCE_PER_SEC as usize);
        let admitted = (2..5_000).filter(|i| pacer.admit(Instant::ZERO, source(*i))).count();
        assert_eq!(admitted, (HANDSHAKES_PER_NODE_PER_SEC - 10) as usize);
        assert_eq!(pacer.len(), MAX_PACER_SOURCES);
        pacer.check_invariants();
        assert!(pacer.admit(Instant::ZERO + Duration::from_secs(1), source(1)));
        assert_eq!(pacer.len(), 1);
    }

    #[test]
    fn a_flood_gains_nothing_by_its_moment() {
        for start in [0, 400, 999] {
            let mut pacer = Pacer::default();
            let start = Duration::from_millis(start);
            let at = |ms| Instant::ZERO + start + Duration::from_millis(ms);
            let admitted = (0..200).filter(|i| pacer.admit(at(i / 100), source(1))).count();
            assert_eq!(admitted, HANDSHAKES_PER_SOURCE_PER_SEC as usize, "{start:?}");
            let later = (0..200).filter(|_| pacer.admit(at(500), source(1))).count();
            assert_eq!(later, HANDSHAKES_PER_SOURCE_PER_SEC as usize / 2, "{start:?}");
        }
    }

    #[test]
    fn the_addresses_of_an_ipv6_network_are_one_source() {
        let mut pacer = Pacer::default();
        let source = |network: u16, host: u16| {
            Source::of(Ipv6Addr::new(0x2001, 0xdb8, 0, network, host, host, 0, 1).into())
        };
        let admitted = (0..1_000).filter(|i| pacer.admit(Instant::ZERO, source(1, *i))).count();
        assert_eq!(admitted, HANDSHAKES_PER_SOURCE_PER_SEC as usize);
        assert_eq!(pacer.len(), 1);
        assert!(pacer.admit(Instant::ZERO, source(2, 0)));
        // One that an IPv6 socket shows is not 0.0.0.0/64.
        let mapped = |i: u8| Source::of(Ipv4Addr::new(10, 0, 0, i).to_ipv6_mapped().into());
        assert!((0..20).all(|i| pacer.admit(Instant::ZERO, mapped(i))));
    }

    #[test]
    fn a_flood_from_one_source_leaves_the_pace_of_the_others() {
        let mut pacer = Pacer::default();
        for _ in 0..100_000 {
            pacer.admit(Instant::ZERO, source(1));
        }
        assert!(pacer.admit(Instant::ZERO, source(2)));
    }

    #[test]
    fn proved_sources_have_a_pace_of_their_own() {
        let mut pacer = Pacer::default();
        for i in 0..100_000 {
            pacer.admit(Instant::ZERO, source(i));
        }
        let admitted = (0..1_000).filter(|_| pacer.admit_proved(Instant::ZERO, source(1))).count();
        assert_eq!(admitted, HANDSHAKES_PER_PROVED_SOURCE_PER_SEC as usize);
        assert!(pacer.admit_proved(Instant::ZERO, source(1 << 20)), "not in the full table");
        let all = (0..5_000).filter(|i| pacer.admit_proved(Instant::ZERO, source(*i))).count();
        assert!(all < HANDSHAKES_PER_NODE_PER_SEC as usize);
    }
}
