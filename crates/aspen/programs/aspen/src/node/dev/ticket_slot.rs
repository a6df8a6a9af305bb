//! Decides where `aspen dev` stores the ticket of its cluster, and which process may write it.
//!
//! The default ticket location of clients belongs to one running cluster: its folder is locked for as long as
//! the process lives, however it ends. The files are removed with the cluster.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use aspen_client::dev_ticket_path;
use aspen_part::write_private;
use aspen_secrets::ROOT_TOKEN_FILE;

use super::DevError;

/// Tells who holds the slot; beside the ticket.
const OWNER_FILE: &str = "pid";

/// A slot for a ticket, held until it is dropped.
pub(crate) struct TicketSlot {
    path: PathBuf,
    is_found_by_clients: bool,
    /// The files to remove at the end.
    written: Vec<PathBuf>,
    _lock: Option<File>,
}

impl TicketSlot {
    /// The slot where clients of this user look; refused while another cluster has it.
    pub(crate) fn well_known() -> Result<Self, DevError> {
        Self::claim(dev_ticket_path())
    }

    fn claim(path: PathBuf) -> Result<Self, DevError> {
        let io = |source| DevError::Io { what: format!("cannot use {}", path.display()), source };
        let folder = path.parent().unwrap_or(Path::new(".")).to_owned();
        make_private_folder(&folder).map_err(io)?;
        let lock = File::open(&folder).map_err(io)?;
        let owner = folder.join(OWNER_FILE);
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let process = fs::read_to_string(owner).unwrap_or_default();
                return Err(DevError::Running { process: process.trim().to_owned(), path });
            }
            Err(TryLockError::Error(source)) => return Err(io(source)),
        }
        write_private(&owner, &format!("{}\n", std::process::id())).map_err(io)?;
        Ok(Self { path, is_found_by_clients: true, written: vec![owner], _lock: Some(lock) })
    }

    /// A file that does not exist yet, which clients must be told.
    pub(crate) fn file(path: PathBuf) -> Result<Self, DevError> {
        if path.symlink_metadata().is_ok() {
            return Err(DevError::TicketFileExists(path));
        }
        let path = std::path::absolute(&path).unwrap_or(path);
        Ok(Self { path, is_found_by_clients: false, written: vec![], _lock: None })
    }

    /// The file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether clients find the ticket by themselves.
    pub(crate) fn is_found_by_clients(&self) -> bool {
        self.is_found_by_clients
    }

    /// Puts a ticket there, in place of the one before.
    pub(crate) fn publish(&mut self, ticket: &str) -> io::Result<()> {
        self.write(self.path.clone(), ticket)
    }

    /// Puts the root token of secrets beside the ticket, where clients look for it. A file of somebody else
    /// stays.
    pub(crate) fn publish_token(&mut self, token: &str) -> io::Result<()> {
        let path = self.path.with_file_name(ROOT_TOKEN_FILE);
        let is_ours = self.is_found_by_clients || self.written.contains(&path);
        if is_ours || path.symlink_metadata().is_err() { self.write(path, token) } else { Ok(()) }
    }

    fn write(&mut self, path: PathBuf, text: &str) -> io::Result<()> {
        write_private(&path, &format!("{}\n", text.trim()))?;
        if !self.written.contains(&path) {
            self.written.push(path);
        }
        Ok(())
    }
}

impl Drop for TicketSlot {
    fn drop(&mut self) {
        for path in &self.written {
            // It is gone already, which is what was wanted.
            let _ = fs::remove_file(path);
        }
    }
}

fn make_private_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_cluster_has_the_place_and_leaves_it_empty() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("dev/cluster-ticket.txt");
        let mut first = TicketSlot::claim(path.clone()).unwrap();
        first.publish("one").unwrap();
        let Err(DevError::Running { process, .. }) = TicketSlot::claim(path.clone()) else {
            panic!("two clusters have one slot");
        };
        assert_eq!(process, std::process::id().to_string());
        assert_eq!(fs::read_to_string(&path).unwrap(), "one\n", "it is not disturbed");
        drop(first);
        assert_eq!(fs::read_dir(folder.path().join("dev")).unwrap().count(), 0);

        // What a cluster that was killed has left is taken over.
        fs::write(&path, "old").unwrap();
        let mut next = TicketSlot::claim(path.clone()).unwrap();
        next.publish("new").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new\n");
    }

    #[test]
    fn a_file_of_somebody_else_is_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ticket");
        fs::write(&path, "mine").unwrap();
        assert!(matches!(TicketSlot::file(path.clone()), Err(DevError::TicketFileExists(_))));
        assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
    }
}
