//! The columns of the lists of `aspen mesh`, and the graph of the mesh.

pub(crate) use net_commands::{Column, Printer};
use net_commands::{shown, write_text};
use serde_json::Value;

use crate::failure::Failure;

pub(crate) const IDENTITY_COLUMNS: &[Column] =
    &[("NAME", "name"), ("NODE", "node"), ("IDENTITY", "identity")];
pub(crate) const ROUTE_COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("HOPS", "hops"),
    ("TIME", "time_us"),
    ("THROUGH", "next_hops"),
    ("HEARD", "silence_ms"),
];
pub(crate) const NODE_COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("HOPS", "hops"),
    ("TIME", "time_us"),
    ("SUBNET", "subnet"),
    ("ADDRESSES", "addrs"),
    ("NEIGHBOURS", "neighbours"),
];

pub(crate) fn peer_columns(has_reasons: bool) -> &'static [Column] {
    const ALL: &[Column] = &[
        ("NODE", "node"),
        ("STATE", "state"),
        ("ADDRESS", "addr"),
        ("RELAYED", "relayed"),
        ("ROUND TRIP", "round_trip_us"),
        ("HEARD", "silence_ms"),
        ("WEIGHT", "weight"),
        ("FAULTS", "faults"),
    ];
    if has_reasons { ALL } else { &ALL[..6] }
}

/// The mesh as a graph of Graphviz.
pub(crate) fn dot(members: &Value, printer: &Printer) -> Result<(), Failure> {
    if printer.is_json() {
        return Err(Failure::usage("--dot and --json cannot be used together"));
    }
    let mut text = "graph mesh {\n".to_owned();
    for member in members.as_array().into_iter().flatten() {
        let node = member["node"].as_str().unwrap_or_default();
        text.push_str(&format!("  \"{node}\";\n"));
        for neighbour in member["neighbours"].as_array().into_iter().flatten() {
            let other = neighbour["node"].as_str().unwrap_or_default();
            let time = shown("round_trip_us", &neighbour["round_trip_us"]);
            if node < other {
                text.push_str(&format!("  \"{node}\" -- \"{other}\" [label=\"{time}\"];\n"));
            }
        }
    }
    write_text(&format!("{text}}}\n")).map(drop)
}
