//! Events, and the jobs that carry them.
//!
//! The JSON of an event has the fields that Standard Webhooks recommends (`type`, `timestamp`, `data`), and
//! `id`, `hook` and `origin`.

use aspen_api::runs_commands;
use aspen_hooks::{EventType, Source, Target};
use aspen_jobs::shell::ShellJob;
use aspen_jobs::{Job, NewJob, Team};
use aspen_wasm_guest_sdk::Data;
use net_types::UnixMillis;
use serde_json::{Value, json};

use crate::limits::MAX_EVENT_VALUE_BYTES;
use crate::rows::Stored;

/// The tag of the jobs of hooks that watch jobs. Their ends are no events, so hooks cannot start each other
/// without end.
pub(crate) const LAST_LINK: &str = "hook-source=job";

/// Bytes of a subject above which an order key has its hash. The leader keeps order keys in memory.
const LONG_SUBJECT: usize = 64;

/// Who says that an event has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The cluster has seen it.
    Cluster,
    /// An administrator has made it up.
    Trigger,
    /// The holder of a hook's URL has sent it.
    Url,
}

/// Something that a hook is to report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) kind: EventType,
    pub(crate) origin: Origin,
    /// Unique among the events of a hook, and the same on every leader. Letters, digits and hyphens.
    pub(crate) position: String,
    /// Events with the same subject arrive in order.
    pub(crate) subject: Option<Vec<u8>>,
    /// Unix milliseconds.
    pub(crate) time_ms: u64,
    pub(crate) data: Value,
}

pub(crate) fn timestamp(unix_ms: u64) -> String {
    humantime::format_rfc3339_millis(net_clock::date(UnixMillis(unix_ms))).to_string()
}

/// Text, or `{"base64": ".."}` if the bytes are not UTF-8.
pub(crate) fn text_or_base64(bytes: &[u8]) -> Value {
    json!(Data::from(bytes))
}

/// Adds the size of a value to the data of an event, and the value unless it is large.
pub(crate) fn add_value(data: &mut Value, value: &[u8]) {
    data["size_bytes"] = value.len().into();
    if value.len() <= MAX_EVENT_VALUE_BYTES {
        data["value"] = text_or_base64(value);
    }
}

impl Stored {
    fn id_prefix(&self) -> String {
        format!("evt_{:016x}_", self.id)
    }

    /// The id of the event that a job carries, if this hook has started the job.
    pub(crate) fn event_id<'j>(&self, job: &'j Job) -> Option<&'j str> {
        job.idempotency_key.as_deref().filter(|id| id.starts_with(&self.id_prefix()))
    }

    /// The job that carries an event to the hook's target.
    pub(crate) fn job(&self, event: Event) -> NewJob {
        let name = &self.hook.name;
        let job_type = self.hook.job_type();
        let id = self.id_prefix() + &event.position;
        let body = json!({
            "id": id,
            "type": event.kind.name(),
            "timestamp": timestamp(event.time_ms),
            "hook": name.as_str(),
            "origin": match event.origin {
                Origin::Cluster => "cluster",
                Origin::Trigger => "trigger",
                Origin::Url => "url",
            },
            "data": event.data,
        });
        // A script reads the event from its standard input. No shell ever expands it.
        let data = if runs_commands(job_type.as_str()) {
            ShellJob { input: format!("{body}\n"), ..ShellJob::default() }.to_data()
        } else {
            body.to_string().into_bytes()
        };
        let mut job = NewJob::new(job_type, data);
        (job.file, job.idempotency_key) = (self.script.clone(), Some(id));
        job.options.order_key = event.subject.map(|subject| format!("{name} {}", shown(&subject)));
        job.options.tags.push(name.tag());
        job.team = Some(Team::Hook { name: name.to_string() });
        if matches!(self.hook.source, Source::Jobs(_)) {
            job.options.tags.extend(LAST_LINK.parse());
        }
        if let Target::Job { retries, .. } = self.hook.target {
            job.options.policy.retries = retries;
        }
        job
    }
}

/// A subject as a short text.
fn shown(subject: &[u8]) -> String {
    if subject.len() <= LONG_SUBJECT && subject.iter().all(u8::is_ascii_graphic) {
        String::from_utf8_lossy(subject).into_owned()
    } else {
        format!("hash {}", &blake3::hash(subject).to_hex()[..32])
    }
}
