//! The subcommands of `aspen mesh` and their options.

mod db;
mod offers;
mod tools;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use net_commands::input::{parse_bytes, parse_time};
use net_commands::reserve::Reserve;
use net_node::{NodeId, SubnetPath};

pub(crate) use self::db::{ChainCommand, DbCommand, MemoryCommand, TaskCommand};
pub(crate) use self::offers::{Admit, AggregatorCommand, CapCommand};
pub(crate) use self::tools::{CallTool, Generate, Mcp, ToolCommand, TypegenCommand};

fn parse_addr(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| "expected IP:PORT, such as 0.0.0.0:4646 or [::1]:4646".to_owned())
}

fn parse_node(text: &str) -> Result<NodeId, &'static str> {
    let id = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
    id.map(NodeId).ok_or("expected 16 hexadecimal digits")
}

/// The size of the cache. Unlike other sizes, it may be 0.
fn parse_cache_bytes(text: &str) -> Result<u64, String> {
    if text == "0" { Ok(0) } else { parse_bytes(text) }
}

/// An address that other nodes can send to.
fn parse_public_addr(text: &str) -> Result<SocketAddr, String> {
    let addr = parse_addr(text)?;
    if addr.ip().is_unspecified() || addr.port() == 0 {
        return Err(
            "other nodes need a specific address and port, not 0.0.0.0 or port 0".to_owned()
        );
    }
    Ok(addr)
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a node until Ctrl-C
    #[command(after_help = "\
Examples:
  aspen mesh start
  aspen mesh start --join ID@HOST:4646
  aspen mesh start --data-dir /srv/net    store logs and blobs there
  aspen mesh start --metrics 9100         serve metrics at http://127.0.0.1:9100/metrics
  aspen --identity second mesh start      run a second node on this machine")]
    Start(Box<Start>),
    /// Show the node's identity, address, version and number of peers
    #[command(after_help = "\
Examples:
  aspen mesh status
  aspen --node ID@HOST:4646 mesh status   a node on another machine
  aspen --node second mesh status         another node on this machine")]
    Status,
    /// Check the health of all nodes and their data; exits with 1 if something is wrong
    #[command(after_help = "\
Examples:
  aspen mesh health
  aspen --json mesh health | jq .faults")]
    Health,
    /// Create, list and remove identities (key pairs)
    Identity {
        #[command(subcommand)]
        command: IdentityCommand,
    },
    /// Replace the mesh secret, which lets nodes into the mesh
    Secret {
        #[command(subcommand)]
        command: SecretCommand,
    },
    /// Show the peers that a node is connected to
    Peer {
        #[command(subcommand)]
        command: PeerCommand,
    },
    /// Show the routes to other nodes
    Route {
        #[command(subcommand)]
        command: RouteCommand,
    },
    /// Begin the list of logs of a mesh that has none
    #[command(after_help = "\
A node that has created the mesh secret does this by itself. If you wrote the secret yourself, run this once, on one
node. All other nodes wait for that list.

Examples:
  aspen mesh init-logs
  aspen mesh init-logs --force      begin again after all copies of the list were lost")]
    InitLogs {
        /// Begin a new list although there was one, of which no copy is left. If that list was only out of
        /// reach, its nodes keep it, and `mesh merge` joins the two
        #[arg(long)]
        force: bool,
    },
    /// End this node's list of logs, and enter its logs into the list of another node
    #[command(after_help = "\
Two meshes that meet keep their lists, and share no logs, until you run this on a node whose list is to end. All nodes
of that list change over. If both lists have a name, the other list keeps it, and this list's log can only be read by
its id. A list that has operators cannot end.

Examples:
  aspen mesh health                 names a node of the other list
  aspen mesh merge --into 3d40b1d6")]
    Merge {
        /// A node of the list that stays; the first digits are enough
        #[arg(long, value_name = "NODE")]
        into: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Stop counting a node that is gone for good
    ///
    /// An upload needs most of its copies, and nodes that are gone count for a week. So a mesh that has shrunk
    /// to one node refuses uploads until it has forgotten the others.
    #[command(after_help = "\
Examples:
  aspen blob status                 lists the nodes that are gone
  aspen mesh forget 4f1c0a9be27d3356")]
    Forget {
        /// Id of the node, as `blob status` prints it
        #[arg(value_name = "NODE", value_parser = parse_node)]
        gone: NodeId,
    },
    /// Store tasks, memories and records that every node can read
    Db {
        #[command(subcommand)]
        command: DbCommand,
    },
    /// Sign events, and check who said what in which order
    Chain {
        #[command(subcommand)]
        command: ChainCommand,
    },
    /// Measure round trips to a node
    #[command(after_help = "\
Examples:
  aspen mesh ping db-1
  aspen mesh ping db-1 --via db-2 -c 100 --interval 10ms")]
    Ping(Ping),
    /// Show all nodes of the mesh and their connections
    #[command(after_help = "\
Examples:
  aspen mesh graph
  aspen mesh graph --dot | dot -Tsvg > mesh.svg")]
    Graph {
        /// Print a graph in the DOT language, for Graphviz
        #[arg(long)]
        dot: bool,
    },
    /// Find nodes by their capabilities: hardware, services, tools and tags
    Cap {
        #[command(subcommand)]
        command: CapCommand,
    },
    /// Wait for your turn with a resource, such as a GPU, and run a command
    Reserve(Reserve),
    /// List who holds each resource, and who waits for it
    #[command(after_help = "Example:\n  aspen mesh reservations")]
    Reservations,
    /// Show and manage summaries of subnets; --node must be an aggregator
    Aggregator {
        #[command(subcommand)]
        command: AggregatorCommand,
    },
    /// List, call and approve the tools that nodes offer to AI agents
    Tool {
        #[command(subcommand)]
        command: ToolCommand,
    },
    /// Generate types for programs that call the tools of the mesh
    Typegen {
        #[command(subcommand)]
        command: TypegenCommand,
    },
    /// Let an AI client, such as a chat program or an editor, call the tools of the mesh
    #[command(after_help = "\
The client starts this command and talks to it over stdin and stdout (Model Context Protocol).

Examples:
  claude mcp add mesh -- aspen mesh mcp
  aspen mesh mcp --from 3d40               only the tools of one node
  aspen mesh mcp --http 4000               serve several clients on this machine over HTTP")]
    Mcp(Mcp),
    /// Measure the latency and throughput of calls to a node
    #[command(after_help = "\
Examples:
  aspen mesh bench db-1
  aspen mesh bench db-1 --via db-2 --time 10s")]
    Bench(Bench),
}

#[derive(Subcommand)]
pub(crate) enum SecretCommand {
    /// Create a new mesh secret while all nodes go on working
    #[command(after_help = "\
Examples:
  aspen mesh secret rotate             1. create a new secret; nodes accept the old one too
  scp ~/.config/net/secret b:...     2. copy the file to each machine that stays in the mesh
  aspen mesh secret rotate --finish    3. then run this on each of them: the old secret ends

Nodes and commands that run read the file again by themselves. A machine that gets no copy, such as a stolen one,
is excluded by step 3; add --force while it is connected. Daemons keep their keys.")]
    Rotate {
        /// Stop accepting the old secret. Machines that do not have the new one lose their peers
        #[arg(long)]
        finish: bool,
        /// With --finish: exclude peers that do not have the new secret
        #[arg(long, requires = "finish")]
        force: bool,
    },
}

#[derive(Subcommand)]
pub(crate) enum IdentityCommand {
    /// Create an identity
    #[command(after_help = "\
Examples:
  aspen mesh identity create second")]
    Create {
        /// Name of the new identity
        name: String,
    },
    /// List identities
    #[command(after_help = "\
Examples:
  aspen mesh identity ls
  aspen --json mesh identity ls")]
    Ls,
    /// Show an identity, its key file, and whether a node is running as it
    #[command(after_help = "\
Examples:
  aspen mesh identity show second")]
    Show {
        /// Name of the identity
        name: String,
    },
    /// Delete an identity with its key, its tags and its list of known peers
    #[command(after_help = "\
Examples:
  aspen mesh identity rm second
  aspen mesh identity rm second --yes      do not ask for confirmation

Old keys that `mesh identity rotate` replaced are not deleted.")]
    Rm {
        /// Name of the identity
        name: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Replace the key of an identity. Other nodes then see a new identity
    #[command(after_help = "\
Examples:
  aspen mesh identity rotate second        keeps the old key in a file beside the new one")]
    Rotate {
        /// Name of the identity
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct Start {
    /// UDP address to listen on [default: port 4646 on all addresses, or a free port if 4646 is in use]
    #[arg(long, value_name = "IP:PORT", value_parser = parse_addr)]
    pub(crate) listen: Option<SocketAddr>,
    /// Node of the mesh to join, as ID@HOST:PORT; can be repeated
    #[arg(long, value_name = "NODE")]
    pub(crate) join: Vec<String>,
    /// Public address of this node, if other nodes cannot detect it; can be repeated
    #[arg(long, value_name = "IP:PORT", value_parser = parse_public_addr)]
    pub(crate) public_addr: Vec<SocketAddr>,
    /// Open a port on the router (PCP, NAT-PMP or UPnP), so that nodes outside the network can connect
    #[arg(long)]
    pub(crate) map_port: bool,
    /// Do not look for nodes of the mesh on the local network, and do not answer them
    #[arg(long)]
    pub(crate) no_lan: bool,
    /// Subnet of the node, such as 3.1
    #[arg(long)]
    pub(crate) subnet: Option<SubnetPath>,
    /// Zone of the node, such as a data centre. Copies of logs and blobs go to different zones
    #[arg(long, env = "NET_ZONE", value_name = "NAME", value_parser = net_detect::LocationNames::parse)]
    pub(crate) zone: Option<String>,
    /// Machine of the node. Give containers or virtual machines on one host the same name [default: the host
    /// name]
    #[arg(long, env = "NET_MACHINE", value_name = "NAME", value_parser = net_detect::LocationNames::parse)]
    pub(crate) machine: Option<String>,
    /// Do not announce this capability, such as hardware.gpu, or hardware for all; see `mesh cap detect`; can
    /// be repeated
    #[arg(long, value_name = "KEY")]
    pub(crate) withhold: Vec<String>,
    /// Serve Prometheus metrics at http://HOST:PORT/metrics, without authentication. A port alone listens on
    /// 127.0.0.1
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) metrics: Option<String>,
    /// Folder for the logs and blobs that this node stores [default: ~/.local/share/net/NAME, with the
    /// identity's name]
    #[arg(long, env = "NET_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Time after which another node gets the logs of a machine that is gone
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, default_value = "10m")]
    pub(crate) replace_after: Duration,
    /// Space that blobs may use, such as 100GB [default: all of the disk, except for a reserve]
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    pub(crate) blob_space: Option<u64>,
    /// Space for the parts of blobs that this node has read from others; 0 for none [default: 1GiB, or a
    /// twentieth of a smaller space]
    #[arg(long, value_name = "SIZE", value_parser = parse_cache_bytes)]
    pub(crate) blob_cache: Option<u64>,
    /// Encrypt a new data folder with the key in this file, which is created if it is missing. Keep it on
    /// another disk. Later starts need the flag only if the file has moved
    #[arg(long, value_name = "FILE")]
    pub(crate) disk_key_file: Option<PathBuf>,
    /// Compress new blobs on this node's disk with zstd [default: true]
    #[arg(long, num_args = 0..=1, default_missing_value = "true")]
    pub(crate) compress_blobs: Option<bool>,
    #[command(flatten)]
    pub(crate) restore: crate::restore::RestoreOptions,
    /// Do not relay packets between other nodes
    #[arg(long)]
    pub(crate) no_relay: bool,
    /// Time without packets after which the node checks a peer, 50ms to 4s
    #[arg(long, value_parser = humantime::parse_duration)]
    pub(crate) heartbeat: Option<Duration>,
}

#[derive(Subcommand)]
pub(crate) enum PeerCommand {
    /// List peers
    #[command(after_help = "\
Examples:
  aspen mesh peer ls
  aspen mesh peer ls --why")]
    Ls {
        /// Show the faults that the node has seen, and how much it trusts each peer
        #[arg(long)]
        why: bool,
    },
}

#[derive(Subcommand)]
pub(crate) enum RouteCommand {
    /// List routes
    #[command(after_help = "\
Examples:
  aspen mesh route ls")]
    Ls,
}

#[derive(Args)]
pub(crate) struct Ping {
    /// Name of the node, or the start of its id
    pub(crate) target: String,
    /// Node to relay through, in the same form
    #[arg(long, value_name = "NODE")]
    pub(crate) via: Option<String>,
    /// Number of round trips
    #[arg(long, short = 'c', default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) count: u32,
    /// Time between round trips
    #[arg(long, default_value = "200ms", value_parser = humantime::parse_duration)]
    pub(crate) interval: Duration,
}

#[derive(Args)]
pub(crate) struct Bench {
    /// Name of the node, or the start of its id
    pub(crate) target: String,
    /// Node to relay through, in the same form
    #[arg(long, value_name = "NODE")]
    pub(crate) via: Option<String>,
    /// Calls of 32 bytes that run at the same time when their rate is measured, 1 to 256
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) in_flight: u16,
    /// Time for each measurement
    #[arg(long, default_value = "2s", value_parser = parse_time)]
    pub(crate) time: Duration,
}
