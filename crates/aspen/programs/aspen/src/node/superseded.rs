//! Looks up the cluster's names and the other members, before a node starts and while it runs.
//!
//! A member of the same era may have a new address. A member of a later era shows that an operator has
//! recovered or restored the cluster without this node. The node then stops, and notes that in the file
//! `superseded`.
//!
//! Invariant: no data is deleted. A node that joins a later era moves its old data to `before-recovery-ERA`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use aspen_api::cluster::AddPeer;
use aspen_api::{ClusterIdentity, ClusterTicket, MeshKey};
use aspen_auth::MemberCertificate;
use aspen_client::find_members;
use aspen_cluster::ClusterNode;
use aspen_cluster::disk::FolderLock;
use aspen_identity::invitations::{CreateInvitation, INVITE};
use aspen_part::{Site, write_private};
use net_crypto::EntityKeypair;
use net_types::PeerAddr;

use crate::node::agents::process::is_agent;
use crate::node::identity::{Identity, IdentityError, load_key};
use crate::node::run_error::RunError;
use crate::node::ticket_file::TicketFile;
use crate::node::{joining, recover, setup};

/// It is empty, or has the ticket of the cluster that this node is to join by itself.
const FILE: &str = "superseded";
/// The key with which the node joins a later era. Under its old key, it would be a member that has lost its
/// data.
const NEXT_KEY: &str = "joining.key";
/// How the files begin that a node keeps when it joins a later era. Blobs are named by their contents, so they
/// are valid in each era.
const KEPT: [&str; 14] = [
    "agent",
    "before-recovery-",
    "blobs",
    "cluster-",
    aspen_part::encryption::KEYRING,
    "joining",
    "lock",
    "lost+found",
    "node.toml",
    "node_key",
    "requires_tokens",
    "secrets-audit",
    "secrets-root-token",
    "tls.pem",
];
/// Time between two searches, and for each of them.
const INTERVAL: Duration = Duration::from_secs(4);
/// Time by which silent members delay a start.
const START_TIMEOUT: Duration = Duration::from_millis(500);

type Found = (MemberCertificate, PeerAddr);

fn failed(folder: &Path) -> impl FnOnce(io::Error) -> RunError {
    move |source| RunError::Folder { path: folder.display().to_string(), source }
}

/// The member of the latest era after this node's. A stolen disk can claim any era, but only with old keys.
fn successor<'f>(own: &ClusterIdentity, found: &'f [Found]) -> Option<&'f Found> {
    let later = found.iter().filter(|(it, _)| it.era > own.epoch.era && it.epoch() > own.epoch);
    later.max_by_key(|(it, _)| it.epoch()).filter(|_| !own.is_quiet)
}

fn mark(folder: &Path, own: &ClusterTicket, (certificate, peer): &Found) -> Result<(), RunError> {
    tracing::warn!(addrs = ?peer.addrs, "another node has taken over the cluster");
    let guest_key = MeshKey(*Identity::secrets(folder)?.guest_key().as_bytes());
    let mut ticket = own.clone().for_guests(guest_key);
    ticket.mesh.peers = vec![peer.clone()];
    ticket.identity.iter_mut().for_each(|it| it.epoch = certificate.epoch());
    let text = ticket.to_text();
    let text = if certificate.keeps_members { text.expose() } else { "" };
    write_private(&folder.join(FILE), text).map_err(failed(folder))
}

/// Whether the node of a folder has found a later era.
pub(crate) fn is_marked(folder: &Path) -> bool {
    folder.join(FILE).exists()
}

/// Lets a node run again, since it has become the latest era itself.
pub(crate) fn clear(folder: &Path) -> Result<(), RunError> {
    match fs::remove_file(folder.join(FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(folder)(error)),
        _ => Ok(()),
    }
}

/// The key with which the node of a folder uses an invitation.
pub(crate) fn key_for(
    folder: &Path,
    cluster: &ClusterTicket,
) -> Result<EntityKeypair, IdentityError> {
    let own = TicketFile::read(folder).and_then(|ticket| ticket.identity);
    if own.zip(cluster.identity.as_ref()).is_some_and(|(own, new)| new.epoch.era > own.epoch.era) {
        load_key(folder, NEXT_KEY)
    } else {
        Identity::key(folder)
    }
}

/// The cluster still trusts this node's key, so the node can invite itself.
async fn invite_itself(folder: &Path, ticket: &ClusterTicket) -> Result<(), RunError> {
    let refused =
        |why: &str| RunError::Unfinished(format!("cannot join the recovered cluster: {why}"));
    let key = Identity::key(folder)?;
    let client = setup::connect_as_node(&key, ticket, "recover").map_err(|why| refused(&why))?;
    let created = client.send(CreateInvitation { ttl_seconds: 600, is_for_agent: false }).await;
    client.shutdown().await;
    let text = created.map_err(|error| refused(&error.message))?.text;
    let parts = ClusterTicket::split(INVITE, text.expose()).and_then(Result::ok);
    let (_, secret) = parts.ok_or_else(|| refused("its invitation is damaged"))?;
    joining::redeem(folder, &key_for(folder, ticket)?, (ticket, secret), false).await
}

fn move_old_data(folder: &Path, era: u64) -> io::Result<()> {
    let old = folder.join(format!("before-recovery-{era}"));
    fs::create_dir_all(&old)?;
    for entry in fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name();
        if !KEPT.iter().any(|start| name.as_encoded_bytes().starts_with(start.as_bytes())) {
            fs::rename(entry.path(), old.join(name))?;
        }
    }
    Identity::replace_key(folder, NEXT_KEY)?;
    fs::File::open(&old)?.sync_all().and(fs::File::open(folder)?.sync_all())?;
    tracing::warn!(
        "this node joins the recovered cluster. Its old data is in {}; delete that once the cluster is healthy",
        old.display()
    );
    // Last: its era tells the next start to continue.
    fs::remove_file(TicketFile::new(folder).path())
}

/// Fails if the cluster has gone on without the node of a folder, or prepares the folder to join it again.
pub(crate) async fn check(folder: &Path) -> Result<(), RunError> {
    let ticket = TicketFile::read(folder).filter(|_| !recover::is_unfinished(folder));
    let Some(ticket @ ClusterTicket { identity: Some(own), .. }) = &ticket else { return Ok(()) };
    // The start reports a folder that is in use.
    let Ok(_lock) = FolderLock::acquire(folder) else { return Ok(()) };
    let invited_era = || {
        let invited = joining::ticket(folder).ok()??.identity?;
        Some(invited.epoch.era).filter(|era| *era > own.epoch.era)
    };
    if invited_era().is_none() {
        // An agent follows a recovery with its data. After a restore, it needs an invitation.
        if is_agent(folder) {
            return Ok(());
        }
        // The first peer is the node itself.
        let found = find_members(own, &ticket.peers()[1..], START_TIMEOUT, START_TIMEOUT).await;
        successor(own, &found).map_or(Ok(()), |later| mark(folder, ticket, later))?;
        let text = match fs::read_to_string(folder.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            text => text.map_err(failed(folder))?,
        };
        invite_itself(folder, &text.parse().map_err(|_| RunError::Superseded)?).await?;
    }
    move_old_data(folder, invited_era().ok_or(RunError::Superseded)?).map_err(failed(folder))
}

/// Tells the node where members have moved to. Returns once the node must stop.
pub(crate) async fn watch(site: &Site, node: &ClusterNode) -> RunError {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Ok(ticket @ ClusterTicket { identity: Some(own), .. }) = &node.ticket() else {
            continue;
        };
        let mut others = node.cluster_state().nodes;
        others.retain(|it| it.node_id != node.member_id());
        let voters: Vec<_> =
            others.iter().filter(|it| it.is_voter).map(|it| it.addr.clone()).collect();
        let found = find_members(own, &voters, INTERVAL, INTERVAL).await;
        let found: Vec<_> =
            found.into_iter().filter(|it| it.0.member != site.mesh.entity_id()).collect();
        if let Some(later) = successor(own, &found) {
            let end = if later.0.keeps_members { RunError::Rejoins } else { RunError::Superseded };
            return mark(&site.folder, ticket, later).err().unwrap_or(end);
        }
        for (_, addr) in found {
            let member = others.iter().find(|it| it.addr.entity_id == addr.entity_id);
            if let Some(moved) = member.filter(|it| it.addr.addrs != addr.addrs)
                && !site.mesh.has_session(addr.entity_id.node_id())
                && let Err(error) = site.others.ask(&AddPeer { node_id: moved.node_id, addr }).await
            {
                tracing::debug!(%error, "cannot use the new address of a member");
            }
        }
    }
}
