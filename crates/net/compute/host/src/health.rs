//! The health verdict for the whole mesh. Any node can compute it: the node collects the faults of the other
//! nodes, and lists all [`Dataset`]s. Commands, web pages and metrics only display the verdict.
//!
//! Invariants:
//! - Nodes do this work only on request.
//! - An unresponsive node is a fault, and so is a dataset that cannot be listed.

mod daemons;
mod faults;
pub mod limits;
mod lost;
mod metrics;
mod surveys;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::iter;
use net_health::limits::MAX_NODE_FAULTS;
use net_health::{
    Dataset, Fault, Handover, LastBackup, Names, NodeHealth, Question, Status, Verdict,
};
use net_node::{MeshNode, NodeId, RpcError};
use net_reconcile::Reconciler;
use net_types::lock;
use serde::{Deserialize, Serialize};

pub(crate) use self::faults::Parts;
use self::limits::{REPORT_TIME, VERDICT_TIME};
pub use self::lost::{Cursor, LostPage, LostUnit};
use self::surveys::Surveys;
use crate::activity::limits::{MAX_ASKED_NODES, MAX_SHOWN_NODES};

/// The service by which nodes ask each other for their faults, and its method.
pub(crate) const HEALTH: &str = "net.health";
pub(crate) const REPORT: &str = "report";
/// The method of the overview that gives a verdict.
pub(crate) const VERDICT: &str = "verdict";

/// Tells the present faults of a part of this node. It must not wait for other nodes.
pub type Faults = Arc<dyn Fn() -> Vec<Fault> + Send + Sync>;

/// Tells the last backup, and the faults of the whole cluster. It reads only this node's copy of the store.
pub type Safety = Arc<dyn Fn() -> BoxFuture<'static, (LastBackup, Vec<Fault>)> + Send + Sync>;

/// What a program adds to the verdict.
#[derive(Clone, Default)]
pub struct HealthOptions {
    /// All nodes with their names, if they are the members of a cluster. By default, the nodes that the mesh
    /// lists.
    pub members: Option<Arc<dyn Fn() -> Names + Send + Sync>>,
    /// The members that vote.
    pub voters: Option<Arc<dyn Fn() -> BTreeSet<NodeId> + Send + Sync>>,
    /// How well a cluster is prepared for a loss.
    pub safety: Option<Safety>,
    /// The faults of further parts.
    pub faults: Vec<Faults>,
    /// Data beside logs and blobs.
    pub datasets: Vec<Arc<dyn Dataset>>,
    /// The names that keep the blobs which these datasets list.
    pub lists_blobs: Option<net_blobs::Reserved>,
    /// Whether the node only holds data, so that it cannot stand in for a node whose systems are down.
    pub serves_no_clients: bool,
}

/// What a node says about itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    faults: Vec<Fault>,
    handover: Option<Handover>,
    serves_no_clients: bool,
}

/// Gives verdicts. Cheap to clone.
#[derive(Clone)]
pub struct Monitor(Arc<Inner>);

struct Inner {
    mesh: MeshNode,
    reconciler: Reconciler,
    parts: Parts,
    options: HealthOptions,
    datasets: Vec<Arc<dyn Dataset>>,
    surveys: Surveys,
    /// The machines of nodes that the mesh has listed. It forgets a node when its name matters most.
    machines: Mutex<BTreeMap<NodeId, String>>,
    scrapes: Mutex<metrics::Scrapes>,
}

/// Asks a node for a verdict.
#[net_task::boxed]
pub async fn verdict(
    mesh: &MeshNode,
    node: NodeId,
    question: &Question,
) -> Result<Verdict, RpcError> {
    let client = mesh.client(crate::activity::OVERVIEW).at(node);
    client.deadline(VERDICT_TIME).call(VERDICT, question).await
}

impl Monitor {
    pub(crate) fn new(
        mesh: &MeshNode,
        reconciler: &Reconciler,
        parts: Parts,
        options: HealthOptions,
    ) -> Self {
        let blobs = options.lists_blobs.clone().map(|names| parts.blobs.skipping(names));
        let blobs = blobs.unwrap_or_else(|| parts.blobs.clone());
        let daemons = daemons::Daemons { host: parts.daemons.clone(), blobs: parts.blobs.clone() };
        let own: [Arc<dyn Dataset>; 3] =
            [Arc::new(parts.logs.clone()), Arc::new(blobs), Arc::new(daemons)];
        Self(Arc::new(Inner {
            mesh: mesh.clone(),
            reconciler: reconciler.clone(),
            datasets: options.datasets.iter().cloned().chain(own).collect(),
            parts,
            options,
            surveys: Surveys::default(),
            machines: Mutex::default(),
            scrapes: Mutex::default(),
        }))
    }

    /// All data of the mesh.
    pub fn datasets(&self) -> &[Arc<dyn Dataset>] {
        &self.0.datasets
    }

    /// What this node says about itself. Takes a few microseconds for each log.
    pub(crate) async fn report(&self) -> Option<Report> {
        let Self(inner) = self.clone();
        let report = move || {
            let mut faults = inner.parts.faults();
            faults.extend(inner.options.faults.iter().flat_map(|faults| faults()));
            faults.sort_by_key(|fault| std::cmp::Reverse(fault.status));
            if let Some(more) = faults.len().checked_sub(MAX_NODE_FAULTS).filter(|more| *more > 0) {
                faults.truncate(MAX_NODE_FAULTS - 1);
                faults.push(Fault::new(
                    Status::Degraded,
                    "node",
                    format!("{} more faults", more + 1),
                ));
            }
            let is_leaving = inner.reconciler.conditions().is_leaving(inner.mesh.node_id());
            let handover = is_leaving.then(|| inner.parts.handover());
            Report { faults, handover, serves_no_clients: inner.options.serves_no_clients }
        };
        net_task::spawn_blocking(report).await.ok()
    }

    async fn ask(&self, node: NodeId) -> Option<Report> {
        let mesh = &self.0.mesh;
        if node == mesh.node_id() {
            return tokio::time::timeout(REPORT_TIME, self.report()).await.ok()?;
        }
        let client = mesh.client(HEALTH).at(node).deadline(REPORT_TIME);
        mesh.while_alive(node, client.call(REPORT, &())).await?.ok()
    }

    /// How far a node is with its handover. `None` if it does not answer.
    #[net_task::boxed]
    pub async fn handover(&self, node: NodeId) -> Option<Option<Handover>> {
        Some(self.ask(node).await?.handover)
    }

    /// What all nodes that are being removed have yet to hand over.
    #[net_task::boxed]
    pub async fn handovers(&self) -> Handover {
        let conditions = self.0.reconciler.conditions();
        let mut sum = Handover::default();
        for node in conditions.nodes.keys().filter(|node| conditions.is_leaving(**node)) {
            sum = sum.and(self.handover(*node).await.flatten().unwrap_or_default());
        }
        sum
    }

    /// The nodes to ask, and the names of nodes.
    fn nodes(&self) -> (BTreeSet<NodeId>, Names) {
        let Inner { mesh, options, machines, .. } = &*self.0;
        let (mut nodes, names): (BTreeSet<NodeId>, _) = match &options.members {
            Some(members) => {
                let names = members();
                (names.0.keys().copied().collect(), names)
            }
            None => {
                let now = mesh.machines();
                let mut known = lock(machines);
                let mut names = Names::of_machines(&now);
                if known.len() > MAX_SHOWN_NODES {
                    known.clear();
                }
                known.extend(now);
                // A machine may have a new node by now.
                for (node, name) in Names::of_machines(&known).0 {
                    names.0.entry(node).or_insert(name);
                }
                (mesh.providers(&format!("{HEALTH}.{REPORT}")).iter().copied().collect(), names)
            }
        };
        nodes.insert(mesh.node_id());
        (nodes, names)
    }

    /// Answers a question within a few seconds. If nodes are to stop, leaving nodes and nodes in maintenance
    /// count as stopped too.
    #[net_task::boxed]
    pub async fn verdict(&self, question: &Question) -> Verdict {
        let (nodes, names) = self.nodes();
        let mut question = question.clone();
        let conditions = self.0.reconciler.conditions();
        question.without.truncate(MAX_SHOWN_NODES);
        if !question.without.is_empty() && !question.is_for_good {
            let resting = conditions.nodes.keys().filter(|node| conditions.is_stopping(**node));
            question.without.extend(resting.map(|node| node.0));
        }
        question.without.sort_unstable();
        question.without.dedup();
        let asked = iter(nodes).map(|node| async move { (node.0, self.ask(node).await) });
        let mut reports: BTreeMap<u64, Option<Report>> =
            asked.buffer_unordered(MAX_ASKED_NODES).collect().await;
        let found = self.0.surveys.get(&self.0.datasets, &question, &reports).await;
        // The mesh has forgotten these nodes, or they are too old for a report.
        for node in found.iter().flat_map(|(survey, _)| &survey.absent) {
            reports.entry(*node).or_default();
        }
        let mut faults = if question.without.is_empty() {
            of_nodes(&reports)
        } else {
            let mut faults = stopped_systems(&reports, &question.without);
            faults.extend(failed_restarts(&reports, &question));
            faults
        };
        faults.extend(found.iter().flat_map(|(survey, _)| survey.faults()));
        let counting = "cannot tell yet whether all data has its copies: they are being counted";
        if found.is_none() {
            faults.extend(self.0.surveys.found_so_far(&question));
            faults.push(Fault::new(Status::Unknown, "data", counting));
        }
        let (last_backup, risks) = match &self.0.options.safety {
            Some(safety) => tokio::time::timeout(REPORT_TIME, safety()).await.unwrap_or_default(),
            None => Default::default(),
        };
        faults.extend(risks.into_iter().filter(|_| question.without.is_empty()));
        faults.iter_mut().for_each(|fault| self.name_program(fault));
        let voters = self.0.options.voters.as_ref().map(|voters| voters()).unwrap_or_default();
        let node = |(node, report): (u64, Option<Report>)| NodeHealth {
            node,
            name: names.of(NodeId(node)),
            is_up: report.is_some(),
            is_voter: voters.contains(&NodeId(node)),
            is_in_maintenance: conditions.is_in_maintenance(NodeId(node)),
            handover: report.and_then(|report| report.handover),
        };
        let verdict = Verdict::new(reports.into_iter().map(node).collect(), faults, &names);
        let age_ms = found.as_ref().map_or(0, |(_, age)| age.as_millis() as u64);
        Verdict { is_counting: found.is_none(), age_ms, last_backup, ..verdict }
    }

    /// Makes the advice of a fault a whole command line. A mesh has no commands about members.
    fn name_program(&self, fault: &mut Fault) {
        if fault.command.starts_with("cluster ") && self.0.options.members.is_none() {
            fault.command.clear();
        }
        if !fault.command.is_empty() {
            fault.command = format!("aspen {}", fault.command);
        }
    }
}

/// The faults that nodes report, and one for each node that is silent.
fn of_nodes(reports: &BTreeMap<u64, Option<Report>>) -> Vec<Fault> {
    let silent = reports.iter().filter(|(_, report)| report.is_none());
    let mut faults: Vec<Fault> = silent.map(|(node, _)| Fault::offline(*node)).collect();
    let all = || reports.iter().filter_map(|(node, report)| Some((*node, report.as_ref()?)));
    for (node, report) in all() {
        for fault in &report.faults {
            // Clients of a system that is down on one node use another.
            let is_served = all().any(|(_, other)| !other.is_down(&fault.system));
            let status = if is_served { Status::Degraded } else { fault.status };
            // A fault of a named thing belongs to no node.
            let nodes = if fault.names.is_empty() { vec![node] } else { Vec::new() };
            faults.push(Fault { status, nodes, ..fault.clone() });
        }
        if let Some(Handover { left, problem, .. }) = &report.handover {
            let problem = problem.as_ref().map(|it| format!(", and {it}")).unwrap_or_default();
            let text =
                format!("is being removed; logs, files and daemons to hand over: {left}{problem}");
            faults.push(Fault { nodes: vec![node], ..Fault::new(Status::Degraded, "node", text) });
        }
    }
    faults
}

impl Report {
    fn is_down(&self, system: &str) -> bool {
        self.serves_no_clients
            || self
                .faults
                .iter()
                .any(|fault| fault.system == system && fault.status == Status::Unhealthy)
    }
}

/// The system of a fault that will keep its node from starting again.
pub const RESTART: &str = "restart";

/// The faults of nodes that are to stop for a while, and could not return.
fn failed_restarts(reports: &BTreeMap<u64, Option<Report>>, question: &Question) -> Vec<Fault> {
    let stopping = question.without.iter().filter(|_| !question.is_for_good);
    let of_node = |node: &u64| {
        let faults = reports.get(node).into_iter().flatten().flat_map(|report| &report.faults);
        let nodes = vec![*node];
        let faults = faults.filter(|fault| fault.system == RESTART);
        faults.map(move |fault| Fault {
            status: Status::Unhealthy,
            nodes: nodes.clone(),
            ..fault.clone()
        })
    };
    stopping.flat_map(of_node).collect()
}

/// The systems that work only on the nodes that are to go.
fn stopped_systems(reports: &BTreeMap<u64, Option<Report>>, gone: &[u64]) -> Vec<Fault> {
    let all = || reports.iter().filter_map(|(node, report)| Some((node, report.as_ref()?)));
    let faults = || all().flat_map(|(_, report)| &report.faults);
    let systems: BTreeSet<&str> = faults().map(|fault| &*fault.system).collect();
    let would_stop = |system: &&str| {
        let mut serving = all().filter(|(_, report)| !report.is_down(system)).peekable();
        serving.peek().is_some()
            && serving.all(|(node, _)| gone.contains(node))
            && all().any(|(node, _)| !gone.contains(node))
    };
    let fault = |system| {
        let text = format!("no other node serves {system} now");
        Fault { blocks_handover: true, ..Fault::new(Status::Unhealthy, system, text) }
    };
    systems.into_iter().filter(would_stop).map(fault).collect()
}
