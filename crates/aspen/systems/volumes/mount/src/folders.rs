//! Lists folders. An open folder has one page in memory, and its offsets count the entries.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use aspen_volumes::{Entry, FolderPage, Inode, ListFolder};
use bytes::Bytes;
use fuser::asynchronous::{DirEntPlusList, DirEntPlusListBuilder, EntryResponse};
use fuser::{FileHandle, Generation};
use tokio::time::Instant;

use crate::node::{Node, attr, time_left};
use crate::{Mount, Result};

/// The entries `.` and `..` come first.
const DOTS: u64 = 2;

pub(crate) struct Listing {
    page: FolderPage,
    /// The offset of the page's first child.
    start: u64,
    asked: Instant,
}

impl Listing {
    fn end(&self) -> u64 {
        self.start + self.page.children.len() as u64
    }
}

impl Mount {
    async fn page(&self, folder: &Node, previous: Option<&Listing>) -> Result<Listing> {
        let after = previous.and_then(|it| it.page.children.last()).map(|last| last.name.clone());
        let asked = Instant::now();
        let page = self
            .send(ListFolder { volume: self.volume.id(), folder: folder.number, after })
            .await?;
        folder.state().observe(page.folder.clone(), asked);
        Ok(Listing { page, start: previous.map_or(DOTS, Listing::end), asked })
    }

    pub(crate) async fn list(
        &self,
        handle: FileHandle,
        offset: u64,
        mut list: DirEntPlusListBuilder,
    ) -> Result<DirEntPlusList> {
        let handle = self.handle(handle)?;
        let mut kept = handle.listing.lock().await;
        let listing = match &mut *kept {
            Some(listing) if offset >= listing.start => listing,
            other => other.insert(self.page(&handle.node, None).await?),
        };
        while offset >= listing.end() && listing.page.has_more {
            *listing = self.page(&handle.node, Some(listing)).await?;
        }
        let Listing { page, start, asked } = &*listing;
        for (next, name, number) in [(1, ".", page.folder.number), (2, "..", page.parent)] {
            let attr = attr(&Inode { number, ..page.folder.clone() });
            let dot = EntryResponse::new(Duration::ZERO, Duration::ZERO, attr, Generation(0));
            if next > offset && list.add(next, name, &dot).is_err() {
                return Ok(list.build());
            }
        }
        // The kernel must not cache a name that this mount has removed since it read the page.
        let is_current = handle.node.state().inode.changes == page.folder.changes;
        let time = if is_current { time_left(*asked) } else { Duration::ZERO };
        for (next, child) in (start + 1..).zip(&page.children).filter(|(next, _)| *next > offset) {
            let entry =
                Entry { folder: page.folder.number, name: Bytes::copy_from_slice(&child.name) };
            let response = self.nodes.acquire(child.inode.clone(), *asked).named(entry, time);
            if list.add(next, OsStr::from_bytes(&child.name), &response).is_err() {
                self.nodes.release(child.inode.number, 1);
                break;
            }
        }
        Ok(list.build())
    }
}
