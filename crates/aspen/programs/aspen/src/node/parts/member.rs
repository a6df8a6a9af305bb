//! Starts a cluster member from its data folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_api::ClusterTicket;
use aspen_cluster::disk::{Disk, DiskQuotas, FolderLock, FsDisk, MemoryDisk};
use aspen_cluster::{BackupRows, ClusterConfig, ClusterNode, MeshTransport, StartError};
use aspen_part::{Site, TokenPolicy};
use net_backup::Rebuild;
use net_node::{MeshNode, PeerAddr};

use crate::node::auth::TokenSettings;
use crate::node::cluster_identity::SharedIdentity;
use crate::node::identity::Identity;
use crate::node::machine::Machines;
use crate::node::members::Guard;
use crate::node::run_error::RunError;
use crate::node::settings::{Settings, StorageBackend, value};
use crate::node::ticket_file::TicketFile;
use crate::node::{cache_folder, disk_key, restore};

/// Refuses a data folder of an older version, and changes nothing.
pub(crate) fn ensure_readable(folder: &Path) -> Result<(), RunError> {
    if aspen_cluster::has_older_rows(folder) || net_redex::has_older_logs(folder) {
        Err(RunError::OlderFolder { path: folder.display().to_string() })
    } else {
        Ok(())
    }
}

/// Locks the data folder, and reads or creates the node's identity.
pub(crate) fn open_folder(
    settings: &Settings,
    rebuild: Option<&Rebuild>,
) -> Result<Identity, RunError> {
    let folder = &settings.data_dir;
    let path = || folder.display().to_string();
    if settings.is_existing && !Identity::is_prepared(folder)? {
        Identity::ensure_started(folder)?;
    }
    ensure_readable(folder)?;
    std::fs::create_dir_all(folder).map_err(|source| RunError::Folder { path: path(), source })?;
    let lock =
        FolderLock::acquire(folder).map_err(|source| RunError::Locked { path: path(), source })?;
    // Work on the disk that has begun may outlive the node, but not the process.
    std::mem::forget(lock);
    if !settings.tokens.is_required && Identity::required_tokens(folder)? {
        let text = "this node has run with the flag before, so its data needs tokens. Pass the flag again, or \
                    use an empty --data-dir for a node without tokens";
        return Err(value("--require-token-auth", text).into());
    }
    disk_key::prepare(settings)?;
    rebuild.map_or(Ok(()), Rebuild::begin)?;
    let joins = settings.ticket.is_some() || !settings.peers.is_empty();
    let mut identity = Identity::load(folder, settings, joins)?;
    if let Some(rebuild) = rebuild {
        identity.inherit(folder, rebuild.first_secret()?)?;
    }
    Ok(identity)
}

/// Opens the files of the store, and the folder for caches. Call it once the settings are final.
pub(super) fn open_disk(
    settings: &Settings,
    identity: &Identity,
) -> Result<(FsDisk, PathBuf), RunError> {
    let folder = &settings.data_dir;
    let disk = FsDisk::open(folder)
        .map_err(|source| RunError::Folder { path: folder.display().to_string(), source })?;
    let wanted = settings.cache_dir.as_deref();
    let caches = cache_folder::open(folder, wanted, &identity.keypair.entity_id());
    Ok((disk, caches.map_err(|error| RunError::Unfinished(format!("--cache-dir: {error}")))?))
}

/// Notes in the data folder that the node has started with the need for tokens. The store has the cluster's
/// rule too, but a new member gets its rights before it gets that row.
pub(super) fn remember_tokens(folder: &Path, tokens: &TokenSettings) -> Result<(), RunError> {
    // Later starts write nothing, since the disk may be full.
    if tokens.is_required && !Identity::required_tokens(folder)? {
        Identity::require_tokens(folder)?;
    }
    Ok(())
}

/// Why a node without the need for tokens does not run.
fn needs_tokens() -> RunError {
    let text =
        "its cluster requires tokens, and this node would open the data. Start it with the flag";
    value("--require-token-auth", text).into()
}

/// What a node finds on disks.
pub(super) struct NodeDisk {
    pub(super) disk: FsDisk,
    pub(super) lasting: SharedIdentity,
    /// Whether a node has run with it.
    pub(super) has_run: bool,
    pub(super) backup: Option<BackupRows>,
    /// The ticket of an invitation whose node is no member yet.
    pub(super) invited: Option<ClusterTicket>,
}

/// The rows with which a new cluster begins, if any.
pub(super) fn first_rows(
    settings: &Settings,
    identity: &Identity,
    rebuild: Option<&Rebuild>,
    pool: &tokio::runtime::Handle,
) -> Result<Option<BackupRows>, RunError> {
    match rebuild {
        _ if !identity.is_forming => Ok(None),
        Some(rebuild) => Ok(Some(restore::rows(rebuild, pool))),
        None => Ok(crate::node::setup::first_rows(settings)?),
    }
}

/// Makes a node the first member of its cluster.
pub(super) async fn form(
    node: &ClusterNode,
    site: &Site,
    rebuild: Option<&Rebuild>,
) -> Result<(), RunError> {
    if !node.is_initialized() {
        node.init().await.map_err(RunError::Init)?;
    }
    // Before other writes, which tell the log that this one is committed.
    node.set_token_rule().await.map_err(RunError::Service)?;
    if let Some(rebuild) = rebuild {
        restore::adopt_rows(site, rebuild).await?;
    }
    // Before the first request, so that each backup has the key of the root token.
    node.record_token_keys().await.map_err(RunError::Service)?;
    Ok(Identity::formed(&site.folder)?)
}

pub(super) async fn start_node(
    settings: &Settings,
    identity: &Identity,
    (machines, guard): (&Machines, &Arc<Guard>),
    mesh: &MeshNode,
    addr: PeerAddr,
    NodeDisk { disk, lasting, has_run, backup, invited }: NodeDisk,
) -> Result<ClusterNode, RunError> {
    let (disk, has_run): (Arc<dyn Disk>, bool) = match settings.storage_backend {
        StorageBackend::Disk => (Arc::new(disk), has_run),
        StorageBackend::Inmemory => (Arc::new(MemoryDisk::new()), false),
    };
    let asked = mesh.clone();
    let callers = mesh.clone();
    let guests = mesh.clone();
    let answers_guests = settings.tokens.is_required;
    let config = ClusterConfig {
        mesh_secrets: Some(Arc::new(move || asked.secrets())),
        identity: Arc::new(move || lasting.borrow().clone()),
        lacks_new_secret: Arc::new(move |caller| callers.lacks_new_secret(caller)),
        is_guest: Arc::new(move |caller| answers_guests && guests.is_guest(caller)),
        inviters: invited.map(|ticket| ticket.mesh.peers).unwrap_or_default(),
        timing: settings.timing,
        top_level: settings.top_level,
        history: settings.history,
        backup,
        authorizer: settings.tokens.authorizer(),
        disk_quotas: match settings.tokens.policy() {
            TokenPolicy::Ignored => DiskQuotas::default(),
            TokenPolicy::Optional | TokenPolicy::Required => {
                DiskQuotas::with_quotas(settings.data_dir.clone())
            }
        },
        has_run,
        machine_of: machines.names(),
        member_guard: Some(guard.clone()),
        ..ClusterConfig::new(identity.member_id, addr, disk)
    };
    let transport = Arc::new(MeshTransport::new(mesh.clone()));
    let node = identity.member_id;
    let node = ClusterNode::start(config, transport).await.map_err(|source| match source {
        StartError::TokensRequired => needs_tokens(),
        source => RunError::Start { node, source },
    })?;
    if node.has_missed_token_rule().await {
        node.shutdown().await;
        return Err(needs_tokens());
    }
    Ok(node)
}

/// Says what a new or waiting node is waiting for, and what to do if that was not meant.
pub(super) fn say_what_it_is_in(node: &ClusterNode, folder: &Path, is_new_cluster: bool) {
    if !node.is_initialized() {
        tracing::info!(
            "waiting to be added: aspen cluster add-learner --node-id {} --addr '{}'",
            node.member_id(),
            addr_json(node)
        );
        tracing::info!(
            "or, to make it a cluster of its own: aspen --ticket '{}' cluster init",
            TicketFile::new(folder).path().display()
        );
    } else if is_new_cluster && std::env::var_os("ASPEN_TICKET").is_some_and(|t| !t.is_empty()) {
        tracing::warn!(
            "this node has begun a cluster of its own: ASPEN_TICKET is read by aspen alone. To \
             join that cluster instead, run \"aspen join\" on an empty folder, or pass --ticket if it has no tokens"
        );
    }
}

fn addr_json(node: &ClusterNode) -> String {
    let addr = node.info().addr;
    let addrs: Vec<_> =
        addr.addrs.iter().map(|ip| serde_json::json!({ "Ip": ip.to_string() })).collect();
    serde_json::json!({ "id": addr.entity_id.to_string(), "addrs": addrs }).to_string()
}
