//! The balancer task: moves replicas of healthy logs to better nodes, one at a time. The module `move_choice`
//! picks the moves.
//!
//! The leader reserves the source and the target node, gets their current loads, and decides again. So several
//! leaders never fill or empty the same node at once.
//!
//! Invariants:
//! - Freezes, cordons and repairs take priority over a move.
//! - After a move, both nodes pause in proportion to its size.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use net_node::NodeId;
use net_placement::{Move, Standing, Topology};
use net_reconcile::Task;
use net_types::lock;
use rand_core::{OsRng, RngCore};
use tokio::time::{Instant, sleep};

use crate::limits::{MAX_MOVE_PAUSE, MOVE_BYTES_PER_SECOND};
use crate::loads::OptionalMove;
use crate::move_choice::{MoveReason, Subject, improve};
use crate::plan::Presence;
use crate::protocol::Inspect;
use crate::replicate::{FAILED_NODE_BACKOFF, JOIN_TIME};
use crate::store::{ReplicaHandle, id_bytes};
use crate::{Logs, Manifest};

/// The longest time between two checks for new nodes, and until a busy node is asked again.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two checks of a move.
const MOVE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a reservation lasts; it is renewed after a third of it.
const RESERVATION_TTL: Duration = Duration::from_secs(30);
/// Time in which a move must have begun.
const BEGIN_TIME: Duration = Duration::from_secs(10);
/// A target that takes fewer bytes in a second is too slow.
const LEAST_BYTES_PER_SECOND: u64 = 1 << 20;

/// A move that is worth its cost.
struct Choice {
    manifest: Arc<Manifest>,
    weight: u64,
    why: MoveReason,
    change: Move,
}

/// The task that makes optional moves.
pub(crate) struct Balancer {
    logs: Logs,
    /// When the logs are looked at again.
    due: Instant,
    /// Logs that could not move, and until when others come first.
    postponed: BTreeMap<String, Instant>,
    /// Nodes that did not get a log in time, and when.
    unable: BTreeMap<NodeId, Instant>,
}

impl Task for Balancer {
    async fn reconcile(&mut self) -> Duration {
        self.logs.survey().await;
        let interval = lock(&self.logs.placing).interval;
        if Instant::now() >= self.due {
            let pause = self.step(interval).await;
            self.due = Instant::now() + pause;
        }
        self.due.saturating_duration_since(Instant::now()).min(CHECK_INTERVAL)
    }
}

fn voters(manifest: &Manifest) -> Vec<NodeId> {
    manifest.members.iter().copied().map(NodeId).collect()
}

impl Balancer {
    pub(crate) fn new(logs: Logs) -> Self {
        let due = Instant::now() + lock(&logs.placing).interval;
        Self { logs, due, postponed: BTreeMap::new(), unable: BTreeMap::new() }
    }

    /// Makes the best move, if there is one. Returns the time until the next.
    async fn step(&mut self, interval: Duration) -> Duration {
        self.postponed.retain(|_, until| Instant::now() < *until);
        self.unable.retain(|_, since| since.elapsed() < FAILED_NODE_BACKOFF);
        let Some(choice) = self.choose(None) else { return interval };
        // In one order for all leaders, so that one of two rivals gets both nodes.
        let Move { from, to } = choice.change;
        let mut reserved = Vec::new();
        let mut pause = None;
        for node in [from.min(to), from.max(to)] {
            match self.logs.reserve(node, RESERVATION_TTL).await {
                Ok(true) => reserved.push(node),
                Ok(false) => break,
                Err(_) => {
                    self.postpone(&choice, interval);
                    break;
                }
            }
        }
        if reserved.len() == 2 {
            pause = self.attempt(&choice, interval).await;
        }
        let release = |node: &NodeId| self.logs.reserve(*node, pause.unwrap_or_default());
        join_all(reserved.iter().map(release)).await;
        let jitter = f64::from(OsRng.next_u32()) / f64::from(u32::MAX);
        pause.unwrap_or_else(|| interval.min(CHECK_INTERVAL).mul_f64(0.5 + jitter / 2.0))
    }

    fn postpone(&mut self, choice: &Choice, interval: Duration) {
        self.postponed.insert(choice.manifest.id.clone(), Instant::now() + 4 * interval);
    }

    /// The nodes, unless something else is to be done first.
    fn nodes(&self) -> Option<(BTreeMap<NodeId, Presence>, Topology)> {
        let conditions = self.logs.reconciler.conditions();
        let mut nodes = lock(&self.logs.placing).calm.clone()?;
        nodes.retain(|node, _| conditions.takes_work(*node));
        let mut topology = self.logs.topology(&nodes);
        for (_, node) in topology.nodes.iter_mut().filter(|(id, _)| self.unable.contains_key(id)) {
            node.standing = Standing::Closed;
        }
        conditions.freeze.is_none().then_some((nodes, topology))
    }

    /// The best move of the logs that this node leads, or of the one with an id.
    fn choose(&self, only: Option<&str>) -> Option<Choice> {
        let (nodes, topology) = self.nodes()?;
        let held = self.logs.store()?.all();
        let decide = |handle: &ReplicaHandle| {
            let manifest = handle.manifest();
            let weight = handle.weight();
            let members = &voters(&manifest);
            let is_movable = only.is_none_or(|id| id == manifest.id)
                && !self.postponed.contains_key(&manifest.id)
                && members.len() >= self.logs.wanted(&manifest)
                && self.logs.policy_nodes(&manifest).is_none()
                && self.logs.evictions(&manifest).is_empty()
                && members.iter().all(|member| nodes.get(member) == Some(&Presence::Steady));
            if !is_movable {
                return None;
            }
            let reads = &|node| lock(&self.logs.placing).reads(node, &manifest.id);
            let key = manifest.name.as_bytes();
            let leader = self.logs.node.node_id();
            let (why, change) =
                improve(&topology, &Subject { key, members, leader, weight, reads })?;
            Some(Choice { manifest, weight, why, change })
        };
        let led = held.iter().filter_map(|held| held.running().ok());
        let choices = led.filter(|handle| handle.leads_all()).filter_map(decide);
        choices.min_by_key(|choice| (choice.why, choice.change.from == self.logs.node.node_id()))
    }

    /// Whether each replica of a log says that it is sound.
    async fn is_healthy(&self, manifest: &Manifest) -> bool {
        let wanted = Inspect { log: manifest.name.clone(), log_id: manifest.id.clone() };
        let seen = join_all(manifest.members().map(|node| self.logs.inspect(node, &wanted))).await;
        seen.into_iter().all(|seen| {
            seen.ok().flatten().is_some_and(|(_, replica)| {
                replica.fault.is_none() && matches!(&*replica.role, "leader" | "follower")
            })
        })
    }

    /// Makes a move whose nodes are reserved, if it is still right. Returns the pause after it.
    async fn attempt(&mut self, choice: &Choice, interval: Duration) -> Option<Duration> {
        if !self.is_healthy(&choice.manifest).await {
            self.postpone(choice, interval);
            return None;
        }
        let choice =
            self.choose(Some(&choice.manifest.id)).filter(|it| it.change == choice.change)?;
        let subject = format!("log {}", choice.manifest.name);
        let action =
            self.logs.reconciler.begin("move a replica", &subject, &self.reason(&choice))?;
        let members = choice.change.applied_to(&voters(&choice.manifest));
        let log_id = choice.manifest.id.clone();
        lock(&self.logs.placing).moving = Some(OptionalMove { log_id, members: members.clone() });
        if let Some(held) = id_bytes(&choice.manifest.id).and_then(|id| self.logs.store()?.get(&id))
            && let Ok(handle) = held.running()
        {
            handle.change(members);
        }
        let moved = self.watch(&choice).await;
        lock(&self.logs.placing).moving = None;
        if moved.is_err() {
            self.postpone(&choice, interval);
        }
        action.end(moved);
        let pause = Duration::from_secs_f64(choice.weight as f64 / MOVE_BYTES_PER_SECOND as f64);
        Some(pause.min(MAX_MOVE_PAUSE))
    }

    /// Waits for the end of a move, and keeps its nodes reserved.
    async fn watch(&mut self, choice: &Choice) -> Result<(), String> {
        let Move { from, to } = choice.change;
        let begun = Instant::now();
        let limit = JOIN_TIME + Duration::from_secs(choice.weight / LEAST_BYTES_PER_SECOND);
        let mut renewed = begun;
        loop {
            sleep(MOVE_POLL_INTERVAL).await;
            let held = id_bytes(&choice.manifest.id).and_then(|id| self.logs.store()?.get(&id));
            let held = held.ok_or("the log was removed")?;
            let manifest = held.manifest();
            if !manifest.is_changing() && manifest.members.contains(&to.0) {
                return Ok(());
            }
            if !held.running().is_ok_and(ReplicaHandle::leads) {
                return Err("another node leads the log now".to_owned());
            }
            let is_called_off = lock(&self.logs.placing).moving.is_none();
            if is_called_off || !manifest.is_changing() && begun.elapsed() > BEGIN_TIME {
                return Err("called off for a freeze, a cordon or a missing replica".to_owned());
            }
            if begun.elapsed() > limit {
                self.unable.insert(to, Instant::now());
                return Err(format!(
                    "node {to} did not get the log in {} min",
                    limit.as_secs() / 60
                ));
            }
            if renewed.elapsed() > RESERVATION_TTL / 3 {
                renewed = Instant::now();
                join_all([from, to].map(|node| self.logs.reserve(node, RESERVATION_TTL))).await;
            }
        }
    }

    fn reason(&self, choice: &Choice) -> String {
        let [from, to] = [choice.change.from, choice.change.to].map(|it| format!("node {it}"));
        match choice.why {
            MoveReason::Crowded => {
                format!("{from} shares its zone or machine with another replica; {to} is safer")
            }
            MoveReason::Readers => {
                format!("the log is read more often through {to} than through {from}")
            }
            MoveReason::Uneven => format!("logs fill more of the disk of {from} than of {to}"),
        }
    }
}
