//! Reports how much log data each node stores, for operators.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::logs::PARALLEL_REQUESTS;
use crate::protocol::LogsResult;
use crate::{Logs, LogsError, ScrubStatus};

/// The replicas of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The node's zone.
    pub zone: Option<String>,
    /// How many replicas it has.
    pub logs: u64,
    /// Bytes of their files.
    pub bytes: u64,
    /// Bytes that are free for logs.
    pub free_bytes: u64,
    /// The replicas that are damaged now.
    pub damaged: Vec<DamagedLog>,
    /// The scrub that runs, or else the last one.
    pub scrub: ScrubStatus,
}

/// A log with a damaged replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DamagedLog {
    /// Its name.
    pub name: String,
    /// Its id; empty if its manifest cannot be read.
    pub id: String,
    /// How many replicas it has, sound or not.
    pub replicas: usize,
}

/// The answer of each node that stores logs, or should.
pub type ByNode<T> = BTreeMap<NodeId, Result<T, LogsError>>;

impl Logs {
    /// What each node stores.
    #[net_task::boxed]
    pub async fn usage(&self) -> Result<ByNode<Usage>, LogsError> {
        self.ask_all("usage").await
    }

    /// Has each node read all its replicas now, and repair the damaged ones. Returns the number of each
    /// node's pass; [`Logs::usage`] tells how far they are.
    #[net_task::boxed]
    pub async fn scrub(&self) -> Result<ByNode<u64>, LogsError> {
        self.ask_all("scrub").await
    }

    async fn ask_all<A: DeserializeOwned>(&self, method: &str) -> LogsResult<ByNode<A>> {
        let answers = match self.registry_or_gate().await? {
            Ok(_) => self.ask_each(method).await,
            Err(registry_or_gate) => {
                self.learn(&registry_or_gate, &format!("{method}-all"), &()).await?
            }
        };
        Ok(answers.into_iter().map(|(node, answer)| (NodeId(node), answer)).collect())
    }

    /// Asks the nodes that store logs. Nodes that are away with replicas count as silent.
    pub(crate) async fn ask_each<A: DeserializeOwned>(
        &self,
        method: &str,
    ) -> Vec<(u64, LogsResult<A>)> {
        let mut nodes: BTreeSet<NodeId> = self.storage_nodes("").into_iter().collect();
        if let Some(registry) = &self.registry {
            nodes.extend(registry.names().all().flat_map(|log| &log.members).copied().map(NodeId));
        }
        nodes.retain(|node| !self.has_removed(*node));
        let ask = |node: NodeId| async move {
            let answer = if self.is_present(node) {
                self.ask_replica(node, method, &()).await
            } else {
                Err(LogsError::Unreachable(format!("node {node} does not answer")))
            };
            (node.0, answer)
        };
        iter(nodes).map(ask).buffer_unordered(PARALLEL_REQUESTS).collect().await
    }
}
