//! The keeper's work with tar archives: it unpacks them into a job's folder, and packs what the job leaves.
//!
//! Invariants: both happen with the rights of the job's user; no file is written outside the folder; a link is
//! packed as a link, and never followed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use aspen_ci::Glob;
use net_console::size;
use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde::{Deserialize, Serialize};
use walkdir::WalkDir;

/// An archive that the worker has fetched.
#[derive(Serialize, Deserialize)]
pub(super) struct Input {
    pub(super) file: PathBuf,
    pub(super) is_cache: bool,
}

/// An archive that the worker is to store. Its file stays empty if it is a cache and cannot be packed.
#[derive(Serialize, Deserialize)]
pub(super) struct Output {
    pub(super) file: PathBuf,
    pub(super) paths: Vec<String>,
    pub(super) is_cache: bool,
    pub(super) max_bytes: u64,
}

/// Does work on a thread that has only the rights of a user. A check of paths would not be enough for root:
/// another job of that user can replace a folder with a link at any time.
fn as_user(
    user: Option<(u32, u32)>,
    work: impl FnOnce() -> io::Result<()> + Send,
) -> io::Result<()> {
    let work = move || {
        if let Some((user, group)) = user {
            let (user, group) = (Uid::from_raw(user), Gid::from_raw(group));
            set_thread_groups(&[])?;
            set_thread_res_gid(group, group, group)?;
            set_thread_res_uid(user, user, user)?;
        }
        work()
    };
    let done = std::thread::scope(|scope| scope.spawn(work).join());
    done.map_err(|_| io::Error::other("the thread has panicked"))?
}

/// An error with its causes, which the tar library keeps out of its text.
fn explained(start: &str, error: &io::Error) -> io::Error {
    let causes =
        std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    io::Error::other(causes.fold(start.to_owned(), |text, cause| format!("{text}: {cause}")))
}

impl Input {
    pub(super) fn unpack(&self, folder: &Path, user: Option<(u32, u32)>) -> io::Result<()> {
        let mut archive = tar::Archive::new(BufReader::new(File::open(&self.file)?));
        archive.set_preserve_mtime(self.is_cache);
        as_user(user, move || archive.unpack(folder))
            .map_err(|error| explained("cannot unpack its files", &error))
    }
}

impl Output {
    pub(super) fn pack(&self, folder: &Path, user: Option<(u32, u32)>) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(&self.file)?;
        let out = Bounded { out: BufWriter::new(&file), written: 0, limit: self.max_bytes };
        match as_user(user, || self.write(folder, out)) {
            Err(error) if self.is_cache => {
                // The job's log, which the worker may have stopped reading.
                let _ = writeln!(io::stdout(), "[{}]", explained("the cache is not saved", &error));
                file.set_len(0)
            }
            packed => packed.map_err(|error| explained("cannot keep its artifacts", &error)),
        }
    }

    fn write(&self, folder: &Path, out: impl Write) -> io::Result<()> {
        let parse =
            |path: &String| path.parse().map_err(|why| io::Error::other(format!("{path}: {why}")));
        let patterns: Vec<Glob> = self.paths.iter().map(parse).collect::<io::Result<_>>()?;
        let name = |path: &Path| path.strip_prefix(folder).unwrap_or(path).to_owned();
        let (mut archive, mut unmatched) = (tar::Builder::new(out), patterns.clone());
        archive.follow_symlinks(false);
        archive.sparse(false);
        let walk = WalkDir::new(folder).follow_root_links(false).min_depth(1).sort_by_file_name();
        let is_on_the_way = |path: &Path| {
            patterns.iter().any(|own| own.reaches_into(&name(path).to_string_lossy()))
        };
        for entry in walk.into_iter().filter_entry(|entry| is_on_the_way(entry.path())) {
            let entry = entry?;
            let (name, kind) = (name(entry.path()), entry.file_type());
            let covers = |pattern: &Glob| pattern.covers(&name.to_string_lossy());
            if patterns.iter().any(covers) && (kind.is_file() || kind.is_dir() || kind.is_symlink())
            {
                archive.append_path_with_name(entry.path(), &name)?;
                unmatched.retain(|pattern| !covers(pattern));
            }
        }
        match unmatched.first().filter(|_| !self.is_cache || unmatched.len() == patterns.len()) {
            Some(pattern) => Err(io::Error::other(format!("no file matches {}", pattern.as_str()))),
            None => archive.into_inner()?.flush(),
        }
    }
}

/// The folder below the job's folder in which its command starts.
pub(super) fn working_dir(folder: &Path, below: &str) -> io::Result<PathBuf> {
    let found = fs::canonicalize(folder.join(below)).ok().filter(|found| found.is_dir());
    let folder = fs::canonicalize(folder)?;
    let missing =
        || io::Error::other(format!("its working_dir {below} is no folder among its files"));
    found.filter(|found| found.starts_with(folder)).ok_or_else(missing)
}

/// Fails above a number of bytes.
struct Bounded<W> {
    out: W,
    written: u64,
    limit: u64,
}

impl<W: Write> Write for Bounded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.written += bytes.len() as u64;
        if self.written > self.limit {
            return Err(io::Error::other(format!(
                "the files have more than {} (--max-archive)",
                size(self.limit)
            )));
        }
        self.out.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::symlink;

    use tempfile::{NamedTempFile, TempDir};

    use super::*;

    /// A job's folder `work` with a link to the folder `outside`, which has a file.
    fn folders() -> (TempDir, PathBuf) {
        let all = tempfile::tempdir().unwrap();
        for file in ["outside/key", "work/out/a.deb", "work/out/deep/b.deb", "work/out/c.txt"] {
            fs::create_dir_all(all.path().join(file).parent().unwrap()).unwrap();
            fs::write(all.path().join(file), "text").unwrap();
        }
        let work = all.path().join("work");
        symlink(all.path().join("outside"), work.join("link")).unwrap();
        (all, work)
    }

    fn packed(work: &Path, paths: &[&str], max_bytes: u64) -> Result<Vec<String>, String> {
        let (file, paths) =
            (NamedTempFile::new().unwrap(), paths.iter().map(|path| (*path).to_owned()).collect());
        let output = Output { file: file.path().into(), paths, is_cache: false, max_bytes };
        output.pack(work, None).map_err(|error| error.to_string())?;
        let name = |entry: tar::Entry<'_, _>| {
            format!("{} {}", entry.path().unwrap().display(), entry.size())
        };
        Ok(tar::Archive::new(file).entries().unwrap().map(Result::unwrap).map(name).collect())
    }

    #[test]
    fn only_matching_files_are_packed_and_no_link_is_followed() {
        let (all, work) = folders();
        let found = packed(&work, &["**/*.deb", "link"], 1 << 20).unwrap();
        assert_eq!(found, ["link 0", "out/a.deb 4", "out/deep/b.deb 4"]);
        assert!(
            packed(&work, &["link/key"], 1 << 20)
                .unwrap_err()
                .ends_with("no file matches link/key")
        );
        assert!(packed(&work, &["../outside"], 1 << 20).unwrap_err().contains("relative path"));
        assert!(packed(&work, &["out"], 2_000).unwrap_err().contains("--max-archive"));
        assert!(working_dir(&work, "out/deep").is_ok() && working_dir(&work, "link").is_err());
        fs::remove_dir_all(&work).unwrap();
        symlink(all.path().join("outside"), &work).unwrap();
        assert!(packed(&work, &["key"], 1 << 20).is_err());
    }

    #[test]
    fn an_archive_writes_nothing_outside_the_folder() {
        let (all, work) = folders();
        symlink(all.path().join("outside/key"), work.join("file")).unwrap();
        for name in ["link/key", "../outside/key", "file"] {
            let (file, mut header) = (NamedTempFile::new().unwrap(), tar::Header::new_gnu());
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_size(4);
            header.set_mode(0o644);
            header.set_cksum();
            tar::Builder::new(&file).append(&header, &b"evil"[..]).unwrap();
            let _ = Input { file: file.path().into(), is_cache: false }.unpack(&work, None);
            assert_eq!(fs::read(all.path().join("outside/key")).unwrap(), b"text", "{name}");
        }
        assert_eq!(fs::read(work.join("file")).unwrap(), b"evil");
    }
}
