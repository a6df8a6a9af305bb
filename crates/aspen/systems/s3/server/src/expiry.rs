//! Removes the objects, versions and unfinished uploads of a bucket that have expired.
//!
//! Invariant: the transaction that removes a version checks the rules again. So it removes no object that was
//! just replaced or tagged, and nothing after the rules have changed.

use aspen_table::{Row, Table};
use futures_util::future::try_join_all;
use s3s::{S3ErrorCode, S3Result};

use crate::catalog::{Catalog, failed};
use crate::conditions::WriteConditions;
use crate::lifecycle::Rules;
use crate::limits::{EXPIRED_AT_ONCE, UPLOAD_EXPIRY_MS};
use crate::listing::name_of;
use crate::rows::{BucketRow, OBJECTS, Path, UPLOADS, VERSIONS, VersionRow, upload_id};
use crate::uploads;

/// One pass over a bucket, at the time `now_ms`.
pub(crate) struct Pass<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) bucket: &'a Row<String, BucketRow>,
    pub(crate) now_ms: u64,
}

impl Pass<'_> {
    pub(crate) async fn run(&self) -> S3Result<()> {
        let rules = Rules::of(&self.bucket.value, self.now_ms)?;
        self.abort_uploads(&rules).await?;
        for prefix in rules.prefixes() {
            self.expire_all(&rules, VERSIONS, prefix, |version| version).await?;
            self.expire_all(&rules, OBJECTS, prefix, VersionRow::of).await?;
        }
        Ok(())
    }

    async fn abort_uploads(&self, rules: &Rules) -> S3Result<()> {
        let is_old = |time_ms: u64| time_ms + UPLOAD_EXPIRY_MS <= self.now_ms;
        let mut scan = UPLOADS.scan().under(&self.bucket.key);
        while let Some(page) = scan.next_page(&self.catalog.0).await.map_err(failed)? {
            for Row { key, value: upload, .. } in page.rows {
                let is_abandoned = is_old(upload.created_ms) && {
                    let parts = uploads::parts(self.catalog, upload_id(&key.1)).await?;
                    parts.iter().all(|(_, part)| is_old(part.modified_ms))
                };
                if is_abandoned || rules.aborts(name_of(&key), upload.created_ms) {
                    uploads::remove(self.catalog, &key).await.map_err(failed)?;
                }
            }
        }
        Ok(())
    }

    async fn expire_all<V>(
        &self,
        rules: &Rules,
        table: Table<Path, V>,
        prefix: &str,
        version_of: fn(V) -> VersionRow,
    ) -> S3Result<()> {
        let mut scan = table.scan().starting_like(&(self.bucket.key.clone(), prefix.to_owned()));
        let mut name = String::new();
        let mut newer = 0;
        while let Some(page) = scan.next_page(&self.catalog.0).await.map_err(failed)? {
            let mut expired = Vec::new();
            for row in page.rows {
                if name_of(&row.key) != name {
                    name = name_of(&row.key).to_owned();
                    newer = 0;
                }
                let version = version_of(row.value);
                let is_older = version.replaced_ms.is_some();
                if rules.has_expired(&name, &version, newer) {
                    expired.push((name.clone(), version.id.shown().to_owned(), newer));
                }
                newer += usize::from(is_older);
            }
            for some in expired.chunks(EXPIRED_AT_ONCE) {
                try_join_all(some.iter().map(|(name, id, newer)| self.expire(name, id, *newer)))
                    .await?;
            }
        }
        Ok(())
    }

    async fn expire(&self, name: &str, id: &str, newer: usize) -> S3Result<()> {
        let expired = self.catalog.transact(|txn| async move {
            let history = self.catalog.history(txn, &self.bucket.key, name).await?;
            let rules = Rules::of(&history.bucket, self.now_ms)?;
            let version = history.find(id).await?;
            let Some(version) = version.filter(|it| rules.has_expired(name, it, newer)) else {
                return Ok(());
            };
            match (version.replaced_ms, &version.object) {
                (None, Some(_)) => history.push(None, &WriteConditions::default()).await.map(drop),
                // Without its delete marker, an older version would come back.
                (None, None) if history.previous().await?.is_some() => Ok(()),
                (None, None) | (Some(_), _) => history.remove(&version, false).await,
            }
        });
        match expired.await {
            // The version is locked. A later pass removes it.
            Err(error) if *error.code() == S3ErrorCode::AccessDenied => Ok(()),
            result => result,
        }
    }
}
