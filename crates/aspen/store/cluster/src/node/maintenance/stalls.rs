//! Detects stalled followers: they lag behind the commit index and make no progress. Causes include a hung
//! disk, a snapshot transfer that keeps restarting, and a full disk. It has no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use net_types::Instant;

use crate::limits::STALLED_AFTER;

/// A follower's progress.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// Index after the last entry that it is known to have.
    next: u64,
    /// Whether more is committed.
    is_behind: bool,
    /// When it last went further, or was first seen behind.
    since: Instant,
    is_stalled: bool,
}

/// The progress of a leader's followers.
#[derive(Debug, Default)]
pub(crate) struct Stalls(BTreeMap<u64, Position>);

impl Stalls {
    /// Takes in how far each follower is now, as the index after its last entry, and returns the followers that
    /// count as stalled from now on. `committed` is the index after the last committed entry.
    pub(super) fn observe(
        &mut self,
        committed: u64,
        followers: impl IntoIterator<Item = (u64, u64)>,
        now: Instant,
    ) -> Vec<u64> {
        let before = std::mem::take(&mut self.0);
        let mut fresh = Vec::new();
        for (id, next) in followers {
            let is_behind = next < committed;
            let stands = |known: &&Position| is_behind && known.is_behind && next <= known.next;
            let known = before.get(&id).filter(stands);
            let since = known.map_or(now, |known| known.since);
            let is_stalled = now.since(since) >= STALLED_AFTER;
            if is_stalled && known.is_some_and(|known| !known.is_stalled) {
                fresh.push(id);
            }
            self.0.insert(id, Position { next, is_behind, since, is_stalled });
        }
        fresh
    }

    /// Followers that are stalled, and for how long.
    pub(crate) fn all(&self, now: Instant) -> Vec<(u64, Duration)> {
        let stalled = self.0.iter().filter(|(_, position)| position.is_stalled);
        stalled.map(|(id, position)| (*id, now.since(position.since))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_stalls_that_stands_still_while_others_go_further() {
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        // Looks at one follower: second, committed entries, and the follower's entries.
        for (looks, expected) in [
            (&[(0, 5, 5), (9, 5, 5), (60, 5, 5)][..], None),
            (&[(0, 9, 5), (9, 9, 5)], None),
            (&[(0, 9, 5), (9, 9, 5), (10, 9, 5)], Some(10)),
            (&[(0, 9, 5), (9, 9, 6), (18, 9, 6)], None),
            (&[(0, 9, 5), (9, 9, 6), (19, 9, 6)], Some(10)),
            // It had everything until there was more.
            (&[(0, 5, 5), (60, 9, 5), (69, 9, 5)], None),
            (&[(0, 9, 5), (10, 9, 5), (25, 30, 5)], Some(25)),
            (&[(0, 9, 5), (10, 9, 5), (25, 30, 6)], None),
            // It has lost entries.
            (&[(0, 9, 8), (5, 9, 3), (10, 9, 3)], Some(10)),
        ] {
            let mut stalls = Stalls::default();
            let mut told = 0;
            let mut last = at(0);
            for (second, committed, next) in looks {
                last = at(*second);
                told += stalls.observe(*committed, [(3, *next)], last).len();
            }
            let found = stalls.all(last).first().map(|(_, time)| time.as_secs());
            assert_eq!(found, expected, "{looks:?}");
            assert!(told <= 1, "{looks:?}");
        }
    }
}
