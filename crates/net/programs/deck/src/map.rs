//! The map tab: round-trip times between nodes, and subnets.
//!
//! The map is a matrix. Nine nodes have 36 links, and a drawing with their numbers does not fit in 80 columns.

use std::collections::BTreeMap;

use crate::limits::MAX_MAP_COLUMNS;
use crate::list::{Cell, Column, List, Row, Tone};
use crate::mesh::{Node, State};
use crate::rows::{cpu, round_trip, state};
use crate::text::natural;
use crate::{Id, Model};

const LEGEND: &str =
    "Round trips in ms   · not a near peer   ◆ in service   ◈ gets no work   ◇ away";
const NODE: &[Column] =
    &[Column::text("NAME", 10, 0), Column::text("ID", 4, 0), Column::text("STATE", 12, u8::MAX)];
const SUBNETS: &[Column] = &[
    Column::text("SUBNET", 15, 0),
    Column::text("STATE", 8, 0),
    Column::number("NODES", 0),
    Column::number("DAEMONS", 1),
    Column::number("CPU", 2),
    Column::number("MEMORY", 3),
    Column::text("MEMBERS", 12, 4),
];

fn link(from: &Node, to: &Node) -> Cell {
    let told = |by: &Node, of: &Node| {
        by.row.neighbours.iter().find(|(peer, _)| *peer == of.id).map(|it| it.1)
    };
    match told(from, to).or_else(|| told(to, from)) {
        _ if from.id == to.id => "╲".into(),
        _ if [from, to].iter().any(|node| node.current().is_none()) => "?".into(),
        Some(micros) => Cell::of(micros.max(1), |micros| round_trip(micros).replace(" ms", "")),
        None => "·".into(),
    }
}

/// A row and a column for each node that passes the filter.
pub(crate) fn round_trips(model: &Model) -> List {
    let mesh = &model.mesh;
    let filter = model.list().filter.to_lowercase();
    let row = |node: &Node| {
        let mark = match node.state {
            State::Ok | State::Outdated => '◆',
            State::Avoided | State::Cordoned | State::Maintenance => '◈',
            State::Asked | State::Silent(_) | State::Gone => '◇',
        };
        let (state, tone) = state(node.state);
        let name = format!("{mark} {}", mesh.name(node.id));
        Row::new(Id::Node(node.id), tone, [name, mesh.id(node.id), state].map(Cell::from))
    };
    let mut list = List { note: Some(LEGEND.to_owned()), more: mesh.more[0], ..List::new(NODE) };
    let nodes: Vec<&Node> = mesh.nodes.iter().filter(|node| row(node).matches(&filter)).collect();
    list.rows.extend(nodes.iter().map(|node| row(node)));
    for (to, rank) in nodes.iter().take(MAX_MAP_COLUMNS).zip(1..) {
        list.columns.push(Column { title: mesh.id(to.id).into(), ..Column::number("", rank) });
        list.rows.iter_mut().zip(&nodes).for_each(|(row, from)| row.cells.push(link(from, to)));
    }
    list
}

/// A row for each subnet, which includes the subnets below it.
pub(crate) fn subnets(model: &Model) -> List {
    let mut subnets = BTreeMap::<_, Vec<&Node>>::new();
    for node in &model.mesh.nodes {
        let own = node.row.subnet.as_deref().unwrap_or("unknown");
        let above = own.match_indices('.').map(|(at, _)| &own[..at]);
        for name in above.chain([own]).chain((own != "root").then_some("root")) {
            subnets.entry((name != "root", natural(name), name)).or_default().push(node);
        }
    }
    let mut list = List::new(SUBNETS);
    for ((_, _, name), nodes) in subnets {
        let (state, tone) = match nodes.iter().filter(|node| node.current().is_none()).count() {
            0 => ("ok".to_owned(), Tone::Good),
            away => (format!("{away} away"), Tone::Bad),
        };
        let sum = |of: &dyn Fn(&Node) -> Option<u64>| {
            nodes.iter().filter_map(|node| of(node)).reduce(u64::saturating_add)
        };
        let members: Vec<_> = nodes.iter().map(|node| model.mesh.name(node.id)).collect();
        let cells = [
            name.into(),
            state.into(),
            Cell::count(nodes.len() as u64),
            Cell::count(sum(&|node| Some(node.daemons as u64))),
            cpu(sum(&|node| model.rates.of(node.id, Id::Node(node.id)))),
            Cell::bytes(sum(&|node| node.current()?.usage.memory_bytes)),
            members.join(" ").into(),
        ];
        list.push(name, tone, cells);
    }
    list
}
