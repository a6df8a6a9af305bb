//! The replica policy of a log: how many replicas it should have, and on which nodes. Also the commands that
//! change the policy.
//!
//! The policy is stored in the log's entry in the name list, so it survives leader changes and restarts. The
//! log's leader applies it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use net_node::{NodeId, wall_clock};
use net_placement::Topology;

use crate::limits::MAX_LOG_REPLICAS;
use crate::logs::{USUAL_REPLICAS, name_of};
use crate::names::{Change, Eviction, Listed, ReplicaPolicy, Retention};
use crate::plan::Presence;
use crate::protocol::{Command, JOIN, LogsResult};
use crate::registry::Registry;
use crate::{Logs, LogsError, Manifest, Settings};

/// Time for which an evicted node gets no replica of the log again. A cordon keeps it free for longer.
const EVICTION_MS: u64 = 3_600_000;

impl Logs {
    /// Replicas of a log whose creator does not say. A majority of them outlives the failures that a cluster
    /// promises to survive.
    pub(crate) fn usual_replicas(&self) -> usize {
        let promised = 2 * self.reconciler.conditions().tolerated_failures + 1;
        promised.clamp(USUAL_REPLICAS, MAX_LOG_REPLICAS - 1)
    }

    /// Whether a cluster promises to survive the loss of a node.
    pub(crate) fn has_promise(&self) -> bool {
        self.reconciler.conditions().tolerated_failures > 0
    }

    /// Replicas of a log on so many nodes. An even number keeps working no longer than the odd one below it.
    /// But each event is on one more disk, which a cluster needs for its promise.
    pub(crate) fn size_within(&self, nodes: usize, wanted: usize) -> usize {
        if nodes >= wanted || self.has_promise() {
            nodes.min(wanted)
        } else {
            nodes.saturating_sub(1) | 1
        }
    }

    fn policy(&self, id: &str) -> Option<ReplicaPolicy> {
        self.registry.as_ref()?.names().by_id(id)?.policy.clone()
    }

    /// Nodes that are to keep a log.
    pub(crate) fn wanted(&self, log: &Manifest) -> usize {
        let wished = self.policy(&log.id).and_then(|policy| policy.replicas);
        wished.unwrap_or_else(|| match log.wanted {
            0 => log.settings.replicas,
            _ => self.usual_replicas(),
        })
    }

    /// The evictions from a log that are in force.
    pub(crate) fn evictions(&self, log: &Manifest) -> Vec<Eviction> {
        let all = self.policy(&log.id).into_iter().flat_map(|policy| policy.evictions);
        all.filter(|eviction| eviction.until_ms > wall_clock().0).collect()
    }

    /// The nodes that people have chosen for a log, while it has so many replicas.
    pub(crate) fn policy_nodes(&self, log: &Manifest) -> Option<Vec<NodeId>> {
        let nodes = self.policy(&log.id)?.nodes;
        (nodes.len() == log.members.len()).then(|| nodes.into_iter().map(NodeId).collect())
    }

    /// The next replicas of a log that this node leads, if a replica policy can be carried out now.
    pub(crate) fn policy_move(
        &self,
        log: &Manifest,
        (nodes, topology): (&BTreeMap<NodeId, Presence>, &Topology),
    ) -> Option<Vec<NodeId>> {
        let is_member = |node: NodeId| log.members.contains(&node.0);
        let is_fit = |node: &NodeId| match nodes.get(node) {
            Some(Presence::Steady) => true,
            Some(Presence::Cordoned) => is_member(*node) && self.is_present(*node),
            _ => false,
        };
        let count = self.policy(&log.id)?.replicas.unwrap_or(usize::MAX);
        if count >= log.members.len() {
            let wished = self.policy_nodes(log)?;
            let is_due = wished.iter().all(is_fit) && !wished.iter().copied().all(is_member);
            return is_due.then_some(wished);
        }
        // The leader has all events, so it stays if it can.
        let mut kept: Vec<NodeId> = [self.node.node_id()].into_iter().filter(is_fit).collect();
        while kept.len() < count {
            let best = topology.next(log.name.as_bytes(), &kept, |it| is_member(it) && is_fit(&it));
            let any = || log.members().find(|node| is_fit(node) && !kept.contains(node));
            kept.push(best.or_else(any)?);
        }
        Some(kept)
    }

    /// Has so many nodes keep a log from now on. Returns at once; [`Logs::status`] shows the change.
    #[net_task::boxed]
    pub async fn set_replicas(&self, name: &str, replicas: usize) -> Result<(), LogsError> {
        let command = Command::SetReplicas { log: name_of(name)?, replicas };
        self.make_policy(name, command, |log, ReplicaPolicy { retention, .. }, nodes| {
            Settings { replicas, ..log.settings.clone() }.check()?;
            let have = log.members().filter(|node| !nodes.contains(node)).count() + nodes.len();
            match replicas {
                0 => Err(LogsError::Settings("a log needs at least 1 replica".to_owned())),
                need if need > have => Err(LogsError::TooFewNodes { have, need }),
                _ => Ok(ReplicaPolicy {
                    replicas: Some(replicas),
                    retention,
                    ..ReplicaPolicy::default()
                }),
            }
        })
        .await
    }

    /// Changes which events a log keeps. Its leader applies that within ten seconds.
    #[net_task::boxed]
    pub async fn set_retention(&self, name: &str, new: Retention) -> Result<(), LogsError> {
        let command = Command::SetRetention { log: name_of(name)?, retention: new };
        self.make_policy(name, command, |log, policy, _| {
            if log.name.starts_with("sys/") || log.name.starts_with(crate::admin::HISTORIES) {
                return Err(LogsError::Denied(format!(
                    "the mesh decides itself what {} keeps",
                    log.name
                )));
            }
            let old = policy.retention.unwrap_or_default();
            let retention = Retention {
                events: new.events.or(old.events),
                bytes: new.bytes.or(old.bytes),
                age_ms: new.age_ms.or(old.age_ms),
                is_work_queue: new.is_work_queue.or(old.is_work_queue),
            };
            Ok(ReplicaPolicy { retention: Some(retention), ..policy })
        })
        .await
    }

    /// Has one replica of a log move to another node, and stay there. Returns at once.
    #[net_task::boxed]
    pub async fn move_replica(
        &self,
        name: &str,
        from: NodeId,
        to: NodeId,
    ) -> Result<(), LogsError> {
        let command = Command::Move { log: name_of(name)?, from: from.0, to: to.0 };
        self.make_policy(name, command, |log, policy, nodes| {
            let refusal = if !log.members.contains(&from.0) {
                format!("node {from} has no replica of {name}")
            } else if log.members.contains(&to.0) {
                format!("node {to} has a replica of {name} already")
            } else if !nodes.contains(&to) {
                format!("node {to} takes no logs: it does not answer, or is out of service")
            } else {
                let moved =
                    log.members.iter().map(|node| if *node == from.0 { to.0 } else { *node });
                return Ok(ReplicaPolicy {
                    nodes: moved.collect(),
                    evictions: Vec::new(),
                    ..policy
                });
            };
            Err(LogsError::Settings(refusal))
        })
        .await
    }

    /// Has a node give up its replica of a log, and get none for an hour. Returns at once. Only a node that
    /// stores logs can ask for it.
    #[net_task::boxed]
    pub async fn evict(&self, name: &str, node: NodeId, is_forced: bool) -> Result<(), LogsError> {
        let registry = self.registry.as_ref().ok_or(LogsError::TooFewNodes { have: 0, need: 1 })?;
        self.store_policy(registry, name, |log, policy, nodes| {
            let mut evictions = self.evictions(log);
            evictions.retain(|known| known.node != node.0);
            evictions.truncate(MAX_LOG_REPLICAS);
            evictions.insert(
                0,
                Eviction { node: node.0, until_ms: wall_clock().0 + EVICTION_MS, is_forced },
            );
            let others = log.members().chain(nodes.iter().copied());
            let others: BTreeSet<_> =
                others.filter(|id| evictions.iter().all(|it| it.node != id.0)).collect();
            let least = if is_forced { log.settings.min_in_sync.max(1) } else { log.members.len() };
            let refusal = if !log.members.contains(&node.0) {
                format!("node {node} has no replica of it")
            } else if others.len() < least {
                format!("it needs {least} replicas, and no other node takes this one")
            } else {
                return Ok(ReplicaPolicy { nodes: Vec::new(), evictions, ..policy });
            };
            Err(LogsError::Settings(refusal))
        })
        .await
    }

    /// Stores the policy that `decide` makes of a log, its last policy, and the nodes that take logs.
    async fn make_policy(
        &self,
        name: &str,
        command: Command,
        decide: impl FnOnce(&Manifest, ReplicaPolicy, &[NodeId]) -> LogsResult<ReplicaPolicy>,
    ) -> LogsResult<()> {
        match self.registry_or_gate().await? {
            Ok(registry) => self.store_policy(registry, name, decide).await,
            Err(registry_or_gate) => {
                self.ask_gate::<_, u64>(&registry_or_gate, "command", &command).await.map(drop)
            }
        }
    }

    async fn store_policy(
        &self,
        registry: &Arc<Registry>,
        name: &str,
        decide: impl FnOnce(&Manifest, ReplicaPolicy, &[NodeId]) -> LogsResult<ReplicaPolicy>,
    ) -> LogsResult<()> {
        let what = format!("change the replicas of {name:?}");
        self.check_freeze("change the replicas of", name).await?;
        self.catch_up(registry, &what).await?;
        let status = self.status(name).await?;
        let log = &status.log.manifest;
        if status.needs_recovery() {
            let text = format!("cannot {what}: most of them do not answer. Start their nodes");
            return Err(LogsError::Unreachable(text));
        }
        let unlisted =
            || LogsError::Settings(format!("cannot {what}: it is not in the list of logs"));
        let listed = registry.names().by_id(&log.id).cloned().ok_or_else(unlisted)?;
        let mut nodes = self.providers(JOIN);
        let conditions = self.reconciler.conditions();
        nodes.retain(|node| conditions.takes_work(*node) && !self.node.is_silent(*node));
        let last = listed.policy.clone().unwrap_or_default();
        let policy =
            Some(ReplicaPolicy { version: last.version + 1, ..decide(log, last, &nodes)? });
        self.decide(registry, &what, &Change::Moved(Listed { policy: policy.clone(), ..listed }))
            .await?;
        if self.policy(&log.id) == policy {
            Ok(())
        } else {
            Err(LogsError::Settings(format!("cannot {what}: another change came first")))
        }
    }
}
