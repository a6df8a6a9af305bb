//! This node's own announcements: its addresses, and when it announces its presence.
//!
//! Presence follows the Trickle algorithm (RFC 6206): a change is announced soon, and the interval grows while
//! nothing changes.
//!
//! Invariants:
//! - Generations increase, even if the clock goes back.
//! - An address counts as the node's own in three cases: it is configured, a peer has reached the node there,
//!   or at least half of the neighbours in the same kind of network observe it.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;

use net_types::limits::{MAX_CLOCK_SKEW, MAX_OFFER_WAIT};
use net_types::{Instant, NodeId};

use crate::Presence;
use crate::limits::{
    MAX_OWN_ADDRS, PRESENCE_INTERVAL_PER_NODE, PRESENCE_LIFETIME_INTERVALS, PRESENCE_MAX_INTERVAL,
    PRESENCE_MIN_INTERVAL, PRESENCE_MIN_LIFETIME, SMALL_MESH_NODES,
};

/// Time in which several newer generations of this node mean that another one has its key.
const DUPLICATE_KEY_WINDOW: Duration = Duration::from_secs(600);
/// Time for the first neighbours to say where they see this node.
const FIRST_PRESENCE_AFTER: Duration = Duration::from_millis(200);
/// Time after the start in which the node's protocols say again what they have to say. Only then it takes back
/// what it said before it started.
const WITHDRAW_AFTER: Duration = MAX_OFFER_WAIT.saturating_add(Duration::from_secs(5));
/// Neighbours from which on one alone is not believed where it sees this node.
const ENOUGH_WITNESSES: usize = 3;

/// Networks whose nodes see each other's addresses, as far as an address tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Machine,
    /// Private addresses (RFC 1918, RFC 4193, RFC 6598), by their first byte.
    Private(u8),
    Internet {
        is_v6: bool,
    },
}

impl Scope {
    fn of(addr: SocketAddr) -> Self {
        match addr.ip().to_canonical() {
            ip if ip.is_loopback() => Self::Machine,
            IpAddr::V4(ip) => {
                let [first, second, ..] = ip.octets();
                let is_shared = first == 100 && second & 0xc0 == 64;
                if ip.is_private() || is_shared {
                    Self::Private(first)
                } else {
                    Self::Internet { is_v6: false }
                }
            }
            IpAddr::V6(ip) if ip.is_unique_local() => Self::Private(0xfc),
            IpAddr::V6(_) => Self::Internet { is_v6: true },
        }
    }
}

/// This node's announcements and their timers.
#[derive(Debug, Default)]
pub(crate) struct Own {
    generation: u64,
    /// Addresses that the owner names.
    addrs: Vec<SocketAddr>,
    /// Where a gateway passes packets on to this node.
    pub(crate) mapped: Option<SocketAddr>,
    /// Where neighbours see this node.
    seen: BTreeMap<NodeId, SocketAddr>,
    last: Option<(Instant, Presence)>,
    /// When it first said that it is here.
    first_at: Option<Instant>,
    /// When something last looked like another node with this one's key.
    recalled: [Option<Instant>; 3],
    interval: Duration,
    pub(crate) next_at: Option<Instant>,
}

impl Own {
    pub(crate) fn new(addrs: Vec<SocketAddr>) -> Self {
        Self { addrs, next_at: Some(Instant::ZERO), ..Self::default() }
    }

    /// The generation of what is signed now. It only grows, unless the clock was so far ahead that others took
    /// nothing.
    pub(crate) fn next_generation(&mut self, unix_us: u64) -> u64 {
        let is_taken = self.generation <= unix_us.saturating_add(MAX_CLOCK_SKEW.as_micros() as u64);
        self.generation = if is_taken { unix_us.max(self.generation + 1) } else { unix_us };
        self.generation
    }

    /// A neighbour remembers a generation of this node that is newer than what the node says now: from before
    /// it restarted with another clock, or from another node with its key.
    pub(crate) fn recall(&mut self, now: Instant, generation: u64) {
        if generation > self.generation {
            self.generation = generation;
            self.note_duplicate_key(now);
        }
    }

    /// Whether what the node said in an earlier life, and did not say again, is to be taken back.
    pub(crate) fn takes_back(&self, now: Instant) -> bool {
        self.first_at.is_some_and(|at| now.since(at) >= WITHDRAW_AFTER)
    }

    /// Another node seems to have this one's key. Once may be a restart.
    pub(crate) fn note_duplicate_key(&mut self, now: Instant) {
        self.recalled = [Some(now), self.recalled[0], self.recalled[1]];
    }

    /// Whether another node seems to run with this one's key: it says something newer again and again.
    pub(crate) fn has_duplicate_key(&self, now: Instant) -> bool {
        self.recalled.iter().all(|at| at.is_some_and(|at| now.since(at) < DUPLICATE_KEY_WINDOW))
    }

    /// A neighbour, which is at `from`, sees this node at an address; true if the node is reachable elsewhere
    /// than it said.
    pub(crate) fn saw(
        &mut self,
        neighbour: NodeId,
        from: Option<SocketAddr>,
        addr: SocketAddr,
    ) -> bool {
        // Who is not in a local network cannot see an address of one.
        if from.is_some_and(|from| Scope::of(from) != Scope::of(addr)) {
            return false;
        }
        self.seen.insert(neighbour, addr);
        self.has_moved()
    }

    /// Whether the node is reachable elsewhere than it said.
    pub(crate) fn has_moved(&self) -> bool {
        let addrs = self.reachable_at();
        self.last.as_ref().is_some_and(|(_, last)| last.addrs != addrs)
    }

    /// The neighbours in the last presence.
    pub(crate) fn named(&self) -> &[(NodeId, Duration)] {
        self.last.as_ref().map_or(&[], |(_, last)| &last.neighbours)
    }

    pub(crate) fn forget_witness(&mut self, neighbour: NodeId) {
        self.seen.remove(&neighbour);
    }

    /// Whether neighbours see one address of the node with different ports.
    pub(crate) fn is_hidden(&self) -> bool {
        let one_host =
            |(a, b): (&SocketAddr, &SocketAddr)| a.ip() == b.ip() && a.port() != b.port();
        let is_named = !self.addrs.is_empty() || self.mapped.is_some();
        !is_named && self.seen.values().zip(self.seen.values().skip(1)).any(one_host)
    }

    /// Where the node can be reached, as far as it knows.
    pub(crate) fn reachable_at(&self) -> Vec<SocketAddr> {
        let mut votes: BTreeMap<SocketAddr, usize> = BTreeMap::new();
        let mut witnesses: BTreeMap<Scope, usize> = BTreeMap::new();
        for addr in self.seen.values() {
            *votes.entry(*addr).or_default() += 1;
            *witnesses.entry(Scope::of(*addr)).or_default() += 1;
        }
        let is_agreed = |(addr, count): &(SocketAddr, usize)| {
            let witnesses = witnesses.get(&Scope::of(*addr)).copied().unwrap_or_default();
            witnesses < ENOUGH_WITNESSES || 2 * count >= witnesses
        };
        let mut agreed: Vec<_> = votes.into_iter().filter(is_agreed).collect();
        agreed.sort_by_key(|(addr, count)| (core::cmp::Reverse(*count), *addr));
        let mut addrs = self.addrs.clone();
        let others = self.mapped.into_iter().chain(agreed.into_iter().map(|(addr, _)| addr));
        others.for_each(|addr| {
            if !addrs.contains(&addr) {
                addrs.push(addr);
            }
        });
        addrs.truncate(MAX_OWN_ADDRS);
        addrs
    }

    /// Something changed that others should hear soon, though not more often than they bear.
    pub(crate) fn announce_soon(&mut self, now: Instant, nodes: usize) {
        let earliest = match &self.last {
            Some((at, last)) if !last.neighbours.is_empty() => now.max(*at + shortest(nodes)),
            // None has heard of the node yet.
            _ => now + FIRST_PRESENCE_AFTER,
        };
        self.next_at = Some(self.next_at.map_or(earliest, |at| at.min(earliest)));
    }

    /// Plans the next announcement behind this one; returns how long this one counts.
    pub(crate) fn announced(
        &mut self,
        now: Instant,
        presence: Presence,
        nodes: usize,
        random: u64,
    ) -> Duration {
        let is_same = self.last.as_ref().is_some_and(|(_, last)| is_alike(last, &presence));
        let shortest = shortest(nodes);
        let longest = longest(nodes);
        self.interval =
            if is_same { (self.interval * 2).clamp(shortest, longest) } else { shortest };
        self.last = Some((now, presence));
        self.first_at.get_or_insert(now);
        // Up to a quarter later, so that nodes that start together do not speak together for ever.
        let jitter = self.interval.mul_f64((random >> 11) as f64 / (1u64 << 55) as f64);
        self.next_at = Some(now + self.interval + jitter);
        let lifetime = (self.interval + self.interval / 4) * PRESENCE_LIFETIME_INTERVALS;
        lifetime.max(PRESENCE_MIN_LIFETIME)
    }
}

/// Intervals at rest, in a mesh of so many nodes.
fn longest(nodes: usize) -> Duration {
    let size = (nodes as f64 / SMALL_MESH_NODES as f64).max(1.0);
    PRESENCE_MAX_INTERVAL.mul_f64(size.sqrt()).max(shortest(nodes))
}

/// How long a presence counts at most, whatever it says, where so many nodes are known. Its node may know more.
pub(crate) fn longest_lifetime(nodes: usize) -> Duration {
    longest(nodes) * 2 * PRESENCE_LIFETIME_INTERVALS
}

fn shortest(nodes: usize) -> Duration {
    PRESENCE_MIN_INTERVAL.max(PRESENCE_INTERVAL_PER_NODE * nodes as u32)
}

/// Whether two presences differ in measured times alone.
fn is_alike(one: &Presence, other: &Presence) -> bool {
    let ids = |presence: &Presence| {
        let mut ids: Vec<NodeId> = presence.neighbours.iter().map(|(id, _)| *id).collect();
        ids.sort();
        ids
    };
    (one.relays, one.is_hidden) == (other.relays, other.is_hidden)
        && one.addrs == other.addrs
        && ids(one) == ids(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_neighbour_cannot_name_an_address_that_two_others_deny() {
        let addr = |i: u8| SocketAddr::from(([10, 0, 0, i], 1));
        let mut own = Own::default();
        own.saw(NodeId(1), Some(addr(5)), addr(1));
        assert_eq!(own.reachable_at(), [addr(1)]);
        own.saw(NodeId(2), None, addr(2));
        own.saw(NodeId(3), None, addr(2));
        assert_eq!(own.reachable_at(), [addr(2)]);
        own.addrs = vec![addr(9)];
        assert_eq!(own.reachable_at(), [addr(9), addr(2)]);
        own.forget_witness(NodeId(3));
        assert_eq!(own.reachable_at(), [addr(9), addr(1), addr(2)]);
    }

    #[test]
    fn two_of_five_neighbours_that_lie_change_nothing() {
        let at = |host: u8| SocketAddr::from(([203, 0, 113, host], 1));
        let home = SocketAddr::from(([192, 168, 0, 7], 1));
        let mut own = Own::default();
        for i in 1..=5 {
            own.saw(NodeId(i), Some(at(100 + i as u8)), at(1));
        }
        own.saw(NodeId(6), Some(home), home);
        assert_eq!(own.reachable_at(), [at(1), home]);
        own.last =
            Some((Instant::ZERO, Presence { addrs: vec![at(1), home], ..Presence::default() }));
        for lie in 0..100 {
            // An address of the local network that they are not in, or each time another one outside.
            let claimed = if lie % 2 == 0 { home } else { at(2 + lie) };
            assert!(!own.saw(NodeId(1), Some(at(101)), claimed));
            assert!(!own.saw(NodeId(2), Some(at(102)), claimed));
        }
        own.mapped = Some(at(9));
        assert_eq!(own.reachable_at(), [at(9), at(1), home]);
    }

    #[test]
    fn intervals_grow_while_nothing_changes_and_a_change_is_told_soon() {
        let mut own = Own::default();
        let mut now = Instant::ZERO;
        let near = |id| Presence {
            neighbours: vec![(NodeId(id), Duration::from_millis(id))],
            ..Presence::default()
        };
        let mut intervals = Vec::new();
        for _ in 0..7 {
            own.announced(now, near(1), 10, 0);
            let next = own.next_at.unwrap();
            intervals.push(next.since(now).as_secs());
            now = next;
        }
        assert_eq!(intervals, [5, 10, 20, 40, 80, 120, 120]);
        let lifetime = own.announced(now, near(1), 10, u64::MAX);
        assert!(now + lifetime > own.next_at.unwrap() + PRESENCE_MAX_INTERVAL);
        own.announce_soon(now + Duration::from_secs(1), 10);
        assert_eq!(own.next_at, Some(now + PRESENCE_MIN_INTERVAL));
        own.announced(now, near(2), 10, 0);
        assert_eq!(own.next_at, Some(now + PRESENCE_MIN_INTERVAL));
        // In a large mesh all intervals are longer.
        for seconds in [500, 1_000, 1_200] {
            own.announced(now, near(2), 10_000, 0);
            assert_eq!(own.next_at, Some(now + Duration::from_secs(seconds)));
        }
    }

    #[test]
    fn generations_rise_when_the_clock_does_not() {
        let mut own = Own::default();
        assert_eq!(own.next_generation(100), 100);
        assert_eq!(own.next_generation(50), 101);
        own.recall(Instant::ZERO, 900);
        assert!(!own.has_duplicate_key(Instant::ZERO));
        assert_eq!(own.next_generation(60), 901);
    }
}
