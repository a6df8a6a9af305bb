//! A neighbour's reputation: the faults that this node has observed, which make routes through that neighbour
//! less attractive.
//!
//! Invariants:
//! - Only observed behaviour counts, never claims or silence.
//! - A fault's weight halves after each [`HALF_LIFE`], so a fixed neighbour soon recovers.

use core::time::Duration;

use net_types::Instant;

/// Time after which faults weigh half.
const HALF_LIFE: Duration = Duration::from_secs(60);
/// Weight beyond which more faults change nothing: a route's time then counts 33 times.
const MAX_FAULT_WEIGHT: u32 = 32;

/// A protocol violation of a neighbour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It told an announcement that its signer did not sign: those who pass one on have checked it.
    Forged,
    /// It sent what is no message.
    Malformed,
    /// It announced more of itself than a node may, or asked without end.
    Flood,
    /// It was reached, and what it was to pass on was not: another relay carried it.
    Swallowed,
}

impl Fault {
    /// All faults, in the order of their counts.
    pub const ALL: [Self; 4] = [Self::Forged, Self::Malformed, Self::Flood, Self::Swallowed];

    /// The fault in words.
    pub fn label(self) -> &'static str {
        match self {
            Self::Forged => "forged announcements",
            Self::Malformed => "malformed messages",
            Self::Flood => "floods of messages",
            Self::Swallowed => "packets not passed on",
        }
    }

    fn weight(self) -> u32 {
        match self {
            Self::Forged | Self::Malformed => 8,
            // Its own link may have failed, too.
            Self::Swallowed => 4,
            Self::Flood => 1,
        }
    }
}

/// How a neighbour stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NeighbourStatus {
    weight: u32,
    since: Instant,
    /// How often it did what, by [`Fault`].
    pub counts: [u64; Fault::ALL.len()],
}

impl NeighbourStatus {
    fn weight(&self, now: Instant) -> u32 {
        let halves = now.since(self.since).as_secs() / HALF_LIFE.as_secs();
        self.weight.checked_shr(halves as u32).unwrap_or(0)
    }

    pub(crate) fn note(&mut self, now: Instant, fault: Fault) {
        self.weight = (self.weight(now) + fault.weight()).min(MAX_FAULT_WEIGHT);
        self.since = now;
        self.counts[fault as usize] += 1;
    }

    /// How many times the time through the neighbour counts, 1 for one without faults.
    pub fn factor(&self, now: Instant) -> u32 {
        1 + self.weight(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_weigh_and_are_forgiven() {
        let mut standing = NeighbourStatus::default();
        let now = Instant::ZERO;
        assert_eq!(standing.factor(now), 1);
        standing.note(now, Fault::Forged);
        assert_eq!(standing.factor(now), 9);
        assert_eq!(standing.factor(now + HALF_LIFE), 5);
        (0..1_000).for_each(|_| standing.note(now, Fault::Flood));
        assert_eq!(standing.factor(now), 1 + MAX_FAULT_WEIGHT);
        assert_eq!(standing.factor(now + HALF_LIFE * 10), 1);
        assert_eq!(standing.counts, [1, 0, 1_000, 0]);
    }
}
