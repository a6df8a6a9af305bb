//! The leader's hourly work: it applies lifecycle rules, and cleans up after a node that failed while it
//! removed a bucket. It restores such a bucket if it still has objects, and else removes its unfinished
//! uploads.

use std::time::Duration;

use aspen_table::{Table, Update};
use s3s::S3Result;
use tokio::time::{Instant, timeout_at};

use crate::catalog::{Catalog, failed};
use crate::expiry::Pass;
use crate::rows::{BUCKETS, BucketRow, OBJECTS, Path, UPLOADS, VERSIONS, Versioning};
use crate::uploads::abort_all;

const INTERVAL: Duration = Duration::from_secs(3_600);

/// Runs until it is dropped.
pub(crate) async fn run(catalog: &Catalog) {
    loop {
        expire_until(catalog, Instant::now() + INTERVAL).await;
        if let Err(error) = tidy(catalog).await {
            tracing::warn!(%error, "cannot look for S3 objects without a bucket; retrying in an hour");
        }
    }
}

/// Passes over all buckets, however long that takes, and then over each bucket whose settings change.
async fn expire_until(catalog: &Catalog, end: Instant) {
    let mut buckets = BUCKETS.watch(&catalog.0);
    let mut has_seen_all = false;
    loop {
        let next = buckets.next();
        let update = if has_seen_all { timeout_at(end, next).await } else { Ok(next.await) };
        match update {
            Ok(Update::Rows(rows)) => {
                for bucket in rows.iter().filter_map(|(_, row)| row.as_ref()) {
                    if let Err(error) =
                        (Pass { catalog, bucket, now_ms: catalog.now_ms() }).run().await
                    {
                        let bucket = &bucket.key;
                        tracing::warn!(bucket, %error, "cannot remove expired S3 objects; retrying in an hour");
                    }
                }
            }
            Ok(Update::Current(_)) => has_seen_all = true,
            Ok(Update::Reset | Update::Failed(_)) => {}
            Err(_) => return,
        }
    }
}

async fn tidy(catalog: &Catalog) -> S3Result<()> {
    for bucket in [buckets(catalog, OBJECTS).await?, buckets(catalog, VERSIONS).await?].concat() {
        restore(catalog, &bucket).await?;
    }
    for bucket in buckets(catalog, UPLOADS).await? {
        if catalog.bucket(&bucket).await?.is_none() {
            abort_all(catalog, &bucket).await?;
        }
    }
    Ok(())
}

/// The buckets that the rows of objects or of uploads name.
async fn buckets<V>(catalog: &Catalog, table: Table<Path, V>) -> S3Result<Vec<String>> {
    let mut buckets = Vec::new();
    let mut rest = table.scan();
    while let Some((bucket, _)) = rest.keys(&catalog.0, 1).await.map_err(failed)?.pop() {
        rest = table.scan().past(&(bucket.clone(), String::new()));
        buckets.push(bucket);
    }
    Ok(buckets)
}

/// Writes the row of a bucket that has objects, if it is missing: a node that removes a bucket may fail before
/// it sees an object that came at the same time.
async fn restore(catalog: &Catalog, bucket: &str) -> S3Result<()> {
    // It may have been emptied and removed since its objects were listed.
    if catalog.bucket(bucket).await?.is_some() || catalog.ensure_empty(bucket).await.is_ok() {
        return Ok(());
    }
    // Its settings are lost. With versioning, no later write can destroy a version.
    let row = BucketRow { versioning: Versioning::Enabled, ..BucketRow::new(catalog.now_ms()) };
    catalog.create_bucket(bucket, &row).await?;
    tracing::warn!(
        bucket,
        "a bucket with objects was missing and is restored, with versioning and no other settings"
    );
    Ok(())
}
