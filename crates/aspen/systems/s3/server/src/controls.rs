//! The tags, the ACL and the lock of an object. Unlike its bytes and metadata, they can change later.
//!
//! Invariant: no request shortens a retention in the mode `COMPLIANCE`.

use std::collections::BTreeMap;

use hyper::HeaderMap;
use s3s::dto::{
    AccessControlPolicy, Grant, Grantee, Owner, Permission, Tag, Timestamp, TimestampFormat, Type,
};
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

use crate::catalog::Catalog;
use crate::conditions::{time, unix_ms};
use crate::limits::MAX_OBJECT_TAGS;
use crate::objects::http_date;
use crate::rows::{BucketRow, VersionRow};

pub(crate) const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// All buckets and objects have this owner.
const OWNER: &str = "aspen";
const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

pub(crate) type Tags = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Controls {
    pub(crate) tags: Tags,
    /// Whether it has the ACL `public-read`.
    pub(crate) is_public: bool,
    pub(crate) retention: Option<Retention>,
    pub(crate) has_legal_hold: bool,
}

/// Keeps a version until a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Retention {
    pub(crate) mode: Mode,
    pub(crate) until_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mode {
    /// A key that manages the bucket can bypass the retention.
    Governance,
    Compliance,
}

/// The retention that a bucket gives to new versions. Either `days` or `years` is 0.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct DefaultRetention {
    pub(crate) mode: Mode,
    pub(crate) days: u16,
    pub(crate) years: u16,
}

impl DefaultRetention {
    pub(crate) fn starting(self, now_ms: u64) -> Retention {
        // Leap days are rounded up, so that no lock ends early.
        let days = u64::from(self.days) + (u64::from(self.years) * 1_461).div_ceil(4);
        Retention { mode: self.mode, until_ms: now_ms + days * DAY_MS }
    }
}

impl Mode {
    pub(crate) fn parse(text: &str) -> S3Result<Self> {
        let mode = [Self::Governance, Self::Compliance].into_iter().find(|it| it.name() == text);
        mode.ok_or_else(|| s3_error!(InvalidArgument, "the mode is GOVERNANCE or COMPLIANCE"))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Governance => "GOVERNANCE",
            Self::Compliance => "COMPLIANCE",
        }
    }
}

impl Retention {
    pub(crate) fn parse(
        mode: Option<&str>,
        until: Option<&Timestamp>,
        now_ms: u64,
    ) -> S3Result<Option<Self>> {
        match (mode, until.map(unix_ms)) {
            (None, None) => Ok(None),
            (Some(mode), Some(until_ms))
                if until_ms > now_ms && until_ms - now_ms <= 36_525 * DAY_MS =>
            {
                Ok(Some(Self { mode: Mode::parse(mode)?, until_ms }))
            }
            _ => Err(s3_error!(
                InvalidArgument,
                "a retention needs a mode, and a date within the next 100 years"
            )),
        }
    }

    fn ensure_over(self, now_ms: u64, may_bypass: bool) -> S3Result<()> {
        if self.until_ms <= now_ms || (self.mode == Mode::Governance && may_bypass) {
            return Ok(());
        }
        let mode = self.mode.name();
        let until = http_date(&time(self.until_ms));
        Err(s3_error!(AccessDenied, "the version is locked in the mode {mode} until {until}"))
    }
}

impl Controls {
    /// What the headers of an upload or a copy ask for.
    pub(crate) fn parse(headers: &HeaderMap, now_ms: u64) -> S3Result<Self> {
        let header = |name| {
            let value = headers.get(name).filter(|value| !value.is_empty());
            value.map(|value| String::from_utf8_lossy(value.as_bytes()))
        };
        let pairs = headers.get("x-amz-tagging").map_or(&[][..], |value| value.as_bytes());
        let until = header("x-amz-object-lock-retain-until-date")
            .map(|text| Timestamp::parse(TimestampFormat::DateTime, &text))
            .transpose()
            .map_err(|_| s3_error!(InvalidArgument, "a retention ends at a date of RFC 3339"))?;
        let mode = header("x-amz-object-lock-mode");
        let hold = header("x-amz-object-lock-legal-hold");
        Ok(Self {
            tags: tags(form_urlencoded::parse(pairs).into_owned(), MAX_OBJECT_TAGS)?,
            is_public: is_public(header("x-amz-acl").as_deref(), None)?,
            retention: Retention::parse(mode.as_deref(), until.as_ref(), now_ms)?,
            has_legal_hold: hold.map_or(Ok(false), |text| is_hold_on(&text))?,
        })
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Rejects what a bucket does not allow.
    pub(crate) fn check(&self, bucket: &BucketRow) -> S3Result<()> {
        if self.retention.is_some() || self.has_legal_hold {
            bucket.ensure_object_lock()?;
        }
        bucket.ensure_acl(self.is_public)
    }

    /// Drops what a bucket does not allow.
    pub(crate) fn fit(&mut self, bucket: &BucketRow) {
        self.retention = self.retention.filter(|_| bucket.has_object_lock);
        self.has_legal_hold &= bucket.has_object_lock;
        self.is_public &= !bucket.block().rejects_acls;
    }

    pub(crate) fn ensure_unlocked(&self, now_ms: u64, may_bypass: bool) -> S3Result<()> {
        if self.has_legal_hold {
            return Err(s3_error!(AccessDenied, "the version has a legal hold"));
        }
        self.retention.map_or(Ok(()), |retention| retention.ensure_over(now_ms, may_bypass))
    }

    /// Replaces the retention. While one lasts, it can only be extended.
    pub(crate) fn retain(
        &mut self,
        new: Option<Retention>,
        now_ms: u64,
        may_bypass: bool,
    ) -> S3Result<()> {
        if let Some(old) = self.retention
            && !new.is_some_and(|new| new.mode == old.mode && new.until_ms >= old.until_ms)
        {
            old.ensure_over(now_ms, may_bypass)?;
        }
        self.retention = new;
        Ok(())
    }
}

impl Catalog {
    /// Changes the controls of a version, or of the latest one. Returns the header with its id.
    pub(crate) async fn change_controls(
        &self,
        (bucket, name, id): (&str, &str, Option<&str>),
        change: &(dyn Fn(&mut Controls, &BucketRow) -> S3Result<()> + Sync),
    ) -> S3Result<Option<String>> {
        self.transact(|txn| async move {
            let history = self.history(txn, bucket, name).await?;
            let (mut object, replaced_ms) = history.object(id).await?;
            change(&mut object.controls, &history.bucket)?;
            let version = VersionRow { replaced_ms, ..VersionRow::of(object) };
            history.write(&version);
            Ok(version.id.header())
        })
        .await
    }
}

pub(crate) fn is_hold_on(status: &str) -> S3Result<bool> {
    match status {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        _ => Err(s3_error!(InvalidArgument, "a legal hold is ON or OFF")),
    }
}

/// Checks tags against the limits of Amazon.
fn tags(pairs: impl Iterator<Item = (String, String)>, most: usize) -> S3Result<Tags> {
    let mut tags = Tags::new();
    for (key, value) in pairs {
        let is_valid = (1..=128).contains(&key.chars().count())
            && value.chars().count() <= 256
            && !key.chars().chain(value.chars()).any(char::is_control);
        if !is_valid || tags.len() == most || tags.insert(key, value).is_some() {
            return Err(s3_error!(
                InvalidTag,
                "use up to {most} tags, with distinct keys of 1 to 128 characters and values of up to 256"
            ));
        }
    }
    Ok(tags)
}

pub(crate) fn parse_tags(set: Vec<Tag>, most: usize) -> S3Result<Tags> {
    let pair = |tag: Tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
    tags(set.into_iter().map(pair), most)
}

pub(crate) fn tag_set(tags: Tags) -> Vec<Tag> {
    tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect()
}

/// Whether an ACL lets everyone read. That is the only grant that an ACL can add.
pub(crate) fn is_public(canned: Option<&str>, acl: Option<&AccessControlPolicy>) -> S3Result<bool> {
    let unsupported = || s3_error!(NotImplemented, "an ACL is either private or public-read");
    let mut is_public = match canned.unwrap_or_default() {
        "public-read" => true,
        "" | "private" | "bucket-owner-read" | "bucket-owner-full-control" => false,
        _ => return Err(unsupported()),
    };
    for grant in acl.and_then(|acl| acl.grants.as_ref()).into_iter().flatten() {
        let grantee = grant.grantee.as_ref().ok_or_else(unsupported)?;
        let permission = grant.permission.as_ref().map(Permission::as_str);
        if grantee.uri.as_deref() == Some(EVERYONE) && permission == Some(Permission::READ) {
            is_public = true;
        } else if grantee.id.as_deref() != Some(OWNER) {
            return Err(unsupported());
        }
    }
    Ok(is_public)
}

pub(crate) fn owner() -> Option<Owner> {
    Some(Owner { display_name: Some(OWNER.to_owned()), id: Some(OWNER.to_owned()) })
}

pub(crate) fn grants(is_public: bool) -> Option<Vec<Grant>> {
    let grant = |kind, id: Option<&str>, uri: Option<&str>, permission| Grant {
        grantee: Some(Grantee {
            display_name: id.map(str::to_owned),
            email_address: None,
            id: id.map(str::to_owned),
            type_: Type::from_static(kind),
            uri: uri.map(str::to_owned),
        }),
        permission: Some(Permission::from_static(permission)),
    };
    let own = grant(Type::CANONICAL_USER, Some(OWNER), None, Permission::FULL_CONTROL);
    let public = is_public.then(|| grant(Type::GROUP, None, Some(EVERYONE), Permission::READ));
    Some([own].into_iter().chain(public).collect())
}
