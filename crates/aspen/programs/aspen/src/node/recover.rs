//! The `aspen cluster recover` command: turns a surviving member into a cluster of one node.

use std::io::{IsTerminal, Write, stderr, stdin};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::{GetHealth, HealthCheck};
use aspen_api::service::Member;
use aspen_client::{Client, ClientOptions};
use aspen_cluster::disk::{FolderLock, FsDisk};
use aspen_cluster::limits::AUDIT_LIFE;
use aspen_cluster::{ClusterConfig, ClusterNode, recover};
use aspen_part::{Site, write_private};
use clap::Args;
use net_host::Host;
use net_node::PeerAddr;

use crate::node::identity::Identity;
use crate::node::run_error::RunError;
use crate::node::settings::Settings;
use crate::node::setup::Layout;
use crate::node::ticket_file::TicketFile;

/// How long each of the other members has to say that it lives.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a member to notice that it has just lost its majority.
const DETECTION_TIME: Duration = Duration::from_secs(5);
/// The file that tells the next start to recover the logs. It is empty without `--keep-members`.
const MARK: &str = "recovered";

/// Make the node of a data folder a cluster of one, when most of its cluster's voters are lost for good.
#[derive(Debug, Args)]
#[command(after_help = "\
Run it on the member with the newest data: \"aspen cluster metrics --node NAME\" shows the last index of each that
still runs. Writes that only other members have are gone. Logins stay valid, and revisions, fencing tokens and job
ids jump ahead. Old members stop when they find this one; add machines with \"aspen join\". \"aspen cluster lost\"
lists the files and logs that only other members had.

Examples:
  sudo aspen cluster recover                       with the package: stops and starts the service
  sudo aspen cluster recover --keep-members        after the machines were rolled back to snapshots
  aspen cluster recover --data-dir ./data --yes    do not ask for confirmation")]
pub(crate) struct RecoverArguments {
    /// Folder of the node, which must not run [default: that of the service, or ~/.local/share/aspen/node]
    #[arg(long, env = "ASPEN_DATA_DIR", value_name = "FOLDER")]
    data_dir: Option<PathBuf>,
    /// File with the key of an encrypted folder [default: the file that the node has used last]
    #[arg(long, env = "ASPEN_DISK_KEY_FILE", value_name = "FILE")]
    disk_key_file: Option<PathBuf>,
    /// Have the other members put their data aside, and join this one by themselves. They may be running. Use
    /// it after machines went back in time.
    #[arg(long)]
    keep_members: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// Changes the folder and says what it holds.
pub(crate) async fn run(arguments: RecoverArguments) -> Result<(), RunError> {
    let layout = Layout::find(arguments.data_dir.clone())?;
    crate::node::disk_key::unlock(&layout.data, arguments.disk_key_file.as_deref())?;
    // Stopping the service may end a majority that still works.
    if layout.is_service && !arguments.keep_members && find_writable(&layout.data).await.is_some() {
        tokio::time::sleep(DETECTION_TIME).await;
        if let Some(address) = find_writable(&layout.data).await {
            return Err(RunError::NotLost(address));
        }
    }
    layout.while_stopped(recover_folder(layout.data.clone(), arguments)).await
}

async fn recover_folder(folder: PathBuf, arguments: RecoverArguments) -> Result<(), RunError> {
    let path = || folder.display().to_string();
    Identity::ensure_exists(&folder)?;
    crate::node::parts::ensure_readable(&folder)?;
    let disk = FsDisk::open(&folder).map_err(|source| RunError::Folder { path: path(), source })?;
    let _lock =
        FolderLock::acquire(&folder).map_err(|source| RunError::Locked { path: path(), source })?;
    let identity = Identity::load(&folder, &Settings::of_folder(folder.clone())?, true)?;
    let known = Identity::known_address(&folder)?;
    let addr = PeerAddr {
        entity_id: identity.keypair.entity_id(),
        addrs: known.into_iter().collect(),
        relays: Vec::new(),
    };
    if arguments.keep_members {
        if TicketFile::read(&folder).and_then(|it| it.identity).is_none_or(|it| it.is_quiet) {
            let text = "--keep-members needs a cluster from \"aspen init\" that does not wait for its release";
            return Err(RunError::Setup(text.to_owned()));
        }
    } else if let Some(address) = find_writable(&folder).await {
        return Err(RunError::NotLost(address));
    }
    if !arguments.yes && !is_confirmed() {
        return Err(RunError::Unconfirmed);
    }
    // First, so that no crash leaves a recovered store whose logs wait for the lost members.
    let mark = if arguments.keep_members { "keeps members" } else { "" };
    write_private(&folder.join(MARK), mark)
        .map_err(|source| RunError::Folder { path: path(), source })?;
    let node = identity.member_id;
    let config = ClusterConfig {
        has_run: known.is_some(),
        ..ClusterConfig::new(node, addr, Arc::new(disk))
    };
    let recovered = recover(config).await.map_err(|source| RunError::Start { node, source })?;
    crate::node::superseded::clear(&folder)?;
    let next = if arguments.keep_members {
        "The other members join by themselves within a minute, if they run"
    } else {
        "Add machines with `aspen cluster invite` and `aspen join`"
    };
    tracing::warn!(
        last_index = recovered.last.index,
        "the node is a cluster of one now: it holds every entry up to its last index, and what other \
         members acknowledged after that is lost. {next}. Once the node \
         runs, run `aspen cluster lost`. If the cluster has agents, also run `aspen log recover --all`"
    );
    Ok(())
}

/// Whether a node has not started since its recovery.
pub(crate) fn is_unfinished(folder: &Path) -> bool {
    folder.join(MARK).exists()
}

fn is_confirmed() -> bool {
    let question = "Give up all writes that only other members have? [y/N] ";
    let mut answer = String::new();
    stdin().is_terminal()
        && stderr().write_all(question.as_bytes()).is_ok()
        && stdin().read_line(&mut answer).is_ok()
        && matches!(answer.trim(), "y" | "yes")
}

/// Has the logs continue with this node's copies, at its first start after a recovery.
pub(crate) async fn finish(site: &Site, node: &ClusterNode, host: &Host) -> Result<(), RunError> {
    let folder = &site.folder;
    let mark = site.folder.join(MARK);
    let Ok(keeps_members) = mark.metadata().map(|it| it.len() > 0) else { return Ok(()) };
    // With other members, the recovery of the store has failed after the mark was written.
    if node.cluster_state().nodes.len() == 1 {
        // The node is about to elect itself.
        while let Err(error) = site.begin_era(None, keeps_members).await {
            tracing::debug!(%error, "cannot note the recovery yet");
            tokio::time::sleep(PROBE_TIMEOUT / 20).await;
        }
        let logs = host.logs().continue_alone().await;
        for (log, error) in logs.iter().filter_map(|(log, done)| Some((log, done.as_ref().err()?)))
        {
            tracing::warn!(log, %error, "a log does not continue");
        }
        let what = format!("recover the cluster and {} logs from this node alone", logs.len());
        let note = async {
            while Member::audit(
                node,
                vec![("(the cluster)".to_owned(), what.clone(), true)],
                AUDIT_LIFE,
            )
            .await
            .is_err()
            {
                tokio::time::sleep(PROBE_TIMEOUT / 20).await;
            }
        };
        if tokio::time::timeout(5 * PROBE_TIMEOUT, note).await.is_err() {
            tracing::warn!("cannot note the recovery in the audit");
        }
    }
    let failed = |source| RunError::Folder { path: folder.display().to_string(), source };
    std::fs::remove_file(mark).map_err(failed)
}

/// Where a member is that writes without this node: the majority is not lost then.
async fn find_writable(folder: &Path) -> Option<String> {
    let ticket = TicketFile::read(folder)?;
    let options = ClientOptions { deadline: PROBE_TIMEOUT, ..ClientOptions::default() };
    let client = Client::connect(&ticket, options).ok()?;
    for peer in ticket.peers() {
        let health = client.send_to(peer, GetHealth {}).await;
        if health.is_ok_and(|health| health.is_initialized && health.can(HealthCheck::Writable)) {
            return Some(
                peer.addrs.first().map_or_else(|| peer.entity_id.to_string(), ToString::to_string),
            );
        }
    }
    None
}
