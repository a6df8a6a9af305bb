//! Reports who has used which secret to the cluster's audit.
//!
//! A row for each call would make each read a write of the cluster. So an access gets a line within a second,
//! and its repetitions get one line an hour. The node's file has every call. A caller's question about its own
//! rights is only there, and counts as no call here.
//!
//! Invariants: each call of a known caller is counted in exactly one line, unless the node stops first; no
//! caller can use up the lines of another group; a group beyond its limit is named each minute.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use aspen_api::service::Member;
use net_types::lock;

use crate::limits::{MAX_REPORTED_ACCESSES, MAX_REPORTED_SIDE_CALLS};

/// Time between two reports.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two lines of one access, in milliseconds.
const REPEAT_MS: u64 = 3_600_000;
/// The same for the line that counts the accesses beyond a limit.
const SURPLUS_MS: u64 = 60_000;
/// Time for which the audit keeps these lines.
const LIFE: Duration = Duration::from_secs(90 * 86_400);
/// Lines of one group in one report.
const BATCH: usize = 500;

/// Callers that share a limit. Only administrators create groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group {
    /// A name of the cluster. Tokens can create tokens, so the others have their policy or their role here.
    pub(crate) name: String,
    /// Whether the calls have reached secrets. Failures and calls about tokens cost a caller nothing, so they
    /// have a limit of their own.
    pub(crate) reaches_secrets: bool,
}

/// Who, what, and whether it has succeeded; `None` for the accesses beyond the group's limit.
type Access = Option<(String, String, bool)>;

#[derive(Default)]
struct Tally {
    /// Calls that no line has counted.
    calls: u64,
    reported_ms: Option<u64>,
}

impl Tally {
    fn is_due(&self, access: &Access, now_ms: u64) -> bool {
        let pause_ms = if access.is_some() { REPEAT_MS } else { SURPLUS_MS };
        self.reported_ms.is_none_or(|at| at.abs_diff(now_ms) >= pause_ms)
    }
}

/// The accesses of one group that need a line, with their calls.
type Report = (Group, Vec<(Access, u64)>);

/// The accesses of the last hour.
#[derive(Default)]
pub(crate) struct Accesses(Mutex<BTreeMap<Group, BTreeMap<Access, Tally>>>);

impl Accesses {
    pub(crate) fn count(&self, group: Group, by: String, what: String, is_done: bool) {
        let limit =
            if group.reaches_secrets { MAX_REPORTED_ACCESSES } else { MAX_REPORTED_SIDE_CALLS };
        let mut all = lock(&self.0);
        let own = all.entry(group).or_default();
        let access = Some((by, what, is_done));
        let access = if own.len() < limit || own.contains_key(&access) { access } else { None };
        own.entry(access).or_default().calls += 1;
    }

    /// Also forgets the accesses that were not repeated.
    fn due(&self, now_ms: u64) -> Vec<Report> {
        let mut reports = Vec::new();
        lock(&self.0).retain(|group, own| {
            own.retain(|access, tally| tally.calls > 0 || !tally.is_due(access, now_ms));
            let due = own.iter().filter(|(access, tally)| tally.is_due(access, now_ms)).take(BATCH);
            let due: Vec<_> = due.map(|(access, tally)| (access.clone(), tally.calls)).collect();
            reports.extend((!due.is_empty()).then(|| (group.clone(), due)));
            !own.is_empty()
        });
        reports
    }

    fn settle(&self, (group, reported): Report, now_ms: u64) {
        let mut all = lock(&self.0);
        let own = all.entry(group).or_default();
        for (access, calls) in reported {
            let tally = own.entry(access).or_default();
            (tally.calls, tally.reported_ms) = (tally.calls.saturating_sub(calls), Some(now_ms));
        }
    }

    /// Writes the lines. Never returns.
    pub(crate) async fn report(&self, member: &dyn Member) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let now_ms = member.wall().0;
            for (group, due) in self.due(now_ms) {
                let kind = if group.reaches_secrets {
                    "use further secrets"
                } else {
                    "make further calls"
                };
                let surplus =
                    format!("{kind}, which only the audit file of node {} lists", member.id());
                let line = |(access, calls): &(Access, u64)| {
                    let (by, what, is_done) = access
                        .clone()
                        .unwrap_or_else(|| (group.name.clone(), surplus.clone(), true));
                    (by, if *calls == 1 { what } else { format!("{what}, {calls} times") }, is_done)
                };
                if member.audit(due.iter().map(line).collect(), LIFE).await.is_err() {
                    break;
                }
                self.settle((group, due), now_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Accesses {
        fn note(&self, name: &str, reaches_secrets: bool, what: usize) {
            self.count(
                Group { name: name.to_owned(), reaches_secrets },
                name.to_owned(),
                what.to_string(),
                true,
            );
        }

        /// The calls of each line that is due, and whether it names them.
        fn lines(&self, now_ms: u64) -> Vec<(bool, u64)> {
            let due = self.due(now_ms);
            due.iter().for_each(|report| self.settle(report.clone(), now_ms));
            due.into_iter()
                .flat_map(|(_, due)| due)
                .map(|(access, calls)| (access.is_some(), calls))
                .collect()
        }
    }

    #[test]
    fn an_access_is_reported_at_once_and_its_repetitions_after_an_hour() {
        let accesses = Accesses::default();
        accesses.note("a", true, 0);
        assert_eq!(accesses.due(0).len(), 1, "a report that fails is repeated");
        assert_eq!(accesses.lines(1), [(true, 1)]);
        (0..3).for_each(|_| accesses.note("a", true, 0));
        assert_eq!(
            [accesses.lines(REPEAT_MS), accesses.lines(REPEAT_MS + 1)],
            [vec![], vec![(true, 3)]]
        );
        assert!(accesses.lines(2 * REPEAT_MS + 1).is_empty() && lock(&accesses.0).is_empty());
    }

    #[test]
    fn a_flood_hides_neither_others_nor_its_own_use_of_secrets() {
        let accesses = Accesses::default();
        (0..10_000).for_each(|path| accesses.note("flood", false, path));
        assert_eq!(accesses.lines(0).len(), MAX_REPORTED_SIDE_CALLS + 1);
        accesses.note("flood", true, 0);
        accesses.note("alice", false, 0);
        accesses.note("flood", false, 10_000);
        assert_eq!(
            [accesses.lines(1), accesses.lines(SURPLUS_MS)],
            [vec![(true, 1); 2], vec![(false, 1)]]
        );
    }
}
