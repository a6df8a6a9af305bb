//! A FUSE file system that shows keys as files: the key `PREFIXa/b` is the file `a/b`, and its value is the
//! content.
//!
//! `kernel` receives the calls. `files` and `tree` carry them out on `inodes`, which is the state of this
//! mount, and on `store`, which is the cluster behind a cache.
//!
//! Invariants:
//! - Nothing but values is written below the prefix. Times, modes and empty folders are below `_files/`.
//! - A value changes in one step, when its file is closed or synced. An open file shows one value.
//! - The kernel caches no names or attributes, so `cache` alone decides what is current.

mod attributes;
mod cache;
mod content;
mod descriptors;
mod files;
mod inodes;
mod kernel;
mod listing;
mod path;
mod rename;
mod store;
mod tree;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use aspen_api::{ApiError, ErrorCode, Prefix};
use aspen_client::Client;
use fuser::Errno;
use fuser::asynchronous::Result;
use net_types::{Guard, lock};

use self::inodes::Inodes;
use self::path::ATTRIBUTES;
use self::store::Store;

/// The file system. Clones share their state.
#[derive(Clone)]
pub(crate) struct MountedKeys(Arc<Keys>);

struct Keys {
    store: Store,
    inodes: Mutex<Inodes>,
    /// Held during each change of the cluster, so that no file is saved under a name that it is just losing.
    changing: tokio::sync::Mutex<()>,
    mount_point: PathBuf,
    is_read_only: bool,
}

impl MountedKeys {
    /// Fails if the cluster does not answer, or the token may not read the keys.
    pub(crate) async fn open(
        client: Client,
        prefix: &Prefix,
        mount_point: &Path,
        is_read_only: bool,
        is_unlimited: bool,
    ) -> std::result::Result<Self, ApiError> {
        let store = Store::open(client, prefix, is_read_only).await?;
        let Ok(Some(root)) = store.read(&store.root).await else {
            return Err(ApiError::new(
                ErrorCode::ServiceUnavailable,
                "the cluster has stopped answering; try again",
            ));
        };
        store.retries.set_unlimited(is_unlimited);
        Ok(Self(Arc::new(Keys {
            inodes: Mutex::new(Inodes::new(store.root.clone(), root)),
            store,
            changing: tokio::sync::Mutex::default(),
            mount_point: mount_point.to_owned(),
            is_read_only,
        })))
    }

    /// Says what the token lacks for a complete file system.
    pub(crate) fn warning(&self) -> Option<String> {
        let store = &self.0.store;
        let root = &self.0.store.root;
        let (is_allowed, verb, right) = if self.0.is_read_only {
            (store.reads_attributes, "show", "read")
        } else {
            (store.writes_attributes, "store", "full")
        };
        (!is_allowed).then(|| {
            format!(
                "note: to {verb} times, modes, links and empty folders, the token also needs \
                 {right}:{ATTRIBUTES}{root}"
            )
        })
    }

    /// Finishes the changes under way. Files that programs still write are incomplete, and are not saved.
    pub(crate) async fn close(&self, are_files_closed: bool) {
        self.0.store.retries.set_unlimited(false);
        // The kernel drops its last `release` calls when it unmounts.
        let handles = self.0.inodes().handles();
        for handle in handles.into_iter().filter(|_| are_files_closed) {
            self.0.release(handle).await;
        }
        drop(self.0.lock_tree().await);
    }
}

impl Keys {
    fn inodes(&self) -> Guard<'_, Inodes> {
        lock(&self.inodes)
    }

    /// Waits for other changes. A timeout limits this wait too, so that timeouts do not add up during an
    /// outage.
    async fn lock_tree(&self) -> Result<tokio::sync::MutexGuard<'_, ()>> {
        if self.store.retries.is_unlimited() {
            return Ok(self.changing.lock().await);
        }
        let lock_tree = tokio::time::timeout(self.store.client.deadline(), self.changing.lock());
        lock_tree.await.map_err(|_| Errno::EIO)
    }
}
