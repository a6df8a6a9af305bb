//! `worker`: a process that runs a command for each job.

#[cfg(target_os = "linux")]
mod confine;
#[cfg_attr(not(target_os = "linux"), path = "worker/unsupported.rs")]
mod start;

use aspen_client::Client;
use aspen_command::{Failure, Outcome, TokenSource};
use aspen_jobs::JobType;
use aspen_jobs::requests::GetJobStats;
use clap::Subcommand;
use net_console::Table;
use serde_json::json;

use self::start::Start;

#[derive(Debug, Subcommand)]
pub(crate) enum WorkerCommand {
    /// Take jobs and run them on this machine, until Ctrl-C.
    Start(Box<Start>),
    /// List the workers.
    #[command(after_help = "Example:\n  aspen job worker ls")]
    Ls,
}

pub(super) async fn run(
    client: &Client,
    token: &TokenSource,
    command: WorkerCommand,
) -> Result<Outcome, Failure> {
    match command {
        WorkerCommand::Start(start) => start.run(client, token).await,
        WorkerCommand::Ls => list(client).await,
    }
}

async fn list(client: &Client) -> Result<Outcome, Failure> {
    let mut rows = Table::new(&["NAME", " RUNNING", " SLOTS", "TYPES", "SANDBOX"]);
    let mut all = Vec::new();
    for worker in client.send(GetJobStats {}).await?.workers {
        let types: Vec<&str> = worker.types.iter().map(JobType::as_str).collect();
        rows.row([
            worker.name.clone(),
            worker.running.to_string(),
            worker.slots.to_string(),
            types.join(", "),
            worker.sandbox.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
        all.push(json!({ "name": worker.name, "running": worker.running, "slots": worker.slots, "types": types, "sandbox": worker.sandbox }));
    }
    Ok(aspen_command::show::table(
        json!({ "count": all.len(), "workers": all }),
        &rows,
        "no workers",
    ))
}
