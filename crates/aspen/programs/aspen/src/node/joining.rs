//! Joins a new node to a cluster with an invitation.
//!
//! The file `joining` of the data folder has the ticket, from the use of the invitation until the node's own
//! log lists it as a member. Each start in between continues the work.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use aspen_api::service::Member;
use aspen_api::{ApiError, ClusterTicket, ErrorCode, SecretText};
use aspen_client::{Client, ClientOptions};
use aspen_cluster::ClusterNode;
use aspen_identity::invitations::{EnterCluster, REDEEM_DOMAIN, RedeemInvitation};
use aspen_part::{Site, write_private};
use net_crypto::EntityKeypair;
use net_node::MeshNode;

use crate::node::identity::IdentityError;
use crate::node::run_error::RunError;
use crate::node::{agents, cluster_settings};

const FILE: &str = "joining";
/// The file with the hash of the invitation that the node has used.
const USED_FILE: &str = "invitation";
/// Time for the cluster to accept an invitation.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

fn file_error(source: std::io::Error) -> IdentityError {
    IdentityError::File { name: FILE, source }
}

/// The ticket of the cluster that the node of a folder is joining.
pub(crate) fn ticket(folder: &Path) -> Result<Option<ClusterTicket>, IdentityError> {
    match std::fs::read_to_string(folder.join(FILE)) {
        Ok(text) => text.trim().parse().map(Some).map_err(|_| IdentityError::Damaged(FILE)),
        // The start reports a folder that cannot be used.
        Err(error) if error.kind() == ErrorKind::NotFound || !folder.is_dir() => Ok(None),
        Err(error) => Err(file_error(error)),
    }
}

/// Whether the node of a folder has used an invitation. A container repeats its `join` at each start.
pub(crate) fn has_used(folder: &Path, secret: &str) -> bool {
    std::fs::read_to_string(folder.join(USED_FILE)).is_ok_and(|used| used == hash_of(secret))
}

fn hash_of(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

fn refused(error: ApiError) -> RunError {
    match error.code {
        ErrorCode::Unauthorized => RunError::Setup(format!("cannot join: {}", error.message)),
        _ => RunError::Unfinished(format!(
            "cannot join: {}. Check that the members run, and that this machine reaches their UDP port. Then \
             repeat the command",
            error.message
        )),
    }
}

/// Trades an invitation for the ticket and the settings, and stores them in the folder.
pub(crate) async fn redeem(
    folder: &Path,
    node: &EntityKeypair,
    (members, secret): (&ClusterTicket, &str),
    is_agent: bool,
) -> Result<(), RunError> {
    // Under a passing identity: a guest's session must not outlast this in the node's name.
    // All members of a cluster may start with `join`, and none must wait long for the others.
    let client = Client::connect(
        members,
        ClientOptions { deadline: JOIN_TIMEOUT, ..ClientOptions::default() },
    );
    let client = client.map_err(|error| RunError::Unfinished(error.to_string()))?;
    let signature = node.sign(REDEEM_DOMAIN, secret.as_bytes()).to_vec();
    let hash = hash_of(secret);
    let secret = SecretText::new(secret.to_owned());
    let key = node.entity_id();
    let redeemed = client.send(RedeemInvitation { secret, key, signature, is_agent }).await;
    client.shutdown().await;
    let redeemed = redeemed.map_err(refused)?;
    cluster_settings::begin(folder, &cluster_settings::values(redeemed.settings))?;
    // Before the ticket, with which a start would ask to become a server.
    if is_agent {
        agents::process::mark(folder)?;
    }
    let text = format!("{}\n", redeemed.ticket.expose());
    write_private(&folder.join(FILE), &text).map_err(file_error)?;
    let noted = write_private(&folder.join(USED_FILE), &hash);
    Ok(noted.map_err(|source| IdentityError::File { name: USED_FILE, source })?)
}

/// Asks to be added until the cluster agrees, or refuses for good.
pub(crate) async fn ask_to_enter(
    mesh: &MeshNode,
    ticket: &ClusterTicket,
    request: EnterCluster,
) -> Result<(), RunError> {
    let client = Client::over(mesh.clone(), ticket.peers().to_vec(), ClientOptions::default());
    let client = client.map_err(|error| RunError::Unfinished(error.to_string()))?;
    let mut said = String::new();
    while let Err(error) = client.send(request.clone()).await {
        if error.code == ErrorCode::Unauthorized {
            return Err(refused(error));
        }
        if said != error.message {
            tracing::warn!("not a member yet; retrying: {}", error.message);
            said = error.message;
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Asks to be added as a server, and returns once this node has the log up to its own arrival.
pub(crate) async fn enter(
    site: &Site,
    node: &ClusterNode,
    ticket: &ClusterTicket,
) -> Result<(), RunError> {
    let request = EnterCluster { node_id: node.member_id(), addr: node.info().addr };
    ask_to_enter(&site.mesh, ticket, request).await?;
    while !node.member_entities().contains(&site.mesh.entity_id())
        || aspen_mesh_secret_server::ensure_followed(site).await.is_err()
    {
        tokio::time::sleep(PAUSE / 5).await;
    }
    Ok(finish(&site.folder)?)
}

/// Notes that the node of a folder has joined.
pub(crate) fn finish(folder: &Path) -> Result<(), IdentityError> {
    match std::fs::remove_file(folder.join(FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(file_error(error)),
        _ => Ok(()),
    }
}
