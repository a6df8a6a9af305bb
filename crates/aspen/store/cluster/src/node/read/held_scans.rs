//! Pins the revisions of paginated scans in progress, so that the leader does not compact them.
//!
//! Invariant: a revision is kept for [`SCAN_HOLD`] after its last page, and only for that long.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aspen_api::Revision;
use net_types::{Instant, lock};

use crate::limits::{MAX_HELD_SCANS, SCAN_HOLD};

/// Each revision with the time of the last page that showed it.
#[derive(Default)]
pub(crate) struct HeldScans(Mutex<BTreeMap<Revision, Instant>>);

impl HeldScans {
    /// A page of `revision` was read, and others follow.
    pub(super) fn note(&self, revision: Revision, now: Instant) {
        let mut held = lock(&self.0);
        held.insert(revision, now);
        if held.len() > MAX_HELD_SCANS {
            held.pop_first();
        }
    }

    /// The oldest revision that a scan still reads.
    pub(crate) fn oldest(&self, now: Instant) -> Option<Revision> {
        let mut held = lock(&self.0);
        held.retain(|_, last| now.since(*last) < SCAN_HOLD);
        held.first_key_value().map(|(revision, _)| *revision)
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
        held.note(Revision(5), at(0));
        held.note(Revision(9), at(1));
        assert_eq!(held.oldest(at(hold - 1)), Some(Revision(5)));
        held.note(Revision(9), at(hold));
        assert_eq!(held.oldest(at(hold)), Some(Revision(9)));
        assert_eq!(held.oldest(at(2 * hold)), None);
        (0..=MAX_HELD_SCANS as u64).for_each(|n| held.note(Revision(n), at(0)));
        assert_eq!(held.oldest(at(0)), Some(Revision(1)));
    }
}
