//! Creates a log: sends the manifest to the replicas, and adds the name to the name list.

use std::sync::Arc;

use futures_util::future::join_all;
use net_node::NodeId;
use net_node::wall_clock;
use net_types::lock;
use rand_core::{OsRng, RngCore};
use tokio::task::JoinSet;

use super::{ANSWER_TIME, Logs, PARALLEL_REQUESTS, SEARCH_TIME, USUAL_REPLICAS, ask, name_of};
use crate::manifest::FORMAT;
use crate::names::{Change, Listed, NAMES};
use crate::plan::Presence;
use crate::protocol::{Command, HOLD, HostReplica, JOIN, STORAGE};
use crate::registry::{Home, Registry};
use crate::routing::{CachedRoute, Retry};
use crate::{Log, LogsError, Manifest, Settings, admin};

impl Logs {
    /// Creates a log on nodes in different zones, else on different machines, and with much free space.
    #[net_task::boxed]
    pub async fn create(&self, name: &str, mut settings: Settings) -> Result<Log, LogsError> {
        let name = name_of(name)?;
        settings = admin::settings_for(&name, settings);
        settings.check()?;
        let registry = match self.registry_or_gate().await? {
            Ok(registry) => registry,
            Err(registry_or_gate) => {
                let command = Command::Create { log: name.clone(), settings };
                self.ask_gate::<_, u64>(&registry_or_gate, "command", &command).await?;
                return self.open(&name).await;
            }
        };
        if name == NAMES {
            return Err(LogsError::Name(format!("{NAMES:?} is the list of names")));
        }
        let what = format!("create {name:?}");
        let mut max_wait = Retry::new(SEARCH_TIME);
        let (nodes, home) = loop {
            let mut nodes = self.storage_nodes(&name);
            let home = registry.home();
            let awaited = self.awaited(&nodes);
            let conditions = self.reconciler.conditions();
            nodes.retain(|node| conditions.takes_work(*node));
            let is_enough = nodes.len() >= settings.replicas.max(1);
            let is_ready = is_enough && home.is_some() && awaited.is_empty();
            let is_over = !is_ready && !max_wait.wait().await;
            match home {
                Some(home) if is_enough && (is_over || awaited.is_empty()) => {
                    // Those that did not come are not waited for again.
                    lock(&self.absent).extend(awaited);
                    break (nodes, home);
                }
                _ if !is_over => {}
                _ if is_enough => return Err(registry.no_list(&what).await),
                _ => {
                    let have = nodes.len();
                    let need = settings.replicas;
                    return Err(LogsError::TooFewNodes { have, need });
                }
            }
        };
        if registry.names().get(&name).is_some() {
            self.catch_up(registry, &what).await?;
            if registry.names().get(&name).is_some() {
                return Err(LogsError::Exists { name });
            }
        }
        let usual = self.usual_replicas();
        let best = self.best_of(&name, &nodes, settings.replicas.max(usual) + PARALLEL_REQUESTS);
        let nodes = self.without_dead(best, settings.replicas).await;
        let wanted = if settings.replicas == 0 { USUAL_REPLICAS } else { 0 };
        if settings.replicas == 0 {
            let steady = self.providers(JOIN);
            let stays = |node: &&NodeId| steady.contains(node);
            // Of two replicas, both are needed; a third one helps even if it ends soon.
            settings.replicas = match nodes.iter().filter(stays).count() {
                0 | 2 => nodes.len().min(USUAL_REPLICAS),
                count => self.size_within(count, usual),
            };
            settings.check()?;
        }
        let members = self.best_of(&name, &nodes, settings.replicas);
        let team = self.team.as_deref().map(str::to_owned);
        let manifest =
            Manifest { wanted, team, ..new_manifest(&name, &members, settings, home.id) };
        // The name comes first: without its creator, the members create the log themselves.
        let listed =
            Listed { manifest: Some(Box::new(manifest.clone())), ..Listed::new(&manifest) };
        self.decide(registry, &what, &Change::Created(listed)).await?;
        if !registry.names().has(&manifest.id) {
            return Err(LogsError::Exists { name });
        }
        if let Err(error) = self.send_manifest(&manifest, &members).await {
            self.decide(registry, &what, &Change::Removed { id: manifest.id }).await?;
            if let LogsError::QuotaExceeded(why) = error {
                return Err(LogsError::QuotaExceeded(format!("cannot {what}: {why}")));
            }
            return Err(LogsError::Unreachable(format!(
                "cannot {what}: too few of the nodes that are to store it answer ({error}). Try again in a minute"
            )));
        }
        // From now on, a missing replica is a loss. If this fails, the log's leader tells the list.
        let _ = self.decide(registry, &what, &Change::Moved(Listed::new(&manifest))).await;
        self.note(&manifest.id, CachedRoute { leader: members.first().copied(), members });
        Ok(Log::new(self.clone(), name, manifest.id))
    }

    /// The best of some nodes for a new log, the best first.
    fn best_of(&self, name: &str, nodes: &[NodeId], count: usize) -> Vec<NodeId> {
        let steady = self.providers(JOIN);
        let presence = |node: &NodeId| {
            if steady.contains(node) {
                (*node, Presence::Steady)
            } else {
                (*node, Presence::Passing)
            }
        };
        self.topology(&nodes.iter().map(presence).collect()).complete(name.as_bytes(), &[], count)
    }

    /// The nodes for a new log with so many replicas, the best first. Dead nodes stay in the directory for a
    /// minute. They are left out only if the log could not begin with them.
    async fn without_dead(&self, nodes: Vec<NodeId>, replicas: usize) -> Vec<NodeId> {
        let count = if replicas == 0 { self.usual_replicas() } else { replicas }.min(nodes.len());
        let mut alive = self.alive(&nodes[..count]).await;
        if 2 * alive.len() > count {
            return nodes;
        }
        alive.extend(self.alive(&nodes[count..nodes.len().min(count + PARALLEL_REQUESTS)]).await);
        if alive.len() >= replicas.max(1) { alive } else { nodes }
    }

    /// Those of some nodes that answer. Only nodes without a lively session are asked.
    async fn alive(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let peers = self.node.peers();
        let check = async |node: NodeId| {
            let is_heard =
                peers.iter().any(|(peer, _)| *peer == node) && !self.node.is_silent(node);
            let is_alive = node == self.node.node_id() || is_heard;
            (is_alive || self.list_of_node(node).await.is_ok()).then_some(node)
        };
        join_all(nodes.iter().copied().map(check)).await.into_iter().flatten().collect()
    }

    /// Has a majority of the members hold a new log. The first one, which leads, is told once enough others
    /// have it.
    async fn send_manifest(
        &self,
        manifest: &Manifest,
        members: &[NodeId],
    ) -> Result<(), LogsError> {
        let hold = Arc::new(HostReplica { manifest: manifest.clone(), is_late: false });
        let send_manifest = |member: NodeId| {
            let node = self.node.clone();
            let hold = hold.clone();
            async move {
                let client = node.client(STORAGE).at(member).deadline(ANSWER_TIME);
                let held = node.while_alive(member, ask::<_, ()>(&client, HOLD, &*hold)).await;
                let silent = || LogsError::Unreachable(format!("node {member} does not answer"));
                held.unwrap_or_else(|| Err(silent()))
            }
        };
        let needed = members.len() / 2 + 1;
        let mut held = 0;
        let mut last = None;
        let mut placing = JoinSet::new();
        let (first, others) = members.split_first().ok_or(LogsError::Stopping)?;
        others.iter().for_each(|member| drop(placing.spawn(send_manifest(*member))));
        let mut is_first_told = false;
        // As durable as an event: a majority has it, and tells those that were away.
        while held < needed {
            if !is_first_told && (held + 1 >= needed || placing.is_empty()) {
                is_first_told = true;
                placing.spawn(send_manifest(*first));
            }
            match placing.join_next().await {
                Some(Ok(Ok(()))) => held += 1,
                Some(Ok(Err(error))) => last = Some(error),
                Some(Err(_)) => {}
                None if is_first_told => return Err(last.unwrap_or(LogsError::Stopping)),
                None => {}
            }
        }
        placing.detach_all();
        Ok(())
    }

    /// Begins a list of names on this node. Its id is new also if it stands in for a `lost` list, which may
    /// only be out of reach.
    pub(crate) async fn begin(
        &self,
        registry: &Registry,
        lost: Option<String>,
    ) -> Result<Home, LogsError> {
        let own = self.node.node_id();
        let manifest = new_manifest(NAMES, &[own], Settings::replicas(1), String::new());
        let list = lost.unwrap_or_else(|| manifest.id.clone());
        let manifest = Manifest { wanted: USUAL_REPLICAS, list, ..manifest };
        let home = Home::of(&manifest);
        self.store()
            .ok_or(LogsError::Stopping)?
            .hold(HostReplica { manifest, is_late: false })
            .await?;
        registry.settle(home.clone()).await.map(|()| home)
    }
}

fn new_manifest(name: &str, members: &[NodeId], settings: Settings, list: String) -> Manifest {
    let mut id = [0; 16];
    OsRng.fill_bytes(&mut id);
    Manifest {
        format: FORMAT,
        id: data_encoding::HEXLOWER.encode(&id),
        name: name.to_owned(),
        members: members.iter().map(|node| node.0).collect(),
        created_ms: wall_clock().0,
        settings,
        list,
        ..Manifest::default()
    }
}
