//! The SDK's operations for blobs: files and folders, addressed by the hash of their contents.

use std::io::Cursor;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_blobs::{BlobError, BlobHash, BlobInfo, Blobs, KeepOptions};
use net_types::QuotaExceeded;
use tokio::time::Instant;

use crate::calls::PROVIDER_TIME;
use crate::{BlobAccess, Error, ErrorKind, Node, Use, operations, record};

/// Nodes that are tried for one operation.
const ATTEMPTS: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A file or folder that nodes store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob {
    /// Its name: 64 hex digits that follow from its contents.
    pub hash: String,
    /// Bytes of its files.
    pub size: u64,
    /// Whether it is a folder.
    pub is_folder: bool,
    /// The names that keep it.
    pub names: Vec<String>,
    /// Nodes that store it.
    pub replicas: u64,
}

record! {
    Blob { hash, size, is_folder, names, replicas }
}

impl From<BlobInfo> for Blob {
    fn from(info: BlobInfo) -> Self {
        Self {
            hash: info.hash.to_string(),
            size: info.bytes,
            is_folder: info.is_folder,
            names: info.names.into_keys().collect(),
            replicas: info.nodes.len() as u64,
        }
    }
}

impl From<BlobError> for Error {
    fn from(error: BlobError) -> Self {
        let (kind, hint) = match error {
            BlobError::NotFound(_) => (ErrorKind::NotFound, ""),
            BlobError::Exists(_) => (ErrorKind::Conflict, "Choose another path"),
            BlobError::InUse(_) => (ErrorKind::Conflict, ""),
            BlobError::Denied(_) => (ErrorKind::Denied, ""),
            BlobError::IsFolder(_) | BlobError::IsFile(_) | BlobError::Invalid(_) => {
                (ErrorKind::InvalidArgument, "")
            }
            BlobError::Unreachable(_) | BlobError::TooFewReplicas { .. } => {
                (ErrorKind::Unavailable, "Try again later")
            }
            BlobError::QuotaExceeded(text) => {
                return Self::new(ErrorKind::Denied, text).with_code(QuotaExceeded::CODE);
            }
            BlobError::DiskFull(_) => (ErrorKind::Unavailable, "Free space, or start more nodes"),
            BlobError::Incomplete(_) | BlobError::Malformed(_) | BlobError::Storage(_) => {
                (ErrorKind::Internal, "")
            }
        };
        Self::new(kind, error.to_string()).with_hint(hint)
    }
}

fn hash(text: &str) -> Result<BlobHash, Error> {
    text.parse().map_err(|error| {
        Error::new(ErrorKind::InvalidArgument, format!("invalid hash {text:?}: {error}"))
    })
}

fn options(name: &str, replicas: Option<usize>) -> KeepOptions {
    KeepOptions { name: name.to_owned(), replicas: replicas.unwrap_or(0) }
}

/// The blobs of the mesh, as languages hold them.
pub(crate) struct OpenBlobs(pub(crate) Node);

impl Node {
    /// The files of the mesh or of the cluster: to read them, to store them, or to list and remove them.
    #[net_task::boxed]
    pub async fn blobs(&self, purpose: Use) -> Result<BlobAccess, Error> {
        // Reading files must not begin in the thread that calls.
        tokio::task::yield_now().await;
        if let Some(backend) = self.backend()? {
            return backend.blobs(purpose).await;
        }
        let find = |mesh: &_| self.own_blobs().or_else(|| Blobs::find(mesh));
        let blobs = self.heard(Instant::now() + PROVIDER_TIME, find).await?.ok_or_else(|| {
            Error::new(ErrorKind::Unavailable, "no node of the mesh stores blobs").with_hint(
                "Start one with `aspen mesh start`, or give this program a storage folder",
            )
        })?;
        Ok(Box::new(Arc::new(blobs)))
    }
}

impl OpenBlobs {
    /// Does work, again through another node if its node is lost meanwhile, such as during an upgrade.
    async fn with<T, Work: Future<Output = Result<T, BlobError>>>(
        &self,
        purpose: Use,
        work: impl Fn(Blobs) -> Work,
    ) -> Result<T, Error> {
        let mut attempts = 1;
        loop {
            let blobs = self.0.blobs(purpose).await?;
            match work(Blobs::clone(&blobs)).await {
                // A node that restarts also lacks the service for a moment, and forgets its clients.
                Err(BlobError::Unreachable(_) | BlobError::Invalid(_) | BlobError::Denied(_))
                    if attempts < ATTEMPTS =>
                {
                    attempts += 1;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                done => return Ok(done?),
            }
        }
    }

    async fn get(&self, blob: BlobHash) -> Result<Bytes, Error> {
        let get = |blobs: Blobs| async move {
            let mut data = Vec::new();
            blobs.get(blob, &mut data).await.map(|_| data.into())
        };
        self.with(Use::Read, get).await
    }

    async fn put_file(&self, path: &str, options: &KeepOptions) -> Result<String, Error> {
        let put = |blobs: Blobs| async move {
            let file = std::fs::File::open(path)
                .map_err(|error| BlobError::Invalid(format!("cannot read {path}: {error}")))?;
            blobs.put(file, options).await
        };
        // A second attempt would store only the rest of a pipe.
        let stored = if Path::new(path).is_file() {
            self.with(Use::Append, put).await?
        } else {
            let blobs = self.0.blobs(Use::Append).await?;
            put(Blobs::clone(&blobs)).await?
        };
        Ok(stored.hash.to_string())
    }
}

operations! {
    "Blobs": OpenBlobs as blobs {
        put(name: String, data: Bytes, replicas: Option<usize>) => {
            let options = &options(&name, replicas);
            let data = &data;
            let put = |it: Blobs| async move { it.put(Cursor::new(data.clone()), options).await };
            Ok(blobs.with(Use::Append, put).await?.hash.to_string())
        };
        put_file(name: String, path: String, replicas: Option<usize>) => {
            blobs.put_file(&path, &options(&name, replicas)).await
        };
        put_folder(name: String, path: String, replicas: Option<usize>) => {
            let options = &options(&name, replicas);
            let path = Path::new(&path);
            let put = |it: Blobs| async move { it.put_folder(path, Some(options)).await };
            Ok(blobs.with(Use::Append, put).await?.hash.to_string())
        };
        get(hash: String) => blobs.get(self::hash(&hash)?).await;
        get_file(hash: String, path: String) => {
            let hash = self::hash(&hash)?;
            let path = Path::new(&path);
            blobs.with(Use::Read, |it| async move { it.get_file(hash, path).await }).await
        };
        get_folder(hash: String, path: String) => {
            let hash = self::hash(&hash)?;
            let path = Path::new(&path);
            Ok(blobs.with(Use::Read, |it| async move { it.get_folder(hash, path, false).await }).await?.0)
        };
        info(hash: String) => {
            let hash = self::hash(&hash)?;
            Ok(blobs.with(Use::Read, |it| async move { it.info(hash).await }).await?.map(Blob::from))
        };
        list() => {
            let (found, _) = blobs.with(Use::Remove, |it| async move { it.list().await }).await?;
            Ok(found.into_iter().map(Blob::from).collect::<Vec<_>>())
        };
        release(hash: String, name: Option<String>) => {
            blobs.0.blobs(Use::Remove).await?.release(self::hash(&hash)?, name.as_deref()).await?;
            Ok(())
        };
    }
}
