//! The summary groups that one aggregator runs.
//!
//! Invariant: the summaries of all groups are announced together. A summary disappears with its group.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use net_node::caps::CapabilitySet;
use net_node::{Known, MeshNode, NodeId, SubnetPath};
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use crate::limits::MAX_SUMMARY_GROUPS;
use crate::{Summary, Template};

/// One aggregator's part of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The group.
    pub group: String,
    /// The template that it was made of.
    pub template: String,
    /// Summaries that it has made.
    pub generation: u64,
    /// Why the last one was not told, if it was not.
    pub fault: Option<String>,
}

/// A group and the aggregators that work for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// The template that it was made of.
    pub template: String,
    /// The aggregators, by node id, as text.
    pub replicas: BTreeMap<String, Replica>,
}

struct Running {
    replica: Replica,
    summary: Summary,
    task: JoinHandle<()>,
}

/// The groups of one aggregator.
#[derive(Clone)]
pub(crate) struct Groups {
    node: MeshNode,
    running: Arc<Mutex<BTreeMap<String, Running>>>,
}

/// The offers of the nodes in a subnet; those of the whole mesh for the one above all.
fn offers(node: &MeshNode, subnet: SubnetPath) -> Vec<Known> {
    let members: BTreeMap<NodeId, SubnetPath> =
        node.members().into_iter().map(|(id, member)| (id, member.subnet)).collect();
    let is_in = |id: &NodeId| {
        let of = members.get(id).copied().unwrap_or_default();
        of == subnet || subnet == SubnetPath::default() || subnet.is_above(of)
    };
    node.offers().into_iter().filter(|(id, _)| is_in(id)).map(|(_, known)| known).collect()
}

impl Groups {
    pub(crate) fn new(node: MeshNode) -> Self {
        Self { node, running: Arc::default() }
    }

    pub(crate) fn list(&self) -> Vec<Replica> {
        lock(&self.running).values().map(|running| running.replica.clone()).collect()
    }

    /// Begins to sum up for a group. False if this aggregator has as many as it may.
    pub(crate) fn start(&self, name: &str, template: &str, settings: Template) -> bool {
        let mut running = lock(&self.running);
        if running.contains_key(name) {
            return true;
        }
        if running.len() >= MAX_SUMMARY_GROUPS {
            return false;
        }
        let groups = self.clone();
        let group = name.to_owned();
        let task = net_task::spawn(async move {
            let mut ticks = tokio::time::interval(settings.interval());
            loop {
                ticks.tick().await;
                groups.sum_up(&group, settings.subnet);
            }
        });
        let group = name.to_owned();
        let template = template.to_owned();
        let replica = Replica { group, template, generation: 0, fault: None };
        running.insert(name.to_owned(), Running { replica, summary: Summary::default(), task });
        true
    }

    /// Ends the work for a group; false if there was none.
    pub(crate) fn stop(&self, name: &str) -> bool {
        let Some(stopped) = lock(&self.running).remove(name) else { return false };
        stopped.task.abort();
        // Less always fits.
        let _ = self.tell();
        true
    }

    fn sum_up(&self, name: &str, subnet: SubnetPath) {
        let at = net_clock::now().0;
        let summary = Summary::of(at, &offers(&self.node, subnet));
        if let Some(running) = lock(&self.running).get_mut(name) {
            running.summary = summary;
            running.replica.generation += 1;
        }
        let fault = self.tell().err();
        if let Some(running) = lock(&self.running).get_mut(name) {
            running.replica.fault = fault;
        }
    }

    fn tell(&self) -> Result<(), String> {
        let mut set = CapabilitySet::builder();
        for (name, running) in lock(&self.running).iter() {
            if running.replica.generation > 0 {
                set = running.summary.write(name, set);
            }
        }
        let set = set.build().map_err(|error| error.to_string())?;
        self.node.declare("summaries", set).map_err(|error| error.to_string())
    }
}
