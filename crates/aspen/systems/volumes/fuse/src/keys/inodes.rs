//! The local state of a mount of keys: inode numbers, open files and folders, and empty folders that are not
//! stored.
//!
//! If another client changes a key whose file is open, the key gets a new inode, as if the file had been
//! replaced by a rename. So a reader never sees parts of two values. The kernel bounds the inodes, by
//! forgetting them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use aspen_api::Revision;
use fuser::asynchronous::Result;
use fuser::{Errno, FileAttr, FileHandle, FileType, INodeNo};

use super::attributes::Entry;
use super::content::Content;
use super::listing::Listing;
use super::path::KeyPath;
use crate::limits::{MAX_HANDLES, MAX_LOCAL_FOLDERS, MAX_OPEN_BYTES, MAX_OPEN_LISTED};

/// The entries of an open folder. They stay the same while a program reads them.
pub(super) type Names = Arc<Vec<(Vec<u8>, FileType)>>;

pub(super) struct Inode {
    pub(super) path: KeyPath,
    pub(super) kind: FileType,
    lookups: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Handle {
    pub(super) ino: INodeNo,
    /// The process that has opened the file for writing; `None` for a reader.
    pub(super) writer: Option<u32>,
}

pub(super) struct Inodes {
    all: HashMap<INodeNo, Inode>,
    by_path: HashMap<KeyPath, INodeNo>,
    contents: HashMap<INodeNo, Content>,
    files: HashMap<FileHandle, Handle>,
    folders: HashMap<FileHandle, Names>,
    local_folders: HashSet<KeyPath>,
    /// The last number of an inode or a handle. Numbers are never reused.
    last: u64,
    /// The root as it was last read.
    pub(super) root: Entry,
}

impl Inodes {
    pub(super) fn new(path: KeyPath, root: Entry) -> Self {
        let inode = Inode { path, kind: FileType::Directory, lookups: u64::MAX };
        Self {
            all: HashMap::from([(INodeNo::ROOT, inode)]),
            by_path: HashMap::new(),
            contents: HashMap::new(),
            files: HashMap::new(),
            folders: HashMap::new(),
            local_folders: HashSet::new(),
            last: INodeNo::ROOT.0,
            root,
        }
    }

    fn next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    pub(super) fn get(&self, ino: INodeNo) -> Result<&Inode> {
        self.all.get(&ino).ok_or(Errno::ESTALE)
    }

    pub(super) fn path(&self, ino: INodeNo) -> Result<KeyPath> {
        Ok(self.get(ino)?.path.clone())
    }

    pub(super) fn number(&self, path: &KeyPath) -> Option<INodeNo> {
        self.by_path.get(path).copied()
    }

    /// Gives a path a new inode, with one lookup.
    pub(super) fn add(&mut self, path: KeyPath, kind: FileType) -> INodeNo {
        let ino = INodeNo(self.next());
        self.by_path.insert(path.clone(), ino);
        self.all.insert(ino, Inode { path, kind, lookups: 1 });
        ino
    }

    /// Counts a lookup of a file with unsaved changes, if the path has such a file.
    pub(super) fn look_up_pending(&mut self, path: &KeyPath) -> Option<FileAttr> {
        let ino = self.number(path)?;
        self.contents.get(&ino).filter(|content| content.is_pending())?;
        self.all.get_mut(&ino)?.lookups += 1;
        self.stat_open(ino)
    }

    /// Counts a lookup of an entry of the cluster.
    pub(super) fn look_up(&mut self, path: KeyPath, entry: &Entry) -> FileAttr {
        if let Some(pending) = self.look_up_pending(&path) {
            return pending;
        }
        let is_outdated = |it: &Content| it.has_failed || it.revision < entry.revision();
        if let Some(ino) = self.number(&path)
            && !self.contents.get(&ino).is_some_and(is_outdated)
            && let Some(inode) = self.all.get_mut(&ino).filter(|inode| inode.kind == entry.kind())
        {
            inode.lookups += 1;
            if let Some(open) = self.content(ino).filter(|it| it.revision == entry.revision()) {
                open.attributes = entry.attributes.clone();
            }
            return self.stat_open(ino).unwrap_or_else(|| entry.stat(ino));
        }
        entry.stat(self.add(path, entry.kind()))
    }

    pub(super) fn forget(&mut self, ino: INodeNo, lookups: u64) {
        let Some(inode) = self.all.get_mut(&ino) else { return };
        inode.lookups = inode.lookups.saturating_sub(lookups);
        if inode.lookups == 0 && !self.contents.contains_key(&ino) {
            if self.by_path.get(&inode.path) == Some(&ino) {
                self.by_path.remove(&inode.path);
            }
            self.all.remove(&ino);
        }
    }

    pub(super) fn content(&mut self, ino: INodeNo) -> Option<&mut Content> {
        self.contents.get_mut(&ino)
    }

    pub(super) fn stat_open(&self, ino: INodeNo) -> Option<FileAttr> {
        let open = self.contents.get(&ino)?;
        let stat = open.attributes.stat(ino, FileType::RegularFile, open.data.len() as u64);
        Some(FileAttr { nlink: u32::from(!open.is_removed), ..stat })
    }

    /// Bytes by which open files may grow.
    pub(super) fn remaining(&self) -> usize {
        MAX_OPEN_BYTES.saturating_sub(self.contents.values().map(|it| it.data.len()).sum())
    }

    /// Adds a handle. `content` is dropped if the file is open already.
    pub(super) fn open(&mut self, handle: Handle, content: Content) -> Result<FileHandle> {
        if self.files.len() >= MAX_HANDLES {
            return Err(Errno::ENFILE);
        }
        if !self.contents.contains_key(&handle.ino) && content.data.len() > self.remaining() {
            return Err(Errno::ENOMEM);
        }
        self.contents.entry(handle.ino).or_insert(content);
        let number = FileHandle(self.next());
        self.files.insert(number, handle);
        Ok(number)
    }

    pub(super) fn handle(&self, number: FileHandle) -> Result<Handle> {
        self.files.get(&number).copied().ok_or(Errno::EBADF)
    }

    pub(super) fn handles(&self) -> Vec<FileHandle> {
        self.files.keys().copied().collect()
    }

    /// Makes a handle a reader. Returns its inode if it was the last writer.
    pub(super) fn stop_writing(&mut self, number: FileHandle) -> Option<INodeNo> {
        let handle = self.files.get_mut(&number)?;
        let ino = handle.writer.take().map(|_| handle.ino)?;
        self.files.values().all(|other| other.ino != ino || other.writer.is_none()).then_some(ino)
    }

    /// Closes a file or a folder.
    pub(super) fn close(&mut self, number: FileHandle) {
        self.folders.remove(&number);
        if let Some(Handle { ino, .. }) = self.files.remove(&number)
            && self.files.values().all(|other| other.ino != ino)
        {
            self.contents.remove(&ino);
            self.forget(ino, 0);
        }
    }

    pub(super) fn open_folder(&mut self) -> Result<FileHandle> {
        if self.folders.len() >= MAX_HANDLES {
            return Err(Errno::ENFILE);
        }
        let number = FileHandle(self.next());
        self.folders.insert(number, Names::default());
        Ok(number)
    }

    pub(super) fn names(&self, number: FileHandle) -> Result<Names> {
        self.folders.get(&number).cloned().ok_or(Errno::EBADF)
    }

    pub(super) fn set_names(&mut self, number: FileHandle, names: Names) -> Result<()> {
        if self.folders.values().chain([&names]).map(|it| it.len()).sum::<usize>() > MAX_OPEN_LISTED
        {
            return Err(Errno::ENOMEM);
        }
        *self.folders.get_mut(&number).ok_or(Errno::EBADF)? = names;
        Ok(())
    }

    pub(super) fn has_local_folder(&self, path: &KeyPath) -> bool {
        self.local_folders.contains(path)
    }

    pub(super) fn add_local_folder(&mut self, path: KeyPath) -> Result<()> {
        if self.local_folders.len() >= MAX_LOCAL_FOLDERS {
            return Err(Errno::ENOSPC);
        }
        self.local_folders.insert(path);
        Ok(())
    }

    /// The open files that a path covers.
    fn open_in(&self, path: &KeyPath) -> Vec<INodeNo> {
        let is_covered = |ino: &INodeNo| self.get(*ino).is_ok_and(|inode| path.covers(&inode.path));
        self.contents.keys().copied().filter(is_covered).collect()
    }

    /// The files with unsaved changes that a path covers.
    pub(super) fn pending_in(&self, path: &KeyPath) -> Vec<INodeNo> {
        let is_pending = |ino: &INodeNo| self.contents.get(ino).is_some_and(Content::is_pending);
        self.open_in(path).into_iter().filter(is_pending).collect()
    }

    /// The entries of a folder that the cluster may not have.
    pub(super) fn local_entries(&self, folder: &KeyPath) -> Listing {
        let files = self.pending_in(folder).into_iter().filter_map(|ino| self.get(ino).ok());
        let files = files.map(|inode| (&inode.path, inode.kind));
        let all = files.chain(self.local_folders.iter().map(|path| (path, FileType::Directory)));
        let own = all.filter(|(path, _)| folder.towards(&path.bytes).as_ref() == Some(path));
        own.map(|(path, kind)| (path.clone(), kind)).collect()
    }

    /// Notes that a file or an empty folder was deleted.
    pub(super) fn remove(&mut self, path: &KeyPath) {
        self.by_path.remove(path);
        self.local_folders.remove(path);
        for ino in self.open_in(path) {
            self.contents.entry(ino).and_modify(|open| open.is_removed = true);
        }
    }

    /// Notes a rename at `revision`. `before` has the earlier revisions of the moved keys.
    pub(super) fn rename(
        &mut self,
        (from, to): (&KeyPath, &KeyPath),
        before: &HashMap<KeyPath, Revision>,
        revision: Revision,
    ) {
        self.remove(to);
        let candidates: Vec<_> = if from.is_folder {
            self.all.keys().copied().collect()
        } else {
            self.open_in(from).into_iter().chain(self.number(from)).collect()
        };
        for ino in candidates {
            let Some(inode) = self.all.get_mut(&ino) else { continue };
            let Some(new) = inode.path.moved(from, to) else { continue };
            let old = std::mem::replace(&mut inode.path, new.clone());
            if self.number(&old) == Some(ino) {
                self.by_path.remove(&old);
                self.by_path.insert(new, ino);
            }
            if let Some(open) =
                self.content(ino).filter(|it| before.get(&old) == Some(&it.revision))
            {
                open.revision = revision;
            }
        }
        let folders = self.local_folders.drain().map(|path| path.moved(from, to).unwrap_or(path));
        self.local_folders = folders.collect();
    }
}
