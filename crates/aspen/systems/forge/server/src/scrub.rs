//! Finds damaged caches, and removes them. The next reader builds the cache again from the blobs.
//!
//! Git sends packed bytes without a check, so only the client notices their damage. The node therefore compares
//! the checksums of a cache after it has served it, and after git has failed there.
//!
//! Invariant: any reader can cause checks, so they take a hundredth of the time for one cache, and a tenth for
//! all.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use aspen_api::ErrorCode;
use aspen_forge::limits::MAX_REPOS;
use net_types::lock;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cache::{self, Position};
use crate::{Forge, Git, GitOutput, on_disk};

/// The shortest time between two checks of a cache.
const PAUSE: Duration = Duration::from_secs(1);
/// The folders of a cache whose files end with the SHA-1 of their content, and how these files start.
const CHECKSUMMED_FOLDERS: [(&str, &str); 2] =
    [("objects/pack", "pack-"), ("objects/info/commit-graphs", "graph-")];

/// Why a cache is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    WasServed,
    /// The cache may also have lost files.
    GitFailed,
}

struct Suspect {
    /// `None` if the cache only waits for the end of its pause.
    reason: Option<Reason>,
    not_before: Instant,
}

/// The caches that are to be checked.
#[derive(Default)]
pub(crate) struct Suspects {
    all: Mutex<HashMap<PathBuf, Suspect>>,
    added: Notify,
}

impl Suspects {
    pub(crate) fn add(&self, cache: &Path, reason: Reason) {
        let mut all = lock(&self.all);
        if all.len() < MAX_REPOS || all.contains_key(cache) {
            let new = Suspect { reason: None, not_before: Instant::now() };
            let suspect = all.entry(cache.to_owned()).or_insert(new);
            suspect.reason = suspect.reason.max(Some(reason));
            self.added.notify_one();
        }
    }

    /// The cache whose check is due, or else when the next one is.
    fn take(&self) -> Result<(PathBuf, Reason), Option<Instant>> {
        let mut all = lock(&self.all);
        let now = Instant::now();
        all.retain(|_, suspect| suspect.reason.is_some() || suspect.not_before > now);
        let wanted = all.iter_mut().filter(|(_, suspect)| suspect.reason.is_some());
        let (cache, suspect) = wanted.min_by_key(|(_, suspect)| suspect.not_before).ok_or(None)?;
        let reason = suspect.reason.take_if(|_| suspect.not_before <= now);
        Ok((cache.clone(), reason.ok_or(Some(suspect.not_before))?))
    }

    fn pause(&self, cache: &Path, time: Duration) {
        if let Some(suspect) = lock(&self.all).get_mut(cache) {
            suspect.not_before = Instant::now() + time.max(PAUSE);
        }
    }
}

/// Never returns.
pub(crate) async fn run(forge: &Forge) {
    let suspects = &forge.program.suspects;
    loop {
        match suspects.take() {
            Ok((cache, reason)) => {
                let begun = Instant::now();
                if let Some(damage) = damage(forge, &cache, reason).await {
                    remove(forge, cache.clone(), &damage).await;
                }
                suspects.pause(&cache, 99 * begun.elapsed());
                sleep(9 * begun.elapsed()).await;
            }
            Err(Some(due)) => drop(timeout_at(due, suspects.added.notified()).await),
            Err(None) => suspects.added.notified().await,
        }
    }
}

/// The damage in a cache; `None` also if the node cannot tell now.
async fn damage(forge: &Forge, cache: &Path, reason: Reason) -> Option<String> {
    let folder = cache.to_owned();
    if let Ok(Some(file)) = on_disk(move || Ok(damaged_file(&folder))).await {
        return Some(format!("{} does not match its checksum", file.display()));
    }
    if reason != Reason::GitFailed {
        return None;
    }
    let git = Git {
        program: forge.program.clone(),
        folder: cache.to_owned(),
        quarantine: None,
        team: None,
    };
    let checked =
        git.call(["fsck", "--connectivity-only", "--no-dangling"]).for_packs().run().await;
    let error = checked.map(GitOutput::checked).ok()?.err()?;
    (error.code == ErrorCode::InternalError).then_some(error.message)
}

async fn remove(forge: &Forge, cache: PathBuf, damage: &str) {
    let Some(Position { name, .. }) = Position::read(&cache) else { return };
    tracing::warn!(repo = %name, damage, "the cache of a repository is damaged, and will be built again");
    let _lock = forge.lock(&name).await;
    // The error is logged, and the next fetch leads here again.
    let _ = on_disk(move || cache::remove(&cache)).await;
}

fn damaged_file(cache: &Path) -> Option<PathBuf> {
    let files = CHECKSUMMED_FOLDERS.iter().flat_map(|(folder, start)| {
        let all = fs::read_dir(cache.join(folder)).into_iter().flatten().flatten();
        all.filter(|file| file.file_name().as_encoded_bytes().starts_with(start.as_bytes()))
    });
    // A repack may remove a file at any time. A file that opens and cannot be read is damaged.
    files
        .map(|file| file.path())
        .find(|path| File::open(path).is_ok_and(|file| !matches_checksum(file).unwrap_or(false)))
}

fn matches_checksum(mut file: File) -> io::Result<bool> {
    let mut left = file.metadata()?.len().saturating_sub(SHA1_OUTPUT_LEN as u64);
    let mut sum = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    let mut buffer = vec![0; 256 << 10];
    while left > 0 {
        let piece = &mut buffer[..left.min(256 << 10) as usize];
        file.read_exact(piece)?;
        sum.update(piece);
        left -= piece.len() as u64;
    }
    let mut stated = [0; SHA1_OUTPUT_LEN];
    file.read_exact(&mut stated)?;
    Ok(sum.finish().as_ref() == stated)
}
