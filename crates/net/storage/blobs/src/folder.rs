//! Stores a folder as blobs: a list of its entries, and the concatenated contents of all files. So many small
//! files fit in one piece.
//!
//! Invariants:
//! - A downloaded folder appears atomically.
//! - Nothing is written outside the folder.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Cursor, ErrorKind, Read};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use net_node::NodeId;
use net_wire::schema::Wire;
use rustix::fs::{CWD, OFlags, RenameFlags, renameat_with};

use crate::blobs::{Blobs, KeepOptions};
use crate::cleanup::{keep_listed, remove};
use crate::files::{Sink, beside, cannot, claim, refuse_existing, settle};
use crate::limits::{MAX_FOLDER_DEPTH, MAX_FOLDER_ENTRIES, MAX_FOLDER_LIST_BYTES};
use crate::list::{Entry, EntryKind, List};
use crate::protocol::BlobResult;
use crate::tree::{Node, NodeKind, Part};
use crate::{BlobError, BlobHash};

/// A folder that was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentFolder {
    /// Its hash.
    pub hash: BlobHash,
    /// Files in it.
    pub files: usize,
    /// Their bytes.
    pub bytes: u64,
    /// The nodes that have stored it; none if nothing keeps it.
    pub nodes: Vec<NodeId>,
}

/// Lists what is in a folder, sorted by name.
fn scan(root: &Path) -> BlobResult<List> {
    let mut entries = Vec::new();
    let mut rest = vec![String::new()];
    while let Some(path) = rest.pop() {
        let location = root.join(&path);
        let fail = |error: io::Error| cannot("read", &location, &error);
        // The folder itself may be named by a link.
        let found = if path.is_empty() { location.metadata() } else { location.symlink_metadata() };
        let found = found.map_err(fail)?;
        let mut kind = EntryKind::File;
        let mut target = String::new();
        let mode = found.permissions().mode();
        if found.is_symlink() {
            kind = EntryKind::Link;
            target = text(fs::read_link(&location).map_err(fail)?)?;
        } else if found.is_dir() || path.is_empty() {
            kind = EntryKind::Folder;
            if path.split('/').count() > MAX_FOLDER_DEPTH {
                return Err(BlobError::Invalid(format!(
                    "{} is in too many folders",
                    location.display()
                )));
            }
            let names =
                fs::read_dir(&location).map_err(fail)?.map(|entry| text(entry?.file_name().into()));
            let mut names: Vec<String> = names.collect::<BlobResult<_>>()?;
            names.sort_unstable_by(|one, other| other.cmp(one));
            let slash = if path.is_empty() { "" } else { "/" };
            rest.extend(names.into_iter().map(|name| format!("{path}{slash}{name}")));
        } else if !found.is_file() {
            return Err(BlobError::Invalid(format!(
                "{} is not a file, a folder or a link",
                location.display()
            )));
        }
        let bytes = if kind == EntryKind::File { found.len() } else { 0 };
        if !path.is_empty() {
            entries.push(Entry { kind, path, mode: mode & 0o777, bytes, target });
        }
        if entries.len() > MAX_FOLDER_ENTRIES {
            let text = format!("a folder has {MAX_FOLDER_ENTRIES} files at most");
            return Err(BlobError::Invalid(text));
        }
    }
    Ok(List { entries })
}

fn text(name: PathBuf) -> BlobResult<String> {
    name.into_os_string().into_string().map_err(|name| {
        BlobError::Invalid(format!("the name {} is not UTF-8", name.to_string_lossy()))
    })
}

/// The contents of files, one after the other.
struct Contents {
    rest: VecDeque<(PathBuf, u64)>,
    /// The file that is read, and what is left of it.
    open: Option<(PathBuf, File, u64)>,
}

impl Read for Contents {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some((path, file, left)) = &mut self.open
                && *left > 0
            {
                let most = buffer.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                let read = file.read(&mut buffer[..most])?;
                if read == 0 && most > 0 {
                    let text = format!("{} became shorter while it was read", path.display());
                    return Err(io::Error::other(text));
                }
                *left -= read as u64;
                return Ok(read);
            }
            let Some((path, bytes)) = self.rest.pop_front() else { return Ok(0) };
            let file = File::open(&path).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
            })?;
            self.open = Some((path, file, bytes));
        }
    }
}

/// Files that are written one after the other.
struct Files {
    /// Each with the offset of its bytes in the contents.
    all: Vec<(PathBuf, Range<u64>)>,
    open: Option<(usize, File)>,
}

impl Files {
    /// Shows `each` the parts of files that are at an offset of the contents: the file, the offset in it, and
    /// the part.
    fn parts(
        &mut self,
        at: u64,
        len: usize,
        mut each: impl FnMut(&File, u64, Range<usize>) -> io::Result<()>,
    ) -> io::Result<()> {
        let end = at + len as u64;
        let first = self.all.partition_point(|(_, range)| range.end <= at);
        for number in first..self.all.len() {
            let (path, range) = &self.all[number];
            if range.start >= end {
                break;
            }
            let part = range.start.max(at)..range.end.min(end);
            if part.is_empty() {
                continue;
            }
            if self.open.as_ref().is_none_or(|(open, _)| *open != number) {
                self.open = Some((number, open(path)?));
            }
            if let Some((_, file)) = &self.open {
                each(
                    file,
                    part.start - range.start,
                    (part.start - at) as usize..(part.end - at) as usize,
                )?;
            }
        }
        Ok(())
    }
}

/// Opens a file to write it, also if an earlier call has finished it.
fn open(path: &Path) -> io::Result<File> {
    let options = OpenOptions::new().read(true).write(true).create(true).truncate(false).clone();
    let options = options.clone().custom_flags(OFlags::NOFOLLOW.bits() as i32).clone();
    match options.open(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
            options.open(path)
        }
        opened => opened,
    }
}

impl Sink for Files {
    fn written(&mut self, at: u64, len: usize) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = vec![0; len];
        let read = self
            .parts(at, len, |file, location, part| file.read_exact_at(&mut bytes[part], location));
        match read {
            Ok(()) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.parts(at, bytes.len(), |file, location, part| {
            file.write_all_at(&bytes[part], location)
        })
    }
}

/// Creates the folders of a list, and what is needed to write its files.
fn prepare(root: &Path, list: &List) -> io::Result<Files> {
    let mut all = Vec::new();
    let mut at = 0;
    for entry in &list.entries {
        let path = root.join(&entry.path);
        match entry.kind {
            EntryKind::Folder => match DirBuilder::new().mode(0o700).create(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    fs::set_permissions(&path, Permissions::from_mode(0o700))?;
                }
                created => created?,
            },
            EntryKind::File => {
                all.push((path, at..at + entry.bytes));
                at += entry.bytes;
            }
            EntryKind::Link => {}
        }
    }
    Ok(Files { all, open: None })
}

/// Gives all files their lengths and rights, creates the links, and waits for the disk.
fn finish(root: &Path, list: &List) -> io::Result<()> {
    for entry in list.entries.iter().rev() {
        let path = root.join(&entry.path);
        match entry.kind {
            EntryKind::File => open(&path)?.set_len(entry.bytes)?,
            EntryKind::Link => {
                match fs::remove_file(&path) {
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                    Ok(()) | Err(_) => {}
                }
                symlink(&entry.target, &path)?;
                continue;
            }
            EntryKind::Folder => {}
        }
        // Only Linux syncs a whole file system. On macOS the last call then flushes the drive's cache.
        #[cfg(not(target_os = "linux"))]
        rustix::fs::fsync(File::open(&path)?)?;
        fs::set_permissions(&path, Permissions::from_mode(entry.mode & 0o777))?;
    }
    let root = File::open(root)?;
    #[cfg(target_os = "linux")]
    rustix::fs::syncfs(&root)?;
    root.sync_all()
}

impl Blobs {
    /// Stores a folder with all that is in it: files, folders and links that stay in it. Without `options`,
    /// nothing keeps it, and nodes may remove it after a day.
    #[net_task::boxed]
    pub async fn put_folder(
        &self,
        path: &Path,
        options: Option<&KeepOptions>,
    ) -> Result<SentFolder, BlobError> {
        let list = scan(path)?;
        let faults: Vec<String> = list.faults().into_iter().map(|(_, fault)| fault).collect();
        if !faults.is_empty() {
            let shown = faults[..faults.len().min(5)].join("; ");
            let all = faults.len();
            return Err(BlobError::Invalid(format!("{all} entries cannot be sent: {shown}")));
        }
        let files = list.entries.iter().filter(|entry| entry.kind == EntryKind::File);
        let rest: VecDeque<_> = files.map(|file| (path.join(&file.path), file.bytes)).collect();
        let files = rest.len();
        let bytes = rest.iter().map(|(_, bytes)| bytes).sum();
        self.progress().total.store(bytes, Ordering::Relaxed);
        let upload = async {
            let contents = self.send(Contents { rest, open: None }).await?;
            let list = self.send(Cursor::new(list.to_bytes())).await?;
            let folder = Node { kind: NodeKind::Folder, children: vec![list, contents] };
            let hash = self.store_node(folder).await?;
            let nodes = match options {
                Some(options) => self.keep(hash, options).await?,
                None => Vec::new(),
            };
            Ok::<_, BlobError>((hash, nodes))
        };
        let (hash, nodes) = self.uploading(upload).await?;
        Ok(SentFolder { hash, files, bytes, nodes })
    }

    /// The list of a folder, and the root of its contents.
    async fn folder(&self, blob: BlobHash) -> BlobResult<(List, Part)> {
        let malformed = || BlobError::Malformed(blob);
        let (bytes, is_node) = self.piece(blob, blob).await?;
        let node = is_node.then(|| Node::decode(bytes)).transpose().map_err(|_| malformed())?;
        let node = node.filter(|node| node.kind == NodeKind::Folder);
        let [list, contents] = node.ok_or(BlobError::IsFile(blob))?.children[..] else {
            return Err(malformed());
        };
        if list.bytes > MAX_FOLDER_LIST_BYTES {
            return Err(malformed());
        }
        let mut text = Vec::new();
        self.read(blob, list, &mut crate::files::Pipe(&mut text)).await?;
        let list = List::from_bytes(text.into()).map_err(|_| malformed())?;
        list.check()?;
        let sizes = list.entries.iter().filter(|entry| entry.kind == EntryKind::File);
        let total = sizes.map(|file| file.bytes).try_fold(0_u64, u64::checked_add);
        if total != Some(contents.bytes) {
            return Err(malformed());
        }
        self.progress().done.store(0, Ordering::Relaxed);
        self.progress().total.store(contents.bytes, Ordering::Relaxed);
        Ok((list, contents))
    }

    /// Writes a folder to a new location, where it appears once it is whole. With `replaces`, it takes the
    /// place of what is there. A call that was cut off continues where it was when it is repeated. Returns the
    /// number of files and their bytes.
    #[net_task::boxed]
    pub async fn get_folder(
        &self,
        blob: BlobHash,
        path: &Path,
        replaces: bool,
    ) -> Result<(usize, u64), BlobError> {
        if !replaces {
            refuse_existing(path)?;
        }
        let (list, contents) = self.folder(blob).await?;
        let partial = beside(path, &format!("{}.partial", &blob.to_string()[..16]))?;
        let fail = |error: io::Error| cannot("write", &partial, &error);
        fs::create_dir_all(&partial).map_err(fail)?;
        let folder = File::open(&partial).map_err(fail)?;
        claim(&folder, &partial)?;
        keep_listed(&partial, &list).map_err(fail)?;
        let mut files = prepare(&partial, &list).map_err(fail)?;
        self.read(blob, contents, &mut files).await?;
        let count = files.all.len();
        finish(&partial, &list).map_err(fail)?;
        if replaces && path.symlink_metadata().is_ok() {
            let swapped = renameat_with(CWD, &partial, CWD, path, RenameFlags::EXCHANGE);
            swapped.map_err(|error| cannot("replace", path, &error.into()))?;
            remove(&partial)
                .map_err(|error| cannot("remove what was replaced, now in", &partial, &error))?;
        } else {
            settle(&partial, path)?;
        }
        Ok((count, contents.bytes))
    }
}
