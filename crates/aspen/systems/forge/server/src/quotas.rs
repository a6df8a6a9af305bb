//! Charges the forge's files on this node to the disk quotas of teams.
//!
//! A cache is charged to its repository's group, with the size of the repository's packs. So are the temporary
//! files of merges. A push is charged to its token's team while it is checked. All these files are copies of
//! blobs or become blobs, so the larger quota for copies applies.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use aspen_api::ApiError;
use aspen_blobs::BlobsError;
use aspen_forge::limits::MAX_REPOS;
use aspen_forge::{Repo, RepoName};
use aspen_part::Site;
use net_blobs::BlobError;
use net_blobs::limits::MAX_PIECE_BYTES;
use net_disk::{Account, DiskQuotas, Growth, OverQuota, Pending};
use net_node::NodeId;
use net_types::{QuotaExceeded, QuotaRule, lock};

use crate::{ApiResult, on_disk};

/// Time between two measurements of a folder that git writes. Git compresses a few MiB meanwhile.
const MEASURE_INTERVAL: Duration = Duration::from_millis(50);

/// The team that the forge's own packs count for. One token may create many repositories of a group.
pub(crate) fn team_of(repo: &RepoName) -> String {
    format!("repositories of {}", group(repo))
}

fn group(repo: &RepoName) -> &str {
    repo.as_str().split('/').next().unwrap_or_default()
}

/// `QUOTA_EXCEEDED` if the group of a new repository has its quota of all repositories.
pub(crate) fn check_count(new: &RepoName, all: &[RepoName]) -> ApiResult<()> {
    let own = all.iter().filter(|other| group(other) == group(new)).count();
    let limit = QuotaRule::FourFifths.limit(own as u64, MAX_REPOS.saturating_sub(all.len()) as u64);
    if own > 0 && own as u64 >= limit {
        let who = format_args!("the group {}", group(new));
        return Err(
            QuotaExceeded::count(who, "repositories", own, limit, "Remove one first").into()
        );
    }
    Ok(())
}

/// Raises an account to so many bytes. `QUOTA_EXCEEDED` if its quota is full.
fn grow(account: &mut Account, bytes: u64) -> ApiResult<Pending> {
    let advice = "Use another member, remove repositories, or enlarge the disk";
    let full = |over: OverQuota| {
        let who = format_args!("the team {}", account.team());
        QuotaExceeded::bytes(who, "this node's disk", over.used_bytes, over.limit_bytes, advice)
    };
    account.check(bytes.saturating_sub(account.bytes()), Growth::Copy).map_err(full)?;
    Ok(account.set(bytes))
}

/// The quota that the LFS objects of a caller count for. Git-lfs does not hear a refusal while it sends an
/// object. It starts again with a batch, so the answer to the batch must tell that the quota is full.
pub(crate) struct UploadQuota {
    account: Option<Account>,
    node: NodeId,
}

impl UploadQuota {
    pub(crate) fn of(site: &Site, team: Option<&str>) -> Self {
        Self { account: team.map(|team| site.disk_quotas.account(team)), node: site.mesh.node_id() }
    }

    /// `QUOTA_EXCEEDED` if the quota has no space for the largest piece of an object. The whole object need not
    /// fit: the node may have most of its pieces from an earlier version or attempt.
    pub(crate) fn check(&self, object_bytes: u64) -> ApiResult<()> {
        let Some(account) = &self.account else { return Ok(()) };
        let piece = net_blobs::on_disk(object_bytes.min(MAX_PIECE_BYTES as u64));
        let full = |over| BlobsError::from(BlobError::over_quota(over, account.team(), self.node));
        account.check(piece, Growth::New).map_err(full)?;
        Ok(())
    }
}

/// A temporary folder whose files count for a team. A few bytes of a push can make git write gigabytes, so
/// the folder is measured.
pub(crate) struct Scratch {
    pub(crate) path: PathBuf,
    account: Option<Mutex<Account>>,
}

impl Scratch {
    pub(crate) fn new(path: PathBuf, disk_quotas: &DiskQuotas, team: Option<&str>) -> Arc<Self> {
        let account =
            team.filter(|_| disk_quotas.has_quotas()).map(|team| disk_quotas.account(team).into());
        Arc::new(Self { path, account })
    }

    /// Notes that the folder has so many bytes. `QUOTA_EXCEEDED` if its quota is full.
    pub(crate) fn count(&self, bytes: u64) -> ApiResult<()> {
        self.account.as_ref().map_or(Ok(()), |account| grow(&mut lock(account), bytes).map(drop))
    }

    /// Measures the folder until its quota is full, and returns that error.
    pub(crate) async fn overflow(&self) -> ApiError {
        while self.account.is_some() {
            tokio::time::sleep(MEASURE_INTERVAL).await;
            let path = self.path.clone();
            let bytes = on_disk(move || Ok(folder_bytes(&path))).await;
            if let Err(error) = bytes.and_then(|bytes| self.count(bytes)) {
                return error;
            }
        }
        std::future::pending().await
    }
}

/// What the files below a folder take of the disk. Git renames files meanwhile.
fn folder_bytes(folder: &Path) -> u64 {
    let bytes = |entry: io::Result<fs::DirEntry>| {
        let (entry, found) = entry.and_then(|it| Ok((it.path(), it.metadata()?))).ok()?;
        Some(if found.is_dir() { folder_bytes(&entry) } else { found.blocks() * 512 })
    };
    fs::read_dir(folder).into_iter().flatten().filter_map(bytes).sum()
}

/// The accounts of all caches, by their folders.
pub(crate) struct Caches {
    disk_quotas: DiskQuotas,
    accounts: Mutex<HashMap<PathBuf, Account>>,
}

impl Caches {
    pub(crate) fn new(disk_quotas: DiskQuotas) -> Self {
        Self { disk_quotas, accounts: Mutex::default() }
    }

    fn with<T>(&self, cache: &Path, repo: &Repo, change: impl FnOnce(&mut Account) -> T) -> T {
        let new = || self.disk_quotas.account(&format!("caches of {}", group(&repo.name)));
        change(lock(&self.accounts).entry(cache.to_owned()).or_insert_with(new))
    }

    /// Counts a cache that is about to get all packs of a repository. `QUOTA_EXCEEDED` if its quota is full.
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn one_group_leaves_repositories_to_others() {
        let name = |text: &str| text.parse::<RepoName>().unwrap();
        let all: Vec<_> = (0..8_000).map(|number| name(&format!("a/r{number}"))).collect();
        assert!(check_count(&name("a/new"), &all[1..]).is_ok());
        assert!(check_count(&name("a/new"), &all).is_err());
        assert!(check_count(&name("b/new"), &all).is_ok());
    }
}
