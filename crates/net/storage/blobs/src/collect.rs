//! Garbage collection: deletes the pieces that no named blob needs.
//!
//! Invariant: a piece of a recorded blob is never deleted. A record either is complete before the collection
//! starts, and is then marked, or pins its pieces.

use std::collections::HashSet;
use std::io;
use std::sync::PoisonError;
use std::time::Duration;

use net_types::lock_for_disk;

use crate::pieces::Space;
use crate::protocol::{BlobResult, Collect, Collected};
use crate::record::Record;
use crate::segments::CompactionLevel;
use crate::store::{RELEASED_MS, Store};
use crate::{BlobError, BlobHash, Pressure};

impl Store {
    /// Removes pieces that no kept blob needs. Uploads continue meanwhile.
    pub(crate) fn collect(&self, collect: Collect, now_ms: u64) -> BlobResult<Collected> {
        let _alone = lock_for_disk(&self.collecting);
        if !collect.is_dry {
            self.cache.expire(now_ms.saturating_sub(collect.age_ms));
        }
        self.checked(self.segments.release_reserve())?;
        let recording = self.collect_lock.write().unwrap_or_else(PoisonError::into_inner);
        self.pieces.set_collecting(true);
        drop(recording);
        let swept = self.mark(collect, now_ms).and_then(|marked| self.sweep(&marked, collect));
        self.pieces.set_collecting(false);
        self.report_bytes();
        if !collect.is_dry && swept.is_ok() {
            let usage = self.usage()?;
            let is_tight = usage.needs_space() || usage.pressure > Pressure::Low;
            let thoroughness =
                if is_tight { CompactionLevel::Tight } else { CompactionLevel::Usual };
            self.checked(self.segments.sync().and_then(|()| self.segments.maintain(thoroughness)))?;
        }
        swept
    }

    /// The pieces of all kept blobs that have a tree or a shard. Other blobs need no memory: their piece has
    /// the hash of their record. Also forgets records that were released long ago.
    fn mark(&self, collect: Collect, now_ms: u64) -> BlobResult<HashSet<BlobHash>> {
        let mut marked = HashSet::new();
        let mut damaged = None;
        self.for_each_record(|record| {
            if record.wanted() > 0 && (!record.is_data || record.shard.is_some()) {
                let missing = self.walk(&record, &mut |hash| {
                    marked.insert(*hash);
                    Ok(true)
                })?;
                // The pieces below a lost node are unknown until it is copied again.
                if !missing.is_empty() {
                    self.note_damage(&record.hash)?;
                    damaged = Some(record.hash);
                }
            } else if !collect.is_dry && is_over(&record, now_ms) {
                self.forget(&record)?;
            }
            Ok(())
        })?;
        damaged.map_or(Ok(marked), |blob| {
            Err(BlobError::Storage(format!(
                "nothing is removed, since the list of the pieces of blob {blob} is damaged on this node. Try \
                 again in a minute. If \"blob scrub --wait\" finds the blob lost, release it"
            )))
        })
    }

    fn sweep(&self, marked: &HashSet<BlobHash>, collect: Collect) -> BlobResult<Collected> {
        let limit = self.uploads.collectable_until(Duration::from_millis(collect.age_ms));
        let is_kept = |hash: &BlobHash| -> io::Result<bool> {
            let is_whole = |record: Record| {
                record.wanted() > 0 && record.shard.is_none() && record.cold.is_none()
            };
            Ok(marked.contains(hash) || self.load(hash)?.is_some_and(is_whole))
        };
        let mut collected = Collected::default();
        let mut count = |Space { bytes, quota_id }| {
            collected.pieces += 1;
            collected.bytes += bytes;
            if let Some(quota_id) = quota_id.filter(|_| !collect.is_dry) {
                self.quotas.release(quota_id, bytes);
            }
        };
        self.checked(self.pieces.sweep(&is_kept, (limit, collect.is_dry), &mut count))?;
        Ok(collected)
    }
}

fn is_over(record: &Record, now_ms: u64) -> bool {
    let mut names = record.names.values();
    names.all(|name| name.replicas == 0 && name.changed_ms.saturating_add(RELEASED_MS) < now_ms)
}
