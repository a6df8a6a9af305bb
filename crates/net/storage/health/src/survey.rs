//! Counts the units of data that are at risk now, or would be at risk without given nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::MAX_FAULT_NAMES;
use crate::{Condition, Fault, Page, Status, Unit};

/// What a verdict is about. By default: what is wrong now.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Question {
    /// Ids of nodes. The verdict then has only what would go wrong without them.
    pub without: Vec<u64>,
    /// Whether these nodes never return.
    pub is_for_good: bool,
}

/// What is wrong with a unit, or would be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Finding {
    Is(Condition),
    WouldBeUnreadable,
    WouldStop,
    WouldBeAtRisk,
    WouldBeLost,
    MayBeLost,
    CannotMove,
    NeedsMoreNodes,
    WouldHaveNoHost,
    NotHandedOver,
}

impl Finding {
    /// Its status, and its words for one unit and for several.
    fn words(self) -> (Status, [&'static str; 2]) {
        use Status::{Degraded, Healthy, Unhealthy};
        match self {
            Self::Is(Condition::Sound) => (Healthy, ["is sound", "are sound"]),
            Self::Is(Condition::Short) => (Degraded, ["lacks copies", "lack copies"]),
            Self::Is(Condition::Stopped) => (
                Unhealthy,
                [
                    "takes no writes: it has no leader, or too few replicas",
                    "take no writes: they have no leader, or too few replicas",
                ],
            ),
            Self::Is(Condition::Unreachable) => {
                (Unhealthy, ["cannot be read: no node that answers has a good copy"; 2])
            }
            Self::Is(Condition::Lost) => (
                Unhealthy,
                ["is lost: no node has a good copy", "are lost: no node has a good copy"],
            ),
            Self::WouldBeUnreadable => (Unhealthy, ["could not be read"; 2]),
            Self::WouldStop => (Unhealthy, ["would take no writes"; 2]),
            Self::WouldBeAtRisk => (Degraded, ["would be lost with one more disk"; 2]),
            Self::WouldBeLost => (Unhealthy, ["would be lost"; 2]),
            Self::MayBeLost => {
                (Unhealthy, ["would be lost: no node that answers has a good copy"; 2])
            }
            Self::CannotMove => (Unhealthy, ["cannot move without a majority of replicas"; 2]),
            Self::NeedsMoreNodes => {
                (Unhealthy, ["would have fewer replicas than its --min-in-sync"; 2])
            }
            Self::WouldHaveNoHost => (Unhealthy, ["could run on no other node"; 2]),
            Self::NotHandedOver => (Degraded, ["would lack copies"; 2]),
        }
    }

    fn blocks_handover(self) -> bool {
        matches!(
            self,
            Self::CannotMove | Self::MayBeLost | Self::NeedsMoreNodes | Self::WouldHaveNoHost
        )
    }

    /// What to do about it: a sentence, and a command with `log` or `lost` as its verb.
    fn advice(self, kind: &str, first: &str) -> (&'static str, String) {
        let status = || format!("log show {}", crate::verdict::quoted(first));
        match (self, kind == "log") {
            (Self::Is(Condition::Short), is_log) => (
                "The nodes make new copies as soon as enough of them answer, have free space and no cordon",
                if is_log { status() } else { String::new() },
            ),
            (Self::Is(Condition::Stopped) | Self::CannotMove, true) => (
                "Start the missing nodes. If they are lost for good, recover",
                "log recover --all".to_owned(),
            ),
            (Self::Is(Condition::Stopped | Condition::Unreachable), _) => {
                ("Start the missing nodes", String::new())
            }
            (Self::Is(Condition::Lost), _) => {
                ("Restore from a backup, or delete", "cluster lost".to_owned())
            }
            (Self::Is(Condition::Sound) | Self::CannotMove | Self::MayBeLost, _)
            | (Self::WouldBeUnreadable | Self::WouldStop | Self::WouldBeAtRisk, _)
            | (Self::WouldBeLost | Self::NeedsMoreNodes | Self::WouldHaveNoHost, _)
            | (Self::NotHandedOver, _) => ("", String::new()),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Tally {
    count: u64,
    /// The name of the last unit. The next units with that name are not counted again.
    last: String,
    names: Vec<String>,
    /// The offline nodes that explain the finding.
    caused_by: BTreeSet<u64>,
}

/// A finding, a dataset, a kind of units, and whether offline nodes explain the finding.
type Group = (Finding, &'static str, &'static str, bool);

/// The answer to a question, from the pages of all datasets.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    question: Question,
    /// The nodes that stay.
    nodes: usize,
    /// Ids of the nodes that did not answer when the survey began.
    offline: Vec<u64>,
    tallies: BTreeMap<Group, Tally>,
    failures: Vec<Fault>,
    /// Units that it has seen, and its further effort.
    pub units: u64,
    /// Ids of the silent nodes that should have a unit.
    pub absent: BTreeSet<u64>,
}

/// A number of things, such as `2 repositories`.
pub(crate) fn counted(count: u64, kind: &str) -> String {
    match (count, kind.strip_suffix("ry")) {
        (1, _) => format!("1 {kind}"),
        (_, Some(stem)) => format!("{count} {stem}ries"),
        (_, None) => format!("{count} {kind}s"),
    }
}

impl Survey {
    /// An empty survey. `nodes` are the ids of all nodes.
    pub fn new(question: Question, nodes: &[u64]) -> Self {
        let nodes = nodes.iter().filter(|node| !question.without.contains(node)).count();
        Self { question, nodes, ..Self::default() }
    }

    /// Tells the survey which nodes do not answer.
    #[must_use]
    pub fn with_offline(self, offline: Vec<u64>) -> Self {
        Self { offline, ..self }
    }

    /// Counts a page of a dataset.
    pub fn add(&mut self, dataset: &'static str, page: &Page) {
        self.units += page.units.len() as u64 + page.effort;
        for unit in &page.units {
            self.absent.extend(unit.members.iter().filter(|node| page.silent.contains(node)));
            let Some(finding) = self.judge(unit, &page.silent) else { continue };
            let caused_by = self.cause(unit, finding, &page.silent);
            let group = (finding, dataset, unit.kind, !caused_by.is_empty());
            let tally = self.tallies.entry(group).or_default();
            tally.caused_by.extend(caused_by);
            if tally.count == 0 || tally.last != unit.name {
                tally.count += 1;
                tally.last.clone_from(&unit.name);
                if tally.names.len() < MAX_FAULT_NAMES {
                    tally.names.push(unit.name.clone());
                }
            }
        }
    }

    /// Notes that a dataset cannot be listed to its end.
    pub fn fail(&mut self, dataset: &'static str, why: &str) {
        let text = format!("cannot tell whether all {dataset} have their copies: {why}");
        self.failures
            .push(Fault { needs_majority: true, ..Fault::new(Status::Unknown, dataset, text) });
    }

    /// The offline nodes, if their return would fix a unit that can still be read.
    fn cause(&self, unit: &Unit, finding: Finding, silent: &[u64]) -> BTreeSet<u64> {
        let absent = unit.members.iter().filter(|node| silent.contains(node));
        let away: BTreeSet<u64> = self.offline.iter().chain(absent).copied().collect();
        let is_held = |node: &u64| unit.holders.iter().any(|holder| holder.node == *node);
        let is_explained = match finding {
            _ if !unit.members.iter().all(|node| is_held(node) || away.contains(node)) => false,
            Finding::Is(Condition::Short) => unit.lacking() <= away.len(),
            Finding::Is(Condition::Stopped) => unit.members.iter().any(|it| away.contains(it)),
            _ => false,
        };
        if is_explained { away } else { BTreeSet::new() }
    }

    fn judge(&self, unit: &Unit, silent: &[u64]) -> Option<Finding> {
        let gone = &self.question.without;
        let now = unit.condition(silent);
        if gone.is_empty() {
            return (now != Condition::Sound).then_some(Finding::Is(now));
        }
        if !unit.hosts.is_empty() {
            return unit
                .hosts
                .iter()
                .all(|it| gone.contains(it))
                .then_some(Finding::WouldHaveNoHost);
        }
        let is_held = unit.holders.iter().any(|holder| gone.contains(&holder.node));
        let margin = unit.margin(gone);
        if !self.question.is_for_good {
            return match margin {
                _ if !is_held || now > Condition::Stopped => None,
                None => Some(Finding::WouldBeUnreadable),
                Some(_) if !unit.has_quorum(gone) => Some(Finding::WouldStop),
                // Its owner may have chosen few copies. Only a unit that lacks some is at risk.
                Some(0) if now != Condition::Sound => Some(Finding::WouldBeAtRisk),
                Some(_) => None,
            };
        }
        let silent_gone: Vec<u64> = gone.iter().copied().filter(|it| silent.contains(it)).collect();
        let is_member = gone.iter().any(|node| unit.members.contains(node));
        match now {
            Condition::Lost => None,
            Condition::Unreachable => {
                (is_held || unit.may_be_on(&silent_gone)).then_some(Finding::MayBeLost)
            }
            _ if !is_held && !is_member => None,
            _ if margin.is_none() => Some(Finding::WouldBeLost),
            _ if unit.fewest_nodes > self.nodes => Some(Finding::NeedsMoreNodes),
            _ if !unit.has_quorum(&[]) => Some(Finding::CannotMove),
            _ if !unit.has_quorum(gone) => Some(Finding::WouldStop),
            _ if is_held && (is_member || unit.lacks_most(gone, self.nodes)) => {
                Some(Finding::NotHandedOver)
            }
            _ => None,
        }
    }

    /// What it has found. A command in a fault lacks the name of its program.
    pub fn faults(&self) -> Vec<Fault> {
        let fault = |((finding, dataset, kind, _), tally): (&Group, &Tally)| {
            let (status, [one, several]) = finding.words();
            let words = if tally.count == 1 { one } else { several };
            let text = format!("{} {words}", counted(tally.count, kind));
            let (advice, command) = finding.advice(kind, &tally.names[0]);
            Fault {
                count: tally.count,
                names: tally.names.clone(),
                advice: advice.to_owned(),
                command,
                blocks_handover: finding.blocks_handover(),
                kind: (*kind).to_owned(),
                caused_by: tally.caused_by.iter().copied().collect(),
                ..Fault::new(status, dataset, text)
            }
        };
        self.tallies.iter().map(fault).chain(self.failures.iter().cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Code, Holder};

    fn blob(holders: &[u64]) -> Unit {
        let holders = holders.iter().copied().map(Holder::whole).collect();
        Unit { kind: "blob", holders, wanted: 3, ..Unit::default() }
    }

    fn log(holders: &[u64]) -> Unit {
        Unit { kind: "log", members: vec![1, 2, 3], quorum: 2, ..blob(holders) }
    }

    /// Node N has the shard N of a 2+2 code.
    fn shards(holders: &[u64]) -> Unit {
        let holders = holders.iter().map(|node| Holder { node: *node, shard: Some(*node as u32) });
        Unit { holders: holders.collect(), code: Some(Code { data: 2, total: 4 }), ..blob(&[]) }
    }

    fn judge(unit: &Unit, silent: &[u64], without: &[u64], is_for_good: bool) -> Option<Finding> {
        let question = Question { without: without.to_vec(), is_for_good };
        Survey::new(question, &[1, 2, 3, 4]).judge(unit, silent)
    }

    #[test]
    fn a_unit_is_lost_only_if_no_silent_node_may_have_it() {
        use Condition::{Lost, Short, Sound, Stopped, Unreachable};
        for (unit, silent, expected) in [
            (blob(&[1, 2, 3]), &[4][..], Sound),
            (blob(&[1]), &[], Short),
            (blob(&[]), &[4], Unreachable),
            (blob(&[]), &[], Lost),
            (log(&[1, 4]), &[2, 3], Stopped),
            (Unit { is_leaderless: true, ..log(&[1, 2, 3]) }, &[], Stopped),
            (log(&[]), &[4], Lost),
            (shards(&[1, 2, 3, 4]), &[], Sound),
            (shards(&[1, 2]), &[], Short),
            (shards(&[1, 1]), &[], Lost),
        ] {
            assert_eq!(unit.condition(silent), expected, "{unit:?}");
        }
    }

    #[test]
    fn a_node_may_stop_unless_something_stops_or_is_at_risk() {
        for (unit, expected) in [
            (blob(&[1, 2, 3]), None),
            (Unit { wanted: 2, ..blob(&[1, 2]) }, None),
            (blob(&[1, 2]), Some(Finding::WouldBeAtRisk)),
            (blob(&[2]), None),
            (blob(&[1]), Some(Finding::WouldBeUnreadable)),
            (log(&[1, 2, 3]), None),
            (log(&[1, 2]), Some(Finding::WouldStop)),
            (shards(&[1, 2, 3]), Some(Finding::WouldBeAtRisk)),
        ] {
            assert_eq!(judge(&unit, &[], &[1], false), expected, "{unit:?}");
        }
    }

    #[test]
    fn a_node_may_leave_once_others_have_all_its_data() {
        for (unit, silent, expected) in [
            (blob(&[1, 2, 3, 4]), &[][..], None),
            (blob(&[1, 2, 3]), &[], None),
            (blob(&[1, 2]), &[], Some(Finding::NotHandedOver)),
            (shards(&[1, 2, 3, 4]), &[], Some(Finding::NotHandedOver)),
            (blob(&[1]), &[], Some(Finding::WouldBeLost)),
            (blob(&[2]), &[1], None),
            (blob(&[]), &[1], Some(Finding::MayBeLost)),
            (blob(&[]), &[], None),
            (log(&[1, 2, 3]), &[], Some(Finding::NotHandedOver)),
            (log(&[2, 3]), &[1], None),
            (log(&[2]), &[1, 3], Some(Finding::CannotMove)),
            (log(&[1, 2]), &[3], Some(Finding::WouldStop)),
            (Unit { fewest_nodes: 4, ..log(&[1, 2, 3]) }, &[], Some(Finding::NeedsMoreNodes)),
            (Unit { hosts: vec![1], ..Unit::default() }, &[], Some(Finding::WouldHaveNoHost)),
            (Unit { hosts: vec![1, 2], ..Unit::default() }, &[], None),
        ] {
            assert_eq!(judge(&unit, silent, &[1], true), expected, "{unit:?}");
        }
        assert_eq!(judge(&blob(&[1, 2, 3]), &[], &[1, 4], true), None, "two nodes stay");
    }

    #[test]
    fn units_with_one_name_count_once_and_a_failure_is_no_empty_list() {
        let unit = |name: &str| Unit { kind: "repository", name: name.to_owned(), ..blob(&[]) };
        let mut survey = Survey::default();
        survey.add("files", &Page { units: ["a", "a", "b"].map(unit).into(), ..Page::default() });
        survey.fail("logs", "no answer");
        let faults = survey.faults();
        assert!(faults[0].text.starts_with("2 repositories are lost"), "{faults:?}");
        assert_eq!((faults[0].names.join(""), faults[1].status), ("ab".into(), Status::Unknown));
    }
}
