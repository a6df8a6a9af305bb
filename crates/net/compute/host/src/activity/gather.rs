//! Collects the activity of all nodes.
//!
//! Invariants:
//! - Each node is asked at most once per second, however many clients watch.
//! - An unresponsive node delays the result by at most [`GATHER_TIME`], and stays listed with its last reply.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use net_node::{MeshNode, NodeId};
use net_types::lock;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cached::{Known, Recent};
use super::limits::{
    ANSWER_TIME, GATHER_TIME, LOOK_TIME, MAX_ASKED_NODES, MAX_MESH_ACTIONS, MAX_ROWS,
    MAX_SHOWN_ACTIONS, MAX_SHOWN_NODES,
};
use super::{ACTIVITY, Activity, DaemonRow, NodeRow, OWN, Overview, Parts};

/// Asks all nodes for their activity.
pub(crate) struct Gather {
    mesh: MeshNode,
    parts: Arc<Parts>,
    own: Recent<Activity>,
    daemons: Recent<Vec<DaemonRow>>,
    others: Mutex<BTreeMap<NodeId, Recent<Activity>>>,
    permits: Arc<Semaphore>,
}

impl Gather {
    pub(crate) fn new(mesh: &MeshNode, parts: Parts) -> Self {
        Self {
            mesh: mesh.clone(),
            parts: Arc::new(parts),
            own: Recent::default(),
            daemons: Recent::default(),
            others: Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_ASKED_NODES)),
        }
    }

    /// What this node is responsible for.
    async fn inspect(&self) -> Known<Activity> {
        let daemons = self.daemons.clone();
        let host = self.parts.daemons.clone();
        let parts = self.parts.clone();
        let own = self.mesh.node_id();
        let seek = async move {
            // It asks the hosts of the daemons, of which one may have died.
            let supervised = async move {
                let host = lock(&host).upgrade();
                let Some(host) = host else { return Ok(Vec::new()) };
                Ok(host.supervised().iter().map(DaemonRow::from).collect())
            };
            let daemons = daemons.get(LOOK_TIME, supervised).await.newest;
            let look = net_task::spawn_blocking(move || parts.inspect(own));
            let mut activity = look.await.map_err(|error| error.to_string())?;
            activity.daemons = daemons.map(|(_, daemons)| daemons.to_vec()).unwrap_or_default();
            activity
                .daemons
                .sort_by(|a, b| (a.is_healthy(), &a.name).cmp(&(b.is_healthy(), &b.name)));
            activity.cut(MAX_ROWS, MAX_SHOWN_ACTIONS);
            Ok(activity)
        };
        self.own.get(ANSWER_TIME, seek).await
    }

    /// The same for another node.
    pub(crate) async fn own(&self) -> Option<Activity> {
        Some(Activity::clone(&*self.inspect().await.newest?.1))
    }

    async fn ask(&self, node: NodeId) -> Known<Activity> {
        if node == self.mesh.node_id() {
            return self.inspect().await;
        }
        let mesh = self.mesh.clone();
        let permits = self.permits.clone();
        let seek = async move {
            let _permit = permits.acquire().await;
            let client = mesh.client(ACTIVITY).at(node).deadline(ANSWER_TIME);
            let answer = mesh.while_alive(node, client.call::<(), Activity>(OWN, &()));
            match timeout(ANSWER_TIME, answer).await {
                Ok(Some(Ok(activity))) => Ok(activity),
                Ok(Some(Err(error))) => Err(error.to_string()),
                Ok(None) | Err(_) => Err("it does not answer".to_owned()),
            }
        };
        let known = lock(&self.others).entry(node).or_default().clone();
        known.get(GATHER_TIME, seek).await
    }

    /// What all nodes are responsible for.
    pub(crate) async fn overview(&self) -> Overview {
        let own = self.mesh.node_id();
        let mut nodes: BTreeSet<NodeId> =
            self.mesh.providers(&format!("{ACTIVITY}.{OWN}")).iter().copied().collect();
        nodes.insert(own);
        let members: BTreeMap<_, _> = self.mesh.members().into_iter().collect();
        let more_nodes = nodes.len().saturating_sub(MAX_SHOWN_NODES) as u64;
        let shown: Vec<NodeId> = nodes.into_iter().take(MAX_SHOWN_NODES).collect();
        lock(&self.others).retain(|node, _| shown.contains(node));
        let answers = join_all(shown.iter().map(|node| self.ask(*node))).await;
        let machines = self.mesh.machines();
        let row = |(id, known): (&NodeId, Known<Activity>)| {
            let member = members.get(id).filter(|member| !member.next_hops.is_empty());
            let neighbours = members.get(id).into_iter().flat_map(|member| &member.neighbours);
            NodeRow {
                node: id.0,
                subnet: members.get(id).map(|member| member.subnet.to_string()),
                neighbours: neighbours
                    .map(|(peer, time)| (peer.0, time.as_micros() as u64))
                    .collect(),
                machine: machines.get(id).cloned(),
                round_trip_us: member.map(|member| member.time.as_micros() as u64),
                age_ms: known.newest.as_ref().map_or(0, |(at, _)| at.elapsed().as_millis() as u64),
                activity: known.newest.map(|(_, activity)| Activity::clone(&*activity)),
                fault: known.fault,
                is_outdated: false,
            }
        };
        let mut nodes: Vec<NodeRow> = shown.iter().zip(answers).map(row).collect();
        // Nodes of older versions, and those that the mesh is about to forget, have replicas too.
        let has_row = |id: &u64| shown.contains(&NodeId(*id));
        let logs = nodes.iter().flat_map(|node| &node.activity).flat_map(|it| &it.logs);
        let holders = logs.flat_map(|log| &log.members).filter(|id| !has_row(id)).copied();
        let holders: BTreeSet<u64> = holders.collect();
        let others = holders.into_iter().filter_map(|node| {
            let member = members.get(&NodeId(node))?;
            let is_outdated = !member.next_hops.is_empty();
            let fault = (!is_outdated).then(|| "it does not answer".to_owned());
            let machine = machines.get(&NodeId(node)).cloned();
            Some(NodeRow { node, machine, fault, is_outdated, ..NodeRow::default() })
        });
        nodes.extend(others.take(MAX_SHOWN_NODES));
        fit(&mut nodes);
        Overview { asked: own.0, nodes, more_nodes, ..Overview::default() }
    }
}

/// Leaves out what does not fit in a reply, starting with the nodes with the longest lists.
fn fit(nodes: &mut [NodeRow]) {
    let sum = |most: usize, count: fn(&Activity) -> usize| -> usize {
        nodes.iter().flat_map(|node| &node.activity).map(|it| count(it).min(most)).sum()
    };
    let mut rows = MAX_ROWS;
    let mut actions = MAX_SHOWN_ACTIONS;
    while sum(rows, |it| it.usage.daemons.len()) > MAX_ROWS
        || sum(rows, |it| it.daemons.len()) > MAX_ROWS
        || sum(rows, |it| it.logs.len()) > MAX_ROWS
    {
        rows /= 2;
    }
    while sum(actions, |it| it.actions.len() + it.avoided.len()) > MAX_MESH_ACTIONS {
        actions /= 2;
    }
    nodes.iter_mut().flat_map(|node| &mut node.activity).for_each(|it| it.cut(rows, actions));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_leaves_out_what_it_has_no_space_for_and_says_so() {
        let node = |daemons: usize| {
            let daemons = vec![DaemonRow::default(); daemons];
            NodeRow {
                activity: Some(Activity { daemons, ..Activity::default() }),
                ..NodeRow::default()
            }
        };
        let mut nodes = [node(10), node(MAX_ROWS), node(3_000)];
        fit(&mut nodes);
        let told = nodes.each_ref().map(|node| {
            let activity = node.activity.as_ref().unwrap();
            (activity.daemons.len(), activity.more_daemons)
        });
        assert_eq!(told, [(10, 0), (1_024, 3_072), (1_024, 1_976)]);
    }
}
