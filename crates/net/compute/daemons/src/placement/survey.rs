//! Collects the placement reports of the nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::iter;
use net_placement::{Candidate, Location, Standing, Topology};
use net_reconcile::Reconciler;
use net_types::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::report::Needs;
use super::score::{Subject, Survey};
use super::{NodeReport, NodeScore, Offence, ReportRequest};
use crate::group::group_of;
use crate::history::History;
use crate::record::Spec;
use crate::world::World;

/// Time for reports while a daemon waits for a host. Nodes that take longer come last.
const URGENT_TIME: Duration = Duration::from_millis(300);
/// Time for reports otherwise.
pub(super) const REPORT_TIME: Duration = Duration::from_secs(2);
/// Maximum number of nodes that are asked at once.
pub(super) const MAX_ASKED: usize = 64;

/// What placement needs of the mesh.
pub(crate) trait Nodes: World {
    /// The nodes that take any daemons and are not silent.
    fn runners(&self) -> Vec<(u64, Location)>;

    /// Whether the mesh has daemons, as far as that is known without asking.
    fn has_daemons(&self) -> bool;

    /// The nodes that have a program and meet a requirement.
    fn able_nodes(&self, program: &str, requires: &str) -> BTreeSet<u64>;

    /// The nodes that store a log, as far as that is known.
    fn holders(&self, log: &str) -> impl Future<Output = Vec<u64>> + Send;

    /// Asks a node for its [report](super::report()).
    fn report_of(
        &self,
        node: u64,
        request: ReportRequest,
    ) -> impl Future<Output = Option<NodeReport>> + Send;

    /// Whether a node answers a ping.
    fn ping(&self, node: u64) -> impl Future<Output = bool> + Send;

    /// The round trips to other nodes that are known without asking.
    fn round_trips(&self) -> Vec<(u64, Duration)>;

    /// See [`CpuMeter::read`](super::CpuMeter::read).
    fn cpu(&self) -> (u32, Option<f64>);

    /// Adds a node to this node's avoid list.
    fn avoid(&self, node: u64, offence: Offence);

    /// What operators want, and where actions are noted.
    fn reconciler(&self) -> &Reconciler;
}

/// Why a daemon runs where it does.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    /// Node id of its host.
    pub host: Option<u64>,
    /// How it came there.
    pub reason: Option<String>,
    /// Why it stays, or where it moves next and why.
    pub outlook: String,
    /// All nodes that take daemons, the best first.
    pub nodes: Vec<NodeScore>,
}

pub(super) fn topology(nodes: &impl Nodes) -> Topology {
    let conditions = nodes.reconciler().conditions();
    let candidate = |(node, location)| {
        let standing =
            if conditions.takes_work(NodeId(node)) { Standing::Steady } else { Standing::Closed };
        (NodeId(node), Candidate { location, standing, load: None })
    };
    Topology { nodes: nodes.runners().into_iter().map(candidate).collect() }
}

pub(super) async fn survey(
    nodes: &impl Nodes,
    topology: Topology,
    request: &ReportRequest,
    time: Duration,
) -> Survey {
    let ids: Vec<u64> = topology.nodes.keys().map(|node| node.0).collect();
    let asked = iter(ids).map(|node| async move {
        Some((node, timeout(time, nodes.report_of(node, request.clone())).await.ok()??))
    });
    let reports: Vec<_> = asked.buffer_unordered(MAX_ASKED).collect().await;
    Survey::new(topology, reports.into_iter().flatten().collect())
}

/// Surveys the nodes for one daemon.
async fn about<T>(
    nodes: &impl Nodes,
    (name, spec, host): (&str, &Spec, Option<u64>),
    time: Duration,
    decide: impl FnOnce(&Survey, &Subject<'_>) -> T,
) -> T {
    let Needs { program, requires, inputs } = spec.into();
    let request = ReportRequest { group: Some(group_of(name).0.to_owned()), landmarks: Vec::new() };
    let holders = inputs
        .into_iter()
        .map(|log| async move { timeout(time, nodes.holders(&log)).await.unwrap_or_default() });
    let (survey, holders) =
        tokio::join!(survey(nodes, topology(nodes), &request, time), join_all(holders));
    let eligible = &nodes.able_nodes(&program, &requires);
    let holders = holders.iter().map(Vec::as_slice).collect();
    decide(&survey, &Subject { name, host, eligible, holders })
}

/// The nodes that may take a daemon, the best first. It is to leave the node `from`.
pub(crate) async fn candidates(
    nodes: &impl Nodes,
    name: &str,
    spec: &Spec,
    from: Option<u64>,
) -> Vec<u64> {
    let mut found = about(nodes, (name, spec, from), URGENT_TIME, Survey::candidates).await;
    found.retain(|node| Some(*node) != from);
    found
}

/// Tells why a daemon runs where it does.
pub(crate) async fn explain(
    nodes: &impl Nodes,
    name: &str,
    spec: &Spec,
    history: &History,
) -> Placement {
    let decide =
        |survey: &Survey, subject: &Subject<'_>| (survey.scores(subject), survey.judge(subject));
    let (scores, verdict) = about(nodes, (name, spec, history.host), REPORT_TIME, decide).await;
    let moving = spec.next_move.as_ref();
    let outlook = match (moving, &nodes.reconciler().conditions().freeze, verdict) {
        _ if !spec.is_running => "it is stopped".to_owned(),
        (Some(change), ..) => format!("it is moving to {}: {}", NodeId(change.to), change.reason),
        (None, Some(freeze), _) => format!("it stays: {freeze}"),
        (None, None, Ok(next)) => format!("it may move to {}: {}", NodeId(next.to), next.reason),
        (None, None, Err(why)) => format!("it stays: {why}"),
    };
    let reason = history.host.map(|_| match (history.arrival(), history.incarnation) {
        (Some(change), _) => format!("it moved here: {}", change.reason),
        (None, 1) => "this was the best node when it started".to_owned(),
        (None, _) => "it continued here after a stop, a failure or an earlier move".to_owned(),
    });
    Placement { host: history.host, reason, outlook, nodes: scores }
}
