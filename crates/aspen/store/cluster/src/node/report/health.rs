//! Computes a node's health status, and the reasons for it, from what the node observes. It has no I/O.

use std::collections::BTreeSet;

use aspen_api::cluster::{HealthCheck, HealthReason, HealthStatus};
use net_health::{Fault, Names, NodeHealth, Status, Verdict};

use crate::disk_space::{DiskSpace, QuorumSpace};
use crate::net::SkewedClock;
use crate::node::consensus::Leadership;

/// Entries that a healthy follower may lag behind what it knows to be committed.
const HEALTHY_LAG: u64 = 1_000;

/// What a node knows of itself and its cluster.
#[derive(Clone, Debug)]
pub(super) struct Observed {
    /// The node's number.
    pub(super) own: u64,
    pub(super) is_damaged: bool,
    /// Why a part of the state cannot be read.
    pub(super) unreadable: Option<String>,
    pub(super) has_log_failed: bool,
    /// The free space on the data disks.
    pub(super) disk_space: QuorumSpace,
    /// Whether consensus runs.
    pub(super) is_running: bool,
    pub(super) leadership: Leadership,
    /// Which voters keep a leader from being elected, if it is known.
    pub(super) absence: Option<String>,
    /// The numbers of all voters.
    pub(super) voters: Vec<u64>,
    /// The voters that do not answer, if they are too many for a leader.
    pub(super) offline_voters: Vec<u64>,
    /// Committed entries that are not applied here.
    pub(super) lag: u64,
    /// A leader's followers: entries that each lacks, and whether it answers.
    pub(super) followers: Vec<(u64, u64, bool)>,
    /// A leader's followers that store nothing although others do, and for how many seconds.
    pub(super) stalled: Vec<(u64, u64)>,
    /// Why no snapshot can be written for a follower that needs one.
    pub(super) unwritten: Option<String>,
    /// Members that are not what they were, each in a sentence.
    pub(super) refusals: Vec<String>,
    /// Members whose state differs from that of the others, whether each is this node, and how.
    pub(super) different: Vec<(u64, bool, String)>,
    /// Members whose clocks are off.
    pub(super) odd_clocks: Vec<SkewedClock>,
}

impl Observed {
    /// Why no leader can act, if that is so.
    fn leader_problem(&self) -> Option<String> {
        let lack = self.leadership.lack().filter(|_| self.is_running)?;
        Some(self.absence.clone().unwrap_or(lack))
    }

    fn silent_followers(&self) -> impl Iterator<Item = u64> {
        self.followers.iter().filter(|(_, _, answers)| !answers).map(|(id, ..)| *id)
    }

    /// The members that do not answer, in the words of the cluster's verdict. `is_serving`: whether nothing
    /// else prevents reads or writes.
    fn outage(&self, is_serving: bool, name: &dyn Fn(u64) -> String) -> Option<Verdict> {
        let offline: BTreeSet<u64> =
            self.silent_followers().chain(self.offline_voters.iter().copied()).collect();
        let all: BTreeSet<u64> = offline.iter().chain(&self.voters).copied().collect();
        let member = |node: u64| NodeHealth {
            node,
            name: name(node),
            is_up: !offline.contains(&node),
            is_voter: self.voters.contains(&node),
            ..NodeHealth::default()
        };
        (!offline.is_empty()).then(|| {
            let faults = offline.iter().copied().map(Fault::offline).collect();
            let verdict =
                Verdict::new(all.into_iter().map(member).collect(), faults, &Names::default());
            let status = if is_serving { Status::Degraded } else { Status::Unhealthy };
            Verdict { status, ..verdict }.folded()
        })
    }
}

/// The node's faults for the cluster's verdict, which describes an outage itself. Their causes are the
/// numbers of members.
pub(super) fn faults(mut observed: Observed, node: &dyn Fn(u64) -> String) -> Vec<Fault> {
    let unreached = |id: u64| {
        let text =
            format!("its follower {} does not answer. Check the network between them", node(id));
        Fault { caused_by: vec![id], ..Fault::new(Status::Degraded, "store", text) }
    };
    let unreached: Vec<Fault> = observed.silent_followers().map(unreached).collect();
    observed.followers.retain(|(_, _, answers)| *answers);
    observed.offline_voters.clear();
    let leader_problem = observed.leader_problem();
    let fault = |reason: HealthReason| {
        let status = if reason.prevents.is_some() { Status::Unhealthy } else { Status::Degraded };
        let needs_majority = leader_problem.as_ref() == Some(&reason.text);
        Fault { needs_majority, ..Fault::new(status, "store", reason.text) }
    };
    judge(&observed, node).1.into_iter().map(fault).chain(unreached).collect()
}

/// Says how a clock is off, and what to do.
fn odd_clock(clock: &SkewedClock, node: String) -> String {
    let side = if clock.ahead_ms > 0 { "ahead" } else { "behind" };
    let units = [(48 * 3_600, 86_400, "days"), (2 * 3_600, 3_600, "h"), (120, 60, "min")];
    let seconds = clock.ahead_ms.unsigned_abs().saturating_add(500) / 1_000;
    let (_, unit, name) =
        units.into_iter().find(|(least, ..)| seconds >= *least).unwrap_or((0, 1, "s"));
    let effect = if clock.is_outvoted {
        "The cluster uses the time of the other members"
    } else {
        "Too few members agree to be sure which clock is right"
    };
    let amount = (seconds + unit / 2) / unit;
    format!(
        "the clock of {node} is {amount} {name} {side}. {effect}. Synchronize the clocks, for example with NTP"
    )
}

/// What a node cannot do for lack of space on the data disks, and why.
fn disk_space_problem(
    disk_space: QuorumSpace,
    leads: bool,
) -> Option<(Option<HealthCheck>, &'static str)> {
    let writable = Some(HealthCheck::Writable);
    match (disk_space.own, leads) {
        (DiskSpace::Ample, true) if disk_space.is_majority_full => Some((
            writable,
            "the data disks of too many voters are almost full: writes that add data are refused. Delete keys \
             with `aspen kv rm PREFIX --prefix`, or enlarge the disks",
        )),
        (DiskSpace::Ample, _) => None,
        (DiskSpace::Scarce, true) => Some((
            writable,
            "the data disk is almost full: writes that add data are refused. Delete keys with `aspen kv \
             rm PREFIX --prefix`, remove other files, or enlarge the disk",
        )),
        (DiskSpace::Scarce, false) => Some((
            None,
            "the data disk is almost full: as leader this node would refuse writes that add data. Remove other \
             files, or enlarge the disk",
        )),
        (DiskSpace::Spent | DiskSpace::Full, true) => Some((
            writable,
            "the data disk is full and its reserve is used up: writes are refused. Remove other files, or \
             enlarge the disk",
        )),
        // What it shows grows old.
        (DiskSpace::Spent | DiskSpace::Full, false) => Some((
            Some(HealthCheck::Readable),
            "the data disk is full and its reserve is used up: this node stores nothing. Remove other files, or \
             enlarge the disk",
        )),
    }
}

/// What to do with a member that cannot go on.
fn replace(name: &str) -> String {
    format!("Stop it, run `aspen cluster expunge {name}`, and add a new node")
}

/// The judgement, and what speaks against health, the worst first. `node` names a member by its number.
pub(super) fn judge(
    observed: &Observed,
    node: &dyn Fn(u64) -> String,
) -> (HealthStatus, Vec<HealthReason>) {
    let mut broken = Vec::new();
    let mut note = |is_so: bool, prevents, text: &str| {
        is_so.then(|| broken.push(HealthReason { prevents, text: text.to_owned() }));
    };
    let is_dead = Some(HealthCheck::Alive);
    let text = "the log takes no more writes: see the node's own log, and restart the node";
    note(observed.has_log_failed, is_dead, text);
    let text = "consensus has ended: see the node's own log, and restart the node";
    note(!observed.is_running, is_dead, text);
    let replace_own = replace(&node(observed.own));
    let text = format!("the log is damaged: this node no longer votes. {replace_own}");
    note(observed.is_damaged, None, &text);
    if let Some(error) = &observed.unreadable {
        let text = format!("a part of the state cannot be read. {replace_own}. The error: {error}");
        note(true, Some(HealthCheck::Readable), &text);
    }
    for (_, _, how) in observed.different.iter().filter(|(_, is_own, _)| *is_own) {
        let text =
            format!("the state of this node differs from that of the others {how}. {replace_own}");
        note(true, Some(HealthCheck::Readable), &text);
    }
    let leader_problem = observed.leader_problem();
    let lost_majority = observed
        .outage(false, node)
        .filter(|outage| leader_problem.is_some() && outage.lacks_majority())
        .map(|outage| outage.lines().concat());
    if let Some(text) = lost_majority.as_ref().or(leader_problem.as_ref()) {
        note(true, Some(HealthCheck::Readable), text);
    }
    let leads = matches!(observed.leadership, Leadership::Own { .. });
    let mut hampered = Vec::new();
    let mut note = |prevents, text: String| hampered.push(HealthReason { prevents, text });
    let disk_space = disk_space_problem(observed.disk_space, leads);
    if let Some((prevents, text)) = disk_space {
        note(prevents, text.to_owned());
    }
    if lost_majority.is_none() && observed.silent_followers().next().is_some() {
        let is_serving =
            broken.is_empty() && disk_space.is_none_or(|(prevents, _)| prevents.is_none());
        observed.outage(is_serving, node).iter().for_each(|it| note(None, it.lines().concat()));
    }
    if observed.lag > HEALTHY_LAG {
        note(None, format!("{} committed entries are not applied here yet", observed.lag));
    }
    if let Some(error) = &observed.unwritten {
        note(None, format!("a member needs a snapshot, which cannot be written here: {error}"));
    }
    for (id, lag, answers) in &observed.followers {
        if *answers && *lag > HEALTHY_LAG {
            note(None, format!("{} is {lag} entries behind", node(*id)));
        }
    }
    for (id, _, how) in observed.different.iter().filter(|(_, is_own, _)| !is_own) {
        let node = node(*id);
        let advice = replace(&node);
        let text = format!("the state of {node} differs from that of the others {how}. {advice}");
        note(None, text);
    }
    for clock in &observed.odd_clocks {
        note(None, odd_clock(clock, node(clock.member)));
    }
    for refusal in &observed.refusals {
        note(None, refusal.clone());
    }
    for (id, seconds) in &observed.stalled {
        // For a silent follower this is known already.
        if observed.followers.iter().any(|(follower, _, answers)| follower == id && *answers) {
            note(
                None,
                format!(
                    "{} has stored nothing for {seconds} s although others have. See its own log, and restart it",
                    node(*id)
                ),
            );
        }
    }
    let status = match (broken.is_empty(), hampered.is_empty()) {
        (false, _) => HealthStatus::Unhealthy,
        (true, false) => HealthStatus::Degraded,
        (true, true) => HealthStatus::Healthy,
    };
    broken.extend(hampered);
    (status, broken)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(id: u64) -> String {
        format!("node {id}")
    }

    fn good() -> Observed {
        Observed {
            own: 1,
            is_damaged: false,
            unreadable: None,
            has_log_failed: false,
            disk_space: QuorumSpace::default(),
            is_running: true,
            leadership: Leadership::Other { leader: 2, is_heard: true },
            absence: None,
            voters: vec![1, 2, 3],
            offline_voters: vec![],
            lag: HEALTHY_LAG,
            followers: vec![(3, HEALTHY_LAG, true)],
            stalled: vec![],
            unwritten: None,
            refusals: vec![],
            different: vec![],
            odd_clocks: vec![],
        }
    }

    #[test]
    fn each_fault_has_its_status_and_says_what_it_is_and_what_it_prevents() {
        use HealthCheck::{Alive, Readable, Writable};
        use HealthStatus::{Degraded, Healthy, Unhealthy};
        let own = |is_answered| Leadership::Own { is_answered };
        let led = |leadership| Observed { leadership, ..good() };
        let silent = Leadership::Other { leader: 2, is_heard: false };
        let lost = Observed { absence: Some("2 of 3 voters".into()), ..led(silent) };
        let disk_space = |own| QuorumSpace { own, is_majority_full: false };
        let full =
            |leadership| Observed { disk_space: disk_space(DiskSpace::Scarce), ..led(leadership) };
        let gone =
            |leadership| Observed { disk_space: disk_space(DiskSpace::Full), ..led(leadership) };
        let others = QuorumSpace { own: DiskSpace::Ample, is_majority_full: true };
        for (observed, status, prevents, reason) in [
            (good(), Healthy, None, None),
            (led(own(true)), Healthy, None, None),
            (led(own(false)), Unhealthy, Some(Readable), Some("no majority")),
            (led(silent), Unhealthy, Some(Readable), Some("node 2, is not heard")),
            (lost, Unhealthy, Some(Readable), Some("2 of 3 voters")),
            (led(Leadership::Unknown), Unhealthy, Some(Readable), Some("no leader")),
            (led(Leadership::NotInitialized), Unhealthy, Some(Readable), Some("no cluster")),
            (Observed { is_damaged: true, ..good() }, Unhealthy, None, Some("damaged")),
            (
                Observed { unreadable: Some("0.sst".into()), ..good() },
                Unhealthy,
                Some(Readable),
                Some("0.sst"),
            ),
            (
                Observed { has_log_failed: true, ..good() },
                Unhealthy,
                Some(Alive),
                Some("no more writes"),
            ),
            (
                Observed { is_running: false, ..led(silent) },
                Unhealthy,
                Some(Alive),
                Some("has ended"),
            ),
            (full(own(true)), Degraded, Some(Writable), Some("kv rm PREFIX")),
            (full(good().leadership), Degraded, None, Some("would refuse")),
            (gone(own(true)), Degraded, Some(Writable), Some("used up")),
            (gone(good().leadership), Degraded, Some(Readable), Some("stores nothing")),
            (
                Observed { disk_space: others, ..led(own(true)) },
                Degraded,
                Some(Writable),
                Some("too many voters"),
            ),
            (Observed { lag: HEALTHY_LAG + 1, ..good() }, Degraded, None, Some("1001 committed")),
            (Observed { followers: vec![(3, 1_001, true)], ..good() }, Degraded, None, Some("beh")),
            (Observed { followers: vec![(3, 0, false)], ..good() }, Degraded, None, Some("answer")),
            (
                Observed { unwritten: Some("no space".into()), ..good() },
                Degraded,
                None,
                Some("written here: no space"),
            ),
            (
                Observed { refusals: vec!["a copy".into()], ..good() },
                Degraded,
                None,
                Some("a copy"),
            ),
            (
                Observed { different: vec![(3, true, "at 5".into())], ..good() },
                Unhealthy,
                Some(Readable),
                Some("this node differs from that of the others at 5"),
            ),
            (
                Observed { different: vec![(3, false, "at 5".into())], ..good() },
                Degraded,
                None,
                Some("node 3 differs"),
            ),
            (
                Observed {
                    odd_clocks: vec![SkewedClock {
                        member: 3,
                        ahead_ms: -86_399_000,
                        is_outvoted: true,
                    }],
                    ..good()
                },
                Degraded,
                None,
                Some("the clock of node 3 is 24 h behind"),
            ),
            (
                Observed { stalled: vec![(3, 12)], ..good() },
                Degraded,
                None,
                Some("nothing for 12 s"),
            ),
        ] {
            let (found, reasons) = judge(&observed, &named);
            assert_eq!(found, status, "{observed:?}");
            assert_eq!(reasons.len(), usize::from(reason.is_some()), "{reasons:?}");
            let says = reason.is_none_or(|text| reasons[0].text.contains(text));
            assert!(says, "{reasons:?} {reason:?}");
            assert_eq!(reasons.first().and_then(|reason| reason.prevents), prevents, "{reasons:?}");
        }
    }

    #[test]
    fn silent_members_are_one_reason() {
        let leading = |is_answered, followers| Observed {
            leadership: Leadership::Own { is_answered },
            followers,
            ..good()
        };
        let one = leading(true, vec![(2, 0, true), (3, 5_000, false)]);
        let two = leading(false, vec![(2, 0, false), (3, 5_000, false)]);
        let alone =
            Observed { leadership: Leadership::Unknown, offline_voters: vec![2, 3], ..good() };
        for (observed, start, command) in [
            (one, "node 3: does not answer. Reads and writes still work", "cluster remove"),
            (two, "node 2, node 3: do not answer. 2 of 3 voters", "cluster recover"),
            (alone, "node 2, node 3: do not answer. 2 of 3 voters", "cluster recover"),
        ] {
            let (_, reasons) = judge(&observed, &named);
            assert_eq!(reasons.len(), 1, "{reasons:?}");
            let text = &reasons[0].text;
            assert!(text.starts_with(start) && text.contains(command), "{text}");
            let is_effect = |fault: &Fault| fault.needs_majority || !fault.caused_by.is_empty();
            assert!(faults(observed, &named).iter().all(is_effect));
        }
    }

    #[test]
    fn what_breaks_a_node_is_named_before_what_hampers_it() {
        let both = Observed {
            disk_space: QuorumSpace { own: DiskSpace::Scarce, is_majority_full: false },
            is_damaged: true,
            ..good()
        };
        let (status, reasons) = judge(&both, &named);
        assert_eq!(status, HealthStatus::Unhealthy);
        assert!(reasons[0].text.contains("damaged") && reasons[1].text.contains("almost full"));
    }
}
