//! Opens, changes and saves files in a mount of keys.

use std::sync::Arc;

use aspen_api::Revision;
use aspen_api::kv::{Lifetime, ReadKey, WriteOperation};
use aspen_blobs::{Hold, large};
use aspen_volumes_mount::errno;
use bytes::Bytes;
use fuser::asynchronous::Result;
use fuser::{Errno, FileAttr, FileHandle, FileType, INodeNo};
use rustix::fs::OFlags;

use super::attributes::{Attributes, now_ns, revision_of};
use super::content::{Content, Unsaved};
use super::inodes::{Handle, Inodes};
use super::path::KeyPath;
use super::store::{dry_run, unchanged};
use super::{Keys, descriptors};
use crate::limits::MAX_ATTEMPTS;

/// Empties a file that was just opened.
fn blank(inodes: &mut Inodes, ino: INodeNo, unsaved: Unsaved) -> Result<()> {
    let content = inodes.content(ino).ok_or(Errno::EBADF)?;
    content.resize(0, 0)?;
    (content.unsaved, content.is_blank) = (Some(unsaved), true);
    Ok(())
}

impl Keys {
    /// Shells ignore errors of `close`, so `open` has to report a missing right or a lost cluster.
    pub(super) async fn check_writable(&self, path: &KeyPath) -> Result<()> {
        let check = dry_run([WriteOperation::set(path.key()?, "")]);
        self.store.repeat(check, true).await.map(drop).map_err(|error| errno(&error))
    }

    pub(super) async fn open(&self, ino: INodeNo, flags: OFlags, pid: u32) -> Result<FileHandle> {
        let writer = flags.intersects(OFlags::WRONLY | OFlags::RDWR | OFlags::TRUNC).then_some(pid);
        let path = self.inodes().path(ino)?;
        if writer.is_some() {
            self.check_writable(&path).await?;
        }
        let shared = self.inodes().content(ino).cloned();
        let content = match shared {
            Some(content) => content,
            None => {
                let entry = self.entry(ino).await?;
                let item = entry.item.as_ref().filter(|_| !flags.contains(OFlags::TRUNC));
                Content::new(
                    self.store.value(item).await?,
                    entry.attributes.clone(),
                    entry.revision(),
                )
            }
        };
        let mut inodes = self.inodes();
        let handle = inodes.open(Handle { ino, writer }, content)?;
        if flags.contains(OFlags::TRUNC) {
            blank(&mut inodes, ino, Unsaved::Replaced)?;
        }
        Ok(handle)
    }

    /// Only `O_EXCL` creates the key at once: that is how it excludes other machines.
    pub(super) async fn create(
        &self,
        path: KeyPath,
        mode: u32,
        flags: OFlags,
        pid: u32,
    ) -> Result<(FileAttr, FileHandle)> {
        let has_mode = self.store.attributes_key(&path).is_some();
        let attributes =
            Attributes::new(if has_mode { mode } else { Attributes::plain(false).mode });
        let revision = if flags.contains(OFlags::EXCL) {
            self.create_key(&path, Bytes::new(), &attributes).await?
        } else {
            self.check_writable(&path).await.map(|()| Revision(0))?
        };
        let mut inodes = self.inodes();
        let ino = inodes.add(path, FileType::RegularFile);
        let content = Content::new(Bytes::new(), attributes, revision);
        let opened = inodes.open(Handle { ino, writer: Some(pid) }, content);
        let handle = opened.inspect_err(|_| inodes.forget(ino, 1))?;
        if !flags.contains(OFlags::EXCL) {
            let replaces = flags.contains(OFlags::TRUNC);
            blank(
                &mut inodes,
                ino,
                if replaces { Unsaved::Replaced } else { Unsaved::Appended(0) },
            )?;
        }
        Ok((inodes.stat_open(ino).ok_or(Errno::EBADF)?, handle))
    }

    pub(super) async fn create_key(
        &self,
        path: &KeyPath,
        value: Bytes,
        attributes: &Attributes,
    ) -> Result<Revision> {
        let _guard = self.lock_tree().await?;
        let created = self.swap(path, Revision(0), value, (attributes, Lifetime::Forever {}));
        created.await?.ok_or(Errno::EEXIST)
    }

    /// Saves a file when a descriptor closes, unless more writes are to be expected.
    pub(super) async fn flush(self: &Arc<Self>, handle: FileHandle) -> Result<()> {
        let Handle { ino, writer } = self.inodes().handle(handle)?;
        let is_due =
            self.inodes().content(ino).is_some_and(|it| it.unsaved.is_some() && !it.is_blank);
        let Some(pid) = writer.filter(|_| is_due) else { return Ok(()) };
        if descriptors::is_writing(pid, self.mount_point.clone(), ino).await {
            return Ok(());
        }
        self.sync(ino).await
    }

    /// Saves a file. The save continues if a signal interrupts the caller.
    pub(super) async fn sync(self: &Arc<Self>, ino: INodeNo) -> Result<()> {
        let keys = self.clone();
        let saving = net_task::spawn(async move {
            let _guard = keys.lock_tree().await?;
            keys.save(ino).await
        });
        saving.await.unwrap_or(Err(Errno::EIO))
    }

    pub(super) async fn release(self: &Arc<Self>, handle: FileHandle) {
        let written = self.inodes().stop_writing(handle);
        let is_pending =
            |ino: &INodeNo| self.inodes().content(*ino).is_some_and(|it| it.is_pending());
        if let Some(ino) = written.filter(is_pending) {
            // No program waits for this, and `save` logs its errors.
            let _guard = self.changing.lock().await;
            let _ = self.save(ino).await;
        }
        self.inodes().close(handle);
    }

    /// Saves the unsaved changes of a file, if any. The caller has the turn.
    pub(super) async fn save(&self, ino: INodeNo) -> Result<()> {
        let copy = self.inodes().content(ino).cloned();
        let Some(copy) = copy.filter(|it| it.unsaved.is_some() && !it.is_removed) else {
            return Ok(());
        };
        let path = self.inodes().path(ino)?;
        let result = self.write_back(&path, &copy).await;
        if let Some(content) = self.inodes().content(ino) {
            match result {
                Ok(revision) => content.saved(&copy, revision),
                Err(_) => content.failed(&copy),
            }
        }
        result.map(drop).inspect_err(|errno| {
            tracing::warn!(
                "cannot save {path}: {}",
                std::io::Error::from_raw_os_error(errno.code())
            );
        })
    }

    /// Returns the revision that the content stands for afterwards.
    async fn write_back(&self, path: &KeyPath, content: &Content) -> Result<Revision> {
        for _ in 0..MAX_ATTEMPTS {
            let item = self.store.send(ReadKey::newest(path.key()?)).await?.item;
            let item = item.as_ref();
            let current = revision_of(item);
            let merged = match content.unsaved.filter(|_| current != content.revision) {
                None | Some(Unsaved::Replaced) => None,
                Some(Unsaved::Edited) => return Err(Errno::ESTALE),
                Some(Unsaved::Appended(from)) => {
                    let tail = content.data.get(from..).unwrap_or_default();
                    Some(Bytes::from([&self.store.value(item).await?, tail].concat()))
                }
            };
            let value = merged.as_ref().unwrap_or(&content.data).clone();
            let details = (&content.attributes, self.store.read_lifetime(item).await?);
            if let Some(revision) = self.swap(path, current, value, details).await? {
                return Ok(merged.map_or(revision, |_| content.revision));
            }
        }
        Err(Errno::EBUSY)
    }

    /// Sets a value of any size, if the key still has the expected revision.
    async fn swap(
        &self,
        path: &KeyPath,
        expected: Revision,
        value: Bytes,
        (attributes, lifetime): (&Attributes, Lifetime),
    ) -> Result<Option<Revision>> {
        let upload = |_| async {
            let mut hold = Hold::default();
            Ok((large::stored(&self.store.client, value.clone(), &mut hold).await?, hold))
        };
        let uploaded = self.store.retries.run(upload, |_| true).await;
        let (value, hold) = uploaded.map_err(|error| errno(&error))?;
        let writes = self.store.set(path, Some(value), attributes, lifetime)?;
        let revision = self.store.commit(vec![unchanged(path.key()?, expected)], writes).await?;
        hold.end().await;
        Ok(revision)
    }

    /// Changes the content of an open file, which may grow by the given bytes.
    pub(super) fn edit(
        &self,
        ino: INodeNo,
        edit: impl FnOnce(&mut Content, usize) -> Result<()>,
    ) -> Result<()> {
        let mut inodes = self.inodes();
        let remaining = inodes.remaining();
        edit(inodes.content(ino).ok_or(Errno::EBADF)?, remaining)
    }

    /// Truncates a file by its name. It runs as a task, so that a signal cannot leave its handle open.
    pub(super) async fn truncate(self: &Arc<Self>, ino: INodeNo, size: u64) -> Result<()> {
        let keys = self.clone();
        let task = net_task::spawn(async move {
            let handle = keys.open(ino, OFlags::WRONLY, 0).await?;
            let result = match keys.edit(ino, |content, remaining| content.resize(size, remaining))
            {
                Ok(()) => keys.sync(ino).await,
                failed => failed,
            };
            keys.release(handle).await;
            result
        });
        task.await.unwrap_or(Err(Errno::EIO))
    }

    /// Changes attributes: together with unsaved content, or else at once. Watchers of the key see nothing.
    pub(super) async fn change_attributes(
        &self,
        ino: INodeNo,
        change: impl Fn(&mut Attributes) -> Result<()>,
    ) -> Result<()> {
        let changed = |old: &Attributes| {
            let mut new = Attributes { changed_ns: now_ns(), ..old.clone() };
            change(&mut new).map(|()| new)
        };
        let _guard = self.lock_tree().await?;
        if let Some(open) = self.inodes().content(ino).filter(|it| it.is_pending() || it.is_removed)
        {
            open.attributes = changed(&open.attributes)?;
            open.count_edit();
            return Ok(());
        }
        let path = self.inodes().path(ino)?;
        self.store.attributes_key(&path).ok_or(Errno::EPERM)?;
        for _ in 0..MAX_ATTEMPTS {
            let entry = self.or_local(&path, self.store.read(&path).await?).ok_or(Errno::ESTALE)?;
            let attributes = changed(&entry.attributes)?;
            let lifetime = self.store.read_lifetime(entry.item.as_ref()).await?;
            let writes = self.store.set(&path, None, &attributes, lifetime)?;
            if path.is_folder {
                self.keep_ancestors(&path).await?;
            }
            if self.store.commit(self.store.guards(&path, &entry)?, writes).await?.is_some() {
                if let Some(open) = self.inodes().content(ino) {
                    open.attributes = attributes;
                }
                return Ok(());
            }
        }
        Err(Errno::EBUSY)
    }
}
