//! Temporary files for responses that are too large for memory, on both sides.

use std::io;
use std::path::{Path, PathBuf};

use aspen_api::{ApiError, ErrorCode, Key, Revision, team};
use aspen_blobs::large::Reference;
use aspen_blobs::{Hold, RowBlobs, large};
use aspen_part::Site;
use net_blobs::{BlobError, KeepOptions};
use net_disk::Growth;
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;

use crate::Result;
use crate::limits::MAX_LARGE_VALUE_BYTES;
use crate::link::Link;
use crate::protocol::{Question, unavailable};

/// A file that is removed when it is dropped.
pub(crate) struct Scratch(NamedTempFile);

pub(crate) fn folder(site: &Site) -> PathBuf {
    site.cache_folder.join("federation")
}

pub(crate) fn disk_error(error: io::Error) -> ApiError {
    unavailable(format!("cannot use a temporary file of this node: {}", error.kind()))
}

impl Scratch {
    pub(crate) fn new(site: &Site) -> Result<Self> {
        site.member.check_disk_space()?;
        std::fs::create_dir_all(folder(site)).map_err(disk_error)?;
        NamedTempFile::new_in(folder(site)).map(Self).map_err(disk_error)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn open(&self) -> Result<std::fs::File> {
        self.0.reopen().map_err(disk_error)
    }

    /// The answer to a question, if it has at most `limit` bytes and fits into the source's share of the disk.
    pub(crate) async fn download(
        site: &Site,
        link: &Link,
        question: Question,
        limit: u64,
    ) -> Result<Self> {
        let scratch = Self::new(site)?;
        let mut answer = link.stream(question).await?;
        let mut file = tokio::fs::File::from_std(scratch.open()?);
        let mut account =
            site.disk_quotas.account(team::current().as_ref().map_or("", |it| it.as_str()));
        let mut bytes = 0;
        while let Some(chunk) = answer.next().await? {
            bytes += chunk.len() as u64;
            if bytes > limit {
                return Err(ApiError::new(
                    ErrorCode::TooLarge,
                    format!("the source sends more than {limit} bytes"),
                ));
            }
            site.member.check_disk_space()?;
            let advice = "Follow less of this source, or enlarge the disk";
            let available = account.check(chunk.len() as u64, Growth::New);
            available.map_err(|over| over.explain(account.team(), site.mesh.node_id(), advice))?;
            let _pending = account.set(bytes);
            file.write_all(&chunk).await.map_err(disk_error)?;
        }
        file.flush().await.map(|()| scratch).map_err(disk_error)
    }
}

/// At the source: the bytes of a large value. `NOT_FOUND` only if no later attempt can find them.
pub(crate) async fn read_blob(site: &Site, value: Option<&[u8]>) -> Result<Scratch> {
    let absent = || ApiError::new(ErrorCode::NotFound, "the key has no large value");
    let blob = value.and_then(Reference::of).ok_or_else(absent)?;
    let scratch = Scratch::new(site)?;
    // Any writer can store the text of a reference, also to a file that was never a value.
    let info = site.blobs.info(blob.hash).await.map_err(unavailable)?;
    if info.is_some_and(|it| !it.names.contains_key(large::NAME) || it.bytes != blob.bytes) {
        return Err(absent());
    }
    match site.blobs.get(blob.hash, scratch.open()?).await {
        Ok(bytes) if bytes == blob.bytes => Ok(scratch),
        Ok(_) | Err(BlobError::IsFolder(_) | BlobError::Malformed(_)) => Err(absent()),
        Err(error) => match site.blobs.lost(&[blob.hash]).await {
            Ok(lost) if !lost.is_empty() => Err(absent()),
            _ => Err(unavailable(error)),
        },
    }
}

/// At the follower: see [`crate::keys::Remote::copy_blob`]. The bytes always travel, since a hash alone must
/// not give a key the contents of a local blob.
pub(crate) async fn copy_blob(
    site: &Site,
    link: &Link,
    (key, revision): (Key, Revision),
    blob: Reference,
) -> Result<Option<Hold>> {
    if blob.bytes > MAX_LARGE_VALUE_BYTES {
        return Ok(None);
    }
    let file =
        match Scratch::download(site, link, Question::LargeValue { key, revision }, blob.bytes)
            .await
        {
            Err(error) if error.code == ErrorCode::NotFound => return Ok(None),
            file => file?,
        };
    let blobs = RowBlobs::in_node(site.store.clone(), &site.blobs)
        .for_team(team::current().as_ref().map(|it| it.as_str()));
    let (stored, hold) = blobs.put(file.open()?, &KeepOptions::named(large::NAME)).await?;
    Ok((Reference { hash: stored.hash, bytes: stored.data.bytes } == blob).then_some(hold))
}
