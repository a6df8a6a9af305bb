//! The identity files in a node's data folder: its key, its number and its mesh secret.
//!
//! ```text
//! node_key   the identity, 64 hexadecimal digits          created once
//! node_id    the number in the consensus group, decimal   created once
//! mesh_key   the mesh secret; see aspen-mesh-secret       replaced when another is given
//! address    the UDP address that other members know      replaced when they know another
//! forming    empty                                        until the cluster begun here has formed
//! unused_key empty                                        until a node has started with the new key
//! ```
//!
//! All these files are readable by their owner alone. If others can read a secret, the node fixes the
//! permissions before it uses the secret. In an encrypted folder, `node_key` and `mesh_key` are encrypted.

use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use aspen_api::MemberId;
use aspen_client::{is_private, read_node_key};
use aspen_mesh_secret_server::{MESH_KEY_FILE, key_text, read_secrets};
use aspen_part::{encryption, write_private};
use data_encoding::HEXLOWER;
use net_crypto::{EntityKeypair, KeyFileError, MeshSecret, MeshSecrets, SecretLines};
use net_types::EntityId;
use rand_core::{OsRng, RngCore};
use thiserror::Error;

use crate::node::settings::Settings;

/// Why a data folder has no usable identity.
#[derive(Debug, Error)]
pub(crate) enum IdentityError {
    /// The key file cannot be used.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// A file cannot be read or written.
    #[error("{name}: {source}")]
    File { name: &'static str, source: io::Error },
    /// A file holds something else.
    #[error("{0} is damaged; restore it, or move it away")]
    Damaged(&'static str),
    /// Others can read a secret, and that cannot be changed.
    #[error(
        "{name} can be read by other users, who could act as this node, and that cannot be changed \
         ({source}); make it mode 600 (for a Kubernetes secret, defaultMode: 0400)"
    )]
    Exposed { name: &'static str, source: io::Error },
    /// The folder holds no node, and none is to begin there.
    #[error(
        "there is no node in it: is its disk mounted? To set up a new node, run \"aspen init\" or \"aspen join\""
    )]
    Absent,
    /// The folder has a key and no number.
    #[error(
        "only node_key is left in it. Bring the whole folder back as it was when the node stopped, or replace \
         the node: run \"aspen cluster expunge\", empty the folder, and run \"aspen join\""
    )]
    OnlyKey,
    /// The settings name another node.
    #[error("this data folder belongs to node {folder}, the settings say {asked}")]
    OtherNode { folder: MemberId, asked: MemberId },
}

/// Who a node is.
pub(crate) struct Identity {
    pub(crate) keypair: EntityKeypair,
    pub(crate) member_id: MemberId,
    pub(crate) secrets: MeshSecrets,
    /// Whether the node is to begin a cluster of its own: the folder is new, or an earlier start
    /// ended before the cluster had formed.
    pub(crate) is_forming: bool,
}

pub(crate) const KEY_FILE: &str = "node_key";
const ID_FILE: &str = "node_id";
const SECRET_FILE: &str = MESH_KEY_FILE;
const ADDRESS_FILE: &str = "address";
const FORMING_FILE: &str = "forming";
const UNUSED_FILE: &str = "unused_key";
const TOKENS_FILE: &str = "requires_tokens";

/// A new secret.
pub(crate) fn random() -> [u8; 32] {
    let mut bytes = [0; 32];
    OsRng.fill_bytes(&mut bytes);
    bytes
}

/// The key in a file of a data folder, which is created if it is missing.
pub(crate) fn load_key(folder: &Path, name: &'static str) -> Result<EntityKeypair, IdentityError> {
    let path = folder.join(name);
    if has(folder, encryption::KEYRING)? && !has(folder, name)? {
        write_secret(folder, name, &format!("{}\n", HEXLOWER.encode(&random())))?;
    }
    let found = read_node_key(&path)?.map_or_else(|| net_crypto::load_or_create(&path, random), Ok);
    Ok(found?.keypair)
}

/// The number of a node that was given none: short enough to type, and different for each identity
/// of a cluster as far as chance goes; a collision is refused when the node is added.
fn derived_id(entity: &EntityId) -> MemberId {
    let id = entity.node_id().0 & 0xffff_ffff;
    MemberId(id.max(1))
}

impl Identity {
    /// Refuses a folder in which no node has begun, and changes nothing.
    pub(crate) fn ensure_exists(folder: &Path) -> Result<(), IdentityError> {
        if has(folder, KEY_FILE)? { Ok(()) } else { Err(IdentityError::Absent) }
    }

    /// Refuses a folder in which no node has started, and changes nothing.
    pub(crate) fn ensure_started(folder: &Path) -> Result<(), IdentityError> {
        Self::ensure_exists(folder)?;
        if Self::has_started(folder)? { Ok(()) } else { Err(IdentityError::OnlyKey) }
    }

    /// Whether a node has started in a folder. A `join` that has failed leaves only a key.
    pub(crate) fn has_started(folder: &Path) -> Result<bool, IdentityError> {
        has(folder, ID_FILE)
    }

    /// The key of the node in a folder, which is created if there is none. Refuses a key that has outlived its
    /// folder.
    pub(crate) fn key(folder: &Path) -> Result<EntityKeypair, IdentityError> {
        if !has(folder, KEY_FILE)? {
            write(folder, UNUSED_FILE, "")?;
        } else if !has(folder, UNUSED_FILE)? {
            Self::ensure_started(folder)?;
        }
        load_key(folder, KEY_FILE)
    }

    /// Has the next start begin a cluster, in a folder in which no node has started.
    pub(crate) fn begin_cluster(folder: &Path) -> Result<(), IdentityError> {
        // A failed `join` leaves a key, of which a machine image may have copies.
        if has(folder, UNUSED_FILE)? {
            remove(folder, KEY_FILE)?;
        }
        write(folder, FORMING_FILE, "")
    }

    /// Whether `init` or `join` has prepared a folder for its first start.
    pub(crate) fn is_prepared(folder: &Path) -> Result<bool, IdentityError> {
        Ok(has(folder, FORMING_FILE)? || crate::node::joining::ticket(folder)?.is_some())
    }

    /// Has the next start be that of a new node, with the key in another file. It can be repeated.
    pub(crate) fn replace_key(folder: &Path, name: &str) -> io::Result<()> {
        write_private(&folder.join(UNUSED_FILE), "")?;
        match std::fs::rename(folder.join(name), folder.join(KEY_FILE)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// The mesh secrets in a folder.
    pub(crate) fn secrets(folder: &Path) -> Result<MeshSecrets, IdentityError> {
        let lines = read(folder, SECRET_FILE)?.and_then(|text| text.parse().ok());
        lines.and_then(|lines| read_secrets(&lines)).ok_or(IdentityError::Damaged(SECRET_FILE))
    }

    /// The identity in `folder`, completed by what the settings say.
    ///
    /// A new folder begins a cluster unless the node `joins` one.
    pub(crate) fn load(
        folder: &Path,
        settings: &Settings,
        joins: bool,
    ) -> Result<Self, IdentityError> {
        if joins {
            remove(folder, FORMING_FILE)?;
        } else if !has(folder, KEY_FILE)? {
            // Before the key: a node with a key and without this file waits to be added.
            write(folder, FORMING_FILE, "")?;
        }
        let forming = read(folder, FORMING_FILE)?;
        let keypair = Self::key(folder)?;
        hide(folder, KEY_FILE)?;
        let entity = keypair.entity_id();
        let stored = read(folder, ID_FILE)?
            .map(|text| text.trim().parse().map(MemberId))
            .transpose()
            .map_err(|_| IdentityError::Damaged(ID_FILE))?;
        let member_id = match (stored, settings.node_id) {
            (Some(folder), Some(asked)) if folder != asked => {
                return Err(IdentityError::OtherNode { folder, asked });
            }
            (Some(stored), _) => stored,
            (None, asked) => {
                let id = asked.unwrap_or_else(|| derived_id(&entity));
                write(folder, ID_FILE, &format!("{id}\n"))?;
                id
            }
        };
        remove(folder, UNUSED_FILE)?;
        let secrets = mesh_secrets(folder, settings)?;
        Ok(Self { keypair, member_id, secrets, is_forming: forming.is_some() })
    }

    /// Has a restored cluster derive its keys from the first secret of the old one, so that its daemons and
    /// webhooks continue. Its tickets have the new secret.
    pub(crate) fn inherit(
        &mut self,
        folder: &Path,
        first: MeshSecret,
    ) -> Result<(), IdentityError> {
        let mut lines = SecretLines::new(key_text(&self.secrets.current));
        lines.first = Some(key_text(&first));
        self.secrets.first = first;
        write_secret(folder, SECRET_FILE, &lines.to_string())
    }

    /// Whether the node of a folder has ever required tokens.
    pub(crate) fn required_tokens(folder: &Path) -> Result<bool, IdentityError> {
        has(folder, TOKENS_FILE)
    }

    /// Notes that the node requires tokens from now on.
    pub(crate) fn require_tokens(folder: &Path) -> Result<(), IdentityError> {
        write(folder, TOKENS_FILE, "")
    }

    /// Notes that the cluster has formed.
    pub(crate) fn formed(folder: &Path) -> Result<(), IdentityError> {
        remove(folder, FORMING_FILE)
    }

    /// The address under which others know the node of a folder.
    pub(crate) fn known_address(folder: &Path) -> Result<Option<SocketAddr>, IdentityError> {
        let text = read(folder, ADDRESS_FILE)?;
        let address = text.map(|text| text.trim().parse()).transpose();
        address.map_err(|_| IdentityError::Damaged(ADDRESS_FILE))
    }

    /// Notes the address that others know now.
    pub(crate) fn keep_address(folder: &Path, address: SocketAddr) -> Result<(), IdentityError> {
        write(folder, ADDRESS_FILE, &format!("{address}\n"))
    }
}

/// The mesh secrets: from the folder, from the ticket or the cookie, or a new one.
fn mesh_secrets(folder: &Path, settings: &Settings) -> Result<MeshSecrets, IdentityError> {
    let given = match (&settings.ticket, &settings.cookie) {
        (Some(ticket), _) => Some(MeshSecret::new(ticket.mesh_key.0)),
        (None, Some(cookie)) => Some(MeshSecret::from_cookie(cookie)),
        (None, None) => None,
    };
    hide(folder, SECRET_FILE)?;
    let damaged = || IdentityError::Damaged(SECRET_FILE);
    let stored = read(folder, SECRET_FILE)?.map(|text| {
        let lines: SecretLines = text.parse().map_err(|_| damaged())?;
        read_secrets(&lines).ok_or_else(damaged).map(|secrets| (lines, secrets))
    });
    if let Some((lines, stored)) = stored.transpose()? {
        // A setting may be older than the last changes of the cluster's secret.
        let is_known = |given: &MeshSecret| {
            stored.accepted().any(|one| one == given) || lines.has_retired(&key_text(given))
        };
        if given.as_ref().is_none_or(is_known) {
            return Ok(stored);
        }
        tracing::warn!("replaced the mesh secret of this data folder");
    }
    let new = given.unwrap_or_else(|| MeshSecret::new(random()));
    let lines = SecretLines::new(key_text(&new));
    write_secret(folder, SECRET_FILE, &lines.to_string())?;
    read_secrets(&lines).ok_or_else(damaged)
}

fn read(folder: &Path, name: &'static str) -> Result<Option<String>, IdentityError> {
    match encryption::read(&folder.join(name)).and_then(|bytes| io::read_to_string(&bytes[..])) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::File { name, source }),
    }
}

/// Takes a secret away from other users who can read its file.
fn hide(folder: &Path, name: &'static str) -> Result<(), IdentityError> {
    let path = folder.join(name);
    match path.metadata() {
        // Root may work on the folder of another user.
        Ok(found) if found.permissions().mode() & 0o077 != 0 && !is_private(&found) => {
            let hidden = std::fs::set_permissions(&path, Permissions::from_mode(0o600));
            hidden.map_err(|source| IdentityError::Exposed { name, source })?;
            tracing::warn!(
                "{name} could be read by other users and has mode 600 now; if one of them may have \
                 copied it, replace this node by one with an empty data folder"
            );
            Ok(())
        }
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(IdentityError::File { name, source })
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

fn has(folder: &Path, name: &'static str) -> Result<bool, IdentityError> {
    folder.join(name).try_exists().map_err(|source| IdentityError::File { name, source })
}

fn remove(folder: &Path, name: &'static str) -> Result<(), IdentityError> {
    match std::fs::remove_file(folder.join(name)) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(IdentityError::File { name, source })
        }
        _ => Ok(()),
    }
}

fn write_secret(folder: &Path, name: &'static str, text: &str) -> Result<(), IdentityError> {
    let written = encryption::write(&folder.join(name), text.as_bytes());
    written.map_err(|source| IdentityError::File { name, source })
}

fn write(folder: &Path, name: &'static str, text: &str) -> Result<(), IdentityError> {
    write_private(&folder.join(name), text).map_err(|source| IdentityError::File { name, source })
}
