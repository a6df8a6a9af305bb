//! Limits how fast a node contacts new addresses, and queues the dials that must wait.
//!
//! A NAT keeps an entry for each destination for two minutes (RFC 4787, 4.3). A home router has about a
//! thousand entries for the whole household.
//!
//! Invariants:
//! - A node contacts at most [`DIALLED_ADDRS_BURST`] new addresses at once, and [`DIALLED_ADDRS_PER_SEC`] more
//!   per second.
//! - The number of addresses in use stays within the configured limit.
//! - Waiting dials start in order of arrival, and none waits forever.
//! - A dial that can use a relay, or the address of an existing session, does not wait. It tries the peer's
//!   other addresses as the limit allows.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use net_types::limits::MAX_PEER_ADDRS;
use net_types::{Instant, NodeId, PeerAddr, TokenBucket};

use crate::limits::{
    DIAL_QUEUE_TIMEOUT, DIALLED_ADDR_MEMORY, DIALLED_ADDRS_BURST, DIALLED_ADDRS_PER_SEC,
    MAX_WAITING_DIALS,
};
use crate::timers::Timer;
use crate::{DialError, Endpoint, Event};

const INTERVAL: Duration = Duration::from_nanos(1_000_000_000 / DIALLED_ADDRS_PER_SEC as u64);
/// Time between two checks of which addresses are still in use.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Limits the rate of first packets to new addresses.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    /// Addresses that something was sent to, and until when NATs remember that.
    open: BTreeMap<SocketAddr, Instant>,
    pace: TokenBucket,
    sweep_at: Instant,
    /// Dials that wait, and since when; the oldest first.
    waiting: VecDeque<(Instant, PeerAddr)>,
}

impl Contacts {
    /// Whether a dial waits.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn check_invariants(&self, limit: usize) {
        assert!(self.open.len() <= limit && self.waiting.len() <= MAX_WAITING_DIALS);
    }

    /// When `count` addresses may be added, unless there is no space then.
    fn ready_at(&self, count: usize) -> Instant {
        let others = DIALLED_ADDRS_BURST - (count as u32).min(DIALLED_ADDRS_BURST);
        self.pace.ready_at(INTERVAL, others + 1)
    }
}

impl Endpoint {
    /// Whether NATs on the way know the address, or there are none.
    fn is_open(&self, now: Instant, addr: SocketAddr) -> bool {
        addr.ip().to_canonical().is_loopback()
            || self.neighbours.at(addr).is_some()
            || self.contacts.open.get(&addr).is_some_and(|until| *until > now)
    }

    /// Whether there is capacity for further addresses.
    fn has_capacity_for_addrs(&mut self, now: Instant, count: usize) -> bool {
        let limit = self.config.max_dialled_addrs;
        if self.contacts.open.len() + count > limit && self.contacts.sweep_at <= now {
            self.contacts.sweep_at = now + SWEEP_INTERVAL;
            let neighbours = &self.neighbours;
            self.contacts.open.retain(|addr, until| *until > now || neighbours.at(*addr).is_some());
        }
        self.contacts.open.len() + count <= limit
    }

    /// Whether something may be sent to an address now. If the node has not sent there lately, it counts, and
    /// leaves what the dial that waits longest needs.
    pub(crate) fn opens(&mut self, now: Instant, addr: SocketAddr) -> bool {
        if self.is_open(now, addr) {
            return true;
        }
        let next = self.contacts.waiting.front().map_or(0, |(_, peer)| self.count_new(now, peer));
        if self.contacts.ready_at(next + 1) > now || !self.has_capacity_for_addrs(now, next + 1) {
            self.counters.dials_paced += 1;
            return false;
        }
        self.open(now, addr);
        true
    }

    fn open(&mut self, now: Instant, addr: SocketAddr) {
        self.contacts.pace.spend(now, INTERVAL);
        self.contacts.open.insert(addr, now + DIALLED_ADDR_MEMORY);
    }

    /// Addresses that a dial of a peer would add.
    fn count_new(&self, now: Instant, peer: &PeerAddr) -> usize {
        let dialled = peer.addrs.iter().take(MAX_PEER_ADDRS);
        dialled.filter(|addr| !self.is_open(now, **addr)).count()
    }

    /// When a dial of a peer may begin; `None` if that is at once.
    fn dial_waits_until(&mut self, now: Instant, peer: &PeerAddr) -> Option<Instant> {
        let count = self.count_new(now, peer);
        if count == 0 {
            return None;
        }
        let ready_at = self.contacts.ready_at(count);
        if ready_at > now {
            Some(ready_at)
        } else {
            (!self.has_capacity_for_addrs(now, count)).then_some(now + SWEEP_INTERVAL)
        }
    }

    /// Puts a dial in line if it cannot begin now: `None` if it can.
    pub(crate) fn pace_dial(
        &mut self,
        now: Instant,
        peer: &PeerAddr,
    ) -> Option<Result<(), DialError>> {
        let is_behind = self.contacts.is_waiting() && self.count_new(now, peer) > 0;
        let until = self.dial_waits_until(now, peer);
        let may_begin = !is_behind && until.is_none();
        let has_session = self.live_session(peer.entity_id.node_id()).is_some();
        if may_begin || has_session || self.paths_to(peer).iter().any(|path| path.is_routed) {
            return None;
        }
        let is_same = |(_, other): &(Instant, PeerAddr)| other.entity_id == peer.entity_id;
        if !self.contacts.waiting.iter().any(is_same) {
            if self.contacts.waiting.len() >= MAX_WAITING_DIALS {
                return Some(Err(DialError::Overloaded));
            }
            self.counters.dials_paced += 1;
            self.contacts.waiting.push_back((now, peer.clone()));
            self.timers.arm(Timer::Paced, until.unwrap_or(now));
        }
        Some(Ok(()))
    }

    /// Starts the waiting dials that the rate limit allows now.
    pub(crate) fn on_paced_timer(&mut self, now: Instant) {
        while let Some((since, peer)) = self.contacts.waiting.front().cloned() {
            let id = peer.entity_id.node_id();
            // The peer dialled meanwhile, or is dialled in a way that need not wait.
            let known = self.peers.get(&id);
            let is_needless = known.is_some_and(|p| p.live.is_some() || p.dial.is_some());
            if !is_needless && now.since(since) < DIAL_QUEUE_TIMEOUT {
                if let Some(until) = self.dial_waits_until(now, &peer) {
                    return self.timers.arm(Timer::Paced, until);
                }
                // It takes what was left for it before the next one has that left.
                for addr in peer.addrs.iter().take(MAX_PEER_ADDRS) {
                    if !self.is_open(now, *addr) {
                        self.open(now, *addr);
                    }
                }
                self.contacts.waiting.pop_front();
                if let Err(error) = self.begin_dial(now, &peer) {
                    self.events.push_back(Event::DialFailed { peer: id, error });
                }
                continue;
            }
            self.contacts.waiting.pop_front();
            if !is_needless {
                let error = DialError::Overloaded;
                self.events.push_back(Event::DialFailed { peer: id, error });
            }
        }
    }

    /// Gives up the dials that wait.
    pub(crate) fn end_waiting_dials(&mut self, error: DialError) {
        self.timers.disarm(Timer::Paced);
        for (_, peer) in core::mem::take(&mut self.contacts.waiting) {
            let peer: NodeId = peer.entity_id.node_id();
            self.events.push_back(Event::DialFailed { peer, error });
        }
    }
}
