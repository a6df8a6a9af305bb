//! The RPC service of an aggregator: lists and changes groups.
//!
//! Any aggregator answers for all: it asks the others which groups they run, and tells them to start or stop.
//! Operators and aggregators use the same service, so each aggregator's settings list both.
//!
//! Invariant: only aggregators that the settings list are trusted. Any node can claim to be an aggregator;
//! unlisted nodes are counted but not asked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use net_node::caps::{CapabilitySet, SERVICE};
use net_node::{
    CallContext, Callers, EntityId, Known, MeshNode, NodeId, RpcError, RpcFailure, ServeError,
    Served as Serving,
};
use serde::{Deserialize, Serialize};

use crate::groups::Groups;
use crate::limits::{AGGREGATOR_ANSWER_TIME, AGGREGATOR_DEADLINE, MAX_GROUP_REPLICAS};
use crate::{Group, PREFIX, Replica, Settings, Summary, Template};

/// Words of refusals.
pub mod kinds {
    /// No aggregator has the template.
    pub const UNKNOWN_TEMPLATE: &str = "unknown-template";
    /// There is no group with the name.
    pub const UNKNOWN_GROUP: &str = "unknown-group";
    /// There is a group with the name.
    pub const DUPLICATE_GROUP: &str = "duplicate-group-name";
    /// There are too few aggregators, or the number is out of range.
    pub const REJECTED: &str = "spawn-rejected";
}

/// A requested change to a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    /// Its name: letters, digits, `-` and `_`.
    pub group: String,
    /// The template; needed for a new group.
    pub template: String,
    /// Aggregators that are to work for it.
    pub replicas: usize,
}

/// What aggregators run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The groups, by name.
    pub groups: Vec<Group>,
    /// Nodes that say they are aggregators and count for nothing, since the settings do not name them.
    pub refused: usize,
}

/// The services that list and change groups.
pub struct Registry {
    node: MeshNode,
    /// Whose word counts: those that the settings name, and this node.
    trusted: BTreeSet<EntityId>,
    templates: BTreeMap<String, Template>,
    groups: Groups,
}

/// An aggregator's services, until they are dropped.
#[must_use = "the services stop when this is dropped"]
pub struct Served(#[expect(dead_code, reason = "each serves until it is dropped")] [Serving; 2]);

fn is_aggregator(set: &CapabilitySet) -> bool {
    set.values(SERVICE).any(|service| service == "aggregator.own")
        || set.metadata().any(|(key, _)| key.starts_with(PREFIX))
}

fn refused(kind: &'static str, detail: impl Into<String>) -> RpcFailure {
    RpcFailure::refused(kind, detail)
}

impl Registry {
    /// Has a node answer as an aggregator. Without operators in its settings, it has no groups.
    pub fn serve(node: &MeshNode, settings: &Settings) -> Result<Served, ServeError> {
        let groups = Groups::new(node.clone());
        let trusted: BTreeSet<EntityId> =
            settings.operators.iter().copied().chain([node.entity_id()]).collect();
        let callers = Callers::only(trusted.iter().map(EntityId::node_id), []);
        let registry = Arc::new(Self {
            node: node.clone(),
            trusted,
            templates: settings.templates.clone(),
            groups: groups.clone(),
        });
        let all = registry.clone();
        let told = registry.clone();
        let list = node
            .service("aggregator")
            .unary("own", move |_, (): ()| {
                let own = groups.list();
                async move { Ok(own) }
            })
            .unary("groups", move |_, (): ()| {
                let registry = all.clone();
                async move { Ok(registry.all().await) }
            })
            .unary("summary", move |_, group: String| {
                let summary = told.summary(&group);
                async move { summary }
            });
        Ok(Served([list.start()?, registry.control(callers)?]))
    }

    fn control(self: Arc<Self>, callers: Callers) -> Result<Serving, ServeError> {
        let [spawn, scale, remove, start, stop] = core::array::from_fn(|_| self.clone());
        self.node
            .service("aggregator-control")
            .callers(callers)
            .unary("spawn", move |_: CallContext, change: Change| {
                let registry = spawn.clone();
                async move { registry.spawn(change).await }
            })
            .unary("scale", move |_, change: Change| {
                let registry = scale.clone();
                async move { registry.scale(change).await }
            })
            .unary("remove", move |_, group: String| {
                let registry = remove.clone();
                async move { registry.remove(&group).await }
            })
            .unary("start", move |_, change: Change| {
                let answer = start.start(&change);
                async move { answer }
            })
            .unary("stop", move |_, group: String| {
                let has_stopped = stop.groups.stop(&group);
                async move { Ok(has_stopped) }
            })
            .start()
    }

    fn start(&self, change: &Change) -> Result<(), RpcFailure> {
        let Some(template) = self.templates.get(&change.template) else {
            let detail = format!("this aggregator has no template {:?}", change.template);
            return Err(refused(kinds::UNKNOWN_TEMPLATE, detail));
        };
        if self.groups.start(&change.group, &change.template, template.clone()) {
            Ok(())
        } else {
            Err(refused(kinds::REJECTED, "this aggregator has as many groups as it may"))
        }
    }

    /// The aggregators whose word counts, and how many other nodes say that they are some.
    fn aggregators(&self) -> (Vec<(NodeId, Known)>, usize) {
        let mut all = self.node.offers();
        all.retain(|(_, known)| is_aggregator(&known.offer.capabilities));
        let count = all.len();
        all.retain(|(_, known)| self.trusted.contains(&known.entity));
        let refused = count - all.len();
        (all, refused)
    }

    /// The newest summary of a group.
    fn summary(&self, group: &str) -> Result<Summary, RpcFailure> {
        let (aggregators, _) = self.aggregators();
        let told = |(_, known): &(_, Known)| Summary::read(group, &known.offer.capabilities);
        let newest = aggregators.iter().filter_map(told).max_by_key(|summary| summary.at);
        newest.ok_or_else(|| {
            refused(kinds::UNKNOWN_GROUP, format!("no aggregator sums up {group:?}"))
        })
    }

    /// The aggregators that answer, with what they run, and how many others there are whose word does not
    /// count. All are asked at once: some may be gone.
    async fn answering(&self) -> (Vec<(NodeId, Known, Vec<Replica>)>, usize) {
        let (aggregators, refused) = self.aggregators();
        let ask = async |(id, known)| {
            let client = self.node.client("aggregator").at(id).deadline(AGGREGATOR_ANSWER_TIME);
            Some((id, known, client.call::<_, Vec<Replica>>("own", &()).await.ok()?))
        };
        let answers = join_all(aggregators.into_iter().map(ask)).await;
        (answers.into_iter().flatten().collect(), refused)
    }

    /// What all aggregators run.
    async fn all(&self) -> Listing {
        let mut groups: BTreeMap<String, Group> = BTreeMap::new();
        let (answering, refused) = self.answering().await;
        for (id, _, replicas) in answering {
            for replica in replicas {
                let group = groups.entry(replica.group.clone()).or_insert_with(|| Group {
                    name: replica.group.clone(),
                    template: replica.template.clone(),
                    replicas: BTreeMap::new(),
                });
                group.replicas.insert(id.to_string(), replica);
            }
        }
        Listing { groups: groups.into_values().collect(), refused }
    }

    async fn find(&self, name: &str) -> Option<Group> {
        self.all().await.groups.into_iter().find(|group| group.name == name)
    }

    async fn spawn(&self, change: Change) -> Result<Group, RpcFailure> {
        let is_fit = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if change.group.is_empty() || !change.group.chars().all(is_fit) {
            let detail = "a name has letters, digits, - and _";
            return Err(refused(kinds::REJECTED, detail));
        }
        if self.find(&change.group).await.is_some() {
            let detail = format!("there is a group {}", change.group);
            return Err(refused(kinds::DUPLICATE_GROUP, detail));
        }
        self.grow(&change, &BTreeMap::new()).await
    }

    async fn scale(&self, change: Change) -> Result<Group, RpcFailure> {
        let Some(group) = self.find(&change.group).await else {
            let detail = format!("there is no group {}", change.group);
            return Err(refused(kinds::UNKNOWN_GROUP, detail));
        };
        if change.replicas >= group.replicas.len() {
            let change = Change { template: group.template, ..change };
            return self.grow(&change, &group.replicas).await;
        }
        if change.replicas == 0 {
            return Err(refused(kinds::REJECTED, "a group has one aggregator at least"));
        }
        for id in group.replicas.keys().skip(change.replicas) {
            self.stop(id, &change.group).await?;
        }
        self.present(&change.group).await
    }

    async fn remove(&self, name: &str) -> Result<(), RpcFailure> {
        let Some(group) = self.find(name).await else {
            return Err(refused(kinds::UNKNOWN_GROUP, format!("there is no group {name}")));
        };
        for id in group.replicas.keys() {
            self.stop(id, name).await?;
        }
        Ok(())
    }

    async fn stop(&self, id: &str, group: &str) -> Result<(), RpcFailure> {
        let id = u64::from_str_radix(id, 16).map_or(NodeId(0), NodeId);
        let client = self.node.client("aggregator-control").at(id).deadline(AGGREGATOR_DEADLINE);
        let has_stopped: bool = client.call("stop", group).await?;
        tracing::info!(target: "net::aggregator", %id, group, has_stopped, "a part of a group ends");
        Ok(())
    }

    async fn present(&self, name: &str) -> Result<Group, RpcFailure> {
        let group = self.find(name).await;
        group.ok_or_else(|| refused(kinds::UNKNOWN_GROUP, format!("the group {name} is gone")))
    }

    /// Has aggregators that do not yet work for the group begin, until there are enough. If there are too few,
    /// those that began stop again.
    async fn grow(
        &self,
        change: &Change,
        present: &BTreeMap<String, Replica>,
    ) -> Result<Group, RpcFailure> {
        if !(1..=MAX_GROUP_REPLICAS).contains(&change.replicas) {
            let detail = format!("a group has 1 to {MAX_GROUP_REPLICAS} aggregators");
            return Err(refused(kinds::REJECTED, detail));
        }
        let mut started = Vec::new();
        let mut refusal = None;
        let (mut free, others) = self.answering().await;
        free.retain(|(id, known, _)| {
            known.offer.state.takes_calls() && !present.contains_key(&id.to_string())
        });
        free.sort_by_key(|(_, known, _)| known.offer.state);
        for (id, ..) in free {
            if present.len() + started.len() >= change.replicas {
                break;
            }
            let client = self.node.client("aggregator-control").at(id);
            match client.deadline(AGGREGATOR_DEADLINE).call::<_, ()>("start", change).await {
                Ok(()) => started.push(id.to_string()),
                Err(error) => refusal = Some(error),
            }
        }
        let count = present.len() + started.len();
        if count >= change.replicas {
            return self.present(&change.group).await;
        }
        for id in &started {
            self.stop(id, &change.group).await?;
        }
        if let Some(RpcError::ServerError { kind, detail, .. }) = refusal
            && kind == kinds::UNKNOWN_TEMPLATE
            && count == 0
        {
            return Err(refused(kinds::UNKNOWN_TEMPLATE, detail));
        }
        let mut detail = format!("{count} of {} aggregators could begin", change.replicas);
        if others > 0 {
            detail.push_str(&format!("; the settings do not name {others} others"));
        }
        Err(refused(kinds::REJECTED, detail))
    }
}
