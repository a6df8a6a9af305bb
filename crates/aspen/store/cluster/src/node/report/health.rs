//! Computes a node's health status, and the reasons for it, from what the node observes. It has no I/O.

use aspen_api::cluster::{HealthCheck, HealthReason, HealthStatus};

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
             with `aspen kv delete PREFIX --prefix`, or enlarge the disks",
        )),
        (DiskSpace::Ample, _) => None,
        (DiskSpace::Scarce, true) => Some((
            writable,
            "the data disk is almost full: writes that add data are refused. Delete keys with `aspen kv \
             delete PREFIX --prefix`, remove other files, or enlarge the disk",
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
    if let Some(text) = observed.leadership.lack().filter(|_| observed.is_running) {
        note(true, Some(HealthCheck::Readable), observed.absence.as_ref().unwrap_or(&text));
    }
    let leads = matches!(observed.leadership, Leadership::Own { .. });
    let mut hampered = Vec::new();
    let mut note = |prevents, text: String| hampered.push(HealthReason { prevents, text });
    if let Some((prevents, text)) = disk_space_problem(observed.disk_space, leads) {
        note(prevents, text.to_owned());
    }
    if observed.lag > HEALTHY_LAG {
        note(None, format!("{} committed entries are not applied here yet", observed.lag));
    }
    if let Some(error) = &observed.unwritten {
        note(None, format!("a member needs a snapshot, which cannot be written here: {error}"));
    }
    for (id, lag, answers) in &observed.followers {
        if *lag > HEALTHY_LAG {
            note(None, format!("{} is {lag} entries behind", node(*id)));
        }
        if !answers {
            note(
                None,
                format!(
                    "{0} does not answer. Start it again. If it is lost for good, add a new node, and run \
                     `aspen cluster remove {0}`",
                    node(*id)
                ),
            );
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
            (full(own(true)), Degraded, Some(Writable), Some("kv delete PREFIX")),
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
                Observed { unwritten: Some("no room".into()), ..good() },
                Degraded,
                None,
                Some("written here: no room"),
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
