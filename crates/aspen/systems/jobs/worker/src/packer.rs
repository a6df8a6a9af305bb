//! Writes tar archives of files that other processes may still change.
//!
//! Invariants: an entry has exactly the bytes that its header announces; a link is packed as a link with its
//! exact target, and never followed; a file with several names is packed once.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tar::{Builder, EntryType, Header};

/// A tar archive in GNU's format.
pub struct Packer<W: Write> {
    archive: Builder<W>,
    /// The first name of each file with hard links, by its device and inode.
    first_names: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    /// Begins an empty archive.
    pub fn new(out: W) -> Self {
        Self { archive: Builder::new(out), first_names: HashMap::new() }
    }

    /// Adds a file, a link, or a folder without its contents. Skips sockets, pipes and devices.
    ///
    /// Fails if a file changes its size meanwhile. The archive is unusable after any error.
    pub fn add(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        self.append(path, name).map_err(|error| explained(&name.to_string_lossy(), &error))
    }

    fn append(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        let found = path.symlink_metadata()?;
        let mut header = Header::new_gnu();
        header.set_metadata(&found);
        if found.is_dir() {
            return self.archive.append_data(&mut header, name, io::empty());
        } else if found.is_symlink() {
            let target = fs::read_link(path)?;
            // `append_link` would tidy a short target. It keeps a target that is too long for the header.
            return match header.set_link_name_literal(target.as_os_str().as_bytes()) {
                Ok(()) => self.archive.append_data(&mut header, name, io::empty()),
                Err(_) => self.archive.append_link(&mut header, name, target),
            };
        } else if !found.is_file() {
            return Ok(());
        }
        if found.nlink() > 1 {
            let inode = (found.dev(), found.ino());
            let first = self.first_names.entry(inode).or_insert_with(|| name.to_owned());
            if first != name {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                return self.archive.append_link(&mut header, name, first);
            }
        }
        let mut content = File::open(path)?.take(found.len());
        self.archive.append_data(&mut header, name, &mut content)?;
        if content.limit() == 0 && content.into_inner().read(&mut [0])? == 0 {
            Ok(())
        } else {
            Err(io::Error::other("it changed its size while it was packed"))
        }
    }

    /// Ends the archive, and flushes it.
    pub fn finish(self) -> io::Result<()> {
        self.archive.into_inner()?.flush()
    }
}

/// An error with its causes, which the tar library keeps out of its text.
pub fn explained(start: &str, error: &io::Error) -> io::Error {
    let causes =
        std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    io::Error::other(causes.fold(start.to_owned(), |text, cause| format!("{text}: {cause}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes the size of a file when the first header is written.
    struct Resizer(File, u64);

    impl Write for Resizer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.set_len(self.1).map(|()| bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_file_that_grows_or_shrinks_is_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (bytes, is_packed) in [(999, false), (1_000, true), (5_000, false)] {
            file.as_file().set_len(1_000).unwrap();
            let mut packer = Packer::new(Resizer(file.reopen().unwrap(), bytes));
            assert_eq!(packer.add(file.path(), Path::new("f")).is_ok(), is_packed, "{bytes}");
        }
    }
}
