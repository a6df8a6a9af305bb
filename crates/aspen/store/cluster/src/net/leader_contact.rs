//! Tracks when this node last heard from the leader, and the gaps between the leader's messages.
//!
//! Invariant: the time between messages of two different leaders is an election, and does not count as a gap.

use std::sync::Mutex;
use std::time::Duration;

use net_types::{Instant, lock};

/// The last contact with a leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact(Mutex<LastContact>);

#[derive(Debug, Default)]
struct LastContact {
    /// The term of the last message, and when it came.
    last: Option<(u64, Instant)>,
    longest_silence: Duration,
}

impl LeaderContact {
    /// Takes in a message of the leader of `term`.
    pub(super) fn note(&self, term: u64, now: Instant) {
        let mut heard = lock(&self.0);
        if let Some((before, at)) = heard.last.replace((term, now))
            && before == term
        {
            heard.longest_silence = heard.longest_silence.max(now.since(at));
        }
    }

    /// Whether the last message came less than `limit` ago.
    pub(crate) fn are_newer_than(&self, limit: Duration, now: Instant) -> bool {
        lock(&self.0).last.is_some_and(|(_, at)| now.since(at) < limit)
    }

    /// The longest time between two messages of one leader so far.
    pub(crate) fn longest_silence(&self) -> Duration {
        lock(&self.0).longest_silence
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn a_leader_is_heard_for_a_while() {
        let signs = LeaderContact::default();
        let lease = Duration::from_secs(1);
        assert!(!signs.are_newer_than(lease, at(0)), "never");
        signs.note(1, at(5));
        assert!(signs.are_newer_than(lease, at(1_004)));
        assert!(!signs.are_newer_than(lease, at(1_005)));
    }

    #[test]
    fn the_longest_silence_is_that_of_one_leader() {
        let signs = LeaderContact::default();
        for (term, ms) in [(1, 5), (1, 10), (1, 40), (1, 41), (2, 900), (2, 905)] {
            signs.note(term, at(ms));
        }
        assert_eq!(signs.longest_silence(), Duration::from_millis(30));
    }
}
