//! Decides when a bus adds or removes a shard.
//!
//! Invariants:
//! - The number of shards changes by one at a time, and stays within the configured bounds.
//! - There is no automatic change during the cooldown, or within one window after a manual change.

use net_types::Instant;

use crate::limits::{BUS_SCALING_COOLDOWN, BUS_SCALING_WINDOW};
use crate::ring::Load;

/// A change of the number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    More,
    Fewer,
}

pub(crate) struct Scaler {
    least: usize,
    most: usize,
    /// No change before this time.
    cooldown_until: Instant,
}

impl Scaler {
    /// Between `least` and `most` shards.
    pub(crate) fn new(least: u16, most: u16) -> Self {
        Self { least: least.into(), most: most.into(), cooldown_until: Instant::ZERO }
    }

    /// Judges the load of all active shards over the last window. More are wanted where one was half full or
    /// producers had to wait for each other in an eighth of their calls; fewer where all were nearly empty.
    pub(crate) fn judge(&mut self, loads: &[Load], now: Instant) -> Option<Change> {
        if now < self.cooldown_until {
            return None;
        }
        let is_loaded = |load: &Load| {
            load.fill >= 0.5 || (load.pushes >= 1_000 && load.contended * 8 >= load.pushes)
        };
        let is_idle = |load: &Load| load.fill < 0.05 && load.contended * 64 <= load.pushes;
        let change = if loads.len() < self.most && loads.iter().any(is_loaded) {
            Change::More
        } else if loads.len() > self.least && loads.iter().all(is_idle) {
            Change::Fewer
        } else {
            return None;
        };
        self.cooldown_until = now + BUS_SCALING_COOLDOWN;
        Some(change)
    }

    /// The number was changed by hand: the first window after it says nothing.
    pub(crate) fn changed(&mut self, now: Instant) {
        self.cooldown_until = self.cooldown_until.max(now + 2 * BUS_SCALING_WINDOW);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Load = Load { fill: 0.7, pushes: 1_000, contended: 0 };
    const CONTENDED: Load = Load { fill: 0.1, pushes: 1_000, contended: 200 };
    const IDLE: Load = Load { fill: 0.0, pushes: 10, contended: 0 };

    #[test]
    fn the_number_of_shards_follows_the_load_within_its_bounds() {
        let judge = |loads: &[Load]| Scaler::new(2, 4).judge(loads, Instant::from_nanos(1));
        assert_eq!(judge(&[IDLE, FULL]), Some(Change::More));
        assert_eq!(judge(&[IDLE, CONTENDED]), Some(Change::More));
        assert_eq!(judge(&[FULL; 4]), None);
        assert_eq!(judge(&[IDLE; 3]), Some(Change::Fewer));
        assert_eq!(judge(&[IDLE; 2]), None);
        assert_eq!(judge(&[IDLE, IDLE, CONTENDED]), Some(Change::More));
    }

    #[test]
    fn changes_are_a_cooldown_apart() {
        let mut scaler = Scaler::new(1, 8);
        let start = Instant::from_nanos(1);
        assert_eq!(scaler.judge(&[FULL], start), Some(Change::More));
        let early = start + BUS_SCALING_COOLDOWN / 2;
        assert_eq!(scaler.judge(&[FULL; 2], early), None);
        assert_eq!(scaler.judge(&[FULL; 2], start + BUS_SCALING_COOLDOWN), Some(Change::More));
    }

    #[test]
    fn a_change_by_hand_is_left_alone_for_a_window() {
        let mut scaler = Scaler::new(1, 8);
        scaler.changed(Instant::ZERO);
        assert_eq!(scaler.judge(&[IDLE; 2], Instant::ZERO + BUS_SCALING_WINDOW), None);
        let later = Instant::ZERO + 3 * BUS_SCALING_WINDOW;
        assert_eq!(scaler.judge(&[IDLE; 2], later), Some(Change::Fewer));
    }
}
