//! The installed `git`: where it is, and how many of its processes run.

use std::collections::HashMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use aspen_api::{ApiError, ErrorCode};
use prometheus::core::Collector;
use tokio::process::Command;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::ApiResult;
use crate::limits::{
    GIT_QUEUE_TIME, MAX_GIT_PROCESSES, MAX_GIT_TRANSFERS, MAX_GIT_TRANSFERS_OF_PERSON,
};
use crate::scrub::Suspects;

/// The first version with `merge-tree --write-tree`.
const OLDEST: (u32, u32) = (2, 38);

/// The right to run one process, fetch or push.
pub(crate) struct Permit {
    _of_node: OwnedSemaphorePermit,
    _of_user: Option<OwnedSemaphorePermit>,
}

/// The installed `git`, and the limit of its processes.
pub(crate) struct Program {
    path: OnceCell<PathBuf>,
    pijul: OnceCell<PathBuf>,
    processes: Permits,
    fetches: Permits,
    pushes: Permits,
    pub(crate) suspects: Suspects,
}

struct Permits {
    free: Arc<Semaphore>,
    /// The share of each user who has a turn or waits for one. So slow clients of one person stop no other
    /// person.
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
    given: AtomicU64,
    refused: AtomicU64,
}

impl Permits {
    fn new(count: usize) -> Self {
        let free = Arc::new(Semaphore::new(count));
        let shares = Mutex::default();
        Self { free, shares, given: AtomicU64::new(0), refused: AtomicU64::new(0) }
    }

    /// Waits for a turn. `AT_CAPACITY` if none comes in time.
    async fn take(&self, user: Option<&str>) -> ApiResult<Permit> {
        let share = user.map(|user| {
            crate::shared(&self.shares, user.to_owned(), || {
                Semaphore::new(MAX_GIT_TRANSFERS_OF_PERSON)
            })
        });
        let waiting = async {
            let _of_user = match share {
                Some(share) => Some(share.acquire_owned().await.ok()?),
                None => None,
            };
            Some(Permit { _of_user, _of_node: self.free.clone().acquire_owned().await.ok()? })
        };
        let turn = timeout(GIT_QUEUE_TIME, waiting).await.ok().flatten();
        if turn.is_some() { &self.given } else { &self.refused }.fetch_add(1, Ordering::Relaxed);
        turn.ok_or_else(|| {
            let text =
                "this node runs as many git processes as it may; try again, or use another member";
            ApiError::new(ErrorCode::AtCapacity, text)
        })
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

    /// The same for `pijul`, whose fetches and pushes share the turns of git.
    pub(crate) async fn pijul(&self) -> ApiResult<&PathBuf> {
        self.pijul.get_or_try_init(crate::pijul::find).await
    }

    pub(crate) async fn process_turn(&self) -> ApiResult<Permit> {
        self.processes.take(None).await
    }

    pub(crate) async fn fetch_turn(&self, user: &str) -> ApiResult<Permit> {
        self.fetches.take(Some(user)).await
    }

    pub(crate) async fn push_turn(&self, user: &str) -> ApiResult<Permit> {
        self.pushes.take(Some(user)).await
    }

    pub(crate) fn collector(self: Arc<Self>) -> Box<dyn Collector> {
        net_metrics::collector("aspen_git", move |families| {
            let all =
                [("command", &self.processes), ("fetch", &self.fetches), ("push", &self.pushes)];
            let rows = |count: fn(&Permits) -> &AtomicU64| {
                all.map(|(kind, turns)| (kind, count(turns).load(Ordering::Relaxed)))
            };
            let begun = rows(|turns| &turns.given);
            let refused = rows(|turns| &turns.refused);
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
    async fn one_person_cannot_take_all_turns() {
        let program = Program::default();
        let mut held = Vec::new();
        while let Ok(turn) = program.fetch_turn("eve").await {
            held.push(turn);
        }
        assert_eq!(held.len(), MAX_GIT_TRANSFERS_OF_PERSON);
        program.fetch_turn("alice").await.unwrap();
        held.pop();
        program.fetch_turn("eve").await.unwrap();
    }
}
