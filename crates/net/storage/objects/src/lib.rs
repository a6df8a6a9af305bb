//! Named objects outside of the mesh: files in a folder, or objects on an S3 server.
//!
//! Names are relative paths with `/`. Callers choose them; they never come from other nodes unchecked.
//!
//! Invariants: an object is complete or absent, and durable once [`Objects::put`] has returned; a missing
//! folder or bucket is an error, never an empty list; no error has a credential.

mod folder;
mod s3;
mod tls;

// Named only to fix their features, as in `net-features`. Crates without an S3 client need not compile them.
use base64 as _;
use displaydoc as _;
use form_urlencoded as _;
use http as _;
use httparse as _;
use sha2_next as _;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use net_types::{Exit, Failure};
use thiserror::Error;

pub use crate::folder::real_path;

pub use crate::s3::VARIABLES;
pub use crate::tls::client_tls;

/// Why objects cannot be read or written. Each text names the location.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ObjectsError {
    /// The location or its settings are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The folder or the bucket does not exist.
    #[error("{0}")]
    Missing(String),
    /// The disk or the server refuses the caller.
    #[error("{0}")]
    Denied(String),
    /// The disk or the server fails.
    #[error("{0}")]
    Failed(String),
}

impl From<ObjectsError> for Failure {
    fn from(error: ObjectsError) -> Self {
        let exit = match error {
            ObjectsError::Invalid(_) => Exit::Usage,
            ObjectsError::Missing(_) => Exit::NotFound,
            ObjectsError::Denied(_) => Exit::Denied,
            ObjectsError::Failed(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}

type Result<T> = core::result::Result<T, ObjectsError>;

/// An object in a list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    /// Its whole name.
    pub name: String,
    /// Its size.
    pub bytes: u64,
}

/// A kind of location. Its methods block.
trait Backend: Send + Sync {
    fn create(&self) -> Result<()>;
    fn put(&self, name: &str, bytes: &[u8]) -> Result<()>;
    fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>>;
    fn list(&self, folder: &str, limit: usize) -> Result<Vec<Listed>>;
    fn delete(&self, name: &str) -> Result<()>;
}

/// The objects of one location. Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    location: Arc<str>,
    backend: Arc<dyn Backend>,
}

impl fmt::Display for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

/// Whether a location is on an S3 server.
pub fn is_s3(location: &str) -> bool {
    location.starts_with(s3::SCHEME)
}

impl Objects {
    /// The objects in a folder, or under `s3://BUCKET/PREFIX`. `setting` gives the values of [`VARIABLES`].
    /// Nothing is read yet.
    pub fn at(location: &str, setting: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let backend: Arc<dyn Backend> = match location.strip_prefix(s3::SCHEME) {
            Some(path) => Arc::new(s3::Server::new(path, setting)?),
            None if location.is_empty()
                || location.contains("://")
                || location.starts_with("s3:") =>
            {
                let text =
                    format!("invalid location {location:?}: write a folder, or s3://BUCKET/PREFIX");
                return Err(ObjectsError::Invalid(text));
            }
            None => Arc::new(folder::Folder(location.into())),
        };
        Ok(Self { location: location.into(), backend })
    }

    /// The same with the settings in the environment of this process.
    pub fn from_environment(location: &str) -> Result<Self> {
        Self::at(location, &|name| std::env::var(name).ok())
    }

    async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&dyn Backend, &str) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let backend = self.backend.clone();
        let name = name.to_owned();
        let done = net_task::spawn_blocking(move || work(&*backend, &name)).await;
        done.map_err(|error| ObjectsError::Failed(format!("{self}: {error}")))?
    }

    /// Creates the folder if it is missing. A bucket must exist.
    #[net_task::boxed]
    pub async fn create(&self) -> Result<()> {
        self.run("", |backend, _| backend.create()).await
    }

    /// Writes an object, or replaces it.
    #[net_task::boxed]
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.run(name, move |backend, name| backend.put(name, &bytes)).await
    }

    /// Reads a range of an object, or less if the object ends earlier. `None` if the object does not exist.
    #[net_task::boxed]
    pub async fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>> {
        self.run(name, |backend, name| backend.get(name, range)).await
    }

    /// All objects whose names begin with `folder` and a slash, in order.
    #[net_task::boxed]
    pub async fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        let mut all = self.run(folder, |backend, folder| backend.list(folder, usize::MAX)).await?;
        all.sort();
        Ok(all)
    }

    /// Whether the location has no object.
    #[net_task::boxed]
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.run("", |backend, _| backend.list("", 1)).await?.is_empty())
    }

    /// Deletes an object if it exists.
    #[net_task::boxed]
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.run(name, |backend, name| backend.delete(name)).await
    }

    /// The same for a destructor. It blocks for a folder, and leaves a server's object to a thread.
    pub fn discard(&self, name: &str) {
        let backend = self.backend.clone();
        let name = name.to_owned();
        let delete = move || drop(backend.delete(&name));
        if is_s3(&self.location) {
            let _ = std::thread::Builder::new().spawn(delete);
        } else {
            delete();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[tokio::test]
    async fn a_missing_folder_is_an_error_and_a_missing_object_is_none() {
        let folder = tempfile::tempdir().unwrap();
        let objects =
            Objects::from_environment(folder.path().join("a/b").to_str().unwrap()).unwrap();
        assert!(matches!(objects.list("x").await, Err(ObjectsError::Missing(_))));
        assert!(matches!(objects.get("x", 0..9).await, Err(ObjectsError::Missing(_))));
        assert!(matches!(objects.put("x/y", Bytes::new()).await, Err(ObjectsError::Missing(_))));
        objects.create().await.unwrap();
        assert!(objects.is_empty().await.unwrap());
        objects.put("x/y/z", "hello".into()).await.unwrap();
        assert_eq!(objects.get("x/y/z", 1..99).await.unwrap().unwrap(), b"ello");
        assert_eq!(objects.list("x").await.unwrap(), [Listed { name: "x/y/z".into(), bytes: 5 }]);
        objects.delete("x/y/z").await.unwrap();
        objects.delete("x/y/z").await.unwrap();
        assert_eq!(objects.get("x/y/z", 0..9).await.unwrap(), None);
    }

    #[tokio::test]
    async fn a_folder_may_be_a_link_and_may_hold_none() {
        let folder = tempfile::tempdir().unwrap();
        let [real, link] = ["real", "link"].map(|name| folder.path().join(name));
        std::fs::create_dir(&real).unwrap();
        std::os::unix::fs::symlink(&real, &link).unwrap();
        assert_eq!(real_path(&folder.path().join("no/../link/new")), real_path(&real).join("new"));
        let objects = Objects::from_environment(link.to_str().unwrap()).unwrap();
        objects.put("x/y", "a".into()).await.unwrap();
        assert_eq!(objects.list("").await.unwrap().len(), 1);
        for (name, listed) in [("x/z", "x"), ("z", "z")] {
            std::os::unix::fs::symlink(folder.path(), real.join(name)).unwrap();
            assert!(matches!(objects.list(listed).await, Err(ObjectsError::Invalid(_))));
        }
    }

    #[test]
    fn invalid_locations_and_missing_credentials_are_refused() {
        for location in ["", "https://host/bucket", "s3:bucket", "s3://", "s3://b/../c", "s3://b/p"]
        {
            assert!(matches!(Objects::at(location, &|_| None), Err(ObjectsError::Invalid(_))));
        }
    }
}
