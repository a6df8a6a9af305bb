//! Prints a health verdict, for `aspen mesh health` and `aspen cluster health`.

use std::time::Duration;

use net_health::{LastBackup, Status, Verdict};
use net_node::NodeId;
use serde_json::{Value, json};

use crate::{Failure, Printer};

/// Time between two questions while a node counts copies.
const PAUSE: Duration = Duration::from_millis(200);
/// Age of a count from which on people are told it.
const OLD_MS: u64 = 10_000;

/// Asks until the node has counted all copies.
pub async fn counted(
    ask: impl AsyncFn() -> Result<Verdict, Failure>,
    printer: &Printer,
) -> Result<Verdict, Failure> {
    let mut has_said = false;
    loop {
        let verdict = ask().await?;
        if !verdict.is_counting {
            return Ok(verdict);
        }
        if !std::mem::replace(&mut has_said, true) {
            printer.progress("counting the copies of all data");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A verdict for scripts: the reasons that people see, and each fault.
pub fn to_json(verdict: &Verdict) -> Value {
    let fault = |(fault, line): (&net_health::Fault, String)| {
        let machines: Vec<String> = fault.nodes.iter().map(|node| verdict.name(*node)).collect();
        json!({
            "status": fault.status.name(), "system": fault.system, "machines": machines, "text": line,
            "count": fault.count, "names": fault.names,
            "command": Some(&fault.command).filter(|command| !command.is_empty()),
        })
    };
    let node = |node: &net_health::NodeHealth| json!({ "id": NodeId(node.node).to_string(), "name": node.name, "is_up": node.is_up });
    json!({
        "status": verdict.status.name(),
        "reasons": verdict.folded().lines(),
        "faults": verdict.faults.iter().zip(verdict.lines()).map(fault).collect::<Value>(),
        "nodes": verdict.nodes.iter().map(node).collect::<Value>(),
        "age_ms": verdict.age_ms,
        "machines_may_fail": verdict.machines_may_fail(),
        "backup_age_ms": if let LastBackup::AgeMs(ms) = verdict.last_backup { Some(ms) } else { None },
    })
}

/// A verdict for people: one line, and one for each reason.
pub fn to_text(verdict: &Verdict) -> String {
    let up = verdict.nodes.iter().filter(|node| node.is_up).count();
    let mut text = format!("{}: {up} of {} nodes answer", verdict.status, verdict.nodes.len());
    if verdict.status == Status::Healthy {
        text.push_str(", and all data has its copies");
    }
    if verdict.age_ms >= OLD_MS {
        text.push_str(&format!(" (counted {} ago)", net_console::age(verdict.age_ms / 1_000)));
    }
    if let Some(safety) = verdict.safety(net_console::age) {
        text = format!("{text}; {safety}");
    }
    text + &listed(verdict)
}

/// The reasons of a verdict, each on a new line.
pub fn listed(verdict: &Verdict) -> String {
    verdict.folded().lines().iter().flat_map(|line| ["\n  ", line]).collect()
}
