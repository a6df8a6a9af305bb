//! The versions of one object, within a transaction. Each change of an object passes through [`History`].
//!
//! | Version | Row |
//! |---|---|
//! | the latest, if it is an object | `OBJECTS`, under the name. So lists and SQL need not know of versions |
//! | the latest, if it is a delete marker | `VERSIONS`, under the name and a byte 0 |
//! | each older one | `VERSIONS`, under the name, a byte 0 and its id. Newer ids sort first |
//!
//! Invariants: a name with versions has exactly one latest version; a locked version is never removed or
//! replaced; each change of the order reads and writes the latest version, so two such changes conflict.

use aspen_api::ApiError;
use aspen_table::{Scan, Transactor, Txn};
use rand_core::{OsRng, RngCore};
use s3s::{S3Error, S3Result, s3_error};
use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, failed};
use crate::conditions::WriteConditions;
use crate::rows::{
    BUCKETS, BucketRow, OBJECTS, ObjectRow, Path, VERSIONS, VersionRow, Versioning, object_key,
};

/// The id that S3 shows for a version that was written while versioning was off or suspended.
pub(crate) const NULL: &str = "null";

/// 16 hexadecimal digits that fall with time, and then 8 random digits or [`NULL`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionId(pub(crate) String);

/// The id of an object in a bucket without versions. It is older than all others.
impl Default for VersionId {
    fn default() -> Self {
        Self(format!("{:016x}{NULL}", u64::MAX))
    }
}

impl VersionId {
    /// An id that is newer than `latest`, also if the clock has gone back.
    fn after(latest: Option<&Self>, now_ms: u64, is_null: bool) -> Self {
        let order = latest.and_then(|id| u64::from_str_radix(id.0.get(..16)?, 16).ok());
        let order = (!now_ms).min(order.unwrap_or(u64::MAX).saturating_sub(1));
        let end = if is_null { NULL.to_owned() } else { format!("{:08x}", OsRng.next_u32()) };
        Self(format!("{order:016x}{end}"))
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The id as clients know it.
    pub(crate) fn shown(&self) -> &str {
        if self.0.ends_with(NULL) { NULL } else { &self.0 }
    }

    /// The header `x-amz-version-id`, which objects of buckets without versions lack.
    pub(crate) fn header(&self) -> Option<String> {
        (!self.is_default()).then(|| self.shown().to_owned())
    }
}

/// An error of S3 that a [`Transactor`] can pass on.
struct Failure(S3Error);

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self(failed(error))
    }
}

impl Catalog {
    /// Runs `body` and commits its writes. After a conflict it runs `body` again.
    pub(crate) async fn transact<T, F>(&self, body: impl Fn(Txn) -> F) -> S3Result<T>
    where
        F: Future<Output = S3Result<T>>,
    {
        let attempt = |txn| {
            let result = body(txn);
            async { result.await.map_err(Failure) }
        };
        Transactor::new(self.0.clone()).run(attempt).await.map_err(|failure| failure.0)
    }

    /// Begins to read or change the versions of a name. `NoSuchBucket` if the bucket is missing.
    pub(crate) async fn history(&self, txn: Txn, bucket: &str, name: &str) -> S3Result<History> {
        let path = object_key(bucket, name)?;
        let row = txn.get(&BUCKETS, &path.0).await.map_err(failed)?;
        let bucket = row.ok_or_else(|| s3_error!(NoSuchBucket, "no bucket {bucket}"))?;
        Ok(History { catalog: self.clone(), txn, bucket, path, now_ms: self.now_ms() })
    }

    /// An object as the version with an id has it, or as the latest version has it.
    pub(crate) async fn version(
        &self,
        bucket: &str,
        name: &str,
        id: Option<&str>,
    ) -> S3Result<ObjectRow> {
        if id.is_none() {
            return self.object(bucket, name).await;
        }
        let read = |txn| async move { self.history(txn, bucket, name).await?.object(id).await };
        Ok(self.transact(read).await?.0)
    }

    /// Stores an object, or deletes it. Returns the id of the new version or delete marker.
    pub(crate) async fn put_object(
        &self,
        bucket: &str,
        name: &str,
        object: Option<&ObjectRow>,
        conditions: &WriteConditions,
    ) -> S3Result<VersionId> {
        self.transact(|txn| async move {
            self.history(txn, bucket, name).await?.push(object.cloned(), conditions).await
        })
        .await
    }
}

/// The versions of a name, and the settings of its bucket.
pub(crate) struct History {
    catalog: Catalog,
    txn: Txn,
    pub(crate) bucket: BucketRow,
    path: Path,
    pub(crate) now_ms: u64,
}

impl History {
    fn key(&self, id: &str) -> Path {
        (self.path.0.clone(), format!("{}\0{id}", self.path.1))
    }

    /// The versions before the latest, the newest first.
    fn older(&self) -> Scan<Path, VersionRow> {
        VERSIONS.scan().starting_like(&self.key("")).after(&self.key(""))
    }

    /// The first row of a scan that `is_wanted` accepts. The transaction depends on that row.
    async fn first(
        &self,
        mut scan: Scan<Path, VersionRow>,
        is_wanted: fn(&str) -> bool,
    ) -> S3Result<Option<VersionRow>> {
        while let Some(keys) = scan.next_keys(&self.catalog.0).await.map_err(failed)? {
            for key in keys.iter().filter(|key| is_wanted(&key.1)) {
                // The row may have been removed since the scan.
                if let Some(row) = self.txn.get(&VERSIONS, key).await.map_err(failed)? {
                    return Ok(Some(row));
                }
            }
        }
        Ok(None)
    }

    /// The version just before the latest.
    pub(crate) async fn previous(&self) -> S3Result<Option<VersionRow>> {
        self.first(self.older().limit(4), |_| true).await
    }

    pub(crate) async fn latest(&self) -> S3Result<Option<VersionRow>> {
        let marker = self.key("");
        let read = async {
            self.txn.load(vec![OBJECTS.key(&self.path)?, VERSIONS.key(&marker)?]).await?;
            match self.txn.get(&OBJECTS, &self.path).await? {
                Some(object) => Ok(Some(VersionRow::of(object))),
                None => self.txn.get(&VERSIONS, &marker).await,
            }
        };
        read.await.map_err(failed)
    }

    /// The version with the id that a client knows.
    pub(crate) async fn find(&self, id: &str) -> S3Result<Option<VersionRow>> {
        if let Some(latest) = self.latest().await?.filter(|latest| latest.id.shown() == id) {
            Ok(Some(latest))
        } else if id == NULL {
            // It is the oldest, unless versioning was suspended.
            self.first(self.older().descending(), |key| key.ends_with(NULL)).await
        } else if id.len() == 24 && id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            self.txn.get(&VERSIONS, &self.key(id)).await.map_err(failed)
        } else {
            Err(s3_error!(InvalidArgument, "invalid version id {id:?}"))
        }
    }

    /// The object of a version, or of the latest version, and the time at which it was replaced.
    pub(crate) async fn object(&self, id: Option<&str>) -> S3Result<(ObjectRow, Option<u64>)> {
        let name = &self.path.1;
        let Some(id) = id else {
            let object = self.latest().await?.and_then(|latest| latest.object);
            return Ok((object.ok_or_else(|| s3_error!(NoSuchKey, "no object {name}"))?, None));
        };
        let version = self.find(id).await?;
        let version =
            version.ok_or_else(|| s3_error!(NoSuchVersion, "{name} has no version {id}"))?;
        let marker = || s3_error!(MethodNotAllowed, "the version {id} is a delete marker");
        Ok((version.object.ok_or_else(marker)?, version.replaced_ms))
    }

    /// Writes a version into its row.
    pub(crate) fn write(&self, version: &VersionRow) {
        match (version.replaced_ms, &version.object) {
            (None, Some(object)) => self.txn.set(&OBJECTS, &self.path, object),
            (None, None) => self.txn.set(&VERSIONS, &self.key(""), version),
            (Some(_), _) => self.txn.set(&VERSIONS, &self.key(&version.id.0), version),
        }
    }

    fn erase(&self, version: &VersionRow) {
        match (version.replaced_ms, &version.object) {
            (None, Some(_)) => self.txn.delete(&OBJECTS, &self.path),
            (None, None) => self.txn.delete(&VERSIONS, &self.key("")),
            (Some(_), _) => self.txn.delete(&VERSIONS, &self.key(&version.id.0)),
        }
    }

    /// Makes an object the latest version. `None` deletes the object, or hides it behind a delete marker.
    pub(crate) async fn push(
        &self,
        mut object: Option<ObjectRow>,
        conditions: &WriteConditions,
    ) -> S3Result<VersionId> {
        if !conditions.is_empty() {
            conditions.check(self.latest().await?.and_then(|latest| latest.object).as_ref())?;
        }
        let id = match self.bucket.versioning {
            // It reads no object, so that writers of one name do not conflict.
            Versioning::Off => VersionId::default(),
            Versioning::Enabled => self.demote_latest(false).await?,
            Versioning::Suspended => self.demote_latest(true).await?,
        };
        if let Some(object) = &mut object {
            object.version = id.clone();
            object.controls.check(&self.bucket)?;
            let default = self.bucket.default_retention.map(|it| it.starting(self.now_ms));
            object.controls.retention = object.controls.retention.or(default);
        } else if id.is_default() {
            self.txn.delete(&OBJECTS, &self.path);
            return Ok(id);
        }
        let modified_ms = self.now_ms;
        self.write(&VersionRow { id: id.clone(), modified_ms, replaced_ms: None, object });
        Ok(id)
    }

    /// Makes the latest version an older one, and returns the id of its successor.
    async fn demote_latest(&self, is_null: bool) -> S3Result<VersionId> {
        let latest = self.latest().await?;
        let id = VersionId::after(latest.as_ref().map(|latest| &latest.id), self.now_ms, is_null);
        // A name has one null version at most. It has no lock: buckets with locks cannot suspend versioning.
        let replaced = if is_null { self.find(NULL).await? } else { None };
        replaced.iter().chain(&latest).for_each(|version| self.erase(version));
        if let Some(latest) = latest.filter(|latest| !is_null || latest.id.shown() != NULL) {
            self.write(&VersionRow { replaced_ms: Some(self.now_ms), ..latest });
        }
        Ok(id)
    }

    /// Removes a version for good. If it is the latest, the previous version becomes the latest.
    pub(crate) async fn remove(&self, version: &VersionRow, may_bypass: bool) -> S3Result<()> {
        if let Some(object) = &version.object {
            object.controls.ensure_unlocked(self.now_ms, may_bypass)?;
        }
        self.erase(version);
        if version.replaced_ms.is_none()
            && let Some(previous) = self.previous().await?
        {
            self.erase(&previous);
            self.write(&VersionRow { replaced_ms: None, ..previous });
        }
        Ok(())
    }
}
