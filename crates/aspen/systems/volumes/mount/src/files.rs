//! Opens and closes files, and reads their attributes.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use aspen_volumes::limits::MAX_OPEN_FILES;
use aspen_volumes::*;
use bytes::Bytes;
use fuser::asynchronous::{AttrResponse, EntryResponse, OpenResponse, RequestContext};
use fuser::{Errno, FileHandle, FopenFlags, INodeNo, OpenAccMode, OpenFlags};
use net_types::lock;

use crate::folders::Listing;
use crate::limits::CACHE_TIME;
use crate::node::Node;
use crate::reads::{CatchUp, ReadAhead};
use crate::{Mount, Result};

/// An open file or folder.
pub(crate) struct Handle {
    pub(crate) node: Arc<Node>,
    pub(crate) is_writer: bool,
    /// Whether it reads through the page cache, although it could bypass it.
    pub(crate) is_cached: bool,
    pub(crate) has_written: AtomicBool,
    /// The foreign edits for which the kernel has dropped its pages when it opened the file.
    purged_edits: u64,
    /// How often the file had lost its locks before.
    pub(crate) lock_losses: u64,
    pub(crate) read_ahead: Mutex<ReadAhead>,
    pub(crate) catch_up: Mutex<CatchUp>,
    pub(crate) listing: tokio::sync::Mutex<Option<Listing>>,
}

#[derive(Default)]
pub(crate) struct Handles {
    last: u64,
    open: HashMap<u64, Arc<Handle>>,
    /// Nodes that are open, or whose locks the cluster still has. Each holds a reference.
    busy: HashMap<u64, Arc<Node>>,
}

impl Node {
    pub(crate) fn attributes(&self) -> AttrResponse {
        let mut state = self.state();
        AttrResponse::new(state.time_left(), state.tell())
    }
}

impl Handle {
    /// `EIO` if the file has lost a lock while it was open: its process must not take the contents for its own.
    pub(crate) fn check(&self) -> Result<()> {
        if self.node.state().locks.losses == self.lock_losses { Ok(()) } else { Err(Errno::EIO) }
    }
}

impl Mount {
    pub(crate) fn handle(&self, handle: FileHandle) -> Result<Arc<Handle>> {
        lock(&self.handles).open.get(&handle.0).cloned().ok_or(Errno::EBADF)
    }

    pub(crate) fn busy_nodes(&self) -> Vec<Arc<Node>> {
        lock(&self.handles).busy.values().cloned().collect()
    }

    pub(crate) fn release_if_idle(&self, node: &Node) {
        let mut handles = lock(&self.handles);
        let state = node.state();
        let is_idle = state.handles == 0 && !state.locks.is_unsynced;
        drop(state);
        if is_idle && handles.busy.remove(&node.number).is_some() {
            self.nodes.release(node.number, 1);
        }
    }

    fn check_capacity(&self) -> Result<()> {
        let handles = lock(&self.handles);
        if handles.open.len().max(handles.busy.len()) < MAX_OPEN_FILES {
            Ok(())
        } else {
            Err(Errno::ENFILE)
        }
    }

    fn add_handle(&self, node: &Arc<Node>, flags: OpenFlags) -> OpenResponse {
        let mut handles = lock(&self.handles);
        if handles.busy.insert(node.number, node.clone()).is_none() {
            self.nodes.retain(node.number);
        }
        let mut state = node.state();
        let is_writer = flags.acc_mode() != OpenAccMode::O_RDONLY;
        state.handles += 1;
        let mut options = FopenFlags::empty();
        options.set(FopenFlags::FOPEN_KEEP_CACHE, state.pages.purged_edits == state.foreign_edits);
        let is_file = !state.inode.is_folder();
        let can_bypass = self.can_bypass_cache.load(Ordering::Relaxed);
        let is_cached = is_file && can_bypass && !is_writer && state.is_at_rest();
        if is_cached {
            state.pages.readers += 1;
            state.pages.safe_size = state.current().size;
        }
        // The page cache splits appends at the ends of pages.
        let appends = is_writer && flags.0 & libc::O_APPEND != 0;
        options.set(FopenFlags::FOPEN_DIRECT_IO, is_file && !is_cached && (appends || can_bypass));
        let handle = Handle {
            node: node.clone(),
            is_writer,
            is_cached,
            has_written: AtomicBool::new(false),
            purged_edits: state.foreign_edits,
            lock_losses: state.locks.losses,
            read_ahead: Mutex::default(),
            catch_up: Mutex::default(),
            listing: None.into(),
        };
        handles.last += 1;
        let id = handles.last;
        handles.open.insert(id, Arc::new(handle));
        OpenResponse::new(FileHandle(id), options)
    }

    pub(crate) async fn open(
        &self,
        call: &RequestContext,
        inode: INodeNo,
        flags: OpenFlags,
    ) -> Result<OpenResponse> {
        self.check_capacity()?;
        if flags.acc_mode() != OpenAccMode::O_RDONLY {
            // Writes wait in memory, so the leader would reject them too late.
            if is_in_snapshots(inode.0) {
                return Err(Errno::EROFS);
            }
            self.check_writable()?;
        }
        let node = self.nodes.get(inode.0)?;
        let will_read = flags.acc_mode() != OpenAccMode::O_WRONLY && self.lacks_first_chunk(&node);
        let checked = self.revalidate(call.pid(), &node, will_read.then_some(0)).await;
        // The second attempt after `ESTALE` needs the new size.
        self.protect_readers(&node).await.and(checked)?;
        if flags.0 & libc::O_TRUNC != 0 {
            if call.uid() != Some(0) {
                self.drop_privileges(&node).await?;
            }
            self.update(&node, Attributes::default(), Some(0)).await?;
        }
        Ok(self.add_handle(&node, flags))
    }

    pub(crate) async fn create(
        &self,
        pid: u32,
        entry: Entry,
        new: NewInode,
        flags: OpenFlags,
    ) -> Result<(EntryResponse, OpenResponse)> {
        self.check_capacity()?;
        let node = loop {
            match self.add(Change::Create { entry: entry.clone(), new: new.clone() }).await {
                Err(Errno::EEXIST) if flags.0 & libc::O_EXCL == 0 => {}
                created => break created?,
            }
            match self.take_existing(pid, &entry, new.uid, flags).await {
                Err(Errno::ENOENT) => {}
                found => break found?,
            }
        };
        Ok((node.named(entry, CACHE_TIME), self.add_handle(&node, flags)))
    }

    /// Another machine has created the file first. The kernel checks no permission after `create`, so all but
    /// plain cases go back to it.
    async fn take_existing(
        &self,
        pid: u32,
        entry: &Entry,
        uid: u32,
        flags: OpenFlags,
    ) -> Result<Arc<Node>> {
        let node = self.find(pid, entry).await?;
        let inode = node.state().current();
        let result =
            if inode.kind != FileKind::File || inode.uid != uid || inode.mode & 0o6600 != 0o600 {
                Err(self.ask_for_retry(pid, Vec::new()))
            } else if flags.0 & libc::O_TRUNC != 0 {
                self.update(&node, Attributes::default(), Some(0)).await
            } else {
                Ok(())
            };
        result.inspect_err(|_| self.nodes.release(node.number, 1)).map(|()| node)
    }

    /// A process closes one of its descriptors.
    pub(crate) async fn close_descriptor(&self, handle: FileHandle, owner: u64) -> Result<()> {
        let handle = self.handle(handle)?;
        let had_locks = handle.node.drop_locks(|held| held.owner == owner && !held.lock.is_flock);
        if handle.is_writer {
            self.flush(&handle.node).await?;
        }
        if had_locks {
            self.sync_locks(&handle.node).await?;
        }
        if handle.is_writer { handle.check() } else { Ok(()) }
    }

    /// The last descriptor and the last mapping are gone. No caller hears of an error.
    pub(crate) async fn release(&self, id: FileHandle) -> Result<()> {
        let handle = lock(&self.handles).open.remove(&id.0).ok_or(Errno::EBADF)?;
        let node = &handle.node;
        let had_locks = node.drop_locks(|held| held.handle == id.0);
        if handle.has_written.load(Ordering::Relaxed) {
            self.release_writer(node).await;
        }
        let synced = if had_locks { self.sync_locks(node).await } else { Ok(()) };
        {
            let mut state = node.state();
            state.handles -= 1;
            state.pages.readers -= usize::from(handle.is_cached);
            state.pages.purged_edits = state.pages.purged_edits.max(handle.purged_edits);
        }
        self.release_if_idle(node);
        synced
    }

    /// The node, with an inode that is not older than the cache allows.
    pub(crate) async fn fresh(&self, inode: INodeNo) -> Result<Arc<Node>> {
        let node = self.nodes.get(inode.0)?;
        if !node.state().is_fresh() {
            self.read_inode(&node, self.read_request(&node, None)).await?;
        }
        Ok(node)
    }

    pub(crate) async fn attributes(&self, inode: INodeNo) -> Result<AttrResponse> {
        let node = self.fresh(inode).await?;
        // The kernel must not ignore a smaller size, and drops the pages itself then.
        if !node.state().has_shrunk() {
            self.protect_readers(&node).await?;
        }
        Ok(node.attributes())
    }

    pub(crate) async fn xattrs(&self, inode: INodeNo) -> Result<Vec<Xattr>> {
        if !self.fresh(inode).await?.state().inode.has_xattrs {
            return Ok(Vec::new());
        }
        Ok(self.send(ReadXattrs { volume: self.volume.id(), inode: inode.0 }).await?.all)
    }

    pub(crate) async fn set_xattr(
        &self,
        pid: u32,
        inode: INodeNo,
        name: &OsStr,
        value: Option<&[u8]>,
        must_exist: Option<bool>,
    ) -> Result<()> {
        let name = xattr_name(name)?;
        let value = value.map(Bytes::copy_from_slice);
        self.revalidate_unless_open(pid, &*self.nodes.get(inode.0)?).await?;
        let change = Change::SetXattr { inode: inode.0, name, value, must_exist };
        self.change(change).await.map(drop)
    }
}

/// Rejects access control lists, which nothing would enforce, and capabilities, which the kernel asks for
/// before each write.
pub(crate) fn xattr_name(name: &OsStr) -> Result<Bytes> {
    let is_known = ["user.", "trusted.", "security."]
        .iter()
        .any(|it| name.as_bytes().starts_with(it.as_bytes()));
    if is_known && name != "security.capability" {
        Ok(Bytes::copy_from_slice(name.as_bytes()))
    } else {
        Err(Errno::EOPNOTSUPP)
    }
}
