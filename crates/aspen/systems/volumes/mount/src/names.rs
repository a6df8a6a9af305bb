//! Looks up and changes names.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Duration;

use aspen_volumes::*;
use fuser::asynchronous::EntryResponse;
use fuser::{Errno, Generation, INodeNo};
use tokio::time::Instant;

use crate::limits::{CACHE_TIME, MAX_CACHED_NAMES};
use crate::node::{Node, State, time_left};
use crate::paths::NAME_TIME;
use crate::{Mount, Result, errno};

pub(crate) fn entry(folder: INodeNo, name: &OsStr) -> Result<Entry> {
    Entry::new(folder.0, name.as_bytes()).map_err(|error| errno(&error))
}

impl State {
    fn add_name(&mut self, entry: Entry) -> bool {
        self.names.retain(|(known, since)| *known != entry && since.elapsed() < NAME_TIME);
        let has_capacity = self.names.len() < MAX_CACHED_NAMES;
        self.names.extend(has_capacity.then(|| (entry, Instant::now())));
        has_capacity
    }
}

impl Node {
    /// Gives the kernel a name, which it may cache for a time.
    pub(crate) fn named(&self, entry: Entry, time: Duration) -> EntryResponse {
        let mut state = self.state();
        // A link is not above the file that it leads to, so no `open` would check it.
        let is_cached = state.add_name(entry) && state.inode.kind != FileKind::Symlink;
        let time = if is_cached { time } else { Duration::ZERO };
        EntryResponse::new(state.time_left(), time, state.tell(), Generation(0))
    }
}

impl Mount {
    /// Adds a reference to the inode with a name.
    pub(crate) async fn find(&self, pid: u32, entry: &Entry) -> Result<Arc<Node>> {
        let asked = Instant::now();
        let found = self.read_entry(pid, entry).await?;
        match found.inode {
            Some(inode) => Ok(self.nodes.acquire(inode, asked)),
            None if self.end_retry(pid) || found.stale_links.is_empty() => Err(Errno::ENOENT),
            None => Err(self.ask_for_retry(pid, found.stale_links)),
        }
    }

    /// Carries out a change that adds a name, and adds a reference to its inode.
    pub(crate) async fn add(&self, change: Change) -> Result<Arc<Node>> {
        let asked = Instant::now();
        let changed = self.change(change).await?;
        Ok(self.nodes.acquire(changed.inode, asked))
    }

    pub(crate) async fn make(&self, entry: Entry, new: NewInode) -> Result<EntryResponse> {
        Ok(self.add(Change::Create { entry: entry.clone(), new }).await?.named(entry, CACHE_TIME))
    }

    pub(crate) async fn lookup(&self, pid: u32, entry: Entry) -> Result<EntryResponse> {
        let asked = Instant::now();
        Ok(self.find(pid, &entry).await?.named(entry, time_left(asked)))
    }

    pub(crate) async fn link(&self, pid: u32, link: Link) -> Result<EntryResponse> {
        let node = self.nodes.get(link.inode)?;
        let entry = link.entry.clone();
        self.revalidate(pid, &node, None).await?;
        self.flush(&node).await?;
        Ok(self.add(Change::Link { link }).await?.named(entry, CACHE_TIME))
    }

    pub(crate) async fn remove(&self, entry: Entry, is_folder: bool) -> Result<()> {
        let remove = Change::Remove { entry: entry.clone(), is_folder };
        self.move_name(&self.change(remove).await?.inode, &entry, None);
        Ok(())
    }

    pub(crate) async fn rename(&self, from: Entry, to: Entry, mode: RenameMode) -> Result<()> {
        // Programs rename a file that is still open, and expect that no reader finds it empty.
        for node in self.busy_nodes() {
            if node.state().names.iter().any(|(name, _)| *name == from) {
                self.flush(&node).await?;
            }
        }
        let rename = Change::Rename { from: from.clone(), to: to.clone(), mode };
        let changed = self.change(rename).await?;
        self.move_name(&changed.inode, &from, Some(&to));
        if let Some(replaced) = &changed.replaced {
            self.move_name(replaced, &to, Some(&from).filter(|_| mode == RenameMode::Exchange));
        }
        Ok(())
    }

    /// Follows the kernel, which changes its cache after its own calls.
    fn move_name(&self, inode: &Inode, from: &Entry, to: Option<&Entry>) {
        let Ok(node) = self.nodes.get(inode.number) else { return };
        let mut state = node.state();
        state.names.retain(|(name, _)| name != from);
        if let Some(to) = to {
            state.add_name(to.clone());
        }
    }
}
