//! What nodes ask each other about daemons.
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
/// Its method, which says that the node also runs replicas and standbys.
pub(crate) const GROUPS: &str = "groups";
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
    /// Nodes do not answer, or have no room. It may work a moment later.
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

/// Look after a daemon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Ensure {
    pub(crate) daemon: String,
    /// The incarnation whose host is believed to be gone.
    pub(crate) gone: Option<u64>,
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

/// A node's resources, for the placement of daemons.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeCapacity {
    /// Daemons that it looks after.
    pub(crate) daemons: u64,
    /// Replicas of the daemon's group among them.
    pub(crate) siblings: u64,
    /// How far it has the state of the daemon: number of a record of the history.
    pub(crate) done: Option<u64>,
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
    /// Replicas that share the events, 1 to 255; 0 is one replica.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub replicas: u32,
    /// Nodes that keep the state ready beside the host of each replica, up to 8.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub standbys: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_zero(number: &u32) -> bool {
    *number == 0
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
    pub(crate) wish: OrderKind,
}

/// Something that an operator wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OrderKind {
    Create(NewDaemon),
    Start,
    Stop,
    Update { program: String },
    Move { to: u64 },
    Scale { replicas: u32, standbys: Option<u32> },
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
            DaemonsError::NotFound(_) => ". List daemons with: net-mesh daemon ls",
            DaemonsError::Exists(_) => {
                ". Choose another name with --name, or replace its program with: net-mesh daemon update"
            }
            DaemonsError::Denied(_)
            | DaemonsError::Invalid(_)
            | DaemonsError::Unavailable(_)
            | DaemonsError::Needed(_) => "",
        };
        Self::new(exit, format!("{error}{help}"))
    }
}
