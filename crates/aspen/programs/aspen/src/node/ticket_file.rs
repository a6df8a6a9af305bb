//! The ticket file of a data folder: what a client on this machine reads to reach the node. A copy can go to a
//! folder for the group of the node's user, together with the first token for secrets.

use std::fs::Permissions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aspen_api::service::Origin;
use aspen_cluster::ClusterNode;
use aspen_part::write_private;
use aspen_secrets::ROOT_TOKEN_FILE;

const NAME: &str = "cluster-ticket.txt";

/// Keeps `cluster-ticket.txt` equal to the node's ticket.
pub(crate) struct TicketFile {
    folder: PathBuf,
    /// Where the group of the node's user finds copies.
    shared: Option<PathBuf>,
    written: String,
}

impl TicketFile {
    /// The ticket file in `folder`, not written yet.
    pub(crate) fn new(folder: &Path) -> Self {
        // Absolute, as it is shown to people who may stand in another folder.
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
        Self { folder, shared: None, written: String::new() }
    }

    /// The ticket that a node has written. Its data folder protects the file, whichever user owns it.
    pub(crate) fn read(folder: &Path) -> Option<aspen_api::ClusterTicket> {
        std::fs::read_to_string(folder.join(NAME)).ok()?.trim().parse().ok()
    }

    /// Also keeps copies in `folder`, for the group of the node's user.
    pub(crate) fn shared_in(self, folder: Option<PathBuf>) -> Self {
        Self { shared: folder, ..self }
    }

    /// The file's path.
    pub(crate) fn path(&self) -> PathBuf {
        self.folder.join(NAME)
    }

    /// Writes the ticket if it differs from the last one written. Call it only once the node's
    /// socket is bound, so that a waiting script never reads an old address.
    pub(crate) fn update(&mut self, node: &ClusterNode) -> std::io::Result<()> {
        let Ok(ticket) = node.ticket_text(Origin::Process) else { return Ok(()) };
        let text = ticket.ticket.expose();
        if text != self.written {
            write_private(&self.path(), &format!("{text}\n"))?;
            if let Some(shared) = &self.shared {
                write_for_group(&shared.join(NAME), &format!("{text}\n"))?;
                share_root_token(&self.folder, shared)?;
            }
            self.written = text.to_owned();
        }
        Ok(())
    }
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
    match std::fs::read_to_string(folder.join(ROOT_TOKEN_FILE)) {
        Ok(token) => write_for_group(&copy, &token),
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
