//! The RPC messages for logs. All methods belong to typed services of the mesh.
//!
//! Values are MessagePack, in which structs have the names of their fields. A new field needs
//! `#[serde(default, skip_serializing_if = ..)]`, so that nodes of different versions understand each other;
//! anything else needs a new method. Tests pin the messages.

use bytes::Bytes;
use net_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::batch::AppendId;
use crate::registry::Home;
use crate::{Listed, LogsError, Manifest, Settings};

/// The service of nodes that store logs, by which others know them.
pub(crate) const STORAGE: &str = "net.storage";
/// Its method that creates a replica.
pub(crate) const HOLD: &str = "hold-log";
/// Its method that creates a replica of a log that others have kept until now. Nodes offer it that are meant to
/// stay.
pub(crate) const JOIN: &str = "join-log";
/// Its method that tells which list of names the node follows.
pub(crate) const LIST: &str = "log-names";
/// The service that answers all else. Only those call it that know the node.
pub(crate) const LOGS: &str = "net.logs";

/// Its method that carries frames between replicas.
pub(crate) const REPLICATE: &str = "replicate";
/// Its method by which two nodes compare their memories of each other's starts.
pub(crate) const GREET: &str = "greet";

/// An answer.
pub(crate) type LogsResult<T> = Result<T, LogsError>;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// How far a run of a node had come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The random number of the run.
    pub(crate) run: u64,
    /// Rises while the node runs.
    pub(crate) step: u64,
    /// Counts the runs on the folder from 1. Older nodes leave it out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) count: u64,
}

/// What two nodes tell each other before their replicas talk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Greeting {
    /// The sender's mark.
    pub(crate) own: Mark,
    /// The sender's memory of the receiver.
    pub(crate) yours: Option<Mark>,
    /// The receiver's memory of the sender, which the sender has compared with its folder.
    pub(crate) checked: Option<Mark>,
}

/// The list of names that a node follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Followed {
    pub(crate) home: Home,
    /// How many logs it has.
    pub(crate) logs: usize,
    /// Ids of the lists that were merged into it.
    pub(crate) merged: Vec<String>,
}

/// Take the logs of another list into yours.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Takeover {
    /// The id of the list that is to take them.
    pub(crate) into: String,
    /// The id of the list that ends, and then those that were merged into it.
    pub(crate) lists: Vec<String>,
    pub(crate) logs: Vec<Listed>,
    /// Whether the node only says which names are taken.
    pub(crate) is_trial: bool,
}

/// Have a replica of a log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HostReplica {
    pub(crate) manifest: Manifest,
    /// Whether the log has events already, which this replica must get before it votes.
    pub(crate) is_late: bool,
}

/// Append events.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Append {
    pub(crate) log: String,
    /// The id of the log, so that a log that took its name does not get the events.
    pub(crate) log_id: String,
    /// Milliseconds since this append was tried first; 0 the first time.
    pub(crate) age_ms: u64,
    pub(crate) id: AppendId,
    pub(crate) events: Vec<Bytes>,
    /// Where the log must end; nothing is appended if it ends elsewhere.
    pub(crate) at: Option<u64>,
    /// Whether the node is to find the leader itself.
    pub(crate) is_routed: bool,
    /// Whether `events` are whole entries, which keep their numbers and times.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_import: bool,
    /// An earlier append with this id counts only for so many milliseconds; 0 for as long as it is known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) id_window_ms: u64,
}

/// Where a reader begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// With the oldest event that is kept.
    Start,
    /// With the event of this sequence number.
    Event(u64),
    /// With so many events before the end.
    Last(u64),
    /// With the first event since a time, Unix milliseconds.
    Time(u64),
}

/// Say how a log is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Inspect {
    pub(crate) log: String,
    /// The id of the log, if it is known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) log_id: String,
}

/// Drop the events before one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trim {
    pub(crate) log: String,
    /// The id of the log.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) log_id: String,
    pub(crate) before: u64,
}

/// Send events as they are appended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Follow {
    pub(crate) log: String,
    /// The id of the log.
    pub(crate) log_id: String,
    pub(crate) from: Position,
    /// The sequence number before which to end; without it, the stream waits for new events.
    pub(crate) until: Option<u64>,
    pub(crate) is_routed: bool,
}

/// Events for a reader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Page {
    /// The reader gets the events from this sequence number on.
    pub(crate) from: u64,
    /// Entries of the log. The first may begin before `from`.
    pub(crate) entries: Vec<Bytes>,
}

/// Send entries that a member of the log lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entries {
    pub(crate) log_id: String,
    /// Index of the first entry.
    pub(crate) from: u64,
    /// Index after the last one.
    pub(crate) until: u64,
}

/// The requested entries that the node has. More may follow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FoundEntries {
    /// Node id of the log's leader, if the node knows one.
    pub(crate) leader: Option<u64>,
    pub(crate) entries: Vec<RawEntry>,
    /// Whether the node knows that its replica is damaged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_damaged: bool,
}

/// An entry as the log stores it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RawEntry {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) kind: u8,
    pub(crate) payload: Bytes,
}

/// Things to ask a node that finds the replicas itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Create { log: String, settings: Settings },
    Remove { log: String },
    Trim { log: String, before: u64 },
    SetReplicas { log: String, replicas: usize },
    SetRetention { log: String, retention: crate::Retention },
    Move { log: String, from: u64, to: u64 },
}

/// Have a log continue with what one node has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Recover {
    pub(crate) log: String,
    /// Node id of the one.
    pub(crate) from: u64,
}

/// A log in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// The name, members and settings of the log.
    pub manifest: Manifest,
    /// Node id of the leader, if one is known.
    pub leader: Option<u64>,
    /// The newest term that the node knows.
    pub term: u64,
    /// Sequence number from which on no event was dropped.
    pub first: u64,
    /// Sequence number after the newest event that a majority has. Without a leader, this and `events` may be
    /// too low.
    pub next: u64,
    /// How many events it keeps. After a recovery they are fewer than the numbers from `first` to `next`.
    pub events: u64,
    /// Whether the log has lost its name, so that only its id finds it. Only lists of logs say so.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_nameless: bool,
    /// The number of replicas that a person has set since its creation. Only lists of logs have it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub set_replicas: Option<usize>,
    /// Bytes of the entries that it keeps.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes: u64,
    /// See [`Retention::is_work_queue`](crate::Retention::is_work_queue).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_work_queue: bool,
}

impl LogSummary {
    /// A log of which no events can be read here.
    pub(crate) fn unread(manifest: Manifest) -> Self {
        Self { manifest, ..Self::default() }
    }

    /// Orders what replicas say of one log: the greatest knows most.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        (self.manifest.epoch(), self.term, self.leader.is_some(), self.next)
    }
}

/// The role of a follower that stays behind, since the quota of its log is full on its node.
pub(crate) const QUOTA_FULL: &str = "quota full";

/// A replica's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// Its node id.
    pub node: u64,
    /// `leader`, `follower`, `candidate`, `catching up`, `quota full`, `failed`, `damaged` or `unreachable`.
    pub role: String,
    /// Sequence number after its newest event.
    pub next: u64,
    /// Bytes of its files.
    pub bytes: u64,
    /// What is wrong with it.
    pub fault: Option<String>,
    /// Rises with each recovery of the log that this replica knows of.
    #[serde(default, skip_serializing_if = "is_default")]
    pub generation: u64,
    /// The term of its newest entry; 0 if it has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_term: u64,
}

impl ReplicaReport {
    /// A replica of which no events can be read.
    pub(crate) fn unread(node: NodeId, role: String, fault: Option<String>) -> Self {
        Self { node: node.0, role, next: 0, bytes: 0, fault, generation: 0, last_term: 0 }
    }

    /// Orders the replicas of a log as an election does: the greatest has every event that another one shares
    /// with a majority. A longer copy of an earlier term ends with events that no majority had.
    pub fn freshness(&self) -> impl Ord + use<> {
        (self.last_term > 0, self.generation, self.last_term, self.next)
    }
}

/// A log's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The log as its leader knows it, or the replica that knows most.
    pub log: LogSummary,
    /// All replicas.
    pub replicas: Vec<ReplicaReport>,
}

impl Report {
    /// The replicas that run and can be reached.
    pub fn reachable(&self) -> impl Iterator<Item = &ReplicaReport> {
        self.replicas.iter().filter(|replica| replica.fault.is_none() && replica.role != "moved")
    }

    /// Whether too few replicas are left to elect a leader.
    pub fn needs_recovery(&self) -> bool {
        let manifest = &self.log.manifest;
        let votes = |node: &&u64| {
            self.reachable().any(|replica| replica.node == **node && replica.role != "catching up")
        };
        let is_led = self.reachable().any(|replica| replica.role == "leader");
        let next = manifest.change.iter().map(|change| &change.next).filter(|it| !it.is_empty());
        let lacks = |set: &Vec<u64>| 2 * set.iter().filter(votes).count() <= set.len();
        // Replicas that are all there find the newest copy themselves, even if they are catching up. An only
        // replica cannot.
        !is_led
            && (self.reachable().count() < self.replicas.len() || manifest.members.len() == 1)
            && [&manifest.members].into_iter().chain(next).any(lacks)
    }
}
