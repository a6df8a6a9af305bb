//! The `aspen log recover` command: says what would be lost, then continues logs with the remaining copies.

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::NodeId;
use net_redex::{Logs, LogsError, NAMES_LOG, Report};

use super::RecoverLog;
use crate::input::confirm;
use crate::{Columns, Exit, Failure, Mesh, Printer, columns};

const RECOVERED: Columns<Plan> =
    columns!(|it| { log: it.log, node: it.node.to_string(), next: it.next });
/// Logs that are looked at or recovered at once.
const AT_ONCE: usize = 16;

/// How one log is to continue.
struct Plan {
    /// The log's name, or its id if it has lost the name.
    log: String,
    node: NodeId,
    /// The sequence number after the events of the copy.
    next: u64,
    /// What would be lost, for people.
    loss: String,
}

impl Plan {
    /// Chooses the copy of `from`, or else the newest one.
    fn new(log: &str, report: &Report, from: Option<NodeId>) -> Result<Self, Failure> {
        let copies = report.reachable().filter(|it| from.is_none_or(|from| from.0 == it.node));
        let copy = copies.max_by_key(|copy| copy.freshness()).ok_or_else(|| match from {
            Some(from) => {
                Failure::new(Exit::NotFound, format!("the node {from} has no copy of {log}"))
            }
            None => Failure::new(Exit::NotConnected, format!("no copy of {log} can be reached")),
        })?;
        let node = NodeId(copy.node);
        let next = copy.next;
        let mut loss = format!("{log}: the node {node} has the events before {next}");
        match report.replicas.len() - report.reachable().count() {
            0 => loss.push_str(". Newer events are lost"),
            silent => loss.push_str(&format!(
                ". Newer events on the {silent} replicas that do not answer will be lost, also if these are only \
                 cut off and still work"
            )),
        }
        for other in report.reachable() {
            let what = if other.freshness() > copy.freshness() {
                "has a newer copy, and will lose events that may have been acknowledged"
            } else if other.next > next {
                "has more events, from an earlier leader. No majority had them, and they will be lost"
            } else {
                continue;
            };
            loss = format!("{loss}. The node {} {what}", NodeId(other.node));
        }
        Ok(Self { log: log.to_owned(), node, next, loss })
    }

    async fn run(&self, logs: &Logs) -> Result<&Self, Failure> {
        logs.recover(&self.log, self.node).await?;
        Ok(self)
    }
}

pub(super) async fn run(
    mesh: &Mesh,
    options: &RecoverLog,
    printer: &Printer,
) -> Result<(), Failure> {
    let from = match &options.from {
        Some(from) => Some(mesh.resolve(from).await?.entity_id.node_id()),
        None => None,
    };
    let logs = mesh.logs();
    let Some(name) = &options.log else { return all(&logs, from, options.yes, printer).await };
    let plan = Plan::new(name, &logs.status(name).await?, from)?;
    printer.note(&plan.loss);
    if !options.yes {
        confirm(&format!("Continue {name} with this copy?"))?;
    }
    printer.record(&RECOVERED.json(plan.run(&logs).await?))
}

/// The plan for a log, if it needs a recovery.
async fn plan(logs: &Logs, name: &str, from: Option<NodeId>) -> Result<Option<Plan>, Failure> {
    match logs.status(name).await {
        Ok(report) if report.needs_recovery() => Plan::new(name, &report, from).map(Some),
        // A cluster has its names in its store, and a token may not allow that log.
        Err(LogsError::NotFound { .. } | LogsError::Denied(_)) if name == NAMES_LOG => Ok(None),
        Ok(_) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn all(
    logs: &Logs,
    from: Option<NodeId>,
    yes: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let (known, _) = logs.list_known().await?;
    let mut names = vec![NAMES_LOG];
    for log in &known {
        // A log whose manifest is damaged has no id, and is listed by its name too.
        let key = if log.is_nameless { &log.manifest.id } else { &log.manifest.name };
        names.extend((!key.is_empty()).then_some(key.as_str()));
    }
    let found = iter(names).map(|name| plan(logs, name, from)).buffered(AT_ONCE);
    let mut plans = Vec::new();
    let mut failures = Vec::new();
    for plan in found.collect::<Vec<_>>().await {
        match plan {
            Ok(plan) => plans.extend(plan),
            Err(failure) => failures.push(failure),
        }
    }
    plans.iter().for_each(|plan| printer.note(&plan.loss));
    if !yes && !plans.is_empty() {
        confirm(&format!("Continue {} logs with these copies?", plans.len()))?;
    }
    // The list of names comes first, and alone: the other logs are found through it.
    let (list, others) = plans.split_at(plans.iter().take_while(|it| it.log == NAMES_LOG).count());
    let mut rows = Vec::new();
    for plans in [list, others] {
        let done = iter(plans).map(|plan| plan.run(logs)).buffered(AT_ONCE);
        for done in done.collect::<Vec<_>>().await {
            done.map_or_else(|failure| failures.push(failure), |row| rows.push(row));
        }
    }
    if plans.is_empty() && failures.is_empty() {
        printer.note("no log needs a recovery");
    }
    printer.list(&RECOVERED, rows)?;
    let Some(exit) = failures.first().map(|failure| failure.exit) else { return Ok(()) };
    // A freeze refuses them all for the same reason.
    if exit == Exit::Denied {
        let text = format!("{} logs were not recovered: {}", failures.len(), failures[0].message);
        return Err(Failure::new(exit, text));
    }
    failures.iter().for_each(|failure| printer.note(&failure.message));
    Err(Failure::new(
        exit,
        format!(
            "{} logs were not recovered. Remove a log of which no copy is left with `aspen log rm`. If that is \
             {NAMES_LOG}, run `aspen mesh init-logs --force` first",
            failures.len()
        ),
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use net_redex::Manifest;
    use serde_json::{Value, json};

    use super::*;

    /// A log whose nodes 1, 2, .. have copies with these generations, last terms and lengths.
    fn report(copies: &[(u64, u64, u64)]) -> Report {
        let copy = |(node, (generation, last_term, next)): (u64, &(u64, u64, u64))| {
            json!({
                "node": node, "role": "candidate", "next": next, "bytes": 0, "fault": null,
                "generation": generation, "last_term": last_term,
            })
        };
        let manifest = Manifest::default();
        let log = json!({ "manifest": manifest, "term": 0, "first": 0, "next": 0, "events": 0 });
        let replicas: Value = (1..).zip(copies).map(copy).collect();
        serde_json::from_value(json!({ "log": log, "replicas": replicas })).unwrap()
    }

    #[test]
    fn the_newest_copy_is_chosen_and_not_the_longest() {
        let chosen = |copies| Plan::new("x", &report(copies), None).unwrap().node.0;
        assert_eq!(chosen(&[(0, 1, 5), (0, 2, 3), (0, 2, 2)]), 2);
        assert_eq!(chosen(&[(0, 9, 5), (1, 2, 3)]), 2);
        assert_eq!(chosen(&[(0, 1, 5), (1, 0, 0)]), 1, "an empty copy has nothing newer");
        let report = report(&[(0, 1, 5), (0, 2, 3)]);
        let loss = |from| Plan::new("x", &report, from).unwrap().loss;
        assert!(loss(None).contains("from an earlier leader"), "{}", loss(None));
        assert!(loss(Some(NodeId(1))).contains("has a newer copy"));
    }
}
