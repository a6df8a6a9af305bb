//! Tickets as programs are given them: as text, in a private file, or where the nodes of this machine
//! leave theirs, so that tools find them by themselves.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use aspen_api::{ClusterTicket, ClusterTicketError, SecretText};
use rustix::fs::OFlags;
use thiserror::Error;

/// Maximum size in bytes of a ticket file.
const MAX_FILE_BYTES: u64 = 32 << 10;
/// The name of ticket files.
const TICKET_FILE: &str = "cluster-ticket.txt";
/// Where a node that runs as a service of the machine leaves its ticket for the members of its group.
const SERVICE_FOLDER: &str = "/run/aspen";

/// Why what was given is no ticket, or a ticket file cannot be used.
#[derive(Debug, Error)]
pub enum TicketFileError {
    /// The node of this machine leaves its ticket to a group, and this user is not in it.
    #[error(
        "cannot read {}: permission denied. To use the node of this machine, run the command with sudo. \
         Or log in with \"aspen login\"",
        path.display()
    )]
    NotInGroup {
        /// The file.
        path: PathBuf,
    },
    /// It cannot be read.
    #[error("cannot read the ticket file {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: io::Error,
    },
    /// Others can read or write it, or it belongs to another user: its ticket may be known or planted.
    #[error(
        "{} is not a file that only you can read: own it and chmod 600 it (for a Kubernetes \
         secret, defaultMode: 0400)",
        path.display()
    )]
    Unsafe {
        /// The file, behind any links.
        path: PathBuf,
    },
    /// It does not hold a ticket.
    #[error("the ticket file {} holds no ticket: {source}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: ClusterTicketError,
    },
    /// It is the text of a ticket, which is not repeated here, but not a whole one.
    #[error(transparent)]
    Text(ClusterTicketError),
    /// It is neither.
    #[error("{given:?} is neither a ticket (it would start with \"aspen\") nor an existing file")]
    Neither {
        /// The given text.
        given: String,
    },
}

/// The ticket file of this user's development cluster.
///
/// `$XDG_RUNTIME_DIR/aspen/dev/cluster-ticket.txt`; without that variable,
/// `$TMPDIR/aspen-dev-UID/cluster-ticket.txt`; without that one, the same under `/tmp`. The writer
/// creates the folder with mode 0700 and the file with mode 0600.
pub fn dev_ticket_path() -> PathBuf {
    let path = |name| std::env::var_os(name).filter(|v| !v.is_empty()).map(PathBuf::from);
    let uid = rustix::process::getuid().as_raw();
    path_from(path("XDG_RUNTIME_DIR"), path("TMPDIR"), uid)
}

fn path_from(runtime: Option<PathBuf>, temporary: Option<PathBuf>, uid: u32) -> PathBuf {
    let folder = match runtime {
        Some(runtime) => runtime.join("aspen/dev"),
        None => temporary.unwrap_or_else(|| "/tmp".into()).join(format!("aspen-dev-{uid}")),
    };
    folder.join(TICKET_FILE)
}

/// The ticket file of the node that runs as a service of this machine.
pub(crate) fn service_ticket_path() -> PathBuf {
    Path::new(SERVICE_FOLDER).join(TICKET_FILE)
}

/// A file that this user cannot see is there.
pub(crate) fn is_missing(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// The ticket that a setting gives, as its text or as the name of a file that only this user can
/// read.
pub fn ticket_from(given: &str) -> Result<ClusterTicket, TicketFileError> {
    let given = given.trim();
    let unread = match ticket_in(given) {
        Ok(ticket) => return Ok(ticket),
        Err(unread) => unread,
    };
    // A damaged ticket is a secret all the same: it is not shown as if it were a file's name.
    let is_text = given.starts_with("aspen") && !given.contains(['/', '.']);
    match read_ticket_file(Path::new(given)) {
        Ok(Some(ticket)) => Ok(ticket),
        Ok(None) | Err(TicketFileError::Io { .. }) if is_text => Err(TicketFileError::Text(unread)),
        Ok(None) => Err(TicketFileError::Neither { given: given.to_owned() }),
        Err(error) => Err(error),
    }
}

/// Reads a ticket from a file that only this user can read; `None` if there is no file.
pub fn read_ticket_file(path: &Path) -> Result<Option<ClusterTicket>, TicketFileError> {
    parse(path, read_secret_file(path)?)
}

/// Reads the ticket that a node of this machine has left; `None` if there is none.
pub(crate) fn read_node_ticket(path: &Path) -> Result<Option<ClusterTicket>, TicketFileError> {
    // The user has not named this file, and where it lies others may put a link to another ticket of the
    // user's.
    match read(path, OFlags::NOFOLLOW) {
        Err(TicketFileError::Io { path, source })
            if path.starts_with(SERVICE_FOLDER)
                && source.kind() == io::ErrorKind::PermissionDenied =>
        {
            Err(TicketFileError::NotInGroup { path })
        }
        text => parse(path, text?),
    }
}

fn parse(path: &Path, text: Option<SecretText>) -> Result<Option<ClusterTicket>, TicketFileError> {
    let malformed = |source| TicketFileError::Malformed { path: path.to_owned(), source };
    text.map(|text| ticket_in(text.expose().trim()).map_err(malformed)).transpose()
}

/// A ticket, or the ticket of a login.
fn ticket_in(text: &str) -> Result<ClusterTicket, ClusterTicketError> {
    let login = ClusterTicket::split(aspen_auth::LOGIN, text);
    login.map_or_else(|| text.parse(), |login| login.map(|(ticket, _)| ticket))
}

/// Whether only the reader and root can read a secret file, or can have written it. One of root's may be
/// readable by a group: a user is given it in no other way.
pub fn is_private(file: &Metadata) -> bool {
    let others = match file.uid() {
        owner if owner == rustix::process::getuid().as_raw() => 0o077,
        0 => 0o027,
        _ => return false,
    };
    file.is_file() && file.mode() & others == 0
}

/// Whether the machine's node shares a file with its group. `folder` is [`SERVICE_FOLDER`]: only root can have
/// made it, so that its owner is the user of the node.
fn is_left_to_group(file: &Metadata, folder: &Metadata) -> bool {
    file.is_file() && folder.is_dir() && file.uid() == folder.uid() && file.mode() & 0o027 == 0
}

/// Reads a text from a file that only this user can read; `None` if there is no file. A link is
/// followed, and what it leads to is judged.
pub fn read_secret_file(path: &Path) -> Result<Option<SecretText>, TicketFileError> {
    read(path, OFlags::empty())
}

fn read(path: &Path, flags: OFlags) -> Result<Option<SecretText>, TicketFileError> {
    let io = |source| TicketFileError::Io { path: path.to_owned(), source };
    let unsafe_file =
        || TicketFileError::Unsafe { path: path.canonicalize().unwrap_or(path.to_owned()) };
    let flags = flags.bits() as i32;
    let file: File = match OpenOptions::new().read(true).custom_flags(flags).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) => {
            return Err(unsafe_file());
        }
        Err(error) => return Err(io(error)),
    };
    let found = file.metadata().map_err(io)?;
    let service = Path::new(SERVICE_FOLDER);
    let is_left = || {
        let folder = service.symlink_metadata();
        path.parent() == Some(service)
            && folder.is_ok_and(|folder| is_left_to_group(&found, &folder))
    };
    if !is_private(&found) && !is_left() {
        return Err(unsafe_file());
    }
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(io)?;
    // The first token of secrets may be in an encrypted data folder.
    let bytes = net_disk::encryption::decode(path, bytes).map_err(io)?;
    let text = io::read_to_string(&bytes[..]).map_err(io)?;
    Ok(Some(SecretText::new(text)))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    use aspen_api::{ClusterId, MeshKey, MeshTicket};
    use net_types::{EntityId, PeerAddr};

    use super::*;

    #[test]
    fn the_path_follows_the_environment() {
        let path = |runtime: Option<&str>, temporary: Option<&str>| {
            path_from(runtime.map(PathBuf::from), temporary.map(PathBuf::from), 7)
        };
        let runtime = path(Some("/run/user/7"), Some("/var/tmp"));
        assert_eq!(runtime, Path::new("/run/user/7/aspen/dev/cluster-ticket.txt"));
        let temporary = path(None, Some("/var/tmp"));
        assert_eq!(temporary, Path::new("/var/tmp/aspen-dev-7/cluster-ticket.txt"));
        assert_eq!(path(None, None), Path::new("/tmp/aspen-dev-7/cluster-ticket.txt"));
    }

    #[test]
    fn the_node_of_the_machine_leaves_files_to_its_group_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(TICKET_FILE);
        fs::write(&path, "").unwrap();
        for (mode, is_fine) in [(0o640, true), (0o600, true), (0o644, false), (0o660, false)] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let file = path.metadata().unwrap();
            let owner = folder.path().metadata().unwrap();
            assert_eq!(is_left_to_group(&file, &owner), is_fine, "{mode:o}");
        }
        let file = path.metadata().unwrap();
        let other = fs::metadata("/proc/self/cmdline").unwrap();
        assert!(!is_left_to_group(&file, &other), "the folder is no folder");
    }

    #[test]
    fn only_a_private_regular_file_with_a_ticket_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster-ticket.txt");
        assert!(read_ticket_file(&path).unwrap().is_none());

        let peer = PeerAddr::direct(EntityId([3; 32]), "127.0.0.1:4433".parse().unwrap());
        let ticket = ClusterTicket {
            cluster_id: ClusterId([1; 32]),
            identity: None,
            mesh_key: MeshKey([2; 32]),
            mesh: MeshTicket { label: String::new(), peers: vec![peer] },
        };
        fs::write(&path, format!("{}\n", ticket.to_text().expose())).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(read_ticket_file(&path), Err(TicketFileError::Unsafe { .. })));
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        assert_eq!(read_ticket_file(&path).unwrap(), Some(ticket.clone()));

        assert!(ticket_from(&format!(" {}\n", path.display())).is_ok());
        assert!(ticket_from(ticket.to_text().expose()).is_ok());
        let cut = &ticket.to_text().expose()[..60].to_owned();
        let error = ticket_from(cut).unwrap_err();
        assert!(matches!(error, TicketFileError::Text(_)) && !error.to_string().contains(cut));
        let missing = ticket_from("aspen/ticket.txt").unwrap_err();
        assert!(matches!(missing, TicketFileError::Neither { .. }), "{missing}");

        let link = folder.path().join("link");
        symlink(&path, &link).unwrap();
        assert_eq!(read_ticket_file(&link).unwrap(), Some(ticket));
        assert!(matches!(read(&link, OFlags::NOFOLLOW), Err(TicketFileError::Unsafe { .. })));
        fs::set_permissions(&path, Permissions::from_mode(0o604)).unwrap();
        let behind = read_ticket_file(&link).unwrap_err().to_string();
        assert!(
            behind.starts_with(&path.canonicalize().unwrap().display().to_string()),
            "{behind}"
        );
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        fs::write(&path, "aspenrubbish").unwrap();
        assert!(matches!(read_ticket_file(&path), Err(TicketFileError::Malformed { .. })));
    }
}
