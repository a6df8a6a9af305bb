//! Checks the mount point, and removes the dead mount that a killed process has left there.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use net_types::{Exit, Failure};
use rustix::io::Errno;

/// The real path of a folder that is ready for a mount.
pub(crate) fn prepare(given: &Path) -> Result<PathBuf, Failure> {
    let unusable = |error: std::io::Error| {
        Failure::usage(format!("cannot mount at {}: {error}. Name a folder", given.display()))
    };
    // With a slash at its end, resolving the path would ask the dead mount.
    let folder = given.components().collect::<PathBuf>().canonicalize().map_err(unusable)?;
    let table = fs::read("/proc/self/mounts").unwrap_or_default();
    if let Some(source) = mounted_at(&String::from_utf8_lossy(&table), &folder) {
        // Unlike `stat`, the kernel never answers this from its cache.
        if !matches!(rustix::fs::statfs(&folder), Err(Errno::NOTCONN | Errno::CONNABORTED)) {
            let at = folder.display();
            let message = format!("{source} is mounted at {at}. Unmount it: fusermount3 -u {at}");
            return Err(Failure::new(Exit::Exists, message));
        }
        remove_dead(&folder)?;
    }
    fs::read_dir(&folder).map_err(unusable)?;
    Ok(folder)
}

/// The absolute path of a file that the program uses while it is mounted. Within the mount, the program would
/// wait for itself.
pub(crate) fn outside(file: &Path, folder: &Path) -> Result<PathBuf, Failure> {
    let shown = file.display();
    // Links stay in the path: Kubernetes renews a secret by changing a link.
    let path = std::path::absolute(file).map_err(|it| Failure::usage(format!("{shown}: {it}")))?;
    if path.canonicalize().is_ok_and(|real| real.starts_with(folder)) {
        return Err(Failure::usage(format!("the mount would hide {shown}. Use another folder")));
    }
    Ok(path)
}

/// The source of the topmost mount at a folder, if this program has mounted it.
fn mounted_at<'a>(table: &'a str, folder: &Path) -> Option<&'a str> {
    let escape = |letter| match letter {
        ' ' | '\t' | '\n' | '\\' => format!("\\{:03o}", u32::from(letter)),
        _ => String::from(letter),
    };
    let escaped: String = folder.to_string_lossy().chars().map(escape).collect();
    let line = table.lines().rfind(|line| line.split(' ').nth(1) == Some(&escaped))?;
    let mut fields = line.split(' ');
    fields.next().filter(|_| fields.nth(1) == Some("fuse.aspen"))
}

fn remove_dead(folder: &Path) -> Result<(), Failure> {
    let (program, flags) = if rustix::process::geteuid().is_root() {
        ("umount", "-cl")
    } else {
        ("fusermount3", "-uz")
    };
    let why = match Command::new(program).arg(flags).arg(folder).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("{program}: {error}"),
    };
    let at = folder.display();
    Err(Failure::other(format!("cannot remove a dead mount: {why}. Run: sudo umount -l {at}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_topmost_mount_counts() {
        let table =
            "keys:a/ /a\\040b fuse.aspen rw\nvolume:v /c fuse.aspen rw\nh: /c fuse.sshfs rw";
        let found = ["/a b", "/a", "/c"].map(|folder| mounted_at(table, Path::new(folder)));
        assert_eq!(found, [Some("keys:a/"), None, None]);
    }
}
