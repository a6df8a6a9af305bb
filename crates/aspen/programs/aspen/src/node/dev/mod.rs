//! The `aspen dev` command: runs a cluster of real, separate node processes on this machine.
//!
//! The processes are this program, each with a data folder below one temporary folder that is removed when the
//! command ends. The processes always end with the command.

mod cluster;
mod hints;
mod out;
mod process;
mod status;
mod ticket_slot;
mod tour;

use std::convert::Infallible;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
pub(crate) use cluster::DevCluster;
use net_detect::LocationNames;
use net_node::StopSignals;
use thiserror::Error;
use ticket_slot::TicketSlot;

/// Tells a node that it belongs to a development cluster and ends with it.
pub(crate) const CHILD_VARIABLE: &str = "ASPEN_DEV_CHILD";
/// Maximum number of nodes that one machine is asked to run.
const MAX_NODES: u8 = 9;

/// The flags whose values rise by one from node to node.
const ETCD_PORT: &str = "--etcd-port";
const NATS_PORT: &str = "--nats-port";
const DNS_PORT: &str = "--dns-port";
const SQL_PORT: &str = "--sql-port";
/// The flags with a list of values, which the nodes take in turn.
const ZONE: &str = "--zone";
const MACHINE: &str = "--machine";

#[derive(Debug, Args)]
#[command(after_help = "\
The cluster becomes the current context, `dev`, unless you pass --tour or --ticket-file. Its data ends with it.

Examples:
  aspen dev
  aspen dev --tour
  aspen dev --nodes 1 --etcd-port 2379")]
pub(crate) struct DevArguments {
    /// Number of nodes
    #[arg(long, value_name = "NUMBER", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_NODES)))]
    pub(crate) nodes: u8,
    /// Show what a cluster can do, check each step, and stop
    #[arg(long)]
    pub(crate) tour: bool,
    /// Write the ticket to this new file. Use it to run several clusters at the same time
    #[arg(long, value_name = "FILE")]
    ticket_file: Option<PathBuf>,
    /// Time between heartbeats of the leader, in milliseconds [default: 250]
    #[arg(long, value_name = "MS")]
    heartbeat_interval_ms: Option<u64>,
    /// Minimum election timeout, in milliseconds [default: 1000]
    #[arg(long, value_name = "MS")]
    election_timeout_min_ms: Option<u64>,
    /// Maximum election timeout, in milliseconds [default: twice the minimum]
    #[arg(long, value_name = "MS")]
    election_timeout_max_ms: Option<u64>,
    /// Serve etcd clients. The first node takes this port, the others those that follow
    #[arg(long, value_name = "PORT")]
    etcd_port: Option<u16>,
    /// Serve NATS clients. The first node takes this port, the others those that follow
    #[arg(long, value_name = "PORT")]
    nats_port: Option<u16>,
    /// Answer DNS queries. The first node takes this port, the others those that follow
    #[arg(long, value_name = "PORT")]
    dns_port: Option<u16>,
    /// Answer PostgreSQL clients. The first node takes this port, the others those that follow
    #[arg(long, value_name = "PORT")]
    sql_port: Option<u16>,
    /// Maximum number of active clients per node [default: 200]
    #[arg(long, value_name = "NUMBER")]
    max_clients: Option<u16>,
    /// Zones, separated by commas. The nodes take them in turn
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = LocationNames::parse)]
    zone: Vec<String>,
    /// Names of machines, separated by commas. The nodes take them in turn [default: the host name]
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = LocationNames::parse)]
    machine: Vec<String>,
}

impl DevArguments {
    /// Where the ticket goes. A tour needs none, and does not disturb a cluster that runs.
    fn ticket_slot(&self) -> Result<Option<TicketSlot>, DevError> {
        match &self.ticket_file {
            Some(path) => TicketSlot::file(path.clone()).map(Some),
            None if self.tour => Ok(None),
            None => TicketSlot::well_known().map(Some),
        }
    }

    /// The flags that every node gets.
    fn node_flags(&self) -> Vec<String> {
        let flags = [
            ("--heartbeat-interval-ms", self.heartbeat_interval_ms),
            ("--election-timeout-min-ms", self.election_timeout_min_ms),
            ("--election-timeout-max-ms", self.election_timeout_max_ms),
            ("--max-clients", self.max_clients.map(u64::from)),
            (ETCD_PORT, self.etcd_port.map(u64::from)),
            (NATS_PORT, self.nats_port.map(u64::from)),
            (DNS_PORT, self.dns_port.map(u64::from)),
            (SQL_PORT, self.sql_port.map(u64::from)),
        ];
        let given = flags.into_iter().filter_map(|(name, value)| Some((name, value?.to_string())));
        let lists = [(ZONE, self.zone.join(",")), (MACHINE, self.machine.join(","))];
        let given = given.chain(lists.into_iter().filter(|(_, names)| !names.is_empty()));
        given.flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }
}

/// The flags of one node.
fn flags_of(number: u64, flags: &[String]) -> Vec<String> {
    let mut flags = flags.to_vec();
    for name in [ETCD_PORT, NATS_PORT, DNS_PORT, SQL_PORT] {
        let port = flags.iter().position(|flag| flag == name).map(|at| at + 1);
        if let Some(port) = port.and_then(|at| flags.get_mut(at))
            && let Ok(first) = port.parse::<u64>()
        {
            *port = (first + number - 1).to_string();
        }
    }
    for name in [ZONE, MACHINE] {
        let names = flags.iter().position(|flag| flag == name).map(|at| at + 1);
        if let Some(names) = names.and_then(|at| flags.get_mut(at)) {
            let own = names.split(',').cycle().nth(number.saturating_sub(1) as usize);
            *names = own.unwrap_or_default().to_owned();
        }
    }
    flags
}

/// Why a development cluster did not do what it should.
#[derive(Debug, Error)]
pub(crate) enum DevError {
    /// A file or process cannot be used.
    #[error("{what}: {source}")]
    Io { what: String, source: std::io::Error },
    /// The slot for the ticket is another cluster's.
    #[error(
        "a development cluster of yours runs already{}; its ticket is {}. Stop it with Ctrl-C, or \
         start this one beside it with --ticket-file FILE",
        if process.is_empty() { String::new() } else { format!(" (process {process})") },
        path.display()
    )]
    Running { process: String, path: PathBuf },
    /// The file for the ticket is something else, or an earlier cluster's.
    #[error("{} exists already; remove it, or name another with --ticket-file", .0.display())]
    TicketFileExists(PathBuf),
    /// A node ended or does not answer; its log says more.
    #[error("node {number} {what}; its log:\n{log}")]
    Node { number: u64, what: String, log: String },
    /// The cluster refused a request.
    #[error("{what}: {source}")]
    Request { what: String, source: Box<aspen_api::ApiError> },
    /// There is no client.
    #[error("cannot start a client: {0}")]
    Client(#[from] aspen_client::ConnectError),
    /// The tour cannot be shown.
    #[error("the tour needs at least {TOUR_NODES} nodes, because it kills one")]
    TooFewNodes,
    /// The tour was stopped from outside.
    #[error("stopped before the end of the tour; the nodes and their data are gone")]
    Stopped,
    /// Something the tour shows is not so.
    #[error("the check failed: {0}")]
    Check(String),
}

impl DevError {
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    pub(crate) fn request(what: impl Into<String>) -> impl FnOnce(aspen_api::ApiError) -> Self {
        let what = what.into();
        move |source| Self::Request { what, source: Box::new(source) }
    }
}

/// Nodes that the tour needs at the least: it kills one, and a majority has to go on.
const TOUR_NODES: u8 = 3;

/// Runs the command until Ctrl-C or the end of the tour.
pub(crate) async fn run(arguments: DevArguments) -> ExitCode {
    let is_terminal = std::io::stdout().is_terminal();
    let body = async {
        // From here on, so that nothing stays behind whenever the command is asked to stop.
        let mut stop = StopRequest::watch()?;
        if arguments.tour && arguments.nodes < TOUR_NODES {
            return Err(DevError::TooFewNodes);
        }
        let slot = arguments.ticket_slot()?;
        let start = DevCluster::start(arguments.nodes, arguments.node_flags(), slot);
        let started = tokio::select! {
            started = start => Some(started?),
            () = stop.comes() => None,
        };
        let Some(mut cluster) = started else {
            return if arguments.tour { Err(DevError::Stopped) } else { Ok(()) };
        };
        let result = if arguments.tour {
            tokio::select! {
                told = tour::run(&mut cluster) => told,
                () = stop.comes() => Err(DevError::Stopped),
            }
        } else {
            tokio::select! {
                never = show(&mut cluster, is_terminal) => match never {},
                () = stop.comes() => Ok(()),
            }
        };
        cluster.stop().await;
        result
    };
    match body.await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            match error {
                DevError::TooFewNodes => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// Ctrl-C, a terminal that is closed, a reader that is gone, or another request to end the process.
struct StopRequest(StopSignals);

impl StopRequest {
    fn watch() -> Result<Self, DevError> {
        StopSignals::listen().map(Self).map_err(DevError::io("cannot catch signals"))
    }

    async fn comes(&mut self) {
        tokio::select! {
            () = self.0.recv() => {}
            () = out::nobody_reads() => {}
        }
    }
}

/// Prints how to use the cluster, then one line for each node for as long as it is polled.
async fn show(cluster: &mut DevCluster, is_terminal: bool) -> Infallible {
    out::line(format!(
        "{} nodes are up; their data is in {}",
        cluster.len(),
        cluster.folder().display()
    ));
    if let Some(slot) = cluster.slot() {
        hints::say(slot);
    }
    match cluster.console_link().await {
        Ok(link) => out::line(format!("Open the console: {link}")),
        Err(error) => tracing::warn!("{error}"),
    }
    out::line("Ctrl-C stops the cluster and removes its data.");
    let mut lines = status::Lines::new(is_terminal);
    let mut every = tokio::time::interval(Duration::from_secs(1));
    loop {
        every.tick().await;
        if let Err(error) = cluster.follow_secret().await {
            tracing::warn!("the ticket for clients may be old: {error}");
        }
        lines.show(cluster).await;
    }
}
