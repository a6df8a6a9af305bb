//! Counts the forge's files on this node for the shares of teams.
//!
//! A cache counts for the group of its repository, with the bytes of the repository's packs. A push counts for
//! the team of its token while it is checked. Both are copies of blobs, so they have the larger share of
//! copies.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use aspen_api::ApiError;
use aspen_forge::{Repo, RepoName};
use net_disk::{Account, Growth, Pending, Room};
use net_types::lock;

use crate::{ApiResult, too_large};

/// The team that the forge's own packs count for. One token may create many repositories of a group.
pub(crate) fn team_of(repo: &RepoName) -> String {
    format!("repositories of {}", repo.as_str().split('/').next().unwrap_or_default())
}

/// Raises an account to so many bytes. `TOO_LARGE` if its share is full.
pub(crate) fn grow(account: &mut Account, bytes: u64) -> ApiResult<Pending> {
    let full = |full| -> ApiError {
        too_large(format!(
            "a share of this node's disk is full: {full}. Use another member, remove repositories, or enlarge the disk"
        ))
    };
    account.check(bytes.saturating_sub(account.bytes()), Growth::Copy).map_err(full)?;
    Ok(account.set(bytes))
}

/// The accounts of all caches, by their folders.
pub(crate) struct Caches {
    room: Room,
    accounts: Mutex<HashMap<PathBuf, Account>>,
}

impl Caches {
    pub(crate) fn new(room: Room) -> Self {
        Self { room, accounts: Mutex::default() }
    }

    fn with<T>(&self, cache: &Path, repo: &Repo, change: impl FnOnce(&mut Account) -> T) -> T {
        let new = || self.room.account(&team_of(&repo.name));
        change(lock(&self.accounts).entry(cache.to_owned()).or_insert_with(new))
    }

    /// Counts a cache that is about to get all packs of a repository. `TOO_LARGE` if its share is full.
    pub(crate) fn reserve(&self, cache: &Path, repo: &Repo) -> ApiResult<Pending> {
        self.with(cache, repo, |account| grow(account, repo.bytes))
    }

    /// Counts a cache that has the packs of a repository already.
    pub(crate) fn count(&self, cache: &Path, repo: &Repo) {
        self.with(cache, repo, |account| drop(account.set(repo.bytes)));
    }

    /// Stops counting the caches that are gone. Operators may delete them at any time.
    pub(crate) fn forget_missing(&self) {
        let mut missing: Vec<PathBuf> = lock(&self.accounts).keys().cloned().collect();
        missing.retain(|cache| !cache.exists());
        let mut accounts = lock(&self.accounts);
        for cache in missing {
            accounts.remove(&cache);
        }
    }
}
