//! The `aspen init` and `aspen join` commands: write safe settings for a node, and start the node.
//!
//! Invariants: both can be repeated after any failure, and then only start a node that is complete; neither
//! deletes data.

mod first_login;
mod layout;
mod written;

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;

use aspen_api::ClusterTicket;
use aspen_identity::invitations::INVITE;
use clap::{Arg, ArgMatches, Args};

use self::layout::Layout;
use crate::node::address::route_out;
use crate::node::identity::Identity;
use crate::node::joining;
use crate::node::run_error::RunError;
use crate::node::settings::{NodeArguments, Settings};
use crate::node::ticket_file::TicketFile;

/// What `init --restore` adds to its output.
const QUIET: &str = "\nThe backup is restored. The cluster runs no hook, schedule, job or pipeline yet. Check the data,\n\
                     make sure that the old cluster is off, and run: aspen cluster release\n";

#[derive(Debug, Args)]
#[command(mut_args = for_setup, after_help = "\
With the Debian package, run it with sudo: it writes /etc/aspen/node.toml and restarts the service. Otherwise
it writes node.toml in the data folder, and runs the node until Ctrl-C. It takes the other flags of `aspen start`
too, and saves them.

Examples:
  aspen init --host 192.0.2.10
  aspen init --host 192.0.2.10 --zone a --s3-port 9000
  aspen init --restore ./backups --seal-key-file seal.key    with all data of a backup")]
pub(crate) struct InitArguments {
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Debug, Args)]
#[command(mut_args = for_setup, after_help = "\
With the Debian package, run it with sudo: it writes /etc/aspen/node.toml and restarts the service. Otherwise
it writes node.toml in the data folder, and runs the node until Ctrl-C. It takes the other flags of `aspen start`
too, and saves them.

Examples:
  aspen join aspen-invite-...
  aspen join aspen-invite-... --host 192.0.2.11 --zone b")]
pub(crate) struct JoinArguments {
    /// From `aspen init` or `aspen cluster invite`
    #[arg(env = "ASPEN_INVITATION", hide_env_values = true)]
    pub(crate) invitation: String,
    #[command(flatten)]
    node: NodeArguments,
}

/// Shows only the flags that most people need.
fn for_setup(flag: Arg) -> Arg {
    match flag.get_long() {
        Some("host") => {
            flag.help("Address at which other machines reach this one [default: detected]")
        }
        Some("bind-port") => flag.help("UDP port for other nodes and for clients [default: 4700]"),
        Some("data-dir") => {
            flag.help("Data folder [default: that of the service, or ~/.local/share/aspen/node]")
        }
        Some("http-port") => {
            flag.help("HTTPS port for git, Vault's API and the console [default: 7080]")
        }
        None | Some("zone" | "machine") => flag,
        Some(_) => flag.hide(true),
    }
}

/// A node whose folder and settings are ready.
pub(crate) struct Setup {
    layout: Layout,
    arrival: Arrival,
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

fn has_many_members(folder: &Path) -> bool {
    TicketFile::read(folder).is_some_and(|ticket| ticket.peers().len() > 1)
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
        if crate::node::restore::is_complete(&layout.data, location, text("backup")).await {
            return Ok(Arrival::First);
        }
        return Err(RunError::Setup(format!(
            "{} has a cluster already. To keep it, leave out --restore. To replace it, stop its node and move \
             the folder away",
            layout.data.display()
        )));
    }
    if !layout.is_service && !flags.contains_id("seal_key_file") {
        let text = "name the seal key of the old cluster with --seal-key-file";
        return Err(RunError::Setup(text.to_owned()));
    }
    Ok(Arrival::Restored)
}

/// Prepares the first node of a cluster.
pub(crate) async fn init(flags: ArgMatches) -> Result<Setup, RunError> {
    let layout = Layout::of(&flags)?;
    let folder = &layout.data;
    let shown = layout.data.display();
    crate::node::parts::ensure_readable(folder)?;
    let has_started = Identity::has_started(folder)?;
    let is_complete =
        has_started && layout.settings(&layout.file).is_ok_and(|it| it.tokens.is_required);
    let arrival = first_arrival(&layout, &flags, has_started).await?;
    // A cluster of one node without tokens keeps its data. The package starts one.
    let is_open = has_started && !is_complete;
    if is_open && has_many_members(folder) || joining::ticket(folder)?.is_some() {
        return Err(RunError::Setup(format!(
            "{shown} belongs to another cluster. To begin a new one, name an empty folder with --data-dir"
        )));
    }
    if is_open && !layout.is_service && !flags.contains_id("seal_key_file") {
        return Err(RunError::Setup(format!(
            "{shown} has a cluster already. To keep its data, name its seal key with --seal-key-file, or a new \
             file if it has no secrets. Or name an empty folder with --data-dir"
        )));
    }
    let text = written::settings(&layout, &flags, route_out(Ipv4Addr::UNSPECIFIED.into()))?;
    layout.ensure_stopped()?;
    layout.create(folder)?;
    if !has_started {
        Identity::begin_cluster(folder)?;
    }
    if !is_complete {
        first_login::begin(folder)?;
    }
    layout.save(&text)?;
    Ok(Setup { layout, arrival })
}

/// The address of this machine from which a member is reached.
fn route_to(members: &ClusterTicket) -> Option<IpAddr> {
    let route = |member: &SocketAddr| {
        let any = if member.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        // Connecting a datagram socket sends nothing.
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(member).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    members.peers().iter().flat_map(|member| &member.addrs).find_map(route)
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
    let layout = Layout::of(&flags)?;
    let text = written::settings(&layout, &flags, route_to(&members))?;
    let folder = &layout.data;
    let unfinished = joining::ticket(&layout.data)?;
    let known = unfinished.clone().or_else(|| TicketFile::read(folder));
    let is_ours = known.as_ref().is_some_and(|known| known.cluster_id == members.cluster_id);
    let mut is_invited = true;
    if !is_ours && (known.is_some() || Identity::has_started(folder)?) {
        if !layout.is_service || has_many_members(folder) {
            return Err(RunError::Setup(format!(
                "{} belongs to another cluster. Stop its node and move the folder away, or name an empty one with \
                 --data-dir",
                folder.display()
            )));
        }
        // The service keeps running if the invitation is refused.
        let new = folder.with_extension("new");
        layout.create(&new)?;
        joining::redeem(&new, &Identity::key(&new)?, (&members, secret)).await?;
        layout.replace_data(&new, &text)?;
    } else {
        layout.ensure_stopped()?;
        layout.create(folder)?;
        // No start may find the ticket without the settings that require tokens.
        layout.save(&text)?;
        match joining::redeem(folder, &Identity::key(folder)?, (&members, secret)).await {
            // An earlier attempt may have made the node a member. An unfinished start finds that out.
            Err(_) if is_ours => is_invited = unfinished.is_some(),
            redeemed => redeemed?,
        }
    }
    layout.save(&text)?;
    Ok(Setup { layout, arrival: if is_invited { Arrival::Invited } else { Arrival::Returning } })
}

impl Setup {
    /// Whether the machine's service runs the node.
    pub(crate) fn is_service(&self) -> bool {
        self.layout.is_service
    }

    pub(crate) fn settings(&self) -> Result<Settings, RunError> {
        self.layout.settings(&self.layout.file)
    }

    pub(crate) async fn start_service(self) -> Result<(), RunError> {
        self.layout.restart_service()?;
        self.finish().await
    }

    /// Tells the user what comes next, once the node runs.
    pub(crate) async fn finish(&self) -> Result<(), RunError> {
        let Layout { data, file, is_service } = &self.layout;
        self.layout.save(&written::without_restore(&self.layout.read()?))?;
        let sudo = if *is_service { "sudo " } else { "" };
        let mut text = match self.arrival {
            Arrival::Returning => "This node has joined the cluster before, and starts with its data. If `aspen \
                                   cluster status` does not list it, repeat the command with a new invitation.\n"
                .to_owned(),
            Arrival::First => first_login::finish(data, sudo).await?,
            Arrival::Restored => first_login::finish(data, sudo).await? + QUIET,
            Arrival::Invited => "This machine is a member of the cluster. The cluster has three voters once it has three \
                      members, and five once it has five. See them with: aspen cluster status\n"
                .to_owned(),
        };
        text += &format!("\nThe settings are in {}.\n", file.display());
        if !is_service {
            let again = format!("aspen start --data-dir {}", data.display());
            text += &format!("The node runs until Ctrl-C. Start it again with: {again}\n");
        }
        // The node keeps running if its output has no reader.
        let _ = std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes());
        Ok(())
    }
}
