//! Where a node keeps its data and its settings: with the service of the Debian package, or in a folder of the
//! user.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_cluster::disk::FolderLock;
use clap::ArgMatches;

use crate::node::run_error::RunError;
use crate::node::settings::{FOLDER_SETTINGS, Settings, SettingsError, default_folder};

/// As in `packaging/files/aspen.service`.
const SERVICE_SETTINGS: &str = "/etc/aspen/node.toml";
const SERVICE_STATE: &str = "/var/lib/aspen";
/// It exists while systemd runs; see sd_booted(3).
const SYSTEMD: &str = "/run/systemd/system";

/// The files of a node.
pub(super) struct Layout {
    pub(super) data: PathBuf,
    /// The settings file.
    pub(super) file: PathBuf,
    pub(super) is_service: bool,
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> RunError {
    move |error| RunError::Unfinished(format!("cannot write {}: {error}", path.display()))
}

fn systemctl(verb: &str) -> Result<(), RunError> {
    match Command::new("systemctl").args([verb, "aspen"]).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(RunError::Unfinished(format!(
            "cannot {verb} the service. See why with: sudo journalctl -u aspen -n 20"
        ))),
        Err(error) => Err(RunError::Unfinished(format!("cannot run systemctl: {error}"))),
    }
}

impl Layout {
    pub(super) fn of(flags: &ArgMatches) -> Result<Self, RunError> {
        let named = flags.get_one::<PathBuf>("data_dir").cloned();
        if named.is_none() && Path::new(SERVICE_SETTINGS).exists() && Path::new(SYSTEMD).is_dir() {
            if !rustix::process::geteuid().is_root() {
                let text = "this machine has the service aspen. Run the command with sudo to set it up, or name a \
                            folder of your own with --data-dir";
                return Err(RunError::Setup(text.to_owned()));
            }
            let data = Path::new(SERVICE_STATE).join("data");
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
        Ok(Settings::read(line.map(OsString::from).into())?)
    }

    /// Fails if a node runs in the folder. It would find changed settings only at a later start, unlike the
    /// service, which is restarted.
    pub(super) fn ensure_stopped(&self) -> Result<(), RunError> {
        if self.is_service || !self.data.is_dir() {
            return Ok(());
        }
        FolderLock::acquire(&self.data).map(drop).map_err(|error| {
            let folder = self.data.display();
            RunError::Setup(format!(
                "data folder {folder}: {error}. Nothing was changed, and no invitation was used"
            ))
        })
    }

    pub(super) fn create(&self, folder: &Path) -> Result<(), RunError> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(at(folder))
    }

    /// The text of the settings file.
    pub(super) fn read(&self) -> Result<String, RunError> {
        let unreadable = |source| SettingsError::File { path: self.file.clone(), source };
        Ok(fs::read_to_string(&self.file).map_err(unreadable)?)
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

    /// Stops the service, moves its cluster of one node away, and puts a new data folder in its place.
    pub(super) fn replace_data(&self, new: &Path, settings: &str) -> Result<(), RunError> {
        systemctl("stop")?;
        self.save(settings)?;
        let old =
            Path::new(SERVICE_STATE).join(format!("before-join-{}", net_clock::now().seconds()));
        self.create(&old)?;
        for path in [self.seal_key(), self.data.clone()].iter().filter(|path| path.exists()) {
            fs::rename(path, old.join(path.file_name().unwrap_or_default())).map_err(at(path))?;
        }
        tracing::warn!(
            "this machine had a cluster of its own. Its data is now in {}",
            old.display()
        );
        fs::rename(new, &self.data).map_err(at(&self.data))
    }

    /// Gives the service the files that root has created, and starts it. Returns once the node is a member.
    pub(super) fn restart_service(&self) -> Result<(), RunError> {
        let give = || -> io::Result<()> {
            let owner = Path::new(SERVICE_STATE).metadata()?;
            let files = fs::read_dir(&self.data)?.map(|entry| Ok(entry?.path()));
            files.chain([Ok(self.data.clone())]).try_for_each(|path: io::Result<PathBuf>| {
                // The running node may just have removed a file.
                match lchown(path?, Some(owner.uid()), Some(owner.gid())) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                    _ => Ok(()),
                }
            })
        };
        give().map_err(at(&self.data))?;
        systemctl("restart")
    }
}
