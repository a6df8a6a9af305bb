//! Tar archives: the files that a job gets, the files that it leaves, and images.
//!
//! Invariants: the work happens with the rights of the job's user; no file is written outside the folder; a
//! link is packed as a link, and never followed; no artifact has a link that leads out of the job's folder.

use std::cell::Cell;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aspen_ci::Glob;
use aspen_worker::{Packer, explained};
use net_console::size;
use serde::{Deserialize, Serialize};
use tar::EntryType;
use walkdir::WalkDir;

use crate::limits::MAX_TAR_HEADER_BYTES;
use crate::paths::{resolve, stays_inside};
use crate::user::{Ids, as_user};

/// The least that a file or a folder counts, so that the limit on bytes also limits their number.
const ENTRY_BYTES: u64 = 4 << 10;

/// An archive that the worker has fetched.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Input {
    pub(crate) file: PathBuf,
    /// The paths to restore, if it is a cache.
    pub(crate) cache: Option<Vec<String>>,
}

/// An archive that the worker is to store. Its file stays empty if it is optional and cannot be packed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Output {
    pub(crate) file: PathBuf,
    pub(crate) paths: Vec<String>,
    pub(crate) is_cache: bool,
    pub(crate) max_bytes: u64,
}

fn patterns(paths: &[String]) -> io::Result<Vec<Glob>> {
    let parse =
        |path: &String| path.parse().map_err(|why| io::Error::other(format!("{path}: {why}")));
    paths.iter().map(parse).collect()
}

fn too_large((limit, flag): (u64, &str)) -> io::Error {
    io::Error::other(format!("the files have more than {} ({flag})", size(limit)))
}

fn leads_out(name: &Path) -> io::Error {
    io::Error::other(format!("{} leads out of the folder", name.display()))
}

/// Fails once its allowance of bytes is used up. The tar library reads names of any length into memory.
struct Metered<'a> {
    input: BufReader<&'a File>,
    allowance: &'a Cell<u64>,
    is_abandoned: &'a dyn Fn() -> bool,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        // The library takes the end of the file for the end of the archive.
        if (read == 0 && !buffer.is_empty()) || (self.is_abandoned)() {
            return Err(io::Error::other("the archive ends too early"));
        }
        let left = self.allowance.get().checked_sub(read as u64);
        self.allowance.set(left.ok_or_else(|| io::Error::other("an entry has too long a header"))?);
        Ok(read)
    }
}

fn has_sparse_map(entry: &mut tar::Entry<'_, Metered<'_>>) -> io::Result<bool> {
    let mut extensions = entry.pax_extensions()?.into_iter().flatten().flatten();
    Ok(extensions.any(|extension| extension.key_bytes().starts_with(b"GNU.sparse")))
}

/// Unpacks an archive, or only the paths of a `cache`, and returns the bytes. Later entries replace earlier
/// ones.
fn unpack(
    file: &File,
    folder: &Path,
    limit: (u64, &str),
    cache: Option<&[Glob]>,
    is_abandoned: &dyn Fn() -> bool,
) -> io::Result<u64> {
    let allowance = &Cell::new(MAX_TAR_HEADER_BYTES);
    let mut archive =
        tar::Archive::new(Metered { input: BufReader::new(file), allowance, is_abandoned });
    archive.set_preserve_mtime(cache.is_some());
    let is_wanted = |name: &Path| {
        cache.is_none_or(|only| only.iter().any(|it| it.covers(&name.to_string_lossy())))
    };
    let mut bytes = 0_u64;
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = entry.path()?.into_owned();
        let kind = entry.header().entry_type();
        if kind.is_gnu_sparse() || (kind.is_file() && has_sparse_map(&mut entry)?) {
            let name = name.display();
            return Err(io::Error::other(format!(
                "{name} is a sparse file; pack it without --sparse"
            )));
        }
        allowance.set(entry.size().saturating_add(MAX_TAR_HEADER_BYTES));
        let Some((parent, last)) = name.parent().zip(name.file_name()) else { continue };
        let parent = resolve(folder, parent).ok_or_else(|| leads_out(&name))?;
        if !is_wanted(&parent.join(last)) || kind.is_pax_global_extensions() {
            continue;
        }
        let new_folders =
            parent.ancestors().take_while(|it| !folder.join(it).exists()).count() as u64;
        bytes = bytes
            .saturating_add(entry.size().max(ENTRY_BYTES))
            .saturating_add(new_folders * ENTRY_BYTES);
        if bytes > limit.0 {
            return Err(too_large(limit));
        }
        fs::create_dir_all(folder.join(&parent))?;
        let written = write_entry(&mut entry, folder, &folder.join(&parent).join(last));
        written.map_err(|error| explained(&name.to_string_lossy(), &error))?;
    }
    Ok(bytes)
}

/// Creates the file of an entry at a path in `folder`. No link is on the way to that path.
fn write_entry(
    entry: &mut tar::Entry<'_, Metered<'_>>,
    folder: &Path,
    path: &Path,
) -> io::Result<()> {
    let kind = entry.header().entry_type();
    if kind.is_hard_link() {
        // The target may be a symbolic link, which gets a second name and is not followed.
        let name = entry.link_name()?.unwrap_or_default();
        let inside = name.parent().and_then(|parent| resolve(folder, parent));
        let (parent, last) = inside.zip(name.file_name()).ok_or_else(|| leads_out(&name))?;
        let target = folder.join(parent).join(last);
        // GNU tar packs a file that is named twice as a link to itself.
        if target == path {
            return Ok(());
        }
        let _ = fs::remove_file(path);
        return fs::hard_link(target, path);
    }
    // This fails for a folder, which stays.
    let _ = fs::remove_file(path);
    match kind {
        EntryType::Directory => {
            fs::create_dir_all(path)?;
            // Its files come later, and must be removable.
            fs::set_permissions(
                path,
                Permissions::from_mode(entry.header().mode()? & 0o777 | 0o700),
            )
        }
        EntryType::Char | EntryType::Block | EntryType::Fifo => Ok(()),
        _ => entry.unpack(path).map(drop),
    }
}

impl Input {
    pub(crate) fn unpack(&self, folder: &Path, user: Ids, max_bytes: u64) -> io::Result<()> {
        let file = File::open(&self.file)?;
        let cache = self.cache.as_deref().map(patterns).transpose()?;
        as_user(user, || {
            unpack(&file, folder, (max_bytes, "--max-disk"), cache.as_deref(), &|| false)
        })
        .map(drop)
    }
}

/// Unpacks an image into a new folder, and returns its bytes.
pub(crate) fn unpack_image(
    file: &File,
    folder: &Path,
    max_bytes: u64,
    is_abandoned: &dyn Fn() -> bool,
) -> io::Result<u64> {
    fs::create_dir(folder)?;
    let bytes = unpack(file, folder, (max_bytes, "--max-image"), None, is_abandoned)?;
    // A job on the network gets these files of the machine. They need plain files to be mounted on.
    if folder.join("etc").symlink_metadata().is_ok_and(|etc| etc.is_dir()) {
        for (name, text) in [("resolv.conf", ""), ("hosts", "127.0.0.1 localhost\n::1 localhost\n")]
        {
            let path = folder.join("etc").join(name);
            if !path.symlink_metadata().is_ok_and(|found| found.is_file() && found.len() > 0) {
                let _ = fs::remove_file(&path);
                File::create_new(path)?.write_all(text.as_bytes())?;
            }
        }
    }
    Ok(bytes)
}

impl Output {
    /// A cache is optional, and so are the artifacts of a job that has failed.
    pub(crate) fn pack(&self, folder: &Path, user: Ids, has_failed: bool) -> io::Result<()> {
        let is_optional = self.is_cache || has_failed;
        let what =
            if self.is_cache { "the cache is not saved" } else { "cannot keep its artifacts" };
        let file = OpenOptions::new().write(true).open(&self.file)?;
        let out = Bounded::new(BufWriter::new(&file), (self.max_bytes, "--max-archive"));
        match as_user(user, || self.write(folder, out, is_optional)) {
            Err(error) if is_optional => {
                // The job's log, which the worker may have stopped reading.
                let _ = writeln!(io::stdout(), "[{}]", explained(what, &error));
                file.set_len(0)
            }
            packed => packed.map_err(|error| explained(what, &error)),
        }
    }

    fn write(&self, folder: &Path, out: impl Write, is_optional: bool) -> io::Result<()> {
        let patterns = patterns(&self.paths)?;
        let name = |path: &Path| path.strip_prefix(folder).unwrap_or(path).to_owned();
        let mut archive = Packer::new(out);
        let mut unmatched = patterns.clone();
        let walk = WalkDir::new(folder).min_depth(1).sort_by_file_name();
        let is_on_the_way = |path: &Path| {
            patterns.iter().any(|own| own.reaches_into(&name(path).to_string_lossy()))
        };
        for entry in walk.into_iter().filter_entry(|entry| is_on_the_way(entry.path())) {
            let entry = entry?;
            let name = name(entry.path());
            let kind = entry.file_type();
            let covers = |pattern: &Glob| pattern.covers(&name.to_string_lossy());
            if patterns.iter().any(covers) && (kind.is_file() || kind.is_dir() || kind.is_symlink())
            {
                // The next job, or a person who unpacks it, would read a file of their own.
                if kind.is_symlink()
                    && !self.is_cache
                    && !stays_inside(&name, &fs::read_link(entry.path())?)
                {
                    return Err(leads_out(&name));
                }
                archive.add(entry.path(), &name)?;
                unmatched.retain(|pattern| !covers(pattern));
            }
        }
        match unmatched.first().filter(|_| !is_optional || unmatched.len() == patterns.len()) {
            Some(pattern) => Err(io::Error::other(format!("no file matches {}", pattern.as_str()))),
            None => archive.finish(),
        }
    }
}

/// Fails above a number of bytes.
pub(crate) struct Bounded<W> {
    out: W,
    written: u64,
    /// The bytes, and the flag that sets them.
    limit: (u64, &'static str),
    /// Why a write has failed.
    error: Option<String>,
}

impl<W> Bounded<W> {
    pub(crate) fn new(out: W, limit: (u64, &'static str)) -> Self {
        Self { out, written: 0, limit, error: None }
    }

    /// Fails if too much was written, or a write has failed.
    pub(crate) fn check(&self) -> io::Result<()> {
        if let Some(error) = &self.error {
            return Err(io::Error::other(format!(
                "the worker cannot write a temporary file: {error}"
            )));
        }
        if self.written > self.limit.0 { Err(too_large(self.limit)) } else { Ok(()) }
    }
}

impl<W: Write> Write for Bounded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.written += bytes.len() as u64;
        self.check()?;
        self.error = self.out.write_all(bytes).err().map(|error| error.to_string());
        self.check().map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests;
