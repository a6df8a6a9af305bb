//! The mount's cached state for each inode that the kernel holds.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use aspen_volumes::{Changed, Entry, FileKind, Inode, ROOT};
use fuser::{Errno, FileAttr, FileType, INodeNo};
use net_types::lock;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Result;
use crate::limits::CACHE_TIME;
use crate::locks::Locks;
use crate::pages::Pages;
use crate::unsent::Unsent;

pub(crate) const KINDS: [(FileKind, FileType); 7] = [
    (FileKind::File, FileType::RegularFile),
    (FileKind::Folder, FileType::Directory),
    (FileKind::Symlink, FileType::Symlink),
    (FileKind::Pipe, FileType::NamedPipe),
    (FileKind::Socket, FileType::Socket),
    (FileKind::CharDevice, FileType::CharDevice),
    (FileKind::BlockDevice, FileType::BlockDevice),
];

pub(crate) struct Node {
    pub(crate) number: u64,
    state: Mutex<State>,
    /// Held while contents or attributes are sent, so that they arrive in order.
    pub(crate) sending: tokio::sync::Mutex<()>,
    /// Held while locks change. Take it before `sending`.
    pub(crate) locking: tokio::sync::Mutex<()>,
    pub(crate) unlocked: Notify,
}

pub(crate) struct State {
    /// As the cluster had it between `asked` and `answered`.
    pub(crate) inode: Inode,
    asked: Instant,
    answered: Instant,
    /// The names that the kernel may have cached, each with the time at which it got the name.
    pub(crate) names: Vec<(Entry, Instant)>,
    /// Counts the changes of the contents that this kernel has not made.
    pub(crate) foreign_edits: u64,
    pub(crate) pages: Pages,
    /// The [`permissions`] that the kernel got last.
    pub(crate) told: (u32, u32, u32),
    pub(crate) handles: usize,
    /// The handles that have written.
    pub(crate) writers: usize,
    pub(crate) unsent: Unsent,
    pub(crate) locks: Locks,
}

pub(crate) fn attr(inode: &Inode) -> FileAttr {
    let size = if inode.is_folder() { 4_096 } else { inode.size };
    FileAttr {
        ino: INodeNo(inode.number),
        size,
        blocks: size.div_ceil(512),
        atime: inode.accessed.into(),
        mtime: inode.modified.into(),
        ctime: inode.changed.into(),
        crtime: SystemTime::UNIX_EPOCH,
        kind: KINDS
            .iter()
            .find(|(kind, _)| *kind == inode.kind)
            .map_or(FileType::RegularFile, |it| it.1),
        perm: inode.mode as u16,
        nlink: inode.links,
        uid: inode.uid,
        gid: inode.gid,
        rdev: inode.device,
        blksize: 128 << 10,
        flags: 0,
    }
}

pub(crate) fn permissions(inode: &Inode) -> (u32, u32, u32) {
    (inode.mode, inode.uid, inode.gid)
}

/// For how long an answer may still be used.
pub(crate) fn time_left(asked: Instant) -> Duration {
    CACHE_TIME.saturating_sub(asked.elapsed())
}

impl State {
    /// Takes an answer, unless it has overtaken a newer one. A later question wins even with a lower count,
    /// which a restore causes.
    pub(crate) fn observe(&mut self, inode: Inode, asked: Instant) {
        if inode.changes >= self.inode.changes || asked > self.answered {
            self.foreign_edits += u64::from(inode.version != self.inode.version);
            self.inode = detached(inode);
            (self.asked, self.answered) = (asked.max(self.asked), Instant::now());
        }
    }

    /// The inode with the changes that the cluster does not have yet.
    pub(crate) fn current(&self) -> Inode {
        let mut inode = self.inode.clone();
        self.unsent.apply(&mut inode);
        inode
    }

    /// The attributes for the kernel.
    pub(crate) fn tell(&mut self) -> FileAttr {
        let mut inode = self.current();
        self.told = permissions(&inode);
        if self.has_stale_readers() {
            inode.size = inode.size.min(self.pages.safe_size);
        }
        self.pages.safe_size = inode.size;
        attr(&inode)
    }

    pub(crate) fn is_fresh(&self) -> bool {
        !time_left(self.asked).is_zero()
    }

    /// For how long the kernel may cache the attributes. Its next `getattr` drops stale pages.
    pub(crate) fn time_left(&self) -> Duration {
        if self.has_stale_readers() { Duration::ZERO } else { time_left(self.asked) }
    }
}

/// A copy that does not keep the buffer of a whole answer in memory.
fn detached(inode: Inode) -> Inode {
    Inode { target: inode.target.to_vec().into(), ..inode }
}

impl Node {
    fn new(inode: Inode, asked: Instant) -> Arc<Self> {
        let number = inode.number;
        let state = State {
            told: permissions(&inode),
            inode: detached(inode),
            asked,
            answered: Instant::now(),
            names: Vec::new(),
            foreign_edits: 0,
            pages: Pages::default(),
            handles: 0,
            writers: 0,
            unsent: Unsent::default(),
            locks: Locks::default(),
        };
        Arc::new(Self {
            number,
            state: state.into(),
            sending: ().into(),
            locking: ().into(),
            unlocked: Notify::new(),
        })
    }

    pub(crate) fn state(&self) -> net_types::Guard<'_, State> {
        lock(&self.state)
    }
}

/// The nodes with the counts of their references. The kernel limits their number by its own memory.
#[derive(Default)]
pub(crate) struct Nodes(Mutex<HashMap<u64, (Arc<Node>, u64)>>);

impl Nodes {
    pub(crate) fn get(&self, number: u64) -> Result<Arc<Node>> {
        lock(&self.0).get(&number).map(|(node, _)| node.clone()).ok_or(Errno::ESTALE)
    }

    /// Adds a reference.
    pub(crate) fn acquire(&self, inode: Inode, asked: Instant) -> Arc<Node> {
        let mut nodes = lock(&self.0);
        let (node, count) =
            nodes.entry(inode.number).or_insert_with(|| (Node::new(inode.clone(), asked), 0));
        *count += 1;
        node.state().observe(inode, asked);
        node.clone()
    }

    /// Adds a reference to a node that has one.
    pub(crate) fn retain(&self, number: u64) {
        lock(&self.0).entry(number).and_modify(|(_, count)| *count += 1);
    }

    pub(crate) fn release(&self, number: u64, references: u64) {
        let mut nodes = lock(&self.0);
        match nodes.get_mut(&number) {
            _ if number == ROOT => {}
            Some((_, count)) if *count > references => *count -= references,
            _ => drop(nodes.remove(&number)),
        }
    }

    /// Takes the answer to a change of this mount.
    pub(crate) fn observe(&self, changed: &Changed, asked: Instant) {
        for inode in changed.folders.iter().chain(&changed.replaced).chain([&changed.inode]) {
            let Ok(node) = self.get(inode.number) else { continue };
            let mut state = node.state();
            if inode.number == changed.inode.number
                && state.inode.version == changed.previous_version
            {
                state.inode.version = inode.version;
            }
            state.observe(inode.clone(), asked);
        }
    }
}
