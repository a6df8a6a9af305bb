//! The conditions that operators set for background work: freezes, cordons and maintenances.

use std::collections::BTreeMap;
use std::fmt;

use net_types::{NodeId, UnixMillis};

/// What operators want now. The part that sets it removes what has expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// Present while nothing may change.
    pub freeze: Option<Freeze>,
    /// Nodes that are not in normal service.
    pub nodes: BTreeMap<NodeId, Service>,
    /// What the health of every node shows until an operator acts.
    pub warnings: Vec<String>,
    /// The machines that may fail at once without a loss, if a cluster promises that by its number of voters.
    pub tolerated_failures: usize,
}

/// Why nothing may change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// The operator's reason.
    pub reason: String,
    /// The operator.
    pub by: String,
    /// When it ends by itself.
    pub until: UnixMillis,
}

impl fmt::Display for Freeze {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the mesh is frozen by {}: {}", self.by, self.reason.replace('\n', " "))
    }
}

/// How a node takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// It keeps what it has and gets nothing new.
    Cordoned,
    /// It gives its daemons and the leadership of its logs to others. Its replicas stay, even while it is
    /// offline.
    Maintenance {
        /// When others replace its replicas.
        until: UnixMillis,
    },
    /// It is being removed from its cluster, and gives all that it has to others.
    Leaving,
}

/// What a cluster wants of its members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The members that are being removed.
    pub leaving: Vec<NodeId>,
    /// See [`Conditions::tolerated_failures`].
    pub tolerated_failures: usize,
}

impl Conditions {
    /// Whether a node may get new work.
    pub fn takes_work(&self, node: NodeId) -> bool {
        !self.nodes.contains_key(&node)
    }

    /// Whether a node is being removed.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.nodes.get(&node) == Some(&Service::Leaving)
    }

    /// Whether a node is about to stop, and so is to run and lead nothing.
    pub fn is_stopping(&self, node: NodeId) -> bool {
        self.is_leaving(node) || self.is_in_maintenance(node)
    }

    /// Whether a node is in maintenance.
    pub fn is_in_maintenance(&self, node: NodeId) -> bool {
        matches!(self.nodes.get(&node), Some(Service::Maintenance { .. }))
    }
}
