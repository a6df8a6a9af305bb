//! [`Logs`], the client for all logs of the mesh: create, open and remove logs by name.
//!
//! [`net_placement`] chooses the nodes for a new log. The name list maps each name to a log and its replicas;
//! see the module `registry`.
//!
//! Invariants:
//! - A log exists once a majority of its replicas has stored its manifest, and the name list contains it.
//! - A log leaves the list only after its replicas have stopped accepting events.

mod create;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::{ChannelName, Client, MeshNode, NodeId, RpcError, sort_by_rank};
use net_reconcile::{Audit, Reconciler};
use net_types::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::loads::PlacementState;
use crate::names::{Change, NAMES};
use crate::protocol::{
    Command, HOLD, Inspect, JOIN, LOGS, LogsResult, ReplicaReport, Report, STORAGE,
};
use crate::registry::Registry;
use crate::routing::{CachedRoute, Retry, Seen, ToLeader};
use crate::store::{Store, id_bytes};
use crate::{Gate, Log, LogsError, Members, ReadAuthority, Settings, StorageOptions, admin};

/// Time that a log has to take an event, elections included, unless a program says otherwise.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time that one node has to answer.
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Time in which nodes that store logs are to be found.
pub(crate) const SEARCH_TIME: Duration = Duration::from_secs(5);
/// Replicas of a log whose creator does not say.
pub(crate) const USUAL_REPLICAS: usize = 3;
/// Nodes that are asked at once.
pub(crate) const PARALLEL_REQUESTS: usize = 16;
/// Maximum number of appends of one program that are under way at once; others wait for a permit.
const MAX_APPENDING: usize = 1_024;

/// The logs of the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Logs {
    pub(crate) node: MeshNode,
    /// The node that is asked about everything.
    pub(crate) gate: Option<Gate>,
    pub(crate) max_wait: Duration,
    /// The logs that the own node holds, if it does.
    store: Option<Weak<Store>>,
    /// The list of names as the own node follows it, if it stores logs.
    pub(crate) registry: Option<Arc<Registry>>,
    /// The nodes that store logs together, if not all of the mesh do.
    pub(crate) members: Option<Members>,
    /// Tells which nodes get no new logs.
    pub(crate) reconciler: Reconciler,
    /// See [`StorageOptions::authority`].
    pub(crate) authority: Option<ReadAuthority>,
    /// See [`StorageOptions::audit`].
    pub(crate) audit: Audit,
    /// The team that new logs count for.
    team: Option<Arc<str>>,
    /// Nodes of those that were waited for in vain.
    absent: Arc<Mutex<BTreeSet<NodeId>>>,
    /// When the node began to hear of others.
    pub(crate) started: Instant,
    /// Appends that may be under way.
    pub(crate) permits: Arc<Semaphore>,
    pub(crate) known: Arc<Mutex<BTreeMap<String, CachedRoute>>>,
    pub(crate) placing: Arc<Mutex<PlacementState>>,
}

/// The form of a name in which logs are stored.
pub(crate) fn name_of(text: &str) -> Result<String, LogsError> {
    Ok(ChannelName::new(text)?.as_str().to_owned())
}

pub(crate) async fn ask<Q: Serialize, A: DeserializeOwned>(
    client: &Client,
    method: &str,
    request: &Q,
) -> LogsResult<A> {
    let answer: Result<LogsResult<A>, RpcError> = client.call(method, request).await;
    answer?
}

impl Logs {
    /// The logs of the mesh that a node takes part in.
    pub fn new(node: &MeshNode) -> Self {
        Self {
            node: node.clone(),
            gate: None,
            max_wait: DEFAULT_TIMEOUT,
            store: None,
            registry: None,
            members: None,
            reconciler: Reconciler::default(),
            authority: None,
            audit: Audit::default(),
            team: None,
            absent: Arc::default(),
            started: Instant::now(),
            permits: Arc::new(Semaphore::new(MAX_APPENDING)),
            known: Arc::default(),
            placing: Arc::new(Mutex::new(PlacementState::new(Duration::ZERO))),
        }
    }

    /// The logs of the mesh as another node finds them, which this one is connected with.
    pub fn through(node: &MeshNode, gate: impl Into<Gate>) -> Self {
        Self { gate: Some(gate.into()), ..Self::new(node) }
    }

    /// The logs of the mesh, for a node that stores logs itself.
    pub(crate) fn of_storage(
        node: &MeshNode,
        store: &Arc<Store>,
        registry: Registry,
        options: &StorageOptions,
    ) -> Self {
        let store = Some(Arc::downgrade(store));
        let registry = Some(Arc::new(registry));
        let members = options.members.clone();
        let reconciler = options.reconciler.clone();
        let authority = options.authority.clone();
        let audit = options.audit.clone();
        let placing = Arc::new(Mutex::new(PlacementState::new(options.balance_interval)));
        Self { store, registry, members, reconciler, authority, audit, placing, ..Self::new(node) }
    }

    /// The name of the log with an id, if it is in the list.
    pub fn name_of(&self, id: &str) -> Option<String> {
        let id = id.to_ascii_lowercase();
        self.registry.as_ref()?.names().by_id(&id).map(|log| log.name.clone())
    }

    /// Whether some log has this name, as far as the own node knows. Asks no other node.
    pub fn has_name(&self, name: &str) -> bool {
        self.registry.as_ref().is_some_and(|it| it.names().get(name).is_some())
    }

    /// Whether the name of some log begins with a prefix, as far as the own node knows. Asks no other node.
    pub fn has_name_with_prefix(&self, prefix: &str) -> bool {
        let registry = self.registry.as_ref();
        registry.is_some_and(|it| it.names().all().any(|log| log.name.starts_with(prefix)))
    }

    /// Whether a node stores logs together with this one, if it stores some.
    pub fn is_shared_with(&self, node: NodeId) -> bool {
        self.members.as_ref().is_none_or(|members| members().contains(&node))
            && self.registry.as_ref().is_none_or(|it| !lock(&it.others).contains_key(&node))
    }

    /// Whether it is worth asking a node. A call to a machine that is long gone would wait for its deadline.
    pub(crate) fn is_present(&self, node: NodeId) -> bool {
        node == self.node.node_id()
            || self.node.providers(&format!("{STORAGE}.{HOLD}")).contains(&node)
            || self.node.peers().iter().any(|(peer, _)| *peer == node)
    }

    /// The list of names of this node, for commands that a cluster's store does not need.
    pub(crate) fn own_list(&self) -> LogsResult<&Arc<Registry>> {
        let registry = self.registry.as_ref().ok_or(LogsError::TooFewNodes { have: 0, need: 1 })?;
        if registry.has_store() {
            let text = "the store of this cluster has the list of logs";
            return Err(LogsError::Settings(text.to_owned()));
        }
        Ok(registry)
    }

    /// Whether a node does not belong any more to the nodes that store logs together.
    pub(crate) fn has_removed(&self, node: NodeId) -> bool {
        let members = self.members.as_ref().map(|members| members()).unwrap_or_default();
        // A node that was removed itself, or has just started, cannot tell.
        members.contains(&self.node.node_id()) && !members.contains(&node)
    }

    /// Nodes that are to store logs, but have not been heard of since they came. Without them, a new log would
    /// have too few replicas in a new cluster.
    fn awaited(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let Some(members) = self.members.as_ref().filter(|_| nodes.len() < self.usual_replicas())
        else {
            return Vec::new();
        };
        let mut absent = lock(&self.absent);
        absent.retain(|node| !nodes.contains(node));
        members().into_iter().filter(|id| !nodes.contains(id) && !absent.contains(id)).collect()
    }

    /// The nodes that store logs together with this one and know a method.
    pub(crate) fn providers(&self, method: &str) -> Vec<NodeId> {
        let mut nodes = self.all_providers(method);
        if let Some(registry) = &self.registry {
            let others = lock(&registry.others);
            nodes.retain(|node| !others.contains_key(node));
        }
        nodes
    }

    /// The same with the nodes that follow another list of names.
    pub(crate) fn all_providers(&self, method: &str) -> Vec<NodeId> {
        let mut nodes = self.node.providers(&format!("{STORAGE}.{method}")).to_vec();
        if let Some(members) = &self.members {
            let members = members();
            nodes.retain(|node| members.contains(node));
        }
        nodes
    }

    /// The logs that the own node holds.
    pub(crate) fn store(&self) -> Option<Arc<Store>> {
        self.store.as_ref()?.upgrade()
    }

    /// Waits for so long until a log takes an event, elections included, instead of 15 s.
    pub fn with_timeout(self, max_wait: Duration) -> Self {
        Self { max_wait, ..self }
    }

    /// The same logs; new ones count for a team's disk quota. Only a node that stores logs names the
    /// team: for other nodes, the node that they ask finds it.
    #[must_use]
    pub fn for_team(&self, team: Option<&str>) -> Self {
        Self { team: team.map(Arc::from), ..self.clone() }
    }

    /// Asks the node that is asked about everything, which may have to wait itself.
    pub(crate) async fn ask_gate<Q: Serialize, A: DeserializeOwned>(
        &self,
        gate: &Gate,
        method: &str,
        request: &Q,
    ) -> LogsResult<A> {
        let mut is_renewed = false;
        loop {
            let node = gate.node();
            // It waits for others as long as usual, and then says what is wrong.
            let client =
                self.client(node).deadline(self.max_wait.max(DEFAULT_TIMEOUT) + ANSWER_TIME);
            let Some(answer) = gate.while_at(node, ask(&client, method, request)).await else {
                return Err(LogsError::Unreachable(format!("the node {node} was lost. Try again")));
            };
            match answer {
                Err(LogsError::Denied(_)) if !is_renewed && gate.renew().await? => {
                    is_renewed = true;
                }
                answer => return answer,
            }
        }
    }

    /// Asks it for something that can be asked again.
    pub(crate) async fn learn<Q: Serialize, A: DeserializeOwned>(
        &self,
        gate: &Gate,
        method: &str,
        request: &Q,
    ) -> LogsResult<A> {
        let node = gate.node();
        match self.ask_gate(gate, method, request).await {
            Err(LogsError::Unreachable(_)) if gate.node() != node => {
                self.ask_gate(gate, method, request).await
            }
            answer => answer,
        }
    }

    fn client(&self, peer: NodeId) -> Client {
        self.node.client(LOGS).at(peer).deadline(ANSWER_TIME)
    }

    /// Asks a replica, as long as its node gives signs of life.
    pub(crate) async fn ask_replica<Q: Serialize, A: DeserializeOwned>(
        &self,
        peer: NodeId,
        method: &str,
        request: &Q,
    ) -> LogsResult<A> {
        let client = self.client(peer);
        let answer = self.node.while_alive(peer, ask(&client, method, request)).await;
        answer
            .unwrap_or_else(|| Err(LogsError::Unreachable(format!("node {peer} does not answer"))))
    }

    /// A client of a node whose answers are streams.
    pub(crate) fn stream_client(&self, peer: NodeId) -> Client {
        self.node.client(LOGS).at(peer)
    }

    /// Nodes that store logs, in the order of their ranks for a name. The order only says whom to ask first.
    pub(crate) fn storage_nodes(&self, name: &str) -> Vec<NodeId> {
        let mut nodes = self.providers(HOLD);
        if self.store.is_some() && !nodes.contains(&self.node.node_id()) {
            nodes.push(self.node.node_id());
        }
        sort_by_rank(&mut nodes, name.as_bytes());
        // Programs that end soon are not the best choice.
        let steady = self.providers(JOIN);
        nodes.sort_by_key(|node| !steady.contains(node));
        nodes
    }

    /// The list of names if this node follows one itself, or else a node that does.
    pub(crate) async fn registry_or_gate(&self) -> LogsResult<Result<&Arc<Registry>, Gate>> {
        if let Some(gate) = &self.gate {
            return Ok(Err(gate.clone()));
        }
        if let Some(registry) = &self.registry {
            return Ok(Ok(registry));
        }
        let mut max_wait = Retry::new(SEARCH_TIME);
        loop {
            // While two lists are not merged, the list of this machine counts.
            let nodes = self.storage_nodes("");
            let machine = self.node.machine_of(self.node.node_id());
            let is_near =
                |node: &&NodeId| machine.is_some() && self.node.machine_of(**node) == machine;
            if let Some(node) = nodes.iter().find(is_near).or(nodes.first()) {
                return Ok(Err((*node).into()));
            }
            if !max_wait.wait().await {
                return Err(LogsError::TooFewNodes { have: 0, need: 1 });
            }
        }
    }

    /// Has members remove a log; returns how many did.
    async fn remove_from(&self, id: &str, members: &[NodeId]) -> usize {
        let remove = |member: NodeId| async move {
            self.ask_replica::<_, ()>(member, "remove", &id).await.is_ok()
        };
        let members = iter(members.to_vec()).map(remove).buffer_unordered(PARALLEL_REQUESTS);
        members.filter(|is_removed| std::future::ready(*is_removed)).count().await
    }

    /// The id of the log that has a name, or that is named by its id.
    pub(crate) async fn resolve(&self, name: &str) -> LogsResult<String> {
        let registry = match self.registry_or_gate().await? {
            Ok(registry) => registry,
            Err(registry_or_gate) => return self.learn(&registry_or_gate, "find", &name).await,
        };
        if let (NAMES, Some(home), false) = (name, registry.home(), registry.has_store()) {
            return Ok(home.id);
        }
        if registry.names().has(name) {
            return Ok(name.to_owned());
        }
        match self.named(registry, name).await {
            Err(LogsError::NotFound { .. }) if id_bytes(name).is_some() => {
                let wanted = Inspect { log: name.to_owned(), log_id: name.to_owned() };
                Ok(self.search(&wanted).await?.0.manifest.id)
            }
            id => id,
        }
    }

    /// Opens a log that exists. Its id can stand for its name.
    #[net_task::boxed]
    pub async fn open(&self, name: &str) -> Result<Log, LogsError> {
        let name = name_of(name)?;
        let id = self.resolve(&name).await?;
        self.forget(&id);
        Ok(Log::new(self.clone(), name, id))
    }

    /// Opens a log, which is created if there is none.
    #[net_task::boxed]
    pub async fn open_or_create(&self, name: &str, settings: Settings) -> Result<Log, LogsError> {
        let is_known =
            self.registry.as_ref().is_some_and(|registry| registry.names().get(name).is_some());
        if is_known {
            return self.open(name).await;
        }
        match self.create(name, settings).await {
            Err(LogsError::Exists { .. }) => self.open(name).await,
            result => result,
        }
    }

    /// Removes a log with its events. Returns the number of replicas that are away; they remove it when they
    /// return.
    #[net_task::boxed]
    pub async fn remove(&self, name: &str) -> Result<usize, LogsError> {
        let name = name_of(name)?;
        let registry = match self.registry_or_gate().await? {
            Ok(registry) => registry,
            Err(registry_or_gate) => {
                let command = Command::Remove { log: name };
                return Ok(
                    self.ask_gate::<_, u64>(&registry_or_gate, "command", &command).await? as usize
                );
            }
        };
        let id = self.resolve(&name).await?;
        self.check_freeze("remove", &name).await?;
        let what = format!("remove {name:?}");
        let removed = Change::Removed { id: id.clone() };
        let (log, _) = match self.find(&name, &id).await {
            // All of its replicas are lost.
            Err(LogsError::NotFound { .. }) if registry.names().has(&id) => {
                return self.decide(registry, &what, &removed).await.map(|()| 0);
            }
            found => found?,
        };
        admin::check_removal(&log.manifest, &registry.names())?;
        match self.lead(&name, &id, ToLeader::End).await {
            // It takes no events in any case.
            Ok(_) | Err(LogsError::Storage(_) | LogsError::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        if registry.names().has(&id) {
            self.decide(registry, &what, &removed).await?;
        }
        self.forget(&id);
        let groups = crate::consumers::state_log(&id);
        if registry.names().get(&groups).is_some() {
            // A state that stays costs only space: no later log has this id.
            let _ = self.remove(&groups).await;
        }
        let members: Vec<NodeId> = log.manifest.members().collect();
        match self.remove_from(&id, &members).await {
            0 => Err(LogsError::Unreachable(format!("no replica of {name:?} answers"))),
            removed => Ok(members.len() - removed),
        }
    }

    /// Does [`Log::trim`] for a client: system logs and a freeze refuse it.
    #[net_task::boxed]
    pub async fn trim(&self, name: &str, before: u64) -> Result<u64, LogsError> {
        let log = self.open(name).await?;
        self.check_client("trim", log.id())?;
        self.check_freeze("trim", log.name()).await?;
        log.trim(before).await
    }

    /// Names of the logs that the own node leads. Waits until they may be other than in an earlier answer,
    /// whose number is `known`. Returns the number of this answer too.
    pub async fn leading(&self, known: Option<u64>) -> (u64, Vec<String>) {
        match self.store() {
            Some(store) => store.leading(known).await,
            // It leads none, and never will.
            None if known.is_some() => std::future::pending().await,
            None => (0, Vec::new()),
        }
    }

    /// The nodes that keep a log.
    #[net_task::boxed]
    pub async fn holders(&self, name: &str) -> Result<Vec<NodeId>, LogsError> {
        let id = self.resolve(name).await?;
        Ok(self.locate(name, &id).await?.members)
    }

    /// How a log and all its replicas are.
    #[net_task::boxed]
    pub async fn status(&self, name: &str) -> Result<Report, LogsError> {
        let name = name_of(name)?;
        if let Some(gate) = &self.gate {
            return self.learn(gate, "status", &name).await;
        }
        let id = self.resolve(&name).await?;
        let (mut log, _) = self.see(&name, &id).await?;
        let wanted = Inspect { log: name, log_id: id };
        let inspect = |member: NodeId| self.inspect(member, &wanted);
        let answers: Vec<_> =
            iter(log.manifest.members()).map(inspect).buffered(PARALLEL_REQUESTS).collect().await;
        let mut replicas = Vec::new();
        for (member, answer) in log.manifest.clone().members().zip(answers) {
            let fault = match answer {
                Ok(Some((seen, replica))) => {
                    if seen.rank() > log.rank() {
                        log = seen;
                    }
                    replicas.push(replica);
                    continue;
                }
                Ok(None) => "the node has no replica yet".to_owned(),
                Err(error) => error.to_string(),
            };
            replicas.push(ReplicaReport::unread(member, "unreachable".to_owned(), Some(fault)));
        }
        Ok(Report { log, replicas })
    }

    pub(crate) async fn inspect(&self, node: NodeId, wanted: &Inspect) -> LogsResult<Option<Seen>> {
        if !self.is_present(node) {
            return Err(LogsError::Unreachable(format!("node {node} does not answer")));
        }
        self.ask_replica(node, "look", wanted).await
    }

    /// Does what another node was asked for.
    pub(crate) async fn command(&self, command: Command) -> LogsResult<u64> {
        match command {
            Command::Create { log, settings } => self.create(&log, settings).await.map(|_| 0),
            Command::Remove { log } => self.remove(&log).await.map(|left| left as u64),
            Command::Trim { log, before } => self.trim(&log, before).await,
            Command::SetReplicas { log, replicas } => {
                self.set_replicas(&log, replicas).await.map(|()| 0)
            }
            Command::SetRetention { log, retention } => {
                self.set_retention(&log, retention).await.map(|()| 0)
            }
            Command::Move { log, from, to } => {
                self.move_replica(&log, NodeId(from), NodeId(to)).await.map(|()| 0)
            }
        }
    }
}
