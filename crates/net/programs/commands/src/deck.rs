//! The terminal screen of `aspen top`: all nodes, logs and daemons.

mod lists;
mod operations;

pub use lists::{audit, blobs};
pub use net_daemons::DaemonInfo;
use net_daemons::{history_of, line_of};
use net_deck::to_json;
pub use net_deck::{
    Cell, Column, Detail, List, Model, Operation, Query, Request, Source, Tone, View,
};
use net_health::Names;
use net_host::activity::{Overview, overview};
use net_node::{RpcError, Status};
use net_redex::{Position, Report};
pub use operations::operate;
use tokio::sync::mpsc;

use crate::operators::Signer;
use crate::{Exit, Failure, Mesh, Printer, stop_signals};

/// Events of a daemon's history that are searched for what it said last.
const SEARCHED_EVENTS: u64 = 2_000;

/// The mesh as the node that is asked sees it.
pub struct MeshSource<'m> {
    /// The way into the mesh.
    pub mesh: &'m Mesh,
    /// The keys that sign a drain.
    pub signer: &'m Signer,
}

impl MeshSource<'_> {
    async fn printer(&self) -> Printer {
        Printer::new(false).names(Names::of_machines(&self.mesh.machines().await))
    }
}

impl Source for MeshSource<'_> {
    async fn list(&self, query: &Query) -> Result<List, String> {
        let printer = self.printer().await;
        let list = match query.view {
            View::Blobs => blobs(&self.mesh.blobs, query, &printer).await,
            View::Audit => audit(self.mesh, Vec::new(), query, &printer).await,
            view => return Err(format!("the mesh has no list {view:?}")),
        };
        list.map_err(|failure| printer.explain(failure).message)
    }

    async fn operate(&self, request: &Request) -> Result<Vec<String>, String> {
        operate(self.mesh, self.signer, request, &self.printer().await)
            .await
            .map_err(|failure| failure.message)
    }

    async fn overview(&self) -> Result<Overview, String> {
        let node = self.mesh.gate.node();
        overview(&self.mesh.node, node).await.map_err(|error| match error {
            RpcError::Timeout | RpcError::Transport | RpcError::NoRoute(_) => {
                format!("is the node {node} running?")
            }
            error => error.to_string(),
        })
    }

    async fn daemon(&self, name: &str) -> Result<DaemonInfo, String> {
        self.mesh.daemons().show(name).await.map_err(|error| error.to_string())
    }

    async fn log(&self, id: &str) -> Result<Report, String> {
        self.mesh.logs().status(id).await.map_err(|error| error.to_string())
    }

    async fn follow(&self, daemon: &str, said: mpsc::Sender<Detail>) -> Result<(), String> {
        let log =
            self.mesh.logs().open(&history_of(daemon)).await.map_err(|error| error.to_string())?;
        let mut events = log.tail(Position::Last(SEARCHED_EVENTS));
        while let Some(event) = events.next().await {
            let event = event.map_err(|error| error.to_string())?;
            if let Some(line) = line_of(&event.data)
                && said.send(Detail::Said(event.time.0, line)).await.is_err()
            {
                return Ok(());
            }
        }
        Ok(())
    }
}

/// Shows the mesh until the user quits, or prints it once as JSON. The first answer comes before the screen, so
/// that a refusal is an error of the command.
pub async fn run(
    mesh: &Mesh,
    source: &impl Source,
    mut model: Model,
    is_live: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let first = overview(&mesh.node, mesh.gate.node()).await.map_err(|error| match error {
        RpcError::ServerError { status: Status::NOT_FOUND, .. } => {
            let text =
                "the node is too old to show the mesh. Upgrade it, or choose another with --node";
            Failure::new(Exit::Unavailable, text)
        }
        error => error.into(),
    })?;
    model.update(net_clock::now().0, Ok(first));
    if is_live {
        return show(source, model).await;
    }
    if !printer.is_json() {
        return Err(Failure::usage("the overview needs a terminal. For scripts, add --json"));
    }
    printer.record(&to_json(&model))
}

/// Shows a model until the user quits.
pub async fn show(source: &impl Source, model: Model) -> Result<(), Failure> {
    let mut signals = stop_signals()?;
    let shown = net_deck::run(source, model, async move { signals.recv().await });
    shown.await.map_err(|error| Failure::other(format!("cannot use the terminal: {error}")))
}
