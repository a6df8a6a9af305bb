//! Agents: machines that hold files and logs and run daemons, but have no copy of the store.
//!
//! An agent is a row, and no member of the consensus group. So the leader sends it nothing for a write, and its
//! key signs no tokens. It knows the mesh secret, and all nodes accept it for blobs, logs and daemons.
//! `docs/design/agents.md` gives the reasons.
//!
//! [`service`] is the side of the servers. [`process`] is the agent, which reaches them through [`link`].
//!
//! Invariants:
//! - No key, token or secret of a user travels to an agent.
//! - An agent learns of members only from a server that has just read them from a majority.

mod link;
pub(crate) mod process;
mod protocol;
mod service;

use aspen_api::ApiError;
use aspen_api::agents::Agent;
use aspen_api::cluster::{ClusterMember, Machine};
use aspen_api::kv::Consistency;
use aspen_cluster::ClusterNode;
use aspen_table::{AnyStore, Column, Table};
use net_node::{MeshNode, NodeId};
use net_types::EntityId;
pub(crate) use service::AgentService;
use tokio::sync::watch;

use crate::node::members::LEAVING;

/// The agents, by their keys.
pub(crate) const AGENTS: Table<String, Agent> =
    Table::<String, Agent>::new("agents", "_sys:agent/{}").columns(&[
        Column::text("machine", |_, row| row.machine.clone()),
        Column::number("node_id", |_, row| row.node_id.0),
        Column::optional_text("address", |_, row| row.addr.addrs.first().map(ToString::to_string)),
        Column::date("added_ms", |_, row| Some(row.added_ms)),
    ]);

/// The agents in a server's own copy of the store. Clones are handles of the same list.
#[derive(Clone, Default)]
pub(crate) struct Agents(watch::Sender<Vec<Agent>>);

/// All agents, by number.
pub(super) async fn read(
    store: &AnyStore,
    consistency: Consistency,
) -> Result<Vec<Agent>, ApiError> {
    let rows = AGENTS.scan().consistency(consistency).all(store).await?.complete()?;
    let mut agents: Vec<Agent> = rows.into_iter().map(|row| row.value).collect();
    agents.sort_by_key(|agent| agent.node_id);
    Ok(agents)
}

/// The servers that a node knows with some agents, and the machines of both.
pub(super) fn with_servers(
    node: &ClusterNode,
    agents: &[Agent],
) -> (Vec<ClusterMember>, Vec<Machine>) {
    let mut members = node.cluster_state().nodes;
    let mut machines = node.machines(&members);
    members.extend(agents.iter().map(Agent::member));
    machines.extend(agents.iter().filter_map(Agent::machine));
    (members, machines)
}

impl Agents {
    /// Reads the list again. A node that has no cluster yet cannot, and has no agents.
    pub(crate) async fn load(&self, store: &AnyStore) {
        match read(store, Consistency::Stale).await {
            Ok(agents) => drop(self.0.send_replace(agents)),
            Err(error) => tracing::debug!(%error, "cannot read the agents yet"),
        }
    }

    /// Follows the store, and keeps the agents in the mesh's address book. The mesh then remembers which of
    /// them are down, so calls to those fail quickly. Never returns.
    pub(crate) async fn follow(self, store: AnyStore, mesh: MeshNode) {
        let mut agents = AGENTS.watch(&store).consistency(Consistency::Stale);
        let mut leaving = LEAVING.watch(&store).consistency(Consistency::Stale);
        let mut known = Vec::new();
        loop {
            let before = std::mem::replace(&mut known, self.node_ids());
            before.into_iter().filter(|id| !known.contains(id)).for_each(|id| mesh.remove_peer(id));
            self.0.borrow().iter().for_each(|agent| mesh.add_peer(agent.addr.clone()));
            tokio::select! {
                () = agents.changed() => {}
                () = leaving.changed() => {}
            }
            self.load(&store).await;
        }
    }

    /// Tells when the agents may have changed, or the members that are being removed.
    pub(crate) fn changes(&self) -> watch::Receiver<Vec<Agent>> {
        self.0.subscribe()
    }

    /// All servers and agents, and their machines.
    pub(crate) fn with_servers(&self, node: &ClusterNode) -> (Vec<ClusterMember>, Vec<Machine>) {
        with_servers(node, &self.0.borrow())
    }

    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.0.borrow().iter().map(|agent| agent.addr.entity_id.node_id()).collect()
    }

    fn contains(&self, key: EntityId) -> bool {
        self.0.borrow().iter().any(|agent| agent.addr.entity_id == key)
    }
}
