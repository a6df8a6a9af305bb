//! The rows of each list.

use net_console::{Number, age, size};
use net_types::NodeId;

use crate::mesh::{INTERNAL, Log, Node, State};
use crate::model::{Id, Model, View};
use crate::text::clean;

/// How a thing is, for colours. Words say the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tone {
    #[default]
    Plain,
    Good,
    Busy,
    Bad,
}

/// A row of a list.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) id: Id,
    /// What its page is about, if that is something else.
    pub(crate) about: Option<Id>,
    pub(crate) cells: Vec<String>,
    /// What a filter finds beside the cells, such as the whole id.
    key: String,
    pub(crate) tone: Tone,
    /// Whether it is left out unless a filter means it.
    pub(crate) is_hidden: bool,
}

impl Row {
    fn new<const N: usize>(id: Id, tone: Tone, cells: [String; N]) -> Self {
        let cells = cells.iter().map(|cell| clean(cell)).collect();
        let key = match &id {
            Id::Node(node) => NodeId(*node).to_string(),
            Id::Log(log) => log.clone(),
            Id::Daemon(_) | Id::Action(..) | Id::Failure(..) => String::new(),
        };
        Self { id, about: None, cells, key, tone, is_hidden: false }
    }

    /// Whether each word of a filter is in one of the cells.
    pub(crate) fn matches(&self, filter: &str) -> bool {
        let is_in = |word: &str| self.cells.iter().any(|cell| cell.to_lowercase().contains(word));
        let has = |word: &str| self.key.starts_with(word) || is_in(word);
        // The mesh has a log for each daemon, which few people look for.
        let is_meant = || INTERNAL.iter().any(|prefix| filter.starts_with(prefix));
        (!self.is_hidden || is_meant()) && filter.split_whitespace().all(has)
    }
}

/// All rows of a list.
pub(crate) fn rows(model: &Model, view: View) -> Vec<Row> {
    let mesh = &model.mesh;
    match view {
        View::Nodes => mesh.nodes.iter().map(|node| of_node(model, node)).collect(),
        View::Daemons => mesh
            .daemons
            .iter()
            .map(|daemon| {
                let node = match (daemon.host, daemon.target) {
                    (_, Some(to)) if daemon.host != Some(to) => format!("→ {}", mesh.name(to)),
                    (Some(node), _) => mesh.name(node),
                    (None, _) => String::new(),
                };
                let tone = match daemon.phase.as_str() {
                    "running" => Tone::Good,
                    "stopped" if daemon.is_healthy() => Tone::Plain,
                    "starting" => Tone::Busy,
                    _ => Tone::Bad,
                };
                let reason = daemon.reason.clone().unwrap_or_default();
                let read = Number(daemon.read).to_string();
                let (inputs, output) = (daemon.inputs.join(", "), daemon.output.clone());
                let (name, phase) = (daemon.name.clone(), daemon.phase.clone());
                let cells = [name, phase, node, read, inputs, output.unwrap_or_default(), reason];
                Row::new(Id::Daemon(daemon.name.clone()), tone, cells)
            })
            .collect(),
        View::Logs => mesh.logs.iter().map(|log| of_log(model, log)).collect(),
        View::Failures => model
            .failures
            .iter()
            .enumerate()
            .map(|(at, failure)| {
                let (subject, text) = (failure.subject.clone(), failure.text.clone());
                let cells = [subject, text, failure.command.clone()];
                // Several may be about one thing, and their texts have ages.
                let same = model.failures[..at].iter().filter(|other| other.about == failure.about);
                let id = Id::Failure(Box::new(failure.about.clone()), same.count());
                Row { about: Some(failure.about.clone()), ..Row::new(id, Tone::Bad, cells) }
            })
            .collect(),
        View::Actions => mesh
            .actions
            .iter()
            .map(|(node, action)| {
                let ago = age(model.now_ms.saturating_sub(action.at_ms) / 1_000);
                let tone = match action.outcome.as_str() {
                    "done" => Tone::Good,
                    "failed" => Tone::Bad,
                    _ => Tone::Busy,
                };
                let outcome = match action.attempts {
                    0 | 1 => action.outcome.clone(),
                    attempts => format!("{} ×{attempts}", action.outcome),
                };
                let what = format!("{} {}", action.what, action.subject);
                let reason = action.error.as_ref().unwrap_or(&action.reason).clone();
                let cells = [ago, mesh.name(*node), outcome, what, reason];
                Row::new(Id::Action(*node, action.id), tone, cells)
            })
            .collect(),
    }
}

/// The state of a node in words.
pub(crate) fn state(state: State) -> (String, Tone) {
    match state {
        State::Ok => ("ok".to_owned(), Tone::Good),
        State::Asked => ("connecting".to_owned(), Tone::Busy),
        State::Outdated => ("outdated".to_owned(), Tone::Busy),
        State::Cordoned => ("cordoned".to_owned(), Tone::Busy),
        State::Maintenance => ("maintenance".to_owned(), Tone::Busy),
        State::Silent(0) => ("silent".to_owned(), Tone::Bad),
        State::Silent(age_ms) => (format!("silent {}", age(age_ms / 1_000)), Tone::Bad),
        State::Gone => ("gone".to_owned(), Tone::Bad),
    }
}

/// Microseconds as milliseconds.
pub(crate) fn round_trip(micros: u64) -> String {
    match micros {
        0 => String::new(),
        1..10_000 => format!("{}.{} ms", micros / 1_000, micros / 100 % 10),
        _ => format!("{} ms", micros / 1_000),
    }
}

fn of_node(model: &Model, node: &Node) -> Row {
    let (state, tone) = state(node.state);
    let activity = node.row.activity.as_ref().filter(|_| !node.state.is_bad());
    let count = |count: usize| activity.map_or(String::new(), |_| Number(count as u64).to_string());
    let free = activity.filter(|activity| activity.disk_bytes > 0).map(|activity| {
        let percent = activity.free_bytes.saturating_mul(100) / activity.disk_bytes;
        format!("{} ({percent} %)", size(activity.free_bytes))
    });
    let trip = node.row.round_trip_us.filter(|_| !node.state.is_bad()).unwrap_or_default();
    let cells = [
        node.row.machine.clone().unwrap_or_else(|| model.mesh.id(node.id)),
        model.mesh.id(node.id),
        state,
        round_trip(trip),
        count(node.daemons),
        count(node.leads),
        free.unwrap_or_default(),
    ];
    Row::new(Id::Node(node.id), tone, cells)
}

fn of_log(model: &Model, log: &Log) -> Row {
    let (row, all) = (&log.row, log.row.members.len() as u64);
    let tone = match () {
        () if row.fault.is_some() || row.in_contact < row.needed => Tone::Bad,
        () if row.in_contact < all => Tone::Busy,
        () => Tone::Good,
    };
    let cells = [
        row.name.clone(),
        model.mesh.name(log.leader),
        format!("{}/{all}", row.in_contact.min(all)),
        row.next.map_or(String::new(), |next| Number(next).to_string()),
        size(row.bytes),
        row.fault.clone().unwrap_or_default(),
    ];
    Row { is_hidden: log.is_internal(), ..Row::new(Id::Log(row.id.clone()), tone, cells) }
}
