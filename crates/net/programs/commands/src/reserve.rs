//! The `aspen mesh reserve` and `aspen mesh reservations` commands: nodes use a resource one after the other.
//!
//! Invariants: a node claims only after it has heard the claims that its gate knows; the command is stopped
//! when another node turns out to be ahead.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use net_node::caps::CapabilitySet;
use net_node::{Claim, NodeId, OfferError};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::input::parse_time;
use crate::process::{Process, Signals};
use crate::{Column, Exit, Failure, Mesh, Printer};

const COLUMNS: &[Column] =
    &[("RESOURCE", "resource"), ("STATE", "state"), ("NODE", "node"), ("BY", "by")];

/// The key of the metadata that tells people who claims.
const CLAIMANT: &str = "claimant";
/// Time between two comparisons with the offers that the gate knows.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(200);

/// What `reserve` takes.
#[derive(Debug, Args)]
#[command(after_help = "\
This is not a lock. During a network partition, each side may run a command. When the sides meet
again, one command is stopped.

Examples:
  aspen mesh reserve gpu-0 -- python train.py
  aspen mesh reserve gpu-0 --wait 10m -- ./render")]
pub struct Reserve {
    /// Any name that the nodes agree on, such as gpu-0, in lower case
    #[arg(value_parser = parse_resource)]
    pub resource: String,
    /// Give up after this time. Even a free resource takes 3s [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub wait: Option<Duration>,
    /// Command to run while the resource is reserved
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

/// `GPU` and `gpu` would be two resources.
fn parse_resource(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && !text.contains(char::is_uppercase);
    is_valid.then(|| text.to_owned()).ok_or("use a name in lower case")
}

/// Waits until this node has an offer of each node that its gate has one of.
async fn catch_up(mesh: &Mesh) -> Result<(), Failure> {
    let heard = async {
        loop {
            let rows = mesh.offers(None).await?;
            let known: BTreeSet<String> =
                mesh.node.offers().iter().map(|(id, _)| id.to_string()).collect();
            if rows.iter().filter_map(|row| row["node"].as_str()).all(|id| known.contains(id)) {
                return Ok(());
            }
            sleep(CATCH_UP_INTERVAL).await;
        }
    };
    let late = "cannot tell who holds resources: some nodes were not heard. Try a longer --timeout";
    timeout(mesh.timeout, heard).await.map_err(|_| Failure::new(Exit::Timeout, late))?
}

/// Joins the line, and waits for this node's turn.
async fn acquire(mesh: &Mesh, options: &Reserve, printer: &Printer) -> Result<Claim, Failure> {
    let resource = &options.resource;
    let refused = |error: OfferError| {
        let exit = if matches!(error, OfferError::NoRight(_)) { Exit::Denied } else { Exit::Usage };
        Failure::new(exit, format!("cannot reserve {resource}: {error}"))
    };
    catch_up(mesh).await?;
    if let Some(line) = mesh.node.claims().get(resource) {
        printer.note(&format!("waiting for {resource}: {} ahead", line.len()));
    }
    let by = format!("{}, process {}", net_node::host_name(), std::process::id());
    let by = CapabilitySet::builder().metadata(CLAIMANT, &by).build().unwrap_or_default();
    let claim = mesh.node.claim(resource).map_err(refused)?;
    mesh.node.declare(CLAIMANT, by).map_err(refused)?;
    match timeout(options.wait.unwrap_or(Duration::MAX), claim.held()).await {
        Ok(true) => Ok(claim),
        Ok(false) => {
            Err(Failure::not_connected(format!("cannot reserve {resource}: the node has stopped")))
        }
        Err(_) => {
            let message = format!("did not get {resource} in time. See: aspen mesh reservations");
            Err(Failure::new(Exit::Timeout, message))
        }
    }
}

/// Runs a command in this node's turn. Fails with the exit code of the command.
#[net_task::boxed(?Send)]
pub async fn reserve(mesh: &Mesh, options: &Reserve, printer: &Printer) -> Result<(), Failure> {
    let (program, arguments) =
        options.command.split_first().ok_or_else(|| Failure::usage("name a command after --"))?;
    let mut signals = Signals::listen()?;
    let claim = tokio::select! {
        claim = acquire(mesh, options, printer) => claim?,
        code = signals.next_code() => return Err(Failure::new(Exit::Command(code), "stopped while waiting")),
    };
    let mut command = Command::new(program);
    command.args(arguments);
    let mut process = Process::spawn(command)?;
    let lost = mesh.node.until(|node| (node.is_ending() || !claim.is_held()).then_some(()));
    let code = tokio::select! {
        biased;
        code = process.end(&mut signals) => Some(code?),
        () = lost => None,
    };
    match code {
        Some(0) => Ok(()),
        Some(code) => {
            Err(Failure::new(Exit::Command(code), format!("the command exited with {code}")))
        }
        None => {
            process.stop(&mut signals).await?;
            let message = format!(
                "lost {}: another node is ahead. The command was stopped",
                options.resource
            );
            Err(Failure { exit: Exit::Failed, code: "RESERVATION_LOST", message })
        }
    }
}

/// Lists the holder of each resource, and then the nodes that wait for it.
#[net_task::boxed(?Send)]
pub async fn reservations(mesh: &Mesh, printer: &Printer) -> Result<(), Failure> {
    catch_up(mesh).await?;
    let offers: BTreeMap<NodeId, _> = mesh.node.offers().into_iter().collect();
    let mut rows = Vec::new();
    for (resource, line) in mesh.node.claims() {
        for (position, node) in line.iter().enumerate() {
            let by = offers.get(node).and_then(|it| it.offer.capabilities.metadata_value(CLAIMANT));
            let state = if position == 0 { "holds" } else { "waits" };
            rows.push(
                json!({ "resource": resource, "state": state, "node": node.to_string(), "by": by }),
            );
        }
    }
    printer.table(&Value::Array(rows), COLUMNS)
}
