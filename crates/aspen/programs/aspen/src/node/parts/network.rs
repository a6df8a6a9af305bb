//! Opens the node's UDP port, and makes its address known to other nodes.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use aspen_cluster::disk::is_full;
use aspen_cluster::{ClusterNode, Refused};
use net_node::{BindError, EntityKeypair, MeshConfig, MeshNode, PeerAddr};
use tokio::task::JoinHandle;

use crate::node::agents::process::is_agent;
use crate::node::cluster_identity::SharedIdentity;
use crate::node::host;
use crate::node::identity::{Identity, random};
use crate::node::run_error::RunError;
use crate::node::settings::Settings;
use crate::node::ticket_file::TicketFile;

/// Time for another process with this node's identity to answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Time between two renewals of the local login.
const LOGIN_RENEWAL: Duration = Duration::from_secs(60);

/// Opens the port that is asked for; if none is, the one by which the other members know this node.
/// If that is taken, perhaps by a copy of this node, whose two votes would count, nothing is opened.
pub(crate) fn bind(
    known: Option<SocketAddr>,
    identity: &Identity,
    settings: &Settings,
) -> Result<MeshNode, RunError> {
    // Elsewhere a caller without a token may do everything.
    let guest_services = host::guest_services(settings.tokens.is_required);
    let asked = settings.bind;
    // Clients wait on idle sessions with servers, and must notice at once when a server dies.
    let may_idle = is_agent(&settings.data_dir);
    let open = |addr| {
        let mut config = MeshConfig::new(identity.keypair.clone(), identity.secrets.clone(), addr);
        config.endpoint.may_idle = may_idle;
        let public_addrs = settings.advertised.into_iter().filter(|it| it.port() != 0).collect();
        MeshNode::bind(MeshConfig { discovers: true, public_addrs, guest_services, ..config })
    };
    let Some(known) = known.filter(|_| asked.port() == 0) else { return Ok(open(asked)?) };
    open(SocketAddr::new(asked.ip(), known.port())).map_err(|error| match &error {
        BindError::Socket { source, .. } if source.kind() == io::ErrorKind::AddrInUse => {
            RunError::KnownPort(error)
        }
        _ => RunError::Bind(error),
    })
}

/// Where others reach a node that listens at `local`.
pub(crate) fn advertised(settings: &Settings, local: SocketAddr) -> SocketAddr {
    match settings.advertised {
        Some(addr) if addr.port() == 0 => SocketAddr::new(addr.ip(), local.port()),
        addr => addr.unwrap_or(local),
    }
}

/// Refuses to be a second process of a cluster of one. Larger clusters have members who notice it.
pub(super) async fn ensure_only(
    node: &ClusterNode,
    identity: &Identity,
    moved_from: Option<SocketAddr>,
    own: SocketAddr,
) -> Result<(), RunError> {
    let Some(known) = moved_from.filter(|_| node.cluster_state().nodes.len() == 1) else {
        return Ok(());
    };
    if !answers_at(known, identity).await {
        return Ok(());
    }
    node.shutdown().await;
    let node = identity.member_id;
    let text = format!(
        "node {node} runs at {known}; a second process with its identity, at {own}, is refused"
    );
    Err(RunError::Refused { node, why: Refused::Copied(text) })
}

/// Whether a process with this identity answers at an address. It is asked under another identity, so
/// that its sessions stay as they are.
async fn answers_at(addr: SocketAddr, identity: &Identity) -> bool {
    let any = match addr {
        SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let asker = EntityKeypair::from_seed(random());
    let config = MeshConfig::new(asker, identity.secrets.clone(), SocketAddr::new(any, 0));
    let Ok(mesh) = MeshNode::bind(config) else { return false };
    let peer = PeerAddr::direct(identity.keypair.entity_id(), addr);
    let answer = tokio::time::timeout(ANSWER, mesh.connect(&peer)).await;
    mesh.shutdown().await;
    matches!(answer, Ok(Ok(_)))
}

/// Notes under which address others know this node, once they do.
pub(super) fn keep_address(
    folder: &Path,
    node: &ClusterNode,
    known: Option<SocketAddr>,
    own: SocketAddr,
) -> Result<Option<JoinHandle<()>>, RunError> {
    let Some(old) = known else {
        Identity::keep_address(folder, own)?;
        return Ok(None);
    };
    if old == own {
        return Ok(None);
    }
    let node = node.clone();
    let folder = folder.to_path_buf();
    Ok(Some(net_task::spawn(async move {
        node.announce_move(old).await;
        if let Err(error) = Identity::keep_address(&folder, own) {
            tracing::warn!(%error, "cannot store the new address; retrying");
        }
    })))
}

/// Tells the mesh where the peers are that the settings name.
pub(super) fn introduce_peers(settings: &Settings, mesh: &MeshNode) {
    let own = mesh.entity_id();
    let from_ticket = settings.ticket.iter().flat_map(|ticket| ticket.peers());
    from_ticket.filter(|peer| peer.entity_id != own).for_each(|peer| mesh.add_peer(peer.clone()));
    for (entity, address) in settings.peers.iter().filter(|(entity, _)| *entity != own) {
        mesh.add_peer_at(*entity, address.clone());
    }
}

/// Writes the ticket now, and again whenever the members, the identity or the mesh secret change.
pub(super) fn keep_ticket(
    mut file: TicketFile,
    node: &ClusterNode,
    mesh: &MeshNode,
    identity: &SharedIdentity,
) -> Result<JoinHandle<()>, RunError> {
    let mut identity = identity.subscribe();
    match file.update(node) {
        Ok(()) => tracing::info!(path = %file.path().display(), "ticket written"),
        // A full disk keeps no node from its start. The last ticket is there.
        Err(error) if is_full(&error) && file.path().exists() => {
            tracing::warn!(%error, "cannot write the ticket file");
        }
        Err(error) => return Err(RunError::Ticket(error)),
    }
    let mut members = node.watch_members();
    let mut secrets = mesh.watch_secrets();
    let node = node.clone();
    Ok(net_task::spawn(async move {
        loop {
            let goes_on = tokio::select! {
                goes_on = members.changed() => goes_on,
                changed = identity.changed() => changed.is_ok(),
                changed = secrets.changed() => changed.is_ok(),
                () = tokio::time::sleep(LOGIN_RENEWAL) => true,
            };
            if !goes_on {
                return;
            }
            if let Err(error) = file.update(&node) {
                tracing::warn!(%error, "cannot write the ticket file");
            }
        }
    }))
}
