//! The messages between consumers and their coordinator. Each request is safe to repeat.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Use;

/// The method of the service for logs.
pub(crate) const METHOD: &str = "consumers";

/// The settings of a group. `None` keeps the group's value, or takes the default for a new group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOptions {
    /// A [filter](net_node::SubjectFilter). It can change only while the group has no consumers.
    pub subject: Option<String>,
    /// Attempts after which an event is a dead letter; 0 for no limit. Default: 10.
    pub max_attempts: Option<u32>,
    /// The wait before the first retry, which doubles with each further retry. Default: 1 second.
    pub backoff_ms: Option<u64>,
    /// The longest wait. Default: 1 minute.
    pub max_backoff_ms: Option<u64>,
    /// Events that may be unfinished at once; later events wait. Default, and at most: 16,384.
    pub max_pending: Option<u64>,
    /// The time for which an event is [borrowed](crate::Log::borrow_events), for each attempt. The last one
    /// holds for all further attempts. Default: 30 seconds.
    pub ack_timeouts_ms: Option<Vec<u64>>,
    /// Whether the acknowledgement of a borrowed event counts for all earlier events that were delivered too.
    pub acks_earlier: Option<bool>,
    /// The group is removed once it has had no consumers for this time; 0 for never, the default.
    pub idle_timeout_ms: Option<u64>,
    /// Up to 4 KiB of text that its creator keeps with the group. A caller that sets it may also change the
    /// filter while events are being borrowed.
    pub notes: Option<String>,
}

/// Names one delivery of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    /// The event's sequence number.
    pub seq: u64,
    /// The number of the batch that it came in.
    pub batch: u64,
}

/// How the work on an event has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It is done.
    Ack,
    /// It has failed, and is delivered again unless it has had all its attempts.
    Retry {
        /// The wait; by default the group's backoff.
        delay_ms: Option<u64>,
        /// Why, for people.
        reason: String,
    },
    /// It becomes a dead letter at once, for this reason.
    Reject(String),
    /// The work has not begun. This costs no attempt.
    Release,
    /// The log no longer has the event.
    Trimmed,
}

/// Names one attempt of a borrowed event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// The event's sequence number.
    pub seq: u64,
    /// The number of the attempt, from 1.
    pub attempt: u32,
}

/// What became of a borrowed event. Acknowledgements count also after the loan has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It is done.
    Ack,

    /// It has failed, and is delivered again after so many milliseconds unless it has had all its attempts.
    Retry(u64),
    /// The work continues, and the loan begins again.
    Extend,
    /// The event has not reached its consumer. This costs no attempt.
    Release,
    /// The event is beyond the retention of its log.
    Trimmed,
}

/// How far a group is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// Its name.
    pub group: String,
    /// Its settings.
    pub options: GroupOptions,
    /// All events before this sequence number are acknowledged, filtered out, trimmed or dead letters.
    pub position: u64,
    /// The sequence number of the first event that the group has not read.
    pub next: u64,
    /// Events that are not finished. Unread events count even if the filter will skip them.
    pub lag: u64,
    /// Consumers that have been in touch lately.
    pub consumers: u64,
    /// Events that consumers have now.
    pub in_flight: u64,
    /// Events that wait for a retry.
    pub retrying: u64,
    /// Events that were rejected, or have had all their attempts.
    pub dead_letters: u64,
    /// Events that the log dropped before the group had finished them.
    pub trimmed: u64,
    /// Events before `next` that wait for their first attempt.
    pub undelivered: u64,
    /// Unfinished events that have had several attempts.
    pub redelivered: u64,
    /// How many deliveries the group has made.
    pub deliveries: u64,
    /// The sequence number after the newest event that was delivered; at first where the group began.
    pub delivered_until: u64,
    /// When it was created, in Unix milliseconds.
    pub created_ms: u64,
}

/// An event that a group has given up. Its data stays in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The event's sequence number.
    pub sequence: u64,
    /// How often it was delivered.
    pub attempts: u32,
    /// Why its last attempt failed.
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) log: String,
    pub(crate) log_id: String,
    pub(crate) group: String,
    pub(crate) action: Action,
    /// Whether the node is to find the coordinator itself.
    pub(crate) is_routed: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Creates the group at `start`, or changes its settings.
    Join {
        options: GroupOptions,
        start: u64,
        /// Earlier events that a new group delivers too.
        backlog: Vec<u64>,
    },
    Borrow(Borrow),
    SettleLoans(Vec<(Loan, Verdict)>),
    Fetch(Fetch),
    /// The sequence number, the batch and the outcome of each event.
    Settle(Vec<(u64, u64, Outcome)>),
    Reset(u64),
    /// Has all groups give up the events before this one, which the log has dropped.
    Skip(u64),
    Remove,
    /// Retries or drops one dead letter, or all.
    ClearDead {
        sequence: Option<u64>,
        should_retry: bool,
    },
    /// Lists all groups, or the group of the request if it names one.
    List,
    DeadLetters,
}

impl Action {
    pub(crate) fn right(&self) -> Use {
        if matches!(self, Self::List | Self::DeadLetters) { Use::Read } else { Use::Consume }
    }
}

/// Asks for events, and renews the consumer's lease. A consumer sends one at a time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Fetch {
    /// The consumer's random id.
    pub(crate) member: u64,
    /// Rises with each request, so that a late copy does nothing.
    pub(crate) round: u64,
    /// The last batch that the consumer got. Later batches were lost on their way.
    pub(crate) received: u64,
    /// How many events it wants. With 0, the answer comes at once.
    pub(crate) count: usize,
    pub(crate) is_leaving: bool,
}

/// See [`Log::borrow_events`](crate::Log::borrow_events).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Borrow {
    pub(crate) count: usize,
    pub(crate) wait_ms: u64,
    pub(crate) until: Option<u64>,
}

/// The time of an event in Unix milliseconds, and the event in its envelope.
pub(crate) type Stored = (u64, Bytes);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Batch {
    /// For borrowed events, how many deliveries the group has made.
    pub(crate) number: u64,
    /// Trimmed events of which no consumer was told yet.
    pub(crate) lost: u64,
    /// The sequence number and the attempt of each event, and the event if the coordinator has it in memory.
    pub(crate) events: Vec<(u64, u32, Option<Stored>)>,
}

/// The answer to any action. Fields of other actions are empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) batch: Batch,
    pub(crate) groups: Vec<GroupStatus>,
    pub(crate) dead_letters: Vec<DeadLetter>,
    pub(crate) cleared: u64,
    /// See [`Borrowed`](super::Borrowed).
    pub(crate) next: u64,
    pub(crate) undelivered: u64,
    pub(crate) is_drained: bool,
    pub(crate) subject: String,
    pub(crate) notes: String,
}
