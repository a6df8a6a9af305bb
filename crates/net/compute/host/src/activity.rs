//! The activity overview for monitoring: the daemons, logs and recent actions of each node.
//!
//! Exactly one node is responsible for each daemon and each log. So the replies of all nodes together describe
//! the whole mesh. A command asks one node, which asks the others.
//!
//! Invariants:
//! - Nodes do this work only on request.
//! - A reply has a size limit, and says how many rows it omits.
//! - Values are MessagePack with field names. Nodes ignore unknown fields, and use defaults for missing fields.

mod cached;
mod gather;
pub mod limits;
mod usage;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use net_daemons::{Avoided, DaemonHost, DaemonInfo};
use net_disk::{Disk, FsDisk};
use net_health::{Question, Verdict};
use net_node::{CallContext, MeshNode, NodeId, RpcFailure, ServeError, Served, Status};
use net_reconcile::{Action, Conditions, Outcome, Reconciler, Service};
use net_redex::LedLog;
use serde::{Deserialize, Serialize};

use self::gather::Gather;
use self::limits::{MAX_SHOWN_INPUTS, MAX_TEXT_BYTES, OVERVIEW_TIME};
use crate::health::{HEALTH, Monitor, REPORT, VERDICT};

pub use usage::{DaemonUsage, Usage, memory_bytes};

/// The service that nodes ask each other by.
const ACTIVITY: &str = "net.activity";
/// Its method, by which nodes find each other.
const OWN: &str = "own";
/// The service that answers about the whole mesh. Only those ask it that know the node.
pub(crate) const OVERVIEW: &str = "net.overview";
const MESH: &str = "mesh";

/// A daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DaemonRow {
    /// Its name.
    pub name: String,
    /// What its host does for it; see [`DaemonInfo::phase`].
    pub phase: String,
    /// Node id of its host.
    pub host: Option<u64>,
    /// Node id of the node that it moves to.
    pub target: Option<u64>,
    /// What was wrong last.
    pub reason: Option<String>,
    /// The logs that it reads, the first ones if there are many.
    pub inputs: Vec<String>,
    /// Further inputs.
    pub more_inputs: u64,
    /// Whether it is a replica of a group.
    pub is_replica: bool,
    /// The log that it writes.
    pub output: Option<String>,
    /// Events of all inputs that it has passed.
    pub read: u64,
    /// Events that it has put out.
    pub written: u64,
}

/// A log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogRow {
    /// Its name. Two logs may have one, after two meshes have met.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Node ids of the nodes that keep it.
    pub members: Vec<u64>,
    /// How many of them answer.
    pub in_contact: u64,
    /// How many must answer before the log takes events.
    pub needed: u64,
    /// The sequence number of the next event, if the node has it at hand.
    pub next: Option<u64>,
    /// Bytes of the files of one replica.
    pub bytes: u64,
    /// What is wrong with it.
    pub fault: Option<String>,
}

/// Something that a node did.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActionRow {
    /// Its number on this node.
    pub id: u64,
    /// When it began, Unix milliseconds.
    pub at_ms: u64,
    /// What, such as `start daemon`.
    pub what: String,
    /// Of what.
    pub subject: String,
    /// Why.
    pub reason: String,
    /// How often in a row it was tried.
    pub attempts: u64,
    /// `running`, `done`, `failed` or `frozen`.
    pub outcome: String,
    /// Why it failed.
    pub error: Option<String>,
}

/// Why nothing may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Frozen {
    /// The operator's reason.
    pub reason: String,
    /// The operator.
    pub by: String,
    /// When it ends by itself, Unix milliseconds.
    pub until_ms: u64,
}

/// What a node is responsible for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// Daemons whose histories it leads. What has trouble comes first, here and among the logs.
    pub daemons: Vec<DaemonRow>,
    /// Further daemons.
    pub more_daemons: u64,
    /// Logs that it leads.
    pub logs: Vec<LogRow>,
    /// Further logs.
    pub more_logs: u64,
    /// Its last actions, the newest first.
    pub actions: Vec<ActionRow>,
    /// The size of its disk.
    pub disk_bytes: u64,
    /// Free space on its disk.
    pub free_bytes: u64,
    /// `cordoned`, `maintenance` or `leaving`, if an operator wants that.
    pub service: Option<String>,
    /// When maintenance ends, Unix milliseconds.
    pub service_until_ms: Option<u64>,
    /// Present while nothing may change.
    pub frozen: Option<Frozen>,
    /// The resources that the node and its daemons use.
    pub usage: Usage,
    /// Its avoid list.
    pub avoided: Vec<Avoided>,
}

/// A node, as another one knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeRow {
    /// Its node id.
    pub node: u64,
    /// The name of its machine.
    pub machine: Option<String>,
    /// Microseconds to it and back, if it was reached.
    pub round_trip_us: Option<u64>,
    /// Its subnet, such as `1.2`, while the mesh knows the node.
    pub subnet: Option<String>,
    /// The neighbours that it keeps, each with the round trip in microseconds that it has announced last.
    pub neighbours: Vec<(u64, u64)>,
    /// The newest answer, if there is one.
    pub activity: Option<Activity>,
    /// Milliseconds since that answer.
    pub age_ms: u64,
    /// Why there is no newer one.
    pub fault: Option<String>,
    /// Whether its version is too old for an answer.
    pub is_outdated: bool,
}

/// The mesh, as one node has gathered it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    /// The node that gathered it.
    pub asked: u64,
    /// Nodes that store or run something, by id.
    pub nodes: Vec<NodeRow>,
    /// Further such nodes.
    pub more_nodes: u64,
    /// What is wrong.
    pub verdict: Verdict,
}

/// Asks a node about the whole mesh.
#[net_task::boxed]
pub async fn overview(mesh: &MeshNode, node: NodeId) -> Result<Overview, net_node::RpcError> {
    mesh.client(OVERVIEW).at(node).deadline(OVERVIEW_TIME).call(MESH, &()).await
}

/// Asks a node about itself.
#[net_task::boxed]
pub async fn of_node(mesh: &MeshNode, node: NodeId) -> Result<Activity, net_node::RpcError> {
    mesh.client(ACTIVITY).at(node).deadline(OVERVIEW_TIME).call(OWN, &()).await
}

/// The parts of a node that are looked at. They may stop before this is dropped.
pub(crate) struct Parts {
    pub(crate) led: Box<dyn Fn() -> Vec<LedLog> + Send + Sync>,
    pub(crate) daemons: Arc<Mutex<Weak<DaemonHost>>>,
    pub(crate) reconciler: Reconciler,
    pub(crate) folder: PathBuf,
}

/// Answers until the handles are dropped.
pub(crate) fn serve(
    mesh: &MeshNode,
    (parts, monitor): (Parts, &Monitor),
    may_watch: impl Fn(NodeId) -> bool + Send + Sync + 'static,
) -> Result<[Served; 3], ServeError> {
    let gather = Arc::new(Gather::new(mesh, parts));
    let may_watch = Arc::new(may_watch);
    let check = move |caller: NodeId| {
        if may_watch(caller) {
            Ok(())
        } else {
            let detail = "this node does not show you the mesh; ask an operator for access";
            Err(RpcFailure::new(Status::CAPABILITY_DENIED, "capability_denied", detail))
        }
    };
    let asked = gather.clone();
    let may_ask = check.clone();
    let own = mesh.service(ACTIVITY).unary(OWN, move |context: CallContext, (): ()| {
        let asked = asked.clone();
        let checked = may_ask(context.peer);
        async move {
            checked?;
            asked.own().await.ok_or_else(|| RpcFailure::internal("the node is too busy to tell"))
        }
    });
    let asked = monitor.clone();
    let may_ask = check.clone();
    let health = mesh.service(HEALTH).unary(REPORT, move |context: CallContext, (): ()| {
        let asked = asked.clone();
        let checked = may_ask(context.peer);
        async move {
            checked?;
            asked.report().await.ok_or_else(|| RpcFailure::internal("the node is stopping"))
        }
    });
    let asked = monitor.clone();
    let may_ask = check.clone();
    let all = mesh.service(OVERVIEW).unary(MESH, move |context: CallContext, (): ()| {
        let gather = gather.clone();
        let asked = asked.clone();
        let checked = may_ask(context.peer);
        async move {
            checked?;
            let question = Question::default();
            let (overview, verdict) = tokio::join!(gather.overview(), asked.verdict(&question));
            Ok(Overview { verdict, ..overview })
        }
    });
    let asked = monitor.clone();
    let all = all.unary(VERDICT, move |context: CallContext, question: Question| {
        let asked = asked.clone();
        let checked = check(context.peer);
        async move {
            checked?;
            Ok(asked.verdict(&question).await)
        }
    });
    Ok([own.start()?, health.start()?, all.unlisted().start()?])
}

fn short(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}

impl From<&DaemonInfo> for DaemonRow {
    fn from(daemon: &DaemonInfo) -> Self {
        let reason = daemon.reason.as_ref().or(daemon.target_reason.as_ref());
        Self {
            name: short(&daemon.name),
            phase: short(&daemon.phase),
            host: daemon.host,
            target: daemon.target,
            reason: reason.map(|reason| short(reason)),
            inputs: daemon
                .settings
                .inputs
                .iter()
                .take(MAX_SHOWN_INPUTS)
                .map(|log| short(log))
                .collect(),
            is_replica: daemon.settings.replicas > 1,
            more_inputs: daemon.settings.inputs.len().saturating_sub(MAX_SHOWN_INPUTS) as u64,
            output: daemon.settings.output.as_deref().map(short),
            read: daemon.read.iter().fold(0, |sum, next| sum.saturating_add(*next)),
            written: daemon.output_at,
        }
    }
}

impl DaemonRow {
    /// Whether it does what its users want.
    pub fn is_healthy(&self) -> bool {
        // A daemon that its host has stopped has a reason.
        self.phase == "running" || (self.phase == "stopped" && self.reason.is_none())
    }
}

impl From<&LedLog> for LogRow {
    fn from(log: &LedLog) -> Self {
        Self {
            name: short(&log.manifest.name),
            id: log.manifest.id.clone(),
            members: log.manifest.members().map(|member| member.0).collect(),
            in_contact: log.in_contact as u64,
            needed: log.needed as u64,
            next: log.next,
            bytes: log.bytes,
            fault: log.fault.as_deref().map(short),
        }
    }
}

impl LogRow {
    /// Whether all replicas answer, and nothing is wrong.
    pub fn is_healthy(&self) -> bool {
        self.fault.is_none() && self.in_contact >= self.members.len() as u64
    }
}

impl From<&Action> for ActionRow {
    fn from(action: &Action) -> Self {
        let (outcome, error) = match &action.outcome {
            Outcome::Running => ("running", None),
            Outcome::Done => ("done", None),
            Outcome::Failed(error) => ("failed", Some(short(error))),
            Outcome::Frozen => ("frozen", None),
        };
        Self {
            id: action.id,
            at_ms: action.at_ms,
            what: short(&action.what),
            subject: short(&action.subject),
            reason: short(&action.reason),
            attempts: action.attempts,
            outcome: outcome.to_owned(),
            error,
        }
    }
}

impl Activity {
    /// Leaves out all but so many daemons, logs and actions.
    fn cut(&mut self, rows: usize, actions: usize) {
        self.more_daemons += self.daemons.len().saturating_sub(rows) as u64;
        self.more_logs += self.logs.len().saturating_sub(rows) as u64;
        self.daemons.truncate(rows);
        self.logs.truncate(rows);
        self.usage.daemons.truncate(rows);
        self.avoided.truncate(actions);
        self.actions.truncate(actions);
    }

    /// Notes what operators want of a node.
    fn note(&mut self, own: NodeId, conditions: &Conditions) {
        (self.service, self.service_until_ms) = match conditions.nodes.get(&own) {
            None => (None, None),
            Some(Service::Leaving) => (Some("leaving".to_owned()), None),
            Some(Service::Cordoned) => (Some("cordoned".to_owned()), None),
            Some(Service::Maintenance { until }) => (Some("maintenance".to_owned()), Some(until.0)),
        };
        self.frozen = conditions.freeze.as_ref().map(|freeze| Frozen {
            reason: short(&freeze.reason),
            by: short(&freeze.by),
            until_ms: freeze.until.0,
        });
    }
}

impl Parts {
    /// What the node is responsible for, without its daemons. Takes a few microseconds for each log.
    fn inspect(&self, own: NodeId) -> Activity {
        let mut logs: Vec<LogRow> = (self.led)().iter().map(LogRow::from).collect();
        logs.sort_by(|a, b| (a.is_healthy(), &a.name).cmp(&(b.is_healthy(), &b.name)));
        let actions = self.reconciler.actions();
        let disk = FsDisk::existing(&self.folder).and_then(|disk| disk.usage()).ok();
        let host = net_types::lock(&self.daemons).upgrade();
        let mut activity = Activity {
            usage: Usage::measure(host.as_deref()),
            avoided: host.map(|host| host.avoided()).unwrap_or_default(),
            logs,
            actions: actions.iter().rev().map(ActionRow::from).collect(),
            disk_bytes: disk.map_or(0, |disk| disk.total_bytes),
            free_bytes: disk.map_or(0, |disk| disk.available_bytes),
            ..Activity::default()
        };
        activity.note(own, &self.reconciler.conditions());
        activity
    }
}

#[cfg(test)]
mod tests {
    use net_reconcile::Freeze;
    use net_types::UnixMillis;
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_of_other_versions_understand_each_other() {
        let older = json!({ "daemons": [{ "name": "resize" }] });
        let read: Activity = serde_json::from_value(older).unwrap();
        assert_eq!((&*read.daemons[0].name, read.logs), ("resize", vec![]));
        let newer = json!({ "heat": 7, "logs": [{ "name": "clicks", "colour": "red" }] });
        let read: Activity = serde_json::from_value(newer).unwrap();
        assert_eq!(read.logs[0].name, "clicks");
    }

    #[test]
    fn what_operators_want_of_a_node_is_told() {
        let own = NodeId(7);
        let until = UnixMillis(9);
        let freeze = Freeze { reason: "bad deploy".into(), by: "ann".into(), until };
        let nodes = [(own, Service::Maintenance { until }), (NodeId(8), Service::Cordoned)].into();
        let conditions = Conditions { freeze: Some(freeze), nodes, ..Conditions::default() };
        let mut activity = Activity::default();
        activity.note(own, &conditions);
        assert_eq!(activity.service.as_deref(), Some("maintenance"));
        assert_eq!((activity.service_until_ms, activity.frozen.unwrap().until_ms), (Some(9), 9));
    }
}
