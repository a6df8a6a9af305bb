//! The `aspen mesh init-logs` and `aspen mesh merge` commands, which manage a mesh's list of logs.

use net_commands::Mesh;
use net_commands::input::confirm;
use net_commands::logs::table;
use net_redex::ADMIN_LOG;
use serde_json::json;

use crate::failure::Failure;
use crate::print::Printer;

pub(crate) async fn init(mesh: &Mesh, force: bool, printer: &Printer) -> Result<(), Failure> {
    let unlisted = mesh.logs().init(force).await?;
    if !unlisted.is_empty() {
        printer.note("older logs have the names of these. Read them by their ids:");
    }
    table(&unlisted, printer)
}

pub(crate) async fn merge(
    mesh: &Mesh,
    into: &str,
    yes: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let logs = mesh.logs();
    let node = mesh.resolve(into).await?.entity_id.node_id();
    let taken = logs.merge(node, true).await?;
    if !taken.is_empty() {
        printer.note(&format!(
            "the other list keeps these names, and the logs of this list can then only be read by their ids: {}",
            taken.join(", ")
        ));
    }
    if taken.iter().any(|name| name == ADMIN_LOG) {
        printer.note("the cordons and maintenances of this list will end");
    }
    if !taken.is_empty() {
        note_daemons(mesh, &taken, printer).await?;
    }
    if !yes {
        confirm(&format!("End this node's list of logs, and follow that of the node {node}?"))?;
    }
    let taken = logs.merge(node, false).await?;
    printer.record(&json!({ "into": node.to_string(), "names_taken": taken }))
}

/// Names the daemons that a merge ends or stops, because other logs get these names.
async fn note_daemons(mesh: &Mesh, taken: &[String], printer: &Printer) -> Result<(), Failure> {
    for daemon in mesh.daemons().list().await? {
        let name = daemon.name;
        let settings = daemon.settings;
        let logs = settings.inputs.iter().chain(&settings.output);
        let logs: Vec<&str> = logs.filter(|log| taken.contains(log)).map(String::as_str).collect();
        if taken.contains(&format!("daemon/{name}")) {
            printer.note(&format!(
                "the daemon {name} will end, since the other list has a daemon of this name"
            ));
        } else if !logs.is_empty() {
            printer
                .note(&format!("the daemon {name} will stop, since it uses {}", logs.join(", ")));
        }
    }
    Ok(())
}
