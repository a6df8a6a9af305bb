//! The log of a mount: stderr in the foreground, and otherwise a file of limited size.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use net_types::Failure;

use crate::args::Settings;
use crate::limits::MAX_LOG_BYTES;
use crate::{background, mount_point};

/// Time between two checks of the size.
const INTERVAL: Duration = Duration::from_secs(10);
/// Bytes of the mount point that the default name has.
const NAME_BYTES: usize = 200;

pub(crate) struct Log(Option<(PathBuf, File)>);

impl Log {
    /// Opens the file, while errors still reach the caller.
    pub(crate) fn open(settings: &Settings, folder: &Path) -> Result<Self, Failure> {
        let failed = |error: io::Error| {
            Failure::usage(format!("cannot open the log: {error}. Choose a file with --log-file"))
        };
        let path = match &settings.log_file {
            Some(path) => path.clone(),
            None if background::is_child() => default_path(folder).map_err(failed)?,
            None => return Ok(Self(None)),
        };
        let file = File::options().create(true).append(true).mode(0o600).open(&path);
        Ok(Self(Some((mount_point::outside(&path, folder)?, file.map_err(failed)?))))
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        self.0.as_ref().map(|(path, _)| path.as_path())
    }

    /// Starts to log. The file replaces stderr.
    pub(crate) fn start(self) -> Result<(), Failure> {
        if let Some((path, file)) = self.0 {
            rustix::stdio::dup2_stderr(&file).map_err(Failure::output)?;
            std::thread::spawn(move || rotate(&path, &file));
        }
        // fuser warns of each operation that a file system does not offer.
        net_console::start_logs("ASPEN_LOG", "warn,aspen_fuse=info,fuser=error");
        Ok(())
    }
}

fn default_path(mount_point: &Path) -> io::Result<PathBuf> {
    let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let state = named
        .or_else(|| rustix::process::geteuid().is_root().then(|| "/var/log".into()))
        .or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    let folder = state.ok_or_else(|| io::Error::other("you have no home"))?.join("aspen-mount");
    fs::create_dir_all(&folder)?;
    let name = mount_point.to_string_lossy().trim_matches('/').replace('/', "-");
    Ok(folder.join(format!("{}.log", &name[..name.floor_char_boundary(NAME_BYTES)])))
}

fn rotate(path: &Path, file: &File) {
    let mut older = path.as_os_str().to_owned();
    older.push(".1");
    loop {
        std::thread::sleep(INTERVAL);
        // The file is emptied even if the disk has no space for the copy.
        if file.metadata().is_ok_and(|it| it.len() > MAX_LOG_BYTES)
            && let Err(error) = fs::copy(path, &older).and(file.set_len(0))
        {
            tracing::warn!(%error, "cannot rotate the log");
        }
    }
}
