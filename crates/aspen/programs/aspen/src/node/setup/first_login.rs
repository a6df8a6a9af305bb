//! The requests that `aspen init` sends to its new node: for a new mesh secret, the keys that the recovery key
//! signs, the first administrator, and two invitations.
//!
//! The file `founding` of the data folder says that this is still to do.

use std::path::Path;
use std::time::Duration;

use aspen_api::{ApiError, ClusterTicket, ErrorCode};
use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_backup::{ClusterAccess, new_cluster_keys};
use aspen_client::{Client, ClientOptions};
use aspen_identity::invitations::CreateInvitation;
use aspen_identity::limits::INVITATION_LIFE;
use aspen_identity::{AddName, ListNames, RenewToken};
use aspen_mesh_secret::{ChangeMeshSecret, EndOldMeshSecret};
use aspen_part::write_private;
use aspen_secrets::SetClusterKeys;
use net_backup::RecoveryKey;
use net_crypto::{EntityKeypair, MeshSecrets};

use crate::node::identity::{Identity, IdentityError};
use crate::node::run_error::RunError;
use crate::node::ticket_file::TicketFile;

const FILE: &str = "founding";
/// The name of the first administrator.
const ADMIN: &str = "admin";
/// Life of its token, and of the token with which `init` asks, in seconds.
const LIVES: (u64, u64) = (365 * 86_400, 600);
/// Time for the node to store a new secret.
const START_TIMEOUT: Duration = Duration::from_secs(60);

fn file_error(source: std::io::Error) -> IdentityError {
    IdentityError::File { name: FILE, source }
}

fn failed(why: impl std::fmt::Display) -> RunError {
    RunError::Unfinished(format!("cannot finish the new cluster: {why}. Repeat the command"))
}

pub(super) fn begin(folder: &Path) -> Result<(), IdentityError> {
    write_private(&folder.join(FILE), "").map_err(file_error)
}

/// Whether an `init` has begun in a folder, and has not finished.
pub(super) fn is_due(folder: &Path) -> bool {
    folder.join(FILE).exists()
}

/// A client with all rights, once the node's secrets are as wanted and its ticket has the current one.
async fn connect(
    folder: &Path,
    is_wanted: impl Fn(&MeshSecrets) -> bool,
) -> Result<Client, RunError> {
    let find = async {
        loop {
            let secrets = Identity::secrets(folder)?;
            let ticket = TicketFile::read(folder);
            match ticket
                .filter(|it| it.mesh_key.0 == *secrets.current.as_bytes() && is_wanted(&secrets))
            {
                Some(ticket) => return Ok::<_, RunError>(ticket),
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    let ticket = tokio::time::timeout(START_TIMEOUT, find).await;
    let ticket = ticket.map_err(|_| failed("the node does not store its mesh secret"))??;
    connect_as_node(&Identity::key(folder)?, &ticket, "init").map_err(failed)
}

/// A client with all rights, which a node's key gives itself. The audit calls it `holder`.
pub(crate) fn connect_as_node(
    key: &EntityKeypair,
    ticket: &ClusterTicket,
    holder: &str,
) -> Result<Client, String> {
    connect_for(key, ticket, holder, LIVES.1)
}

/// The same, with rights that last so many seconds.
pub(super) fn connect_for(
    key: &EntityKeypair,
    ticket: &ClusterTicket,
    holder: &str,
    seconds: u64,
) -> Result<Client, String> {
    let now = net_clock::now().seconds();
    let rights = vec![Capability::ClusterAdmin {}];
    let claims = Claims::root(key.entity_id(), Audience::Bearer {}, rights, now, now + seconds);
    let token = claims.named(holder).and_then(|claims| Token::sign(key, claims));
    let token = Some(token.map_err(|error| error.to_string())?.record().clone());
    let options = ClientOptions { token, ..ClientOptions::default() };
    Client::connect(ticket, options).map_err(|error| error.to_string())
}

/// Gives the cluster its recovery key, unless it was restored with one. Returns what to tell the user, once
/// logins and invitations have the cluster's identity.
async fn create_identity(
    client: &Client,
    folder: &Path,
    is_restored: bool,
) -> Result<String, RunError> {
    let mut text = String::new();
    let mut root = None;
    let is_known = async || match ClusterAccess::Client(client).backup_key().await {
        Ok(key) => Ok(key.is_some()),
        Err(failure) => Err(failed(failure.message)),
    };
    // An earlier attempt may have stored a key that it has never printed.
    if !is_restored || !is_known().await? {
        let key = RecoveryKey::random();
        let keys = new_cluster_keys(&key, net_clock::now().0, 0);
        root = Some(keys.certificate.root);
        client.send(SetClusterKeys { replaces_root: true, ..keys }).await.map_err(failed)?;
        text = format!(
            "\nThis is the recovery key. Put it into your password manager now: no machine stores it, and it is \
             not\nshown again. You need it to restore a backup, and to lock out a stolen machine:\n\n  {}\n",
            *key.to_text()
        );
    }
    let find = async {
        loop {
            match TicketFile::read(folder).and_then(|ticket| ticket.identity) {
                Some(identity) if root.is_none_or(|root| root == identity.root) => return identity,
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    let identity = tokio::time::timeout(START_TIMEOUT, find).await;
    if identity.map_err(|_| failed("the node does not use its keys"))?.names.is_empty() {
        text += "\nThe cluster has no DNS name, so a login works only while a member has an address that it knows.\n\
                 Set one before you give out logins: aspen cluster settings set name=aspen.example.com\n";
    }
    Ok(text)
}

/// Ends the first mesh secret. Backups have it, and so have the tickets of a cluster that ran without tokens.
async fn change_secret(folder: &Path) -> Result<Client, RunError> {
    // An earlier attempt may have done a step.
    let once = |done: Result<_, ApiError>| match done {
        Err(error) if error.code != ErrorCode::Conflict => Err(failed(error)),
        _ => Ok(()),
    };
    let is_new = |secrets: &MeshSecrets| secrets.current != secrets.first;
    if !is_new(&Identity::secrets(folder)?) {
        let client = connect(folder, |_| true).await?;
        once(client.send(ChangeMeshSecret {}).await)?;
        client.shutdown().await;
    }
    let client = connect(folder, is_new).await?;
    once(client.send(EndOldMeshSecret {}).await).map(|()| client)
}

async fn login(client: &Client) -> Result<String, ApiError> {
    let name = ADMIN.to_owned();
    let ttl_seconds = LIVES.0;
    let admin = Capability::ClusterAdmin {};
    let names = client.send(ListNames {}).await?.names;
    let issued = match names.iter().find(|known| known.name == name) {
        Some(known) if known.capabilities.contains(&admin) => {
            client.send(RenewToken { name, ttl_seconds }).await?
        }
        // A cluster without tokens may have this name, for a person with fewer rights.
        known => {
            let name = if known.is_some() { format!("{name}-{}", names.len()) } else { name };
            client
                .send(AddName { name, is_person: true, capabilities: vec![admin], ttl_seconds })
                .await?
        }
    };
    Ok(issued.login.unwrap_or(issued.token).expose().to_owned())
}

/// Does the work if it is still to do. Returns what to tell the user.
pub(super) async fn finish(
    folder: &Path,
    sudo: &str,
    is_restored: bool,
) -> Result<String, RunError> {
    if !is_due(folder) {
        let folder = folder.display();
        return Ok(format!(
            "The cluster exists already. Add machines with: aspen cluster invite\nIf you have lost your \
             login, see \"Lost logins\" in the page on security. The node's key is {folder}/node_key.\n"
        ));
    }
    let client = change_secret(folder).await?;
    let recovery = create_identity(&client, folder, is_restored).await?;
    let mut joins = String::new();
    for _ in 0..2 {
        let invitation = client
            .send(CreateInvitation { ttl_seconds: INVITATION_LIFE.as_secs(), is_for_agent: false })
            .await;
        joins += &format!("  {sudo}aspen join {}\n\n", invitation.map_err(failed)?.text.expose());
    }
    let login = login(&client).await.map_err(failed)?;
    client.shutdown().await;
    std::fs::remove_file(folder.join(FILE)).map_err(file_error)?;
    Ok(format!(
        "The cluster runs. It requires tokens, and its ports use TLS.\n\nAdd two machines, with one of these \
         commands on each. Each works once, within an hour:\n\n{joins}Log in as the administrator, here or on \
         your laptop. Keep this text secret:\n\n  aspen login {login}\n{recovery}"
    ))
}
