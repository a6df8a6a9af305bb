//! A snapshot of the mesh from one overview reply: each daemon and log once, and the names of the nodes.
//!
//! Invariant: the last report of a silent node is marked as unknown. It stays only until another node reports
//! the same daemon or log.

use std::collections::{BTreeMap, BTreeSet};

use net_daemons::Avoided;
use net_host::activity::{ActionRow, Activity, DaemonRow, Frozen, LogRow, NodeRow, Overview};
use net_types::NodeId;

use crate::limits::MAX_KNOWN_NAMES;
use crate::text::natural;

/// Digits of a node id that people see, unless two nodes share them.
const ID_DIGITS: usize = 4;

/// A node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Ok,
    /// It has not been heard yet.
    Asked,
    /// Its version does not say what it does.
    Outdated,
    /// It gets no daemons for a while, because it was slow or has failed.
    Avoided,
    Cordoned,
    Maintenance,
    /// It does not answer, and for how many milliseconds.
    Silent(u64),
    /// The mesh does not know it any more, but logs or the verdict do.
    Gone,
}

impl State {
    /// Whether somebody has to look after the node.
    pub(crate) fn is_bad(self) -> bool {
        matches!(self, Self::Silent(_) | Self::Gone)
    }
}

/// A node.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) state: State,
    pub(crate) row: NodeRow,
    /// Daemons that run there.
    pub(crate) daemons: usize,
    /// Logs that it leads.
    pub(crate) leads: usize,
}

impl Node {
    /// Its answer, unless that is old.
    pub(crate) fn current(&self) -> Option<&Activity> {
        self.row.activity.as_ref().filter(|_| self.row.fault.is_none())
    }
}

/// A log, and the node that leads it.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) leader: u64,
    pub(crate) row: LogRow,
}

impl Log {
    /// Whether the mesh keeps it for itself, such as the history of a daemon.
    pub(crate) fn is_internal(&self) -> bool {
        INTERNAL.iter().any(|prefix| self.row.name.starts_with(prefix))
    }
}

/// Where the mesh has its own logs.
pub(crate) const INTERNAL: [&str; 2] = ["daemon/", "sys/"];

/// The nodes, daemons and logs of one reply, without duplicates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mesh {
    pub(crate) nodes: Vec<Node>,
    pub(crate) daemons: Vec<DaemonRow>,
    pub(crate) logs: Vec<Log>,
    /// With their nodes, the newest first.
    pub(crate) actions: Vec<(u64, ActionRow)>,
    pub(crate) frozen: Option<Frozen>,
    /// The avoid lists of all nodes.
    pub(crate) avoided: BTreeMap<u64, Avoided>,
    /// Nodes, daemons and logs that did not fit in the reply.
    pub(crate) more: [u64; 3],
    labels: BTreeMap<u64, String>,
    digits: usize,
}

/// Adds a thing, unless a node that was heard later has told it too.
fn put<K: Ord, T>(all: &mut BTreeMap<K, (u64, T)>, key: K, age_ms: u64, item: T) {
    match all.get(&key) {
        Some((known, _)) if *known <= age_ms => {}
        _ => drop(all.insert(key, (age_ms, item))),
    }
}

fn state_of(row: &NodeRow) -> State {
    let service = row.activity.as_ref().and_then(|activity| activity.service.as_deref());
    match (&row.fault, service) {
        _ if row.is_outdated => State::Outdated,
        // It is expected to be away.
        (_, Some("maintenance")) => State::Maintenance,
        (Some(_), _) => State::Silent(row.age_ms),
        (None, Some(_)) => State::Cordoned,
        (None, None) if row.activity.is_none() => State::Asked,
        (None, None) => State::Ok,
    }
}

impl Mesh {
    /// Reads an answer. `names` are those of machines that were known before, of which some are gone.
    pub(crate) fn new(
        overview: Overview,
        verdict: &net_health::Verdict,
        names: &mut BTreeMap<u64, String>,
    ) -> Self {
        let mut daemons = BTreeMap::new();
        let mut logs = BTreeMap::new();
        let mut mesh = Self::default();
        mesh.more[0] = overview.more_nodes;
        let heard: BTreeSet<_> =
            overview.nodes.iter().filter(|row| row.fault.is_none()).map(|row| row.node).collect();
        let is_away = |node| overview.more_nodes == 0 && !heard.contains(&node);
        for row in &overview.nodes {
            // An answer that is missing makes an older one count less.
            let age_ms = if row.fault.is_some() { row.age_ms.max(1) } else { 0 };
            let Some(activity) = &row.activity else { continue };
            for daemon in &activity.daemons {
                let mut daemon = daemon.clone();
                if row.fault.is_some() || daemon.host.is_some_and(is_away) {
                    "unknown".clone_into(&mut daemon.phase);
                }
                put(&mut daemons, daemon.name.clone(), age_ms, daemon);
            }
            for log in &activity.logs {
                let key = (log.name.clone(), log.id.clone());
                let silence =
                    row.fault.as_ref().map(|_| "old: its leader does not answer".to_owned());
                let log = LogRow { fault: silence.or(log.fault.clone()), ..log.clone() };
                put(&mut logs, key, age_ms, Log { leader: row.node, row: log });
            }
            mesh.more[1] += activity.more_daemons;
            mesh.more[2] += activity.more_logs;
            mesh.actions.extend(activity.actions.iter().map(|action| (row.node, action.clone())));
            if row.fault.is_none() {
                mesh.frozen = mesh.frozen.or(activity.frozen.clone());
                mesh.avoided.extend(activity.avoided.iter().map(|it| (it.node, it.clone())));
            }
        }
        mesh.daemons = daemons.into_values().map(|(_, daemon)| daemon).collect();
        mesh.logs = logs.into_values().map(|(_, log)| log).collect();
        mesh.daemons.sort_by_cached_key(|daemon| natural(&daemon.name));
        mesh.logs.sort_by_cached_key(|log| natural(&log.row.name));
        mesh.actions.sort_by_key(|(node, action)| (u64::MAX - action.at_ms, *node, action.id));
        mesh.list_nodes(overview.nodes, verdict, names);
        mesh.adopt_names(verdict);
        mesh
    }

    fn list_nodes(
        &mut self,
        rows: Vec<NodeRow>,
        verdict: &net_health::Verdict,
        names: &mut BTreeMap<u64, String>,
    ) {
        for row in &rows {
            if let Some(machine) = &row.machine
                && (names.len() < MAX_KNOWN_NAMES || names.contains_key(&row.node))
            {
                names.insert(row.node, machine.clone());
            }
        }
        let known: BTreeSet<u64> = rows.iter().map(|row| row.node).collect();
        let has_all = self.more[0] == 0;
        let members = self.logs.iter().flat_map(|log| log.row.members.iter().copied());
        let members = members.chain(verdict.nodes.iter().map(|node| node.node));
        let gone: BTreeSet<u64> =
            members.filter(|member| has_all && !known.contains(member)).collect();
        let gone = gone.into_iter().map(|node| {
            let machine = names
                .get(&node)
                .or_else(|| Some(&verdict.nodes.iter().find(|it| it.node == node)?.name))
                .cloned();
            (State::Gone, NodeRow { node, machine, ..NodeRow::default() })
        });
        let mut hosted = BTreeMap::<u64, usize>::new();
        for daemon in self.daemons.iter().filter(|daemon| daemon.phase != "stopped") {
            *hosted.entry(daemon.host.unwrap_or_default()).or_default() += 1;
        }
        let mut led = BTreeMap::<u64, usize>::new();
        for log in self.logs.iter().filter(|log| !log.is_internal()) {
            *led.entry(log.leader).or_default() += 1;
        }
        let rows = rows.into_iter().map(|row| (state_of(&row), row)).chain(gone);
        let nodes = rows.map(|(state, row)| Node {
            id: row.node,
            state: if state == State::Ok && self.avoided.contains_key(&row.node) {
                State::Avoided
            } else {
                state
            },
            daemons: hosted.get(&row.node).copied().unwrap_or_default(),
            leads: led.get(&row.node).copied().unwrap_or_default(),
            row,
        });
        self.nodes = nodes.collect();
        self.label();
        self.nodes.sort_by_cached_key(|node| (node.row.machine.as_deref().map(natural), node.id));
    }

    /// Gives each node a name that no other one has.
    fn label(&mut self) {
        let ids: Vec<String> = self.nodes.iter().map(|node| NodeId(node.id).to_string()).collect();
        self.digits = (ID_DIGITS..16)
            .find(|digits| {
                let short: BTreeSet<&str> = ids.iter().map(|id| &id[..*digits]).collect();
                short.len() == ids.len()
            })
            .unwrap_or(16);
        let mut count = BTreeMap::<&str, usize>::new();
        for machine in self.nodes.iter().filter_map(|node| node.row.machine.as_deref()) {
            *count.entry(machine).or_default() += 1;
        }
        let label = |node: &Node| {
            let id = &NodeId(node.id).to_string()[..self.digits];
            let label = match node.row.machine.as_deref() {
                Some(machine) if count.get(machine) == Some(&1) => machine.to_owned(),
                Some(machine) => format!("{machine}/{id}"),
                None => id.to_owned(),
            };
            (node.id, label)
        };
        self.labels = self.nodes.iter().map(label).collect();
    }

    /// Takes over the names of a verdict, which knows those of a cluster.
    fn adopt_names(&mut self, verdict: &net_health::Verdict) {
        let named = verdict.nodes.iter().filter(|node| node.name != NodeId(node.node).to_string());
        self.labels.extend(named.map(|node| (node.node, node.name.clone())));
        let names = net_health::Names(
            self.labels.iter().map(|(id, name)| (NodeId(*id), name.clone())).collect(),
        );
        for (_, action) in &mut self.actions {
            action.reason = names.apply(&action.reason);
        }
    }

    /// The first digits of a node's id, which commands accept.
    pub(crate) fn id(&self, node: u64) -> String {
        NodeId(node).to_string()[..self.digits.max(ID_DIGITS)].to_owned()
    }

    /// The name of a node.
    pub(crate) fn name(&self, node: u64) -> String {
        self.labels.get(&node).cloned().unwrap_or_else(|| self.id(node))
    }

    pub(crate) fn node(&self, id: u64) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    pub(crate) fn daemon(&self, name: &str) -> Option<&DaemonRow> {
        self.daemons.iter().find(|daemon| daemon.name == name)
    }

    pub(crate) fn log(&self, id: &str) -> Option<&Log> {
        self.logs.iter().find(|log| log.row.id == id)
    }
}
