//! Lists the logs of the mesh.
//!
//! Invariant: [`Logs::list`] returns every log, or fails.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::NodeId;

use crate::logs::PARALLEL_REQUESTS;
use crate::names::{Listed, NAMES};
use crate::protocol::{LogSummary, LogsResult, ReplicaReport};
use crate::routing::Seen;
use crate::{Logs, LogsError, Manifest};

impl Logs {
    /// All logs of the mesh by name, and the nodes that do not answer. A log that only these nodes store has no
    /// events here. Fails if no majority confirms the list of names, since logs could be missing then.
    #[net_task::boxed]
    pub async fn list(&self) -> Result<(Vec<LogSummary>, Vec<NodeId>), LogsError> {
        self.list_with(true).await
    }

    /// The names of all logs, in order. Fails like [`Logs::list`].
    #[net_task::boxed]
    pub async fn names(&self) -> Result<Vec<String>, LogsError> {
        let (logs, _) = self.list().await?;
        Ok(logs.into_iter().filter(|log| !log.is_nameless).map(|log| log.manifest.name).collect())
    }

    /// The same as [`Logs::list`] without the confirmation: the logs that this node has heard of or can reach.
    /// For repairs while most nodes are away.
    #[net_task::boxed]
    pub async fn list_known(&self) -> Result<(Vec<LogSummary>, Vec<NodeId>), LogsError> {
        self.list_with(false).await
    }

    pub(crate) async fn list_with(
        &self,
        is_confirmed: bool,
    ) -> LogsResult<(Vec<LogSummary>, Vec<NodeId>)> {
        let registry = match self.registry_or_gate().await? {
            Ok(registry) => registry,
            Err(registry_or_gate) => {
                let (logs, silent): (_, Vec<u64>) =
                    self.learn(&registry_or_gate, "logs", &is_confirmed).await?;
                return Ok((logs, silent.into_iter().map(NodeId).collect()));
            }
        };
        if is_confirmed {
            self.catch_up(registry, "list the logs").await?;
        }
        let (mut logs, mut silent) = self.gather().await;
        let listed: Vec<Listed> = registry.names().all().cloned().collect();
        for Listed { name, id, members, .. } in listed {
            logs.entry(id.clone()).or_insert_with(|| {
                let members_away = members.iter().copied().map(NodeId);
                silent.extend(members_away.filter(|node| !self.is_present(*node)));
                LogSummary::unread(Manifest { name, id, members, ..Manifest::default() })
            });
        }
        silent.sort();
        silent.dedup();
        // Two logs may have one name; both are shown. The list itself is not.
        let mut logs: Vec<LogSummary> = logs.into_values().collect();
        logs.retain(|log| log.manifest.name != NAMES);
        if is_confirmed || registry.next() > 0 {
            let names = registry.names();
            for log in &mut logs {
                let listed = names.by_id(&log.manifest.id);
                log.is_nameless = !names.has(&log.manifest.id);
                log.set_replicas = listed.and_then(|listed| listed.policy.as_ref()?.replicas);
            }
        }
        logs.sort_by_key(|log| (log.manifest.name.clone(), log.manifest.created_ms));
        Ok((logs, silent))
    }

    /// Asks all nodes for their replicas. Returns each log by its id, as the replica that knows most sees it,
    /// and the nodes that do not answer.
    pub(crate) async fn gather(&self) -> (BTreeMap<String, LogSummary>, Vec<NodeId>) {
        let lists = iter(self.storage_nodes("")).map(|node| async move {
            let list = self.replicas_of(node).await;
            (node, list)
        });
        let lists: Vec<_> = lists.buffer_unordered(PARALLEL_REQUESTS).collect().await;
        let mut logs = BTreeMap::<String, LogSummary>::new();
        let mut silent = Vec::new();
        for (node, list) in lists {
            silent.extend(list.is_err().then_some(node));
            for (log, _) in list.unwrap_or_default() {
                // A log whose manifest cannot be read has no id.
                let Manifest { id, name, .. } = &log.manifest;
                let key = if id.is_empty() { name } else { id };
                let known = logs.entry(key.clone()).or_insert_with(|| log.clone());
                if log.rank() > known.rank() {
                    *known = log;
                }
            }
        }
        (logs, silent)
    }

    pub(crate) async fn replicas_of(&self, node: NodeId) -> LogsResult<Vec<Seen>> {
        let mut logs = Vec::new();
        let mut after = String::new();
        loop {
            let page: Vec<(LogSummary, ReplicaReport)> =
                self.ask_replica(node, "list", &after).await?;
            let Some((last, _)) = page.last() else { return Ok(logs) };
            after.clone_from(&last.manifest.name);
            logs.extend(page);
        }
    }
}
