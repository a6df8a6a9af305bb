//! `log scrub`, and `log show` without a name: the replicas of each node.

use std::collections::BTreeMap;
use std::fmt::Write;

use net_node::NodeId;
use net_redex::{ByNode, DamagedLog, Logs, LogsError, Usage};
use serde_json::{Value, json};

use crate::{Column, Exit, Failure, Printer, scrubs};

const STATUS_COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("ZONE", "zone"),
    ("LOGS", "logs"),
    ("BYTES", "bytes"),
    ("FREE", "free_bytes"),
    ("DAMAGED", "damaged"),
    ("SCRUB", "scrub"),
    ("FAULT", "fault"),
];
const SCRUB_COLUMNS: &[Column] = &[
    ("NODE", "node"),
    ("LOGS", "logs"),
    ("BYTES", "bytes"),
    ("DAMAGED", "damaged"),
    ("REPAIRED", "repaired"),
    ("FAULT", "fault"),
];

fn rows(usages: &ByNode<Usage>, row: impl Fn(&Usage) -> Value) -> Value {
    let row = |(node, usage): (&NodeId, &Result<Usage, LogsError>)| {
        let mut row =
            usage.as_ref().map_or_else(|error| json!({ "fault": error.to_string() }), &row);
        row["node"] = json!(node.to_string());
        row
    };
    usages.iter().map(row).collect()
}

pub(super) async fn status(logs: &Logs, printer: &Printer) -> Result<(), Failure> {
    let rows = rows(&logs.usage().await?, |usage| {
        json!({
            "zone": usage.zone,
            "logs": usage.logs,
            "bytes": usage.bytes,
            "free_bytes": usage.free_bytes,
            "damaged": usage.damaged.len(),
            "scrub": if printer.is_json() { json!(usage.scrub) } else { json!(scrubs::summary(usage.scrub, usage.logs, "logs")) },
        })
    });
    printer.table(&rows, STATUS_COLUMNS)
}

pub(super) async fn scrub(logs: &Logs, waits: bool, printer: &Printer) -> Result<(), Failure> {
    let begun = logs.scrub().await?;
    if !waits {
        let count = begun.values().flatten().count();
        printer
            .note(&format!("{count} nodes read their logs; \"log show\" shows how far they are"));
        return ensure_all(&begun);
    }
    let mut usages =
        scrubs::wait(&begun, || logs.usage(), |it: &Usage| it.scrub, LogsError::Unreachable)
            .await?;
    usages.extend(begun.into_iter().filter_map(|(node, begun)| Some((node, Err(begun.err()?)))));
    let result = ensure_all(&usages).and_then(|()| ensure_sound(&usages));
    // With --json, a failure is the only document.
    if !printer.is_json() || result.is_ok() {
        let rows = rows(&usages, |Usage { scrub, .. }| {
            json!({
                "logs": scrub.items,
                "bytes": scrub.bytes,
                "damaged": scrub.damaged,
                "repaired": scrub.repaired,
            })
        });
        printer.table(&rows, SCRUB_COLUMNS)?;
    }
    result
}

fn ensure_all<T>(answers: &ByNode<T>) -> Result<(), Failure> {
    let mut faults = answers.iter().filter_map(|(node, it)| Some((node, it.as_ref().err()?)));
    let Some((node, error)) = faults.next() else { return Ok(()) };
    let count = faults.count() + 1;
    let text = format!("the logs of {count} nodes were not read. Node {node}: {error}");
    Err(Failure::new(Exit::Timeout, text))
}

fn ensure_sound(usages: &ByNode<Usage>) -> Result<(), Failure> {
    let mut damaged = BTreeMap::<&DamagedLog, usize>::new();
    for log in usages.values().flatten().flat_map(|usage| &usage.damaged) {
        *damaged.entry(log).or_default() += 1;
    }
    if damaged.is_empty() {
        return Ok(());
    }
    let mut text = String::from(
        "these logs are still damaged. The nodes keep trying to repair them, and \"log show NAME\" names the \
         files. Restore a log without a sound replica from a backup, or remove it with \"log rm NAME\":",
    );
    for (DamagedLog { name, replicas, .. }, count) in damaged {
        let _ = match replicas.saturating_sub(count) {
            0 => write!(text, "\n  {name}  no sound replica"),
            sound => write!(text, "\n  {name}  {sound} of {replicas} replicas are sound"),
        };
    }
    Err(Failure::other(text))
}
