//! The settings of a node. A flag overrides an `ASPEN_*` environment variable, which overrides the settings
//! file, which overrides the settings of the cluster.
//!
//! A variable has the name of its flag, except for `ASPEN_JOIN_TICKET`. `ASPEN_TICKET` is what people export
//! for `aspen`. If a node read it too, a new node in the same shell would silently wait to be added to that
//! cluster, and an old one of another cluster would take on its mesh secret and be cut off from its own.

mod arguments;

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) use arguments::{NodeArguments, StorageBackend};
use aspen_api::{ClusterTicket, Level, MemberId};
use aspen_client::ticket_from;
use aspen_cluster::limits::DEFAULT_MAX_CLIENTS;
use aspen_cluster::{HistoryPolicy, Timing};
use aspen_listener::{Tls, TlsError};
use aspen_part::InvalidSetting;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};
use net_detect::LocationNames;
use net_types::EntityId;
use thiserror::Error;

use crate::node::address::{self, AUTO, Endpoint};
use crate::node::auth::TokenSettings;
use crate::node::cluster_settings::{self, Shared, Values};
use crate::node::disk_key::DiskKeySettings;
use crate::node::http::{HTTP_PORT, HttpSettings};
use crate::node::restore::RestoreSettings;
use crate::node::{certificates, machine, settings_file};
use crate::systems::SystemSettings;

/// Stands in for the highest feature level that the program understands, to try upgrades with one
/// program.
const TOP_LEVEL_VARIABLE: &str = "ASPEN_TEST_TOP_LEVEL";

/// The settings file in a data folder.
pub(crate) const FOLDER_SETTINGS: &str = "node.toml";

/// The data folder of `init` and `join`, unless the user names another one.
pub(crate) fn default_folder() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let data = folder("XDG_DATA_HOME").or_else(|| Some(folder("HOME")?.join(".local/share")))?;
    Some(data.join("aspen/node"))
}

/// Why settings cannot be used.
#[derive(Debug, Error)]
pub(crate) enum SettingsError {
    /// The file cannot be read.
    #[error("cannot read the settings file {path}: {source}")]
    File { path: PathBuf, source: std::io::Error },
    /// The file is not what it should be.
    #[error("settings file {path}: {text}")]
    Syntax { path: PathBuf, text: String },
    /// There is no data folder.
    #[error(
        "--data-dir is needed (or ASPEN_DATA_DIR, or data-dir in the settings file). To begin a cluster, run \
         \"aspen init\"; for a cluster to try things on, run \"aspen dev\""
    )]
    NoDataDir,
    /// The network is not ready, or a name is wrong. A later start may succeed.
    #[error("{0}: {1}")]
    Address(&'static str, String),
    /// The files of HTTPS cannot be used.
    #[error("--http-tls-cert and --http-tls-key: {0}")]
    HttpTls(#[from] TlsError),
    /// A value cannot be used.
    #[error(transparent)]
    Value(#[from] InvalidSetting),
    /// The command line cannot be used.
    #[error(transparent)]
    Line(#[from] clap::Error),
}

pub(crate) fn value(name: &'static str, text: impl Into<String>) -> SettingsError {
    InvalidSetting::new(name, text).into()
}

/// Settings that can be used, with every default filled in.
pub(crate) struct Settings {
    pub(crate) node_id: Option<MemberId>,
    pub(crate) data_dir: PathBuf,
    /// Where the group of the node's user finds the ticket.
    pub(crate) client_dir: Option<PathBuf>,
    pub(crate) is_existing: bool,
    pub(crate) disk_key: DiskKeySettings,
    pub(crate) cache_dir: Option<PathBuf>,
    pub(crate) blob_cache_bytes: Option<u64>,
    pub(crate) blob_retention: Duration,
    pub(crate) compresses_blobs: bool,
    pub(crate) cookie: Option<String>,
    pub(crate) bind: SocketAddr,
    /// Where others reach the node, if not at `bind`. Port 0 stands for the port that it listens on.
    pub(crate) advertised: Option<SocketAddr>,
    pub(crate) maps_port: bool,
    /// What the node says of its machine beside what it finds.
    pub(crate) machine: net_detect::Settings,
    pub(crate) location: LocationNames,
    pub(crate) http: HttpSettings,
    pub(crate) systems: SystemSettings,
    pub(crate) ticket: Option<ClusterTicket>,
    pub(crate) restore: RestoreSettings,
    /// Identities and places, the latter as `host:port`.
    pub(crate) peers: Vec<(EntityId, String)>,
    pub(crate) timing: Timing,
    pub(crate) max_clients: usize,
    pub(crate) history: HistoryPolicy,
    pub(crate) storage_backend: StorageBackend,
    pub(crate) tokens: TokenSettings,
    pub(crate) top_level: Level,
    pub(crate) shared: Shared,
    /// The command line, with the entries of the node's own files.
    line: Vec<OsString>,
}

impl Settings {
    /// The settings of a node of which only the folder is known.
    pub(crate) fn of_folder(data_dir: PathBuf) -> Result<Self, SettingsError> {
        Self::resolve(NodeArguments { data_dir: Some(data_dir), ..NodeArguments::default() })
    }

    /// Reads a command line, and completes it with the environment and the settings file.
    pub(crate) fn read(mut line: Vec<OsString>) -> Result<Self, SettingsError> {
        let command = NodeArguments::command();
        let mut matches = command.clone().try_get_matches_from(&line)?;
        let arguments = NodeArguments::from_arg_matches(&matches)?;
        // An empty flag is a variable that was never set, and would begin a cluster of its own.
        let is_flag = matches.value_source("ticket") == Some(ValueSource::CommandLine);
        if is_flag && arguments.ticket.is_some_and(|text| text.trim().is_empty()) {
            return Err(value("--ticket", "must not be empty"));
        }
        if let Some(path) = &arguments.config {
            matches = settings_file::complete(&command, &mut line, &matches, path)?;
        }
        // A node that `init` has begun must not lose its tokens and its TLS by a start without flags.
        let folder = matches.get_one::<PathBuf>("data_dir").cloned().or_else(default_folder);
        if let Some(folder) = folder.filter(|folder| folder.join(FOLDER_SETTINGS).exists()) {
            matches = settings_file::complete(
                &command,
                &mut line,
                &matches,
                &folder.join(FOLDER_SETTINGS),
            )?;
            if !matches.contains_id("data_dir") {
                line.extend(["--data-dir".into(), folder.into()]);
            }
        }
        Self::with_cluster(&line)
    }

    /// The same settings, with those that the cluster has now.
    pub(crate) fn read_again(&self) -> Result<Self, SettingsError> {
        Ok(Self { restore: self.restore.clone(), ..Self::with_cluster(&self.line)? })
    }

    /// Completes a command line with the settings of the cluster.
    fn with_cluster(line: &[OsString]) -> Result<Self, SettingsError> {
        let command = NodeArguments::command();
        let matches = command.clone().try_get_matches_from(line)?;
        let folder = matches.get_one::<PathBuf>("data_dir").ok_or(SettingsError::NoDataDir)?;
        let own = cluster_settings::given(&command, &matches);
        let with = |of_cluster| {
            Self::with_shared(command.clone(), line, Shared { of_cluster, own: own.clone() })
        };
        match cluster_settings::changed(folder)?.map(with) {
            Some(Ok(settings)) => return Ok(settings),
            Some(Err(error)) => {
                tracing::warn!("ignoring the changed settings of the cluster: {error}");
            }
            None => {}
        }
        with(cluster_settings::proven(folder)?)
    }

    fn with_shared(
        command: clap::Command,
        line: &[OsString],
        shared: Shared,
    ) -> Result<Self, SettingsError> {
        let all = line.iter().cloned().chain(shared.flags().map(OsString::from));
        let mut settings =
            Self::resolve(NodeArguments::from_arg_matches(&command.try_get_matches_from(all)?)?)?;
        settings.http.names.extend(shared.hosts());
        settings.systems.add_names(shared.hosts());
        Ok(Self { shared, line: line.to_vec(), ..settings })
    }

    /// Fails if a node without settings of its own cannot use those of a cluster.
    pub(crate) fn check_shared(of_cluster: Values) -> Result<(), SettingsError> {
        let command = NodeArguments::command().mut_args(|flag| flag.env(None));
        let line = ["aspen", "--data-dir=."].map(OsString::from);
        Self::with_shared(command, &line, Shared { of_cluster, own: Values::new() }).map(drop)
    }

    fn resolve(all: NodeArguments) -> Result<Self, SettingsError> {
        // An empty variable or setting is how scripts say that there is none.
        let ticket = all.ticket.as_deref().filter(|text| !text.trim().is_empty());
        let ticket = ticket.map(ticket_from).transpose();
        let ticket = ticket.map_err(|error| value("--ticket", error.to_string()))?;
        if ticket.as_ref().is_some_and(ClusterTicket::is_guest) {
            let text = "this ticket is for clients. Get an invitation with \"aspen cluster invite\", or use the \
                        file cluster-ticket.txt of a member";
            return Err(value("--ticket", text));
        }
        if ticket.is_some() && all.cookie.is_some() {
            return Err(value("--cookie", "the ticket brings the secret; give one of the two"));
        }
        if all.encrypt == Some(false) && all.disk_key_file.is_some() {
            return Err(value(
                "--disk-key-file",
                "it encrypts the data folder, but --encrypt is false",
            ));
        }
        if all.max_clients == Some(0) {
            return Err(value("--max-clients", "at least 1"));
        }
        if all.node_id == Some(0) {
            return Err(value("--node-id", "numbers start at 1"));
        }
        if all.cookie.as_deref() == Some("") {
            return Err(value("--cookie", "must not be empty"));
        }
        let machine = net_detect::Settings {
            tags: all.announce.clone().unwrap_or_default(),
            withheld: all.withhold.clone().unwrap_or_default(),
        };
        machine::check(&machine).map_err(|error| value("--announce", error))?;
        let location = LocationNames { zone: all.zone.clone(), machine: all.machine.clone() };
        location.check(&machine.tags).map_err(|error| value("--announce", error))?;
        let tokens = tokens(&all)?;
        let data_dir = all.data_dir.clone().ok_or(SettingsError::NoDataDir)?;
        let host = listening("--host", all.host.as_deref(), &data_dir)?;
        let advertised = advertised(&all, host)?;
        let http = http(&all, &data_dir, advertised)?;
        let history = history(&all)?;
        let peers = all.peers.unwrap_or_default();
        let peers = peers.iter().map(|text| parse_peer(text)).collect::<Result<_, _>>()?;
        Ok(Self {
            node_id: all.node_id.map(MemberId),
            data_dir,
            advertised,
            shared: Shared::default(),
            line: Vec::new(),
            client_dir: all.client_dir,
            is_existing: all.existing.unwrap_or(false),
            disk_key: DiskKeySettings {
                encrypts: all.encrypt.unwrap_or(false),
                key_file: all.disk_key_file,
            },
            cache_dir: all.cache_dir,
            blob_cache_bytes: all.blob_cache_mib.map(|mib| u64::from(mib) << 20),
            blob_retention: blob_retention(all.blob_retention)?,
            compresses_blobs: all.compress_blobs.unwrap_or(true),
            cookie: all.cookie,
            bind: SocketAddr::new(host, all.bind_port.unwrap_or(0)),
            maps_port: all.map_port.unwrap_or_default(),
            machine,
            location,
            http,
            systems: all.systems,
            ticket,
            restore: all.restore,
            peers,
            timing: timing(
                all.heartbeat_interval_ms,
                all.election_timeout_min_ms,
                all.election_timeout_max_ms,
            )?,
            max_clients: all.max_clients.map_or(DEFAULT_MAX_CLIENTS, usize::from),
            history,
            storage_backend: all.storage_backend.unwrap_or(StorageBackend::Disk),
            tokens,
            top_level: top_level(std::env::var(TOP_LEVEL_VARIABLE).ok().as_deref())?,
        })
    }
}

/// The highest feature level that the node says it understands: that of the program, unless a test
/// of upgrades says otherwise.
fn top_level(text: Option<&str>) -> Result<Level, SettingsError> {
    match text.filter(|text| !text.is_empty()) {
        None => Ok(Level::TOP),
        Some(text) => match text.parse() {
            Ok(level) if level > 0 => Ok(Level(level)),
            Ok(_) | Err(_) => Err(value(TOP_LEVEL_VARIABLE, "a feature level, from 1 on")),
        },
    }
}

fn listening(
    flag: &'static str,
    host: Option<&str>,
    folder: &Path,
) -> Result<IpAddr, SettingsError> {
    address::listening(host, folder).map_err(|why| SettingsError::Address(flag, why))
}

fn advertised(all: &NodeArguments, own: IpAddr) -> Result<Option<SocketAddr>, SettingsError> {
    let Some(Endpoint { host, port }) = &all.advertise else { return Ok(None) };
    if port.is_some() && all.bind_port.unwrap_or(0) == 0 {
        return Err(value("--advertise", "add --bind-port, the port that it is mapped to"));
    }
    let ip = address::look_up(host, |ip| ip.is_ipv4() == own.is_ipv4());
    let ip = ip.map_err(|why| SettingsError::Address("--advertise", why))?;
    Ok(Some(SocketAddr::new(ip, port.or(all.bind_port).unwrap_or(0))))
}

fn http(
    all: &NodeArguments,
    folder: &Path,
    advertised: Option<SocketAddr>,
) -> Result<HttpSettings, SettingsError> {
    let host = listening("--http-host", all.http_host.as_deref(), folder)?;
    let is_signed_by_cluster = all.cluster_tls.unwrap_or(false);
    let tls = match (&all.http_tls_cert, &all.http_tls_key) {
        (None, None) if is_signed_by_cluster => {
            let file = folder.join(certificates::FILE);
            // The cluster replaces a file that is missing or damaged.
            Some(Tls::load(&file, &file).unwrap_or_else(|_| Tls::pending(&file, &file)))
        }
        _ if is_signed_by_cluster => {
            return Err(value(
                "--cluster-tls",
                "set it to false to use --http-tls-cert and --http-tls-key",
            ));
        }
        (Some(certificate), Some(key)) => Some(Tls::load(certificate, key)?),
        (None, None) if host.is_loopback() => None,
        (None, None) => {
            let text = format!(
                "other machines reach {host}; that needs TLS: add --cluster-tls, or --http-tls-cert and --http-tls-key"
            );
            return Err(value("--http-host", text));
        }
        (Some(_), None) => return Err(value("--http-tls-cert", "add --http-tls-key")),
        (None, Some(_)) => return Err(value("--http-tls-key", "add --http-tls-cert")),
    };
    let mut names = all.http_names.clone().unwrap_or_default();
    let hosts = all.http_host.iter().chain(all.advertise.as_ref().map(|it| &it.host));
    names.extend(hosts.filter(|host| *host != AUTO && host.parse::<IpAddr>().is_err()).cloned());
    let addr = SocketAddr::new(host, all.http_port.unwrap_or(HTTP_PORT));
    let max_connections = all.max_connections.map(NonZeroUsize::get);
    Ok(HttpSettings {
        addr,
        is_mapped: advertised.is_some() && !host.is_loopback(),
        may_move: all.http_port.is_none(),
        tls,
        is_signed_by_cluster,
        names,
        max_connections,
    })
}

fn tokens(all: &NodeArguments) -> Result<TokenSettings, SettingsError> {
    let is_required = all.require_token_auth.unwrap_or(false);
    let is_enabled = is_required || all.enable_token_auth.unwrap_or(false);
    let bad = |text: &String| value("--trusted-root-key", format!("{text:?} is no entity id"));
    let keys = all.trusted_root_key.iter().flatten();
    let roots = keys.map(|text| text.trim().parse().map_err(|_| bad(text)));
    let roots = roots.collect::<Result<Vec<EntityId>, _>>()?;
    for (name, is_given) in [
        ("--trusted-root-key", !roots.is_empty()),
        ("--output-root-token", all.output_root_token.is_some()),
    ] {
        if is_given && !is_enabled {
            let text = "tokens are not checked; add --enable-token-auth or --require-token-auth";
            return Err(value(name, text));
        }
    }
    Ok(TokenSettings {
        is_enabled,
        is_required,
        is_explicit: all.require_token_auth.is_some(),
        roots,
        root_token: all.output_root_token.clone(),
    })
}

/// Each sweep reads all keys, and a file without a name must last until its reader has it.
fn blob_retention(given: Option<Duration>) -> Result<Duration, SettingsError> {
    let allowed = Duration::from_secs(60)..=Duration::from_secs(365 * 86_400);
    Some(given.unwrap_or(net_blobs::limits::DEFAULT_RETENTION))
        .filter(|time| allowed.contains(time))
        .ok_or_else(|| value("--blob-retention", "from 1m to 365days"))
}

fn history(all: &NodeArguments) -> Result<HistoryPolicy, SettingsError> {
    for (name, given) in [
        ("--history-revisions", all.history_revisions),
        ("--history-mib", all.history_mib),
        ("--history-minutes", all.history_minutes),
    ] {
        if given == Some(0) {
            return Err(value(name, "at least 1"));
        }
    }
    let default = HistoryPolicy::default();
    Ok(HistoryPolicy {
        is_automatic: all.auto_compaction.unwrap_or(default.is_automatic),
        revisions: all.history_revisions.unwrap_or(default.revisions),
        bytes: all.history_mib.map_or(default.bytes, |mib| mib.saturating_mul(1 << 20)),
        age: all.history_minutes.map(|minutes| Duration::from_secs(minutes.saturating_mul(60))),
        ..default
    })
}

fn timing(
    heartbeat: Option<u64>,
    min: Option<u64>,
    max: Option<u64>,
) -> Result<Timing, SettingsError> {
    let default = Timing::default();
    let in_ms = |time: Duration| time.as_millis() as u64;
    let min = min.unwrap_or(in_ms(default.election_min));
    let max = max.unwrap_or(min.saturating_mul(2));
    let heartbeat = heartbeat.unwrap_or(in_ms(default.heartbeat));
    if heartbeat < 10 {
        return Err(value("--heartbeat-interval-ms", "at least 10"));
    }
    if min >= max {
        return Err(value("--election-timeout-min-ms", "must be below --election-timeout-max-ms"));
    }
    if heartbeat.saturating_mul(2) >= max / 2 + heartbeat {
        let text = "must be below half of --election-timeout-max-ms";
        return Err(value("--heartbeat-interval-ms", text));
    }
    if !(300..=60_000).contains(&max) {
        let text = "from 300 to 60000. Its default is twice --election-timeout-min-ms";
        return Err(value("--election-timeout-max-ms", text));
    }
    let ms = Duration::from_millis;
    Ok(Timing { heartbeat: ms(heartbeat), election_min: ms(min), election_max: ms(max) })
}

fn parse_peer(text: &str) -> Result<(EntityId, String), SettingsError> {
    let bad = |what| {
        let form =
            "<entity id>@<host>:<port>, such as 5f..e1@node-1.example:7000 or 5f..e1@[::1]:7000";
        value("--peers", format!("{text:?} has {what}; the form is {form}"))
    };
    let (id, address) = text.trim().split_once('@').ok_or_else(|| bad("no @"))?;
    let entity = id.parse().map_err(|_| bad("no entity id of 64 hexadecimal digits"))?;
    let (host, port) = address.rsplit_once(':').ok_or_else(|| bad("no port"))?;
    if !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Err(bad("no port from 1 to 65535"));
    }
    let is_name = |c: char| c.is_alphanumeric() || matches!(c, '-' | '.' | '_');
    let is_host = !host.is_empty() && host.chars().all(is_name);
    if !is_host && address.parse::<SocketAddr>().is_err() {
        return Err(bad("no host"));
    }
    Ok((entity, address.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The settings of flags and of a file.
    fn read(flags: &[&str], text: &str) -> Result<Settings, SettingsError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let path = file.path().to_str().unwrap();
        let line = ["aspen", "--config", path].into_iter().chain(flags.iter().copied());
        Settings::read(line.map(OsString::from).collect())
    }

    #[test]
    fn the_nearer_source_wins_and_the_file_fills_the_rest() {
        let file = "bind-port = 1\nhttp-port = 2\ndata-dir = \"/d\"\nexisting = true\n\
                    http-names = [\"a\", \"b\"]\nplugin-signatures = \"off\"\n";
        let settings = read(&["--bind-port=7"], file).unwrap();
        assert_eq!((settings.bind.port(), settings.http.addr.port()), (7, 2));
        assert!(!settings.http.may_move, "a port that was asked for is kept");
        assert_eq!(settings.data_dir, PathBuf::from("/d"));
        assert_eq!(settings.timing, Timing::default());
        assert_eq!(
            (settings.is_existing, &settings.http.names[..]),
            (true, &["a".into(), "b".into()][..])
        );
        assert!(format!("{:?}", settings.systems).contains("plugin_signatures: Off"));
    }

    #[test]
    fn unknown_keys_and_impossible_values_are_named() {
        let resolve = |text: &str| read(&[], text).err().unwrap().to_string();
        let unknown = resolve("host = \"::1\"\nbind-prot = 1");
        assert!(unknown.contains("line 2: ") && unknown.contains("bind-prot"), "{unknown}");
        let secret = resolve("cookie = 'secret");
        assert!(secret.contains("line 1: ") && !secret.contains("secret"), "{secret}");
        for (text, what) in [
            ("\nhttp-port = \"secret\"", "line 2: http-port: "),
            ("\n\nplugin-signatures = \"secret\"", "line 3: plugin-signatures: possible values"),
            ("etcd-advertise = \"secret\"", "line 1: etcd-advertise: not a URL"),
            ("cookie = { secret = 1 }", "line 1: cookie: not a text"),
            ("config = \"secret\"", "line 1: no setting"),
            ("restore = \"/b\"\nticket = \"secret\"", "line 1: restore: cannot be used with"),
        ] {
            let error = resolve(text);
            assert!(error.contains(what) && !error.contains("secret"), "{error}");
        }
        assert!(resolve("").contains("--data-dir"));
        let with = |text: &str| resolve(&format!("data-dir = \"/d\"\n{text}"));
        assert!(with("ticket = \"nonsense\"").contains("--ticket"));
        assert!(with("peers = [\"x\"]").contains("--peers"));
        assert!(with("cookie = \"\"").contains("--cookie"));
        assert!(read(&["--ticket="], "").err().unwrap().to_string().contains("--ticket"));
        assert!(with("node-id = 0").contains("--node-id"));
        assert!(
            with("require-token-auth = true\ntrusted-root-key = [\"x\"]").contains("entity id")
        );
        assert!(with("output-root-token = \"/t\"").contains("--enable-token-auth"));
        assert!(with("announce = [\"nrpc:echo\"]").contains("--announce"));
        assert!(with("history-revisions = 0").contains("at least 1"));
        assert!(with("heartbeat-interval-ms = 2000").contains("half"));
        assert!(with("http-host = \"0.0.0.0\"").contains("needs TLS"));
        assert!(with("http-tls-cert = \"/c\"").contains("--http-tls-key"));
        assert!(with("http-tls-key = \"/k\"").contains("--http-tls-cert"));
        let absent = with("http-tls-cert = \"/absent/c\"\nhttp-tls-key = \"/absent/k\"");
        assert!(absent.contains("cannot read /absent/c: No such file"), "{absent}");
        assert!(
            with("election-timeout-min-ms = 10\nelection-timeout-max-ms = 10").contains("below")
        );
    }

    #[test]
    fn a_peer_is_an_identity_at_a_host_and_a_port() {
        let id = "ab".repeat(32);
        for address in ["node-1.example:7000", "localhost:1", "127.0.0.1:65535", "[::1]:7000"] {
            let peer = parse_peer(&format!(" {id}@{address} ")).unwrap();
            assert_eq!(peer, (EntityId([0xab; 32]), address.to_owned()));
        }
        for (text, what) in [
            ("node-1:7000".to_owned(), "no @"),
            ("ab@node-1:7000".to_owned(), "no entity id"),
            (format!("{id}@node-1"), "no port;"),
            (format!("{id}@node-1:0"), "no port from 1"),
            (format!("{id}@node-1:x"), "no port from 1"),
            (format!("{id}@:7000"), "no host"),
            (format!("{id}@::1:7000"), "no host"),
            (format!("{id}@a b:7000"), "no host"),
        ] {
            let error = parse_peer(&text).unwrap_err().to_string();
            assert!(error.contains(what) && error.contains("node-1.example:7000"), "{error}");
        }
    }

    #[test]
    fn a_fast_cluster_needs_only_two_settings() {
        let timing = timing(Some(50), Some(300), None).unwrap();
        assert_eq!(timing.election_max, Duration::from_millis(600));
    }
}
