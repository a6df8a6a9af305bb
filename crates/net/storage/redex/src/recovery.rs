//! Manual recovery: creates a name list for a mesh without one, and revives a log that has lost its majority.

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::iter;
use net_node::NodeId;

use crate::logs::PARALLEL_REQUESTS;
use crate::names::{Change, Listed, NAMES};
use crate::protocol::{LIST, LogsResult, Recover};
use crate::registry::{Home, Registry};
use crate::{Log, LogSummary, Logs, LogsError, Storage};

const WRITE: &str = "write the list of logs";

impl Logs {
    /// Begins the list of names of a new mesh. If `is_forced`, begins a new list for the reachable nodes of a
    /// list of which no replica can be reached, and enters their logs. Nodes that return keep the old list.
    /// Returns the logs whose names were taken by older logs; they can be read by their ids.
    #[net_task::boxed]
    pub async fn init(&self, is_forced: bool) -> Result<Vec<LogSummary>, LogsError> {
        if let Some(gate) = &self.gate {
            return self.ask_gate(gate, "init", &is_forced).await;
        }
        let registry = self.own_list()?;
        if is_forced && registry.names().closed.is_some() {
            self.decide(registry, WRITE, &Change::Closed { into: None }).await?;
            return Ok(Vec::new());
        }
        let home = registry.home();
        match &home {
            Some(home) => self.check_lost(home, is_forced).await?,
            None => self.check_unlisted().await?,
        }
        let (logs, silent) = self.gather().await;
        if let Some(silent) = silent.first() {
            return Err(LogsError::Unreachable(format!("the node {silent} does not answer")));
        }
        let mut logs = to_list(logs.into_values());
        if let Some(log) = logs.first().filter(|_| !is_forced) {
            return Err(LogsError::Unreachable(format!(
                "the log {} is in a list whose nodes cannot be reached. If they are lost for good, use --force",
                log.manifest.name
            )));
        }
        let lost = home.map(|home| home.id).or_else(|| Some(logs.first()?.manifest.list.clone()));
        let nodes = self.providers(LIST);
        let home = self.begin(registry, lost).await?;
        self.enter(registry, logs.iter().map(|log| Listed::new(&log.manifest)).collect()).await?;
        if !home.replaces.is_empty() {
            // The health of a node that does not change over says that it follows another list.
            let tell = |node| self.ask_replica::<_, ()>(node, "replace-list", &home);
            iter(nodes).map(tell).buffer_unordered(PARALLEL_REQUESTS).count().await;
        }
        let names = registry.names();
        logs.retain(|log| !names.has(&log.manifest.id));
        Ok(logs.into_iter().map(|log| LogSummary { is_nameless: true, ..log }).collect())
    }

    /// Follows a list that a person has just begun in place of this node's list, if that is out of reach here
    /// too.
    pub(crate) async fn replace_list(&self, new: Home) -> LogsResult<()> {
        let registry = self.own_list()?;
        let Some(home) = registry.home().filter(|home| home.id == new.replaces) else {
            return Ok(());
        };
        self.check_lost(&home, true).await?;
        registry.settle(new).await
    }

    /// Gives logs their names, as far as these are free.
    pub(crate) async fn enter(&self, registry: &Registry, logs: Vec<Listed>) -> LogsResult<()> {
        self.decide(registry, WRITE, &Change::Merged { lists: Vec::new(), logs }).await
    }

    /// Fails unless all other nodes say that they follow no list.
    async fn check_unlisted(&self) -> LogsResult<()> {
        let mut nodes = self.all_providers(LIST);
        nodes.retain(|node| *node != self.node.node_id());
        let answers = join_all(nodes.iter().map(|node| self.list_of_node(*node))).await;
        for (node, answer) in nodes.into_iter().zip(answers) {
            let silent = |_| LogsError::Unreachable(format!("the node {node} does not answer"));
            if answer.map_err(silent)?.is_some() {
                let text = format!("this mesh has a list of logs: the node {node} follows it");
                return Err(LogsError::Settings(text));
            }
        }
        Ok(())
    }

    /// Fails unless a list is lost, and people want another one.
    async fn check_lost(&self, home: &Home, is_forced: bool) -> LogsResult<()> {
        let is_left = match self.find(NAMES, &home.id).await {
            Ok(_) => self.gather().await.0.contains_key(&home.id),
            Err(LogsError::NotFound { .. }) => false,
            Err(error) => return Err(error),
        };
        let text = match (is_left, is_forced) {
            (true, _) => {
                "this mesh has a list of logs. If most of its nodes are lost, use: aspen log recover --all"
            }
            (false, true) => return Ok(()),
            (false, false) => {
                "no node with the list of logs can be reached. Start these nodes, or check the network. Only if they \
                 are lost for good, begin a new list with --force"
            }
        };
        Err(LogsError::Settings(text.to_owned()))
    }

    /// Has a log continue with what one node has, because too few of its replicas are left. Events that only
    /// others have are lost; replicas that come back are kept aside there. Refused while the replicas can elect
    /// a leader. Returns once the log takes events.
    #[net_task::boxed]
    pub async fn recover(&self, name: &str, from: NodeId) -> LogsResult<()> {
        if let Some(gate) = &self.gate {
            let recover = Recover { log: name.to_owned(), from: from.0 };
            return self.ask_gate(gate, "recover", &recover).await;
        }
        // A thaw is an event of a system log, so that log must be able to continue first.
        if !self.name_of(name).as_deref().unwrap_or(name).starts_with("sys/") {
            self.check_freeze("recover", name).await?;
        }
        let status = self.status(name).await?;
        if !status.needs_recovery() {
            let text = format!("the log {name} needs no recovery: enough of its replicas answer");
            return Err(LogsError::Settings(text));
        }
        let manifest = status.log.manifest;
        let list = self.registry.as_ref().filter(|_| manifest.name == NAMES);
        // This node may have read more of the list than the copy has.
        let known = list.map(|list| (list.names().all().cloned().collect::<Vec<_>>(), list.next()));
        self.ask_replica::<_, ()>(from, "continue-alone", &manifest.id).await?;
        self.forget(&manifest.id);
        let end = Log::new(self.clone(), manifest.name, manifest.id.clone()).end().await?;
        let Some((registry, (mut known, read))) = list.zip(known) else { return Ok(()) };
        known.retain(|_| read > end);
        // The name of a log that exists must not become free.
        let found = to_list(self.gather().await.0.into_values());
        let lists = [&manifest.id, &manifest.list];
        let found = found.iter().filter(|log| lists.contains(&&log.manifest.list));
        known.extend(found.map(|log| Listed::new(&log.manifest)));
        self.enter(registry, known).await
    }
}

impl Storage {
    /// Has each replica of this node continue alone whose log has lost its majority with the nodes that were
    /// removed. For the last member of a cluster. Returns the names of the logs, each with its result.
    #[net_task::boxed]
    pub async fn continue_alone(&self) -> Vec<(String, Result<(), LogsError>)> {
        let logs = self.logs();
        let mut results = Vec::new();
        for held in logs.store().map(|store| store.all()).unwrap_or_default() {
            let manifest = held.manifest();
            let is_left = manifest.members().any(|node| node == logs.node.node_id());
            let lacks = |set: &Vec<u64>| {
                let removed = set.iter().filter(|node| logs.has_removed(NodeId(**node))).count();
                !set.is_empty() && 2 * removed >= set.len()
            };
            let next = manifest.change.iter().map(|change| &change.next);
            if is_left && !manifest.has_ended() && next.chain([&manifest.members]).any(lacks) {
                let result = async { held.running()?.continue_alone().await }.await;
                results.push((manifest.name.clone(), result));
            }
        }
        results
    }
}

/// Of the logs that nodes hold, those that belong into a list, the oldest first.
fn to_list(logs: impl Iterator<Item = LogSummary>) -> Vec<LogSummary> {
    let is_used = |log: &LogSummary| log.term > 0 || log.next > 0 || log.leader.is_some();
    let belongs = |log: &LogSummary| log.manifest.name != NAMES && !log.manifest.has_ended();
    let mut logs: Vec<LogSummary> = logs.filter(is_used).filter(belongs).collect();
    logs.sort_by_key(|log| log.manifest.created_ms);
    logs
}
