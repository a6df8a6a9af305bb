//! The `aspen mesh secret` command: rotates the mesh secret.

use std::time::{Duration, Instant};

use net_commands::attach::{Attached, Role};
use net_commands::paths::Paths;
use net_host::questions::Query;
use serde_json::{Value, json};

use crate::args::SecretCommand;
use crate::failure::{Exit, Failure};
use crate::inspect::OLD_SECRET;
use crate::print::Printer;

/// Time for nodes to read the file again, and to connect with the new secret.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(300);

/// The nodes that did not show the new secret: this machine's node, or peers of it.
async fn lacking(attached: &Attached) -> Vec<String> {
    let mesh = &attached.mesh;
    let own = attached.mesh.gate.node();
    if mesh.node.lacks_new_secret(own) {
        return vec![own.to_string()];
    }
    let peers = mesh.ask(Query::Peers).await.unwrap_or_default();
    let has_old = |peer: &&Value| {
        peer["faults"].as_array().is_some_and(|faults| faults.iter().any(|f| f == OLD_SECRET))
    };
    let old = peers.as_array().into_iter().flatten().filter(has_old);
    old.filter_map(|peer| peer["node"].as_str().map(str::to_owned)).collect()
}

/// The same with the names of their machines, once nodes had the time to change. None if no node runs here: it
/// has no peers to lose.
async fn without_new(paths: &Paths, printer: &Printer) -> Vec<String> {
    let mut left = Vec::new();
    let wait = async |attached: &Attached| {
        let end = Instant::now() + RECONNECT_TIMEOUT;
        left = lacking(attached).await;
        while !left.is_empty() && Instant::now() < end {
            tokio::time::sleep(INTERVAL).await;
            left = lacking(attached).await;
        }
        let names = net_health::Names::of_machines(&attached.mesh.machines().await);
        left = left.iter().map(|node| names.apply(node)).collect();
        Ok(())
    };
    let _ = Attached::run(paths, Role::OBSERVER, printer, wait).await;
    left
}

pub(crate) async fn run(
    paths: &Paths,
    SecretCommand::Rotate { finish, force }: &SecretCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let file = paths.secret_file().display().to_string();
    if *finish {
        let left = if *force { Vec::new() } else { without_new(paths, printer).await };
        if !left.is_empty() {
            let message = format!(
                "these nodes do not have the new secret and would lose the mesh: {}. Copy {file} to their machines, and \
                 try again. To exclude them, add --force",
                left.join(", ")
            );
            return Err(Failure::new(Exit::Failed, message));
        }
        if !paths.settle_secret()? {
            let message =
                "the mesh has one secret only. Create a new one with `aspen mesh secret rotate`";
            return Err(Failure::new(Exit::NotFound, message));
        }
        printer.note("nodes of this machine no longer accept the old secret");
    } else {
        paths.change_secret()?;
        printer.note(&format!(
            "Copy {file} to each machine that stays in the mesh. Then run `aspen mesh secret rotate --finish` on each"
        ));
    }
    printer.record(&json!({ "file": file, "accepts_old": !finish }))
}
