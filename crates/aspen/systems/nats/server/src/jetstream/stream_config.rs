//! The settings of a stream or a bucket, as JetStream's JSON has them.
//!
//! Invariant: a setting is obeyed, or asks for no more than each log does, or is refused.

use std::time::Duration;

use net_node::SubjectFilter;
use net_redex::Retention;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::api::{check_options, parse};
use super::error::{JsError, JsResult, ensure};
use super::millis;
use crate::limits::MAX_STREAM_CONFIG_BYTES;
use crate::message::is_inbox;
use crate::protocol::overlap;

/// Options that describe a stream, or allow something that is refused when a client tries it.
const HARMLESS: [&str; 7] = [
    "description",
    "metadata",
    "compression",
    "persist_mode",
    "allow_rollup_hdrs",
    "allow_msg_ttl",
    "first_seq",
];
const DEFAULT_DUPLICATE_WINDOW_NS: i64 = 120_000_000_000;
const MAX_NAME_BYTES: usize = 255;
/// The start of the names of streams that are buckets.
pub(super) const BUCKET: &str = "KV_";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Policy {
    #[default]
    Limits,
    WorkQueue,
    Interest,
}

/// Times are nanoseconds. A limit of 0 or less means none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StreamConfig {
    pub(super) name: String,
    pub(super) subjects: Vec<String>,
    pub(super) retention: Policy,
    pub(super) max_consumers: i64,
    pub(super) max_msgs: i64,
    pub(super) max_bytes: i64,
    pub(super) max_age: i64,
    pub(super) max_msg_size: i64,
    max_msgs_per_subject: i64,
    discard: String,
    /// All streams are on disk.
    storage: String,
    pub(super) num_replicas: usize,
    pub(super) duplicate_window: i64,
    pub(super) no_ack: bool,
    pub(super) deny_purge: bool,
    deny_delete: bool,
    sealed: bool,
    allow_direct: bool,
    mirror_direct: bool,
    /// With it, the watchers of a bucket hear of keys that expire.
    pub(super) subject_delete_marker_ttl: i64,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// A limit of JetStream as one of a log, where 0 means none.
pub(super) fn limit(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

impl StreamConfig {
    /// Reads the settings for the stream `name`, and fills in the defaults.
    pub(super) fn read(name: &str, body: &[u8]) -> JsResult<Self> {
        ensure(body.len() <= MAX_STREAM_CONFIG_BYTES, "the settings of the stream are too long")?;
        let mut config: Self = parse(body)?;
        ensure(
            config.name.is_empty() || config.name == name,
            "stream name in subject does not match request",
        )?;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_:".contains(&byte);
        let is_name = (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_plain);
        ensure(is_name, "invalid stream name: use up to 255 letters, digits and - _ :")?;
        name.clone_into(&mut config.name);
        config.other.remove("pedantic");
        check_options(&mut config.other, &HARMLESS)?;
        config.fill_defaults();
        config.check()?;
        Ok(config)
    }

    fn fill_defaults(&mut self) {
        if self.subjects.is_empty() {
            self.subjects.push(self.name.clone());
        }
        let limits = [
            &mut self.max_consumers,
            &mut self.max_msgs,
            &mut self.max_bytes,
            &mut self.max_msg_size,
            &mut self.max_msgs_per_subject,
        ];
        limits.into_iter().filter(|limit| **limit <= 0).for_each(|limit| *limit = -1);
        for (text, default) in [(&mut self.discard, "old"), (&mut self.storage, "file")] {
            if text.is_empty() {
                default.clone_into(text);
            }
        }
        self.num_replicas = self.num_replicas.max(1);
        if self.duplicate_window <= 0 {
            let max_age = if self.max_age > 0 { self.max_age } else { i64::MAX };
            self.duplicate_window = DEFAULT_DUPLICATE_WINDOW_NS.min(max_age);
        }
    }

    fn check(&self) -> JsResult<()> {
        let is_bucket = self.bucket().is_some();
        let has_limits = self.max_msgs > 0 || self.max_bytes > 0;
        let first_seq = self.other.get("first_seq").and_then(Value::as_u64);
        let unsupported = [
            (self.subjects.iter().any(|it| it.starts_with("$O.")), "object stores; use its S3 API"),
            (self.retention == Policy::Interest, "interest retention; use limits or a work queue"),
            (self.sealed, "sealed streams"),
            (first_seq > Some(1), "the option first_seq"),
            (is_bucket && self.max_msgs_per_subject != 1, "a history above 1 in a bucket"),
            (
                is_bucket && has_limits,
                "max_bytes or max_msgs in a bucket; the quota of the team applies",
            ),
            (
                !is_bucket && self.max_msgs_per_subject > 0,
                "max_msgs_per_subject; a bucket keeps last values",
            ),
            (
                !is_bucket && self.subject_delete_marker_ttl > 0,
                "subject_delete_marker_ttl outside a bucket",
            ),
            (
                self.discard != "old" && has_limits,
                "discard=new together with max_msgs or max_bytes",
            ),
        ];
        if let Some((_, what)) = unsupported.into_iter().find(|(is_asked, _)| *is_asked) {
            return Err(JsError::unsupported(what));
        }
        if let Some(bucket) = self.bucket() {
            let is_usual =
                self.subjects == [format!("$KV.{bucket}.>")] && self.retention == Policy::Limits;
            return ensure(
                is_usual,
                "names that begin with KV_ are for buckets; choose another name",
            );
        }
        for (at, subject) in self.subjects.iter().enumerate() {
            subject.parse::<SubjectFilter>().map_err(JsError::invalid)?;
            ensure(!subject.is_empty() && !subject.contains(' '), "invalid subject")?;
            let is_reserved =
                subject.starts_with("$JS.") || subject.starts_with("$KV.") || is_inbox(subject);
            ensure(!is_reserved, "a stream cannot have subjects below $JS, $KV or _INBOX")?;
            let is_repeated = self.subjects[..at].iter().any(|other| overlap(subject, other));
            ensure(!is_repeated, "the subjects of the stream overlap each other")?;
        }
        Ok(())
    }

    /// The name of the bucket, if this is one.
    pub(super) fn bucket(&self) -> Option<&str> {
        self.name.strip_prefix(BUCKET)
    }

    pub(super) fn duplicate_window(&self) -> Duration {
        Duration::from_millis(millis(self.duplicate_window))
    }

    /// What its log is to keep.
    pub(super) fn log_retention(&self) -> Retention {
        Retention {
            events: Some(limit(self.max_msgs)),
            bytes: Some(limit(self.max_bytes)),
            age_ms: Some(millis(self.max_age)),
            is_work_queue: Some(self.retention == Policy::WorkQueue),
        }
    }

    /// These settings with the limits that the log really has, since `aspen log set` changes them too.
    pub(super) fn with_limits_of(&self, log: &net_redex::LogSummary) -> Self {
        let settings = &log.manifest.settings;
        let or_none =
            |limit: u64| i64::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(-1);
        Self {
            max_msgs: or_none(settings.keep_events),
            max_bytes: or_none(settings.keep_bytes),
            max_age: or_none(settings.keep_ms.saturating_mul(1_000_000)).max(0),
            retention: if log.is_work_queue { Policy::WorkQueue } else { Policy::Limits },
            ..self.clone()
        }
    }
}
