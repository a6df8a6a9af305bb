//! Releases blobs that nothing needs any more, for programs that refer to blobs by rows of a database.
//!
//! A writer notes a hold in the database, keeps the blob, writes its row, and ends the hold. A sweep lists the
//! blobs, reads holds and rows at one moment, and releases names only as it has listed them. So it has either
//! seen the hold or the row, or the name is newer than its list.
//!
//! Invariant: no blob is released that a row needs or will need, whatever the age of the sweep.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::SHORT_RETENTION;
use crate::store::unix_ms;
use crate::{BlobError, BlobHash, BlobInfo, Blobs, KeepOptions};

/// Sweeps within one retention.
const SWEEPS_PER_RETENTION: u32 = 4;
/// Time between two checks whether a node is low on space.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Maximum number of blobs without their name that one sweep looks for.
const MAX_SEARCHED: usize = 1_000;
/// The team that the copies of such blobs count for. Any writer of a row can have a blob kept this way.
const UNKNOWN_TEAM: &str = "of recovered blobs";

/// The blobs that a database needs at one moment.
#[derive(Debug, Default)]
pub struct Needed {
    /// The blobs of its rows, by the name that keeps them. Only these names are released.
    pub by_name: BTreeMap<&'static str, HashSet<BlobHash>>,
    /// The blobs whose rows are about to be written.
    pub held: HashSet<BlobHash>,
}

/// One pass that releases the blobs which no row needs. Wait for [`Sweep::due`], then call [`Sweep::release`].
#[derive(Debug)]
pub struct Sweep {
    before_ms: u64,
}

impl Sweep {
    /// Waits until it is time to look for blobs that are not needed: after a part of `retention`, or within
    /// ten minutes if a node or a team is low on space. `retention` is the time for which new blobs stay.
    #[net_task::boxed]
    pub async fn due(blobs: &Blobs, retention: Duration) -> Self {
        let until = Instant::now() + retention / SWEEPS_PER_RETENTION;
        loop {
            tokio::time::sleep_until(until.min(Instant::now() + SPACE_CHECK_INTERVAL)).await;
            let usages = blobs.usage().await.unwrap_or_default();
            let is_short = usages.values().flatten().any(|usage| usage.needs_space());
            if is_short || Instant::now() >= until {
                return Self::of(if is_short { retention.min(SHORT_RETENTION) } else { retention });
            }
        }
    }

    /// Begins a sweep now. Blobs that were stored within `age` stay.
    pub fn of(age: Duration) -> Self {
        Self { before_ms: unix_ms().saturating_sub(age.as_millis() as u64) }
    }

    /// Releases the blobs that the database does not need. `read` must not read it before it is awaited.
    ///
    /// Returns blobs that rows need and that no node has, each with its name; a thousand at most.
    pub async fn release<E: From<BlobError>>(
        self,
        blobs: &Blobs,
        read: impl Future<Output = Result<Needed, E>>,
    ) -> Result<Vec<(&'static str, BlobHash)>, E> {
        let (kept, silent) = blobs.list().await?;
        let Needed { mut by_name, held } = read.await?;
        for BlobInfo { hash, named_ms, .. } in kept {
            for (name, named_ms) in named_ms {
                let is_needed = by_name.get_mut(&*name).is_none_or(|needed| needed.remove(&hash));
                if !is_needed && !held.contains(&hash) && named_ms < self.before_ms {
                    blobs.release_older(hash, &name, named_ms + 1).await?;
                }
            }
        }
        // A silent node may have the blobs that were not listed.
        Ok(if silent.is_empty() { search(blobs, by_name).await } else { Vec::new() })
    }
}

/// Keeps blobs again that rows need and that have lost their name. Returns those that are gone.
async fn search(
    blobs: &Blobs,
    unlisted: BTreeMap<&'static str, HashSet<BlobHash>>,
) -> Vec<(&'static str, BlobHash)> {
    let mut all = Vec::new();
    for (name, hashes) in unlisted {
        all.extend(hashes.into_iter().take(MAX_SEARCHED - all.len()).map(|hash| (name, hash)));
    }
    let blobs = blobs.for_team(Some(UNKNOWN_TEAM));
    let mut lost = Vec::new();
    for (name, hash) in all {
        // Most were stored after the list was made.
        if matches!(blobs.info(hash).await, Ok(Some(blob)) if blob.names.contains_key(name)) {
            continue;
        }
        let kept = blobs.keep(hash, &KeepOptions::named(name)).await;
        if matches!(kept, Err(BlobError::NotFound(_) | BlobError::Incomplete(_))) {
            lost.push((name, hash));
        }
    }
    lost
}
