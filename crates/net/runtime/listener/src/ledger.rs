//! Counts how much of a resource each connection and each address holds, and names the connection to close.
//!
//! The address that holds the most loses first. Among equal addresses, the oldest connection loses. So a
//! flood from one address displaces only itself.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};

/// The addresses that share one allowance: an IPv4 address, or an IPv6 network of 64 bits, which one machine
/// often has for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Source(pub(crate) IpAddr);

impl From<IpAddr> for Source {
    fn from(ip: IpAddr) -> Self {
        Self(match ip.to_canonical() {
            IpAddr::V4(ip) => ip.into(),
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        })
    }
}

/// A connection in the order in which the connections of one source are closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Candidate {
    /// False if the connection holds far more than usual.
    pub(crate) is_small: bool,
    /// When it entered the ledger.
    pub(crate) since: u64,
    pub(crate) id: u64,
}

struct Entry {
    source: Source,
    amount: usize,
    candidate: Candidate,
}

#[derive(Default)]
struct Usage {
    amount: usize,
    connections: BTreeSet<Candidate>,
}

/// The holders of one resource.
pub(crate) struct Ledger {
    /// Sources are compared in these units, so that a few bytes do not outweigh age.
    unit: usize,
    /// The amount above which a connection is closed before older connections of its source.
    large: usize,
    total: usize,
    entries: HashMap<u64, Entry>,
    usages: HashMap<Source, Usage>,
    ranking: BTreeSet<(Reverse<usize>, Candidate)>,
}

impl Ledger {
    pub(crate) fn new(unit: usize, large: usize) -> Self {
        let (total, entries, usages, ranking) = Default::default();
        Self { unit, large, total, entries, usages, ranking }
    }

    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// The amount that a source holds.
    pub(crate) fn usage(&self, source: Source) -> usize {
        self.usages.get(&source).map_or(0, |usage| usage.amount)
    }

    /// The connection to close first.
    pub(crate) fn first(&self) -> Option<Candidate> {
        self.ranking.first().map(|(_, candidate)| *candidate)
    }

    /// Adds an amount to a connection. `now` counts for a new connection only.
    pub(crate) fn add(&mut self, id: u64, source: Source, amount: usize, now: u64) {
        let since = self.entries.get(&id).map_or(now, |entry| entry.candidate.since);
        let amount = self.remove(id) + amount;
        let candidate = Candidate { is_small: amount <= self.large, since, id };
        self.entries.insert(id, Entry { source, amount, candidate });
        self.total += amount;
        self.change(source, |usage| {
            usage.amount += amount;
            usage.connections.insert(candidate);
        });
    }

    /// Removes a connection and returns its amount.
    pub(crate) fn remove(&mut self, id: u64) -> usize {
        let Some(Entry { source, amount, candidate }) = self.entries.remove(&id) else { return 0 };
        self.total -= amount;
        self.change(source, |usage| {
            usage.amount -= amount;
            usage.connections.remove(&candidate);
        });
        amount
    }

    /// Changes the usage of a source, and its rank with it.
    fn change(&mut self, source: Source, change: impl FnOnce(&mut Usage)) {
        let unit = self.unit;
        let rank = |usage: &Usage| {
            let first = usage.connections.first()?;
            Some((Reverse(usage.amount.div_ceil(unit)), *first))
        };
        let usage = self.usages.entry(source).or_default();
        if let Some(old) = rank(usage) {
            self.ranking.remove(&old);
        }
        change(usage);
        match rank(usage) {
            Some(new) => drop(self.ranking.insert(new)),
            None => drop(self.usages.remove(&source)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn source(text: &str) -> Source {
        text.parse::<IpAddr>().unwrap().into()
    }

    fn order(mut ledger: Ledger) -> Vec<u64> {
        let mut ids = Vec::new();
        while let Some(Candidate { id, .. }) = ledger.first() {
            ledger.remove(id);
            ids.push(id);
        }
        assert_eq!((ledger.total(), ledger.usages.len()), (0, 0));
        ids
    }

    #[test]
    fn the_largest_address_loses_its_oldest_connection_until_addresses_are_equal() {
        let mut ledger = Ledger::new(1, 1);
        for (id, ip) in [(1, "10.0.0.1"), (2, "10.0.0.2"), (3, "10.0.0.2"), (4, "10.0.0.2")] {
            ledger.add(id, source(ip), 1, id);
        }
        assert_eq!(order(ledger), [2, 3, 1, 4]);
    }

    #[test]
    fn a_large_connection_loses_first_and_a_few_bytes_do_not_outweigh_age() {
        let mut ledger = Ledger::new(100, 500);
        ledger.add(1, source("10.0.0.1"), 50, 1);
        ledger.add(2, source("10.0.0.2"), 50, 2);
        ledger.add(3, source("10.0.0.1"), 50, 3);
        ledger.add(2, source("10.0.0.2"), 10, 4);
        ledger.add(3, source("10.0.0.1"), 500, 5);
        assert_eq!(order(ledger), [3, 1, 2]);
    }

    #[test]
    fn an_ipv6_network_is_one_source_and_a_mapped_address_is_its_ipv4_address() {
        assert_eq!(source("2001:db8::1"), source("2001:db8::ffff:2"));
        assert_ne!(source("2001:db8::1"), source("2001:db8:0:1::1"));
        assert_eq!(source("::ffff:10.0.0.1"), source("10.0.0.1"));
        assert_ne!(source("::ffff:10.0.0.1"), source("::ffff:10.0.0.2"));
    }
}
