//! The `aspen log set` and `aspen log move` commands: change the replicas of a log, and wait for the result.

use std::time::Duration;

use net_redex::{Logs, LogsError, Report};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::mesh::node_ids;
use crate::{Exit, Failure, Mesh, Printer};

/// Time between two looks at the log.
const LOOK: Duration = Duration::from_millis(250);
/// Time in which a change must begin. The leader moves one log at a time.
const BEGIN_TIME: Duration = Duration::from_secs(60);

pub(super) async fn set(
    logs: &Logs,
    log: &str,
    replicas: usize,
    printer: &Printer,
) -> Result<(), Failure> {
    logs.set_replicas(log, replicas).await?;
    wait(logs, log, |members| members.len() == replicas, printer).await
}

pub(super) async fn move_one(
    mesh: &Mesh,
    log: &str,
    [from, to]: [&str; 2],
    printer: &Printer,
) -> Result<(), Failure> {
    let from = mesh.resolve(from).await?.entity_id.node_id();
    let to = mesh.resolve(to).await?.entity_id.node_id();
    let logs = mesh.logs();
    logs.move_replica(log, from, to).await?;
    wait(&logs, log, |members| members.contains(&to.0) && !members.contains(&from.0), printer).await
}

/// The events that the slowest replica lacks.
fn behind(report: &Report) -> u64 {
    report.replicas.iter().map(|it| report.log.next.saturating_sub(it.next)).max().unwrap_or(0)
}

async fn wait(
    logs: &Logs,
    log: &str,
    is_done: impl Fn(&[u64]) -> bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let mut active = Instant::now();
    let mut said = Instant::now();
    while active.elapsed() < BEGIN_TIME {
        match logs.status(log).await {
            Ok(report) if report.log.manifest.is_changing() => {
                active = Instant::now();
                if said.elapsed() > 8 * LOOK {
                    said = active;
                    printer.progress(&format!("copying: {} events are left", behind(&report)));
                }
            }
            Ok(Report { log: found, .. }) if is_done(&found.manifest.members) => {
                let replicas = node_ids(&found.manifest.members);
                return printer.record(&json!({ "log": log, "replicas": replicas }));
            }
            Ok(_) | Err(LogsError::Unreachable(_)) => {}
            Err(error) => return Err(error.into()),
        }
        sleep(LOOK).await;
    }
    let message = format!(
        "the replicas of {log} have not changed yet. The nodes keep trying; see why with: aspen log show {log}"
    );
    Err(Failure::new(Exit::Timeout, message))
}
