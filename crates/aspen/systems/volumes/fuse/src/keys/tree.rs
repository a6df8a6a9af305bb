//! Finds, creates and removes folder entries in a mount of keys, and answers `stat`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Instant;

use aspen_api::Revision;
use aspen_api::kv::Lifetime;
use fuser::asynchronous::{Result, SetAttr};
use fuser::{Errno, FileAttr, FileHandle, FileType, INodeNo, TimeOrNow};
use net_types::lock;

use super::attributes::{Attributes, Entry, MODE_BITS, now_ns, to_ns};
use super::inodes::Names;
use super::path::KeyPath;
use super::{Keys, listing};
use crate::limits::MAX_CACHE_AGE;

impl Keys {
    pub(super) fn child(&self, parent: INodeNo, name: &OsStr, is_folder: bool) -> Result<KeyPath> {
        self.inodes().path(parent)?.child(name.as_bytes(), is_folder)
    }

    /// The cluster's entry, or else an empty folder that only this mount knows.
    pub(super) fn or_local(&self, path: &KeyPath, stored: Option<Entry>) -> Option<Entry> {
        stored.or_else(|| self.inodes().has_local_folder(path).then(Entry::plain_folder))
    }

    /// The folder with a name, if it exists. A folder comes before a key with the same name.
    pub(super) async fn folder(
        &self,
        parent: INodeNo,
        name: &OsStr,
    ) -> Result<Option<(KeyPath, Entry)>> {
        let Ok(path) = self.child(parent, name, true) else { return Ok(None) };
        Ok(self.or_local(&path, self.store.entry(&path).await?).map(|entry| (path, entry)))
    }

    pub(super) async fn look_up(&self, parent: INodeNo, name: &OsStr) -> Result<FileAttr> {
        if let Some((path, entry)) = self.folder(parent, name).await? {
            return Ok(self.inodes().look_up(path, &entry));
        }
        let path = self.child(parent, name, false);
        let path = path.map_err(|it| if it == Errno::EINVAL { Errno::ENOENT } else { it })?;
        if let Some(pending) = self.inodes().look_up_pending(&path) {
            return Ok(pending);
        }
        let entry = self.store.entry(&path).await?.ok_or(Errno::ENOENT)?;
        Ok(self.inodes().look_up(path, &entry))
    }

    /// The entry of an inode. After `ESTALE`, the kernel looks the name up again.
    pub(super) async fn entry(&self, ino: INodeNo) -> Result<Entry> {
        let (path, kind) = self.inodes().get(ino).map(|inode| (inode.path.clone(), inode.kind))?;
        let entry = self.or_local(&path, self.store.entry(&path).await?);
        entry.filter(|entry| entry.kind() == kind).ok_or(Errno::ESTALE)
    }

    pub(super) async fn stat(&self, ino: INodeNo) -> Result<FileAttr> {
        if let Some(open) = self.inodes().stat_open(ino) {
            return Ok(open);
        }
        if ino != INodeNo::ROOT {
            return Ok(self.entry(ino).await?.stat(ino));
        }
        // `umount`, and `ls` in the folder above, have to work without a cluster.
        if lock(&self.store.cache).is_current(Instant::now())
            && let Ok(Ok(root)) = tokio::time::timeout(MAX_CACHE_AGE, self.entry(ino)).await
        {
            self.inodes().root = root;
        }
        Ok(self.inodes().root.stat(ino))
    }

    pub(super) async fn attributes(&self, ino: INodeNo) -> Result<Attributes> {
        if let Some(open) = self.inodes().content(ino) {
            return Ok(open.attributes.clone());
        }
        Ok(self.entry(ino).await?.attributes)
    }

    pub(super) fn stores_attributes(&self, ino: INodeNo) -> bool {
        self.inodes().get(ino).is_ok_and(|inode| self.store.attributes_key(&inode.path).is_some())
    }

    pub(super) async fn set_stat(
        self: &Arc<Self>,
        ino: INodeNo,
        wanted: SetAttr,
        is_open: bool,
    ) -> Result<FileAttr> {
        let old = self.stat(ino).await?;
        let mode = wanted.mode.map(|it| it.bits()).filter(|it| *it != old.perm).map(u32::from);
        let has_date = matches!(wanted.mtime, Some(TimeOrNow::SpecificTime(_)));
        if wanted.uid.is_some_and(|uid| uid != old.uid)
            || wanted.gid.is_some_and(|gid| gid != old.gid)
            || mode.is_some_and(|mode| mode & !MODE_BITS != 0)
            || (mode.is_some() || has_date) && !self.stores_attributes(ino)
        {
            return Err(Errno::EPERM);
        }
        match wanted.size {
            Some(size) if is_open => {
                self.edit(ino, |content, remaining| content.resize(size, remaining))?;
            }
            Some(size) => self.truncate(ino, size).await?,
            None => {}
        }
        let modified_ns = match wanted.mtime {
            Some(TimeOrNow::SpecificTime(time)) => Some(to_ns(time)),
            Some(TimeOrNow::Now) if wanted.size.is_none() => Some(now_ns()),
            _ => None,
        };
        if mode.is_some() || modified_ns.is_some() {
            let change = |attributes: &mut Attributes| {
                attributes.mode = mode.unwrap_or(attributes.mode);
                attributes.modified_ns = modified_ns.unwrap_or(attributes.modified_ns);
                Ok(())
            };
            self.change_attributes(ino, change).await?;
        }
        self.stat(ino).await
    }

    /// The entries of an open folder. Reading from the start lists the folder again.
    pub(super) async fn names(
        &self,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
    ) -> Result<Names> {
        let known = self.inodes().names(handle)?;
        if offset > 0 && !known.is_empty() {
            return Ok(known);
        }
        let folder = self.inodes().path(ino)?;
        let mut all = self.inodes().local_entries(&folder);
        all.extend(
            self.store.listing(&folder).await?.iter().map(|(path, kind)| (path.clone(), *kind)),
        );
        let dots = [".", ".."].map(|name| (Vec::from(name), FileType::Directory));
        let names = Names::new(dots.into_iter().chain(listing::names(&folder, &all)).collect());
        self.inodes().set_names(handle, names.clone())?;
        Ok(names)
    }

    pub(super) async fn make_link(&self, path: KeyPath, target: &[u8]) -> Result<FileAttr> {
        self.store.attributes_key(&path).ok_or(Errno::EPERM)?;
        let attributes = Attributes { is_link: true, ..Attributes::new(MODE_BITS) };
        self.create_key(&path, target.to_vec().into(), &attributes).await?;
        let ino = self.inodes().add(path, FileType::Symlink);
        Ok(attributes.stat(ino, FileType::Symlink, target.len() as u64))
    }

    pub(super) async fn make_folder(&self, path: KeyPath, mode: u32) -> Result<FileAttr> {
        self.check_writable(&path).await?;
        let _guard = self.lock_tree().await?;
        self.keep_ancestors(&path).await?;
        let attributes = Attributes::new(mode);
        if !self.keep_folder(&path, &attributes).await? {
            return Err(Errno::EEXIST);
        }
        Ok(attributes.stat(self.inodes().add(path, FileType::Directory), FileType::Directory, 0))
    }

    /// Lets a folder exist without keys. Returns `false` if the cluster has its attributes already.
    async fn keep_folder(&self, path: &KeyPath, attributes: &Attributes) -> Result<bool> {
        let writes = self.store.set(path, None, attributes, Lifetime::Forever {})?;
        if writes.is_empty() {
            return self.inodes().add_local_folder(path.clone()).map(|()| true);
        }
        let absent = self.store.guards(path, &Entry::plain_folder())?;
        Ok(self.store.commit(absent, writes).await?.is_some())
    }

    /// An empty folder has to stay reachable when the folders around it lose their keys.
    pub(super) async fn keep_ancestors(&self, path: &KeyPath) -> Result<()> {
        for folder in path.ancestors(&self.store.root).iter().rev() {
            if self
                .store
                .entry(folder)
                .await?
                .is_none_or(|it| it.attributes_revision == Revision(0))
            {
                self.keep_folder(folder, &Attributes::new(Attributes::plain(true).mode)).await?;
            }
        }
        Ok(())
    }

    /// Keeps showing the folders that have lost their last key with `path`: `rm -r` removes them next.
    pub(super) async fn keep_emptied(&self, path: &KeyPath) {
        for folder in path.ancestors(&self.store.root) {
            if !matches!(self.store.entry(&folder).await, Ok(None))
                || self.inodes().add_local_folder(folder).is_err()
            {
                break;
            }
        }
    }

    /// Fails unless a folder is empty, and this mount can delete its attributes.
    pub(super) async fn check_removable(&self, folder: &KeyPath) -> Result<()> {
        let is_empty_here = self.inodes().local_entries(folder).is_empty();
        if !is_empty_here || !self.store.read_listing(folder).await?.is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        if !self.store.writes_attributes && self.store.read(folder).await?.is_some() {
            return Err(Errno::EACCES);
        }
        Ok(())
    }

    /// Removes a file or an empty folder.
    pub(super) async fn remove(&self, path: KeyPath) -> Result<()> {
        let _guard = self.lock_tree().await?;
        if path.is_folder {
            self.check_removable(&path).await?;
        }
        let writes = self.store.delete(&path)?;
        if !writes.is_empty() {
            self.store.commit(Vec::new(), writes).await?;
        }
        self.inodes().remove(&path);
        self.keep_emptied(&path).await;
        Ok(())
    }
}
