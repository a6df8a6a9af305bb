//! Resolves paths safely inside folders with untrusted contents.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::{Component, Path, PathBuf};

use rand_core::{OsRng, RngCore};

use crate::limits::MAX_PATH_STEPS;
use crate::user::Ids;

/// The usual search path for programs.
pub(crate) const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Follows the links of a path below a folder, and returns a relative path without links. The path need not
/// exist. `None` if it leads out of the folder, or takes too many steps.
///
/// `canonicalize` cannot do this: the folder of a sandbox has no path outside of it.
pub(crate) fn resolve(folder: &Path, path: &Path) -> Option<PathBuf> {
    let mut done = PathBuf::new();
    let mut rest = Vec::new();
    let mut steps = 0;
    let mut add = |rest: &mut Vec<OsString>, path: &Path| {
        steps += path.iter().count();
        let is_allowed = steps <= MAX_PATH_STEPS && path.is_relative();
        is_allowed.then(|| rest.extend(path.iter().rev().map(OsStr::to_owned)))
    };
    add(&mut rest, path)?;
    while let Some(name) = rest.pop() {
        if name == ".." {
            done.pop().then_some(())?;
        } else if name != "." {
            match fs::read_link(folder.join(&done).join(&name)) {
                Ok(target) => add(&mut rest, &target)?,
                Err(error) if is_no_link(&error) => done.push(name),
                Err(_) => return None,
            }
        }
    }
    Some(done)
}

/// Whether the target of a link stays below a folder, wherever other links lead. `link` is its path there.
pub(crate) fn stays_inside(link: &Path, target: &Path) -> bool {
    let mut parts = target.components().filter(|part| *part != Component::CurDir);
    let ups = parts.clone().take_while(|part| *part == Component::ParentDir).count();
    ups < link.iter().count()
        && parts.by_ref().skip(ups).all(|part| matches!(part, Component::Normal(_)))
}

fn is_no_link(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
    matches!(error.kind(), InvalidInput | NotADirectory | NotFound)
}

/// A path of an open file, for this process and for its keepers.
pub(crate) fn path_of(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// A name that no other file has.
pub(crate) fn random_name(prefix: &str) -> String {
    format!("{prefix}-{:016x}", OsRng.next_u64())
}

/// Creates a folder that only this user can enter.
pub(crate) fn create_private(folder: &Path, user: Ids) -> io::Result<()> {
    let created = DirBuilder::new().mode(0o700).create(folder);
    created
        .and_then(|()| user.map_or(Ok(()), |(user, group)| chown(folder, Some(user), Some(group))))
        .map_err(|error| io::Error::other(format!("cannot create {}: {error}", folder.display())))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_chain_of_links_leads_out() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("a")).unwrap();
        for (link, target) in [("a/up", ".."), ("out", "a/up/.."), ("abs", "/etc"), ("o", "o")] {
            symlink(target, folder.path().join(link)).unwrap();
        }
        let resolved = |path| resolve(folder.path(), Path::new(path));
        assert_eq!(resolved("./a/up/a/new/file"), Some("a/new/file".into()));
        for path in ["out", "abs/passwd", "o", "..", "/a", "new/../abs"] {
            assert_eq!(resolved(path), None, "{path}");
        }
        let stays = |target| stays_inside(Path::new("out/link"), Path::new(target));
        assert_eq!(
            ["../a", "./a", "../../a", "../a/../b", "/a"].map(stays),
            [true, true, false, false, false]
        );
    }
}
