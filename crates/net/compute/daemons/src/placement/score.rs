//! Scores each node for a daemon, and decides whether the daemon should move. Pure functions, without clock or
//! network.
//!
//! Zones and machines come first, using the [`Topology`] that also places blobs and logs. Then the node with
//! the fewest points wins.
//!
//! Invariant: a score excludes the daemon's own load. So a move does not change the daemon's scores, and the
//! daemon moves back only if something else has changed.

use std::collections::{BTreeMap, BTreeSet};

use net_placement::{Standing, Topology, sort_by_rank};
use net_types::NodeId;
use serde::{Deserialize, Serialize};

use super::Avoided;
use super::report::{DaemonReport, NodeReport};
use crate::group::{group_of, replica};

/// Percent of the processors that cost no points, and the lead over the idlest node that costs none.
const FREE_CPU: (f64, f64) = (50.0, 25.0);
/// Milliseconds beyond the node nearest to the inputs that cost no points, and the most points for distance.
const DISTANCE: (f64, f64) = (20.0, 20.0);
/// A move must save this fraction of the target's points, and so many more.
const CLEAR_GAIN: (f64, f64) = (0.05, 0.5);

/// How well a node suits a daemon.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeScore {
    /// Its node id.
    pub node: u64,
    /// Its zone.
    pub zone: Option<String>,
    /// Whether it has the daemon's program and meets its requirement.
    pub is_able: bool,
    /// Whether it is cordoned, in maintenance or leaving.
    pub is_closed: bool,
    /// Whether it has answered. Without that, the numbers below say nothing.
    pub has_answered: bool,
    /// Whether it has just started, and gets no daemons from other nodes yet.
    pub is_new: bool,
    /// Its entry in the avoid list of any node.
    pub avoided: Option<Avoided>,
    /// Other replicas and standbys of the daemon in its zone, on its machine and on the node itself.
    pub siblings: [usize; 3],
    /// Its other daemons, a point each.
    pub daemons: u32,
    /// Percent of its processors that other daemons and programs use.
    pub cpu_percent: f64,
    /// Points for that.
    pub cpu_points: f64,
    /// The mean round trip to the nearest copies of the inputs, in milliseconds; 0 below 10.
    pub distance_ms: f64,
    /// Points for that.
    pub distance_points: f64,
}

impl NodeScore {
    /// All its points. Fewer are better.
    pub fn points(&self) -> f64 {
        f64::from(self.daemons) + self.cpu_points + self.distance_points
    }

    /// Whether the node takes the daemon now, or will within a minute.
    fn has_share(&self) -> bool {
        let is_open = self.is_able && !self.is_closed && self.has_answered;
        is_open && self.avoided.as_ref().is_none_or(|it| it.was_silent)
    }

    /// The facts that count before points. A node that is back is avoided only while `others_have_space`.
    fn class(&self, others_have_space: bool) -> (bool, bool, bool, [usize; 3]) {
        let is_avoided =
            self.avoided.as_ref().is_some_and(|it| others_have_space || !it.was_silent);
        (!self.is_able || self.is_closed, !self.has_answered, is_avoided, self.siblings)
    }
}

/// The daemons that each node would have if they were spread evenly, the scored daemon included.
fn share(scores: &[NodeScore]) -> u32 {
    let sharing = || scores.iter().filter(|it| it.has_share());
    let daemons = sharing().fold(1, |sum: u32, it| sum.saturating_add(it.daemons));
    daemons.div_ceil(sharing().count().max(1) as u32)
}

/// Whether a node that is not avoided has fewer daemons than its share.
fn has_space(scores: &[NodeScore]) -> bool {
    let share = share(scores);
    scores.iter().any(|it| it.has_share() && it.avoided.is_none() && it.daemons < share)
}

/// A daemon that looks for a host.
pub(super) struct Subject<'a> {
    pub(super) name: &'a str,
    pub(super) host: Option<u64>,
    pub(super) eligible: &'a BTreeSet<u64>,
    /// For each input, the nodes that store it.
    pub(super) holders: Vec<&'a [u64]>,
}

/// A move with a clear gain.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) to: u64,
    pub(super) reason: String,
    /// The larger one goes first.
    pub(super) gain: f64,
}

/// The nodes that run daemons, and their reports.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) topology: Topology,
    pub(super) reports: BTreeMap<u64, NodeReport>,
    /// The replicas and standbys of each group, with their nodes.
    groups: BTreeMap<String, Vec<(u64, String)>>,
    avoided: BTreeMap<u64, Avoided>,
}

impl Survey {
    pub(super) fn new(topology: Topology, reports: BTreeMap<u64, NodeReport>) -> Self {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (node, report) in &reports {
            for DaemonReport { name, .. } in &report.daemons {
                groups.entry(group_of(name).0.to_owned()).or_default().push((*node, name.clone()));
            }
        }
        let mut avoided: Vec<_> = reports.values().flat_map(|it| it.avoided.clone()).collect();
        // Of several entries for a node, the last one counts.
        avoided.sort_by_key(|it| (!it.was_silent, it.left_ms));
        Self {
            topology,
            reports,
            groups,
            avoided: avoided.into_iter().map(|it| (it.node, it)).collect(),
        }
    }

    pub(super) fn daemon(&self, node: u64, name: &str) -> Option<&DaemonReport> {
        self.reports.get(&node)?.daemons.iter().find(|it| it.name == name)
    }

    fn group(&self, name: &str) -> &[(u64, String)] {
        self.groups.get(group_of(name).0).map_or(&[], Vec::as_slice)
    }

    /// The scores of all nodes, the best first.
    pub(super) fn scores(&self, subject: &Subject<'_>) -> Vec<NodeScore> {
        let group = self.group(subject.name);
        let siblings =
            group.iter().filter(|(node, name)| Some(*node) != subject.host || name != subject.name);
        let siblings: Vec<_> = siblings.map(|(node, _)| NodeId(*node)).collect();
        // A node that has not measured its machine yet must not look idle beside the others.
        let usual =
            self.reports.values().filter_map(|it| it.foreign_cpu).reduce(f64::min).unwrap_or(0.0);
        let mut scores = Vec::new();
        for (&NodeId(node), candidate) in &self.topology.nodes {
            let report = self.reports.get(&node);
            let own = subject
                .host
                .filter(|host| *host == node)
                .and_then(|_| self.daemon(node, subject.name));
            let cpu = report.map_or(0.0, |it| it.daemon_cpu + it.foreign_cpu.unwrap_or(usual));
            scores.push(NodeScore {
                node,
                zone: candidate.location.zone.clone(),
                is_able: subject.eligible.contains(&node),
                is_closed: candidate.standing == Standing::Closed,
                has_answered: report.is_some(),
                is_new: report.is_some_and(|it| it.is_new),
                avoided: self.avoided.get(&node).cloned(),
                siblings: self.siblings(&siblings, NodeId(node)),
                daemons: report.map_or(0, |it| it.count).saturating_sub(own.is_some().into()),
                cpu_percent: cpu - own.map_or(0.0, |it| it.cpu),
                distance_ms: report.map_or(0.0, |it| distance(it, &subject.holders)),
                ..NodeScore::default()
            });
        }
        award_points(&mut scores);
        let has_space = has_space(&scores);
        scores.sort_by(|a, b| {
            a.class(has_space).cmp(&b.class(has_space)).then(a.points().total_cmp(&b.points()))
        });
        scores
    }

    fn siblings(&self, siblings: &[NodeId], node: NodeId) -> [usize; 3] {
        let own = siblings.iter().filter(|it| **it == node).count();
        let risk = self.topology.added_risk(siblings, node);
        [risk.zone_pairs + own, risk.machine_pairs + own, own]
    }

    /// The nodes that may take a daemon that needs a host, the best first.
    pub(super) fn candidates(&self, subject: &Subject<'_>) -> Vec<u64> {
        let (group, index) = group_of(subject.name);
        let mut scores = self.scores(subject);
        scores.retain(|it| it.is_able && !it.is_closed);
        // The daemons of a failed node all see the same scores. A lot for each group keeps them from one node.
        let mut ranks: Vec<_> = scores.iter().map(|it| NodeId(it.node)).collect();
        sort_by_rank(&mut ranks, group.as_bytes());
        let width =
            (0.6 + scores.first().map_or(0.0, NodeScore::points) / 4.0) / ranks.len() as f64;
        let lots: BTreeMap<_, _> =
            ranks.iter().zip(0..).map(|(id, at)| (id.0, f64::from(at) * width)).collect();
        let is_remote = |node| !subject.holders.iter().any(|holders| holders.contains(&node));
        let points =
            |it: &NodeScore| it.points() + lots[&it.node] + 0.3 * f64::from(is_remote(it.node));
        let has_space = has_space(&scores);
        let order = |a: &NodeScore, b: &NodeScore| {
            a.class(has_space).cmp(&b.class(has_space)).then(points(a).total_cmp(&points(b)))
        };
        scores.sort_by(order);
        // Replicas look for hosts at the same time, so each leaves the better nodes to those before it.
        let placed: BTreeSet<_> = self.group(subject.name).iter().map(|(_, name)| name).collect();
        let unplaced = (0..index).filter(|index| !placed.contains(&replica(group, *index))).count();
        for _ in 0..unplaced % scores.len().max(1) {
            let taken = [NodeId(scores[0].node)];
            for score in &mut scores {
                let more = self.siblings(&taken, NodeId(score.node));
                score.siblings = std::array::from_fn(|at| score.siblings[at] + more[at]);
            }
            scores.sort_by(order);
        }
        // The standby that is furthest takes over.
        let done = |node| self.daemon(node, subject.name).and_then(|it| it.done);
        scores.sort_by_key(|it| std::cmp::Reverse(done(it.node)));
        scores.into_iter().map(|it| it.node).collect()
    }

    /// The move that a running daemon should make, or why it stays.
    pub(super) fn judge(&self, subject: &Subject<'_>) -> Result<Proposal, String> {
        let host = subject.host.ok_or("it has no host")?;
        let scores = self.scores(subject);
        let here = scores.iter().find(|it| it.node == host && it.has_answered);
        let here = here.ok_or("its host does not answer, or is drained")?;
        let daemon = self.daemon(host, subject.name).filter(|it| it.needs.is_some());
        let daemon = daemon.ok_or("it does not work at the moment")?;
        let from = NodeId(host);
        if here.is_closed {
            return Err(
                "its host is out of service, and only operators take its daemons".to_owned()
            );
        }
        let is_open =
            |it: &&NodeScore| it.node != host && it.is_able && !it.is_closed && it.has_answered;
        let mut open = scores.iter().filter(is_open);
        let propose = |to: &NodeScore, reason, gain| Ok(Proposal { to: to.node, reason, gain });
        if !here.is_able {
            let there = open
                .next()
                .ok_or("its host no longer meets its requirement, but no other node does")?;
            return propose(there, format!("{from} no longer meets the requirement"), f64::MAX);
        }
        if daemon.is_pinned {
            return Err(
                "a person has chosen its node. End that with `daemon migrate --auto`".to_owned()
            );
        }
        let is_slow = |node| self.reports.get(&node).is_some_and(|it| it.is_slow);
        let there = open.find(|it| it.avoided.is_none() && !it.is_new && !is_slow(it.node));
        let there = there.ok_or("no other node takes it now")?;
        if is_slow(host) {
            return propose(there, format!("{from} is slow"), f64::MAX / 2.0);
        }
        // A daemon rests after a move. So it waits for a node that is about to open, if the others are full.
        let opens_soon = |it: &NodeScore| {
            let is_waiting = it.node != host && (it.is_new || it.avoided.is_some());
            is_waiting && it.has_share() && it.points() < there.points()
        };
        let waits = there.daemons >= share(&scores) && scores.iter().any(opens_soon);
        let (reason, gain) = compare(here, there).filter(|_| !waits).ok_or_else(|| {
            if scores.iter().filter(is_open).any(|it| compare(here, it).is_some()) {
                "a better node has only just started, or is avoided"
            } else {
                "no other node is clearly better"
            }
        })?;
        match daemon.rest_secs {
            // A busy daemon relieves its host most.
            0 => {
                propose(there, reason, gain * (1.0 + daemon.cpu * f64::from(here.cpu_points > 0.0)))
            }
            secs => Err(format!("it has just arrived, and may move in {secs} s")),
        }
    }
}

fn distance(report: &NodeReport, inputs: &[&[u64]]) -> f64 {
    let to = |node: &u64| report.distances.get(node).copied().unwrap_or(0);
    let nearest = inputs.iter().map(|holders| f64::from(holders.iter().map(to).min().unwrap_or(0)));
    nearest.fold(0.0, |sum, time| sum + time) / inputs.len().max(1) as f64
}

/// Measurements count only where they are well above those of the best node, so their noise moves nothing.
fn award_points(scores: &mut [NodeScore]) {
    let open = || scores.iter().filter(|it| it.has_answered && it.is_able && !it.is_closed);
    let least = |of: fn(&NodeScore) -> f64| open().map(of).reduce(f64::min).unwrap_or(0.0);
    let free_cpu = FREE_CPU.0.max(least(|it| it.cpu_percent) + FREE_CPU.1);
    let free_ms = least(|it| it.distance_ms) + DISTANCE.0;
    for score in scores {
        score.cpu_points = (score.cpu_percent - free_cpu).max(0.0);
        score.distance_points = (score.distance_ms - free_ms).clamp(0.0, DISTANCE.1);
    }
}

/// The reason and the gain of a move, if the gain is clear.
fn compare(here: &NodeScore, there: &NodeScore) -> Option<(String, f64)> {
    let from = NodeId(here.node);
    let to = NodeId(there.node);
    if let Some(at) = (0..3).find(|at| there.siblings[*at] != here.siblings[*at]) {
        let reason = format!("its group spreads over more {}", ["zones", "machines", "nodes"][at]);
        return (there.siblings < here.siblings).then_some((reason, 1e9));
    }
    // Measurements vary, so their gain counts half and their loss in full.
    let measured = |gain: f64| gain.min(gain / 2.0);
    let cpu = measured(here.cpu_points - there.cpu_points);
    let distance = measured(here.distance_points - there.distance_points);
    let count = f64::from(here.daemons) - f64::from(there.daemons);
    let reason = if cpu > count.max(distance) {
        format!(
            "{from} is overloaded: {:.0} % CPU, and {to} has {:.0} %",
            here.cpu_percent, there.cpu_percent
        )
    } else if distance > count {
        format!(
            "its inputs are {:.0} ms from {from}, and {:.0} ms from {to}",
            here.distance_ms, there.distance_ms
        )
    } else {
        format!("{from} has {} daemons, and {to} has {}", here.daemons + 1, there.daemons)
    };
    let gain = count + cpu + distance;
    (gain > there.points() * CLEAR_GAIN.0 + CLEAR_GAIN.1).then_some((reason, gain))
}
