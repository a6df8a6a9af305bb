//! A node's avoid list for placement. Pure state, without clock or network.
//!
//! A node lists peers that have failed its requests, and lists itself while it is slow. Only a node that lists
//! itself loses its daemons. Otherwise one node with a bad link would drive the daemons off all other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::MAX_REPORTED_NODES;

/// Time for which a node is avoided after its last fault.
const AVOID_TIME: Duration = Duration::from_secs(300);
/// Time for which a node that fell silent is still avoided after it answers again. It may fail again.
const PROBATION_TIME: Duration = Duration::from_secs(30);
/// A node is slow if its round trips to most landmarks are longer.
pub(super) const SLOW_ROUND_TRIP: Duration = Duration::from_millis(250);
/// Slow probes in a row that make a node slow.
const SLOW_PROBES: u32 = 3;
/// Least time between two probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// An entry of an avoid list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Avoided {
    /// Node id of the avoided node.
    pub node: u64,
    /// Why.
    pub reason: String,
    /// Milliseconds until the entry ends.
    pub left_ms: u64,
    /// Whether its only fault is that it fell silent. The entry then ends soon after the node is back.
    #[serde(default)]
    pub was_silent: bool,
}

/// Why a node is avoided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offence {
    Silent,
    NoStart,
    NoTakeover,
    Slow,
}

impl Offence {
    /// All who may see any daemon read the reason, so it names no daemon.
    fn reason(self) -> String {
        let limit = SLOW_ROUND_TRIP.as_millis();
        match self {
            Self::Silent => "it fell silent while it ran a daemon".to_owned(),
            Self::NoStart => "it did not start a daemon".to_owned(),
            Self::NoTakeover => "it did not take a daemon over".to_owned(),
            Self::Slow => format!("its round trips to most nodes took more than {limit} ms"),
        }
    }
}

/// How a node fares, and which nodes it avoids.
pub(crate) struct AvoidList {
    pub(super) started: Instant,
    probe_at: Instant,
    slow_probes: u32,
    avoided: BTreeMap<u64, (Offence, Instant)>,
}

impl AvoidList {
    pub(crate) fn new(now: Instant) -> Self {
        Self { started: now, probe_at: now, slow_probes: 0, avoided: BTreeMap::new() }
    }

    /// Lists a node.
    pub(crate) fn avoid(&mut self, now: Instant, node: u64, offence: Offence) {
        self.avoided.retain(|known, (_, until)| *until > now && *known != node);
        if self.avoided.len() < MAX_REPORTED_NODES {
            self.avoided.insert(node, (offence, now + AVOID_TIME));
        }
    }

    /// The nodes that fell silent, and have not been seen back.
    pub(super) fn silent(&self, now: Instant) -> Vec<u64> {
        let silent = self.avoided.iter().filter(|(_, (offence, until))| {
            *offence == Offence::Silent && *until > now + PROBATION_TIME
        });
        silent.map(|(node, _)| *node).collect()
    }

    /// A node that fell silent answers again.
    pub(super) fn note_return(&mut self, now: Instant, node: u64) {
        if let Some((Offence::Silent, until)) = self.avoided.get_mut(&node) {
            *until = (*until).min(now + PROBATION_TIME);
        }
    }

    /// Ends the entry of a node, or all entries. A node that is still slow lists itself again.
    pub(crate) fn forgive(&mut self, node: Option<u64>) {
        self.avoided.retain(|known, _| node.is_some_and(|node| node != *known));
    }

    pub(crate) fn avoided(&self, now: Instant) -> Vec<Avoided> {
        let lasting = self.avoided.iter().filter(|(_, (_, until))| *until > now);
        let entry = |(node, (offence, until)): (&u64, &(Offence, Instant))| Avoided {
            node: *node,
            reason: offence.reason(),
            was_silent: *offence == Offence::Silent,
            left_ms: (*until - now).as_millis() as u64,
        };
        lasting.map(entry).collect()
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow_probes >= SLOW_PROBES
    }

    /// Whether it is time for a probe, which then counts as begun.
    pub(super) fn begin_probe(&mut self, now: Instant) -> bool {
        let is_due = now >= self.probe_at;
        if is_due {
            self.probe_at = now + PROBE_INTERVAL;
        }
        is_due
    }

    pub(super) fn end_probe(&mut self, now: Instant, own: u64, is_slow: bool) {
        self.slow_probes = if is_slow { self.slow_probes.saturating_add(1) } else { 0 };
        if self.is_slow() {
            self.avoid(now, own, Offence::Slow);
        }
    }
}
