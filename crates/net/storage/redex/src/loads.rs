//! Load reports for the placement of logs: each storage node's disk usage and most-read logs. Also reserves
//! nodes for moves.
//!
//! Invariants:
//! - A node polls at most [`MAX_SURVEYED_NODES`] other nodes per interval.
//! - A question carries the sender's own load. So in a large mesh, a node asks again only after a change.
//! - A node takes part in one optional move at a time, however many leaders ask.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use net_node::NodeId;
use net_node::limits::MAX_FULLY_POLLED_NODES;
use net_placement::{Candidate, Heat, Load, Standing, Topology, faded};
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{
    MAX_COUNTED_LOGS, MAX_MOVE_PAUSE, MAX_REPORTED_LOGS, MAX_RESURVEYED_NODES, MAX_SURVEYED_NODES,
};
use crate::plan::Presence;
use crate::protocol::LogsResult;
use crate::store::{Store, run_blocking};
use crate::{Logs, LogsError};

/// A new reader counts as so many bytes, since it waits for a round trip.
pub(crate) const READER_BYTES: u64 = 64 << 10;
/// A node attracts a replica once it has read so much of the log.
pub(crate) const HOT_BYTES: u64 = 64 * READER_BYTES;
/// A replica stays on a node that has read so much of the log.
pub(crate) const WARM_BYTES: u64 = HOT_BYTES / 4;

/// How a node is loaded with logs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeLoad {
    pub(crate) used_bytes: u64,
    pub(crate) free_bytes: u64,
    /// The bytes that were read lately through the node, by the ids of the logs that it reads most.
    pub(crate) reads: BTreeMap<String, u64>,
}

/// A replica that moves although its log is healthy.
#[derive(Clone, Debug)]
pub(crate) struct OptionalMove {
    pub(crate) log_id: String,
    /// The members afterwards.
    pub(crate) members: Vec<NodeId>,
}

/// What the tasks of a node share for the placement of logs.
pub(crate) struct PlacementState {
    /// See [`crate::StorageOptions::balance_interval`].
    pub(crate) interval: Duration,
    /// When each node was asked, and its answer.
    loads: BTreeMap<NodeId, (Instant, Option<NodeLoad>)>,
    /// This node's load at its last clear change, the time of that change, and when it was last measured.
    own: Option<(NodeLoad, Instant, Instant)>,
    /// When each node was last sent this node's load.
    told: BTreeMap<NodeId, Instant>,
    /// The leader for whose move this node is reserved, and until when.
    reserved: Option<(NodeId, Instant)>,
    /// The bytes that are read through this node, by the ids of the logs, with times since `created`.
    heat: Heat<String>,
    created: Instant,
    /// The storage nodes at the last look; nothing while a log that this node leads needs other replicas.
    pub(crate) calm: Option<BTreeMap<NodeId, Presence>>,
    /// The optional move that this node leads. It is called off once it is not here any more.
    pub(crate) moving: Option<OptionalMove>,
}

impl PlacementState {
    pub(crate) fn new(interval: Duration) -> Self {
        let heat = Heat::new(MAX_COUNTED_LOGS);
        let created = Instant::now();
        let loads = BTreeMap::new();
        let told = BTreeMap::new();
        let own = None;
        Self { interval, loads, own, told, reserved: None, heat, created, calm: None, moving: None }
    }

    fn now_ms(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    pub(crate) fn count_read(&mut self, log_id: &String, bytes: u64) {
        self.heat.add(log_id, bytes as f64, self.now_ms());
    }

    /// The counts that matter to the leaders of the logs.
    fn hottest(&self) -> BTreeMap<String, u64> {
        let warm = self.heat.hottest(WARM_BYTES as f64, self.now_ms()).into_iter();
        warm.take(MAX_REPORTED_LOGS).map(|(id, bytes)| (id.clone(), bytes as u64)).collect()
    }

    /// The bytes of a log that were read lately through a node.
    pub(crate) fn reads(&self, node: NodeId, log_id: &str) -> u64 {
        let Some((asked, Some(load))) = self.loads.get(&node) else { return 0 };
        load.reads.get(log_id).map_or(0, |bytes| faded(*bytes as f64, asked.elapsed()) as u64)
    }

    /// Reserves this node for a leader for some time from now on, unless another leader has it.
    fn reserve(&mut self, leader: NodeId, time: Duration) -> bool {
        let now = Instant::now();
        let is_free = self.reserved.is_none_or(|(other, until)| other == leader || until <= now);
        if is_free {
            self.reserved = Some((leader, now + time.min(MAX_MOVE_PAUSE)));
        }
        is_free
    }
}

impl Logs {
    /// The nodes that are there, with their locations and their last loads.
    pub(crate) fn topology(&self, nodes: &BTreeMap<NodeId, Presence>) -> Topology {
        let candidate = |(id, presence): (&NodeId, &Presence)| {
            let load =
                lock(&self.placing).loads.get(id).and_then(|(_, it)| Some(it.as_ref()?.load()));
            let standing = match presence {
                Presence::Gone(_) | Presence::Removed | Presence::Cordoned => Standing::Closed,
                _ if load.is_some_and(|load| load.free_bytes == 0) => Standing::Full,
                Presence::Steady => Standing::Steady,
                Presence::Passing => Standing::Passing,
            };
            let location = self.node.location_of(*id).unwrap_or_default();
            (*id, Candidate { location, standing, load })
        };
        Topology { nodes: nodes.iter().map(candidate).collect() }
    }

    /// This node's load and the time of its last clear change. Measures it once per interval.
    async fn measure_load(&self) -> Option<(NodeLoad, Instant)> {
        let (known, interval) = {
            let placing = lock(&self.placing);
            (placing.own.clone(), placing.interval)
        };
        let (load, changed) = match known {
            Some((load, changed, at)) if at.elapsed() < interval => return Some((load, changed)),
            known => {
                let new = self.own_load().await.ok()?;
                let same = known.filter(|(load, ..)| load.is_like(&new));
                same.map_or((new, Instant::now()), |(load, changed, _)| (load, changed))
            }
        };
        lock(&self.placing).own = Some((load.clone(), changed, Instant::now()));
        Some((load, changed))
    }

    /// Takes the load that another node has sent with its question, and returns this node's load.
    pub(crate) async fn exchange_loads(
        &self,
        node: NodeId,
        load: Option<NodeLoad>,
    ) -> LogsResult<NodeLoad> {
        if let Some(load) = load.filter(|load| load.reads.len() <= MAX_REPORTED_LOGS) {
            lock(&self.placing).loads.insert(node, (Instant::now(), Some(load)));
        }
        self.own_load().await
    }

    /// Asks the nodes with the oldest answers for their loads, as far as these are due.
    pub(crate) async fn survey(&self) {
        let mut nodes = self.storage_nodes("");
        let own =
            if nodes.len() > MAX_FULLY_POLLED_NODES { self.measure_load().await } else { None };
        {
            let mut placing = lock(&self.placing);
            placing.loads.retain(|node, _| nodes.contains(node));
            placing.told.retain(|node, _| nodes.contains(node));
            let asked = |node: &NodeId| placing.told.get(node).copied();
            let is_due =
                |node: &NodeId| asked(node).is_none_or(|it| it.elapsed() >= placing.interval);
            let recent = nodes.iter().filter(|node| !is_due(node)).count();
            let is_current = |node: &NodeId| {
                let has_answered = placing.loads.get(node).is_some_and(|(_, load)| load.is_some());
                has_answered
                    && own.as_ref().is_some_and(|(_, changed)| asked(node) >= Some(*changed))
            };
            nodes.retain(|node| is_due(node) && !is_current(node));
            nodes.sort_by_key(asked);
            let new = nodes.iter().filter(|node| asked(node).is_none()).count();
            let most = (recent + new).clamp(MAX_RESURVEYED_NODES, MAX_SURVEYED_NODES);
            nodes.truncate(most.saturating_sub(recent));
        }
        let own = own.map(|(load, _)| load);
        let ask = async |node: NodeId| {
            let load = self.ask_replica(node, "load", &own).await.ok();
            let mut placing = lock(&self.placing);
            placing.loads.insert(node, (Instant::now(), load));
            placing.told.insert(node, Instant::now());
        };
        join_all(nodes.into_iter().map(ask)).await;
    }

    /// Reserves a node for a move of this one, and notes its load. `false` if the node is busy.
    pub(crate) async fn reserve(&self, node: NodeId, time: Duration) -> LogsResult<bool> {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let Some(load) = self.ask_replica(node, "reserve", &ms).await? else { return Ok(false) };
        lock(&self.placing).loads.insert(node, (Instant::now(), Some(load)));
        Ok(true)
    }

    /// Answers [`Logs::reserve`]. A node that has just started waits: it may be one of many that restart.
    pub(crate) async fn accept_reservation(
        &self,
        leader: NodeId,
        ms: u64,
    ) -> LogsResult<Option<NodeLoad>> {
        let is_reserved = {
            let mut placing = lock(&self.placing);
            self.started.elapsed() >= placing.interval
                && placing.reserve(leader, Duration::from_millis(ms))
        };
        if is_reserved { self.own_load().await.map(Some) } else { Ok(None) }
    }

    pub(crate) async fn own_load(&self) -> LogsResult<NodeLoad> {
        let store = self.store().ok_or(LogsError::Stopping)?;
        let reads = lock(&self.placing).hottest();
        run_blocking(move || {
            Ok(NodeLoad { used_bytes: used_bytes(&store), free_bytes: store.free_bytes()?, reads })
        })
        .await
    }
}

/// A replica that is moving away does not count: its node hears last that the move is over.
fn used_bytes(store: &Store) -> u64 {
    let held = store.unsorted();
    let staying = held.iter().filter_map(|held| held.running().ok()).filter(|handle| {
        let manifest = handle.manifest();
        let next = manifest.change.as_ref().map_or(&[][..], |change| &change.next);
        next.is_empty() || next.contains(&store.own().0)
    });
    staying.map(|handle| handle.weight()).sum()
}

impl NodeLoad {
    /// Whether a later load differs too little to tell other nodes. Counts of reads fade, and are always told.
    fn is_like(&self, later: &Self) -> bool {
        let is_near = |one: u64, other: u64| one.abs_diff(other) <= one / 32;
        is_near(self.used_bytes, later.used_bytes)
            && is_near(self.free_bytes, later.free_bytes)
            && self.reads.is_empty()
            && later.reads.is_empty()
    }

    fn load(&self) -> Load {
        let Self { used_bytes, free_bytes, .. } = *self;
        Load { used_bytes, free_bytes, capacity_bytes: used_bytes.saturating_add(free_bytes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_reserved_for_one_leader_at_a_time() {
        let mut placing = PlacementState::new(Duration::ZERO);
        let long = Duration::MAX;
        assert!(placing.reserve(NodeId(1), long) && !placing.reserve(NodeId(2), Duration::ZERO));
        assert!(placing.reserve(NodeId(1), Duration::ZERO) && placing.reserve(NodeId(2), long));
    }
}
