//! The `aspen job worker` command: a process that runs a command for each job.

#[cfg(target_os = "linux")]
mod confine;
#[cfg_attr(not(target_os = "linux"), path = "worker/unsupported.rs")]
mod start;

use aspen_command::{Columns, Failure, Outcome, Session, columns};
use aspen_jobs::requests::{GetJobStats, WorkerInfo};
use clap::Subcommand;

use self::start::Start;
use crate::job::show::texts;

const WORKER: Columns<WorkerInfo> = columns!(|it| {
    name: it.name,
    running: it.running,
    slots: it.slots,
    types: texts(&it.types),
    sandbox: it.sandbox,
});

#[derive(Debug, Subcommand)]
pub(crate) enum WorkerCommand {
    /// Take jobs and run them on this machine, until Ctrl-C.
    Start(Box<Start>),
    /// List the workers.
    #[command(after_help = "Example:\n  aspen job worker ls")]
    Ls,
    /// Show a worker.
    #[command(after_help = "Example:\n  aspen job worker show build-1")]
    Show {
        /// The worker's name.
        name: String,
    },
}

pub(super) async fn run(session: &Session, command: WorkerCommand) -> Result<Outcome, Failure> {
    let cluster = session.cluster()?;
    let workers = async || cluster.client.send(GetJobStats {}).await.map(|stats| stats.workers);
    match command {
        WorkerCommand::Start(start) => start.run(&cluster.client, &cluster.source).await,
        WorkerCommand::Ls => Ok(Outcome::list(&WORKER, workers().await?, "no workers")),
        WorkerCommand::Show { name } => {
            let found = workers().await?.into_iter().find(|worker| worker.name == name);
            let missing = format!("no worker is called {name}; see \"aspen job worker ls\"");
            Ok(Outcome::record(&WORKER, &found.ok_or_else(|| Failure::not_found(missing))?))
        }
    }
}
