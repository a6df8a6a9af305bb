//! Downloads blobs into files.
//!
//! Invariants:
//! - A file gets its final name only when it is complete.
//! - An interrupted download resumes: bytes that are already there are verified and not fetched again.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::{Stream, unfold};
use net_types::lock;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::blobs::{Blobs, PARALLEL};
use crate::limits::{MAX_BLOB_DEPTH, MAX_PIECE_BYTES};
use crate::protocol::BlobResult;
use crate::tree::{Node, NodeKind, Part};
use crate::{BlobError, BlobHash};

/// Where the bytes of a blob go, in their order.
pub(crate) trait Sink: Send {
    /// What an earlier call wrote at an offset, if all of it is there.
    fn written(&mut self, _at: u64, _len: usize) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Writes bytes at an offset.
    fn write(&mut self, at: u64, bytes: &[u8]) -> io::Result<()>;
}

/// A stream that cannot seek.
pub(crate) struct Pipe<W>(pub(crate) W);

impl<W: Write + Send> Sink for Pipe<W> {
    fn write(&mut self, _at: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }
}

impl Sink for File {
    fn written(&mut self, at: u64, len: usize) -> io::Result<Option<Vec<u8>>> {
        if self.metadata()?.len() < at + len as u64 {
            return Ok(None);
        }
        let mut bytes = vec![0; len];
        self.read_exact_at(&mut bytes, at)?;
        Ok(Some(bytes))
    }

    fn write(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }
}

/// The pieces of a blob's data that are in a range, in order.
struct Leaves {
    blobs: Blobs,
    blob: BlobHash,
    range: Range<u64>,
    /// Children that are left of each node on the way to the next piece.
    path: Vec<std::vec::IntoIter<Part>>,
    at: u64,
}

impl Leaves {
    fn new(blobs: &Blobs, blob: BlobHash, part: Part, range: Range<u64>) -> Self {
        Self { blobs: blobs.clone(), blob, range, path: vec![vec![part].into_iter()], at: 0 }
    }

    async fn next(&mut self) -> BlobResult<Option<(u64, Part)>> {
        while self.at < self.range.end
            && let Some(children) = self.path.last_mut()
        {
            match children.next() {
                None => drop(self.path.pop()),
                Some(child) if self.at + child.bytes <= self.range.start => self.at += child.bytes,
                Some(child) if child.is_node => {
                    let (bytes, is_node) = self.blobs.piece(self.blob, child.hash).await?;
                    let node = is_node.then(|| Node::decode(bytes).ok()).flatten();
                    let is_right = |node: &Node| {
                        node.bytes() == child.bytes
                            && node.kind == NodeKind::Data
                            && self.path.len() < MAX_BLOB_DEPTH
                    };
                    let node = node.filter(is_right).ok_or(BlobError::Malformed(self.blob))?;
                    self.path.push(node.children.into_iter());
                }
                Some(child) => {
                    let at = self.at;
                    self.at += child.bytes;
                    return Ok(Some((at, child)));
                }
            }
        }
        Ok(None)
    }

    fn stream(self) -> impl Stream<Item = BlobResult<(u64, Part)>> + Send {
        unfold(self, async |mut leaves| {
            let leaf = leaves.next().await.transpose()?;
            Some((leaf, leaves))
        })
    }
}

impl Blobs {
    /// A piece of data, which must be as long as the tree says.
    async fn leaf(&self, blob: BlobHash, leaf: Part) -> BlobResult<Bytes> {
        let (bytes, is_node) = self.piece(blob, leaf.hash).await?;
        let is_right = !is_node && bytes.len() as u64 == leaf.bytes;
        is_right.then_some(bytes).ok_or(BlobError::Malformed(blob))
    }

    /// Writes the data below a part of a blob's tree.
    pub(crate) async fn read(
        &self,
        blob: BlobHash,
        part: Part,
        sink: &mut dyn Sink,
    ) -> BlobResult<()> {
        let leaves = Leaves::new(self, blob, part, 0..u64::MAX).stream();
        let sink = &Mutex::new(sink);
        let get = |(at, child): (u64, Part)| async move {
            let len = usize::try_from(child.bytes).ok().filter(|len| *len <= MAX_PIECE_BYTES);
            let len = len.ok_or(BlobError::Malformed(blob))?;
            let written = lock(sink).written(at, len)?;
            if written.is_some_and(|bytes| BlobHash::of(&bytes, false) == child.hash) {
                return Ok((at, len, None));
            }
            Ok((at, len, Some(self.leaf(blob, child).await?)))
        };
        let mut pieces = std::pin::pin!(leaves.map_ok(get).try_buffered(PARALLEL));
        while let Some((at, len, bytes)) = pieces.try_next().await? {
            let bytes: Option<Bytes> = bytes;
            if let Some(bytes) = bytes {
                lock(sink).write(at, &bytes)?;
            }
            self.progress().done.fetch_add(len as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Reads a range of a part's data, which ends after an error.
    pub fn read_range(
        &self,
        part: Part,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<Bytes, BlobError>> + Send + 'static {
        let blobs = self.clone();
        let blob = part.hash;
        let leaves = Leaves::new(self, blob, part, range.clone()).stream();
        let get = move |(at, leaf): (u64, Part)| {
            let blobs = blobs.clone();
            let range = range.clone();
            async move {
                let bytes = blobs.leaf(blob, leaf).await?;
                let end = range.end.min(at + leaf.bytes) - at;
                Ok(bytes.slice(range.start.saturating_sub(at) as usize..end as usize))
            }
        };
        leaves.map_ok(get).try_buffered(PARALLEL)
    }

    /// The root of a file's tree.
    async fn file(&self, blob: BlobHash) -> BlobResult<Part> {
        let (bytes, is_node) = self.piece(blob, blob).await?;
        let mut child = Part { hash: blob, bytes: bytes.len() as u64, is_node };
        if is_node {
            let node = Node::decode(bytes).map_err(|_| BlobError::Malformed(blob))?;
            if node.kind == NodeKind::Folder {
                return Err(BlobError::IsFolder(blob));
            }
            child.bytes = node.bytes();
        }
        self.progress().total.store(child.bytes, Ordering::Relaxed);
        Ok(child)
    }

    /// Writes a blob to a stream. Returns its bytes.
    pub async fn get(&self, blob: BlobHash, mut out: impl Write + Send) -> Result<u64, BlobError> {
        self.get_into(blob, &mut out).await
    }

    #[net_task::boxed]
    async fn get_into(
        &self,
        blob: BlobHash,
        out: &mut (dyn Write + Send),
    ) -> Result<u64, BlobError> {
        let root = self.file(blob).await?;
        self.read(blob, root, &mut Pipe(out)).await?;
        Ok(root.bytes)
    }

    /// Reads a blob into memory if it has at most `limit` bytes.
    #[net_task::boxed]
    pub async fn get_bytes(&self, blob: BlobHash, limit: u64) -> Result<Vec<u8>, BlobError> {
        let root = self.file(blob).await?;
        if root.bytes > limit {
            let text =
                format!("blob {blob} has {} bytes, more than the {limit} allowed here", root.bytes);
            return Err(BlobError::Invalid(text));
        }
        let mut bytes = Vec::new();
        self.read(blob, root, &mut Pipe(&mut bytes)).await?;
        Ok(bytes)
    }

    /// Writes a blob to a new file, which appears once it is whole. A call that was cut off continues where it
    /// was when it is repeated. Returns its bytes.
    #[net_task::boxed]
    pub async fn get_file(&self, blob: BlobHash, path: &Path) -> Result<u64, BlobError> {
        refuse_existing(path)?;
        let root = self.file(blob).await?;
        let partial = beside(path, "partial")?;
        let options =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).clone();
        let mut file = options.open(&partial).map_err(|error| cannot("write", &partial, &error))?;
        claim(&file, &partial)?;
        self.read(blob, root, &mut file).await?;
        let settled = file.set_len(root.bytes).and_then(|()| file.sync_all());
        settled.map_err(|error| cannot("write", &partial, &error))?;
        settle(&partial, path)?;
        Ok(root.bytes)
    }
}

pub(crate) fn cannot(what: &str, path: &Path, error: &io::Error) -> BlobError {
    BlobError::Storage(format!("cannot {what} {}: {error}", path.display()))
}

pub(crate) fn refuse_existing(path: &Path) -> BlobResult<()> {
    match path.symlink_metadata() {
        Ok(_) => Err(BlobError::Exists(path.display().to_string())),
        Err(_) => Ok(()),
    }
}

/// The hidden path of an unfinished file or folder, beside its final path.
pub(crate) fn beside(path: &Path, ending: &str) -> BlobResult<PathBuf> {
    let name = path.file_name().ok_or_else(|| {
        BlobError::Invalid(format!("{} has no name for a new file", path.display()))
    })?;
    Ok(path.with_file_name(format!(".{}.{ending}", name.to_string_lossy())))
}

/// Keeps other processes from a file or folder that this one fills, as long as it is open.
pub(crate) fn claim(file: &File, path: &Path) -> BlobResult<()> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => {
            Err(BlobError::Storage(format!("another process writes {}", path.display())))
        }
        Err(TryLockError::Error(error)) => Err(cannot("lock", path, &error)),
    }
}

/// Gives a whole file or folder its name, durably, unless something has that name by now.
pub(crate) fn settle(partial: &Path, path: &Path) -> BlobResult<()> {
    match renameat_with(CWD, partial, CWD, path, RenameFlags::NOREPLACE) {
        Ok(()) => {}
        Err(rustix::io::Errno::EXIST) => return Err(BlobError::Exists(path.display().to_string())),
        // Not every file system can tell.
        Err(rustix::io::Errno::INVAL) => {
            refuse_existing(path)?;
            fs::rename(partial, path).map_err(|error| cannot("write", path, &error))?;
        }
        Err(error) => return Err(cannot("write", path, &error.into())),
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let synced = File::open(parent.unwrap_or(Path::new("."))).and_then(|folder| folder.sync_all());
    synced.map_err(|error| cannot("write", path, &error))
}
