//! Begins the drain or maintenance of a node for `aspen admin`. The node decides whether the mesh can do
//! without that node.

use net_daemons::DaemonsError;
use net_health::{Question, Status};
use net_node::NodeId;
use net_operators::limits::MAINTENANCE_ANSWER_TIME;
use net_operators::{Applied, Command, Verdict};

use super::{DrainOptions, MaintenanceOptions, millis};
use crate::operators::AdminSession;
use crate::{Exit, Failure, Mesh, Printer};

/// Lists the risks that `--force` accepts.
async fn warn(mesh: &Mesh, node: NodeId, printer: &Printer) -> Result<(), Failure> {
    let question = Question { without: vec![node.0], is_for_good: false };
    let verdict = mesh.verdict(&question, printer).await?;
    if !verdict.faults.is_empty() {
        printer.warn(&without(node, verdict.lines(), printer));
    }
    Ok(())
}

fn without(node: NodeId, objections: Vec<String>, printer: &Printer) -> String {
    let lines = objections.into_iter().map(|line| printer.renamed(&line));
    format!("without {}:\n  {}", printer.title(node), lines.collect::<Vec<_>>().join("\n  "))
}

fn declined(result: &str, node: NodeId, objections: Vec<String>, printer: &Printer) -> Failure {
    Failure::other(format!(
        "{result}, because {}\nWait until the other nodes are back, in service and have caught up, or add \
         --force",
        without(node, objections, printer)
    ))
}

/// Cordons a node and moves its daemons. Returns the daemons that no other node took.
pub(super) async fn drain(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    node: NodeId,
    options: &DrainOptions,
    printer: &Printer,
) -> Result<Vec<String>, Failure> {
    let failure = |result, error| match error {
        DaemonsError::Needed(objections) => declined(result, node, objections, printer),
        error => Failure::from(error),
    };
    if options.force {
        warn(mesh, node, printer).await?;
    } else {
        // The drain checks again, but a refusal should leave no cordon behind.
        let checked = mesh.daemons().check_drain(node).await;
        checked.map_err(|error| failure("nothing was changed", error))?;
    }
    session.command(Command::Cordon { node: node.0 }, printer).await?;
    let left = mesh.daemons().drain(node, options.drain_for, options.force).await;
    left.map_err(|error| failure("the node is cordoned and keeps its daemons", error))
}

/// Has another node check the maintenance of a node that is away. Its copies are missing already.
async fn check_absent(mesh: &Mesh, node: NodeId, printer: &Printer) -> Result<(), Failure> {
    let mut verdict =
        mesh.verdict(&Question { without: vec![node.0], is_for_good: false }, printer).await?;
    verdict.faults.retain(|fault| fault.status > Status::Degraded);
    if verdict.faults.is_empty() {
        Ok(())
    } else {
        Err(declined("nothing was changed", node, verdict.lines(), printer))
    }
}

/// Begins a maintenance. A node that is away cannot be asked, and has nothing to give up.
pub(super) async fn enter(
    mesh: &Mesh,
    session: &mut AdminSession<'_>,
    (id, is_there): (NodeId, bool),
    options: &MaintenanceOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    let node = id.0;
    let for_ms = millis(options.lasts);
    let drain_ms = millis(options.drain_for);
    if options.force {
        warn(mesh, id, printer).await?;
    } else if !is_there {
        if let Some(freeze) = session.admin().conditions(net_clock::now()).0.freeze {
            return Err(Failure::other(format!(
                "nothing was changed: {}",
                printer.renamed(&freeze.to_string())
            )));
        }
        check_absent(mesh, id, printer).await?;
    }
    if options.force || !is_there {
        let forced = Command::ForceMaintenance { node, for_ms, drain_ms };
        return session.command(forced, printer).await.map(drop);
    }
    session.command(Command::EnterMaintenance { node, for_ms, drain_ms }, printer).await?;
    let Ok(answer) = tokio::time::timeout(MAINTENANCE_ANSWER_TIME, answer(session, id)).await
    else {
        let message = format!(
            "{} has not said whether the mesh can do without it. See with `admin ls` whether its maintenance \
             has begun. Check that the node runs, or add --force",
            printer.title(id)
        );
        return Err(Failure::new(Exit::Timeout, message));
    };
    let objections = answer?;
    if objections.is_empty() {
        return Ok(());
    }
    Err(declined("nothing was changed", id, objections, printer))
}

/// Waits for the objections of a node to its maintenance.
async fn answer(session: &mut AdminSession<'_>, node: NodeId) -> Result<Vec<String>, Failure> {
    loop {
        let Applied { command, node: by, verdict, .. } = session.log.next(None).await?;
        if let (Command::Answer { objections, .. }, Verdict::Done) = (command, verdict)
            && by == node
        {
            return Ok(objections.into_iter().map(|objection| objection.why).collect());
        }
    }
}
