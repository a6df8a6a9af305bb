//! Commands that run as a program of the cluster, and the list of these programs.

use aspen_client::Client;
use aspen_roster::{ListPrograms, Program, RosterEntry};
use net_commands::reserve::{self, Reserve};
use net_commands::{Column, Mesh, Printer};
use serde_json::{Value, json};

use super::Globals;
use crate::outcome::Failure;

const COLUMNS: &[Column] =
    &[("NODE", "node"), ("NAME", "name"), ("ADDRESS", "address"), ("RIGHTS", "rights")];

/// Runs a command on a node in the roster. It fails when the token ends.
pub(super) async fn as_program(
    client: &Client,
    globals: &Globals,
    command: impl AsyncFnOnce(&Mesh, &Printer) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let program = Program::join(client).await?;
    let printer = globals.printer();
    let node = program.node();
    let mesh = Mesh::new(node.clone(), node.node_id(), Some(globals.timeout));
    let result = tokio::select! {
        biased;
        Some(refusal) = program.ended() => Err(refusal.into()),
        result = command(&mesh, &printer) => result,
    };
    node.shutdown().await;
    result
}

/// `reserve` is not dropped when the token ends: it first stops its command.
pub(super) async fn reserve(
    client: &Client,
    globals: &Globals,
    options: &Reserve,
) -> Result<(), Failure> {
    let program = Program::join(client).await?;
    let node = program.node();
    let mesh = Mesh::new(node.clone(), node.node_id(), Some(globals.timeout));
    let result = reserve::reserve(&mesh, options, &globals.printer()).await;
    node.shutdown().await;
    result.map_err(|failure| program.refusal().map_or(failure, Failure::from))
}

fn row(entry: &RosterEntry) -> Value {
    json!({
        "node": entry.addr.entity_id.node_id().to_string(),
        "name": entry.name,
        "address": entry.addr.addrs.first().map(ToString::to_string),
        "rights": entry.rights.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

pub(super) async fn ls(client: &Client, printer: &Printer) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let mut after = None;
    loop {
        let page = client.send(ListPrograms { after }).await?.entries;
        let Some(last) = page.last() else { return printer.table(&rows.into(), COLUMNS) };
        after = Some(last.addr.entity_id);
        rows.extend(page.iter().map(row));
    }
}
