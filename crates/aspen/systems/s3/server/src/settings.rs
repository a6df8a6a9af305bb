//! The settings of a bucket: versioning, object lock, and who may read without a key.
//!
//! CORS and lifecycle rules are stored as the XML of S3, so clients read back what they have written.
//!
//! Invariants: a bucket with object lock keeps the lock and its versioning; versioning never returns to off.

use s3s::dto::{
    self, BucketVersioningStatus, CreateBucketInput, ObjectLockConfiguration, ObjectLockEnabled,
    ObjectLockRule, ObjectOwnership, PublicAccessBlockConfiguration, VersioningConfiguration,
};
use s3s::{S3Result, s3_error, xml};
use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, failed};
use crate::controls::{DefaultRetention, Mode, is_public};
use crate::limits::{MAX_BUCKET_SETTING_BYTES, S3_AUDIT_LIFE};
use crate::policy::Policy;
use crate::rows::{BUCKETS, BucketRow, Versioning};

/// The four switches of Amazon's "public access block".
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "clients set each of them")]
pub(crate) struct Block {
    pub(crate) rejects_acls: bool,
    pub(crate) ignores_acls: bool,
    pub(crate) rejects_policy: bool,
    pub(crate) ignores_policy: bool,
}

impl From<&PublicAccessBlockConfiguration> for Block {
    fn from(asked: &PublicAccessBlockConfiguration) -> Self {
        Self {
            rejects_acls: asked.block_public_acls == Some(true),
            ignores_acls: asked.ignore_public_acls == Some(true),
            rejects_policy: asked.block_public_policy == Some(true),
            ignores_policy: asked.restrict_public_buckets == Some(true),
        }
    }
}

impl From<Block> for PublicAccessBlockConfiguration {
    fn from(block: Block) -> Self {
        Self {
            block_public_acls: Some(block.rejects_acls),
            ignore_public_acls: Some(block.ignores_acls),
            block_public_policy: Some(block.rejects_policy),
            restrict_public_buckets: Some(block.ignores_policy),
        }
    }
}

fn within_limit(text: String) -> S3Result<String> {
    if text.len() > MAX_BUCKET_SETTING_BYTES {
        return Err(s3_error!(
            InvalidRequest,
            "a setting has {MAX_BUCKET_SETTING_BYTES} bytes at most"
        ));
    }
    Ok(text)
}

pub(crate) fn to_xml(value: &impl xml::Serialize) -> S3Result<String> {
    let mut text = Vec::new();
    let written = value.serialize(&mut xml::Serializer::new(&mut text));
    written.map_err(|error| s3_error!(InternalError, "{error}"))?;
    within_limit(String::from_utf8_lossy(&text).into_owned())
}

pub(crate) fn from_xml<T: for<'a> xml::Deserialize<'a>>(text: &str) -> S3Result<T> {
    let value = T::deserialize(&mut xml::Deserializer::new(text.as_bytes()));
    value.map_err(|error| s3_error!(MalformedXML, "{error}"))
}

impl BucketRow {
    pub(crate) fn new(created_ms: u64) -> Self {
        Self { created_ms, ..Self::default() }
    }

    /// The row of a bucket that a client creates.
    pub(crate) fn asked(input: &CreateBucketInput, created_ms: u64) -> S3Result<Self> {
        let kind = input.create_bucket_configuration.as_ref();
        if kind.is_some_and(|kind| kind.bucket.is_some() || kind.location.is_some()) {
            return Err(s3_error!(NotImplemented, "directory buckets are not supported"));
        }
        let ownership = input.object_ownership.as_ref().map(ObjectOwnership::as_str);
        let mut row = Self::new(created_ms);
        let has_no_acls = ownership == Some(ObjectOwnership::BUCKET_OWNER_ENFORCED);
        row.block = has_no_acls.then(|| Block { rejects_acls: true, ..Block::default() });
        row.set_listed(is_public(input.acl.as_ref().map(|acl| acl.as_str()), None)?)?;
        if input.object_lock_enabled_for_bucket == Some(true) {
            row.versioning = Versioning::Enabled;
            row.has_object_lock = true;
        }
        Ok(row)
    }

    pub(crate) fn block(&self) -> Block {
        self.block.unwrap_or_default()
    }

    pub(crate) fn ensure_object_lock(&self) -> S3Result<()> {
        let missing = || s3_error!(InvalidRequest, "the bucket has no object lock configuration");
        self.has_object_lock.then_some(()).ok_or_else(missing)
    }

    pub(crate) fn ensure_acl(&self, is_public: bool) -> S3Result<()> {
        if is_public && self.block().rejects_acls {
            return Err(s3_error!(
                AccessDenied,
                "the bucket's public access block forbids public-read"
            ));
        }
        Ok(())
    }

    pub(crate) fn set_listed(&mut self, is_public: bool) -> S3Result<()> {
        self.ensure_acl(is_public)?;
        self.is_listed = is_public;
        Ok(())
    }

    pub(crate) fn set_policy(&mut self, bucket: &str, text: &str) -> S3Result<()> {
        let text = within_limit(text.to_owned())?;
        if Policy::parse(bucket, &text)?.is_public() && self.block().rejects_policy {
            return Err(s3_error!(
                AccessDenied,
                "the bucket's public access block forbids this policy"
            ));
        }
        self.policy = Some(text);
        Ok(())
    }

    pub(crate) fn set_versioning(&mut self, asked: &VersioningConfiguration) -> S3Result<()> {
        if asked.mfa_delete.as_ref().is_some_and(|it| it.as_str() != dto::MFADelete::DISABLED) {
            return Err(s3_error!(NotImplemented, "MFA delete is not supported: use object lock"));
        }
        self.versioning = match asked.status.as_ref().map(BucketVersioningStatus::as_str) {
            Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
            Some(BucketVersioningStatus::SUSPENDED) if self.has_object_lock => {
                return Err(s3_error!(InvalidBucketState, "object lock needs versioning"));
            }
            Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
            _ => return Err(s3_error!(MalformedXML, "the Status is Enabled or Suspended")),
        };
        Ok(())
    }

    pub(crate) fn set_object_lock(&mut self, asked: &ObjectLockConfiguration) -> S3Result<()> {
        let status = asked.object_lock_enabled.as_ref().map(ObjectLockEnabled::as_str);
        if status != Some(ObjectLockEnabled::ENABLED) {
            return Err(s3_error!(MalformedXML, "ObjectLockEnabled must be Enabled"));
        } else if self.versioning != Versioning::Enabled {
            return Err(s3_error!(InvalidBucketState, "enable the bucket's versioning first"));
        }
        let retention = asked.rule.as_ref().and_then(|rule| rule.default_retention.as_ref());
        self.default_retention = retention.map(default_retention).transpose()?;
        self.has_object_lock = true;
        Ok(())
    }

    pub(crate) fn object_lock(&self) -> Option<ObjectLockConfiguration> {
        let count = |count: u16| (count > 0).then_some(count.into());
        let retention = self.default_retention.map(|retention| dto::DefaultRetention {
            mode: Some(retention.mode.name().to_owned().into()),
            days: count(retention.days),
            years: count(retention.years),
        });
        self.has_object_lock.then(|| ObjectLockConfiguration {
            object_lock_enabled: Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED)),
            rule: retention.map(|retention| ObjectLockRule { default_retention: Some(retention) }),
        })
    }
}

fn default_retention(asked: &dto::DefaultRetention) -> S3Result<DefaultRetention> {
    let mode = Mode::parse(asked.mode.as_ref().map_or("", |mode| mode.as_str()))?;
    match (asked.days, asked.years) {
        (Some(days @ 1..=36_500), None) => {
            Ok(DefaultRetention { mode, days: days as u16, years: 0 })
        }
        (None, Some(years @ 1..=100)) => {
            Ok(DefaultRetention { mode, days: 0, years: years as u16 })
        }
        _ => {
            Err(s3_error!(InvalidArgument, "a retention has either Days or Years, up to 100 years"))
        }
    }
}

impl Catalog {
    /// Changes a setting of a bucket, and notes in the audit who has done `what`.
    pub(crate) async fn configure(
        &self,
        bucket: &str,
        (by, what): (&str, &str),
        change: &(dyn Fn(&mut BucketRow) -> S3Result<()> + Sync),
    ) -> S3Result<()> {
        let name = &bucket.to_owned();
        self.transact(|txn| async move {
            let row = txn.get(&BUCKETS, name).await.map_err(failed)?;
            let mut row = row.ok_or_else(|| s3_error!(NoSuchBucket, "no bucket {bucket}"))?;
            change(&mut row)?;
            txn.set(&BUCKETS, name, &row);
            Ok(())
        })
        .await?;
        let line = (by.to_owned(), format!("s3 {what} {bucket}"), true);
        if let Err(error) = self.1.audit(vec![line.clone()], S3_AUDIT_LIFE).await {
            tracing::warn!(?line, %error, "cannot store this line of the audit");
        }
        Ok(())
    }
}
