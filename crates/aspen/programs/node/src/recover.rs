//! `aspen-node recover`: a cluster of one from a member that is left of a cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::{GetHealth, HealthCheck};
use aspen_client::{Client, ClientOptions, read_ticket_file};
use aspen_cluster::disk::{FolderLock, FsDisk};
use aspen_cluster::{ClusterConfig, recover};
use clap::Args;
use net_node::PeerAddr;

use crate::identity::Identity;
use crate::run_error::RunError;
use crate::settings::Settings;
use crate::ticket_file::TicketFile;

/// How long each of the other members has to say that it lives.
const PATIENCE: Duration = Duration::from_secs(2);

/// Make the node of a data folder a cluster of one, when most of its cluster's voters are lost for good.
#[derive(Debug, Args)]
#[command(after_help = "\
Use the member that holds most: \"aspen-cli cluster metrics --node ID\" tells the last index of each that
still runs. What the lost members acknowledged after that is gone. Afterwards start the node as always, and
add new members with empty data folders: the old ones must never run again. Logs and daemons continue after
\"aspen-cli log recover --all\".

Example:
  aspen-node recover --data-dir ./node-2 --i-have-lost-quorum")]
pub(crate) struct RecoverArguments {
    /// Folder of the node, which must not run.
    #[arg(long, env = "ASPEN_DATA_DIR", value_name = "FOLDER")]
    data_dir: PathBuf,
    /// Say that the other voters will never come back.
    #[arg(long, required = true)]
    i_have_lost_quorum: bool,
}

/// Changes the folder and says what it holds.
pub(crate) async fn run(arguments: RecoverArguments) -> Result<(), RunError> {
    let folder = arguments.data_dir;
    let path = || folder.display().to_string();
    Identity::ensure_exists(&folder)?;
    if net_redex::has_older_logs(&folder) {
        return Err(RunError::OlderLogs { path: path() });
    }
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
    if let Some(place) = find_writable(&folder).await {
        return Err(RunError::NotLost(place));
    }
    let node = identity.member_id;
    let config = ClusterConfig {
        has_run: known.is_some(),
        ..ClusterConfig::new(node, addr, Arc::new(disk))
    };
    let recovered = recover(config).await.map_err(|source| RunError::Start { node, source })?;
    tracing::warn!(
        last_index = recovered.last.index,
        "the node is a cluster of one now: it holds every entry up to its last index, and what other \
         members acknowledged after that is lost; never start these again, but add new ones. If the cluster \
         has logs or daemons, start the node, and then run `aspen-cli log recover --all`"
    );
    Ok(())
}

/// Where a member is that writes without this node: the majority is not lost then.
async fn find_writable(folder: &Path) -> Option<String> {
    let ticket = read_ticket_file(&TicketFile::new(folder).path()).ok()??;
    let options = ClientOptions { deadline: PATIENCE, ..ClientOptions::default() };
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
