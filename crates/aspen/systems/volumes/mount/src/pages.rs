//! Keeps the kernel's page cache correct while a file changes.
//!
//! The last page of a file ends with zeros. The kernel raises a size before it drops that page, so another
//! thread could read the zeros. The mount therefore drops the pages first, and reports the size afterwards.
//!
//! Invariant: while a handle reads through the page cache, the kernel learns a larger size only after it has
//! dropped the pages from before that size.

use fuser::{Errno, INodeNo};

use crate::node::{Node, State};
use crate::{Mount, Result};

#[derive(Default)]
pub(crate) struct Pages {
    /// The handles that read through the page cache.
    pub(crate) readers: usize,
    /// The largest size that the kernel may learn while its pages are stale.
    pub(crate) safe_size: u64,
    /// The foreign edits before the kernel last dropped its pages.
    pub(crate) purged_edits: u64,
}

impl State {
    /// Whether a new reader should use the page cache. After a foreign edit the kernel may have an old size,
    /// since it ignores attributes that cross an invalidation. A cached read would then end early.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.foreign_edits == 0 && self.writers == 0
    }

    pub(crate) fn has_shrunk(&self) -> bool {
        self.current().size < self.pages.safe_size
    }

    pub(crate) fn has_stale_readers(&self) -> bool {
        self.pages.readers > 0 && self.pages.purged_edits != self.foreign_edits
    }
}

impl Mount {
    pub(crate) fn expire_attributes(&self, node: &Node) {
        // This fails only if the kernel has nothing cached. Without pages, it does not block.
        let _ = self.notifier.get().map(|kernel| kernel.inval_inode(INodeNo(node.number), -1, 0));
    }

    /// Makes foreign edits visible to cached readers and in mappings. Never call it during a request for which
    /// the kernel locks pages or holds back their writes, such as `read` and `setattr`.
    pub(crate) async fn drop_stale_pages(&self, node: &Node) -> Result<()> {
        let (edits, size, has_readers) = {
            let state = node.state();
            if state.foreign_edits == state.pages.purged_edits {
                return Ok(());
            }
            (state.foreign_edits, state.current().size, state.pages.readers > 0)
        };
        let Some(kernel) = self.notifier.get().cloned() else { return Ok(()) };
        let inode = INodeNo(node.number);
        // The kernel waits here for reads of these pages, which other tasks answer.
        let dropped = net_task::spawn_blocking(move || {
            kernel.inval_inode(inode, 0, 0)?;
            // The kernel now ignores the reply to a running `getattr`. Storing no bytes raises its size
            // instead.
            if has_readers { kernel.store(inode, size, &[]) } else { Ok(()) }
        });
        dropped.await.ok().and_then(std::result::Result::ok).ok_or(Errno::EIO)?;
        let pages = &mut node.state().pages;
        if edits > pages.purged_edits {
            (pages.purged_edits, pages.safe_size) = (edits, size);
        }
        Ok(())
    }

    /// Drops stale pages if a cached reader could see them.
    pub(crate) async fn protect_readers(&self, node: &Node) -> Result<()> {
        if node.state().has_stale_readers() { self.drop_stale_pages(node).await } else { Ok(()) }
    }
}
