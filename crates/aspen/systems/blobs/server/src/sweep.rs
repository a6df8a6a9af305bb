//! Garbage collection of blobs: releases the blobs that no row of any system refers to.

use std::time::Duration;

use aspen_api::kv::{KeyValue, Lifetime, ScanKeys};
use aspen_api::{ApiError, KeyRange, KeyValueStore, Request};
use aspen_blobs::large::Reference;
use aspen_blobs::{BlobsError, Fence, HOLDS, large};
use aspen_part::{Site, Tables};
use aspen_table::{Hex, Table};
use bytes::Bytes;
use net_blobs::{BlobHash, Needed, Sweep};

/// Maximum number of lost blobs that one sweep names in the log.
const MAX_LOGGED_BLOBS: usize = 20;

/// Empty rows with a time to live, by a random number. No blob is released while there is one.
pub(crate) const PAUSES: Table<Hex, Bytes> = Table::raw("blob_pauses", "_sys:blob-pause/{}");

/// Keeps all blobs that rows have needed from now on, for a time; zero ends that. A backup needs it.
pub async fn pause_sweep(
    store: &impl KeyValueStore,
    id: u64,
    time: Duration,
) -> Result<(), ApiError> {
    let key = PAUSES.key(&Hex(id))?;
    let ttl_ms = time.as_millis() as u64;
    match ttl_ms {
        0 => store.delete(key).await.map(drop),
        _ => store.set_with_lifetime(key, Bytes::new(), Lifetime::Ttl { ttl_ms }).await.map(drop),
    }
}

/// The blobs that a row needs, each with the name that keeps it. `INTERNAL_ERROR` if the row is damaged.
pub fn needs_of(
    tables: &Tables,
    row: &KeyValue,
) -> Result<Vec<(&'static str, BlobHash)>, ApiError> {
    let mut needs =
        Vec::from_iter(Reference::of(&row.item.value).map(|value| (large::NAME, value.hash)));
    let table =
        tables.all().iter().find(|table| row.key.as_bytes().starts_with(table.prefix().as_bytes()));
    if let Some((table, name)) = table.and_then(|table| Some((table, table.blob_name()?))) {
        let blobs = table.blobs_of(&row.key, row.item.value.clone())?;
        needs.extend(blobs.into_iter().map(|blob| (name, BlobHash(blob))));
    }
    Ok(needs)
}

/// Releases blobs now and then while this node leads.
pub(crate) async fn run(site: Site, retention: Duration) {
    let sweep = async |_| {
        loop {
            let due = Sweep::due(&site.blobs, retention).await;
            if let Err(error) = release(&site, due).await {
                tracing::warn!(%error, "blobs that no row needs any more are not released");
            }
        }
    };
    site.while_leading(sweep).await;
}

/// Releases the blobs that no row needs. Returns the number of blobs that rows need and no member has.
pub(crate) async fn release(site: &Site, due: Sweep) -> Result<u64, ApiError> {
    let read = async {
        Fence::advance(&site.store).await?;
        needed(site).await.map_err(BlobsError::from)
    };
    let lost = due.release(&site.blobs, read).await?;
    for (name, blob) in lost.iter().take(MAX_LOGGED_BLOBS) {
        tracing::error!(name, %blob, all = lost.len(), "a row needs a blob that no member has");
    }
    Ok(lost.len() as u64)
}

/// The blobs of all rows and all holds, at one revision. During a pause it has no name, so none is released.
async fn needed(site: &Site) -> Result<Needed, ApiError> {
    let names = site.tables.all().iter().filter_map(|table| table.blob_name());
    let by_name = names.chain([large::NAME]).map(|name| (name, Default::default())).collect();
    let mut needed = Needed { by_name, ..Needed::default() };
    // The value of any key can refer to a large value, so all keys are read.
    let mut next = Some(ScanKeys::newest(KeyRange::ALL));
    while let Some(scan) = next {
        let page = site.store.scan(scan.clone()).await?;
        next = scan.next(&page);
        for row in &page.entries {
            // A restored backup contains its own pause.
            if PAUSES.parse(&row.key).is_some() && row.item.mod_revision > site.era().await? {
                return Ok(Needed::default());
            }
            let held = HOLDS.parse(&row.key).and_then(|(blob, _)| blob.parse::<BlobHash>().ok());
            needed.held.extend(held);
            // After an error no blob is released, as the row may need any.
            for (name, blob) in needs_of(&site.tables, row)? {
                needed.by_name.entry(name).or_default().insert(blob);
            }
        }
    }
    Ok(needed)
}
