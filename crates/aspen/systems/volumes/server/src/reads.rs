//! Reads inodes and folders. Readers never repeat because of a writer, so a busy file does not starve them.

use std::sync::Arc;

use aspen_api::ApiError;
use aspen_api::service::Caller;
use aspen_table::Hex;
use aspen_volumes::limits::MAX_LISTED_ENTRIES;
use aspen_volumes::*;
use bytes::Bytes;

use crate::rows::{CHUNKS, ENTRIES, INODES, PARENTS, Rows, XATTRS};
use crate::{READS, Volumes};

pub(crate) async fn inode(
    volumes: Arc<Volumes>,
    _: Caller,
    request: ReadInode,
) -> Result<Found, ApiError> {
    let ReadInode { volume, inode, name, chunk, links, fence } = request;
    let rows = Rows::open(volumes.transactor().begin(), &volume, fence).await?;
    let entry = name.map(|name| Entry { folder: inode, name });
    let entries = entry.iter().chain(links.iter().map(|link| &link.entry));
    let keys =
        entries.map(|entry| ENTRIES.key(&rows.entry_key(entry)?)).collect::<Result<_, _>>()?;
    rows.txn.load(keys).await?;
    let mut found = Found { inode: None, chunk: Chunk::default(), stale_links: Vec::new() };
    for link in links {
        if rows.txn.get(&ENTRIES, &rows.entry_key(&link.entry)?).await? != Some(link.inode) {
            found.stale_links.push(link);
        }
    }
    let number = match &entry {
        Some(entry) => rows.txn.get(&ENTRIES, &rows.entry_key(entry)?).await?,
        None => Some(inode),
    };
    let Some(number) = number else { return Ok(found) };
    if let Some(index) = chunk {
        // One read gives both at the same revision.
        rows.txn
            .load(vec![INODES.key(&rows.key(number))?, CHUNKS.key(&rows.chunk_key(number, index))?])
            .await?;
        found.chunk = rows.chunk(number, index).await?;
    }
    Ok(Found { inode: Some(rows.inode(number).await?), ..found })
}

pub(crate) async fn folder(
    volumes: Arc<Volumes>,
    _: Caller,
    request: ListFolder,
) -> Result<FolderPage, ApiError> {
    let ListFolder { volume, folder: number, after } = request;
    let rows = Rows::open(volumes.transactor().begin(), &volume, None).await?;
    let folder = rows.inode(number).await?;
    Fault::NotFolder.unless(folder.is_folder())?;
    let parent = rows.txn.get(&PARENTS, &rows.key(number)).await?.unwrap_or(ROOT);
    let after = after.map(|name| rows.entry_key(&Entry { folder: number, name })).transpose()?;
    let scan = ENTRIES.scan().under(&(rows.id, Hex(number))).continuing(after.as_ref());
    let page = scan.limit(MAX_LISTED_ENTRIES).consistency(READS).page(&volumes.site.store).await?;
    let has_more = page.next.is_some();
    let entries = page.complete()?;
    let keys =
        entries.iter().map(|entry| INODES.key(&rows.key(entry.value))).collect::<Result<_, _>>()?;
    rows.txn.load(keys).await?;
    let mut children = Vec::new();
    for entry in entries {
        let name = Bytes::copy_from_slice(entry.key.2.as_bytes());
        children.push(Child { name, inode: rows.inode(entry.value).await? });
    }
    Ok(FolderPage { folder, parent, children, has_more })
}

pub(crate) async fn xattrs(
    volumes: Arc<Volumes>,
    _: Caller,
    request: ReadXattrs,
) -> Result<Xattrs, ApiError> {
    let rows = Rows::open(volumes.transactor().begin(), &request.volume, None).await?;
    Ok(rows.txn.get(&XATTRS, &rows.key(request.inode)).await?.unwrap_or_default())
}
