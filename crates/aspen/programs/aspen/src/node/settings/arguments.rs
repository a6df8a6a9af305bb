//! The flags of a node, as the user gives them.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use net_detect::LocationNames;

use crate::node::address::{Endpoint, parse_host};
use crate::node::restore::RestoreSettings;
use crate::systems::SystemSettings;

/// Where a node stores its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StorageBackend {
    /// In its data folder.
    Disk,
    /// In memory; a restart forgets everything.
    Inmemory,
}

/// The settings of one node, each from a flag, the environment or a file.
#[derive(Clone, Debug, Default, clap::Parser)]
pub(crate) struct NodeArguments {
    /// Read settings from this TOML file; its keys are the names of these flags. The node also reads the file
    /// node.toml of its data folder.
    #[arg(long, env = "ASPEN_CONFIG", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// The node's number in the consensus group [default: derived from its identity]
    #[arg(long, env = "ASPEN_NODE_ID", value_name = "NUMBER")]
    pub(super) node_id: Option<u64>,
    /// Data folder. It is created if it does not exist.
    #[arg(long, env = "ASPEN_DATA_DIR", value_name = "FOLDER")]
    pub(super) data_dir: Option<PathBuf>,
    /// Keep a login with all rights in this folder, for root and the node's user. Without tokens it is the
    /// ticket, which that user's group can read too. aspen looks for it in /run/aspen.
    #[arg(long, env = "ASPEN_CLIENT_DIR", value_name = "FOLDER")]
    pub(super) client_dir: Option<PathBuf>,
    /// Do not start if the data folder is empty. Use it in service units: the folder is empty if its disk is
    /// not mounted.
    #[arg(long, env = "ASPEN_EXISTING", num_args = 0..=1, default_missing_value = "true")]
    pub(super) existing: Option<bool>,
    /// Encrypt the data folder, which must be new. With `init`, each machine that joins later does so too
    #[arg(long, env = "ASPEN_ENCRYPT", num_args = 0..=1, default_missing_value = "true")]
    pub(super) encrypt: Option<bool>,
    /// File with the key that encrypts the data folder. Keep it on another disk. It is created if it is
    /// missing, and later starts need the flag only if it has moved [default: the systemd credential disk-key,
    /// /etc/aspen/disk.key for the service, or a file in ~/.config/aspen/disk-keys]
    #[arg(long, env = "ASPEN_DISK_KEY_FILE", value_name = "FILE")]
    pub(super) disk_key_file: Option<PathBuf>,
    /// Folder for the copies of repositories that git and pijul read. They are never encrypted, and may be lost
    /// at a restart [default: the data folder]
    #[arg(long, env = "ASPEN_CACHE_DIR", value_name = "FOLDER")]
    pub(super) cache_dir: Option<PathBuf>,
    /// MiB of disk for the parts of files that this node has read from others; 0 for none [default: 1024, or a
    /// twentieth of a smaller disk]
    #[arg(long, env = "ASPEN_BLOB_CACHE_MIB", value_name = "MIB")]
    pub(super) blob_cache_mib: Option<u32>,
    /// How long the contents of a file stay after they were stored, even if it is deleted or replaced [default:
    /// 1day]
    #[arg(long, env = "ASPEN_BLOB_RETENTION", value_name = "TIME")]
    #[arg(value_parser = net_commands::input::parse_duration)]
    pub(super) blob_retention: Option<Duration>,
    /// Compress new files on this node's disk with zstd [default: true]
    #[arg(long, env = "ASPEN_COMPRESS_BLOBS", num_args = 0..=1, default_missing_value = "true")]
    pub(super) compress_blobs: Option<bool>,
    /// The secret that all nodes share [default: random, stored in the data folder]
    #[arg(long, env = "ASPEN_COOKIE", hide_env_values = true)]
    pub(super) cookie: Option<String>,
    /// Address to listen on: an IP address, a name, or "auto" to detect it at each start [default: 127.0.0.1]
    #[arg(long, env = "ASPEN_HOST", value_name = "ADDRESS", value_parser = parse_host)]
    pub(super) host: Option<String>,
    /// Address or name at which others reach this machine, if a cloud or a router maps it to that of --host
    #[arg(long, env = "ASPEN_ADVERTISE", value_name = "ADDRESS[:PORT]")]
    pub(super) advertise: Option<Endpoint>,
    /// UDP port to listen on [default: the port of the last start, or a free one]
    #[arg(long, env = "ASPEN_BIND_PORT", value_name = "PORT")]
    pub(super) bind_port: Option<u16>,
    /// Ask the router (PCP, NAT-PMP, UPnP) to forward a port, so that nodes on other networks can connect
    #[arg(long, env = "ASPEN_MAP_PORT", num_args = 0..=1, default_missing_value = "true")]
    pub(super) map_port: Option<bool>,
    /// Zone of the node, such as a data centre. Copies of logs and blobs go to different zones
    #[arg(long, env = "ASPEN_ZONE", value_name = "NAME", value_parser = LocationNames::parse)]
    pub(super) zone: Option<String>,
    /// Machine of the node. Give containers or virtual machines on one host the same name [default: the host
    /// name]
    #[arg(long, env = "ASPEN_MACHINE", value_name = "NAME", value_parser = LocationNames::parse)]
    pub(super) machine: Option<String>,
    /// Tags to announce, separated by commas, such as region:eu. They can replace detected values:
    /// hardware.memory_gb=16
    #[arg(long, env = "ASPEN_ANNOUNCE", value_name = "TAG", value_delimiter = ',')]
    pub(super) announce: Option<Vec<String>>,
    /// Detected values to hide, separated by commas, such as hardware.gpu. To hide everything:
    /// hardware,software
    #[arg(long, env = "ASPEN_WITHHOLD", value_name = "KEY", value_delimiter = ',')]
    pub(super) withhold: Option<Vec<String>>,
    /// HTTP address for the console, /healthz, /readyz, /writablez and /metrics [default: 127.0.0.1]. Any
    /// other address needs TLS, and the page and /metrics then need a token (Authorization: Bearer TOKEN).
    #[arg(long, env = "ASPEN_HTTP_HOST", value_name = "ADDRESS", value_parser = parse_host)]
    pub(super) http_host: Option<String>,
    /// HTTP port [default: 7080, or a free port if another program uses 7080. The node logs the address.]
    #[arg(long, env = "ASPEN_HTTP_PORT", value_name = "PORT")]
    pub(super) http_port: Option<u16>,
    /// Use TLS at all TCP ports, with a certificate that the cluster signs and renews. Clients trust the output
    /// of `aspen cluster authority`. One member needs --seal-key-file
    #[arg(long, env = "ASPEN_CLUSTER_TLS", num_args = 0..=1, default_missing_value = "true")]
    pub(super) cluster_tls: Option<bool>,
    /// Certificate chain for HTTPS, in PEM, the node's own certificate first. It is read again when it changes.
    #[arg(long, env = "ASPEN_HTTP_TLS_CERT", value_name = "FILE")]
    pub(super) http_tls_cert: Option<PathBuf>,
    /// Private key of that certificate, in PEM.
    #[arg(long, env = "ASPEN_HTTP_TLS_KEY", value_name = "FILE")]
    pub(super) http_tls_key: Option<PathBuf>,
    /// Names of this machine that HTTP and etcd clients may use without TLS or with --cluster-tls, separated by
    /// commas [default: localhost]
    #[arg(long, env = "ASPEN_HTTP_NAMES", value_name = "NAME", value_delimiter = ',')]
    pub(super) http_names: Option<Vec<String>>,
    /// Connections of clients with valid credentials that each TCP port keeps open. A full port closes idle
    /// connections first. [default: 16384, or fewer if the limit of open files is low]
    #[arg(long, env = "ASPEN_MAX_CONNECTIONS", value_name = "NUMBER")]
    pub(super) max_connections: Option<NonZeroUsize>,
    /// Join this cluster: its ticket, or a file with the ticket that only you can read. The node waits until
    /// you add it. (The variable ASPEN_TICKET is only for aspen.)
    #[arg(long, env = "ASPEN_JOIN_TICKET", hide_env_values = true)]
    pub(super) ticket: Option<String>,
    #[command(flatten)]
    pub(super) restore: RestoreSettings,
    /// Known nodes, `ID@HOST:PORT`, separated by commas. The node waits until you add it.
    #[arg(long, env = "ASPEN_PEERS", value_name = "PEER", value_delimiter = ',')]
    pub(super) peers: Option<Vec<String>>,
    /// Time between heartbeats of the leader, in milliseconds [default: 250]
    #[arg(long, env = "ASPEN_HEARTBEAT_INTERVAL_MS", value_name = "MS")]
    pub(super) heartbeat_interval_ms: Option<u64>,
    /// Minimum election timeout, in milliseconds [default: 1000]
    #[arg(long, env = "ASPEN_ELECTION_TIMEOUT_MIN_MS", value_name = "MS")]
    pub(super) election_timeout_min_ms: Option<u64>,
    /// Maximum election timeout, in milliseconds [default: twice the minimum]
    #[arg(long, env = "ASPEN_ELECTION_TIMEOUT_MAX_MS", value_name = "MS")]
    pub(super) election_timeout_max_ms: Option<u64>,
    /// Maximum number of active clients; more are rejected [default: 200]
    #[arg(long, env = "ASPEN_MAX_CLIENTS", value_name = "NUMBER")]
    pub(super) max_clients: Option<u16>,
    /// Delete old revisions automatically [default: true]
    #[arg(long, env = "ASPEN_AUTO_COMPACTION", value_name = "BOOL")]
    pub(super) auto_compaction: Option<bool>,
    /// Number of revisions that changed your keys to keep [default: 100000]
    #[arg(long, env = "ASPEN_HISTORY_REVISIONS", value_name = "NUMBER")]
    pub(super) history_revisions: Option<u64>,
    /// Size of the old values of your keys to keep, in MiB [default: 1024]
    #[arg(long, env = "ASPEN_HISTORY_MIB", value_name = "NUMBER")]
    pub(super) history_mib: Option<u64>,
    /// Time to keep revisions, in minutes [default: no limit]
    #[arg(long, env = "ASPEN_HISTORY_MINUTES", value_name = "NUMBER")]
    pub(super) history_minutes: Option<u64>,
    /// Where data is kept [default: disk]
    #[arg(long, env = "ASPEN_STORAGE_BACKEND")]
    pub(super) storage_backend: Option<StorageBackend>,
    /// Check access tokens. Without it, every client with the ticket may do everything.
    #[arg(long, env = "ASPEN_ENABLE_TOKEN_AUTH", num_args = 0..=1, default_missing_value = "true")]
    pub(super) enable_token_auth: Option<bool>,
    /// Reject requests without a token. Once a member has this flag, no member of its cluster starts without
    /// it.
    #[arg(long, env = "ASPEN_REQUIRE_TOKEN_AUTH", num_args = 0..=1, default_missing_value = "true")]
    pub(super) require_token_auth: Option<bool>,
    /// Trust tokens signed by these ids, separated by commas [default: the keys that `aspen token keys`
    /// lists]
    #[arg(long, env = "ASPEN_TRUSTED_ROOT_KEY", value_delimiter = ',')]
    pub(super) trusted_root_key: Option<Vec<String>>,
    /// Write a token with all rights to this file, unless the file exists.
    #[arg(long, env = "ASPEN_OUTPUT_ROOT_TOKEN")]
    pub(super) output_root_token: Option<PathBuf>,
    #[command(flatten)]
    pub(super) systems: SystemSettings,
}
