//! The pull requests of one connection that wait for one consumer. It has no I/O, and gets the time.
//!
//! Invariant: a request gets messages only while no earlier request waits, and ends with its last message or
//! with one status.

use std::collections::VecDeque;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::api::{check_options, parse};
use super::consumer_config::{ConsumerConfig, MIN_HEARTBEAT_MS};
use super::millis;
use super::stream_config::limit;
use crate::limits::MAX_WAITING_PULLS;
use crate::message::Headers;

/// Messages to take at once for a request that is limited by bytes. The surplus goes back.
const COUNT_FOR_BYTES: u64 = 32;

/// A status, and the subject that gets it.
pub(super) type Status = (String, Headers);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    batch: i64,
    max_bytes: i64,
    /// Some clients compute these times with fractions.
    expires: f64,
    idle_heartbeat: f64,
    no_wait: bool,
    #[serde(flatten)]
    other: Map<String, Value>,
}

pub(super) struct Pull {
    pub(super) reply: String,
    /// What it still wants.
    count: u64,
    bytes: Option<u64>,
    timeout_ms: u64,
    expires_at: Option<Instant>,
    /// The time between two heartbeats, and when the next is due.
    heartbeat: Option<(Duration, Instant)>,
    is_no_wait: bool,
    has_messages: bool,
    /// Rises with each request.
    number: u64,
}

impl Pull {
    /// Reads a request: JSON, or only the number of messages. The error is a status.
    pub(super) fn read(reply: &str, payload: &[u8], now: Instant) -> Result<Self, String> {
        let batch = str::from_utf8(payload).ok().and_then(|text| text.trim().parse().ok());
        let request = batch
            .map_or_else(|| parse(payload), |batch| Ok(Request { batch, ..Request::default() }));
        let request = request
            .and_then(|mut request| check_options(&mut request.other, &[]).map(|()| request));
        let request =
            request.map_err(|error| format!("400 Bad Request - {}", error.description))?;
        let timeout_ms = millis(request.expires as i64);
        let heartbeat = Some(millis(request.idle_heartbeat as i64)).filter(|ms| *ms > 0);
        let heartbeat = heartbeat.map(|ms| Duration::from_millis(ms.max(MIN_HEARTBEAT_MS)));
        Ok(Self {
            reply: reply.to_owned(),
            count: limit(request.batch).max(1),
            bytes: Some(limit(request.max_bytes)).filter(|bytes| *bytes > 0),
            timeout_ms,
            expires_at: (timeout_ms > 0)
                .then(|| now + Duration::from_nanos(request.expires as u64)),
            heartbeat: heartbeat.map(|interval| (interval, now + interval)),
            is_no_wait: request.no_wait,
            has_messages: false,
            number: 0,
        })
    }

    /// Whether it ends once the consumer has no more messages. With an expiry, it waits for its first message.
    fn is_immediate(&self) -> bool {
        self.is_no_wait && (self.has_messages || self.expires_at.is_none())
    }

    fn end(self, status: &str) -> Status {
        let headers = Headers::status(status).with("Nats-Pending-Messages", self.count);
        (self.reply, headers.with("Nats-Pending-Bytes", self.bytes.unwrap_or(0)))
    }
}

#[derive(Default)]
pub(super) struct Pulls {
    waiting: VecDeque<Pull>,
    pub(super) last_number: u64,
    /// Statuses to send, in this order.
    pub(super) statuses: Vec<Status>,
}

impl Pulls {
    pub(super) fn add(&mut self, pull: Pull, config: &ConsumerConfig) {
        let exceeds = |value: u64, most: u64| (1..value).contains(&most);
        let max_waiting = limit(config.max_waiting).min(MAX_WAITING_PULLS as u64);
        let refusals = [
            (!config.deliver_subject.is_empty(), "409 Consumer is push based"),
            (exceeds(pull.count, limit(config.max_batch)), "409 Exceeded MaxRequestBatch"),
            (
                exceeds(pull.timeout_ms, millis(config.max_expires)),
                "409 Exceeded MaxRequestExpires",
            ),
            (
                exceeds(pull.bytes.unwrap_or(0), limit(config.max_bytes)),
                "409 Exceeded MaxRequestMaxBytes",
            ),
            (
                exceeds(self.waiting.len() as u64 + 1, max_waiting)
                    || self.waiting.len() >= MAX_WAITING_PULLS,
                "409 Exceeded MaxWaiting",
            ),
        ];
        if let Some((_, status)) = refusals.into_iter().find(|(is_refused, _)| *is_refused) {
            return self.statuses.push((pull.reply, Headers::status(status)));
        }
        self.last_number += 1;
        self.waiting.push_back(Pull { number: self.last_number, ..pull });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Drops the requests whose answers have no subscriber.
    pub(super) fn retain(&mut self, is_heard: impl Fn(&str) -> bool) {
        self.waiting.retain(|pull| is_heard(&pull.reply));
    }

    /// How many messages they want, and whether one of them does not wait.
    pub(super) fn demand(&self) -> (usize, bool) {
        let count = |pull: &Pull| {
            if pull.bytes.is_some() { pull.count.min(COUNT_FOR_BYTES) } else { pull.count }
        };
        let count = self.waiting.iter().map(count).fold(0, u64::saturating_add);
        (count as usize, self.waiting.iter().any(Pull::is_immediate))
    }

    /// The subject of the first request that has space for a message. Requests without space end.
    pub(super) fn receiver(&mut self, bytes: usize) -> Option<&str> {
        while let Some(pull) =
            self.waiting.pop_front_if(|pull| pull.bytes.is_some_and(|left| left < bytes as u64))
        {
            self.statuses.push(pull.end("409 Message Size Exceeds MaxBytes"));
        }
        self.waiting.front().map(|pull| &*pull.reply)
    }

    /// Counts a message that was sent to the [`Pulls::receiver`].
    pub(super) fn note_sent(&mut self, bytes: usize, now: Instant) {
        let Some(pull) = self.waiting.front_mut() else { return };
        pull.count -= 1;
        pull.bytes = pull.bytes.map(|left| left - bytes as u64);
        pull.has_messages = true;
        pull.heartbeat = pull.heartbeat.map(|(interval, _)| (interval, now + interval));
        let done = self.waiting.pop_front_if(|pull| pull.count == 0 || pull.bytes == Some(0));
        // A client that counts bytes needs the number of bytes that are left.
        let done = done.filter(|pull| pull.bytes.is_some_and(|left| left > 0));
        self.statuses.extend(done.map(|pull| pull.end("409 Batch Completed")));
    }

    pub(super) fn drop_first(&mut self) {
        self.waiting.pop_front();
    }

    /// Ends the requests up to a number that do not wait, since the consumer has no more messages.
    pub(super) fn note_drained(&mut self, number: u64) {
        self.end_if("404 No Messages", |pull| pull.is_immediate() && pull.number <= number);
    }

    pub(super) fn end_if(&mut self, status: &str, is_over: impl Fn(&Pull) -> bool) {
        for pull in std::mem::take(&mut self.waiting) {
            if is_over(&pull) {
                self.statuses.push(pull.end(status));
            } else {
                self.waiting.push_back(pull);
            }
        }
    }

    /// Ends the requests that have expired, and sends the heartbeats that are due unless the consumer fails.
    pub(super) fn tick(&mut self, now: Instant, is_healthy: bool) {
        self.end_if("408 Request Timeout", |pull| pull.expires_at.is_some_and(|at| at <= now));
        for pull in &mut self.waiting {
            if let Some((interval, due)) = pull.heartbeat.as_mut().filter(|(_, due)| *due <= now) {
                *due = now + *interval;
                self.statuses.extend(
                    is_healthy.then(|| (pull.reply.clone(), Headers::status("100 Idle Heartbeat"))),
                );
            }
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.waiting
            .iter()
            .flat_map(|pull| [pull.expires_at, pull.heartbeat.map(|(_, due)| due)])
            .flatten()
            .min()
    }

    /// When the last request expires, if all do.
    pub(super) fn last_expiry(&self) -> Option<Instant> {
        self.waiting
            .iter()
            .map(|pull| pull.expires_at)
            .collect::<Option<Vec<_>>>()?
            .into_iter()
            .max()
    }
}
