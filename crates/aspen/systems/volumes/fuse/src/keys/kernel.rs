//! Handles the kernel's FUSE calls for a mount of keys. A signal can interrupt each call that waits for the
//! cluster.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_volumes_mount::{abandonable, interruptible};
use fuser::asynchronous::{
    AsyncFilesystem, AttrResponse, DirEntList, DirEntListBuilder, EntryResponse, OpenResponse,
    ReadResponse, RequestContext as Call, Result, SetAttr, WriteData,
};
use fuser::{
    Errno, FileAttr, FileHandle, FileType, FopenFlags, Forget, Generation, INodeNo, InitFlags,
    KernelConfig, LockOwner, Mode, OpenAccMode, OpenFlags, Owner, RenameFlags, WriteFlags,
    XattrFlags,
};
use rustix::fs::OFlags;

use super::MountedKeys;

/// The inode in a listing for a name that was not looked up, as in libfuse.
const UNKNOWN_INODE: INodeNo = INodeNo(0xffff_ffff);
/// The kernel reads the target of a link into one page.
const PATH_MAX: u64 = 4_096;

fn found(stat: FileAttr) -> EntryResponse {
    EntryResponse::new(Duration::ZERO, Duration::ZERO, stat, Generation(0))
}

fn bits(flags: OpenFlags) -> OFlags {
    OFlags::from_bits_retain(flags.0.cast_unsigned())
}

/// Writers bypass the page cache, so that no write arrives after `close`.
fn opened(handle: FileHandle, flags: OpenFlags) -> OpenResponse {
    let is_reader = flags.acc_mode() == OpenAccMode::O_RDONLY;
    OpenResponse::new(
        handle,
        if is_reader { FopenFlags::empty() } else { FopenFlags::FOPEN_DIRECT_IO },
    )
}

/// Other namespaces grant rights, such as `security.capability`.
fn xattr_name(name: &OsStr) -> Result<&[u8]> {
    Some(name.as_bytes()).filter(|name| name.starts_with(b"user.")).ok_or(Errno::ENOTSUP)
}

impl AsyncFilesystem for MountedKeys {
    async fn init(&self, config: &mut KernelConfig) -> io::Result<()> {
        // Without the first, `>` would store an empty value before it opens the file.
        let needed = InitFlags::FUSE_ATOMIC_O_TRUNC | InitFlags::FUSE_PARALLEL_DIROPS;
        config
            .add_capabilities(needed)
            .map_err(|it| io::Error::other(format!("the kernel lacks {it:?}")))
    }

    async fn lookup(&self, call: &Call, parent: INodeNo, name: &OsStr) -> Result<EntryResponse> {
        interruptible(call, self.0.look_up(parent, name)).await.map(found)
    }

    async fn forget(&self, forgets: &[Forget]) {
        forgets.iter().for_each(|it| self.0.inodes().forget(it.ino(), it.nlookup()));
    }

    async fn getattr(
        &self,
        call: &Call,
        ino: INodeNo,
        _: Option<FileHandle>,
    ) -> Result<AttrResponse> {
        Ok(AttrResponse::new(Duration::ZERO, interruptible(call, self.0.stat(ino)).await?))
    }

    async fn setattr(
        &self,
        call: &Call,
        ino: INodeNo,
        wanted: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
    ) -> Result<AttrResponse> {
        let stat = interruptible(call, self.0.set_stat(ino, wanted, handle.is_some())).await?;
        Ok(AttrResponse::new(Duration::ZERO, stat))
    }

    async fn readlink(&self, call: &Call, ino: INodeNo) -> Result<PathBuf> {
        let entry = interruptible(call, self.0.entry(ino)).await?;
        if entry.size() >= PATH_MAX {
            return Err(Errno::ENAMETOOLONG);
        }
        let target = interruptible(call, self.0.store.value(entry.item.as_ref())).await?;
        Ok(OsStr::from_bytes(&target).into())
    }

    async fn mknod(
        &self,
        _: &Call,
        _: INodeNo,
        _: &OsStr,
        _: FileType,
        _: Mode,
        _: Mode,
        _: u32,
        _: Owner,
    ) -> Result<EntryResponse> {
        Err(Errno::EPERM)
    }

    async fn link(&self, _: &Call, _: INodeNo, _: INodeNo, _: &OsStr) -> Result<EntryResponse> {
        Err(Errno::EPERM)
    }

    async fn mkdir(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
    ) -> Result<EntryResponse> {
        let path = self.0.child(parent, name, true)?;
        abandonable(call, self.0.make_folder(path, mode.bits().into())).await.map(found)
    }

    async fn symlink(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        _: Owner,
    ) -> Result<EntryResponse> {
        let path = self.0.child(parent, name, false)?;
        abandonable(call, self.0.make_link(path, target.as_os_str().as_bytes())).await.map(found)
    }

    async fn create(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        flags: OpenFlags,
        _: bool,
        _: Owner,
    ) -> Result<(EntryResponse, OpenResponse)> {
        let path = self.0.child(parent, name, false)?;
        let created = self.0.create(path, mode.bits().into(), bits(flags), call.pid());
        let (stat, handle) = interruptible(call, created).await?;
        Ok((found(stat), opened(handle, flags)))
    }

    async fn unlink(&self, call: &Call, parent: INodeNo, name: &OsStr) -> Result<()> {
        abandonable(call, self.0.remove(self.0.child(parent, name, false)?)).await
    }

    async fn rmdir(&self, call: &Call, parent: INodeNo, name: &OsStr) -> Result<()> {
        abandonable(call, self.0.remove(self.0.child(parent, name, true)?)).await
    }

    async fn rename(
        &self,
        call: &Call,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
    ) -> Result<()> {
        if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
            return Err(Errno::EINVAL);
        }
        let is_folder = interruptible(call, self.0.folder(parent, name)).await?.is_some();
        let from = self.0.child(parent, name, is_folder)?;
        let to = self.0.child(new_parent, new_name, is_folder)?;
        // An interrupted rename continues, since open files have to learn their new keys.
        let keys = self.0.clone();
        let task = net_task::spawn(async move { keys.rename(&from, &to, flags.is_empty()).await });
        interruptible(call, async { task.await.unwrap_or(Err(Errno::EIO)) }).await
    }

    async fn open(
        &self,
        call: &Call,
        ino: INodeNo,
        flags: OpenFlags,
        _: bool,
    ) -> Result<OpenResponse> {
        Ok(opened(interruptible(call, self.0.open(ino, bits(flags), call.pid())).await?, flags))
    }

    async fn release(
        &self,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
    ) -> Result<()> {
        self.0.release(handle).await;
        Ok(())
    }

    async fn read(
        &self,
        _: &Call,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<ReadResponse> {
        Ok(ReadResponse::new(self.0.inodes().content(ino).ok_or(Errno::EBADF)?.read(offset, size)))
    }

    async fn write(
        &self,
        call: &Call,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: WriteData,
        _: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<u32> {
        let offset = (!bits(flags).contains(OFlags::APPEND)).then_some(offset);
        self.0.edit(ino, |content, remaining| content.write(offset, &data, remaining))?;
        if bits(flags).intersects(OFlags::SYNC) {
            abandonable(call, self.0.sync(ino)).await?;
        }
        Ok(data.len() as u32)
    }

    async fn flush(&self, call: &Call, _: INodeNo, handle: FileHandle, _: LockOwner) -> Result<()> {
        abandonable(call, self.0.flush(handle)).await
    }

    async fn fsync(&self, call: &Call, ino: INodeNo, _: FileHandle, _: bool) -> Result<()> {
        interruptible(call, self.0.sync(ino)).await
    }

    async fn opendir(&self, _: &Call, _: INodeNo, _: OpenFlags) -> Result<OpenResponse> {
        Ok(OpenResponse::new(self.0.inodes().open_folder()?, FopenFlags::empty()))
    }

    async fn readdir(
        &self,
        call: &Call,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut list: DirEntListBuilder,
    ) -> Result<DirEntList> {
        let names = interruptible(call, self.0.names(ino, handle, offset)).await?;
        let inodes = self.0.inodes();
        let folder = inodes.path(ino)?;
        for (at, (name, kind)) in names.iter().enumerate().skip(offset as usize) {
            let path = folder.child(name, *kind == FileType::Directory).ok();
            let number = path.and_then(|path| inodes.number(&path)).unwrap_or(UNKNOWN_INODE);
            if list.add(at as u64 + 1, OsStr::from_bytes(name), number, *kind).is_err() {
                break;
            }
        }
        Ok(list.build())
    }

    async fn releasedir(&self, _: INodeNo, handle: FileHandle, _: OpenFlags) -> Result<()> {
        self.0.inodes().close(handle);
        Ok(())
    }

    async fn setxattr(
        &self,
        call: &Call,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
    ) -> Result<()> {
        let name = xattr_name(name)?;
        if !self.0.stores_attributes(ino) {
            return Err(Errno::ENOTSUP);
        }
        interruptible(call, self.0.change_attributes(ino, |it| it.set_xattr(name, value, flags)))
            .await
    }

    async fn getxattr(&self, call: &Call, ino: INodeNo, name: &OsStr) -> Result<Vec<u8>> {
        let name = xattr_name(name)?;
        let all = interruptible(call, self.0.attributes(ino)).await?.xattrs;
        all.iter().find(|it| it.name == name).map(|it| it.value.to_vec()).ok_or(Errno::NO_XATTR)
    }

    async fn listxattr(&self, call: &Call, ino: INodeNo) -> Result<Vec<OsString>> {
        let all = interruptible(call, self.0.attributes(ino)).await?.xattrs;
        Ok(all.iter().map(|it| OsStr::from_bytes(&it.name).to_owned()).collect())
    }

    async fn removexattr(&self, call: &Call, ino: INodeNo, name: &OsStr) -> Result<()> {
        let name = xattr_name(name)?;
        if !self.0.stores_attributes(ino) {
            return Err(Errno::ENOTSUP);
        }
        interruptible(call, self.0.change_attributes(ino, |it| it.remove_xattr(name))).await
    }
}
