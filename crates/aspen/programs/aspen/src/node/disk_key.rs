//! The disk key: encrypts a new data folder, unlocks an old one, and the command `aspen cluster disk-key`.
//!
//! Invariant: a folder is encrypted before its store exists, or never. Plain data would stay in the free blocks
//! of the disk, so no start converts a folder.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_client::config_folder;
use aspen_command::{Entry, Failure, Outcome, Session};
use aspen_mesh_secret_server::MESH_KEY_FILE;
use aspen_part::encryption::{self, Status};
use clap::{Args, Subcommand};
use net_health::Fault;
use net_host::health::RESTART;
use net_types::lock;
use serde_json::json;

use crate::node::cache_folder;
use crate::node::identity::KEY_FILE;
use crate::node::run_error::RunError;
use crate::node::settings::Settings;
use crate::node::setup::{Layout, is_service_folder};

/// Where the service of the Debian package has its key, unless the user names another file.
const SERVICE_KEY: &str = "/etc/aspen/disk.key";
/// The types of file systems that end with their container or with a restart: overlayfs and tmpfs (statfs(2)).
const PASSING_FILE_SYSTEMS: [u32; 2] = [0x794c_7630, 0x0102_1994];

/// Time between two checks of the key file.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

const SAME_DISK: &str = "the disk key is on the disk of the data folder, so a thief of that disk gets both. \
                         Move it with: aspen cluster disk-key rotate --to FILE";

/// What a node's settings ask for.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskKeySettings {
    pub(crate) encrypts: bool,
    pub(crate) key_file: Option<PathBuf>,
}

fn failed(error: io::Error) -> RunError {
    RunError::Unfinished(error.to_string())
}

/// Gives this process the keys of a folder, if the folder is encrypted. Returns whether it is.
pub(crate) fn unlock(folder: &Path, key_file: Option<&Path>) -> Result<bool, RunError> {
    if encryption::status(folder).map_err(failed)?.is_none() {
        return Ok(false);
    }
    encryption::unlock(folder, key_file).map(|()| true).map_err(failed)
}

/// Encrypts a new data folder if the settings ask for it. The caller has the folder to itself.
pub(crate) fn prepare(settings: &Settings) -> Result<(), RunError> {
    let folder = &settings.data_dir;
    let DiskKeySettings { encrypts, key_file } = &settings.disk_key;
    let key_file = key_file.clone().or_else(encryption::credential);
    let is_own_wish =
        key_file.is_some() || *encrypts && settings.shared.own.contains_key("encrypt");
    if encryption::status(folder).map_err(failed)?.is_none() {
        if !encrypts && !is_own_wish {
            return Ok(());
        }
        if let Err(error) = ensure_new(folder) {
            // Health reports a plain member of a cluster that wants encryption.
            return if is_own_wish { Err(error) } else { Ok(()) };
        }
        let key_file = key_file.map_or_else(|| default_key_file(folder), Ok)?;
        encryption::enable(folder, &key_file).map_err(failed)?;
        tracing::warn!(
            "the data folder is encrypted, and its key is {}. Without that file, this node's data is lost",
            key_file.display()
        );
        warn_of_same_disk(folder);
    }
    // A node learns from its cluster or its backup that it must encrypt, and has its identity by then.
    [KEY_FILE, MESH_KEY_FILE]
        .iter()
        .try_for_each(|name| encrypt_file(&folder.join(name)))
        .map_err(failed)
}

/// Fails if a plain folder has data, and so cannot be encrypted.
pub(crate) fn ensure_new(folder: &Path) -> Result<(), RunError> {
    if !folder.exists() || !encryption::has_stored_data(folder).map_err(failed)? {
        return Ok(());
    }
    Err(RunError::Setup(format!(
        "{} has data that is not encrypted, and only a new folder can be. Remove this node from its cluster, \
         and join again with --encrypt on an empty folder. For a single node, make a backup, and run \"aspen \
         init --restore BACKUP --encrypt\" on an empty folder",
        folder.display()
    )))
}

fn warn_of_same_disk(folder: &Path) {
    if encryption::status(folder).is_ok_and(|it| it.is_some_and(|it| it.is_key_on_same_disk)) {
        tracing::warn!("{SAME_DISK}");
    }
}

/// A file among the settings of the machine or the user, which are often on another disk than the data.
fn default_key_file(folder: &Path) -> Result<PathBuf, RunError> {
    if is_service_folder(folder) {
        return Ok(SERVICE_KEY.into());
    }
    let refused = |why: &str| {
        RunError::Setup(format!(
            "cannot choose a place for the disk key: {why}. Name a file on another disk with --disk-key-file"
        ))
    };
    let config = config_folder().ok_or_else(|| refused("you have no home folder"))?;
    let existing = config.ancestors().find(|path| path.exists()).unwrap_or(&config);
    let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
    let is_passing = rustix::fs::statfs(existing)
        .is_ok_and(|found| PASSING_FILE_SYSTEMS.contains(&(found.f_type as u32)));
    if is_passing && device(existing) != device(folder) {
        return Err(refused("your home folder does not last as long as the data folder"));
    }
    // Machines may share a home folder, and a new node must not take the key of an earlier one.
    Ok(config.join("disk-keys").join(encryption::new_key_name().map_err(failed)?))
}

/// Checks the key file while the node runs. The node needs it only at its next start, when it is too late.
pub(crate) fn watch(
    folder: &Path,
    pool: &tokio::runtime::Handle,
) -> impl Fn() -> Option<Fault> + Send + Sync + use<> {
    let problem = Arc::new(Mutex::new(None));
    let noted = Arc::downgrade(&problem);
    let folder = folder.to_owned();
    // A key from a pipe cannot be read again, and a plain folder has none.
    if encryption::check(&folder).is_ok() {
        pool.spawn(async move {
            while let Some(noted) = noted.upgrade() {
                let folder = folder.clone();
                // The key may be on a slow or a dead disk.
                let checked = net_task::spawn_blocking(move || encryption::check(&folder)).await;
                *lock(&noted) = checked.ok().and_then(Result::err).map(|error| error.to_string());
                drop(noted);
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        });
    }
    move || {
        let text = format!(
            "it cannot start again without its disk key: {}. Bring the file back, or replace the node. For a \
             single node, make a backup now",
            lock(&problem).as_ref()?
        );
        Some(Fault::new(net_health::Status::Degraded, RESTART, text))
    }
}

/// Encrypts a small file if it is plain, and overwrites its old bytes.
fn encrypt_file(path: &Path) -> io::Result<()> {
    let stored = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        stored => stored?,
    };
    if encryption::is_encrypted(&stored) {
        return Ok(());
    }
    let old = OpenOptions::new().write(true).open(path);
    encryption::write(path, &stored)?;
    // A person may have put back a file that its owner cannot write.
    old.map_or(Ok(()), |mut old| {
        old.write_all(&vec![0; stored.len()]).and_then(|()| old.sync_all())
    })
}

#[derive(Debug, Args)]
struct Folder {
    /// Data folder of the node [default: that of the service, or ~/.local/share/aspen/node]
    #[arg(long, env = "ASPEN_DATA_DIR", value_name = "FOLDER")]
    data_dir: Option<PathBuf>,
}

impl Folder {
    fn find(self) -> Result<PathBuf, Failure> {
        let layout =
            Layout::find(self.data_dir).map_err(|error| Failure::usage(error.to_string()))?;
        if !layout.data.is_dir() {
            let text =
                format!("{} is no data folder. Name one with --data-dir", layout.data.display());
            return Err(Failure::not_found(text));
        }
        Ok(layout.data)
    }
}

#[derive(Debug, Subcommand)]
enum DiskKeyCommand {
    /// Show whether this machine's node is encrypted, where its key is, and which files stay plain
    #[command(after_help = "\
Examples:
  sudo aspen cluster disk-key status
  aspen cluster disk-key status --data-dir ./node-1 --json")]
    Status(Folder),
    /// Replace the disk key. The old key no longer opens the data folder. The node keeps running
    #[command(after_help = "\
The command rewrites no data. Files that the node creates after its next start get a new data key too.

Examples:
  sudo aspen cluster disk-key rotate
  sudo aspen cluster disk-key rotate --to /media/keys/aspen-disk.key")]
    Rotate {
        #[command(flatten)]
        folder: Folder,
        /// The file with the current key [default: the file that the node has used last]
        #[arg(long, env = "ASPEN_DISK_KEY_FILE", value_name = "FILE")]
        disk_key_file: Option<PathBuf>,
        /// Use the key in this file from now on. It is created if it is missing [default: a new file beside
        /// the old one]
        #[arg(long, value_name = "FILE")]
        to: Option<PathBuf>,
    },
    /// Print a small file of an encrypted data folder
    #[command(after_help = "\
Examples:
  export VAULT_TOKEN=$(aspen cluster disk-key cat node-1/secrets-root-token)")]
    Cat {
        /// The file
        file: PathBuf,
    },
}

pub(crate) fn entry() -> Entry {
    let about = "Inspect and rotate the key that encrypts this machine's data folder";
    Entry::subcommands("cluster disk-key", about, run)
}

#[allow(clippy::unused_async, reason = "each command is an async function")]
async fn run(_: &Session, command: DiskKeyCommand) -> Result<Outcome, Failure> {
    let failed = |error: io::Error| Failure::other(error.to_string());
    match command {
        DiskKeyCommand::Status(folder) => {
            let folder = folder.find()?;
            Ok(describe(&folder, encryption::status(&folder).map_err(failed)?))
        }
        DiskKeyCommand::Rotate { folder, disk_key_file, to } => {
            let folder = folder.find()?;
            let old = encryption::rotate(&folder, disk_key_file.as_deref(), to.as_deref());
            let note = format!(
                "The key is replaced. Delete {} unless another node uses it, and change flags or credentials \
                 that still name it",
                old.map_err(failed)?.display()
            );
            Ok(describe(&folder, encryption::status(&folder).map_err(failed)?).and_note(&note))
        }
        DiskKeyCommand::Cat { file } => {
            let unread = |error| Failure::other(format!("cannot read {}: {error}", file.display()));
            let contents = encryption::read(&file).map_err(unread)?;
            aspen_command::streamed(io::stdout().write_all(&contents).map(|()| None))
        }
    }
}

fn describe(folder: &Path, status: Option<Status>) -> Outcome {
    let Some(Status { key_file, rotations, is_key_on_same_disk }) = status else {
        let json = json!({ "data_dir": folder.to_string_lossy(), "is_encrypted": false });
        return Outcome::new(json, format!("{} is not encrypted", folder.display()));
    };
    let caches = cache_folder::used_by(folder);
    let is_inside = caches.iter().any(|cache| cache.starts_with(folder));
    let caches: Vec<_> = caches.iter().map(|cache| cache.to_string_lossy()).collect();
    let mut text = format!(
        "{} is encrypted\nkey file:   {}\nrotations:  {rotations}",
        folder.display(),
        key_file.display()
    );
    if !caches.is_empty() {
        text += &format!("\nnot encrypted, since git and pijul read them: {}", caches.join(", "));
    }
    let json = json!({
        "data_dir": folder.to_string_lossy(),
        "is_encrypted": true,
        "key_file": key_file.to_string_lossy(),
        "rotations": rotations,
        "is_key_on_same_disk": is_key_on_same_disk,
        "plain_caches": caches,
    });
    let notes = [
        (is_key_on_same_disk, SAME_DISK),
        (is_inside, "to keep repositories off this disk, set cache-dir in the node's settings"),
    ];
    let notes = notes.into_iter().filter(|(applies, _)| *applies);
    let outcome = notes.fold(Outcome::new(json, text), |outcome, (_, note)| outcome.and_note(note));
    match encryption::check(folder) {
        Ok(()) => outcome,
        Err(error) => {
            outcome.and_note(&format!("the node needs its key to start: {error}")).negative()
        }
    }
}
