//! Keeps logs fully replicated: replaces replicas on lost machines, and adds replicas when nodes join. Also
//! transfers leadership while this node is in maintenance.
//!
//! Invariants:
//! - Of the logs that a node leads, only one changes its replicas at a time.
//! - Replicas on a node in maintenance are not replaced, even while the node is offline.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use net_node::NodeId;
use net_reconcile::{ActionGuard, Conditions, Reconciler, Service};
use net_replica::Stage;
use net_types::lock;
use tokio::time::Instant;

use crate::dataset::IS_GONE;
use crate::plan::{Plan, Presence, plan};
use crate::protocol::JOIN;
use crate::store::{LocalLog, ReplicaHandle, Store};
use crate::{Logs, Manifest, Storage, StorageOptions};

/// Time after which a machine that is gone is named. One that starts again is back by then.
const REPORT_LOST_AFTER: Duration = Duration::from_secs(60);
/// Time that a node has to get a log. Others of the logs that are led here wait for it.
pub(crate) const JOIN_TIME: Duration = Duration::from_secs(600);
/// Time for which a node that did not get a log in time gets no others.
pub(crate) const FAILED_NODE_BACKOFF: Duration = Duration::from_secs(3_600);
/// Time between two notes that a frozen mesh keeps a log as it is.
const FROZEN_NOTE_INTERVAL: Duration = Duration::from_secs(60);
/// Time in which a small log has moved.
const QUICK_MOVE: Duration = Duration::from_secs(2);

/// A log whose replicas are changing.
struct Moving {
    log: String,
    since: Instant,
    /// The action, if this node has begun it.
    begun: Option<ActionGuard>,
}

/// Moves replicas and leaders between nodes.
pub(crate) struct Replication {
    logs: Logs,
    is_steady: bool,
    grace_period: Duration,
    reconciler: Reconciler,
    /// Since when nodes with replicas are gone.
    gone: BTreeMap<NodeId, Instant>,
    moving: Option<Moving>,
    /// Nodes that could not take a log, and when.
    unable: BTreeMap<NodeId, Instant>,
    /// Giving the leadership to others.
    leaving: Option<ActionGuard>,
    /// When the mesh was frozen and something was to move.
    frozen: Option<Instant>,
}

fn leads(held: &Arc<LocalLog>) -> Option<&ReplicaHandle> {
    match &**held {
        LocalLog::Running(handle) if handle.leads() => Some(handle),
        LocalLog::Running(_) | LocalLog::Damaged(..) | LocalLog::Moved(..) => None,
    }
}

impl Replication {
    pub(crate) fn new(logs: Logs, options: &StorageOptions) -> Self {
        Self {
            logs,
            is_steady: options.is_steady,
            grace_period: options.replace_after,
            reconciler: options.reconciler.clone(),
            gone: BTreeMap::new(),
            moving: None,
            unable: BTreeMap::new(),
            leaving: None,
            frozen: None,
        }
    }

    /// Looks at the logs of this node, and begins what is due.
    pub(crate) fn reconcile(&mut self, held: &[Arc<LocalLog>]) {
        let conditions = self.reconciler.conditions();
        self.hand_over(held, &conditions);
        self.replicate(held, &conditions);
    }

    /// Whether a log is changing its replicas, so that the next one may be waiting.
    pub(crate) fn is_busy(&self) -> bool {
        self.moving.as_ref().is_some_and(|moving| moving.since.elapsed() < QUICK_MOVE)
    }

    /// All nodes that store logs, and those that should.
    fn nodes(
        &mut self,
        held: &[Arc<LocalLog>],
        conditions: &Conditions,
    ) -> BTreeMap<NodeId, Presence> {
        let node = &self.logs.node;
        let now = Instant::now();
        let steady = self.logs.providers(JOIN);
        let mut nodes: BTreeMap<NodeId, Presence> = BTreeMap::new();
        for id in self.logs.storage_nodes("") {
            let is_own = id == node.node_id() && self.is_steady;
            let is_steady = is_own || steady.contains(&id);
            nodes.insert(id, if is_steady { Presence::Steady } else { Presence::Passing });
        }
        let members: BTreeSet<NodeId> =
            held.iter().flat_map(|held| held.manifest().members().collect::<Vec<_>>()).collect();
        self.gone.retain(|id, _| !nodes.contains_key(id) && members.contains(id));
        let is_removed = |id: &NodeId| self.logs.has_removed(*id);
        for id in members {
            if is_removed(&id) {
                self.gone.remove(&id);
                nodes.insert(id, Presence::Removed);
            } else if !nodes.contains_key(&id) || self.gone.contains_key(&id) {
                let since = *self.gone.entry(id).or_insert(now);
                nodes.insert(id, Presence::Gone(now.duration_since(since)));
            }
        }
        for (id, service) in &conditions.nodes {
            nodes.entry(*id).and_modify(|presence| match (*presence, service) {
                (Presence::Removed, _) | (Presence::Gone(_), Service::Cordoned) => {}
                (_, Service::Leaving) => *presence = Presence::Removed,
                _ => *presence = Presence::Cordoned,
            });
        }
        nodes
    }

    /// Says which machines are gone, for people.
    pub(crate) fn describe(&self) -> Vec<String> {
        let now = Instant::now();
        let grace_period = self.grace_period;
        let conditions = self.reconciler.conditions();
        let missed = self.gone.iter().filter(|(id, _)| !conditions.is_in_maintenance(**id));
        let gone = missed.map(|(id, since)| (id, now.duration_since(*since)));
        let named = gone.filter(|(_, time)| *time >= REPORT_LOST_AFTER.min(grace_period)).map(
            |(id, time)| {
                let minutes = time.as_secs() / 60;
                let next = if time < grace_period {
                    format!("move to other nodes after {} min", grace_period.as_secs().div_ceil(60))
                } else if conditions.freeze.is_some() {
                    "stay there, because the mesh is frozen".to_owned()
                } else {
                    "are moving to other nodes, if there are enough".to_owned()
                };
                format!("the node {id}{IS_GONE}{minutes} min. Its replicas of logs {next}")
            },
        );
        named.collect()
    }

    /// Gives the leadership of logs to others while this node is in maintenance. A replica that does not take
    /// over is asked again at the next look.
    fn hand_over(&mut self, held: &[Arc<LocalLog>], conditions: &Arc<Conditions>) {
        let is_due = conditions.is_in_maintenance(self.logs.node.node_id());
        let led: Vec<&ReplicaHandle> =
            held.iter().filter_map(leads).filter(|it| it.is_shared()).collect();
        if !is_due || led.is_empty() {
            if let Some(begun) = self.leaving.take() {
                begun.end(Ok(()));
            }
            return;
        }
        if conditions.freeze.is_some() {
            if let Some(begun) = self.leaving.take() {
                begun.end(Err("the mesh is frozen".to_owned()));
            }
            return;
        }
        if self.leaving.is_none() {
            let subject = match &led[..] {
                [only] => format!("log {}", only.manifest().name),
                led => format!("{} logs", led.len()),
            };
            let reason = "this node is in maintenance";
            self.leaving = self.reconciler.begin("hand over leadership", &subject, reason);
        }
        if self.leaving.is_none() {
            return;
        }
        let conditions = conditions.clone();
        let may_lead = Arc::new(move |node| !conditions.is_in_maintenance(node));
        led.iter().for_each(|handle| handle.hand_over(may_lead.clone()));
    }

    /// Notes which log is changing its replicas. Returns whether that takes too long.
    fn is_stuck(&mut self, led: &[&ReplicaHandle], changing: Option<&Manifest>) -> bool {
        let now = Instant::now();
        let known = self.moving.take();
        let Some(manifest) = changing else {
            if let Some(Moving { log, begun: Some(begun), .. }) = known {
                let still_leads = led.iter().any(|handle| handle.manifest().id == log);
                let other = || "another node leads the log now, and continues".to_owned();
                begun.end(still_leads.then_some(()).ok_or_else(other));
            }
            return false;
        };
        let known = known.filter(|moving| moving.log == manifest.id);
        let new = || Moving { log: manifest.id.clone(), since: now, begun: None };
        let moving = known.unwrap_or_else(new);
        if now.duration_since(moving.since) < JOIN_TIME {
            self.moving = Some(moving);
            return false;
        }
        if let Some(begun) = moving.begun {
            begun.end(Err(format!("no node got the log within {} min", JOIN_TIME.as_secs() / 60)));
        }
        let new = manifest.members().filter(|node| !manifest.members.contains(&node.0));
        self.unable.extend(new.map(|node| (node, now)));
        true
    }

    /// Says why a log gets other replicas.
    fn reason(&self, manifest: &Manifest, nodes: &BTreeMap<NodeId, Presence>) -> String {
        let why = |id: &u64| match nodes.get(&NodeId(*id))? {
            Presence::Gone(time) if *time >= self.grace_period => {
                let time = match time.as_secs() {
                    seconds @ 0..120 => format!("{seconds} s"),
                    seconds => format!("{} min", seconds / 60),
                };
                Some(format!("node {} is gone for {time}", NodeId(*id)))
            }
            Presence::Removed => Some(format!("node {} leaves the cluster", NodeId(*id))),
            Presence::Passing => Some(format!("node {} may end soon", NodeId(*id))),
            Presence::Gone(_) | Presence::Steady | Presence::Cordoned => None,
        };
        let has = manifest.members.len();
        let wanted = self.logs.wanted(manifest);
        let grows = || {
            if has < wanted {
                format!("the log has {has} of {wanted} replicas, and there are new nodes")
            } else {
                "a user has asked for that".to_owned()
            }
        };
        manifest.members.iter().find_map(why).unwrap_or_else(grows)
    }

    /// Has other nodes take a log that this one leads, if that is due.
    fn replicate(&mut self, held: &[Arc<LocalLog>], conditions: &Conditions) {
        let mut nodes = self.nodes(held, conditions);
        let grace_period = self.grace_period;
        self.unable.retain(|_, since| since.elapsed() < FAILED_NODE_BACKOFF);
        for id in self.unable.keys() {
            nodes.entry(*id).and_modify(|presence| {
                if *presence == Presence::Steady {
                    *presence = Presence::Passing;
                }
            });
        }
        let led: Vec<&ReplicaHandle> = held.iter().filter_map(leads).collect();
        let topology = self.logs.topology(&nodes);
        let logs = self.logs.clone();
        let decide = |handle: &ReplicaHandle| {
            let manifest = handle.manifest();
            let all: Vec<NodeId> = manifest.members().collect();
            let (members, joining) = all.split_at(manifest.members.len());
            let key = manifest.name.as_bytes();
            let wanted = logs.wanted(&manifest);
            let evictions = logs.evictions(&manifest);
            let mut nodes = Cow::Borrowed(&nodes);
            for eviction in &evictions {
                nodes.to_mut().insert(NodeId(eviction.node), Presence::Removed);
            }
            let wished = logs.policy_move(&manifest, (&*nodes, &topology)).map(Plan::Move);
            let size = (wanted, logs.has_promise());
            let plan = || plan(key, (members, joining), size, (&*nodes, &topology), grace_period);
            let plan = wished.unwrap_or_else(plan);
            let shrinks = matches!(&plan, Plan::Move(to) if to.len() < members.len());
            let keeps_size =
                evictions.iter().any(|it| !it.is_forced && members.contains(&NodeId(it.node)));
            (members.to_vec(), if shrinks && keeps_size { Plan::Wait } else { plan })
        };
        let due = led.iter().find_map(|handle| match decide(handle) {
            (_, Plan::Move(to)) => Some((*handle, to)),
            (_, Plan::Keep | Plan::Wait) => None,
        });
        if self.lets_balancer_move(&led, &nodes, due.is_none() && conditions.freeze.is_none()) {
            return;
        }
        let is_changing = |handle: &&&ReplicaHandle| handle.manifest().is_changing();
        let changing = led.iter().find(is_changing);
        let is_stuck = self.is_stuck(&led, changing.map(|handle| handle.manifest()).as_deref());
        if let Some(handle) = changing {
            // Old and new replicas decide together already. Going back would be a second move.
            let replicas = handle.manifest().replicas();
            if replicas.stage == Stage::Joint {
                return handle.change(replicas.next);
            }
            // A node that was to join may be gone itself, or the one that it replaces is back.
            let (members, plan) = decide(handle);
            return handle.change(match plan {
                Plan::Move(to) if !is_stuck => to,
                Plan::Move(_) | Plan::Keep | Plan::Wait => members,
            });
        }
        if let Some((handle, to)) = due {
            let reason = self.reason(&handle.manifest(), &nodes);
            self.begin(handle, to, &reason);
        }
    }

    /// Tells the balancer whether it may begin a move, and calls its move off if something else comes first.
    /// Returns whether such a move continues.
    fn lets_balancer_move(
        &self,
        led: &[&ReplicaHandle],
        nodes: &BTreeMap<NodeId, Presence>,
        is_calm: bool,
    ) -> bool {
        let changing = led.iter().map(|handle| handle.manifest()).filter(|it| it.is_changing());
        let changing: Vec<Arc<Manifest>> = changing.collect();
        let mut placing = lock(&self.logs.placing);
        let is_optional = |id: &str| placing.moving.as_ref().is_some_and(|it| it.log_id == id);
        let is_calm =
            is_calm && self.moving.is_none() && changing.iter().all(|log| is_optional(&log.id));
        let is_steady = |node: &NodeId| nodes.get(node) == Some(&Presence::Steady);
        placing.moving.take_if(|moving| !is_calm || !moving.members.iter().all(is_steady));
        placing.calm = is_calm.then(|| nodes.clone());
        placing.moving.is_some()
    }

    /// Has other nodes take a log, unless the mesh is frozen.
    fn begin(&mut self, handle: &ReplicaHandle, to: Vec<NodeId>, reason: &str) {
        if self.frozen.is_some_and(|at| at.elapsed() < FROZEN_NOTE_INTERVAL)
            && self.reconciler.conditions().freeze.is_some()
        {
            return;
        }
        let manifest = handle.manifest();
        let subject = format!("log {}", manifest.name);
        let begun = self.reconciler.begin("move replicas", &subject, reason);
        self.frozen = begun.is_none().then(Instant::now);
        if begun.is_some() {
            self.moving = Some(Moving { log: manifest.id.clone(), since: Instant::now(), begun });
            handle.change(to);
        }
    }
}

/// Logs that a node still leads, each with the reason.
fn undelivered(store: &Store) -> Vec<(String, String)> {
    let held = store.all();
    let led = held.iter().filter_map(leads).map(|handle| {
        let why = if handle.is_shared() {
            "no other replica has taken over. Another node must be there, and have all events"
        } else {
            "this node has the only replica"
        };
        (format!("log {}", handle.manifest().name), why.to_owned())
    });
    led.collect()
}

impl Storage {
    /// Names the logs that this node leads, such as `log clicks`, each with the reason why no other node has
    /// taken over. For a node in maintenance.
    pub fn undelivered(&self) -> impl Fn() -> Vec<(String, String)> + Send + Sync + 'static {
        let store: Weak<Store> = self.weak_store();
        move || store.upgrade().map(|store| undelivered(&store)).unwrap_or_default()
    }
}
