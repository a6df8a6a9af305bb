//! The state machine for a node's port mapping, without I/O.
//!
//! Invariants:
//! - An address is announced only while another node has verified it.
//! - A wrong or dead mapping is removed before a new mapping is requested.
//! - A gateway that refuses is asked again only after [`PORTMAP_REFUSED_FOR`], or on another network.

use core::net::SocketAddr;
use core::time::Duration;

use net_types::Instant;

use crate::limits::{
    PORTMAP_FAILED_PROOFS, PORTMAP_MIN_LEASE, PORTMAP_PROOF_INTERVAL, PORTMAP_PROOF_RETRY,
    PORTMAP_REFUSED_FOR,
};

/// A port of the gateway that leads to one of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// Where others are to reach the node.
    pub outside: SocketAddr,
    /// The port of this machine that it leads to, as the gateway says.
    pub port: u16,
    /// How long it lives from now on.
    pub lease: Duration,
}

/// The next thing to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask for a mapping, or for a longer life of the present one, and report [`PortMapper::mapped`].
    Map {
        /// The port to ask for outside.
        outside_port: u16,
    },
    /// Remove the mapping, and report [`PortMapper::removed`].
    Remove,
    /// Have another node reach this one there, and report [`PortMapper::proved`].
    Prove(SocketAddr),
    /// Nothing until then.
    Wait(Instant),
}

/// What became of a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Another node reached this one.
    Reached,
    /// It did not.
    Missed,
    /// No other node can tell.
    NoOne,
}

/// What went wrong so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Mappings that led to another port than the node's.
    pub mismatched: u64,
    /// Mappings that the gateway kept and nothing came through.
    pub dead: u64,
    /// Refusals, silence and unreadable answers of gateways.
    pub refused: u64,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    mapping: Mapping,
    ends_at: Instant,
    renew_at: Instant,
    prove_at: Instant,
    /// Proofs in a row that failed.
    missed: u32,
    is_proved: bool,
    /// Whether it is to be removed.
    is_faulty: bool,
}

/// The state of one node's mapping.
#[derive(Clone, Copy, Debug)]
pub struct PortMapper {
    /// The node's port.
    port: u16,
    held: Option<Held>,
    outside_port: u16,
    /// When a gateway may be asked for a new mapping.
    map_at: Instant,
    /// Mappings in a row that were faulty.
    replaced: u32,
    faults: Faults,
}

impl PortMapper {
    /// No mapping yet for a node that listens on `port`.
    pub fn new(port: u16) -> Self {
        let faults = Faults::default();
        Self { port, held: None, outside_port: port, map_at: Instant::ZERO, replaced: 0, faults }
    }

    /// What to do now.
    pub fn step(&self, now: Instant) -> Step {
        let outside_port = self.outside_port;
        match &self.held {
            Some(held) if held.is_faulty => Step::Remove,
            Some(held) if held.renew_at <= now => Step::Map { outside_port },
            Some(held) if held.prove_at <= now => Step::Prove(held.mapping.outside),
            Some(held) => Step::Wait(held.renew_at.min(held.prove_at)),
            None if self.map_at <= now => Step::Map { outside_port },
            None => Step::Wait(self.map_at),
        }
    }

    /// The address to tell others.
    pub fn advertised_addr(&self) -> Option<SocketAddr> {
        let held = self.held.filter(|held| held.is_proved && !held.is_faulty)?;
        Some(held.mapping.outside)
    }

    /// What went wrong so far.
    pub fn faults(&self) -> Faults {
        self.faults
    }

    /// The node is in another network, whose gateway knows nothing of it.
    pub fn moved(&mut self, now: Instant) {
        (self.held, self.replaced, self.map_at) = (None, 0, now);
    }

    /// A gateway answered, or none did. True if this is worth a line in the log: the node has no mapping and
    /// asks for none for a while.
    pub fn mapped(&mut self, now: Instant, answer: Option<Mapping>) -> bool {
        let Some(mapping) = answer else { return self.refused(now) };
        let lease = mapping.lease.max(PORTMAP_MIN_LEASE);
        let before = self.held.filter(|held| held.mapping.outside == mapping.outside);
        let held = Held {
            mapping,
            ends_at: now + lease,
            renew_at: now + lease / 2,
            prove_at: before.map_or(now, |held| held.prove_at),
            missed: before.map_or(0, |held| held.missed),
            is_proved: before.is_some_and(|held| held.is_proved),
            is_faulty: mapping.port != self.port,
        };
        self.held = Some(held);
        self.outside_port = mapping.outside.port();
        if held.is_faulty {
            self.faults.mismatched += 1;
            self.replace(now);
        }
        false
    }

    fn refused(&mut self, now: Instant) -> bool {
        self.faults.refused += 1;
        if let Some(held) = &mut self.held {
            let left = held.ends_at.since(now);
            if left >= PORTMAP_MIN_LEASE {
                held.renew_at = now + left / 2;
                return false;
            }
        }
        self.held = None;
        self.map_at = now + PORTMAP_REFUSED_FOR;
        true
    }

    /// Has the mapping removed. The first time there is another one at once.
    fn replace(&mut self, now: Instant) {
        self.held.iter_mut().for_each(|held| held.is_faulty = true);
        self.outside_port = self.port;
        self.map_at = if self.replaced == 0 { now } else { now + PORTMAP_REFUSED_FOR };
        self.replaced += 1;
    }

    /// The mapping is gone, or the gateway does not remove it.
    pub fn removed(&mut self) {
        self.held = None;
    }

    /// Another node tried to reach this one through the mapping. True if the mapping is dead.
    pub fn proved(&mut self, now: Instant, proof: Proof) -> bool {
        let Some(held) = &mut self.held else { return false };
        held.prove_at = now + PORTMAP_PROOF_RETRY;
        match proof {
            Proof::Reached => {
                (held.missed, held.is_proved, self.replaced) = (0, true, 0);
                held.prove_at = now + PORTMAP_PROOF_INTERVAL;
            }
            Proof::Missed => held.missed += 1,
            Proof::NoOne => {}
        }
        let is_dead = held.missed >= PORTMAP_FAILED_PROOFS;
        if is_dead {
            self.faults.dead += 1;
            self.replace(now);
        }
        is_dead
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::limits::PORTMAP_LEASE;

    const PORT: u16 = 4_646;

    fn mapping(outside: u16, port: u16) -> Mapping {
        let outside = SocketAddr::from(([203, 0, 113, 1], outside));
        Mapping { outside, port, lease: PORTMAP_LEASE }
    }

    fn minutes(count: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(60 * count)
    }

    /// Runs a mapper with a gateway and others for a time; what it did, and when.
    fn run(
        mapper: &mut PortMapper,
        (mut now, end): (Instant, Instant),
        mut map: impl FnMut(Instant, u16) -> Option<Mapping>,
        proof: impl Fn(Instant) -> Proof,
    ) -> Vec<(Instant, Step)> {
        let mut done = Vec::new();
        while now < end {
            let step = mapper.step(now);
            match step {
                Step::Map { outside_port } => drop(mapper.mapped(now, map(now, outside_port))),
                Step::Remove => mapper.removed(),
                Step::Prove(_) => drop(mapper.proved(now, proof(now))),
                Step::Wait(until) => {
                    assert!(until > now);
                    now = until;
                    continue;
                }
            }
            done.push((now, step));
            assert!(done.len() < 1_000, "busy: {:?}", &done[..9]);
        }
        done
    }

    #[test]
    fn a_mapping_is_told_once_it_is_proved_and_renewed_at_half_of_its_life() {
        let mut mapper = PortMapper::new(PORT);
        assert_eq!(mapper.step(Instant::ZERO), Step::Map { outside_port: PORT });
        mapper.mapped(Instant::ZERO, Some(mapping(7_000, PORT)));
        assert_eq!(mapper.advertised_addr(), None);
        let outside = mapping(7_000, PORT).outside;
        assert_eq!(mapper.step(Instant::ZERO), Step::Prove(outside));
        mapper.proved(Instant::ZERO, Proof::NoOne);
        assert_eq!(
            (mapper.advertised_addr(), mapper.step(Instant::ZERO)),
            (None, Step::Wait(minutes(1)))
        );
        let given = |_, port| Some(mapping(port, PORT));
        let done = run(&mut mapper, (minutes(1), minutes(241)), given, |_| Proof::Reached);
        assert_eq!(mapper.advertised_addr(), Some(outside));
        let renewals = done.iter().filter(|(_, step)| matches!(step, Step::Map { .. }));
        let renewals: Vec<_> = renewals.copied().collect();
        let again = Step::Map { outside_port: 7_000 };
        assert_eq!(renewals, [60, 120, 180, 240].map(|at| (minutes(at), again)));
        assert_eq!(mapper.faults(), Faults::default());
    }

    #[test]
    fn a_mapping_to_another_port_is_replaced_and_never_told() {
        let mut mapper = PortMapper::new(PORT);
        let mut ports = [9, PORT].into_iter();
        let given = |_, port| ports.next().map(|inside| mapping(port, inside));
        let done = run(&mut mapper, (minutes(0), minutes(1)), given, |_| Proof::Reached);
        let map = Step::Map { outside_port: PORT };
        let told = mapping(PORT, PORT).outside;
        let steps: Vec<_> = done.iter().map(|(_, step)| *step).collect();
        assert_eq!(steps, [map, Step::Remove, map, Step::Prove(told)]);
        assert_eq!((mapper.faults().mismatched, mapper.advertised_addr()), (1, Some(told)));
        // A gateway that gives nothing else is left alone for an hour.
        let mut mapper = PortMapper::new(PORT);
        let given = |_, port| Some(mapping(port, 9));
        let done = run(&mut mapper, (minutes(0), minutes(60)), given, |_| Proof::Reached);
        assert_eq!((done.len(), mapper.advertised_addr()), (4, None));
    }

    #[test]
    fn a_mapping_that_leads_nowhere_is_replaced_once_and_then_no_longer_told() {
        for is_fixed_by_another in [true, false] {
            let mut mapper = PortMapper::new(PORT);
            let since = core::cell::Cell::new(minutes(0));
            let given = core::cell::Cell::new(0);
            // The gateway forgets what it mapped after five minutes, and says nothing.
            let map = |now, port| {
                since.set(now);
                given.set(given.get() + 1);
                Some(mapping(port, PORT))
            };
            let proof = |now: Instant| {
                let is_new = now < since.get() + Duration::from_secs(300);
                let works = is_new && (given.get() == 1 || is_fixed_by_another);
                if works { Proof::Reached } else { Proof::Missed }
            };
            let done = run(&mut mapper, (minutes(0), minutes(12)), map, proof);
            let removed = done.iter().find(|(_, step)| *step == Step::Remove).unwrap();
            assert_eq!(removed.0, minutes(11));
            let done = run(&mut mapper, (minutes(12), minutes(16)), map, proof);
            assert_eq!(mapper.advertised_addr().is_some(), is_fixed_by_another, "{done:?}");
            assert_eq!(mapper.faults().dead, 1 + u64::from(!is_fixed_by_another));
        }
    }

    #[test]
    fn a_gateway_that_refuses_is_asked_once_an_hour_or_in_another_network() {
        let mut mapper = PortMapper::new(PORT);
        assert!(mapper.mapped(Instant::ZERO, None));
        assert_eq!(mapper.step(minutes(59)), Step::Wait(minutes(60)));
        mapper.moved(minutes(20));
        assert_eq!(mapper.step(minutes(20)), Step::Map { outside_port: PORT });
        // One that stops answering keeps what it gave as long as that lives.
        mapper.mapped(minutes(20), Some(mapping(PORT, PORT)));
        mapper.proved(minutes(20), Proof::Reached);
        let lasts = (minutes(20), minutes(500));
        let done = run(&mut mapper, lasts, |_, _| None, |_| Proof::Reached);
        let asked: Vec<_> = done.iter().filter(|(_, s)| matches!(s, Step::Map { .. })).collect();
        assert!(asked.len() < 15 && mapper.advertised_addr().is_none(), "{asked:?}");
    }
}
