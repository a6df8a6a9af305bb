//! Lifecycle rules: decides which objects, versions and uploads have expired. `expiry.rs` removes them.
//!
//! Invariant: nothing expires earlier than at Amazon, where a number of days ends at the next midnight UTC.

use s3s::dto::{BucketLifecycleConfiguration, ExpirationStatus, LifecycleRule, Tag};
use s3s::{S3Result, s3_error};
use time::OffsetDateTime;

use crate::conditions::unix_ms;
use crate::controls::DAY_MS;
use crate::rows::{BucketRow, ObjectRow, VersionRow};
use crate::settings::from_xml;

/// The objects that a rule applies to.
#[derive(Default)]
struct Filter<'a> {
    prefix: &'a str,
    tags: &'a [Tag],
    above: Option<i64>,
    below: Option<i64>,
}

impl<'a> Filter<'a> {
    fn of(rule: &'a LifecycleRule) -> Self {
        let Some(filter) = &rule.filter else {
            return Self { prefix: rule.prefix.as_deref().unwrap_or_default(), ..Self::default() };
        };
        match &filter.and {
            Some(all) => Self {
                prefix: all.prefix.as_deref().unwrap_or_default(),
                tags: all.tags.as_deref().unwrap_or_default(),
                above: all.object_size_greater_than,
                below: all.object_size_less_than,
            },
            None => Self {
                prefix: filter.prefix.as_deref().unwrap_or_default(),
                tags: filter.tag.as_slice(),
                above: filter.object_size_greater_than,
                below: filter.object_size_less_than,
            },
        }
    }

    /// Delete markers and uploads are no objects. They have no tags, and the size 0.
    fn matches(&self, name: &str, object: Option<&ObjectRow>) -> bool {
        let bytes = object.map_or(0, |object| object.data.bytes as i64);
        let has = |tag: &Tag| {
            let value =
                object.zip(tag.key.as_ref()).and_then(|(it, key)| it.controls.tags.get(key));
            value.is_some_and(|value| value == tag.value.as_deref().unwrap_or_default())
        };
        name.starts_with(self.prefix)
            && self.tags.iter().all(has)
            && self.above.is_none_or(|above| bytes > above)
            && self.below.is_none_or(|below| bytes < below)
    }
}

/// Why a rule cannot be obeyed.
fn fault(rule: &LifecycleRule) -> Option<&'static str> {
    let expiration = rule.expiration.clone().unwrap_or_default();
    let old = rule.noncurrent_version_expiration.as_ref();
    let upload = rule.abort_incomplete_multipart_upload.as_ref();
    let days = [
        expiration.days.map(Some),
        old.map(|old| old.noncurrent_days),
        upload.map(|upload| upload.days_after_initiation),
    ];
    // `Filter::of` would drop a condition of these rules, and so delete more than was asked for.
    let is_ambiguous = rule.filter.as_ref().is_some_and(|filter| {
        let has_prefix = |prefix: &Option<String>| prefix.as_ref().is_some_and(|it| !it.is_empty());
        let sizes = filter.object_size_greater_than.or(filter.object_size_less_than);
        let has_own = has_prefix(&filter.prefix) || filter.tag.is_some() || sizes.is_some();
        has_prefix(&rule.prefix) || (filter.and.is_some() && has_own)
    });
    if ![ExpirationStatus::ENABLED, ExpirationStatus::DISABLED].contains(&rule.status.as_str()) {
        Some("its Status is Enabled or Disabled")
    } else if rule.expiration.is_none() && old.is_none() && upload.is_none() {
        Some("it needs an action, such as Expiration")
    } else if days.iter().flatten().any(|days| days.is_none_or(|days| days < 1)) {
        Some("each action needs a positive number of days")
    } else if old.and_then(|old| old.newer_noncurrent_versions).is_some_and(|count| count < 0) {
        Some("NewerNoncurrentVersions is negative")
    } else if expiration.days.is_some() && expiration.date.is_some() {
        Some("an Expiration has either Days or a Date")
    } else if expiration.date.is_some_and(|date| !OffsetDateTime::from(date).offset().is_utc()) {
        // The library would store the date without its time zone.
        Some("its Date must be in UTC")
    } else {
        is_ambiguous.then_some("put all its conditions into one Filter, within And")
    }
}

pub(crate) fn check(configuration: &BucketLifecycleConfiguration) -> S3Result<()> {
    for (number, rule) in (1..).zip(&configuration.rules) {
        if rule.transitions.iter().flatten().next().is_some()
            || rule.noncurrent_version_transitions.iter().flatten().next().is_some()
        {
            return Err(s3_error!(
                NotImplemented,
                "objects have one storage class: use `aspen blob policy` in place of transitions"
            ));
        } else if let Some(why) = fault(rule) {
            return Err(s3_error!(InvalidArgument, "rule {number} is invalid: {why}"));
        }
    }
    Ok(())
}

/// The enabled rules of a bucket, at one time.
pub(crate) struct Rules {
    rules: Vec<LifecycleRule>,
    now_ms: u64,
}

impl Rules {
    pub(crate) fn of(bucket: &BucketRow, now_ms: u64) -> S3Result<Self> {
        let configuration: Option<BucketLifecycleConfiguration> =
            bucket.lifecycle.as_deref().map(from_xml).transpose()?;
        let mut rules = configuration.unwrap_or_default().rules;
        rules.retain(|rule| rule.status.as_str() == ExpirationStatus::ENABLED);
        Ok(Self { rules, now_ms })
    }

    /// Prefixes with all objects and versions that may expire. None begins with another.
    pub(crate) fn prefixes(&self) -> Vec<&str> {
        let expires = |rule: &&LifecycleRule| {
            rule.expiration.is_some() || rule.noncurrent_version_expiration.is_some()
        };
        let rules = self.rules.iter().filter(expires);
        let mut prefixes: Vec<_> = rules.map(|rule| Filter::of(rule).prefix).collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
        prefixes
    }

    fn have_passed(&self, days: Option<i32>, since_ms: u64) -> bool {
        let days = days.and_then(|days| u64::try_from(days).ok());
        days.is_some_and(|days| (since_ms + days * DAY_MS).next_multiple_of(DAY_MS) <= self.now_ms)
    }

    /// Whether a version has expired. `newer` counts the versions between it and the latest. A delete marker
    /// that is the latest version must also be the only one; the caller checks that.
    pub(crate) fn has_expired(&self, name: &str, version: &VersionRow, newer: usize) -> bool {
        let object = version.object.as_ref();
        let mut rules = self.rules.iter().filter(|rule| Filter::of(rule).matches(name, object));
        rules.any(|rule| match version.replaced_ms {
            Some(replaced_ms) => rule.noncurrent_version_expiration.as_ref().is_some_and(|old| {
                newer >= old.newer_noncurrent_versions.unwrap_or(0) as usize
                    && self.have_passed(old.noncurrent_days, replaced_ms)
            }),
            None => rule.expiration.as_ref().is_some_and(|end| {
                self.have_passed(end.days, version.modified_ms)
                    || end.date.as_ref().is_some_and(|date| unix_ms(date) <= self.now_ms)
                    || (object.is_none() && end.expired_object_delete_marker == Some(true))
            }),
        })
    }

    /// Whether a rule ends an unfinished upload.
    pub(crate) fn aborts(&self, name: &str, created_ms: u64) -> bool {
        let rules = self.rules.iter().filter(|rule| Filter::of(rule).matches(name, None));
        let mut aborts = rules.filter_map(|rule| rule.abort_incomplete_multipart_upload.as_ref());
        aborts.any(|abort| self.have_passed(abort.days_after_initiation, created_ms))
    }
}
