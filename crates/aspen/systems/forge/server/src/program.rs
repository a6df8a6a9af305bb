//! The installed `git`: where it is, and how many of its processes run.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_api::{ApiError, ErrorCode};
use net_task::{FairSemaphore, Permit};
use net_types::QuotaRule;
use prometheus::core::Collector;
use tokio::process::Command;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::ApiResult;
use crate::limits::{
    GIT_QUEUE_TIME, MAX_GIT_PROCESSES, MAX_GIT_TRANSFERS, MAX_GIT_TRANSFERS_OF_PERSON,
};
use crate::scrub::Suspects;

/// The first version with `merge-tree --write-tree`.
const OLDEST: (u32, u32) = (2, 38);

/// The installed `git`, and the limit of its processes.
pub(crate) struct Program {
    path: OnceCell<PathBuf>,
    pijul: OnceCell<PathBuf>,
    processes: Permits,
    fetches: Permits,
    pushes: Permits,
    pub(crate) suspects: Suspects,
}

/// The permits for one kind of work, with counts for metrics.
struct Permits {
    semaphore: FairSemaphore,
    given: AtomicU64,
    refused: AtomicU64,
}

impl Permits {
    fn new(count: usize) -> Self {
        // Slow clients of one person must not stop other people.
        let rule = QuotaRule::Fixed(MAX_GIT_TRANSFERS_OF_PERSON as u64);
        let semaphore = FairSemaphore::new("git processes", count as u64, rule);
        Self { semaphore, given: AtomicU64::new(0), refused: AtomicU64::new(0) }
    }

    /// Waits for a permit. `AT_CAPACITY` if none is free in time.
    async fn take(&self, user: Option<&str>) -> ApiResult<Permit> {
        let Ok(permit) = timeout(GIT_QUEUE_TIME, self.semaphore.acquire(user)).await else {
            self.refused.fetch_add(1, Ordering::Relaxed);
            let text =
                "this node runs as many git processes as it may; try again, or use another member";
            return Err(ApiError::new(ErrorCode::AtCapacity, text));
        };
        self.given.fetch_add(1, Ordering::Relaxed);
        Ok(permit)
    }
}

impl Default for Program {
    fn default() -> Self {
        Self {
            path: OnceCell::new(),
            pijul: OnceCell::new(),
            processes: Permits::new(MAX_GIT_PROCESSES),
            fetches: Permits::new(MAX_GIT_TRANSFERS),
            pushes: Permits::new(MAX_GIT_TRANSFERS),
            suspects: Suspects::default(),
        }
    }
}

impl Program {
    /// The path of the git program. `FEATURE_DISABLED` until one is installed that is new enough.
    pub(crate) async fn path(&self) -> ApiResult<&PathBuf> {
        self.path.get_or_try_init(find).await
    }

    /// The same for `pijul`, whose fetches and pushes use the permits of git.
    pub(crate) async fn pijul(&self) -> ApiResult<&PathBuf> {
        self.pijul.get_or_try_init(crate::pijul::find).await
    }

    pub(crate) async fn process_permit(&self) -> ApiResult<Permit> {
        self.processes.take(None).await
    }

    pub(crate) async fn fetch_permit(&self, user: &str) -> ApiResult<Permit> {
        self.fetches.take(Some(user)).await
    }

    pub(crate) async fn push_permit(&self, user: &str) -> ApiResult<Permit> {
        self.pushes.take(Some(user)).await
    }

    pub(crate) fn collector(self: Arc<Self>) -> Box<dyn Collector> {
        net_metrics::collector("aspen_git", move |families| {
            let all =
                [("command", &self.processes), ("fetch", &self.fetches), ("push", &self.pushes)];
            let rows = |count: fn(&Permits) -> &AtomicU64| {
                all.map(|(kind, permits)| (kind, count(permits).load(Ordering::Relaxed)))
            };
            let begun = rows(|permits| &permits.given);
            let refused = rows(|permits| &permits.refused);
            families.counters(
                "aspen_git_started_total",
                "Git commands, fetches and pushes.",
                "kind",
                begun,
            );
            let help =
                "Git commands, fetches and pushes that were refused because too many others ran.";
            families.counters("aspen_git_refused_total", help, "kind", refused);
        })
    }
}

/// A program on the node's `PATH`.
pub(crate) fn locate(name: &str) -> Option<PathBuf> {
    let runs = |file: &PathBuf| {
        file.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    let files = std::env::split_paths(&folders).map(|folder| folder.join(name));
    files.filter(|file| file.is_absolute()).find(runs)
}

async fn find() -> ApiResult<PathBuf> {
    let missing = |found: &str| {
        let (major, minor) = OLDEST;
        let text = format!(
            "repositories need git {major}.{minor} or newer on every member, and this node has {found}; install git"
        );
        ApiError::new(ErrorCode::FeatureDisabled, text)
    };
    let path = locate("git").ok_or_else(|| missing("none"))?;
    let output = Command::new(&path).arg("version").output().await.map_err(|_| missing("none"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut numbers = text.split([' ', '.']).filter_map(|word| word.trim().parse().ok());
    match numbers.next().zip(numbers.next()) {
        Some(version) if version >= OLDEST => Ok(path),
        _ => Err(missing(text.trim())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_person_cannot_take_all_permits() {
        let program = Program::default();
        let mut held = Vec::new();
        while let Ok(permit) = program.fetch_permit("eve").await {
            held.push(permit);
        }
        assert_eq!(held.len(), MAX_GIT_TRANSFERS_OF_PERSON);
        drop(program.fetch_permit("alice").await.unwrap());
        held.pop();
        drop(program.fetch_permit("eve").await.unwrap());
    }
}
