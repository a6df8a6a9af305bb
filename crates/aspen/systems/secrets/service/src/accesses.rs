//! Reports who has used which secret to the cluster's audit.
//!
//! A row for each call would make each read a write of the cluster. So an access gets a line within a second,
//! and its repetitions get one line an hour. The node's file has every call.
//!
//! Invariant: each call of a known caller is counted in exactly one line, unless the node stops first.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use aspen_api::service::Member;
use net_types::lock;

use crate::limits::{MAX_REPORTED_ACCESSES, MAX_REPORTED_PER_CALLER};

/// Time between two reports.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two lines of one access, in milliseconds.
const REPEAT_MS: u64 = 3_600_000;
/// Time for which the audit keeps these lines.
const LIFE: Duration = Duration::from_secs(90 * 86_400);
/// Lines of one report.
const BATCH: usize = 500;
/// Stands for the accesses beyond a limit.
const OTHERS: &str = "use further secrets, which only the node's audit file lists";

/// Who, and what.
type Access = (String, String);

#[derive(Default)]
struct Tally {
    /// Calls that no line has counted.
    calls: u64,
    reported_ms: Option<u64>,
}

/// The accesses of the last hour.
#[derive(Default)]
pub(crate) struct Accesses(Mutex<BTreeMap<Access, Tally>>);

impl Accesses {
    pub(crate) fn count(&self, mut access: Access) {
        let mut all = lock(&self.0);
        if !all.contains_key(&access) {
            let own = all
                .range((access.0.clone(), String::new())..)
                .take_while(|(key, _)| key.0 == access.0);
            if all.len() >= MAX_REPORTED_ACCESSES {
                access = ("(several callers)".to_owned(), OTHERS.to_owned());
            } else if own.count() >= MAX_REPORTED_PER_CALLER {
                access.1 = OTHERS.to_owned();
            }
        }
        all.entry(access).or_default().calls += 1;
    }

    /// The accesses that need a line, with their calls. Forgets those that were not repeated.
    fn due(&self, now_ms: u64) -> Vec<(Access, u64)> {
        let is_due =
            |tally: &Tally| tally.reported_ms.is_none_or(|at| at.abs_diff(now_ms) >= REPEAT_MS);
        let mut all = lock(&self.0);
        all.retain(|_, tally| tally.calls > 0 || !is_due(tally));
        let due = all.iter().filter(|(_, tally)| is_due(tally)).take(BATCH);
        due.map(|(access, tally)| (access.clone(), tally.calls)).collect()
    }

    fn settle(&self, reported: Vec<(Access, u64)>, now_ms: u64) {
        let mut all = lock(&self.0);
        for (access, calls) in reported {
            let tally = all.entry(access).or_default();
            (tally.calls, tally.reported_ms) = (tally.calls.saturating_sub(calls), Some(now_ms));
        }
    }

    /// Writes the lines. Never returns.
    pub(crate) async fn report(&self, member: &dyn Member) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let now_ms = member.wall().0;
            let due = self.due(now_ms);
            let line = |((by, what), calls): &(Access, u64)| match calls {
                1 => (by.clone(), what.clone()),
                _ => (by.clone(), format!("{what}, {calls} times")),
            };
            if !due.is_empty() && member.audit(due.iter().map(line).collect(), LIFE).await.is_ok() {
                self.settle(due, now_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(by: &str, what: impl ToString) -> Access {
        (by.to_owned(), what.to_string())
    }

    #[test]
    fn an_access_is_reported_at_once_and_its_repetitions_after_an_hour() {
        let accesses = Accesses::default();
        accesses.count(access("a", "read"));
        assert_eq!(accesses.due(0), accesses.due(1), "a report that fails is repeated");
        accesses.settle(accesses.due(1), 1);
        (0..3).for_each(|_| accesses.count(access("a", "read")));
        assert_eq!(accesses.due(REPEAT_MS), []);
        assert_eq!(accesses.due(REPEAT_MS + 1), [(access("a", "read"), 3)]);
        accesses.settle(accesses.due(REPEAT_MS + 1), REPEAT_MS + 1);
        assert!(accesses.due(2 * REPEAT_MS + 1).is_empty() && lock(&accesses.0).is_empty());
    }

    #[test]
    fn a_caller_with_many_paths_leaves_room_for_others() {
        let accesses = Accesses::default();
        (0..MAX_REPORTED_ACCESSES).for_each(|path| accesses.count(access("flood", path)));
        accesses.count(access("alice", "read"));
        let all = lock(&accesses.0);
        assert_eq!(all.len(), MAX_REPORTED_PER_CALLER + 2);
        assert_eq!(
            all.values().map(|tally| tally.calls).sum::<u64>(),
            MAX_REPORTED_ACCESSES as u64 + 1
        );
    }
}
