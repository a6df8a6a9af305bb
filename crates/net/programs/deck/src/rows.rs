//! Builds the rows of the standard lists from the overview.

use net_console::{age, size};
use net_host::activity::{ActionRow, DaemonRow};

use crate::list::{Cell, Column, List, Row, Tone};
use crate::mesh::{Log, Node, State};
use crate::{Id, Model, View, map};

const NODES: &[Column] = &[
    Column::text("NAME", 10, 0),
    Column::text("ID", 4, 1),
    Column::text("STATE", 12, 0),
    Column::number("CPU", 3),
    Column::number("MEMORY", 4),
    Column::number("DAEMONS", 2),
    Column::number("LEADS", 6),
    Column::number("DISK FREE", 5),
    Column::number("ROUND TRIP", 7),
];
const DAEMONS: &[Column] = &[
    Column::text("NAME", 12, 0),
    Column::text("STATE", 10, 0),
    Column::text("NODE", 10, 1),
    Column::number("CPU", 5),
    Column::number("SIZE", 6),
    Column::number("EVENTS/S", 4),
    Column::number("LAG", 3),
    Column::number("READ", 8),
    Column::text("INPUTS", 8, 7),
    Column::text("OUTPUT", 8, 9),
    Column::text("REASON", 10, 2),
];
const LOGS: &[Column] = &[
    Column::text("NAME", 12, 0),
    Column::text("LEADER", 8, 2),
    Column::number("REPLICAS", 0),
    Column::number("EVENTS", 1),
    Column::number("EVENTS/S", 5),
    Column::number("SIZE", 4),
    Column::text("PROBLEM", 10, 3),
];
const ACTIONS: &[Column] = &[
    Column::number("AGO", 2),
    Column::text("NODE", 8, 3),
    Column::text("RESULT", 7, 0),
    Column::text("ACTION", 16, 0),
    Column::text("REASON", 10, 4),
];

/// All rows of the open tab.
pub(crate) fn list(model: &Model) -> List {
    let mesh = &model.mesh;
    let (columns, rows, more) = match model.view() {
        View::Nodes => {
            (NODES, mesh.nodes.iter().map(|it| of_node(model, it)).collect(), mesh.more[0])
        }
        View::Daemons => {
            (DAEMONS, mesh.daemons.iter().map(|it| of_daemon(model, it)).collect(), mesh.more[1])
        }
        View::Logs => (LOGS, mesh.logs.iter().map(|it| of_log(model, it)).collect(), mesh.more[2]),
        View::Failures => {
            (&[][..], (0..model.failures.len()).map(|at| of_failure(model, at)).collect(), 0)
        }
        View::Actions => (
            ACTIONS,
            mesh.actions.iter().map(|(node, it)| of_action(model, *node, it)).collect(),
            0,
        ),
        View::Map => return map::round_trips(model),
        View::Subnets => return map::subnets(model),
        View::Blobs | View::Audit | View::Extra { .. } => {
            return model.supplied.clone().unwrap_or_default();
        }
    };
    let is_partial = model.is_partial() && matches!(model.view(), View::Daemons | View::Logs);
    let note = is_partial
        .then(|| "Rows without a leader that answers are missing. See 4 Failures".to_owned());
    List { rows, more, note, ..List::new(columns) }
}

/// The state of a node in words.
pub(crate) fn state(state: State) -> (String, Tone) {
    match state {
        State::Ok => ("ok".to_owned(), Tone::Good),
        State::Asked => ("connecting".to_owned(), Tone::Busy),
        State::Outdated => ("outdated".to_owned(), Tone::Busy),
        State::Avoided => ("avoided".to_owned(), Tone::Busy),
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

/// Thousandths of a core, in percent of one core.
pub(crate) fn cpu(millicores: Option<u64>) -> Cell {
    Cell::of(millicores, |millicores| format!("{} %", millicores / 10))
}

fn of_node(model: &Model, node: &Node) -> Row {
    let (state, tone) = state(node.state);
    let activity = node.current();
    let count = |count: usize| Cell::count(activity.map(|_| count as u64));
    let free = activity.filter(|activity| activity.disk_bytes > 0).map(|activity| {
        let percent = activity.free_bytes.saturating_mul(100) / activity.disk_bytes;
        Cell::of(activity.free_bytes, |free| format!("{} ({percent} %)", size(free)))
    });
    let cells = [
        model.mesh.name(node.id).into(),
        model.mesh.id(node.id).into(),
        state.into(),
        cpu(model.rates.of(node.id, Id::Node(node.id))),
        Cell::bytes(activity.and_then(|activity| activity.usage.memory_bytes)),
        count(node.daemons),
        count(node.leads),
        free.unwrap_or_default(),
        Cell::of(node.row.round_trip_us.filter(|_| !node.state.is_bad()), round_trip),
    ];
    Row::new(Id::Node(node.id), tone, cells)
}

fn of_daemon(model: &Model, daemon: &DaemonRow) -> Row {
    let node = match (daemon.host, daemon.target) {
        (_, Some(to)) if daemon.host != Some(to) => format!("→ {}", model.mesh.name(to)),
        (Some(node), _) => model.mesh.name(node),
        (None, _) => String::new(),
    };
    let tone = match daemon.phase.as_str() {
        "running" => Tone::Good,
        "stopped" if daemon.is_healthy() => Tone::Plain,
        "starting" => Tone::Busy,
        _ => Tone::Bad,
    };
    let id = Id::Daemon(daemon.name.clone());
    let usage = model.rates.usage(daemon);
    let cells = [
        Cell::from(&daemon.name),
        Cell::from(&daemon.phase),
        node.into(),
        cpu(usage.map(|usage| usage.millicores)),
        Cell::bytes(usage.map(|usage| usage.state_bytes).filter(|bytes| *bytes > 0)),
        Cell::count(daemon.host.and_then(|host| model.rates.of(host, id.clone()))),
        model.rates.lag(daemon).map_or_else(|| "?".into(), Cell::count),
        Cell::count(daemon.read),
        daemon.inputs.join(", ").into(),
        daemon.output.as_deref().unwrap_or_default().into(),
        daemon.reason.as_deref().unwrap_or_default().into(),
    ];
    Row::new(id, tone, cells)
}

fn of_log(model: &Model, log: &Log) -> Row {
    let row = &log.row;
    let all = log.row.members.len() as u64;
    let id = Id::Log(log.row.id.clone());
    let tone = match () {
        () if row.fault.is_some() || row.in_contact < row.needed => Tone::Bad,
        () if row.in_contact < all => Tone::Busy,
        () => Tone::Good,
    };
    let cells = [
        Cell::from(&row.name),
        model.mesh.name(log.leader).into(),
        format!("{}/{all}", row.in_contact.min(all)).into(),
        Cell::count(row.next),
        Cell::count(model.rates.of(log.leader, id.clone())),
        Cell::bytes(row.bytes),
        row.fault.as_deref().unwrap_or_default().into(),
    ];
    Row { is_hidden: log.is_internal(), ..Row::new(id, tone, cells) }
}

fn of_failure(model: &Model, at: usize) -> Row {
    let failure = &model.failures[at];
    // Several may be about one thing, and their texts have ages.
    let same = model.failures[..at].iter().filter(|other| other.about == failure.about);
    let id = Id::Failure(Box::new(failure.about.clone()), same.count());
    Row::new(id, Tone::Bad, [&failure.subject, &failure.text, &failure.command].map(Cell::from))
}

fn of_action(model: &Model, node: u64, action: &ActionRow) -> Row {
    let tone = match action.outcome.as_str() {
        "done" => Tone::Good,
        "failed" => Tone::Bad,
        _ => Tone::Busy,
    };
    let outcome = match action.attempts {
        0 | 1 => action.outcome.clone(),
        attempts => format!("{} ×{attempts}", action.outcome),
    };
    let cells = [
        Cell::millis(model.now_ms.saturating_sub(action.at_ms)),
        model.mesh.name(node).into(),
        outcome.into(),
        format!("{} {}", action.what, action.subject).into(),
        action.error.as_ref().unwrap_or(&action.reason).into(),
    ];
    Row::new(Id::Action(node, action.id), tone, cells)
}
