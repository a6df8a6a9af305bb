//! The `aspen init` and `aspen join` commands: write safe settings for a node, and start the node.
//!
//! Invariants: both can be repeated after any failure, and then only start a node that is complete; neither
//! deletes data.

mod first_login;
mod from_etcd;
mod layout;
mod written;

use std::path::{Path, PathBuf};

use aspen_api::ClusterTicket;
use aspen_identity::invitations::INVITE;
use aspen_import_commands::{EtcdImport, EtcdOptions};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

pub(crate) use self::first_login::connect_as_node;
pub(crate) use self::from_etcd::first_rows;
pub(crate) use self::layout::{Layout, hand_to_service, is_service_folder};
use crate::node::address::detect;
use crate::node::agents::process::is_agent;
use crate::node::cluster_settings::{self, SHARED, Values};
use crate::node::disk_key;
use crate::node::identity::Identity;
use crate::node::joining;
use crate::node::restore::RestoreSettings;
use crate::node::run_error::RunError;
use crate::node::settings::{NodeArguments, Settings};
use crate::node::superseded;
use crate::node::ticket_file::TicketFile;

/// What `init --restore` adds to its output.
const QUIET: &str = "\nThe backup is restored, and the cluster is quiet: old logins do not find it, and it runs no hook,\n\
                     schedule, job or pipeline. If this is a rehearsal, check the data and delete the node. Otherwise\n\
                     make sure that the old cluster is off, point its name here, and run: aspen cluster release\n";

#[derive(Debug, Args)]
#[command(mut_args = for_setup, after_help = "\
With the Debian package, run it with sudo: it writes /etc/aspen/node.toml and starts the service. Otherwise
it writes node.toml in the data folder, and runs the node until Ctrl-C. It takes the other flags of `aspen start`
too. Those that `aspen cluster settings ls --all` lists become settings of the whole cluster.

Examples:
  aspen init --name aspen.example.com
  aspen init --host 192.0.2.10 --zone a --s3-port 9000
  aspen init --encrypt --disk-key-file /media/keys/aspen-disk.key
  aspen init --restore ./backups --seal-key-file seal.key    with all data of a backup
  aspen init --etcd-port 2379 --from-etcd https://old:2379 --follow    move in from etcd")]
pub(crate) struct InitArguments {
    /// DNS names or addresses that lead to the members, separated by commas. Logins and certificates have them,
    /// so they outlast the machines
    #[arg(long, env = "ASPEN_NAME", value_name = "NAME[:PORT]", value_delimiter = ',')]
    name: Vec<String>,
    /// Stop the node once the cluster exists. In a container, this keeps the printed secrets out of the node's
    /// log
    #[arg(long)]
    exit: bool,
    #[command(flatten)]
    node: NodeArguments,
    /// Begin with the keys and leases of an etcd: its URLs, or a file from `etcdctl snapshot save`
    #[arg(
        long,
        value_name = "SOURCE",
        conflicts_with = "restore",
        help_heading = "Move from etcd"
    )]
    from_etcd: Option<String>,
    #[command(flatten, next_help_heading = "Move from etcd")]
    etcd: EtcdOptions,
}

#[derive(Debug, Args)]
#[command(mut_args = for_setup, after_help = "\
With the Debian package, run it with sudo: it writes /etc/aspen/node.toml and starts the service. Otherwise
it writes node.toml in the data folder, and runs the node until Ctrl-C. It takes the other flags of `aspen start`
too, and saves them. They override the settings of the cluster.

Examples:
  aspen join aspen-invite-...
  aspen join aspen-invite-... --agent    for each machine after the third or fifth
  aspen join aspen-invite-... --advertise 203.0.113.7 --zone b")]
pub(crate) struct JoinArguments {
    /// From `aspen init` or `aspen cluster invite`
    #[arg(env = "ASPEN_INVITATION", hide_env_values = true)]
    pub(crate) invitation: String,
    /// Hold files and logs, and run daemons, without a copy of the store and without TCP ports
    #[arg(long, env = "ASPEN_AGENT", value_parser = clap::builder::FalseyValueParser::new())]
    agent: bool,
    #[command(flatten)]
    node: NodeArguments,
}

/// Shows only the flags that most people need.
fn for_setup(flag: Arg) -> Arg {
    match flag.get_long() {
        Some("host") => {
            flag.help("Address or name of this machine [default: detected at each start]")
        }
        Some("bind-port") => flag.help("UDP port for other nodes and for clients [default: 4700]"),
        Some("data-dir") => {
            flag.help("Data folder [default: that of the service, or ~/.local/share/aspen/node]")
        }
        Some("http-port") => {
            flag.help("HTTPS port for git, Vault's API and the console [default: 7080]")
        }
        None
        | Some(
            "advertise" | "agent" | "exit" | "machine" | "name" | "backup" | "recovery-key-file"
            | "restore" | "zone" | "encrypt" | "disk-key-file",
        ) => flag,
        Some("from-etcd" | "follow" | "prefix" | "cacert" | "cert" | "key" | "user") => flag,
        Some(_) => flag.hide(true),
    }
}

/// A node whose folder and settings are ready.
pub(crate) struct Setup {
    layout: Layout,
    arrival: Arrival,
    /// Only this process gets them; no file does.
    restore: RestoreSettings,
    import: Option<EtcdImport>,
    exits: bool,
}

/// How a node gets into its cluster.
enum Arrival {
    First,
    /// It begins a cluster with the data of a backup.
    Restored,
    Invited,
    /// Its invitation is used up, so the cluster may have removed it since.
    Returning,
}

fn foreign(folder: &Path) -> RunError {
    RunError::Setup(format!(
        "{} belongs to another cluster. Stop its node and empty the folder, or name an empty one with --data-dir",
        folder.display()
    ))
}

/// Rejects a restore that cannot succeed, before the settings of a running node change.
async fn first_arrival(
    layout: &Layout,
    flags: &ArgMatches,
    has_started: bool,
) -> Result<Arrival, RunError> {
    let text = |id| flags.get_one::<String>(id).map(String::as_str);
    let Some(location) = text("restore") else { return Ok(Arrival::First) };
    if has_started && !first_login::is_due(&layout.data) {
        let identity = TicketFile::read(&layout.data).and_then(|ticket| ticket.identity);
        if identity.is_some_and(|it| it.is_quiet) {
            return Err(RunError::Setup(format!(
                "{} has an earlier restore, which may be of an older backup. To keep it, leave out --restore. To \
                 restore again, stop its node, empty the folder, and delete the seal key beside it",
                layout.data.display()
            )));
        }
        if crate::node::restore::is_complete(&layout.data, location, text("backup")).await {
            return Ok(Arrival::First);
        }
        return Err(RunError::Setup(format!(
            "{} has a cluster already. To keep it, leave out --restore. To replace it, stop its node and empty \
             the folder",
            layout.data.display()
        )));
    }
    Ok(Arrival::Restored)
}

/// A repeated `init` must not undo what `cluster settings` has changed since.
fn warn_of_ignored(folder: &Path, given: &Values) -> Result<(), RunError> {
    let stored = cluster_settings::proven(folder)?;
    for (name, value) in given.iter().filter(|(name, value)| stored.get(*name) != Some(value)) {
        tracing::warn!(
            "the cluster exists, and keeps its {name}. Change it with: aspen cluster settings set {name}={value}"
        );
    }
    Ok(())
}

fn etcd_import(flags: &ArgMatches) -> Result<Option<EtcdImport>, RunError> {
    let options =
        EtcdOptions::from_arg_matches(flags).map_err(|error| RunError::Setup(error.to_string()))?;
    Ok(flags.get_one("from_etcd").cloned().map(|source| EtcdImport::new(source, options)))
}

fn disk_key_file(flags: &ArgMatches) -> Option<&Path> {
    flags.get_one::<PathBuf>("disk_key_file").map(PathBuf::as_path)
}

/// Encrypts a new folder if the flags, the settings or the cluster ask for it. The service could not create its
/// key file.
fn encrypt(layout: &Layout, flags: &ArgMatches) -> Result<(), RunError> {
    let mut settings = layout.settings(&layout.file)?;
    settings.disk_key.key_file = disk_key_file(flags).map(Path::to_owned);
    disk_key::prepare(&settings)
}

/// Prepares the first node of a cluster.
pub(crate) async fn init(flags: ArgMatches) -> Result<Setup, RunError> {
    let layout = Layout::find(flags.get_one("data_dir").cloned())?;
    let folder = &layout.data;
    let is_encrypted = disk_key::unlock(folder, disk_key_file(&flags))?;
    crate::node::parts::ensure_readable(folder)?;
    let has_started = Identity::has_started(folder)?;
    let is_due = !has_started || first_login::is_due(folder);
    let arrival = first_arrival(&layout, &flags, has_started).await?;
    // The keys of a cluster without tokens may be known to anyone.
    if !is_due && !Identity::required_tokens(folder)? || joining::ticket(folder)?.is_some() {
        return Err(foreign(folder));
    }
    let mut shared =
        cluster_settings::given(&InitArguments::augment_args(Command::new("init")), &flags);
    if disk_key_file(&flags).is_some() {
        shared.entry("encrypt".to_owned()).or_insert_with(|| "true".to_owned());
    }
    if shared.get("encrypt").is_some_and(|value| value == "true") && !is_encrypted {
        disk_key::ensure_new(folder)?;
    }
    cluster_settings::check(&shared).map_err(RunError::Setup)?;
    let text = written::settings(&layout, &flags, None, &SHARED)?;
    let mut restore = RestoreSettings::from_arg_matches(&flags)
        .map_err(|error| RunError::Setup(error.to_string()))?;
    if matches!(arrival, Arrival::Restored) {
        restore.unlock().await?;
    }
    let import = etcd_import(&flags)?;
    let mut etcd_revision = None;
    if !has_started {
        layout.ensure_unused()?;
        if let Some(import) = &import {
            etcd_revision = Some(import.revision().await.map_err(from_etcd::failed)?);
        }
    }
    let prepare = async {
        layout.ensure_stopped()?;
        layout.create()?;
        // No start may find a prepared folder without the settings that require tokens.
        layout.save(&text)?;
        if !is_due {
            return warn_of_ignored(folder, &shared);
        }
        first_login::begin(folder)?;
        // An earlier attempt may have restored settings.
        let is_restored = has_started && matches!(arrival, Arrival::Restored);
        let mut all = if is_restored { cluster_settings::proven(folder)? } else { Values::new() };
        all.extend(shared);
        cluster_settings::begin(folder, &all)?;
        encrypt(&layout, &flags)?;
        if let Some(revision) = etcd_revision {
            from_etcd::begin(folder, revision)?;
        }
        if !has_started {
            Identity::begin_cluster(folder)?;
        }
        Ok(())
    };
    match arrival {
        Arrival::Restored => prepare.await?,
        _ => layout.while_stopped(prepare).await?,
    }
    Ok(Setup { layout, arrival, restore, import, exits: flags.get_flag("exit") })
}

/// The key of a server signs tokens for good, and the folder of an agent has no store.
fn ensure_same_role(folder: &Path, joins_as_agent: bool) -> Result<(), RunError> {
    let (role, advice) = match (is_agent(folder), joins_as_agent) {
        (true, false) => ("an agent", "Add --agent"),
        (false, true) => ("a server", "Leave out --agent"),
        (true, true) | (false, false) => return Ok(()),
    };
    Err(RunError::Setup(format!(
        "{} belongs to {role}. {advice}. To change its role, run \"aspen cluster remove\", and join on an \
         empty folder",
        folder.display()
    )))
}

/// Prepares a further node of a cluster, and uses its invitation.
pub(crate) async fn join(flags: ArgMatches) -> Result<Setup, RunError> {
    let invitation = flags.get_one::<String>("invitation").cloned().unwrap_or_default();
    let (members, secret) = match ClusterTicket::split(INVITE, &invitation) {
        Some(Ok(parts)) => parts,
        Some(Err(_)) => {
            return Err(RunError::Setup("the invitation is damaged; copy it again, whole".into()));
        }
        None => {
            let text =
                "an invitation starts with aspen-invite-. Create one with: aspen cluster invite";
            return Err(RunError::Setup(text.to_owned()));
        }
    };
    if flags.contains_id("restore") {
        let text = "join takes no --restore: a new member copies the data from its cluster";
        return Err(RunError::Setup(text.to_owned()));
    }
    let layout = Layout::find(flags.get_one("data_dir").cloned())?;
    let text = written::settings(&layout, &flags, detect(Some(&members)), &[])?;
    let folder = &layout.data;
    let is_encrypted = disk_key::unlock(folder, disk_key_file(&flags))?;
    // Before the settings have the flag, which would keep a plain node from starting.
    if !is_encrypted && (flags.get_one("encrypt") == Some(&true) || disk_key_file(&flags).is_some())
    {
        disk_key::ensure_new(folder)?;
    }
    let unfinished = joining::ticket(folder)?;
    let joins_as_agent = flags.get_flag("agent");
    if unfinished.is_some() || Identity::has_started(folder)? || is_agent(folder) {
        ensure_same_role(folder, joins_as_agent)?;
    }
    let known = unfinished.clone().or_else(|| TicketFile::read(folder));
    // The release of a restored cluster changes its id.
    let era = |ticket: &ClusterTicket| ticket.identity.as_ref().map(|it| (it.root, it.epoch.era));
    let is_repeated = joining::has_used(folder, secret);
    let is_ours = is_repeated
        || known.as_ref().is_some_and(|known| {
            known.cluster_id == members.cluster_id
                || era(known).is_some() && era(known) == era(&members)
        });
    if !is_ours {
        if known.is_some() || Identity::has_started(folder)? {
            return Err(foreign(folder));
        }
        layout.ensure_unused()?;
    }
    let prepare = async {
        layout.ensure_stopped()?;
        layout.create()?;
        // No start may find the ticket without the settings that require tokens.
        layout.save(&text)?;
        encrypt(&layout, &flags)?;
        if is_repeated && unfinished.is_none() {
            return Ok(Arrival::Returning);
        }
        let key = superseded::key_for(folder, &members)?;
        match joining::redeem(folder, &key, (&members, secret), joins_as_agent).await {
            Err(error) if !is_ours => Err(error),
            Err(_) if unfinished.is_none() => Ok(Arrival::Returning),
            // An earlier attempt may have made the node a member. An unfinished start finds that out.
            // The folder has the settings of the cluster now.
            _ => encrypt(&layout, &flags).map(|()| Arrival::Invited),
        }
    };
    let arrival = layout.while_stopped(prepare).await?;
    Ok(Setup { layout, arrival, restore: RestoreSettings::default(), import: None, exits: false })
}

/// Whether `init` has not finished in a folder.
pub(crate) fn is_unfinished(folder: &Path) -> bool {
    first_login::is_due(folder)
}

impl Setup {
    /// Whether the node belongs to the machine's service.
    pub(crate) fn is_service(&self) -> bool {
        self.layout.is_service
    }

    /// Whether this process has to run the node. A restore needs the variables and the files of its caller,
    /// which the service must not get.
    pub(crate) fn runs_here(&self) -> bool {
        !self.is_service() || matches!(self.arrival, Arrival::Restored)
    }

    /// Whether this process stops the node after [`Self::finish`].
    pub(crate) fn exits(&self) -> bool {
        self.exits || self.is_service() || self.imports()
    }

    /// Whether [`Self::finish`] imports. It then handles the signals, and returns when the node must stop.
    pub(crate) fn imports(&self) -> bool {
        self.import.is_some()
    }

    pub(crate) fn settings(&self) -> Result<Settings, RunError> {
        let mut settings = self.layout.settings(&self.layout.file)?;
        settings.restore = self.restore.clone();
        Ok(settings)
    }

    /// Tells the user what comes next, once the node runs.
    pub(crate) async fn finish(&self) -> Result<(), RunError> {
        let Layout { data, file, is_service } = &self.layout;
        let sudo = if *is_service { "sudo " } else { "" };
        let mut text = match self.arrival {
            Arrival::Returning => "This node has joined the cluster before, and starts with its data. If `aspen \
                                   cluster status` does not list it, repeat the command with a new invitation.\n"
                .to_owned(),
            Arrival::First => first_login::finish(data, sudo, false).await?,
            Arrival::Restored => first_login::finish(data, sudo, true).await? + QUIET,
            Arrival::Invited if is_agent(data) => {
                "This machine is an agent of the cluster. See all machines with: aspen cluster status\n".to_owned()
            }
            Arrival::Invited => "This machine is a member of the cluster. The cluster has three voters once it has three \
                      members, and five once it has five. See them with: aspen cluster status\n"
                .to_owned(),
        };
        text += &format!("\nThe settings are in {}.\n", file.display());
        let stays = !is_service && !self.exits;
        if stays {
            let again = format!("aspen start --data-dir {}", data.display());
            let first = if self.imports() {
                "The import from etcd begins."
            } else {
                "The node runs until Ctrl-C."
            };
            let node = if self.imports() { "the node" } else { "it" };
            text += &format!("{first} Start {node} again with: {again}\n");
        }
        // The node keeps running if its output has no reader.
        let _ = std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes());
        match &self.import {
            Some(import) => from_etcd::run(data, import.clone(), stays).await,
            None => Ok(()),
        }
    }
}
