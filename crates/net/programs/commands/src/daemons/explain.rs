//! The `aspen daemon show`, `aspen daemon why` and `aspen daemon lineage` commands.

use data_encoding::HEXLOWER;
use net_daemons::{Ancestor, Daemons, NodeScore, group_of};
use serde_json::json;

use super::Described;
use crate::mesh::node_id;
use crate::{Columns, Failure, Printer, columns};

/// The score of a node, and whether the daemon runs there.
const SCORE: Columns<(NodeScore, bool)> = columns!(|(it, is_host)| {
    node: node_id(it.node),
    zone: it.zone,
    replicas_in_zone: it.siblings[0],
    points: known(it, it.points()),
    other_daemons: known(it, it.daemons.into()),
    cpu_percent "CPU %": known(it, it.cpu_percent),
    distance_ms "TO INPUTS": known(it, it.distance_ms),
    note: note(it, *is_host);
    replicas_on_machine: it.siblings[1],
    replicas_on_node: it.siblings[2],
});
const ANCESTOR: Columns<Ancestor> = columns!(|it| {
    name "ANCESTOR": it.name,
    state: it.is_present.map_or("unknown", |is| if is { "exists" } else { "removed" }),
    forked_at "FORKED AT EVENT": it.forked_at,
    proof: it.fault.as_deref().unwrap_or("valid");
    identity: it.identity,
    state_hash: HEXLOWER.encode(&it.state_hash),
    chain_head: HEXLOWER.encode(&it.chain_head),
});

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

/// A number of a score, if its node has answered.
fn known(score: &NodeScore, number: f64) -> Option<u64> {
    score.has_answered.then_some(number.round() as u64)
}

fn note(score: &NodeScore, is_host: bool) -> Option<String> {
    let here = is_host.then(|| "runs here".to_owned());
    let notes: Vec<_> = here.into_iter().chain(obstacles(score)).collect();
    (!notes.is_empty()).then(|| notes.join("; "))
}

pub(super) async fn why(daemons: &Daemons, name: &str, printer: &Printer) -> Result<(), Failure> {
    let found = daemons.why(name).await?;
    let host = found.host;
    let mut record = json!({ "name": name, "node": host.map(node_id), "reason": found.reason, "outlook": found.outlook });
    let scores = found.nodes.into_iter().map(|score| {
        let is_host = host == Some(score.node);
        (score, is_host)
    });
    if printer.is_json() {
        record["nodes"] = scores.map(|score| SCORE.json(&score)).collect();
        return printer.record(&record);
    }
    if !printer.is_csv() {
        printer.record(&record)?;
    }
    printer.list(&SCORE, scores)
}

pub(super) async fn lineage(
    daemons: &Daemons,
    name: &str,
    printer: &Printer,
) -> Result<(), Failure> {
    let ancestors = daemons.lineage(name).await?;
    if ancestors.is_empty() {
        printer.note(&format!("{name} is not a fork"));
    }
    printer.list(&ANCESTOR, &ancestors)?;
    match ancestors.iter().find(|ancestor| ancestor.fault.is_some()) {
        Some(ancestor) => Err(Failure::other(format!(
            "{name} cannot prove that it descends from {}",
            ancestor.name
        ))),
        None => Ok(()),
    }
}

/// A daemon. The first replica has the name of its group, so it also tells how the others are.
pub(super) async fn describe(daemons: &Daemons, name: &str) -> Result<Described, Failure> {
    let mut first = daemons.show(name).await?;
    let mut problems = Vec::new();
    if first.settings.replicas > 1 && group_of(name).1 == 0 {
        for name in (1..first.settings.replicas).map(|index| format!("{name}/{index}")) {
            let found = daemons.show(&name).await;
            first.dropped += found.as_ref().map_or(0, |it| it.dropped);
            first.lag =
                first.lag.zip(found.as_ref().ok().and_then(|it| it.lag)).map(|(a, b)| a.max(b));
            let problem = found.map_or_else(
                |error| Some(error.to_string()),
                |it| it.reason.or((it.phase != first.phase).then_some(it.phase)),
            );
            problems.extend(problem.map(|problem| format!("{name}: {problem}")));
        }
    }
    Ok((first, (!problems.is_empty()).then(|| problems.join("; "))))
}
