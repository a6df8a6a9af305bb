//! Orders: commands that run once, such as a restart.
//!
//! The node that the last signer is connected to executes the order, and writes the outcome to the log.
//!
//! Invariant: a node executes only fresh orders that it has not read before, so replaying the log repeats no
//! order.

use std::pin::Pin;
use std::sync::Arc;

use net_wire::choice;

use crate::limits::MAX_ADMIN_TEXT_BYTES;
use crate::{Applied, Command, Verdict};

choice! {
    /// What a node is to do once. Nodes are named by their ids.
    pub enum Order {
        /// Restart the daemons of a node, one at a time.
        RestartDaemons {
            /// The node.
            node: u64,
        } = 1,
        /// Take a node off all avoid lists.
        ClearAvoidList {
            /// The node.
            node: u64,
        } = 2,
        /// Move a node's replicas of logs to other nodes.
        DropReplicas {
            /// The node.
            node: u64,
            /// Names of the logs with spaces between them; empty for all.
            logs: String [MAX_ADMIN_TEXT_BYTES],
        } = 3,
        /// End the pins and the waits of a node's daemons.
        InvalidatePlacement {
            /// The node.
            node: u64,
        } = 4,
        /// Empty all avoid lists.
        FlushAvoidLists {} = 5,
        /// Take a replica from a node, even if no other node can have it.
        ForceEvictReplica {
            /// The node.
            node: u64,
            /// The log.
            log: String [MAX_ADMIN_TEXT_BYTES],
        } = 6,
        /// Restart a daemon now, without its help.
        ForceRestartDaemon {
            /// The daemon.
            daemon: String [MAX_ADMIN_TEXT_BYTES],
        } = 7,
        /// Finish the move of a daemon without its host.
        ForceCutover {
            /// The daemon.
            daemon: String [MAX_ADMIN_TEXT_BYTES],
            /// The target that the signers have seen.
            to: u64,
        } = 8,
        /// Give up the move of a daemon.
        KillMigration {
            /// The daemon.
            daemon: String [MAX_ADMIN_TEXT_BYTES],
            /// The target that the signers have seen.
            to: u64,
        } = 9,
    }
}

/// Carries an order out. Returns what has failed, each with the reason.
pub type Executor =
    Arc<dyn Fn(Order) -> Pin<Box<dyn Future<Output = Vec<(String, String)>> + Send>> + Send + Sync>;

impl Order {
    /// Whether two operators must agree to it.
    pub(crate) fn is_emergency(&self) -> bool {
        match self {
            Self::RestartDaemons { .. }
            | Self::ClearAvoidList { .. }
            | Self::DropReplicas { .. }
            | Self::InvalidatePlacement { .. } => false,
            Self::FlushAvoidLists {}
            | Self::ForceEvictReplica { .. }
            | Self::ForceRestartDaemon { .. }
            | Self::ForceCutover { .. }
            | Self::KillMigration { .. } => true,
        }
    }

    /// Whether a freeze allows it. Those who may end a freeze may also act during one, but no log moves then.
    pub fn passes_freeze(&self) -> bool {
        self.is_emergency() && !matches!(self, Self::ForceEvictReplica { .. })
    }
}

impl Applied {
    /// The order that takes effect with this entry.
    pub fn order(&self) -> Option<&Order> {
        let command = self.completes.as_ref().map_or(&self.command, |(_, command)| command);
        let (Command::Order { order }, Verdict::Done) = (command, &self.verdict) else {
            return None;
        };
        Some(order)
    }
}
