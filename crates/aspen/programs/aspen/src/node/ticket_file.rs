//! The ticket file of a data folder: what a client on this machine reads to reach the node. A copy can go to
//! the folder of the context `local`. If the node requires tokens, that copy is a login for root and the node's
//! user, who can read the node's key anyway. Otherwise their group gets it too, with the first token for
//! secrets.

use std::fs::Permissions;
use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aspen_auth::{Audience, Capability, Claims, LOGIN, Token};
use aspen_cluster::ClusterNode;
use aspen_part::write_private;
use aspen_secrets::ROOT_TOKEN_FILE;
use net_crypto::EntityKeypair;

use crate::node::identity::Identity;
use crate::node::settings::Settings;

const NAME: &str = "cluster-ticket.txt";
/// Life of the local login, in seconds. It limits the worth of a copy.
const LOGIN_LIFE: u64 = 86_400;

/// Keeps `cluster-ticket.txt` equal to the node's ticket.
pub(crate) struct TicketFile {
    folder: PathBuf,
    /// Where the group of the node's user finds copies.
    shared: Option<PathBuf>,
    /// Signs the local login.
    signer: Option<EntityKeypair>,
    /// Where the node listens, if it advertises another address. A machine may not reach its own mapped
    /// address.
    local: Option<SocketAddr>,
    written: String,
}

impl TicketFile {
    /// The ticket file in `folder`, not written yet.
    pub(crate) fn new(folder: &Path) -> Self {
        // Absolute, as it is shown to people who may stand in another folder.
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
        Self { folder, shared: None, signer: None, local: None, written: String::new() }
    }

    /// The ticket that a node has written. Its data folder protects the file, whichever user owns it.
    pub(crate) fn read(folder: &Path) -> Option<aspen_api::ClusterTicket> {
        std::fs::read_to_string(folder.join(NAME)).ok()?.trim().parse().ok()
    }

    /// The ticket file of a node that listens at `local`.
    pub(crate) fn of(settings: &Settings, identity: &Identity, local: SocketAddr) -> Self {
        Self {
            shared: settings.client_dir.clone(),
            signer: settings.tokens.is_required.then(|| identity.keypair.clone()),
            local: settings.advertised.map(|_| local),
            ..Self::new(&settings.data_dir)
        }
    }

    /// The file's path.
    pub(crate) fn path(&self) -> PathBuf {
        self.folder.join(NAME)
    }

    /// Writes the ticket if it differs from the last one written. Call it only once the node's
    /// socket is bound, so that a waiting script never reads an old address.
    pub(crate) fn update(&mut self, node: &ClusterNode) -> std::io::Result<()> {
        let Ok(mut ticket) = node.ticket() else { return Ok(()) };
        let own = node.info().addr.entity_id;
        for peer in ticket.mesh.peers.iter_mut().filter(|peer| peer.entity_id == own) {
            peer.addrs.splice(..0, self.local);
        }
        if let (Some(shared), Some(key)) = (&self.shared, &self.signer) {
            let token = local_token(key, node.wall().seconds())?.to_text();
            write_private(
                &shared.join(NAME),
                ticket.with_credential(LOGIN, token.expose()).expose(),
            )?;
        }
        let text = ticket.to_text();
        let text = text.expose();
        if text != self.written {
            write_private(&self.path(), &format!("{text}\n"))?;
            if let (Some(shared), None) = (&self.shared, &self.signer) {
                write_for_group(&shared.join(NAME), &format!("{text}\n"))?;
                share_root_token(&self.folder, shared)?;
            }
            self.written = text.to_owned();
        }
        Ok(())
    }
}

/// A token with all rights. The audit calls its holder `root@HOST`.
fn local_token(key: &EntityKeypair, now: u64) -> std::io::Result<Token> {
    let rights = vec![Capability::ClusterAdmin {}];
    let claims = Claims::root(key.entity_id(), Audience::Bearer {}, rights, now, now + LOGIN_LIFE);
    let holder = format!("root@{}", net_node::host_name().to_lowercase());
    let claims = claims.clone().named(&holder).or_else(|_| claims.named("root"));
    claims.and_then(|claims| Token::sign(key, claims)).map_err(std::io::Error::other)
}

/// Writes a file that only its owner and the owner's group read, whole or not at all.
fn write_for_group(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
    file.write_all(text.as_bytes())?;
    file.as_file().set_permissions(Permissions::from_mode(0o640))?;
    file.persist(path)?;
    Ok(())
}

/// Copies the first token for secrets, which is there only on the node that created the cluster, and until it
/// is removed.
fn share_root_token(folder: &Path, shared: &Path) -> std::io::Result<()> {
    let copy = shared.join(ROOT_TOKEN_FILE);
    let is_missing = |error: &std::io::Error| error.kind() == ErrorKind::NotFound;
    match aspen_part::encryption::read(&folder.join(ROOT_TOKEN_FILE)) {
        Ok(token) => write_for_group(&copy, &String::from_utf8_lossy(&token)),
        Err(error) if is_missing(&error) => match std::fs::remove_file(copy) {
            Err(error) if !is_missing(&error) => Err(error),
            _ => Ok(()),
        },
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn the_group_gets_the_root_token_while_it_exists() {
        let own = tempfile::tempdir().unwrap();
        let shared = tempfile::tempdir().unwrap();
        let copy = shared.path().join(ROOT_TOKEN_FILE);
        share_root_token(own.path(), shared.path()).unwrap();
        assert!(!copy.exists());
        std::fs::write(own.path().join(ROOT_TOKEN_FILE), "token").unwrap();
        share_root_token(own.path(), shared.path()).unwrap();
        assert_eq!(std::fs::read_to_string(&copy).unwrap(), "token");
        assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o640);
        std::fs::remove_file(own.path().join(ROOT_TOKEN_FILE)).unwrap();
        share_root_token(own.path(), shared.path()).unwrap();
        assert!(!copy.exists());
    }
}
