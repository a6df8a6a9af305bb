//! The client's side of a restore of single things: it serves the rows and blobs that the leader asks for.
//!
//! The rows of a backup are sorted, so a binary search finds a range without reading the others.

use std::collections::BTreeMap;

use aspen_api::KeyRange;
use aspen_api::cluster::GetMembers;
use aspen_api::kv::KeyValue;
use aspen_client::Client;
use aspen_kv::TableId;
use aspen_kv::export::RawRow;
use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_backup::limits::PARALLEL_BLOBS;
use net_backup::{RecordReader, Restore};
use net_blobs::Blobs;
use net_types::Failure;
use rand_core::{OsRng, RngCore};

use crate::create::{ClusterAccess, next_rows};
use crate::limits::{MAX_CACHED_CHUNKS, MAX_RESTORE_ROWS, PAGE_BYTES};
use crate::{BeginRestore, ContinueRestore, RestoreStep, Restored, Wanted};

/// The rows of a backup.
struct SortedRows {
    chunks: Vec<RecordReader>,
    cache: BTreeMap<usize, Vec<RawRow>>,
}

impl SortedRows {
    async fn chunk(&mut self, index: usize) -> Result<&[RawRow], Failure> {
        if !self.cache.contains_key(&index) {
            if self.cache.len() >= MAX_CACHED_CHUNKS {
                self.cache.clear();
            }
            let rows = next_rows(&mut self.chunks[index].clone()).await?;
            self.cache.insert(index, rows.unwrap_or_default());
        }
        Ok(&self.cache[&index])
    }

    /// The first keys of a range, and whether it has more.
    async fn page(&mut self, range: &KeyRange) -> Result<(Vec<KeyValue>, bool), Failure> {
        let is_before =
            |row: &RawRow| (row.table as u8, &row.key[..]) < (TableId::Live as u8, range.start());
        let mut candidates = 0..self.chunks.len();
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            if self.chunk(middle).await?.last().is_some_and(is_before) {
                candidates.start = middle + 1;
            } else {
                candidates.end = middle;
            }
        }
        let mut page = Vec::new();
        let mut bytes = 0;
        for index in candidates.start..self.chunks.len() {
            for row in self.chunk(index).await?.iter().filter(|row| !is_before(row)) {
                if row.table != TableId::Live || !range.contains(&row.key) {
                    return Ok((page, false));
                }
                bytes += row.key.len() + row.value.len();
                if page.len() == MAX_RESTORE_ROWS || bytes > PAGE_BYTES && !page.is_empty() {
                    return Ok((page, true));
                }
                page.push(
                    row.entry()
                        .ok_or_else(|| Failure::other("another version has written the backup"))?,
                );
            }
        }
        Ok((page, false))
    }
}

/// Restores some things, with the rights of an administrator. A second run completes an interrupted one.
#[net_task::boxed(?Send)]
pub async fn restore_only(
    client: &Client,
    blobs: &Blobs,
    restore: &Restore,
    wanted: Wanted,
) -> Result<Restored, Failure> {
    if let Some(rows) = &restore.manifest.rows
        && rows.level > client.send(GetMembers { asker: None }).await?.state.level.0
    {
        return Err(Failure::other(format!(
            "a newer version has written the backup. Upgrade the cluster to version {}, and finish the upgrade",
            rows.program_version
        )));
    }
    let mut saved =
        SortedRows { chunks: restore.rows().into_chunks().await?, cache: BTreeMap::new() };
    let id = OsRng.next_u64();
    let done = |step| ContinueRestore { id, step, rows: Vec::new(), has_more: false };
    let serve = async {
        client.send(BeginRestore { id, wanted }).await?;
        let mut answer = done(0);
        loop {
            answer = match client.send(answer).await? {
                RestoreStep::Wait {} => done(0),
                RestoreStep::Rows { step, range } => {
                    let (rows, has_more) = saved.page(&range).await?;
                    ContinueRestore { id, step, rows, has_more }
                }
                RestoreStep::Blobs { step, blobs: needed } => {
                    let stored = iter(&needed).map(|it| restore.blob(blobs, it.hash, &it.name));
                    blobs
                        .uploading(stored.buffer_unordered(PARALLEL_BLOBS).try_collect::<()>())
                        .await?;
                    done(step)
                }
                RestoreStep::Finished { restored } => return Ok(restored),
            };
        }
    };
    ClusterAccess::Client(client).paused(serve).await
}
