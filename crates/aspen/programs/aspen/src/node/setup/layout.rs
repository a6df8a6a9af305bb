//! Where a node keeps its data and its settings: with the service of the Debian package, or in a folder of the
//! user.

use std::ffi::OsString;
use std::fs::{DirBuilder, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_cluster::disk::FolderLock;
use aspen_part::encryption;

use crate::node::run_error::RunError;
use crate::node::settings::{FOLDER_SETTINGS, Settings, default_folder};

/// As in `packaging/files/aspen.service`.
const SERVICE_SETTINGS: &str = "/etc/aspen/node.toml";
const SERVICE_STATE: &str = "/var/lib/aspen";
/// It exists while systemd runs; see sd_booted(3).
const SYSTEMD: &str = "/run/systemd/system";

/// The files of a node.
pub(crate) struct Layout {
    pub(crate) data: PathBuf,
    /// The settings file.
    pub(super) file: PathBuf,
    pub(crate) is_service: bool,
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> RunError {
    move |error| RunError::Unfinished(format!("cannot write {}: {error}", path.display()))
}

/// Runs a program. Returns its output, or why it has failed.
fn run(program: &str, words: &[&str]) -> Result<String, RunError> {
    let why = match Command::new(program).args(words).output() {
        Ok(ran) if ran.status.success() => return Ok(String::from_utf8_lossy(&ran.stdout).into()),
        Ok(ran) => String::from_utf8_lossy(&ran.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(RunError::Unfinished(format!("{program} {} has failed: {why}", words.join(" "))))
}

/// Returns once the node is a member.
fn start_service() -> Result<(), RunError> {
    run("systemctl", &["start", "aspen"]).map(drop).map_err(|_| {
        let log =
            run("journalctl", &["--unit=aspen", "--lines=10", "--output=cat"]).unwrap_or_default();
        let why =
            log.lines().rev().find_map(|line| Some(line.split_once("ERROR aspen::node: ")?.1));
        let why = why.unwrap_or("see why with: sudo journalctl -u aspen");
        RunError::Unfinished(format!("the service does not start: {why}"))
    })
}

/// Whether a data folder is that of the service.
pub(crate) fn is_service_folder(folder: &Path) -> bool {
    folder == Path::new(SERVICE_STATE).join("data")
}

/// Gives the service the files that root has created, and a new disk.
fn give_files() -> Result<(), RunError> {
    if let Ok(Some(status)) = encryption::status(&Path::new(SERVICE_STATE).join("data")) {
        // The key may be on a medium that cannot be changed. The start reports a key that it cannot read.
        let _ = run("chown", &["aspen:aspen", &status.key_file.to_string_lossy()]);
    }
    run("chown", &["-R", "-h", "aspen:aspen", SERVICE_STATE]).map(drop)
}

/// Has the service continue a node that has run in this process. The process holds the lock of the data folder
/// until it ends, so it becomes `systemctl`. Returns only after a failure.
pub(crate) fn hand_to_service() -> Result<(), RunError> {
    give_files()?;
    let error = Command::new("systemctl").args(["enable", "--quiet", "--now", "aspen"]).exec();
    Err(RunError::Unfinished(format!("cannot run systemctl: {error}")))
}

impl Layout {
    /// The node in a named folder, or else that of the service, or else that of the user.
    pub(crate) fn find(named: Option<PathBuf>) -> Result<Self, RunError> {
        let data = Path::new(SERVICE_STATE).join("data");
        let is_meant =
            |named: &PathBuf| *named == data || named.canonicalize().is_ok_and(|it| it == data);
        if named.as_ref().is_none_or(is_meant)
            && Path::new(SERVICE_SETTINGS).exists()
            && Path::new(SYSTEMD).is_dir()
        {
            if !rustix::process::geteuid().is_root() {
                let text = "this machine has the service aspen. Run the command with sudo, or name a \
                            folder of your own with --data-dir";
                return Err(RunError::Setup(text.to_owned()));
            }
            return Ok(Self { data, file: SERVICE_SETTINGS.into(), is_service: true });
        }
        let homeless =
            || RunError::Setup("cannot find your home folder. Pass --data-dir".to_owned());
        let data = named.or_else(default_folder).ok_or_else(homeless)?;
        let data: PathBuf = std::path::absolute(&data).map_err(at(&data))?.components().collect();
        Ok(Self { file: data.join(FOLDER_SETTINGS), data, is_service: false })
    }

    /// The seal key: beside the data folder, so that no copy of the folder has it.
    pub(super) fn seal_key(&self) -> PathBuf {
        let mut name = OsString::from(&self.data);
        name.push(".seal-key");
        if self.is_service { Path::new(SERVICE_STATE).join("seal.key") } else { name.into() }
    }

    /// The settings that the node would have with a file.
    pub(super) fn settings(&self, file: &Path) -> Result<Settings, RunError> {
        let line = ["aspen".as_ref(), "--config".as_ref(), file, "--data-dir".as_ref(), &self.data];
        let mut line = Vec::from(line.map(OsString::from));
        if self.is_service {
            line.extend(["--seal-key-file".into(), self.seal_key().into()]);
        }
        Ok(Settings::read(line)?)
    }

    /// Stops the service. Fails if another node runs in the folder.
    pub(super) fn ensure_stopped(&self) -> Result<(), RunError> {
        if self.is_service {
            run("systemctl", &["stop", "aspen"])?;
        }
        if !self.data.is_dir() {
            return Ok(());
        }
        FolderLock::acquire(&self.data).map(drop).map_err(|error| {
            let folder = self.data.display();
            RunError::Setup(format!(
                "data folder {folder}: {error}. Nothing was changed, and no invitation was used"
            ))
        })
    }

    pub(super) fn create(&self) -> Result<(), RunError> {
        let folder = &self.data;
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(at(folder))
    }

    /// Replaces the settings file, whole or not at all.
    pub(super) fn save(&self, text: &str) -> Result<(), RunError> {
        let write = || -> io::Result<()> {
            let mut new =
                tempfile::NamedTempFile::new_in(self.file.parent().unwrap_or(&self.data))?;
            new.write_all(text.as_bytes())?;
            // The file may have a secret, and the service's user must read it.
            match self.file.metadata() {
                Ok(old) => {
                    lchown(new.path(), Some(old.uid()), Some(old.gid()))?;
                    new.as_file().set_permissions(old.permissions())?;
                }
                Err(_) => new.as_file().set_permissions(Permissions::from_mode(0o600))?,
            }
            new.as_file().sync_all()?;
            new.persist(&self.file).map(drop).map_err(|error| error.error)
        };
        write().map_err(at(&self.file))
    }

    /// Does work that needs a stopped node. The service is stopped before, gets its files back, and is started
    /// afterwards; after a failure, only if it has run before. `work` must release the lock of the folder.
    pub(crate) async fn while_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, RunError>>,
    ) -> Result<T, RunError> {
        if !self.is_service {
            return work.await;
        }
        let has_run = run("systemctl", &["is-active", "aspen"]).is_ok();
        run("systemctl", &["stop", "aspen"])?;
        let done = work.await;
        let resume = || {
            give_files()?;
            if done.is_ok() {
                run("systemctl", &["enable", "aspen"])?;
            }
            if done.is_ok() || has_run { start_service() } else { Ok(()) }
        };
        let resumed = resume();
        done.and_then(|value| resumed.map(|()| value))
    }

    /// Refuses to set up a new node where the service has had one. Its disk may be missing, and its seal key
    /// must not serve another cluster.
    pub(super) fn ensure_unused(&self) -> Result<(), RunError> {
        if !self.is_service || !self.seal_key().exists() {
            return Ok(());
        }
        Err(RunError::Setup(format!(
            "this machine has had a node, but {} has none: is its disk mounted? If that node is gone for good, \
             delete {}, and repeat the command",
            self.data.display(),
            self.seal_key().display()
        )))
    }
}
