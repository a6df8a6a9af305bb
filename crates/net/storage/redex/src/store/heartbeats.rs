//! The heartbeats between nodes that share logs. One heartbeat stands for all sleeping logs of two nodes.
//!
//! A heartbeat is a frame on the replication stream, and any other frame counts as one too.
//!
//! Invariant: a node gets a new incarnation after each restart and each silence, so no replica misses either.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, Weak};
use std::time::Duration;

use net_node::NodeId;
use net_replica::NodeHeartbeat;
use net_replica::limits::SILENT_HEARTBEATS;
use net_types::lock;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Store;
use crate::limits::{LOG_HEARTBEAT, NODE_HEARTBEAT};

/// Checks for silent nodes between two heartbeats.
const CHECKS: u32 = 4;
/// Heartbeats between two checks which nodes still share a log with this node.
const HEARTBEATS_PER_CLEANUP: u32 = 60;

struct Heard {
    run: u64,
    incarnation: u64,
    at: Instant,
}

impl Heard {
    /// `None` if the node is silent.
    fn heartbeat(&self, now: Instant) -> Option<NodeHeartbeat> {
        let overdue = now.saturating_duration_since(self.at + NODE_HEARTBEAT);
        let heartbeat = NodeHeartbeat { incarnation: self.incarnation, overdue };
        (overdue < LOG_HEARTBEAT * SILENT_HEARTBEATS).then_some(heartbeat)
    }
}

/// The nodes that this node hears.
#[derive(Default)]
pub(crate) struct Heartbeats {
    /// Silent nodes are removed.
    heard: Mutex<BTreeMap<NodeId, Heard>>,
    /// Counts the changes, and so numbers the incarnations.
    changes: watch::Sender<u64>,
}

impl Heartbeats {
    /// A frame has come from a run of a node.
    pub(super) fn note(&self, node: NodeId, run: u64, now: Instant) {
        let mut heard = lock(&self.heard);
        match heard.get_mut(&node) {
            Some(last) if last.run == run && last.heartbeat(now).is_some() => last.at = now,
            Some(_) | None => {
                self.wake_replicas();
                heard.insert(node, Heard { run, incarnation: *self.changes.borrow(), at: now });
            }
        }
    }

    /// The last heartbeat of a node, unless it is silent.
    pub(super) fn of(&self, node: NodeId, now: Instant) -> Option<NodeHeartbeat> {
        lock(&self.heard).get(&node)?.heartbeat(now)
    }

    /// Changes when a node dies, returns or restarts.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Has the task of each sleeping replica look at its surroundings. That sends no message.
    pub(super) fn wake_replicas(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    fn remove_silent(&self, now: Instant) {
        let mut heard = lock(&self.heard);
        let before = heard.len();
        heard.retain(|_, last| last.heartbeat(now).is_some());
        if heard.len() < before {
            self.wake_replicas();
        }
    }
}

/// Sends heartbeats and notices silent nodes, until the store stops.
pub(super) async fn run(store: Weak<Store>) {
    const PAUSE: Duration =
        Duration::from_millis(NODE_HEARTBEAT.as_millis() as u64 / CHECKS as u64);
    let mut unused = BTreeSet::new();
    for check in (0..CHECKS * HEARTBEATS_PER_CLEANUP).cycle() {
        let Some(store) = store.upgrade().filter(|it| lock(&it.claim).is_some()) else { return };
        let peers = &store.shared.peers;
        peers.heartbeats.remove_silent(Instant::now());
        if check.is_multiple_of(CHECKS) {
            peers.send_heartbeats();
        }
        if check == 0 {
            let mut members = BTreeSet::new();
            store.unsorted().iter().for_each(|held| members.extend(held.manifest().members()));
            unused = peers.release(&members, &unused);
        }
        drop(store);
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_and_a_silence_each_begin_an_incarnation() {
        let heartbeats = Heartbeats::default();
        let start = Instant::now();
        let node = NodeId(1);
        let hear = |run, seconds| {
            let now = start + Duration::from_secs(seconds);
            heartbeats.note(node, run, now);
            heartbeats.of(node, now).map(|it| it.incarnation)
        };
        assert_eq!([hear(7, 0), hear(7, 2), hear(8, 3), hear(8, 6)], [1, 1, 2, 3].map(Some));
        let changes = heartbeats.changes();
        let later = start + Duration::from_secs(9);
        assert!(heartbeats.of(node, later).is_none());
        heartbeats.remove_silent(later);
        assert!(changes.has_changed().is_ok_and(|has_changed| has_changed));
    }
}
