//! The RPC messages for daemons.
//!
//! Values are MessagePack, in which structs have the names of their fields. A new field needs
//! `#[serde(default, skip_serializing_if = ..)]`, so that nodes of different versions understand each other;
//! anything else needs a new method. Tests pin the messages.

use std::ops::Deref;

use net_types::{Exit, Failure};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::host::Local;
use crate::world::Fault;

/// The service of nodes that run daemons, by which others find them. Nodes that offer `net.daemon-hosts` do not
/// know these messages.
pub(crate) const HOSTS: &str = "net.daemon-runners";
/// Its method, which says that the node takes daemons.
pub(crate) const TAKES: &str = "takes";
/// Its method that all these nodes have.
pub(crate) const PING: &str = "ping";
/// The method by which a node tells how a daemon is that it cares for.
pub(crate) const SEEN: &str = "seen";
/// The service that answers all else. Only nodes that know this one call it.
pub(crate) const CONTROL: &str = "net.daemons";

/// An answer.
pub(crate) type DaemonsResult<T> = Result<T, DaemonsError>;

/// Why something with a daemon failed. Nodes send these errors to each other.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum DaemonsError {
    /// There is no daemon of this name.
    #[error("there is no daemon {0:?}")]
    NotFound(String),
    /// There is one.
    #[error("there is a daemon {0:?} already")]
    Exists(String),
    /// The caller may not do this.
    #[error("{0}")]
    Denied(String),
    /// It cannot work, and why.
    #[error("{0}")]
    Invalid(String),
    /// Nodes do not answer, or have no capacity. It may work a moment later.
    #[error("{0}")]
    Unavailable(String),
    /// A node declines its drain, and says what would stop or be at risk without it.
    #[error("the mesh needs the node: {}", .0.join("; "))]
    Needed(Vec<String>),
}

impl From<Fault> for DaemonsError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Final(text) => Self::Invalid(text),
            fault => Self::Unavailable(fault.to_string()),
        }
    }
}

impl From<DaemonsError> for Fault {
    fn from(error: DaemonsError) -> Self {
        match error {
            DaemonsError::Unavailable(text) => Self::Passing(text),
            error => Self::Final(error.to_string()),
        }
    }
}

/// A step of the drain of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Drain {
    /// Only tell whether it may begin.
    Check,
    Begin {
        time_ms: u64,
        is_forced: bool,
    },
    End,
}

/// Look after a daemon, and answer once that differs from what is `known`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Assign {
    pub(crate) daemon: String,
    /// The incarnation whose host is believed to be gone.
    pub(crate) gone: Option<u64>,
    /// Whether the node is to keep the state ready beside the host.
    pub(crate) is_standby: bool,
    pub(crate) known: Option<Assignment>,
}

/// How far a node has come with a daemon.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// See [`DaemonInfo::phase`]; also `standby`.
    pub phase: String,
    /// What was wrong last.
    pub reason: Option<String>,
    /// For each input, the sequence number of the next event; empty unless the node has been the host.
    pub read: Vec<u64>,
    /// Events that the node has handled as the host.
    pub events: u64,
    /// The time that the program has worked in the last half minute or so, in percent of one core.
    pub cpu_percent: f64,
    /// Bytes of the last state that this node has saved.
    pub state_bytes: u64,
    /// The index of the input and the event at which the program has crashed last.
    pub crashed_at: Option<(u32, u64)>,
}

impl From<Local> for Progress {
    fn from(local: Local) -> Self {
        let Local { phase, reason, read, events, state_bytes, crashed_at, busy, .. } = local;
        let phase = phase.to_owned();
        let cpu_percent = busy.percent(tokio::time::Instant::now());
        Self { phase, reason, read, events, cpu_percent, state_bytes, crashed_at }
    }
}

/// A new daemon that begins with the present state of another one, and reads the same inputs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewFork {
    /// The name of the parent.
    pub parent: String,
    /// See [`NewDaemon::program`]; by default that of the parent. It must accept the parent's state.
    pub program: Option<String>,
    /// The log for its outputs, which nothing else appends to.
    pub output: Option<String>,
}

/// A new daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewDaemon {
    /// The hash of the blob with its module, or `native:KIND`.
    pub program: String,
    /// The logs whose events it gets. They are created if they are missing.
    pub inputs: Vec<String>,
    /// The log for its outputs, which nothing else appends to.
    pub output: Option<String>,
    /// What a node must have to run it, as a predicate of capabilities.
    pub requires: Option<String>,
    /// Replicas that divide the events, 1 to 255; 0 is one replica.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub replicas: u32,
    /// Nodes that keep the state ready beside the host of each replica, up to 8.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub standbys: u32,
    /// A field of JSON events, such as `user.id`. Events with equal values go to the same replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// The name of a daemon in the form in which logs are stored, whatever case its letters had. Keys and rights
/// depend on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String")]
pub(crate) struct DaemonName(String);

impl From<String> for DaemonName {
    fn from(name: String) -> Self {
        Self(name.to_ascii_lowercase())
    }
}

impl Deref for DaemonName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// Do something with a daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) daemon: DaemonName,
    pub(crate) kind: OrderKind,
}

/// Something that an operator wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OrderKind {
    Create(NewDaemon),
    Start,
    Stop,
    Update { program: String },
    Move { to: u64 },
    Unpin,
    Stay,
    Fork(NewFork),
    Skip { event: u64 },
    Rewind { to: Vec<u64> },
    Scale { replicas: u32, standbys: Option<u32> },
    StopIf { host: Option<u64>, program: String },
    MoveIf { to: u64, host: Option<u64>, program: String },
}

/// A daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonInfo {
    /// Its name.
    pub name: String,
    /// Its identity, which signs its history.
    pub identity: String,
    /// The program and the logs of the daemon.
    pub settings: NewDaemon,
    /// The program that handles its events now.
    pub program: String,
    /// Whether it is to run.
    pub is_wanted: bool,
    /// Node id of its host.
    pub host: Option<u64>,
    /// Node id of the node that it moves to.
    pub target: Option<u64>,
    /// Why that node cannot take it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_reason: Option<String>,
    /// How often it got a host.
    pub incarnation: u64,
    /// What its host does for it: `running`, `starting`, `waiting` for a log or after a crash, `crash loop` or
    /// `failed`.
    pub phase: String,
    /// What was wrong last.
    pub reason: Option<String>,
    /// For each input, the sequence number of the next event.
    pub read: Vec<u64>,
    /// The sequence number of the next output.
    pub output_at: u64,
    /// Node ids of the nodes that have the state ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<u64>,
    /// For each input, the event from which on the present number of replicas counts. Empty if that never
    /// changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_from: Vec<u64>,
    /// Whether the number of replicas is changing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_scaling: bool,
    /// Events of all inputs that it has yet to pass, those of other replicas included. `None` if that is
    /// unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// The event at which its program crashes, which [`Daemons::skip`](crate::Daemons::skip) takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crashes_at: Option<u64>,
    /// The number of events that its program has dropped on purpose, since its creation or its last rewind.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub dropped: u64,
    /// When that number rose last. Only [`DaemonHost::supervised`](crate::DaemonHost::supervised) has it.
    #[serde(skip)]
    pub dropped_at: Option<tokio::time::Instant>,
    /// The daemon that it was forked from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
}

/// What a node does for a daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) phase: String,
    pub(crate) reason: Option<String>,
}

impl From<&Local> for Assignment {
    fn from(local: &Local) -> Self {
        Self { phase: local.phase.to_owned(), reason: local.reason.clone() }
    }
}

impl From<DaemonsError> for Failure {
    fn from(error: DaemonsError) -> Self {
        let exit = match error {
            DaemonsError::NotFound(_) => Exit::NotFound,
            DaemonsError::Exists(_) => Exit::Exists,
            DaemonsError::Denied(_) => Exit::Denied,
            DaemonsError::Invalid(_) | DaemonsError::Needed(_) => Exit::Failed,
            DaemonsError::Unavailable(_) => Exit::NotConnected,
        };
        let help = match error {
            DaemonsError::NotFound(_) => ". List daemons with: aspen daemon ls",
            DaemonsError::Exists(_) => {
                ". Choose another name with --name, or replace its program with: aspen daemon update"
            }
            DaemonsError::Denied(_)
            | DaemonsError::Invalid(_)
            | DaemonsError::Unavailable(_)
            | DaemonsError::Needed(_) => "",
        };
        Self::new(exit, format!("{error}{help}"))
    }
}
