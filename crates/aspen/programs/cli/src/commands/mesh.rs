//! `log`, `blob`, `transfer`, `daemon`, `deck`, `rpc`, and the operator commands: the commands that `net-mesh`
//! has too.
//!
//! A client of a cluster first asks a member for access, with its token. The member then answers its node about
//! everything.

mod blobs;
pub(super) mod deck;
mod operators;
mod programs;
mod tabs;
mod wants;
pub(crate) mod words;

use std::path::PathBuf;
use std::time::Duration;

use aspen_api::ErrorCode;
use aspen_api::cluster::{ClusterMember, GetMembers};
use aspen_blobs::{ClusterBlobs, Rights};
use aspen_client::Client;
use aspen_logs::{ClusterLogs, is_internal};
use clap::{Args, Subcommand};
use net_blobs::Blobs;
use net_commands::admin::AdminCommand;
use net_commands::audit::AuditOptions;
use net_commands::blobs::{BlobCommand, TransferCommand};
use net_commands::daemons::{DaemonCommand, run as run_daemon};
use net_commands::ice::IceCommand;
use net_commands::logs::{LogCommand, run as run_log};
use net_commands::operators::OperatorCommand;
use net_commands::publish::{Publish, Subscribe, publish, subscribe};
use net_commands::query::{self, QueryOptions};
use net_commands::reserve::{Reserve, reservations};
use net_commands::rpc::{self, RpcCommand};
use net_commands::{Mesh, Printer};
use net_redex::Gate;
use serde_json::Value;

use crate::commands::TokenSource;
use crate::commands::cluster::members;
use crate::outcome::{Exit, Failure, Outcome, Text};

/// Time for the names of the members in an error.
const NAMING_TIME: Duration = Duration::from_secs(1);

/// Commands about what nodes store and run beside the cluster's keys.
#[derive(Debug, Subcommand)]
pub(crate) enum MeshCommand {
    /// Keep events: append to logs, follow and remove them.
    Log(Shared<LogCommand>),
    /// Store files on the cluster's nodes.
    Blob(Shared<BlobCommand>),
    /// Send folders to other machines.
    Transfer(Shared<TransferCommand>),
    /// Run programs on the cluster's nodes. They read logs, and move between nodes.
    Daemon(Shared<DaemonCommand>),
    /// Call the services that programs of the mesh offer.
    Rpc(Shared<RpcCommand>),
    /// Publish events on a channel, from arguments or from each line of stdin.
    Pub(Plain<Publish>),
    /// Print the events of a channel until Ctrl-C.
    Sub(Plain<Subscribe>),
    /// Wait for your turn with a resource, such as a GPU, and run a command. `lock` is safer.
    Reserve(Plain<Reserve>),
    /// List who holds each resource, and who waits for it.
    #[command(after_help = "Example:\n  aspen-cli reservations")]
    Reservations(Globals),
    /// List the running programs that publish, subscribe, serve or call.
    #[command(after_help = "Example:\n  aspen-cli programs")]
    Programs(Globals),
    /// Watch everything on one screen. Keys stop, scale, move and drain.
    #[command(after_help = "\
Press ? for the keys.

Examples:
  aspen-cli deck
  aspen-cli --json deck | jq .failures")]
    Deck(deck::DeckOptions),
    /// Take a node out of service for a repair, and back.
    Admin(OfNode),
    /// In an emergency, stop all moves and repairs.
    Ice(Signed<IceCommand>),
    /// Add and remove the people who may use `admin` and `ice`.
    Operator(Signed<OperatorCommand>),
    /// Show who did what.
    #[command(after_help = "Examples:\n  aspen-cli audit\n  aspen-cli audit --follow --who alice")]
    Audit(Plain<AuditOptions>),
    /// Ask about keys, jobs, files, logs and more in SQL.
    #[command(after_help = "\
Examples:
  aspen-cli sql 'SHOW TABLES'
  aspen-cli sql \"SELECT key FROM kv WHERE key LIKE 'app/%' AND value->>'owner' = 'billing'\"
  aspen-cli sql --csv 'SELECT id, error FROM jobs WHERE status = $1' failed")]
    Sql(Plain<QueryOptions>),
}

/// A command with the global options that it needs.
#[derive(Debug, Args)]
pub(crate) struct Shared<C: Subcommand> {
    #[command(subcommand)]
    command: C,
    #[command(flatten)]
    globals: Globals,
}

/// The global options that these commands need.
#[derive(Debug, Args)]
pub(crate) struct Globals {
    #[arg(from_global)]
    json: bool,
    #[arg(from_global)]
    quiet: bool,
    #[arg(from_global)]
    verbose: u8,
    #[arg(from_global)]
    timeout: Duration,
}

/// A command that an operator signs.
#[derive(Debug, Args)]
pub(crate) struct Signed<C: Subcommand> {
    #[command(flatten)]
    shared: Shared<C>,
    #[command(flatten)]
    key: OperatorKey,
}

#[derive(Debug, Args)]
struct OperatorKey {
    /// Your key file, which signs the command. It is created if it is missing.
    #[arg(long, global = true, value_name = "FILE", env = "ASPEN_OPERATOR_KEY")]
    operator_key: Option<PathBuf>,
}

/// A command about a node.
#[derive(Debug, Args)]
pub(crate) struct OfNode {
    #[command(flatten)]
    signed: Signed<AdminCommand>,
    /// The member.
    #[arg(long, global = true, value_name = "MACHINE")]
    node: Option<String>,
}

/// A command without subcommands.
#[derive(Debug, Args)]
pub(crate) struct Plain<O: Args> {
    #[command(flatten)]
    options: O,
    #[command(flatten)]
    globals: Globals,
}

pub(super) async fn run(
    client: &Client,
    token: &TokenSource,
    command: MeshCommand,
) -> Result<Outcome, Failure> {
    let failure = match carry_out(client, token, command).await {
        Err(failure) if has_node_id(&failure.message) => failure,
        done => return done,
    };
    let told = tokio::time::timeout(NAMING_TIME, client.send(GetMembers { asker: None })).await;
    let names =
        told.ok().and_then(Result::ok).map(|told| members::names(&told)).unwrap_or_default();
    Err(Failure { message: names.apply(&failure.message), ..failure })
}

fn has_node_id(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_hexdigit()).any(|word| word.len() == 16)
}

async fn carry_out(
    client: &Client,
    token: &TokenSource,
    command: MeshCommand,
) -> Result<Outcome, Failure> {
    match command {
        MeshCommand::Log(shared) => {
            let opened = ClusterLogs::open(client, wants::of_log(&shared.command)?).await;
            let logs = match (opened, &shared.command) {
                // The member then lists only the logs that the client has asked for.
                (Err(error), LogCommand::Ls { prefix }) if error.code == ErrorCode::Forbidden => {
                    ClusterLogs::open(client, wants::own_logs(token, prefix).ok_or(error)?).await?
                }
                (opened, _) => opened?,
            };
            let (mesh, printer) = shared.reach(client, logs.gate()).await?;
            match (run_log(&mesh, &shared.command, &printer).await, &shared.command) {
                (Err(failure), LogCommand::Append(append))
                    if failure.exit == Exit::Denied && !is_internal(&append.log) =>
                {
                    ClusterLogs::open(client, wants::of_log(&shared.command)?).await?;
                    let what = format!("append to the log {}", append.log);
                    return Err(lost_access(
                        &what,
                        "See which events it has, and append the others",
                    ));
                }
                (done, _) => done?,
            }
        }
        MeshCommand::Daemon(shared) => {
            let mut wants = wants::of_daemon(&shared.command)?;
            let mut logs = match (ClusterLogs::open(client, wants.clone()).await, &shared.command) {
                // The member then lists only the daemons that the client has asked for.
                (Err(error), DaemonCommand::Ls) if error.code == ErrorCode::Forbidden => {
                    ClusterLogs::open(client, wants::own_daemons(token).ok_or(error)?).await?
                }
                (opened, _) => opened?,
            };
            if let DaemonCommand::Update { name, .. } = &shared.command {
                // The new program reads and writes what the old one did.
                let shown = logs.daemons().show(name).await;
                let settings = shown?.settings;
                wants.extend(wants::of_program(&settings.inputs, settings.output.as_deref())?);
                logs = ClusterLogs::open(client, wants).await?;
            } else if let DaemonCommand::Fork(fork) = &shared.command {
                let inputs = logs.daemons().show(&fork.parent).await?.settings.inputs;
                wants.extend(wants::of_program(&inputs, fork.output.as_deref())?);
                logs = ClusterLogs::open(client, wants).await?;
            }
            let (mut mesh, printer) = shared.reach(client, logs.gate()).await?;
            let blobs = if shared.command.uploads_module() {
                Some(ClusterBlobs::open(client, Rights::Write).await?)
            } else {
                None
            };
            if let Some(blobs) = &blobs {
                mesh.blobs = Blobs::clone(blobs);
            }
            run_daemon(&mesh, &shared.command, &printer).await?;
        }
        MeshCommand::Rpc(Shared { command, globals }) => {
            let run =
                async |mesh: &Mesh, printer: &Printer| rpc::run(mesh, &command, printer).await;
            programs::as_program(client, &globals, run).await?;
        }
        MeshCommand::Pub(Plain { options, globals }) => {
            let run = async |mesh: &Mesh, printer: &Printer| publish(mesh, &options, printer).await;
            programs::as_program(client, &globals, run).await?;
        }
        MeshCommand::Sub(Plain { options, globals }) => {
            let run =
                async |mesh: &Mesh, printer: &Printer| subscribe(mesh, &options, printer).await;
            programs::as_program(client, &globals, run).await?;
        }
        MeshCommand::Reserve(Plain { options, globals }) => {
            programs::reserve(client, &globals, &options).await?;
        }
        MeshCommand::Reservations(globals) => {
            let run = async |mesh: &Mesh, printer: &Printer| reservations(mesh, printer).await;
            programs::as_program(client, &globals, run).await?;
        }
        MeshCommand::Sql(Plain { options, globals }) => {
            let ask = async |query| aspen_sql::query(client, &query).await;
            query::run_with(ask, globals.timeout, &options, &globals.printer()).await?;
        }
        MeshCommand::Programs(globals) => programs::ls(client, &globals.printer()).await?,
        MeshCommand::Blob(shared) => blobs::run(client, shared).await?,
        MeshCommand::Transfer(shared) => blobs::run_transfer(client, shared).await?,
        MeshCommand::Deck(options) => Box::pin(deck::run(client, &options)).await?,
        MeshCommand::Admin(command) => operators::admin(client, command).await?,
        MeshCommand::Ice(command) => operators::ice(client, command).await?,
        MeshCommand::Operator(command) => operators::operator(client, command).await?,
        MeshCommand::Audit(command) => operators::audit(client, command).await?,
    }
    // The command has printed its results itself.
    Ok(Outcome { text: Text::Written, ..Outcome::new(Value::Null, "") })
}

/// The failure of a command that a member has let in and then refused, although its token is still valid.
fn lost_access(what: &str, advice: &str) -> Failure {
    let why = "the member no longer knows this client, most likely because it has restarted";
    Failure::not_connected(format!("cannot {what}: {why}. {advice}"))
}

impl<C: Subcommand> Shared<C> {
    async fn reach(
        &self,
        client: &Client,
        gate: impl Into<Gate>,
    ) -> Result<(Mesh, Printer), Failure> {
        self.globals.reach(client, gate).await
    }
}

impl Globals {
    fn printer(&self) -> Printer {
        Printer::new(self.json).quiet(self.quiet).verbose(self.verbose > 0)
    }

    /// The mesh through a member that lets the client in. Nodes have the names of the members.
    async fn reach(
        &self,
        client: &Client,
        gate: impl Into<Gate>,
    ) -> Result<(Mesh, Printer), Failure> {
        let mut mesh = Mesh::new(client.node().clone(), gate, None);
        (mesh.timeout, mesh.work_time) = (self.timeout, Some(self.timeout));
        let told = client.send(GetMembers { asker: None }).await?;
        let words = |member: &ClusterMember| {
            let number = member.node_id;
            [number.to_string(), format!("node-{number}")].map(|word| (word, member.addr.clone()))
        };
        let name = |member: &ClusterMember| (told.name(member.node_id), member.addr.clone());
        let all = &told.state.nodes;
        mesh.names = all.iter().flat_map(words).chain(all.iter().map(name)).collect();
        Ok((mesh, self.printer().names(members::names(&told))))
    }
}
