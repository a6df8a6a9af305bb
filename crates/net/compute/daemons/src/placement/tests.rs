//! The decisions of placement, on made-up reports.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};

use net_placement::{Candidate, Location, Standing, Topology};
use net_types::NodeId;

use super::report::{DaemonReport, Needs};
use super::score::{Subject, Survey};
use super::{Avoided, NodeReport};

/// Nodes 0 to 3 in two zones, with three daemons each. Node 0 runs `d`, and node 3 stores its input.
struct Case {
    topology: Topology,
    reports: BTreeMap<u64, NodeReport>,
    eligible: BTreeSet<u64>,
}

impl Case {
    fn new() -> Self {
        let location = |node: u64| Location { zone: Some((node / 2).to_string()), machine: None };
        let nodes = (0..4).map(|node| {
            (NodeId(node), Candidate { location: location(node), ..Candidate::default() })
        });
        let reports = (0..4).map(|node| (node, NodeReport { count: 3, ..NodeReport::default() }));
        let mut case = Self {
            topology: Topology { nodes: nodes.collect() },
            reports: reports.collect(),
            eligible: (0..4).collect(),
        };
        case.run(0, "d");
        case
    }

    fn node(&mut self, node: u64) -> &mut NodeReport {
        self.reports.get_mut(&node).unwrap()
    }

    fn run(&mut self, node: u64, name: &str) {
        let daemon = DaemonReport {
            name: name.to_owned(),
            needs: Some(Needs::default()),
            ..DaemonReport::default()
        };
        self.node(node).daemons.push(daemon);
    }

    fn avoid(&mut self, node: u64, was_silent: bool) {
        self.node(1).avoided.push(Avoided { node, reason: String::new(), left_ms: 1, was_silent });
    }

    fn cordon(&mut self, node: u64) {
        self.topology.nodes.get_mut(&NodeId(node)).unwrap().standing = Standing::Closed;
    }
}

/// Where `d` goes after a change, and why.
fn verdict(change: impl FnOnce(&mut Case)) -> Option<(u64, String)> {
    let mut case = Case::new();
    change(&mut case);
    let subject =
        Subject { name: "d", host: Some(0), eligible: &case.eligible, holders: vec![&[3]] };
    Survey::new(case.topology, case.reports).judge(&subject).ok().map(|it| (it.to, it.reason))
}

type Change = fn(&mut Case);

#[test]
fn each_cause_moves_a_daemon_and_is_named() {
    let cases: [(Change, u64, &str); 7] = [
        (|case| case.node(2).count = 1, 2, "has 3 daemons"),
        (|case| case.node(0).daemon_cpu = 90.0, 1, "overloaded"),
        (
            |case| (case.node(0).foreign_cpu, case.node(1).foreign_cpu) = (Some(95.0), Some(9.0)),
            1,
            "overloaded",
        ),
        (|case| case.node(0).is_slow = true, 1, "is slow"),
        (
            |case| (case.eligible, case.node(0).daemons[0].is_pinned) = ([3].into(), true),
            3,
            "requirement",
        ),
        (|case| (0..2).for_each(|node| case.node(node).distances = [(3, 80)].into()), 2, "80 ms"),
        (|case| case.run(1, "d/1"), 2, "more zones"),
    ];
    for (change, node, words) in cases {
        let (to, reason) = verdict(change).expect(words);
        assert!(to == node && reason.contains(words), "{words}: {to}, {reason}");
    }
}

#[test]
fn noise_and_the_own_load_move_nothing() {
    let cases: [Change; 4] = [
        |case| case.node(2).count = 2,
        |case| (case.node(0).daemon_cpu, case.node(0).daemons[0].cpu) = (99.0, 99.0),
        |case| {
            (0..3).for_each(|node| case.node(node).foreign_cpu = Some(100.0 - 10.0 * node as f64));
        },
        |case| case.node(0).distances = [(3, 19)].into(),
    ];
    assert_eq!(cases.map(verdict), [const { None }; 4]);
}

#[test]
fn each_objection_keeps_a_daemon_from_an_empty_node() {
    let cases: [Change; 9] = [
        |case| case.cordon(2),
        |case| case.cordon(0),
        |case| case.node(2).is_new = true,
        |case| case.eligible = [0].into(),
        |case| drop(case.reports.remove(&2)),
        |case| case.avoid(2, true),
        |case| case.node(0).daemons[0].is_pinned = true,
        |case| case.node(0).daemons[0].rest_secs = 1,
        |case| case.run(3, "d/1"),
    ];
    for (at, objection) in cases.into_iter().enumerate() {
        let change = |case: &mut Case| {
            case.node(2).count = 0;
            objection(case);
        };
        assert_eq!(verdict(change), None, "case {at}");
    }
}

#[test]
fn a_node_that_is_back_takes_a_daemon_once_the_others_have_their_share() {
    let first = |count: u32, was_silent: bool| {
        let mut case = Case::new();
        case.node(2).count = count;
        case.avoid(2, was_silent);
        let subject =
            Subject { name: "e", host: None, eligible: &case.eligible, holders: Vec::new() };
        Survey::new(case.topology, case.reports).candidates(&subject)[0]
    };
    assert_eq!(first(0, true), 2);
    assert_ne!(first(3, true), 2);
    assert_ne!(first(0, false), 2, "it may be unable to run daemons");
}

#[test]
fn no_node_gets_more_than_its_share_while_others_are_about_to_open() {
    let target = |count: u32| {
        let change = |case: &mut Case| {
            for (node, count) in [(0, 12 - count), (1, count), (2, 0), (3, 0)] {
                case.node(node).count = count;
            }
            case.node(2).is_new = true;
            case.avoid(3, true);
        };
        verdict(change).map(|(to, _)| to)
    };
    assert_eq!([2, 3].map(target), [Some(1), None]);
}

#[test]
fn replicas_that_start_together_find_different_zones_and_nodes() {
    let Case { topology, reports, eligible } = Case::new();
    let survey = Survey::new(topology, reports);
    let location = |name| {
        survey.candidates(&Subject { name, host: None, eligible: &eligible, holders: Vec::new() })
            [0]
    };
    let locations = ["g", "g/1", "g/2", "g/3"].map(location);
    assert!(
        locations[0] / 2 != locations[1] / 2 && BTreeSet::from(locations).len() == 4,
        "{locations:?}"
    );
}

#[test]
fn scenario_27_the_standby_that_is_furthest_takes_over() {
    for furthest in 1..4 {
        let mut case = Case::new();
        for node in 1..4 {
            case.run(node, "d");
            case.node(node).daemons[0].done = Some(7 + u64::from(node == furthest));
        }
        let subject =
            Subject { name: "d", host: None, eligible: &case.eligible, holders: Vec::new() };
        assert_eq!(Survey::new(case.topology, case.reports).candidates(&subject)[0], furthest);
    }
}
