//! The settings of a consumer, as JetStream's JSON has them, and as a consumer group has them.
//!
//! A group keeps the JSON in its notes. Its own settings win over the notes, since our SDKs change them too.

use net_node::SubjectFilter;
use net_redex::consumers::{GroupOptions, GroupStatus};
use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::api::check_options;
use super::error::{
    CONSUMER_CREATE_FAILED, JsError, JsResult, QUEUE_FILTERS_OVERLAP, QUEUE_HAS_CONSUMER,
    QUEUE_NEEDS_ACKS, QUEUE_NEEDS_ALL, ensure,
};
use super::stream_config::limit;
use super::{millis, reads};
use crate::limits::{MAX_RESUMPTION_BYTES, MAX_WAITING_PULLS};
use crate::protocol::{is_subject, overlap};
use crate::resumption::Resumption;

const DEFAULT_ACK_WAIT_NS: i64 = 30_000_000_000;
const DEFAULT_MAX_ACK_PENDING: i64 = 1_000;
/// NATS has 5 seconds. A longer time lets a consumer outlast the failure of a server.
const DEFAULT_INACTIVE_THRESHOLD_NS: i64 = 30_000_000_000;
/// The shortest time between two heartbeats.
pub(super) const MIN_HEARTBEAT_MS: u64 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DeliverPolicy {
    #[default]
    All,
    Last,
    New,
    ByStartSequence,
    ByStartTime,
    LastPerSubject,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AckPolicy {
    #[default]
    None,
    All,
    Explicit,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Times are nanoseconds. A limit of 0 or less means none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ConsumerConfig {
    pub(super) name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) durable_name: String,
    pub(super) deliver_policy: DeliverPolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) opt_start_seq: u64,
    #[serde(skip_serializing_if = "is_default")]
    opt_start_time: String,
    pub(super) ack_policy: AckPolicy,
    ack_wait: i64,
    max_deliver: i64,
    #[serde(skip_serializing_if = "is_default")]
    backoff: Vec<i64>,
    #[serde(skip_serializing_if = "is_default")]
    filter_subject: String,
    #[serde(skip_serializing_if = "is_default")]
    filter_subjects: Vec<String>,
    replay_policy: String,
    max_ack_pending: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) headers_only: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) max_waiting: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) max_batch: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) max_expires: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) max_bytes: i64,
    /// Empty for a pull consumer.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) deliver_subject: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) flow_control: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) idle_heartbeat: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) inactive_threshold: i64,
    num_replicas: i64,
    #[serde(skip_serializing_if = "is_default")]
    mem_storage: bool,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl ConsumerConfig {
    /// Checks the settings of a request, and fills in the defaults. `name` is that in the request's subject.
    pub(super) fn complete(&mut self, name: &str) -> JsResult<()> {
        // Each subscriber of a push consumer takes its share, so the name of their group changes nothing.
        check_options(
            &mut self.other,
            &["description", "metadata", "deliver_group", "sample_freq"],
        )?;
        if !matches!(&*self.replay_policy, "" | "instant") {
            return Err(JsError::unsupported("the replay_policy original"));
        }
        let names = [name, &self.name, &self.durable_name];
        let given = names.into_iter().find(|it| !it.is_empty());
        let name = given.map_or_else(|| format!("{:016x}", OsRng.next_u64()), str::to_owned);
        ensure(
            names.iter().all(|other| other.is_empty() || *other == name),
            "consumer name in subject does not match durable name in request",
        )?;
        ensure(
            !name.contains(['.', '*', '>', '/']) && name.bytes().all(|it| it.is_ascii_graphic()),
            "invalid consumer name",
        )?;
        self.name = name;
        ensure(
            self.filter_subject.is_empty() || self.filter_subjects.is_empty(),
            "use filter_subject or filter_subjects",
        )?;
        self.filter()?;
        let subject = &self.deliver_subject;
        let is_plain =
            is_subject(subject) && !subject.contains(char::is_whitespace) && subject.len() <= 255;
        ensure(subject.is_empty() || is_plain, "invalid push consumer deliver subject")?;
        let has_sequence = self.deliver_policy == DeliverPolicy::ByStartSequence;
        ensure(
            has_sequence == (self.opt_start_seq > 0),
            "opt_start_seq goes with the deliver_policy by_start_sequence",
        )?;
        let has_time = self.deliver_policy == DeliverPolicy::ByStartTime;
        ensure(
            has_time != self.opt_start_time.is_empty(),
            "opt_start_time goes with the deliver_policy by_start_time",
        )?;
        self.fill_defaults();
        Ok(())
    }

    fn fill_defaults(&mut self) {
        let or = |value: i64, default: i64| if value == 0 { default } else { value };
        "instant".clone_into(&mut self.replay_policy);
        self.ack_wait =
            self.backoff.first().copied().unwrap_or(or(self.ack_wait.max(0), DEFAULT_ACK_WAIT_NS));
        self.max_deliver = or(self.max_deliver, -1);
        if self.ack_policy != AckPolicy::None {
            self.max_ack_pending = or(self.max_ack_pending, DEFAULT_MAX_ACK_PENDING);
        }
        if self.deliver_subject.is_empty() {
            self.max_waiting = or(self.max_waiting, MAX_WAITING_PULLS as i64);
        }
        if self.durable_name.is_empty() {
            self.inactive_threshold = or(self.inactive_threshold, DEFAULT_INACTIVE_THRESHOLD_NS);
        }
    }

    pub(super) fn filter(&self) -> JsResult<SubjectFilter> {
        let all =
            self.filter_subjects.iter().chain([&self.filter_subject]).filter(|it| !it.is_empty());
        reads::filter(&all.map(String::as_str).collect::<Vec<_>>().join(" "))
    }

    pub(super) fn start_time_ms(&self) -> JsResult<u64> {
        let time: jiff::Timestamp = self.opt_start_time.parse().map_err(JsError::invalid)?;
        Ok(u64::try_from(time.as_millisecond()).unwrap_or(0))
    }

    /// Whether its client tracks the position itself, and creates the consumer again if it is lost. Clients say
    /// so in different ways. Such a consumer only reads, and lives in the memory of its connection.
    pub(super) fn is_ordered(&self) -> bool {
        let is_volatile = self.mem_storage
            || self.num_replicas == 1
            || self.max_deliver == 1
            || self.flow_control;
        self.durable_name.is_empty() && self.ack_policy == AckPolicy::None && is_volatile
    }

    /// The request that creates this ordered consumer again. `next` is its first message if it takes only new
    /// ones. `None` unless its client checks the count of deliveries, which these settings show.
    pub(super) fn resumption(&self, stream: &str, next: u64) -> Option<Resumption> {
        let mut config = self.clone();
        if config.deliver_policy == DeliverPolicy::New {
            (config.deliver_policy, config.opt_start_seq) = (DeliverPolicy::ByStartSequence, next);
        }
        let is_checked = self.flow_control
            && (self.mem_storage || self.num_replicas == 1 || self.max_deliver == 1);
        let text = format!("{stream} {}", json!({"config": config}));
        (is_checked && text.len() <= MAX_RESUMPTION_BYTES).then(|| text.into())
    }

    pub(super) fn group_options(&self) -> JsResult<GroupOptions> {
        let timeouts = if self.backoff.is_empty() { &[self.ack_wait][..] } else { &self.backoff };
        Ok(GroupOptions {
            subject: Some(self.filter()?.as_str().to_owned()),
            max_attempts: Some(u32::try_from(limit(self.max_deliver)).unwrap_or(0)),
            max_pending: Some(limit(self.max_ack_pending)),
            ack_timeouts_ms: Some(timeouts.iter().map(|nanos| millis(*nanos).max(1)).collect()),
            acks_earlier: Some(self.ack_policy == AckPolicy::All),
            idle_timeout_ms: Some(millis(self.inactive_threshold)),
            notes: Some(json!(self).to_string()),
            ..GroupOptions::default()
        })
    }

    /// The settings in the notes of a group. A group of our SDKs is a durable pull consumer.
    pub(super) fn of_notes(name: &str, notes: &str) -> Self {
        serde_json::from_str(notes).unwrap_or_else(|_| {
            let name = name.to_owned();
            let mut config = Self {
                durable_name: name.clone(),
                name,
                ack_policy: AckPolicy::Explicit,
                ..Self::default()
            };
            config.fill_defaults();
            config
        })
    }

    pub(super) fn of_group(name: &str, options: &GroupOptions) -> Self {
        let mut config = Self::of_notes(name, options.notes.as_deref().unwrap_or_default());
        let subject = options.subject.clone().unwrap_or_default();
        if config.filter().is_ok_and(|filter| filter.as_str() != subject) {
            let all: Vec<String> = subject.split(' ').map(str::to_owned).collect();
            (config.filter_subject, config.filter_subjects) =
                if all.len() > 1 { (String::new(), all) } else { (subject, Vec::new()) };
        }
        config.max_deliver = options.max_attempts.filter(|it| *it > 0).map_or(-1, i64::from);
        config
    }

    /// Fails if a work queue would give a message to two consumers, or keep it for ever.
    pub(super) fn check_work_queue(&self, groups: &[GroupStatus]) -> JsResult<()> {
        let filters = |text: Option<&str>| {
            let text = text.filter(|text| !text.is_empty()).unwrap_or(">");
            text.split(' ').map(str::to_owned).collect::<Vec<_>>()
        };
        let own = filters(Some(self.filter()?.as_str()));
        let others = groups.iter().filter(|group| group.group != self.name);
        let mut others = others.flat_map(|group| filters(group.options.subject.as_deref()));
        let (code, text) = if self.ack_policy != AckPolicy::Explicit {
            (QUEUE_NEEDS_ACKS, "workqueue stream requires explicit ack")
        } else if self.deliver_policy != DeliverPolicy::All {
            (QUEUE_NEEDS_ALL, "consumer must be deliver all on workqueue stream")
        } else if !others.any(|other| own.iter().any(|own| overlap(own, &other))) {
            return Ok(());
        } else if own == [">"] {
            (QUEUE_HAS_CONSUMER, "multiple non-filtered consumers not allowed on workqueue stream")
        } else {
            (QUEUE_FILTERS_OVERLAP, "filtered consumer not unique on workqueue stream")
        };
        Err(JsError::new(code, text))
    }

    /// Fails if an update changes what is fixed once a consumer has begun.
    pub(super) fn check_update(&self, new: &Self) -> JsResult<()> {
        let changes = [
            (self.deliver_policy != new.deliver_policy, "deliver policy"),
            (self.opt_start_seq != new.opt_start_seq, "start sequence"),
            (self.start_time_ms().ok() != new.start_time_ms().ok(), "start time"),
            (self.ack_policy != new.ack_policy, "ack policy"),
            (
                self.deliver_subject.is_empty() != new.deliver_subject.is_empty(),
                "the choice of push or pull",
            ),
        ];
        let changed = changes.into_iter().find(|(is_changed, _)| *is_changed);
        changed.map_or(Ok(()), |(_, what)| {
            Err(JsError::new(CONSUMER_CREATE_FAILED, format_args!("{what} can not be updated")))
        })
    }
}
