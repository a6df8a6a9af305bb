//! `daemon status`, `daemon why` and `daemon lineage`.

use data_encoding::HEXLOWER;
use net_daemons::{Ancestor, Daemons, NodeScore, group_of};
use net_node::NodeId;
use serde_json::{Value, json};

use crate::{Column, Failure, Printer};

const SCORES: &[Column] = &[
    ("NODE", "node"),
    ("ZONE", "zone"),
    ("REPLICAS IN ZONE", "replicas_in_zone"),
    ("POINTS", "points"),
    ("OTHER DAEMONS", "other_daemons"),
    ("CPU %", "cpu_percent"),
    ("TO INPUTS", "distance_ms"),
    ("NOTE", "note"),
];
const ANCESTORS: &[Column] = &[
    ("ANCESTOR", "name"),
    ("STATE", "state"),
    ("FORKED AT EVENT", "forked_at"),
    ("PROOF", "proof"),
];

/// The reasons against a node.
pub(crate) fn obstacles(score: &NodeScore) -> Vec<String> {
    let avoided = score
        .avoided
        .as_ref()
        .map(|it| format!("avoided for {} s: {}", it.left_ms / 1_000, it.reason));
    let notes = [
        (!score.is_able, "lacks the program or the requirement"),
        (score.is_closed, "out of service"),
        (!score.has_answered, "does not answer"),
        (score.is_new, "has just started"),
    ];
    notes
        .iter()
        .filter(|(is_true, _)| *is_true)
        .map(|(_, note)| (*note).to_owned())
        .chain(avoided)
        .collect()
}

fn score(score: &NodeScore, host: Option<u64>) -> Value {
    let here = (host == Some(score.node)).then(|| "runs here".to_owned());
    let notes: Vec<_> = here.into_iter().chain(obstacles(score)).collect();
    let known = |number: f64| score.has_answered.then_some(number.round() as u64);
    json!({
        "node": NodeId(score.node).to_string(),
        "zone": score.zone,
        "replicas_in_zone": score.siblings[0],
        "replicas_on_machine": score.siblings[1],
        "replicas_on_node": score.siblings[2],
        "points": known(score.points()),
        "other_daemons": known(score.daemons.into()),
        "cpu_percent": known(score.cpu_percent),
        "distance_ms": known(score.distance_ms),
        "note": (!notes.is_empty()).then(|| notes.join("; ")),
    })
}

pub(super) async fn why(daemons: &Daemons, name: &str, printer: &Printer) -> Result<(), Failure> {
    let found = daemons.why(name).await?;
    let node = found.host.map(|node| NodeId(node).to_string());
    let mut record =
        json!({ "name": name, "node": node, "reason": found.reason, "outlook": found.outlook });
    let scores = found.nodes.iter().map(|it| score(it, found.host)).collect();
    if printer.is_json() {
        record["nodes"] = scores;
        return printer.record(&record);
    }
    printer.record(&record)?;
    printer.table(&scores, SCORES)
}

pub(super) async fn lineage(
    daemons: &Daemons,
    name: &str,
    printer: &Printer,
) -> Result<(), Failure> {
    let ancestors = daemons.lineage(name).await?;
    let row = |ancestor: &Ancestor| {
        json!({
            "name": ancestor.name,
            "identity": ancestor.identity,
            "state": ancestor.is_present.map_or("unknown", |is| if is { "exists" } else { "removed" }),
            "forked_at": ancestor.forked_at,
            "state_hash": HEXLOWER.encode(&ancestor.state_hash),
            "chain_head": HEXLOWER.encode(&ancestor.chain_head),
            "proof": ancestor.fault.as_deref().unwrap_or("valid"),
        })
    };
    if ancestors.is_empty() {
        printer.note(&format!("{name} is not a fork"));
    }
    printer.table(&ancestors.iter().map(row).collect(), ANCESTORS)?;
    match ancestors.iter().find(|ancestor| ancestor.fault.is_some()) {
        Some(ancestor) => Err(Failure::other(format!(
            "{name} cannot prove that it descends from {}",
            ancestor.name
        ))),
        None => Ok(()),
    }
}

/// A daemon. The first replica has the name of its group, so it also tells how the others are.
pub(super) async fn status(daemons: &Daemons, name: &str) -> Result<Value, Failure> {
    let first = daemons.show(name).await?;
    let mut status = super::shown(&first);
    if first.settings.replicas > 1 && group_of(name).1 == 0 {
        let mut lag = first.lag;
        let mut problems = Vec::new();
        for name in (1..first.settings.replicas).map(|index| format!("{name}/{index}")) {
            let found = daemons.show(&name).await;
            lag = lag.zip(found.as_ref().ok().and_then(|it| it.lag)).map(|(a, b)| a.max(b));
            let problem = found.map_or_else(
                |error| Some(error.to_string()),
                |it| it.reason.or((it.phase != first.phase).then_some(it.phase)),
            );
            problems.extend(problem.map(|problem| format!("{name}: {problem}")));
        }
        status["lag"] = json!(lag);
        status["replica_problems"] = json!((!problems.is_empty()).then(|| problems.join("; ")));
    }
    Ok(status)
}
