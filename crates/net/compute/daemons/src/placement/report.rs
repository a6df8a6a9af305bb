//! A node's report for placement: its load, its daemons and its round-trip times.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::avoid_list::SLOW_ROUND_TRIP;
use super::{Avoided, Nodes};
use crate::group::group_of;
use crate::host::Local;
use crate::hosts::Hosts;
use crate::limits::{MAX_LANDMARKS, MAX_REPORTED_DAEMONS, MAX_REPORTED_NODES, MAX_WEIGHED_INPUTS};
use crate::record::Spec;

/// Time for which a new node gets no daemons from others, and a new daemon stays where it is.
const WARM_UP: Duration = Duration::from_secs(30);
/// Time for which a daemon stays after a move.
const COOL_DOWN: Duration = Duration::from_secs(300);
/// Shorter round trips count as none.
const NEGLIGIBLE_RTT: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReportRequest {
    /// Lists only the daemons of this group.
    pub(crate) group: Option<String>,
    /// Nodes to ping. All nodes get the same, so a slow minority finds itself slow, and no other node does.
    pub(crate) landmarks: Vec<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeReport {
    /// All daemons that the node runs or stands by for.
    pub(crate) count: u32,
    /// Percent of the node's cores that they use.
    pub(crate) daemon_cpu: f64,
    /// Percent of the machine that other programs use.
    pub(crate) foreign_cpu: Option<f64>,
    pub(crate) is_new: bool,
    pub(crate) is_slow: bool,
    pub(crate) avoided: Vec<Avoided>,
    /// Round trips in milliseconds to the nodes that are not near.
    pub(crate) distances: BTreeMap<u64, u32>,
    pub(crate) daemons: Vec<DaemonReport>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DaemonReport {
    pub(crate) name: String,
    /// Percent of the node's cores.
    pub(crate) cpu: f64,
    /// How far a standby has the state: the number of a record of the history.
    pub(crate) done: Option<u64>,
    /// Present while the node is the host, and the daemon works.
    pub(crate) needs: Option<Needs>,
    pub(crate) is_moving: bool,
    pub(crate) is_pinned: bool,
    /// Seconds until it may move for a better score.
    pub(crate) rest_secs: u64,
}

/// The part of a daemon's settings that decides about its placement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Needs {
    pub(crate) program: String,
    pub(crate) requires: String,
    pub(crate) inputs: Vec<String>,
}

impl From<&Spec> for Needs {
    fn from(spec: &Spec) -> Self {
        let inputs = spec.inputs.iter().take(MAX_WEIGHED_INPUTS).map(|log| log.name.clone());
        Self {
            program: spec.program.clone(),
            requires: spec.requires.clone(),
            inputs: inputs.collect(),
        }
    }
}

fn describe(name: String, local: &Local, (own, cores): (u64, u32), now: Instant) -> DaemonReport {
    let cpu = local.busy.percent(now) / f64::from(cores);
    let report = DaemonReport { name, cpu, done: local.done, ..DaemonReport::default() };
    let works = matches!(local.phase, "running" | "degraded" | "unhealthy");
    let Some((since, spec)) = local.hosting.as_ref().filter(|_| works) else { return report };
    let arrival = spec.last_move.as_ref().filter(|change| change.to == own);
    let rest = if arrival.is_some() { COOL_DOWN } else { WARM_UP };
    DaemonReport {
        needs: Some(Needs::from(&**spec)),
        is_moving: spec.target.is_some(),
        is_pinned: arrival.is_some_and(|change| change.is_pinned),
        rest_secs: rest.saturating_sub(now - *since).as_secs(),
        ..report
    }
}

/// Whether a node answers in time. The first of two pings may have to make a session.
async fn is_quick(nodes: &impl Nodes, node: u64) -> bool {
    let ping = || timeout(SLOW_ROUND_TRIP, nodes.ping(node));
    ping().await == Ok(true) || ping().await == Ok(true)
}

/// Whether most landmarks answer late.
async fn is_slow(nodes: &impl Nodes, landmarks: &[u64]) -> bool {
    let pings: Vec<_> =
        landmarks.iter().take(MAX_LANDMARKS).map(|node| is_quick(nodes, *node)).collect();
    let quick = join_all(pings).await;
    2 * quick.iter().filter(|is_quick| **is_quick).count() < quick.len()
}

/// Shortens the avoidance of the nodes that fell silent and answer again.
async fn note_returns<N: Nodes>(nodes: &N, hosts: &Hosts<N>) {
    let silent = lock(&hosts.vitals).silent(Instant::now());
    let check = |node: u64| async move {
        if is_quick(nodes, node).await {
            lock(&hosts.vitals).note_return(Instant::now(), node);
        }
    };
    join_all(silent.into_iter().map(check)).await;
}

/// The report of this node.
pub(crate) async fn report<N: Nodes>(
    nodes: &N,
    hosts: &Hosts<N>,
    request: ReportRequest,
) -> NodeReport {
    if !request.landmarks.is_empty() && lock(&hosts.vitals).begin_probe(Instant::now()) {
        let is_slow = is_slow(nodes, &request.landmarks).await;
        lock(&hosts.vitals).end_probe(Instant::now(), nodes.own(), is_slow);
    }
    // Only the balancer asks for all daemons. Other callers wait for a host, and have no time for pings.
    if request.group.is_none() {
        note_returns(nodes, hosts).await;
    }
    let now = Instant::now();
    let (cores, foreign_cpu) = nodes.cpu();
    let all = hosts
        .list()
        .into_iter()
        .map(|(name, local)| describe(name, &local, (nodes.own(), cores), now));
    let mut daemons: Vec<_> = all.collect();
    let count = daemons.len() as u32;
    let daemon_cpu = daemons.iter().map(|it| it.cpu).sum();
    daemons.retain(|it| request.group.as_deref().is_none_or(|group| group_of(&it.name).0 == group));
    daemons.sort_by_key(|it| (!it.is_moving, it.needs.is_none() || it.is_pinned));
    daemons.truncate(MAX_REPORTED_DAEMONS);
    let far = nodes
        .round_trips()
        .into_iter()
        .filter(|(_, time)| *time > NEGLIGIBLE_RTT)
        .take(MAX_REPORTED_NODES);
    let distances = far.map(|(node, time)| (node, time.as_millis() as u32)).collect();
    let vitals = lock(&hosts.vitals);
    let is_new = now - vitals.started < WARM_UP;
    let is_slow = vitals.is_slow();
    let avoided = vitals.avoided(now);
    NodeReport { count, daemon_cpu, foreign_cpu, is_new, is_slow, avoided, distances, daemons }
}
