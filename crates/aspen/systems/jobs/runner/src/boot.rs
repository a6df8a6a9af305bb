//! Prepares the folder from which all virtual machines of a job worker boot.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, StatVfsMountFlags, mknodat, statvfs};
use tokio::process::Command;

use crate::janitor::Janitor;
use crate::paths::{SYSTEM_PATH, create_private, random_name};
use crate::user::Ids;

const KVM: &str = "/dev/kvm";
const PREFIX: &str = "aspen-boot";

/// A kernel, its first root, and a copy of this program. They are removed when this is dropped.
pub(crate) struct Boot {
    pub(crate) folder: PathBuf,
    /// Other workers and `systemd-tmpfiles` leave a locked folder alone.
    _lock: File,
    _janitor: Janitor,
}

/// Removes the folders of workers that were killed together with their janitors.
fn remove_stale(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path();
        let own = rustix::process::geteuid().as_raw();
        // A new folder is locked before it gets its kernel.
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == own)
            && path.join("kernel").exists()
            && File::open(&path).is_ok_and(|folder| folder.try_lock().is_ok())
        {
            let _ = fs::remove_dir_all(path);
        }
    }
}

impl Boot {
    /// `drivers` are modules that guests need for a disk or a network.
    pub(crate) async fn prepare(
        parent: &Path,
        kernel: &Path,
        drivers: &[&str],
    ) -> io::Result<Self> {
        remove_stale(parent);
        let folder = parent.join(random_name(PREFIX));
        let janitor = Janitor::start(None, &folder, &[], &[])?;
        create_private(&folder, None)?;
        let lock = File::open(&folder)?;
        let _ = lock.try_lock_shared();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", include_str!("boot.sh"), "boot"]).arg(kernel);
        shell
            .arg(format!("/proc/{}/exe", std::process::id()))
            .arg(include_str!("keeper/vm/init.sh"));
        shell.env_clear().env("PATH", SYSTEM_PATH).env("MORE_DRIVERS", drivers.join(" "));
        let done = shell.current_dir(&folder).output().await?;
        if done.status.success() {
            Ok(Self { folder, _lock: lock, _janitor: janitor })
        } else {
            Err(io::Error::other(String::from_utf8_lossy(&done.stderr).trim()))
        }
    }

    /// The device of KVM for a user. Jobs of a root worker lack the group `kvm`, so they get a device of their
    /// own.
    pub(crate) fn kvm(&self, user: Ids) -> io::Result<PathBuf> {
        let device = File::options().read(true).write(true).open(KVM)?.metadata()?;
        let user = user.filter(|_| device.mode() & 0o006 != 0o006);
        let (Some((user, group)), path) = (user, self.folder.join("kvm")) else {
            return Ok(KVM.into());
        };
        if statvfs(&self.folder)?.f_flag.contains(StatVfsMountFlags::NODEV) {
            return Err(io::Error::other(
                "the folder of jobs is mounted nodev. Pass another --work-dir, or run the worker as a user in \
                 the group kvm",
            ));
        }
        mknodat(CWD, &path, FileType::CharacterDevice, Mode::RUSR | Mode::WUSR, device.rdev())?;
        chown(&path, Some(user), Some(group)).map(|()| path)
    }
}
