//! Holds pushed git objects until the cluster has stored them.
//!
//! A quarantine is a folder of objects that also sees the objects of a cache. It disappears when it is dropped.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{BlobsError, Hold, RowBlobs};
use net_blobs::{BlobError, BlobHash, KeepOptions, Part};
use net_disk::DiskUsage;
use tempfile::TempDir;

use crate::limits::{MAX_PUSH_BYTES, PACK_CHECK_BYTES_PER_SECOND, PACK_CHECK_TIME};
use crate::quotas::Scratch;
use crate::rows::{BLOB_NAME, PackRow};
use crate::{ApiResult, Forge, Git, file_error, invalid, on_disk, unavailable};

/// Checks objects like `git fsck`, and that all objects exist that they refer to. It tolerates the harmless
/// faults that old versions of git left in many histories.
const STRICT: &str = "--strict=badDate=ignore,badEmail=ignore,badName=ignore,badTimezone=ignore,\
    missingEmail=ignore,missingNameBeforeEmail=ignore,missingSpaceBeforeDate=ignore,\
    missingSpaceBeforeEmail=ignore,multipleAuthors=ignore,zeroPaddedDate=ignore,\
    zeroPaddedFilemode=ignore";

/// A folder for received objects that the cluster has not accepted yet.
pub(crate) struct Quarantine {
    folder: TempDir,
    /// Writes objects here, and reads them here and in the cache.
    pub(crate) git: Git,
}

/// A pack that the cluster has as a blob, and whose row is not written yet.
pub(crate) struct NewPack {
    pub(crate) row: PackRow,
    pub(crate) objects: Quarantine,
    pub(crate) hold: Hold,
}

/// Bytes that the forge may write to the disk of a path. It leaves the store enough to accept writes.
pub(crate) fn free_space(path: &Path) -> io::Result<u64> {
    Ok(DiskUsage::of(path)?.spare_bytes())
}

/// `StorageFull` unless the forge may write so many bytes.
pub(crate) fn check_disk_space(path: &Path, bytes: u64) -> io::Result<()> {
    if bytes <= free_space(path)? { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
}

fn blob_error(error: BlobsError) -> ApiError {
    match error {
        BlobsError::Request(ApiError {
            code: ErrorCode::DiskFull | ErrorCode::QuotaExceeded,
            ..
        })
        | BlobsError::Blob(BlobError::DiskFull(_) | BlobError::QuotaExceeded(_)) => error.into(),
        _ => unavailable(format!("the cluster cannot store the data: {error}")),
    }
}

impl Quarantine {
    pub(crate) async fn new(forge: &Forge, cache: &Git) -> ApiResult<Self> {
        let temporary = forge.temporary().await?;
        let objects = cache.folder.join("objects");
        let folder = on_disk(move || {
            fs::create_dir_all(&temporary)?;
            let folder = TempDir::new_in(temporary)?;
            fs::create_dir(folder.path().join("pack"))?;
            fs::create_dir(folder.path().join("info"))?;
            let objects = std::path::absolute(objects)?.into_os_string();
            fs::write(folder.path().join("info/alternates"), objects.as_encoded_bytes())?;
            Ok(folder)
        })
        .await?;
        let scratch =
            Scratch::new(folder.path().to_owned(), &forge.site.disk_quotas, cache.team.as_deref());
        let git = Git { quarantine: Some(scratch), ..cache.clone() };
        Ok(Self { folder, git })
    }

    /// The path for a file that git ignores.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Adds the objects of a pack that the cluster has.
    pub(crate) async fn fetch(&self, forge: &Forge, pack: PackRow) -> ApiResult<()> {
        let path = self.file("fetched");
        check_disk_space(self.folder.path(), pack.bytes.saturating_mul(2)).map_err(file_error)?;
        let file = File::create(&path).map_err(file_error)?;
        forge.fetch_blob("pack", pack.blob, &file).await?;
        let call = self.git.call(["index-pack", "--stdin"]).for_packs();
        call.input_file(File::open(path).map_err(file_error)?).bytes().await.map(drop)
    }

    /// Checks a new pack and adds its objects. `INVALID_REQUEST` if git rejects it.
    pub(crate) async fn check(&self, pack: &Path) -> ApiResult<()> {
        self.check_file(File::open(pack).map_err(file_error)?).await?;
        fs::remove_file(pack).map_err(file_error)
    }

    /// The same for a pack that starts at the position of an open file.
    pub(crate) async fn check_file(&self, file: File) -> ApiResult<()> {
        let bytes = file.metadata().map_err(file_error)?.len();
        let seconds = bytes / PACK_CHECK_BYTES_PER_SECOND;
        let free_space =
            free_space(self.folder.path()).map_err(file_error)?.min(2 * MAX_PUSH_BYTES.max(bytes));
        let call =
            self.git.call(["index-pack", "--stdin", "--fix-thin", STRICT]).for_new_pack(free_space);
        let call = call.input_file(file).within(PACK_CHECK_TIME + Duration::from_secs(seconds));
        call.bytes().await.map(drop).map_err(|error| match error.code {
            ErrorCode::InternalError => invalid(error.message),
            _ => error,
        })
    }

    /// Stores the pack that was checked, as git has completed it: with the bases of all its deltas. Whether git
    /// can complete the client's pack depends on the cache, so another node might fail to.
    pub(crate) async fn store(self, forge: &Forge, team: Option<&str>) -> ApiResult<NewPack> {
        let index = self.indexes().map_err(file_error)?.pop();
        let pack =
            index.ok_or_else(|| unavailable("git has written no pack"))?.with_extension("pack");
        // The pack counts as a blob from here on.
        self.git.quarantine.iter().try_for_each(|scratch| scratch.count(0))?;
        let (row, hold) = forge.store_pack(&pack, team).await?;
        Ok(NewPack { row, objects: self, hold })
    }

    /// The packs in it, each by its index file.
    pub(crate) fn indexes(&self) -> io::Result<Vec<PathBuf>> {
        indexes(self.folder.path())
    }

    /// Moves its packs into the cache. Call it only for packs that the cluster has.
    pub(crate) fn release(&self) -> io::Result<()> {
        let packs = self.git.folder.join("objects/pack");
        for index in self.indexes()? {
            // Git finds a pack by its index, so that comes last.
            for file in [index.with_extension("pack"), index] {
                fs::rename(&file, packs.join(file.file_name().unwrap_or_default()))?;
            }
        }
        Ok(())
    }
}

/// The index files in a folder of objects.
pub(crate) fn indexes(objects: &Path) -> io::Result<Vec<PathBuf>> {
    let files = fs::read_dir(objects.join("pack"))?.map(|file| Ok(file?.path()));
    let mut files = files.collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "idx"));
    Ok(files)
}

impl Forge {
    /// The folder for temporary files. The files of an earlier process are gone.
    pub(crate) async fn temporary(&self) -> ApiResult<PathBuf> {
        let folder = self.folder.join("tmp");
        let clear = || {
            let folder = folder.clone();
            on_disk(move || crate::cache::remove(&folder))
        };
        self.cleared.get_or_try_init(clear).await?;
        Ok(folder)
    }

    /// Writes a pack or a change to a file.
    pub(crate) async fn fetch_blob(
        &self,
        kind: &str,
        blob: BlobHash,
        file: &File,
    ) -> ApiResult<()> {
        self.site.blobs.get(blob, file).await.map(drop).map_err(|error| {
            unavailable(format!(
                "cannot fetch a {kind} of the repository: {error}. Start the members that are down. If the {kind} is \
                 lost for good, run \"aspen restore --only repo:NAME\", or \"aspen repo \
                 clear\" and push from a clone"
            ))
        })
    }

    pub(crate) async fn store_pack(
        &self,
        pack: &Path,
        team: Option<&str>,
    ) -> ApiResult<(PackRow, Hold)> {
        let (data, hold) = self.store_blob(File::open(pack).map_err(file_error)?, team).await?;
        Ok((PackRow { blob: data.hash, bytes: data.bytes }, hold))
    }

    /// Stores a blob on three members, or at least on a majority of the members that should have it.
    pub(crate) async fn store_blob(
        &self,
        input: impl io::Read + Send + 'static,
        team: Option<&str>,
    ) -> ApiResult<(Part, Hold)> {
        let options = KeepOptions::named(BLOB_NAME);
        let (stored, hold) = RowBlobs::in_node(self.site.store.clone(), &self.site.blobs)
            .for_team(team)
            .put(input, &options)
            .await
            .map_err(blob_error)?;
        let needed = self.site.member.member_entities().len().min(3) / 2 + 1;
        if stored.nodes.len() < needed {
            hold.end().await;
            return Err(unavailable(
                "only one member has stored the data, and two must; start the members that are down, or free \
                 space on their disks",
            ));
        }
        Ok((stored.data, hold))
    }
}
