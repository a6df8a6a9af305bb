//! Cleans up after a node fails while it removes an S3 bucket. Restores buckets that still have objects, and
//! removes unfinished uploads without a bucket.

use std::time::Duration;

use aspen_table::Table;
use s3s::S3Result;

use crate::catalog::{Catalog, failed};
use crate::rows::{BucketRow, OBJECTS, Path, UPLOADS};
use crate::uploads::abort_all;

const INTERVAL: Duration = Duration::from_secs(3_600);

/// Runs until it is dropped.
pub(crate) async fn run(catalog: &Catalog) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = tidy(catalog).await {
            tracing::warn!(%error, "cannot look for S3 objects without a bucket; retrying in an hour");
        }
    }
}

async fn tidy(catalog: &Catalog) -> S3Result<()> {
    for bucket in buckets(catalog, OBJECTS).await? {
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
    catalog.create_bucket(bucket, &BucketRow { created_ms: catalog.now_ms() }).await?;
    tracing::warn!(bucket, "a bucket with objects was missing and is restored");
    Ok(())
}
