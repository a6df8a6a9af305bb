//! Pins the revisions of paginated scans in progress, so that the leader does not compact them.
//!
//! Invariant: a revision is kept for [`SCAN_HOLD`] after its last page, and only for that long.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aspen_api::Revision;
use aspen_kv::Holds;
use net_types::{Instant, lock};

use crate::limits::{MAX_HELD_SCANS, SCAN_HOLD};

/// The holds at this node. They are in memory only, so readers renew them at the next leader.
#[derive(Default)]
pub(crate) struct HeldScans {
    /// Each revision with the time of the last page that showed it.
    held: Mutex<BTreeMap<Revision, Instant>>,
    /// The term in which this node last led, and since when.
    leading: Mutex<Option<(u64, Instant)>>,
}

impl HeldScans {
    /// A page of `revision` was read, and others follow.
    pub(super) fn note(&self, revision: Revision, now: Instant) {
        let mut held = lock(&self.held);
        held.insert(revision, now);
        if held.len() > MAX_HELD_SCANS {
            held.pop_first();
        }
    }

    /// The revisions that readers still need, for the leader of `term`.
    pub(crate) fn holds(&self, term: u64, now: Instant) -> Holds {
        let since = {
            let mut leading = lock(&self.leading);
            leading.take_if(|(known, _)| *known != term);
            leading.get_or_insert((term, now)).1
        };
        let mut held = lock(&self.held);
        held.retain(|_, last| now.since(*last) < SCAN_HOLD);
        Holds {
            revisions: held.keys().copied().collect(),
            is_incomplete: now.since(since) < SCAN_HOLD,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_held_for_a_while_after_its_last_page() {
        let held = HeldScans::default();
        let at = |s: u64| Instant::from_nanos(s * 1_000_000_000);
        let hold = SCAN_HOLD.as_secs();
        let oldest = |now| held.holds(1, now).revisions.first().copied();
        assert_eq!(oldest(at(0)), None);
        held.note(Revision(5), at(0));
        held.note(Revision(9), at(1));
        assert_eq!(oldest(at(hold - 1)), Some(Revision(5)));
        held.note(Revision(9), at(hold));
        assert_eq!(oldest(at(hold)), Some(Revision(9)));
        assert_eq!(oldest(at(2 * hold)), None);
        (0..=MAX_HELD_SCANS as u64).for_each(|n| held.note(Revision(n), at(0)));
        assert_eq!(oldest(at(0)), Some(Revision(1)));
    }

    #[test]
    fn each_new_leader_gives_readers_time_to_renew_their_holds() {
        let held = HeldScans::default();
        let is_incomplete =
            |term, s: u64| held.holds(term, Instant::from_nanos(s * 1_000_000_000)).is_incomplete;
        let hold = SCAN_HOLD.as_secs();
        assert!(is_incomplete(1, 0) && is_incomplete(1, hold - 1) && !is_incomplete(1, hold));
        assert!(is_incomplete(2, 5 * hold) && !is_incomplete(2, 6 * hold));
    }
}
