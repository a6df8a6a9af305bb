//! Lists a folder in a mount of keys, without reading all keys of its subfolders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use aspen_api::kv::{KeyValue, ScanKeys};
use aspen_api::{KeyRange, Revision};
use bytes::Bytes;
use fuser::asynchronous::Result;
use fuser::{Errno, FileType};
use net_types::lock;

use super::attributes::Attributes;
use super::cache::{Cached, Query};
use super::path::KeyPath;
use super::store::Store;
use crate::limits::MAX_LISTED;

/// The entries of a folder.
pub(super) type Listing = BTreeMap<KeyPath, FileType>;

impl Store {
    pub(super) async fn listing(&self, folder: &KeyPath) -> Result<Arc<Listing>> {
        let query = Query::Listing(folder.clone());
        let (cached, generation) = lock(&self.cache).get(&query, Instant::now());
        if let Some(Cached::Listing(listing)) = cached {
            return Ok(listing);
        }
        let listing = Arc::new(self.read_listing(folder).await?);
        lock(&self.cache).insert(query, Cached::Listing(listing.clone()), generation);
        Ok(listing)
    }

    pub(super) async fn read_listing(&self, folder: &KeyPath) -> Result<Listing> {
        let mut found = BTreeMap::new();
        let add_key = |child: KeyPath, entry: &KeyValue| {
            let kind = if child.is_folder { FileType::Directory } else { FileType::RegularFile };
            found.insert(child, (kind, entry.item.create_revision));
            found.len()
        };
        let revision = self.walk(folder, None, add_key).await?;
        let add_attributes = |child: KeyPath, entry: &KeyValue| {
            match KeyPath::of_attributes(&entry.key).filter(|it| !child.is_folder && it != folder) {
                Some(path) if path.is_folder => {
                    found.insert(path, (FileType::Directory, Revision(0)));
                }
                Some(path) => {
                    if let Some((kind, created)) = found.get_mut(&path)
                        && Attributes::of(&entry.item, *created).is_some_and(|it| it.is_link)
                    {
                        *kind = FileType::Symlink;
                    }
                }
                None => {}
            }
            found.len()
        };
        let attributes = folder.attributes_folder();
        if self.reads_attributes && attributes.range().is_ok() {
            self.walk(&attributes, Some(revision), add_attributes).await?;
        }
        let shown = found.into_iter().filter(|(path, _)| !path.is_internal());
        Ok(shown.map(|(path, (kind, _))| (path, kind)).collect())
    }

    /// Visits each file of a folder, and at least one key of each subfolder, at one revision. `visit` returns
    /// how many entries it has.
    async fn walk(
        &self,
        folder: &KeyPath,
        revision: Option<Revision>,
        mut visit: impl FnMut(KeyPath, &KeyValue) -> usize,
    ) -> Result<Revision> {
        let is_keys_only = !folder.is_internal();
        let mut scan = ScanKeys { is_keys_only, revision, ..ScanKeys::newest(folder.range()?) };
        loop {
            let page = self.send(scan.clone()).await?;
            let child = |entry: &KeyValue| folder.towards(entry.key.as_bytes());
            if page.entries.iter().any(|it| child(it).is_some_and(|at| visit(at, it) > MAX_LISTED))
            {
                tracing::warn!("cannot list {folder}: it has more than {MAX_LISTED} entries");
                return Err(Errno::EOVERFLOW);
            }
            if !page.is_truncated() {
                return Ok(page.revision);
            }
            (scan.continuation_token, scan.revision) = (page.continuation_token, None);
            if let Some(subfolder) = page.entries.last().and_then(child).filter(|it| it.is_folder) {
                let after =
                    subfolder.range()?.end().map(Bytes::copy_from_slice).ok_or(Errno::EIO)?;
                let end = scan.range.end().map(Bytes::copy_from_slice);
                scan.range = KeyRange::new(after, end).map_err(|_| Errno::EIO)?;
                (scan.continuation_token, scan.revision) = (None, Some(page.revision));
            }
        }
    }
}

/// The names of a folder's entries. The log says if some keys have no possible name.
pub(super) fn names(folder: &KeyPath, listing: &Listing) -> Vec<(Vec<u8>, FileType)> {
    let named = |(path, kind): (&KeyPath, &FileType)| {
        let namesake = KeyPath::folder(&[&path.bytes, &b"/"[..]].concat());
        Some((folder.name_of(path, listing.contains_key(&namesake))?, *kind))
    };
    let names: Vec<_> = listing.iter().filter_map(named).collect();
    if let hidden @ 1.. = listing.len() - names.len() {
        tracing::warn!(
            "{hidden} names in {folder} are hidden: they are too long, or have a zero byte"
        );
    }
    names
}
