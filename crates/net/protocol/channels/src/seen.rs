//! The events of a publisher that arrived or were reported as lost, so that a repeated event is not reported
//! twice.
//!
//! Invariants: the ranges above the floor do not touch the floor or each other. There are at most
//! [`MAX_CHANNEL_GAPS`] ranges.

use std::collections::BTreeMap;

use crate::limits::MAX_CHANNEL_GAPS;

/// Sequences of events.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    floor: u64,
    /// Ends of ranges, by their beginnings. Of a channel in order there are none.
    above: BTreeMap<u64, u64>,
}

impl Seen {
    /// Everything below `floor`.
    pub(crate) fn below(floor: u64) -> Self {
        Self { floor, above: BTreeMap::new() }
    }

    /// The sequence below which nothing is missing.
    #[inline]
    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    /// Adds the events from `first` to before `end`; returns how many of them are new.
    #[inline]
    pub(crate) fn add(&mut self, first: u64, end: u64) -> u64 {
        let first = first.max(self.floor);
        if first >= end {
            return 0;
        }
        if first == self.floor && self.above.is_empty() {
            self.floor = end;
            return end - first;
        }
        self.merge(first, end)
    }

    fn merge(&mut self, first: u64, end: u64) -> u64 {
        let mut from = first;
        let mut to = end;
        let mut new = end - first;
        while let Some((&start, &stop)) = self.above.range(..=end).next_back()
            && stop >= first
        {
            self.above.remove(&start);
            new -= stop.min(end).saturating_sub(start.max(first));
            (from, to) = (from.min(start), to.max(stop));
        }
        if from == self.floor {
            self.floor = to;
        } else {
            self.above.insert(from, to);
        }
        new
    }

    /// Gives up the events before the first range if there are too many ranges; returns how many that are.
    #[inline]
    pub(crate) fn give_up(&mut self) -> u64 {
        if self.above.len() <= MAX_CHANNEL_GAPS {
            return 0;
        }
        let first = self.above.first_key_value().map_or(self.floor, |(start, _)| *start);
        self.add(0, first)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_event_is_new_once(
            floor in 0u64..20,
            ranges in proptest::collection::vec((0u64..60, 0u64..12), 0..40),
        ) {
            let mut seen = Seen::below(floor);
            let mut model: BTreeSet<u64> = (0..floor).collect();
            for (first, len) in ranges {
                let new = (first..first + len).filter(|sequence| model.insert(*sequence)).count();
                prop_assert_eq!(seen.add(first, first + len), new as u64);
                let floor = (0..).find(|sequence| !model.contains(sequence)).unwrap_or(0);
                prop_assert_eq!(seen.floor(), floor);
            }
        }
    }

    #[test]
    fn gaps_are_given_up_from_the_lowest_when_there_are_too_many() {
        let mut seen = Seen::default();
        for i in 1..=MAX_CHANNEL_GAPS as u64 {
            assert_eq!((seen.add(3 * i, 3 * i + 1), seen.give_up()), (1, 0));
        }
        assert_eq!((seen.add(1_000_000, 1_000_001), seen.give_up()), (1, 3));
        assert_eq!((seen.floor(), seen.add(1, 2)), (4, 0));
    }
}
