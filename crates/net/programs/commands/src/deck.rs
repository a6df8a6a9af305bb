//! `deck`: the whole mesh on one screen.

use std::io::{IsTerminal, stdout};

use net_daemons::{DaemonInfo, Daemons, history_of, line_of};
use net_deck::{Detail, Model, Source, to_json};
use net_host::activity::{Overview, overview};
use net_node::{MeshNode, RpcError, Status};
use net_redex::{Gate, Logs, Position, Report};
use tokio::sync::mpsc;

use crate::{Exit, Failure, Mesh, Printer, stop_signals};

/// Events of a daemon's history that are searched for what it said last.
const SEARCHED_EVENTS: u64 = 2_000;

/// The mesh as the node that is asked sees it.
#[derive(Clone)]
struct Asked {
    node: MeshNode,
    gate: Gate,
    daemons: Daemons,
    logs: Logs,
}

impl Source for Asked {
    async fn overview(&self) -> Result<Overview, String> {
        let node = self.gate.node();
        overview(&self.node, node).await.map_err(|error| match error {
            RpcError::Timeout | RpcError::Transport | RpcError::NoRoute(_) => {
                format!("is the node {node} running?")
            }
            error => error.to_string(),
        })
    }

    async fn daemon(&self, name: &str) -> Result<DaemonInfo, String> {
        self.daemons.show(name).await.map_err(|error| error.to_string())
    }

    async fn log(&self, id: &str) -> Result<Report, String> {
        self.logs.status(id).await.map_err(|error| error.to_string())
    }

    async fn follow(&self, daemon: &str, said: mpsc::Sender<Detail>) -> Result<(), String> {
        let log = self.logs.open(&history_of(daemon)).await.map_err(|error| error.to_string())?;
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

/// Shows the mesh until the user quits, or prints it once as JSON. `program` is the name of this program.
pub async fn run(mesh: &Mesh, program: &'static str, printer: &Printer) -> Result<(), Failure> {
    let (node, gate) = (mesh.node.clone(), mesh.gate.clone());
    let asked = Asked { node, gate, daemons: mesh.daemons(), logs: mesh.logs() };
    let first = overview(&asked.node, asked.gate.node()).await.map_err(|error| match error {
        RpcError::ServerError { status: Status::NOT_FOUND, .. } => {
            let text =
                "the node is too old to show the mesh. Upgrade it, or choose another with --node";
            Failure::new(Exit::Unavailable, text)
        }
        error => error.into(),
    })?;
    if printer.is_json() {
        let mut model = Model::new(program);
        model.update(0, Ok(first));
        return printer.record(&to_json(&model));
    }
    if !stdout().is_terminal() {
        let text = format!("the deck needs a terminal. For scripts, use: {program} --json deck");
        return Err(Failure::usage(text));
    }
    let mut signals = stop_signals()?;
    let shown = net_deck::run(asked, program, async move { signals.recv().await });
    shown.await.map_err(|error| Failure::other(format!("cannot use the terminal: {error}")))
}
