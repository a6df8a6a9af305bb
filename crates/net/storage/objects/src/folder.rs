//! Objects as files that only their owner reads. A file is written under a name that ends with `.tmp`.

use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};

use net_disk::sync_folder;
use walkdir::WalkDir;

use crate::{Backend, Listed, ObjectsError, Result};

pub(crate) struct Folder(pub(crate) PathBuf);

fn failed(what: &str, path: &Path, error: &io::Error) -> ObjectsError {
    let text = format!("cannot {what} {}: {error}", path.display());
    match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => ObjectsError::Denied(text),
        _ => ObjectsError::Failed(text),
    }
}

/// An absolute path without links and `..`, for comparisons. The path need not exist.
pub fn real_path(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().fold(PathBuf::new(), |folder, part| match (part, folder.parent()) {
        (Component::ParentDir, Some(parent)) => parent.to_owned(),
        _ => folder.join(part).canonicalize().unwrap_or_else(|_| folder.join(part)),
    })
}

/// Creates a folder with its parents, durably.
fn create(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    create(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    sync_folder(if parent.as_os_str().is_empty() { Path::new(".") } else { parent })
}

impl Folder {
    /// The disk of the folder may not be mounted.
    fn check(&self) -> Result<()> {
        match fs::read_dir(&self.0) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(ObjectsError::Missing(
                format!("the folder {} does not exist", self.0.display()),
            )),
            Err(error) => Err(failed("read", &self.0, &error)),
        }
    }
}

impl Backend for Folder {
    fn create(&self) -> Result<()> {
        create(&self.0).map_err(|error| failed("create", &self.0, &error))
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<()> {
        self.check()?;
        let path = self.0.join(name);
        let unfinished =
            path.with_added_extension(format!("{:x}.tmp", RandomState::new().hash_one(())));
        let folder = path.parent().unwrap_or(&self.0);
        let write = || {
            create(folder)?;
            let mut file =
                File::options().write(true).create_new(true).mode(0o600).open(&unfinished)?;
            file.write_all(bytes)?;
            file.sync_data()?;
            fs::rename(&unfinished, &path)?;
            sync_folder(folder)
        };
        write().map_err(|error| {
            // It may be what fills the disk.
            let _ = fs::remove_file(&unfinished);
            failed("write", &path, &error)
        })
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>> {
        let path = self.0.join(name);
        let read = || -> io::Result<Vec<u8>> {
            let mut file = File::open(&path)?;
            let len = file.metadata()?.len().min(range.end).saturating_sub(range.start);
            file.seek(SeekFrom::Start(range.start))?;
            let mut bytes = Vec::with_capacity(len as usize);
            file.take(len).read_to_end(&mut bytes).map(|_| bytes)
        };
        match read() {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => self.check().map(|()| None),
            Err(error) => Err(failed("read", &path, &error)),
        }
    }

    fn list(&self, folder: &str, limit: usize) -> Result<Vec<Listed>> {
        self.check()?;
        let top = self.0.join(folder);
        let mut all = Vec::new();
        let entries = WalkDir::new(&top).follow_root_links(folder.is_empty()).into_iter();
        for entry in entries.filter_entry(|entry| entry.file_name() != "lost+found") {
            match entry.and_then(|entry| Ok((entry.metadata()?, entry))) {
                Ok((found, entry)) if found.is_file() => {
                    let name = entry.path().strip_prefix(&self.0).unwrap_or(entry.path());
                    all.push(Listed {
                        name: name.to_string_lossy().into_owned(),
                        bytes: found.len(),
                    });
                }
                // Callers delete the files that they list, and a link may lead to any file of the machine.
                Ok((found, entry)) if found.is_symlink() && entry.path() != self.0 => {
                    return Err(ObjectsError::Invalid(format!(
                        "{} is a symbolic link; replace it with the files that it leads to",
                        entry.path().display()
                    )));
                }
                Ok(_) => {}
                // Another process has just deleted it.
                Err(error)
                    if error.io_error().is_some_and(|it| it.kind() == ErrorKind::NotFound) => {}
                Err(error) => return Err(failed("list", &top, &error.into())),
            }
            if all.len() >= limit {
                break;
            }
        }
        Ok(all)
    }

    fn delete(&self, name: &str) -> Result<()> {
        let path = self.0.join(name);
        // Callers rely on the order of their deletions.
        match fs::remove_file(&path).and_then(|()| sync_folder(path.parent().unwrap_or(&self.0))) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(failed("delete", &path, &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
