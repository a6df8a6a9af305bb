//! Decides when the leader proposes maintenance commands: removing expired rows, advancing log time, and
//! compaction.
//!
//! Followers propose nothing. What readers see does not depend on when the leader proposes them.

use core::time::Duration;

use aspen_api::Revision;
use aspen_api::kv::Compact;

use crate::limits::{HELD_HISTORY_FACTOR, KEPT_REVISIONS, MAX_HISTORY_BYTES, STAMP_INTERVAL};
use crate::{Command, Fault, Header, ReadTables, View};

const STAMP_INTERVAL_MS: u64 = STAMP_INTERVAL.as_millis() as u64;

/// How much history a leader keeps. A compaction is due by whatever bound is passed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPolicy {
    /// Whether the leader compacts on its own; otherwise an operator does.
    pub is_automatic: bool,
    /// Revisions that stay readable; twice as many may pile up.
    pub revisions: u64,
    /// Bytes of superseded versions.
    pub bytes: u64,
    /// For how long a revision stays readable; a quarter more may pile up.
    pub age: Option<Duration>,
}

impl Default for HistoryPolicy {
    fn default() -> Self {
        let revisions = KEPT_REVISIONS;
        let bytes = MAX_HISTORY_BYTES;
        Self { is_automatic: true, revisions, bytes, age: None }
    }
}

/// The command to propose now, if one is due. Ask again once it is applied.
///
/// `now_ms` is the leader's log clock ([`crate::LogClock`]), `held` the oldest revision that a scan
/// still needs.
pub fn maintenance<T: ReadTables>(
    view: &View<'_, T>,
    now_ms: u64,
    policy: &HistoryPolicy,
    held: Option<Revision>,
) -> Result<Option<Command>, Fault<T>> {
    let header = view.header();
    if is_tick_due(header, now_ms) {
        return Ok(Some(Command::Tick {}));
    }
    if !policy.is_automatic || header.history_bytes == 0 {
        return Ok(None);
    }
    let by_age = match policy.age {
        None => None,
        Some(age) => {
            let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            let after = |age_ms: u64| view.revision_after(now_ms.saturating_sub(age_ms));
            let is_due = after(age_ms.saturating_add(age_ms / 4))? > view.revision_after(0)?;
            if is_due { after(age_ms)? } else { None }
        }
    };
    let due = by_size(header, policy).max(by_age);
    let is_too_large = header.history_bytes > policy.bytes.saturating_mul(HELD_HISTORY_FACTOR);
    let due = match held {
        Some(held) if !is_too_large => due.map(|due| due.min(held)),
        Some(_) | None => due,
    };
    let due = due.filter(|due| *due > header.oldest_revision);
    Ok(due.map(|revision| Command::Compact { request: Compact { revision } }))
}

/// Whether a command may be due after a batch, from what the header alone says.
pub fn may_be_due(header: &Header, policy: &HistoryPolicy) -> bool {
    is_tick_due(header, 0) || (policy.is_automatic && by_size(header, policy).is_some())
}

/// Whether something waits for its removal, or for log time to pass.
fn is_tick_due(header: &Header, now_ms: u64) -> bool {
    next_maintenance_ms(header).is_some_and(|due_ms| due_ms <= now_ms) || header.is_sweeping()
}

/// The revision to compact to by number and by bytes.
fn by_size(header: &Header, policy: &HistoryPolicy) -> Option<Revision> {
    let newest = header.applied_revision.0;
    let oldest = header.oldest_revision.0;
    let kept = newest.saturating_sub(oldest);
    if kept > policy.revisions.saturating_mul(2) {
        return Some(Revision(newest - policy.revisions));
    }
    (header.history_bytes > policy.bytes && kept > 0).then(|| Revision(oldest + kept.div_ceil(2)))
}

/// The log time at which [`maintenance`] must be asked again although no entry was applied.
pub fn next_maintenance_ms(header: &Header) -> Option<u64> {
    let stamp_ms = header.log_time_ms.saturating_add(STAMP_INTERVAL_MS);
    (header.next_deadline_ms < u64::MAX).then(|| header.next_deadline_ms.min(stamp_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryTables;

    fn header(newest: u64, oldest: u64, history_bytes: u64) -> Header {
        Header {
            applied_revision: Revision(newest),
            oldest_revision: Revision(oldest),
            oldest_change: Revision(oldest),
            history_bytes,
            ..Header::default()
        }
    }

    fn due(header: &Header, now_ms: u64, held: Option<u64>) -> Option<Command> {
        let tables = MemoryTables::new();
        let view = View::with_header(&tables, header.clone(), 0);
        maintenance(&view, now_ms, &HistoryPolicy::default(), held.map(Revision)).unwrap()
    }

    fn compact(oldest: u64) -> Option<Command> {
        Some(Command::Compact { request: Compact { revision: Revision(oldest) } })
    }

    #[test]
    fn a_passed_deadline_an_old_stamp_or_an_open_sweep_asks_for_a_tick() {
        let mut quiet = header(5, 0, 10);
        assert_eq!((due(&quiet, u64::MAX - 1, None), next_maintenance_ms(&quiet)), (None, None));
        quiet.next_deadline_ms = 100;
        assert_eq!((due(&quiet, 99, None), next_maintenance_ms(&quiet)), (None, Some(100)));
        assert_eq!(due(&quiet, 100, None), Some(Command::Tick {}));
        let long = Header { next_deadline_ms: 900_000, log_time_ms: 70, ..quiet };
        assert_eq!((due(&long, 10_069, None), next_maintenance_ms(&long)), (None, Some(10_070)));
        assert_eq!(due(&long, 10_070, None), Some(Command::Tick {}));
        let sweeping = Header { oldest_change: Revision(2), ..header(5, 3, 10) };
        assert_eq!(due(&sweeping, 0, None), Some(Command::Tick {}));
    }

    #[test]
    fn history_is_compacted_by_number_and_by_size_unless_a_scan_needs_it() {
        let many = header(2 * KEPT_REVISIONS + 1, 0, 10);
        assert_eq!(due(&header(2 * KEPT_REVISIONS, 0, 10), 0, None), None);
        assert_eq!(due(&many, 0, None), compact(KEPT_REVISIONS + 1));
        assert_eq!(due(&many, 0, Some(7)), compact(7));
        assert_eq!(due(&many, 0, Some(0)), None);
        assert_eq!(due(&header(u64::MAX, 0, 0), 0, None), None, "nothing to compact");
        let large = |newest, oldest| due(&header(newest, oldest, MAX_HISTORY_BYTES + 1), 0, None);
        assert_eq!(large(9, 4), compact(7));
        assert_eq!(large(5, 4), compact(5));
        assert_eq!(large(5, 5), None, "nothing more to give up");
        let huge = header(9, 4, HELD_HISTORY_FACTOR * MAX_HISTORY_BYTES + 1);
        assert_eq!(due(&huge, 0, Some(4)), compact(7), "the disk comes before the scan");
    }
}
