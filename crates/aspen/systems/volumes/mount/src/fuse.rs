//! Translates the kernel's FUSE requests. `fallocate` is missing on purpose: the cluster cannot reserve space.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use aspen_volumes::limits::{MAX_FILE_NAME_BYTES, MAX_LINK_TARGET_BYTES};
use aspen_volumes::{
    Attributes, Extent, FileKind, FileLock, Link, NewInode, RenameMode, ShowVolume, Timestamp,
};
use bytes::Bytes;
use fuser::asynchronous::{RequestContext as Context, *};
use fuser::*;

use crate::files::xattr_name;
use crate::lock_table::Held;
use crate::names::entry;
use crate::node::KINDS;
use crate::{MountedVolume, Result, abandonable, interruptible};

/// The unit of `statfs`.
const BLOCK_BYTES: u64 = 4_096;

fn new(kind: FileKind, mode: Mode, owner: Owner) -> NewInode {
    NewInode::plain(kind, mode.bits().into(), (owner.uid, owner.gid))
}

fn range(first: u64, last: u64, kind: LockType) -> FileLock {
    FileLock { first, last, is_exclusive: kind == LockType::Write, is_flock: false }
}

impl MountedVolume {
    async fn remove(
        &self,
        call: &Context,
        entry: aspen_volumes::Entry,
        is_folder: bool,
    ) -> Result<()> {
        interruptible(call, self.0.revalidate_entries(call, &[&entry])).await?;
        abandonable(call, self.0.remove(entry, is_folder)).await
    }

    async fn set_lock(
        &self,
        call: &Context,
        inode: INodeNo,
        held: Held,
        kind: LockType,
        waits: bool,
    ) -> Result<()> {
        match kind {
            LockType::Unlock => return interruptible(call, self.0.unlock(held)).await,
            // Any signal ends this wait, as on a disk. Programs use an alarm as its timeout.
            _ if waits => call.interruptible(self.0.lock(held, true)).await??,
            _ => interruptible(call, self.0.lock(held, false)).await?,
        }
        // The new holder must see the writes of the previous holder.
        let node = self.0.nodes.get(inode.0)?;
        self.0.expire_attributes(&node);
        self.0.drop_stale_pages(&node).await
    }
}

impl AsyncFilesystem for MountedVolume {
    async fn init(&self, config: &mut KernelConfig) -> io::Result<()> {
        let needed = InitFlags::FUSE_POSIX_LOCKS
            | InitFlags::FUSE_FLOCK_LOCKS
            | InitFlags::FUSE_DO_READDIRPLUS
            | InitFlags::FUSE_AUTO_INVAL_DATA
            | InitFlags::FUSE_ATOMIC_O_TRUNC;
        let wanted = InitFlags::FUSE_PARALLEL_DIROPS
            | InitFlags::FUSE_CACHE_SYMLINKS
            | InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP;
        // A larger append would not be one change.
        config
            .set_max_write(1 << 20)
            .map_err(|most| io::Error::other(format!("FUSE writes only {most} bytes")))?;
        let flags = needed | (wanted & config.capabilities());
        self.0
            .can_bypass_cache
            .store(flags.contains(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP), Ordering::Relaxed);
        config
            .add_capabilities(flags)
            .map_err(|lacking| io::Error::other(format!("the kernel lacks {lacking:?}")))
    }

    async fn lookup(&self, call: &Context, folder: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        interruptible(call, self.0.lookup(call.pid(), entry(folder, name)?)).await
    }

    async fn forget(&self, forgets: &[Forget]) {
        forgets.iter().for_each(|forget| self.0.nodes.release(forget.ino().0, forget.nlookup()));
    }

    async fn getattr(
        &self,
        call: &Context,
        inode: INodeNo,
        _: Option<FileHandle>,
    ) -> Result<AttrResponse> {
        interruptible(call, self.0.attributes(inode)).await
    }

    async fn setattr(
        &self,
        call: &Context,
        inode: INodeNo,
        set: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
    ) -> Result<AttrResponse> {
        let node = self.0.nodes.get(inode.0)?;
        let now = Timestamp::now();
        let [accessed, modified] = [set.atime, set.mtime].map(|time| match time? {
            TimeOrNow::SpecificTime(time) => Some(time.into()),
            TimeOrNow::Now => Some(now),
        });
        let mode = set.mode.map(|mode| mode.bits().into());
        let attributes = Attributes { mode, uid: set.uid, gid: set.gid, accessed, modified };
        let update = async {
            match handle {
                Some(handle) => self.0.handle(handle)?.check()?,
                None if set.size.is_some() => self.0.revalidate(call.pid(), &node, None).await?,
                None => self.0.revalidate_unless_open(call.pid(), &node).await?,
            }
            self.0.update(&node, attributes, set.size).await?;
            Ok(self.0.fresh(inode).await?.attributes())
        };
        interruptible(call, update).await
    }

    async fn readlink(&self, _: &Context, inode: INodeNo) -> Result<PathBuf> {
        Ok(OsStr::from_bytes(&self.0.nodes.get(inode.0)?.state().inode.target).into())
    }

    async fn mknod(
        &self,
        call: &Context,
        folder: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        device: u32,
        owner: Owner,
    ) -> Result<EntryResponse> {
        let (kind, _) = KINDS.into_iter().find(|it| it.1 == kind).ok_or(Errno::EINVAL)?;
        let new = NewInode { device, ..new(kind, mode, owner) };
        abandonable(call, self.0.make(entry(folder, name)?, new)).await
    }

    async fn mkdir(
        &self,
        call: &Context,
        folder: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
    ) -> Result<EntryResponse> {
        let new = new(FileKind::Folder, mode, owner);
        abandonable(call, self.0.make(entry(folder, name)?, new)).await
    }

    async fn symlink(
        &self,
        call: &Context,
        folder: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
    ) -> Result<EntryResponse> {
        let target = Bytes::copy_from_slice(target.as_os_str().as_bytes());
        if target.len() > MAX_LINK_TARGET_BYTES {
            return Err(Errno::ENAMETOOLONG);
        }
        let new = NewInode { target, mode: 0o777, ..new(FileKind::Symlink, Mode::empty(), owner) };
        abandonable(call, self.0.make(entry(folder, name)?, new)).await
    }

    async fn create(
        &self,
        call: &Context,
        folder: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        flags: OpenFlags,
        _: bool,
        owner: Owner,
    ) -> Result<(EntryResponse, OpenResponse)> {
        let new = new(FileKind::File, mode, owner);
        abandonable(call, self.0.create(call.pid(), entry(folder, name)?, new, flags)).await
    }

    async fn unlink(&self, call: &Context, folder: INodeNo, name: &OsStr) -> Result<()> {
        self.remove(call, entry(folder, name)?, false).await
    }

    async fn rmdir(&self, call: &Context, folder: INodeNo, name: &OsStr) -> Result<()> {
        self.remove(call, entry(folder, name)?, true).await
    }

    async fn rename(
        &self,
        call: &Context,
        folder: INodeNo,
        name: &OsStr,
        new_folder: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
    ) -> Result<()> {
        let mode = match flags {
            RenameFlags::RENAME_NOREPLACE => RenameMode::NoReplace,
            RenameFlags::RENAME_EXCHANGE => RenameMode::Exchange,
            _ if flags.is_empty() => RenameMode::Replace,
            _ => return Err(Errno::EINVAL),
        };
        let from = entry(folder, name)?;
        let to = entry(new_folder, new_name)?;
        interruptible(call, self.0.revalidate_entries(call, &[&from, &to])).await?;
        abandonable(call, self.0.rename(from, to, mode)).await
    }

    async fn link(
        &self,
        call: &Context,
        inode: INodeNo,
        folder: INodeNo,
        name: &OsStr,
    ) -> Result<EntryResponse> {
        let link = Link { entry: entry(folder, name)?, inode: inode.0 };
        abandonable(call, self.0.link(call.pid(), link)).await
    }

    async fn open(
        &self,
        call: &Context,
        inode: INodeNo,
        flags: OpenFlags,
        _: bool,
    ) -> Result<OpenResponse> {
        interruptible(call, self.0.open(call, inode, flags)).await
    }

    async fn release(
        &self,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
    ) -> Result<()> {
        self.0.release(handle).await
    }

    async fn read(
        &self,
        call: &Context,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<ReadResponse> {
        let range = offset..offset.saturating_add(size.into());
        interruptible(call, self.0.read(handle, range)).await.map(ReadResponse::new)
    }

    async fn write(
        &self,
        call: &Context,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: WriteData,
        origin: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<u32> {
        let length = data.len() as u32;
        let extent = Extent::inline(offset, Bytes::from_owner(data));
        let node = &self.0.handle(handle)?.node;
        if origin.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
            interruptible(call, self.0.drop_privileges(node)).await?;
        }
        if origin.contains(WriteFlags::FUSE_WRITE_CACHE) {
            // The pages of a mapping must arrive even if their process was killed.
            return self.0.write(handle, extent, false).await.map(|()| length);
        }
        interruptible(call, self.0.write(handle, extent, flags.0 & libc::O_APPEND != 0)).await?;
        // The write is accepted, so the program must not repeat it after `EINTR`.
        abandonable(call, self.0.protect_readers(node)).await?;
        // Without its cache, the kernel leaves `O_SYNC` to the file system.
        if flags.0 & libc::O_DSYNC != 0 {
            abandonable(call, self.0.flush(node)).await?;
        }
        Ok(length)
    }

    async fn flush(
        &self,
        call: &Context,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
    ) -> Result<()> {
        abandonable(call, self.0.close_descriptor(handle, owner.0)).await
    }

    async fn fsync(&self, call: &Context, _: INodeNo, handle: FileHandle, _: bool) -> Result<()> {
        let handle = self.0.handle(handle)?;
        interruptible(call, self.0.flush(&handle.node)).await?;
        handle.check()
    }

    async fn getlk(
        &self,
        call: &Context,
        _: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: LockType,
    ) -> Result<Option<LockResponse>> {
        if kind == LockType::Unlock {
            return Err(Errno::EINVAL);
        }
        let held =
            Held { lock: range(first, last, kind), owner: owner.0, pid: 0, handle: handle.0 };
        Ok(interruptible(call, self.0.find_conflict(held)).await?.map(|(lock, pid)| {
            let kind = if lock.is_exclusive { LockType::Write } else { LockType::Read };
            LockResponse::new(lock.first, lock.last, kind, pid)
        }))
    }

    async fn setlk(
        &self,
        call: &Context,
        inode: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: LockType,
        pid: u32,
        is_attempt: bool,
    ) -> Result<()> {
        let held = Held { lock: range(first, last, kind), owner: owner.0, pid, handle: handle.0 };
        self.set_lock(call, inode, held, kind, !is_attempt).await
    }

    async fn flock(
        &self,
        call: &Context,
        inode: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        kind: LockType,
        pid: u32,
        is_attempt: bool,
    ) -> Result<()> {
        let lock = FileLock { is_flock: true, ..range(0, 0, kind) };
        let held = Held { lock, owner: owner.0, pid, handle: handle.0 };
        self.set_lock(call, inode, held, kind, !is_attempt).await
    }

    async fn opendir(
        &self,
        call: &Context,
        inode: INodeNo,
        flags: OpenFlags,
    ) -> Result<OpenResponse> {
        interruptible(call, self.0.open(call, inode, flags)).await
    }

    async fn readdirplus(
        &self,
        call: &Context,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        list: DirEntPlusListBuilder,
    ) -> Result<DirEntPlusList> {
        interruptible(call, self.0.list(handle, offset, list)).await
    }

    async fn releasedir(&self, _: INodeNo, handle: FileHandle, _: OpenFlags) -> Result<()> {
        self.0.release(handle).await
    }

    /// Each change of a folder is durable when its call returns.
    async fn fsyncdir(&self, _: &Context, _: INodeNo, _: FileHandle, _: bool) -> Result<()> {
        Ok(())
    }

    async fn syncfs(&self, call: &Context, _: INodeNo) -> Result<()> {
        interruptible(call, self.0.flush_all()).await
    }

    async fn statfs(&self, call: &Context, _: INodeNo) -> Result<StatfsResponse> {
        let info =
            interruptible(call, self.0.send(ShowVolume { name: self.0.volume.id().name })).await?;
        let mut it = StatfsResponse::default();
        let free = info.free_bytes / BLOCK_BYTES;
        (it.blocks, it.bfree, it.bavail) =
            (info.used_bytes.div_ceil(BLOCK_BYTES) + free, free, free);
        (it.files, it.ffree, it.namelen) = (info.inodes + free, free, MAX_FILE_NAME_BYTES as u32);
        (it.bsize, it.frsize) = (BLOCK_BYTES as u32, BLOCK_BYTES as u32);
        Ok(it)
    }

    async fn setxattr(
        &self,
        call: &Context,
        inode: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
    ) -> Result<()> {
        let must_exist = (!flags.is_empty()).then(|| flags.contains(XattrFlags::XATTR_REPLACE));
        abandonable(call, self.0.set_xattr(call.pid(), inode, name, Some(value), must_exist)).await
    }

    async fn removexattr(&self, call: &Context, inode: INodeNo, name: &OsStr) -> Result<()> {
        abandonable(call, self.0.set_xattr(call.pid(), inode, name, None, Some(true))).await
    }

    async fn getxattr(&self, call: &Context, inode: INodeNo, name: &OsStr) -> Result<Vec<u8>> {
        let name = xattr_name(name)?;
        let all = interruptible(call, self.0.xattrs(inode)).await?;
        all.into_iter().find(|it| it.name == name).map(|it| it.value.into()).ok_or(Errno::NO_XATTR)
    }

    async fn listxattr(&self, call: &Context, inode: INodeNo) -> Result<Vec<OsString>> {
        let mut all = interruptible(call, self.0.xattrs(inode)).await?;
        all.retain(|it| call.uid() == Some(0) || !it.name.starts_with(b"trusted."));
        Ok(all.iter().map(|it| OsStr::from_bytes(&it.name).into()).collect())
    }
}
