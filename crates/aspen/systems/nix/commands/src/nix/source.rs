//! Chooses the files that `aspen nix build` sends, and names the build's targets as the job sees them.
//!
//! Invariant: of a git repository, only tracked files and the last commit leave the machine, unless a target
//! starts with `path:`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use tempfile::TempDir;

/// A folder to send.
#[derive(PartialEq, Eq)]
pub(super) struct Source {
    pub(super) root: PathBuf,
    is_git: bool,
}

fn resolve(path: &Path) -> io::Result<PathBuf> {
    path.canonicalize().map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

impl Source {
    /// The repository around a folder, or else the folder.
    fn around(folder: &Path) -> Self {
        let repository = folder.ancestors().find(|it| it.join(".git").exists());
        Self { root: repository.unwrap_or(folder).to_owned(), is_git: repository.is_some() }
    }

    /// The name of a path in the job's folder.
    fn name(&self, path: &Path) -> io::Result<String> {
        let outside = || {
            let path = path.display();
            let root = self.root.display();
            io::Error::other(format!("{path} is outside {root}. Pass its folder as --source"))
        };
        let name = path.strip_prefix(&self.root).ok().and_then(Path::to_str).ok_or_else(outside)?;
        Ok(if name.is_empty() { ".".to_owned() } else { format!("./{name}") })
    }

    fn check_tracked(&self, file: &Path) -> io::Result<()> {
        if self.is_git && git(&self.root, &["ls-files", "--", &self.name(file)?])?.is_empty() {
            let text = format!("git does not track {}. Add it with `git add`", file.display());
            return Err(io::Error::other(text));
        }
        Ok(())
    }

    /// The source of `--file`, which gets its name in the job.
    pub(super) fn of_file(base: &Path, file: &mut String) -> io::Result<Self> {
        let source = Self::around(&resolve(base)?);
        let path = resolve(&base.join(&*file))?;
        source.check_tracked(&path)?;
        *file = source.name(&path)?;
        Ok(source)
    }

    /// The source of the local flakes among the targets, which get their names in the job.
    pub(super) fn of_flakes(base: &Path, targets: &mut [String]) -> io::Result<Option<Self>> {
        let mut sources = Vec::new();
        for target in targets {
            sources.extend(Self::of_flake(base, target)?);
        }
        sources.dedup();
        if sources.len() > 1 {
            return Err(io::Error::other("the targets have different sources. Build each alone"));
        }
        Ok(sources.pop())
    }

    fn of_flake(base: &Path, target: &mut String) -> io::Result<Option<Self>> {
        let (location, output) = target.split_at(target.find(['#', '^']).unwrap_or(target.len()));
        let plain = location.strip_prefix("path:");
        let is_file_url =
            location.split_once(':').is_some_and(|(scheme, _)| scheme.ends_with("file"));
        let is_local = plain.is_some() || location.is_empty() || location.starts_with(['.', '/']);
        if is_file_url || (is_local && location.contains('?')) {
            let text =
                format!("{location} is not supported. Name the flake's folder, as in ./sub#app");
            return Err(io::Error::other(text));
        }
        if !is_local || location.starts_with(aspen_nix::STORE_DIR) {
            return Ok(None);
        }
        let folder = resolve(&base.join(plain.unwrap_or(location)))?;
        let flake = folder.join("flake.nix");
        if !flake.exists() {
            let text = format!("{} has no flake.nix. Pass --source or --file", folder.display());
            return Err(io::Error::other(text));
        }
        let source = match plain {
            Some(_) => Self { root: folder.clone(), is_git: false },
            None => Self::around(&folder),
        };
        source.check_tracked(&flake)?;
        let scheme = if source.is_git { "" } else { "path:" };
        *target = format!("{scheme}{}{output}", source.name(&folder)?);
        Ok(Some(source))
    }

    /// A new repository with the tracked files and the last commit. `None` if the folder is sent as it is.
    pub(super) fn tracked_copy(&self) -> io::Result<Option<TempDir>> {
        if !self.is_git {
            return Ok(None);
        }
        let folder = tempfile::tempdir()?;
        let copy = folder.path();
        git(copy, &["init", "--template=", "--initial-branch=build"])?;
        // A new repository has no commit.
        if git(&self.root, &["rev-parse", "--verify", "HEAD"]).is_ok() {
            let root = self.root.to_string_lossy();
            let fetch =
                ["fetch", "--depth=1", "--no-tags", "--no-auto-gc", "--no-write-fetch-head"];
            git(
                copy,
                &[&fetch[..], &["--update-head-ok", &root, "HEAD:refs/heads/build"]].concat(),
            )?;
            git(copy, &["read-tree", "HEAD"])?;
        }
        let names = git(&self.root, &["ls-files", "-z", "--deduplicate"])?;
        for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let name = OsStr::from_bytes(name);
            copy_entry(&self.root.join(name), &copy.join(name))?;
        }
        git(copy, &["add", "--all", "--force"])?;
        Ok(Some(folder))
    }
}

/// Follows no link. A submodule becomes an empty folder.
fn copy_entry(from: &Path, to: &Path) -> io::Result<()> {
    let found = match from.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?,
    };
    if from.parent().map(resolve).transpose()?.as_deref() != from.parent() {
        return Ok(());
    }
    to.parent().map(fs::create_dir_all).transpose()?;
    if found.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(from)?, to)
    } else if found.is_file() {
        fs::copy(from, to).map(drop)
    } else {
        fs::create_dir_all(to)
    }
}

fn git(folder: &Path, args: &[&str]) -> io::Result<Vec<u8>> {
    let mut git = Command::new("git");
    // In a hook, these name the user's repository, which must not change.
    for name in ["DIR", "WORK_TREE", "INDEX_FILE", "COMMON_DIR", "OBJECT_DIRECTORY"] {
        git.env_remove(format!("GIT_{name}"));
    }
    git.current_dir(folder).args(["-c", "core.logAllRefUpdates=false"]).args(args);
    let out = git.output().map_err(|error| io::Error::other(format!("cannot run git: {error}")))?;
    if !out.status.success() {
        let why = String::from_utf8_lossy(&out.stderr);
        return Err(io::Error::other(format!("git has failed: {}", why.trim())));
    }
    Ok(out.stdout)
}
