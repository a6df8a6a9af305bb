//! Folds the effects of an outage into their cause: one reason names the nodes that do not answer, says what
//! still works, and gives the first action.
//!
//! Invariant: lost data, unreadable data and faults with another cause stay reasons of their own.

use std::collections::BTreeMap;

use crate::survey::counted;
use crate::verdict::with_names;
use crate::{Fault, NodeHealth, Status, Verdict};

/// The system of the fault that a node does not answer.
const NODE: &str = "node";
/// The kind of the unit that the voters of a cluster hold.
pub const STORE: &str = "store";

impl Fault {
    /// The fault that a node does not answer.
    pub fn offline(node: u64) -> Self {
        let fault = Self::new(Status::Degraded, NODE, "does not answer");
        Self { nodes: vec![node], caused_by: vec![node], ..fault }
    }
}

impl Verdict {
    /// The verdict for people. Faults that follow from offline nodes become one fault, which comes first.
    #[must_use]
    pub fn folded(&self) -> Self {
        let offline: Vec<&NodeHealth> = self.nodes.iter().filter(|node| !node.is_up).collect();
        let is_offline = |id: &u64| offline.iter().any(|node| node.node == *id);
        let is_caused =
            |fault: &Fault| !fault.caused_by.is_empty() && fault.caused_by.iter().all(is_offline);
        if !self.faults.iter().any(is_caused) {
            return self.clone();
        }
        let lacks_majority = self.lacks_majority();
        let (effects, others): (Vec<&Fault>, _) = self
            .faults
            .iter()
            .partition(|fault| is_caused(fault) || fault.needs_majority && lacks_majority);
        let outage = Outage { verdict: self, offline, effects };
        let faults = [outage.fault()].into_iter().chain(others.into_iter().cloned()).collect();
        Self { faults, nodes: self.nodes.clone(), ..*self }
    }

    /// Whether half of the voters or more are offline. In a mesh, all nodes count.
    pub fn lacks_majority(&self) -> bool {
        let (offline, all) = self.voters();
        offline > 0 && 2 * offline >= all
    }

    fn is_cluster(&self) -> bool {
        self.nodes.iter().any(|node| node.is_voter)
    }

    /// The number of voters that are offline, and of all voters.
    fn voters(&self) -> (usize, usize) {
        let is_cluster = self.is_cluster();
        let voters = || self.nodes.iter().filter(|node| node.is_voter || !is_cluster);
        (voters().filter(|node| !node.is_up).count(), voters().count())
    }
}

/// The offline nodes of a verdict, and the faults that follow from them.
struct Outage<'v> {
    verdict: &'v Verdict,
    offline: Vec<&'v NodeHealth>,
    effects: Vec<&'v Fault>,
}

impl Outage<'_> {
    fn fault(&self) -> Fault {
        let state = match (self.is_planned(), self.offline.len()) {
            (true, 1) => "is in maintenance, and does not answer",
            (true, _) => "are in maintenance, and do not answer",
            (false, 1) => "does not answer",
            (false, _) => "do not answer",
        };
        let sentences = [
            Some(state.to_owned()),
            self.what_works(),
            self.items("Stopped", is_stopped),
            self.items("Fewer copies", |fault| !fault.kind.is_empty() && !is_stopped(fault)),
            self.unchecked(),
        ];
        let text = sentences.into_iter().flatten().collect::<Vec<_>>().join(". ");
        let status = self.effects.iter().map(|fault| fault.status).max().unwrap_or_default();
        let nodes: Vec<u64> = self.offline.iter().map(|node| node.node).collect();
        let (advice, command) = self.advice();
        Fault { caused_by: nodes.clone(), nodes, advice, command, ..Fault::new(status, NODE, text) }
    }

    fn is_planned(&self) -> bool {
        self.offline.iter().all(|node| node.is_in_maintenance)
    }

    fn has_lost_majority(&self) -> bool {
        self.verdict.is_cluster() && self.verdict.lacks_majority()
    }

    fn what_works(&self) -> Option<String> {
        let (offline, all) = self.verdict.voters();
        if self.has_lost_majority() {
            let are = if offline == 1 { "is" } else { "are" };
            Some(format!(
                "{offline} of {all} voters {are} offline, so only reads with `--consistency stale` work"
            ))
        } else if self.verdict.status <= Status::Degraded {
            Some("Reads and writes still work".to_owned())
        } else {
            self.verdict.is_cluster().then(|| "The other voters still have a majority".to_owned())
        }
    }

    /// Counts the things in some effects by their kinds. Things that have stopped get their first names too.
    fn items(&self, title: &str, is_meant: impl Fn(&Fault) -> bool) -> Option<String> {
        let mut kinds = BTreeMap::<&str, (u64, Vec<String>)>::new();
        // The sentence about the majority covers the store.
        let is_covered = |fault: &Fault| fault.kind == STORE && self.has_lost_majority();
        for fault in self.effects.iter().filter(|fault| is_meant(fault) && !is_covered(fault)) {
            let (count, names) = kinds.entry(&fault.kind).or_default();
            *count += fault.count;
            if is_stopped(fault) {
                names.extend_from_slice(&fault.names);
            }
        }
        let parts: Vec<String> = kinds
            .into_iter()
            .map(|(kind, (count, names))| with_names(&counted(count, kind), count, &names))
            .collect();
        (!parts.is_empty()).then(|| format!("{title}: {}", parts.join(", ")))
    }

    /// Names the datasets that cannot be listed.
    fn unchecked(&self) -> Option<String> {
        let unknown = self.effects.iter().filter(|fault| fault.status == Status::Unknown);
        let datasets: Vec<&str> = unknown.map(|fault| &*fault.system).collect();
        (!datasets.is_empty()).then(|| format!("Not checked: {}", datasets.join(", ")))
    }

    /// The first action, and then the action for nodes that never return.
    fn advice(&self) -> (String, String) {
        let is_one = self.offline.len() == 1;
        let (them, they_are) = if is_one { ("it", "it is") } else { ("them", "they are") };
        let start = format!("Start {them} again");
        let if_lost = |then: &str| format!("{start}. If {they_are} lost for good, {then}");
        let has_stopped_logs = self.effects.iter().any(|it| is_stopped(it) && it.kind == "log");
        if self.has_lost_majority() {
            (if_lost("recover from a remaining member"), "aspen cluster recover --help".to_owned())
        } else if self.is_planned() {
            (format!("Start {them} after the repair"), String::new())
        } else if has_stopped_logs {
            (if_lost("recover the logs"), "aspen log recover --all".to_owned())
        } else if self.verdict.is_cluster() {
            let first = self.offline.iter().find(|node| !node.is_in_maintenance);
            let name = first.map_or("", |node| &node.name);
            let then = if is_one {
                "add a new node, and remove it"
            } else {
                "add new nodes, and remove each"
            };
            (if_lost(then), format!("aspen cluster remove {name}"))
        } else {
            (start, "aspen mesh start".to_owned())
        }
    }
}

/// Whether a fault is about things that make no progress, as opposed to things that only lack copies.
fn is_stopped(fault: &Fault) -> bool {
    !fault.kind.is_empty() && (fault.status == Status::Unhealthy || fault.needs_majority)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Holder, Names, Page, Question, Survey, Unit};

    fn blob(name: &str, holders: &[u64]) -> Unit {
        let holders = holders.iter().copied().map(Holder::whole).collect();
        Unit { kind: "file", name: name.to_owned(), holders, wanted: 3, ..Unit::default() }
    }

    fn log(name: &str, holders: &[u64]) -> Unit {
        Unit { kind: "log", members: vec![1, 2, 3], quorum: 2, ..blob(name, holders) }
    }

    /// The verdict about three voters.
    fn verdict(offline: &[u64], units: Vec<Unit>, more: Vec<Fault>) -> Verdict {
        let mut survey =
            Survey::new(Question::default(), &[1, 2, 3]).with_offline(offline.to_vec());
        survey.add("data", &Page { units, silent: offline.to_vec(), ..Page::default() });
        let node = |node: u64| NodeHealth {
            node,
            name: format!("db-{node}"),
            is_up: !offline.contains(&node),
            is_voter: true,
            ..NodeHealth::default()
        };
        let faults = offline.iter().copied().map(Fault::offline).chain(survey.faults()).chain(more);
        Verdict::new([1, 2, 3].map(node).into(), faults.collect(), &Names::default())
    }

    fn no_leader() -> Fault {
        Fault { needs_majority: true, ..Fault::new(Status::Unhealthy, "store", "no leader") }
    }

    #[test]
    fn one_dead_member_is_one_reason() {
        let units = vec![log("a", &[1, 2]), log("b", &[1, 2]), blob("f", &[1, 2])];
        let verdict = verdict(&[3], units, Vec::new());
        assert_eq!(verdict.faults.len(), 3, "the details stay");
        let expected = "db-3: does not answer. Reads and writes still work. Fewer copies: 1 file, 2 logs. Start \
                        it again. If it is lost for good, add a new node, and remove it: `aspen cluster remove db-3`";
        assert_eq!(verdict.folded().lines(), [expected]);
    }

    #[test]
    fn without_a_majority_the_advice_is_to_start_and_then_to_recover() {
        let store = Unit { kind: STORE, ..log("keys", &[1]) };
        let mut unlisted = Survey::default();
        unlisted.fail("daemons", "no leader");
        let more = unlisted.faults().into_iter().chain([no_leader()]).collect();
        let verdict = verdict(&[2, 3], vec![store, log("a", &[1]), blob("f", &[1])], more).folded();
        let expected = "db-2, db-3: do not answer. 2 of 3 voters are offline, so only reads with `--consistency stale` work. Stopped: \
                        1 log (a). Fewer copies: 1 file. Not checked: daemons. Start them again. If they are \
                        lost for good, recover from a remaining member: `aspen cluster recover --help`";
        assert_eq!(verdict.lines(), [expected]);
        assert_eq!(
            (verdict.status, verdict.faults[0].status),
            (Status::Unhealthy, Status::Unhealthy)
        );
    }

    #[test]
    fn lost_data_and_other_causes_are_not_hidden() {
        let lost = Unit { members: vec![1], ..log("lost", &[]) };
        let damaged = Unit { members: vec![1, 2], quorum: 1, wanted: 2, ..log("damaged", &[1]) };
        let units = vec![lost, damaged, blob("away", &[]), blob("rare", &[1])];
        let unreached =
            Fault { caused_by: vec![2], ..Fault::new(Status::Degraded, "store", "cut off") };
        let lines = verdict(&[3], units, vec![no_leader(), unreached]).folded().lines();
        assert!(
            lines[0].starts_with("db-3: does not answer. The other voters still"),
            "{lines:#?}"
        );
        for text in ["(lost)", "(damaged)", "(away)", "(rare)", "no leader", "cut off"] {
            assert!(lines[1..].iter().any(|line| line.contains(text)), "{text}: {lines:#?}");
        }
    }

    #[test]
    fn nothing_is_folded_while_all_nodes_answer() {
        let verdict = verdict(&[], vec![blob("f", &[1, 2])], vec![no_leader()]);
        assert_eq!(verdict.folded(), verdict);
    }

    #[test]
    fn the_advice_fits_a_maintenance_and_a_mesh() {
        let command = |verdict: &Verdict| verdict.folded().faults.remove(0).command;
        let mut planned = verdict(&[3], Vec::new(), Vec::new());
        planned.nodes[2].is_in_maintenance = true;
        assert!(planned.folded().lines()[0].ends_with("Start it after the repair"));
        for (offline, holders, expected) in [
            (&[3][..], &[1, 2][..], "aspen mesh start"),
            (&[2, 3], &[1], "aspen log recover --all"),
        ] {
            let mut mesh = verdict(offline, vec![log("a", holders)], Vec::new());
            mesh.nodes.iter_mut().for_each(|node| node.is_voter = false);
            assert_eq!(command(&mesh), expected);
        }
    }
}
