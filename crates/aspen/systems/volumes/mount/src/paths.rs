//! Checks the paths that the kernel has resolved from its cache.
//!
//! The leader checks the cached names that can have led to a file. If one is out of date, the mount answers
//! `ESTALE`, and the kernel resolves the path once more, without its cache.
//!
//! Invariant: that second attempt gets no `ESTALE`, since there is no third one.

use std::time::Duration;

use aspen_volumes::limits::MAX_CHECKED_LINKS;
use aspen_volumes::{Entry, FileKind, Found, Link, ReadInode};
use fuser::Errno;
use fuser::asynchronous::RequestContext;
use net_types::lock;
use tokio::time::Instant;

use crate::limits::{CACHE_TIME, MAX_CACHED_NAMES};
use crate::node::{Node, attr, permissions};
use crate::{Mount, Result};

/// Time for which a name counts as cached. The kernel's timer starts later than ours.
pub(crate) const NAME_TIME: Duration = CACHE_TIME.saturating_mul(2);
const STICKY: u32 = 0o1000;

/// The last `ESTALE` of a thread.
#[derive(Clone)]
pub(crate) struct Retry {
    time: Instant,
    /// If these names are still known afterwards, they are above the thread's working folder.
    stale: Vec<Link>,
    is_running: bool,
}

impl Retry {
    fn excuses(&self, link: &Link, cached: Instant) -> bool {
        self.is_running || (cached <= self.time && self.stale.contains(link))
    }
}

impl Mount {
    /// The cached names of an inode and of the folders above it.
    fn links(&self, pid: u32, number: u64) -> Vec<Link> {
        let retry =
            lock(&self.retries).get(&pid).filter(|it| it.time.elapsed() < NAME_TIME).cloned();
        let mut links = Vec::<Link>::new();
        let mut open = vec![number];
        while let Some(inode) =
            open.pop().filter(|_| links.len() + MAX_CACHED_NAMES <= MAX_CHECKED_LINKS)
        {
            let is_new = links.iter().all(|link| link.inode != inode);
            let Some(node) = self.nodes.get(inode).ok().filter(|_| is_new) else { continue };
            for (entry, since) in &node.state().names {
                let link = Link { entry: entry.clone(), inode };
                if since.elapsed() < NAME_TIME
                    && !retry.as_ref().is_some_and(|it| it.excuses(&link, *since))
                {
                    open.push(entry.folder);
                    links.push(link);
                }
            }
        }
        links
    }

    pub(crate) fn ask_for_retry(&self, pid: u32, stale: Vec<Link>) -> Errno {
        let mut retries = lock(&self.retries);
        retries.retain(|_, retry| retry.time.elapsed() < NAME_TIME);
        retries.insert(pid, Retry { time: Instant::now(), stale, is_running: true });
        Errno::ESTALE
    }

    /// Notes the last check of a system call, and returns whether that is its second attempt.
    pub(crate) fn end_retry(&self, pid: u32) -> bool {
        let mut retries = lock(&self.retries);
        let retry = retries.get_mut(&pid).filter(|it| it.time.elapsed() < NAME_TIME);
        // All threads of other pid namespaces have the id 0, so only time ends their attempts.
        retry.is_some_and(|it| std::mem::replace(&mut it.is_running, pid == 0))
    }

    /// Reads an inode that a thread has named by a path, and checks that path.
    pub(crate) async fn revalidate(&self, pid: u32, node: &Node, chunk: Option<u64>) -> Result<()> {
        let (told, size) = {
            let state = node.state();
            (state.told, attr(&state.current()).size)
        };
        let request =
            ReadInode { links: self.links(pid, node.number), ..self.read_request(node, chunk) };
        let is_retry = self.end_retry(pid);
        let found = self.read_inode(node, request).await?;
        let now = node.state().current();
        // An earlier answer may have had news that the kernel has not asked for.
        self.expire_attributes(node);
        // The kernel has checked the permissions already, and `mmap` trusts its size.
        let has_changed = told != permissions(&now) || size != attr(&now).size;
        if !is_retry && (has_changed || !found.stale_links.is_empty()) {
            Err(self.ask_for_retry(pid, found.stale_links))
        } else {
            Ok(())
        }
    }

    /// The same for a call that may also name a descriptor, and must then get no `ESTALE`.
    pub(crate) async fn revalidate_unless_open(&self, pid: u32, node: &Node) -> Result<()> {
        // Pipes and devices are open without a handle.
        let needs_handle = matches!(node.state().inode.kind, FileKind::File | FileKind::Folder);
        if needs_handle && node.state().handles == 0 {
            self.revalidate(pid, node, None).await
        } else {
            Ok(())
        }
    }

    /// Looks up a name, and checks the path of its folder.
    pub(crate) async fn read_entry(&self, pid: u32, entry: &Entry) -> Result<Found> {
        let name = Some(entry.name.clone());
        let links = self.links(pid, entry.folder);
        self.send(ReadInode { name, links, ..ReadInode::of(self.volume.id(), entry.folder) }).await
    }

    /// Checks the names that a thread is about to remove or replace.
    pub(crate) async fn revalidate_entries(
        &self,
        call: &RequestContext,
        entries: &[&Entry],
    ) -> Result<()> {
        let mut stale = Vec::new();
        let mut is_foreign = false;
        for entry in entries {
            let found = self.read_entry(call.pid(), entry).await?;
            let (mode, owner, _) = self.nodes.get(entry.folder)?.state().told;
            stale.extend(found.stale_links);
            // The kernel may have compared the caller with the owner of an earlier file.
            let may_remove = |file| [0, owner, file].map(Some).contains(&call.uid());
            is_foreign |=
                mode & STICKY != 0 && found.inode.is_some_and(|file| !may_remove(file.uid));
        }
        let is_retry = self.end_retry(call.pid());
        if stale.is_empty() && (is_retry || !is_foreign) {
            Ok(())
        } else {
            Err(self.ask_for_retry(call.pid(), stale))
        }
    }
}
