//! Reads inodes and folders. Readers never repeat because of a writer, so a busy file does not starve them.

use std::sync::Arc;

use aspen_api::ApiError;
use aspen_api::service::Caller;
use aspen_table::Hex;
use aspen_volumes::limits::MAX_LISTED_ENTRIES;
use aspen_volumes::*;
use bytes::Bytes;

use crate::rows::{CHUNKS, ENTRIES, INODES, PARENTS, Rows, XATTRS};
use crate::snapshots::view::SnapshotReader;
use crate::{READS, Volumes};

/// The number of the inode with a name, in the live tree or in a snapshot.
async fn find(snapshots: &SnapshotReader<'_>, entry: &Entry) -> Result<Option<u64>, ApiError> {
    if entry.is_in_snapshots() {
        Box::pin(snapshots.find(entry)).await
    } else {
        snapshots.rows.get(&ENTRIES, &snapshots.rows.entry_key(entry)?).await
    }
}

pub(crate) async fn inode(
    volumes: Arc<Volumes>,
    _: Caller,
    request: ReadInode,
) -> Result<Found, ApiError> {
    let ReadInode { volume, inode, name, chunk, mut links, fence } = request;
    let rows = Rows::open(volumes.transactor().begin(), &volume, fence).await?;
    let snapshots = SnapshotReader { volumes: &volumes, rows: &rows };
    let entry = name.map(|name| Entry { folder: inode, name });
    // The names within a snapshot never change.
    links.retain(|it| it.entry.folder == SNAPSHOTS_FOLDER || !it.entry.is_in_snapshots());
    let entries = entry.iter().chain(links.iter().map(|link| &link.entry));
    let live = entries.filter(|entry| !entry.is_in_snapshots());
    let keys =
        live.map(|entry| ENTRIES.live.key(&rows.entry_key(entry)?)).collect::<Result<_, _>>()?;
    rows.txn.load(keys).await?;
    let mut found = Found { inode: None, chunk: Chunk::default(), stale_links: Vec::new() };
    for link in links {
        if find(&snapshots, &link.entry).await? != Some(link.inode) {
            found.stale_links.push(link);
        }
    }
    let number = match &entry {
        Some(entry) => find(&snapshots, entry).await?,
        None => Some(inode),
    };
    let Some(number) = number else { return Ok(found) };
    if is_in_snapshots(number) {
        let (inode, chunk) = Box::pin(snapshots.inode(number, chunk)).await?;
        return Ok(Found { inode: Some(inode), chunk, ..found });
    }
    if let Some(index) = chunk {
        // One read gives both at the same revision.
        rows.txn
            .load(vec![
                INODES.live.key(&rows.key(number))?,
                CHUNKS.live.key(&rows.chunk_key(number, index))?,
            ])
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
    if is_in_snapshots(number) {
        let snapshots = SnapshotReader { volumes: &volumes, rows: &rows };
        return Box::pin(snapshots.folder(number, after)).await;
    }
    let folder = rows.inode(number).await?;
    Fault::NotFolder.unless(folder.is_folder())?;
    let parent = rows.get(&PARENTS, &rows.key(number)).await?.unwrap_or(ROOT);
    let after = after.map(|name| rows.entry_key(&Entry { folder: number, name })).transpose()?;
    let scan = ENTRIES.live.scan().under(&(rows.id, Hex(number))).continuing(after.as_ref());
    let page = scan.limit(MAX_LISTED_ENTRIES).consistency(READS).page(&volumes.site.store).await?;
    let has_more = page.next.is_some();
    let entries = page.complete()?;
    let keys = entries
        .iter()
        .map(|entry| INODES.live.key(&rows.key(entry.value.value)))
        .collect::<Result<_, _>>()?;
    rows.txn.load(keys).await?;
    let mut children = Vec::new();
    for entry in entries {
        let name = Bytes::copy_from_slice(entry.key.2.as_bytes());
        children.push(Child { name, inode: rows.inode(entry.value.value).await? });
    }
    Ok(FolderPage { folder, parent, children, has_more })
}

pub(crate) async fn xattrs(
    volumes: Arc<Volumes>,
    _: Caller,
    request: ReadXattrs,
) -> Result<Xattrs, ApiError> {
    let rows = Rows::open(volumes.transactor().begin(), &request.volume, None).await?;
    if is_in_snapshots(request.inode) {
        return SnapshotReader { volumes: &volumes, rows: &rows }.xattrs(request.inode).await;
    }
    Ok(rows.get(&XATTRS, &rows.key(request.inode)).await?.unwrap_or_default())
}
