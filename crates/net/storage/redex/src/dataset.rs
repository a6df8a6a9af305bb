//! Lists the mesh's logs as a dataset, for health checks and for the removal of nodes.
//!
//! Invariant: the name list decides which logs exist, so a log that has lost all replicas is still reported.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_health::{Dataset, Handover, Holder, Listing, Page, Unit};
use net_node::NodeId;

use crate::logs::PARALLEL_REQUESTS;
use crate::names::{Listed, NAMES};
use crate::protocol::{JOIN, LogsResult};
use crate::routing::Seen;
use crate::{Logs, LogsError, Manifest};

/// The fault of a replica whose log has no leader.
pub const NO_LEADER: &str = "no replica leads it: too few of its nodes can be reached";
/// What follows the id of a node in the fault that it is gone.
pub(crate) const IS_GONE: &str = " is gone for ";
/// Time in which a majority confirms the list of names.
const CONFIRM_TIME: std::time::Duration = std::time::Duration::from_secs(2);
/// Pauses before further looks at a log that could have a leader and has none.
const ELECTION_PAUSES_MS: [u64; 3] = [200, 600, 1_200];
/// Time in which a new log gets its replicas.
const CREATION_MS: u64 = 15_000;

/// The node that a fault of logs reports as gone.
pub fn gone_node(fault: &str) -> Option<NodeId> {
    let (id, _) = fault.strip_prefix("the node ")?.split_once(IS_GONE)?;
    u64::from_str_radix(id, 16).ok().map(NodeId)
}

impl Dataset for Logs {
    fn name(&self) -> &'static str {
        "logs"
    }

    /// One page has all logs, as each node has all names in its memory anyway.
    fn list(&self, _: Option<Vec<u8>>) -> Listing<'_> {
        Box::pin(async move { self.settled().await.map_err(|error| error.to_string()) })
    }
}

impl Logs {
    /// A log that changes its leader has none for a moment. It counts as stopped only if no look finds one.
    async fn settled(&self) -> LogsResult<Page> {
        let mut page = self.units().await?;
        for pause_ms in ELECTION_PAUSES_MS {
            let can_elect = |log: &Unit| log.is_leaderless && log.holders.len() >= log.quorum;
            if !page.units.iter().any(can_elect) {
                break;
            }
            let led = page.units.into_iter().filter(|log| !log.is_leaderless);
            let led: BTreeSet<String> = led.map(|log| log.name).collect();
            tokio::time::sleep(std::time::Duration::from_millis(pause_ms)).await;
            page = self.units().await?;
            page.units.iter_mut().for_each(|log| log.is_leaderless &= !led.contains(&log.name));
        }
        Ok(page)
    }

    async fn units(&self) -> LogsResult<Page> {
        let registry = self.registry.as_ref().ok_or(LogsError::TooFewNodes { have: 0, need: 1 })?;
        let confirmed =
            tokio::time::timeout(CONFIRM_TIME, self.catch_up(registry, "list the logs"));
        // Logs that are created from now on may have no replicas yet when their nodes are asked.
        let mut listed: Vec<Listed> = registry.names().all().cloned().collect();
        let (confirmed, (mut seen, silent)) = tokio::join!(confirmed, self.replicas(&listed));
        listed.retain(|log| registry.names().has(&log.id));
        let conditions = self.reconciler.conditions();
        let mut takers = self.members.as_ref().map_or_else(|| self.providers(JOIN), |all| all());
        // A cordon does not lower what a cluster promises.
        takers.retain(|node| conditions.takes_work(*node) || self.has_promise());
        let mut units = Vec::new();
        for Listed { name, id, members, manifest, .. } in listed {
            let age_ms = |log: Box<Manifest>| net_node::wall_clock().0.abs_diff(log.created_ms);
            let is_new = manifest.is_some_and(|log| age_ms(log) < CREATION_MS);
            let replicas = seen.remove(&id).unwrap_or_default();
            let known = Manifest { name, id, members, ..Manifest::default() };
            units.extend(self.unit(known, &replicas, &takers).filter(|_| !is_new));
        }
        let list = registry.home().and_then(|home| seen.remove(&home.id));
        let is_list_led = list.as_ref().is_none_or(|list| list.iter().any(is_leader));
        let known = Manifest { name: NAMES.to_owned(), ..Manifest::default() };
        units.extend(list.and_then(|replicas| self.unit(known, &replicas, &takers)));
        match confirmed {
            Ok(Ok(())) => {}
            // The list itself is then among the logs that have stopped.
            _ if !is_list_led => {}
            Ok(Err(error)) => return Err(error),
            Err(_) => {
                return Err(LogsError::Unreachable("no majority confirms their list".to_owned()));
            }
        }
        Ok(Page { units, silent, ..Page::default() })
    }

    /// The replicas on all nodes by the ids of their logs, and the nodes that do not answer.
    async fn replicas(&self, listed: &[Listed]) -> (BTreeMap<String, Vec<Seen>>, Vec<u64>) {
        let mut nodes: BTreeSet<NodeId> = self.storage_nodes("").into_iter().collect();
        nodes.extend(listed.iter().flat_map(|log| &log.members).copied().map(NodeId));
        nodes.extend(self.members.iter().flat_map(|members| members()));
        nodes.retain(|node| !self.has_removed(*node));
        let ask = |node: NodeId| async move {
            (node, if self.is_present(node) { self.replicas_of(node).await.ok() } else { None })
        };
        let answers: Vec<_> =
            iter(nodes).map(ask).buffer_unordered(PARALLEL_REQUESTS).collect().await;
        let mut seen = BTreeMap::<String, Vec<Seen>>::new();
        let mut silent = Vec::new();
        for (node, replicas) in answers {
            silent.extend(replicas.is_none().then_some(node.0));
            for replica in replicas.into_iter().flatten() {
                seen.entry(replica.0.manifest.id.clone()).or_default().push(replica);
            }
        }
        (seen, silent)
    }

    /// `None` for a log that is being removed. `takers` are the nodes that may get replicas.
    fn unit(&self, listed: Manifest, replicas: &[Seen], takers: &[NodeId]) -> Option<Unit> {
        let newest = replicas.iter().map(|(log, _)| log).max_by_key(|log| log.rank());
        let log = newest.map_or(&listed, |log| &log.manifest);
        let is_sound = |(_, replica): &&Seen| {
            log.members.contains(&replica.node)
                && matches!(&*replica.role, "leader" | "follower" | "candidate")
        };
        let holders = replicas.iter().filter(is_sound).map(|(_, it)| Holder::whole(it.node));
        let has = log.members.len();
        let wanted = self.wanted(log);
        let possible = has + takers.iter().filter(|node| !log.members.contains(&node.0)).count();
        let reachable = self.size_within(possible, wanted);
        (!log.has_ended()).then(|| Unit {
            kind: "log",
            name: listed.name.clone(),
            bytes: replicas.iter().map(|(_, replica)| replica.bytes).max().unwrap_or(0),
            holders: holders.collect(),
            wanted: reachable.max(has),
            code: None,
            members: log.members.clone(),
            quorum: log.needed().max(has / 2 + 1),
            is_leaderless: !replicas.iter().any(is_leader),
            fewest_nodes: log.settings.min_in_sync,
            hosts: Vec::new(),
        })
    }

    /// The logs that this node has yet to hand over, if it is being removed.
    pub fn handover(&self) -> Handover {
        let own = self.node.node_id();
        let held = self.store().map(|store| store.all());
        let left = held.iter().flatten().filter_map(|held| {
            let handle = held.running().ok()?;
            let log = held.manifest();
            let is_due = log.members().any(|node| node == own) && self.name_of(&log.id).is_some();
            is_due.then(|| Handover { left: 1, bytes: handle.file_bytes(), problem: None })
        });
        left.fold(Handover::default(), Handover::and)
    }
}

fn is_leader((_, replica): &Seen) -> bool {
    replica.role == "leader"
}
