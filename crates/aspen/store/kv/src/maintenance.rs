//! Decides when the leader proposes maintenance commands: removing expired rows, advancing log time, and
//! compaction.
//!
//! Followers propose nothing. What readers see does not depend on when the leader proposes them.

use core::time::Duration;

use aspen_api::Revision;

use crate::limits::{
    HELD_HISTORY_FACTOR, HISTORY_AGE_SLACK_PARTS, KEPT_REVISIONS, MAX_HISTORY_BYTES,
    MAX_SYSTEM_HISTORY_BYTES, STAMP_INTERVAL, SYSTEM_HISTORY_AGE,
};
use crate::{Command, Fault, Header, History, HistoryKind, ReadTables, View};

const STAMP_INTERVAL_MS: u64 = STAMP_INTERVAL.as_millis() as u64;

/// How much history a leader keeps. A compaction is due by whatever bound is passed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPolicy {
    /// Whether the leader compacts the history of users' keys on its own; otherwise an operator does.
    pub is_automatic: bool,
    /// Revisions with changes of users' keys that stay readable; twice as many may pile up.
    pub revisions: u64,
    /// Bytes of the history of users' keys.
    pub bytes: u64,
    /// For how long old versions of users' keys stay readable; an eighth more may pile up.
    pub age: Option<Duration>,
    /// Bytes of the history of systems' rows. Its age is [`SYSTEM_HISTORY_AGE`].
    pub system_bytes: u64,
}

impl Default for HistoryPolicy {
    fn default() -> Self {
        Self {
            is_automatic: true,
            revisions: KEPT_REVISIONS,
            bytes: MAX_HISTORY_BYTES,
            age: None,
            system_bytes: MAX_SYSTEM_HISTORY_BYTES,
        }
    }
}

/// The limits of one history. `u64::MAX` is no limit.
struct Bounds {
    revisions: u64,
    bytes: u64,
    age: Option<Duration>,
}

impl HistoryPolicy {
    fn bounds(&self, kind: HistoryKind) -> Bounds {
        match kind {
            HistoryKind::Users if self.is_automatic => {
                Bounds { revisions: self.revisions, bytes: self.bytes, age: self.age }
            }
            HistoryKind::Users => Bounds { revisions: u64::MAX, bytes: u64::MAX, age: None },
            HistoryKind::Systems => Bounds {
                revisions: u64::MAX,
                bytes: self.system_bytes,
                age: Some(SYSTEM_HISTORY_AGE),
            },
        }
    }

    /// The time after which [`maintenance`] must check the age of the histories again.
    pub fn check_interval(&self) -> Duration {
        self.age.map_or(SYSTEM_HISTORY_AGE, |age| age.min(SYSTEM_HISTORY_AGE))
            / HISTORY_AGE_SLACK_PARTS
    }
}

/// The old revisions that readers still need.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    /// Each of these revisions stays readable, with all changes after it.
    pub revisions: Vec<Revision>,
    /// Whether this leader is so new that readers may not have renewed their holds yet.
    pub is_incomplete: bool,
}

/// The command to propose now, if one is due. Ask again once it is applied.
///
/// `now_ms` is the leader's log clock ([`crate::LogClock`]).
pub fn maintenance<T: ReadTables>(
    view: &View<'_, T>,
    now_ms: u64,
    policy: &HistoryPolicy,
    holds: &Holds,
) -> Result<Option<Command>, Fault<T>> {
    if is_tick_due(view.header(), now_ms) {
        return Ok(Some(Command::Tick {}));
    }
    for history in HistoryKind::ALL.iter().copied() {
        let mut bounds = policy.bounds(history);
        if history == HistoryKind::Systems && holds.is_incomplete {
            // A hook that has waited for hours would otherwise lose its events with each change of the leader.
            bounds.age = None;
        }
        if let Some(through) = due_trim(view, history, now_ms, &bounds, &holds.revisions)? {
            return Ok(Some(Command::Trim { history, through }));
        }
    }
    Ok(None)
}

/// The last revision whose changes a history should give up now.
fn due_trim<T: ReadTables>(
    view: &View<'_, T>,
    kind: HistoryKind,
    now_ms: u64,
    bounds: &Bounds,
    held: &[Revision],
) -> Result<Option<Revision>, Fault<T>> {
    let history = view.header().history(kind);
    // The disk comes before readers. A hold that this history has already passed is for the other history.
    let is_too_large = history.bytes > bounds.bytes.saturating_mul(HELD_HISTORY_FACTOR);
    let is_valid = |held: &Revision| held.0.saturating_add(1) >= history.first_change.0;
    let held = held.iter().copied().filter(is_valid).min().filter(|_| !is_too_large);
    let last_number = last_excess_row(history, bounds).unwrap_or(0);
    let is_older = |log_time_ms: u64, age: Duration| {
        u128::from(now_ms.saturating_sub(log_time_ms)) >= age.as_millis()
    };
    let mut due_age = None;
    if let Some(age) = bounds.age {
        let longest = age.saturating_add(age / HISTORY_AGE_SLACK_PARTS);
        let overdue = view.last_old_change(kind, |row| is_older(row.log_time_ms, longest))?;
        due_age = overdue.map(|_| age);
    }
    if last_number == 0 && due_age.is_none() {
        return Ok(None);
    }
    view.last_old_change(kind, |row| {
        let is_excess =
            row.number <= last_number || due_age.is_some_and(|age| is_older(row.log_time_ms, age));
        is_excess && held.is_none_or(|held| row.revision <= held)
    })
}

/// Whether a command may be due after a batch, from what the header alone says.
pub fn may_be_due(header: &Header, policy: &HistoryPolicy) -> bool {
    let is_too_long = |kind: &HistoryKind| {
        last_excess_row(header.history(*kind), &policy.bounds(*kind)).is_some()
    };
    is_tick_due(header, 0) || HistoryKind::ALL.iter().any(is_too_long)
}

/// Whether something waits for its removal, or for log time to pass.
fn is_tick_due(header: &Header, now_ms: u64) -> bool {
    next_maintenance_ms(header).is_some_and(|due_ms| due_ms <= now_ms) || header.is_sweeping()
}

/// The number of the last row of changes to give up, if the history has too many revisions or bytes.
fn last_excess_row(history: &History, bounds: &Bounds) -> Option<u64> {
    let kept = history.revisions();
    if kept > bounds.revisions.saturating_mul(2) {
        return Some(history.written_rows - bounds.revisions);
    }
    (history.bytes > bounds.bytes && kept > 0).then(|| history.swept_rows + kept.div_ceil(2))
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

    fn header() -> Header {
        let users = History { bytes: 10, ..History::starting_at(Revision(3)) };
        Header { applied_revision: Revision(5), users, ..Header::default() }
    }

    fn due(header: &Header, now_ms: u64) -> Option<Command> {
        let tables = MemoryTables::new();
        let view = View::with_header(&tables, header.clone(), 0);
        maintenance(&view, now_ms, &HistoryPolicy::default(), &Holds::default()).unwrap()
    }

    #[test]
    fn a_passed_deadline_an_old_stamp_or_an_open_sweep_asks_for_a_tick() {
        let mut quiet = header();
        assert_eq!((due(&quiet, u64::MAX - 1), next_maintenance_ms(&quiet)), (None, None));
        quiet.next_deadline_ms = 100;
        assert_eq!((due(&quiet, 99), next_maintenance_ms(&quiet)), (None, Some(100)));
        assert_eq!(due(&quiet, 100), Some(Command::Tick {}));
        let long = Header { next_deadline_ms: 900_000, log_time_ms: 70, ..quiet };
        assert_eq!((due(&long, 10_069), next_maintenance_ms(&long)), (None, Some(10_070)));
        assert_eq!(due(&long, 10_070), Some(Command::Tick {}));
        let mut sweeping = header();
        sweeping.users.first_row = Revision(2);
        assert_eq!(due(&sweeping, 0), Some(Command::Tick {}));
    }
}
