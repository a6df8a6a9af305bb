//! The commands. A file has what can be typed, whose help ends with examples, and what carries it
//! out: requests in, outcomes out.

mod backup;
mod barrier;
mod ci;
mod cluster;
pub(crate) mod completions;
mod console;
pub(crate) mod context;
mod counter;
mod dns;
mod doc;
mod election;
mod federation;
pub(crate) mod forge;
mod guarded;
mod held;
mod hook;
mod index;
mod issue;
mod job;
mod kv;
mod lease;
mod lock;
mod login;
pub(crate) mod mesh;
mod nix;
mod patch;
mod pki;
mod plugin;
mod plugin_keys;
mod proxy;
mod queue;
mod ratelimit;
mod repo;
mod run;
mod rwlock;
mod s3;
mod secret;
mod secrets_call;
mod semaphore;
mod sequence;
mod service;
mod table;
pub(crate) mod token;
mod top;
mod transit;
mod user;
mod volume;
pub(crate) mod worker;

use std::path::PathBuf;

use aspen_client::{Client, Target};
use clap::Subcommand;
use net_console::Shell;

pub(crate) use barrier::BarrierCommand;
pub(crate) use cluster::ClusterArguments;
pub(crate) use counter::CounterCommand;
pub(crate) use dns::DnsCommand;
pub(crate) use election::ElectionCommand;
pub(crate) use hook::HookCommand;
pub(crate) use job::JobCommand;
pub(crate) use kv::KvArguments;
#[cfg(test)]
pub(crate) use kv::KvCommand;
pub(crate) use lease::LeaseCommand;
pub(crate) use lock::LockCommand;
pub(crate) use pki::PkiCommand;
pub(crate) use plugin::PluginCommand;
pub(crate) use plugin_keys::PluginKeysCommand;
pub(crate) use proxy::ProxyCommand;
pub(crate) use queue::QueueCommand;
pub(crate) use ratelimit::RateLimitCommand;
pub(crate) use run::RunArguments;
pub(crate) use rwlock::RwLockCommand;
pub(crate) use s3::S3Command;
pub(crate) use secret::SecretCommand;
pub(crate) use secrets_call::TokenSource;
pub(crate) use semaphore::SemaphoreCommand;
pub(crate) use sequence::SequenceCommand;
pub(crate) use service::ServiceCommand;
pub(crate) use token::TokenCommand;
pub(crate) use top::TopArguments;
pub(crate) use transit::TransitCommand;
pub(crate) use worker::WorkerCommand;

use crate::outcome::{Failure, Outcome};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    OfCluster(OfCluster),
    /// List the clusters that you have logged in to, and switch between them.
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Print a script that completes this tool's commands in a shell.
    #[command(after_help = "\
Examples, each a line for the file that the shell reads when it starts:
  source <(aspen-cli completions bash)                               ~/.bashrc
  source <(aspen-cli completions zsh)                                ~/.zshrc, after compinit
  aspen-cli completions fish | source                                ~/.config/fish/config.fish
  aspen-cli completions powershell | Out-String | Invoke-Expression  $PROFILE
  eval (aspen-cli completions elvish | slurp)                        ~/.config/elvish/rc.elv")]
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write a man page for each command to a folder.
    #[command(hide = true)]
    #[command(after_help = "\
Example:
  aspen-cli man-pages ./man && man ./man/aspen-cli-kv.1")]
    ManPages {
        /// The folder. It is created if it does not exist.
        folder: PathBuf,
    },
}

/// Commands about a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum OfCluster {
    /// Read and write keys.
    Kv(KvArguments),
    /// Create and renew leases. Keys can expire with a lease.
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Shared counters.
    #[command(subcommand)]
    Counter(CounterCommand),
    /// Locks, held while a command runs.
    #[command(subcommand)]
    Lock(LockCommand),
    /// Locks for many readers or one writer.
    #[command(subcommand, name = "rwlock")]
    RwLock(RwLockCommand),
    /// Limit how many processes do something at the same time.
    #[command(subcommand)]
    Semaphore(SemaphoreCommand),
    /// Elect one leader among many processes.
    #[command(subcommand)]
    Election(ElectionCommand),
    /// Have processes begin and end together.
    #[command(subcommand)]
    Barrier(BarrierCommand),
    /// Limit how often something is done.
    #[command(subcommand, name = "ratelimit")]
    RateLimit(RateLimitCommand),
    /// Unique numbers in increasing order.
    #[command(subcommand)]
    Sequence(SequenceCommand),
    /// Queues: each item goes to one worker.
    #[command(subcommand)]
    Queue(QueueCommand),
    /// Submit, schedule and inspect jobs: work that completes even if its worker dies.
    #[command(subcommand)]
    Job(Box<JobCommand>),
    /// Run jobs on this machine.
    #[command(subcommand)]
    Worker(WorkerCommand),
    /// Start a webhook, a job or a plugin when keys, jobs, blobs or logs change.
    #[command(subcommand)]
    Hook(HookCommand),
    /// Host git repositories, and log in to them.
    #[command(subcommand)]
    Repo(repo::RepoCommand),
    /// Review and merge the branches of a repository.
    Patch(patch::PatchArguments),
    /// Track the bugs and tasks of a repository.
    Issue(issue::IssueArguments),
    /// Follow, start and stop the pipelines of a repository.
    Ci(ci::CiArguments),
    /// Host binary caches for Nix, and build on workers.
    #[command(subcommand)]
    Nix(nix::NixCommand),
    /// Find the instances of services.
    #[command(subcommand)]
    Service(ServiceCommand),
    /// Manage DNS records and zones.
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Forward TCP connections through a node.
    #[command(subcommand)]
    Proxy(ProxyCommand),
    /// Access keys for programs that speak S3.
    #[command(subcommand)]
    S3(S3Command),
    /// Store passwords and other secrets, with versions.
    #[command(subcommand)]
    Secret(SecretCommand),
    /// Encrypt and sign with keys that stay in the cluster.
    #[command(subcommand)]
    Transit(TransitCommand),
    /// Issue and revoke certificates.
    #[command(subcommand)]
    Pki(PkiCommand),
    /// Run a command with secrets as environment variables.
    Run(RunArguments),
    /// Install, inspect and call plugins: programs that extend the cluster.
    #[command(subcommand)]
    Plugin(PluginCommand),
    /// Choose whose plugins the cluster trusts.
    #[command(subcommand)]
    PluginKeys(PluginKeysCommand),
    #[command(flatten)]
    Mesh(mesh::MeshCommand),
    /// Read jobs, repositories, objects and more as tables.
    #[command(subcommand)]
    Table(table::TableCommand),
    /// Edit JSON documents together, also offline (Automerge).
    #[command(subcommand)]
    Doc(doc::DocCommand),
    /// Create file systems that many machines mount with aspen-fuse.
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Let SQL find keys by their values without a scan.
    #[command(subcommand)]
    Index(index::IndexCommand),
    /// Share keys, repositories and documents with other clusters, and follow theirs.
    Federation(federation::FederationArguments),
    /// Back up all data, and bring it back.
    Backup(backup::BackupArguments),
    /// Inspect and change the cluster.
    Cluster(ClusterArguments),
    /// Watch the cluster live: members, rates, latencies, locks, queues and services.
    #[command(after_help = "\
Examples:
  aspen-cli top
  aspen-cli top --once | grep SILENT
  aspen-cli --json top | jq .writes_per_second")]
    Top(TopArguments),
    /// Open the web console, logged in with your rights.
    #[command(after_help = "\
Examples:
  aspen-cli console
  aspen-cli console --address https://aspen.example.com")]
    Console(console::ConsoleArguments),
    /// Create, list, renew and revoke access tokens.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Add, list and remove people.
    #[command(subcommand)]
    User(user::UserCommand),
    /// Save a login for later commands, and set up git.
    Login(login::LoginArguments),
    /// Show your name and your rights.
    #[command(
        after_help = "Examples:\n  aspen-cli whoami\n  aspen-cli --token billing.token whoami"
    )]
    Whoami,
}

/// Whether a command sends the token of `repo login` if it is given no other.
pub(crate) fn uses_saved_token(command: &OfCluster) -> bool {
    match command {
        OfCluster::Repo(command) => command.uses_saved_token(),
        OfCluster::Patch(_) | OfCluster::Issue(_) | OfCluster::Ci(_) => true,
        _ => false,
    }
}

/// Checks the arguments before the command connects to a cluster.
pub(crate) fn check(command: &OfCluster) -> Result<(), Failure> {
    match command {
        OfCluster::Kv(arguments) => kv::check(&arguments.command),
        OfCluster::Cluster(arguments) => cluster::check(&arguments.command),
        OfCluster::Plugin(command) => plugin::check(command),
        OfCluster::Lease(_)
        | OfCluster::Backup(_)
        | OfCluster::Counter(_)
        | OfCluster::Lock(_)
        | OfCluster::RwLock(_)
        | OfCluster::Semaphore(_)
        | OfCluster::Election(_)
        | OfCluster::Barrier(_)
        | OfCluster::RateLimit(_)
        | OfCluster::Sequence(_)
        | OfCluster::Queue(_)
        | OfCluster::Job(_)
        | OfCluster::Worker(_)
        | OfCluster::Hook(_)
        | OfCluster::Repo(_)
        | OfCluster::Patch(_)
        | OfCluster::Issue(_)
        | OfCluster::Ci(_)
        | OfCluster::Nix(_)
        | OfCluster::Service(_)
        | OfCluster::Dns(_)
        | OfCluster::Doc(_)
        | OfCluster::Volume(_)
        | OfCluster::Proxy(_)
        | OfCluster::S3(_)
        | OfCluster::Secret(_)
        | OfCluster::Transit(_)
        | OfCluster::Pki(_)
        | OfCluster::Run(_)
        | OfCluster::PluginKeys(_)
        | OfCluster::Mesh(_)
        | OfCluster::Table(_)
        | OfCluster::Index(_)
        | OfCluster::Federation(_)
        | OfCluster::Top(_)
        | OfCluster::Console(_)
        | OfCluster::User(_)
        | OfCluster::Login(_)
        | OfCluster::Whoami
        | OfCluster::Token(_) => Ok(()),
    }
}

/// Runs one command on the cluster that a ticket names.
pub(crate) async fn run(
    client: &Client,
    target: &Target,
    token: &TokenSource,
    command: OfCluster,
) -> Result<Outcome, Failure> {
    let ticket = &target.ticket;
    let outcome = match command {
        OfCluster::Kv(arguments) => kv::run(client, ticket, arguments).await,
        OfCluster::Lease(command) => lease::run(client, command).await,
        OfCluster::Counter(command) => counter::run(client, command).await,
        OfCluster::Lock(command) => lock::run(client, command).await,
        OfCluster::RwLock(command) => rwlock::run(client, command).await,
        OfCluster::Semaphore(command) => semaphore::run(client, command).await,
        OfCluster::Election(command) => election::run(client, command).await,
        OfCluster::Barrier(command) => barrier::run(client, command).await,
        OfCluster::RateLimit(command) => ratelimit::run(client, command).await,
        OfCluster::Sequence(command) => sequence::run(client, command).await,
        OfCluster::Queue(command) => queue::run(client, command).await,
        OfCluster::Job(command) => job::run(client, token, *command).await,
        OfCluster::Worker(command) => worker::run(client, token, command).await,
        OfCluster::Hook(command) => hook::run(client, command).await,
        OfCluster::Repo(command) => repo::run(client, ticket, token, command).await,
        OfCluster::Patch(arguments) => patch::run(client, arguments).await,
        OfCluster::Issue(arguments) => issue::run(client, arguments).await,
        OfCluster::Ci(arguments) => ci::run(client, arguments).await,
        OfCluster::Nix(command) => Box::pin(nix::run(client, command)).await,
        OfCluster::Service(command) => service::run(client, command).await,
        OfCluster::Dns(command) => dns::run(client, command).await,
        OfCluster::Proxy(command) => proxy::run(client, command).await,
        OfCluster::S3(command) => s3::run(client, command).await,
        OfCluster::Secret(command) => secret::run(client, token, command).await,
        OfCluster::Transit(command) => transit::run(client, token, command).await,
        OfCluster::Pki(command) => pki::run(client, token, command).await,
        OfCluster::Run(arguments) => run::run(client, token, arguments).await,
        OfCluster::Plugin(command) => plugin::run(client, command).await,
        OfCluster::PluginKeys(command) => plugin_keys::run(client, command).await,
        OfCluster::Mesh(command) => mesh::run(client, token, command).await,
        OfCluster::Cluster(command) => cluster::run(client, command).await,
        OfCluster::Backup(arguments) => Box::pin(arguments.run(Some(client))).await,
        OfCluster::Table(command) => table::run(client, command).await,
        OfCluster::Federation(arguments) => Box::pin(federation::run(client, arguments)).await,
        OfCluster::Doc(command) => Box::pin(doc::run(client, command)).await,
        OfCluster::Volume(command) => Box::pin(volume::run(client, command)).await,
        OfCluster::Index(command) => index::run(client, command).await,
        OfCluster::Console(arguments) => console::run(client, arguments).await,
        OfCluster::Top(arguments) => top::run(client, arguments).await,
        OfCluster::Token(command) => token::run(client, command).await,
        OfCluster::User(command) => user::run(client, command).await,
        OfCluster::Login(arguments) => login::login(client, target, token, arguments).await,
        OfCluster::Whoami => login::whoami(client, target, token).await,
    };
    outcome.map(Outcome::of_named)
}

/// Whether a command may show when a key, a lock or an item ends.
pub(crate) fn shows_log_times(command: &OfCluster, is_json: bool) -> bool {
    use OfCluster::{Election, Kv, Lock, Queue, RwLock, Semaphore, Service};
    matches!(command, Lock(_) | RwLock(_) | Semaphore(_) | Election(_))
        || is_json && matches!(command, Kv(_) | Queue(_) | Service(_))
}
