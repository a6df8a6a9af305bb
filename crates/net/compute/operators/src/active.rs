//! The operator commands that are in force, such as freezes and maintenances, and the file that caches them
//! across restarts.
//!
//! Invariant: the file is only a cache. A node that cannot read or write it still follows the admin log.

use std::io::{self, ErrorKind};
use std::path::Path;

use data_encoding::HEXLOWER;
use net_crypto::write_private;
use net_reconcile::{Conditions, Freeze, Service};
use net_types::{NodeId, UnixMillis};
use net_wire::record;
use net_wire::schema::Wire;

use crate::limits::{MAX_ADMIN_TEXT_BYTES, MAX_OPERATORS, MAX_OUT_OF_SERVICE_NODES};

record! {
    /// The commands that are in force after some events of the log. Times are Unix milliseconds.
    #[derive(Default)]
    pub struct ActiveCommands {
        /// The id of the log.
        pub log: String [MAX_ADMIN_TEXT_BYTES],
        /// Sequence number after these events.
        pub next: u64,
        /// The freeze.
        pub freeze: Option<ActiveFreeze>,
        /// Nodes that are cordoned.
        pub cordons: Vec<NodeId> [MAX_OUT_OF_SERVICE_NODES],
        /// Nodes in maintenance.
        pub maintenances: Vec<ActiveMaintenance> [MAX_OUT_OF_SERVICE_NODES],
        /// Operators whose keys are reported as lost.
        pub lost: Vec<LostKey> [MAX_OPERATORS],
    }

    /// A [`Freeze`] that is in force.
    pub struct ActiveFreeze {
        /// The operator's reason.
        pub reason: String [MAX_ADMIN_TEXT_BYTES],
        /// The operator.
        pub by: String [MAX_ADMIN_TEXT_BYTES],
        /// When it ends.
        pub until_ms: u64,
    }

    /// A [`crate::Maintenance`] that is in force.
    pub struct ActiveMaintenance {
        /// The node.
        pub node: NodeId,
        /// When it ends.
        pub until_ms: u64,
        /// When the node must report at the latest, unless it has done so.
        pub report_ms: Option<u64>,
    }

    /// An operator who will be removed.
    pub struct LostKey {
        /// The operator.
        pub name: String [MAX_ADMIN_TEXT_BYTES],
        /// When.
        pub until_ms: u64,
    }
}

impl ActiveCommands {
    /// What holds at a time, and when that changes by itself.
    pub(crate) fn conditions(&self, now: UnixMillis) -> (Conditions, Option<UnixMillis>) {
        let mut next = None::<u64>;
        let mut lasts = |until: u64| {
            let is_on = until > now.0;
            if is_on {
                next = Some(next.map_or(until, |next| next.min(until)));
            }
            is_on
        };
        let freeze = self.freeze.clone().filter(|freeze| lasts(freeze.until_ms));
        let freeze = freeze.map(|ActiveFreeze { reason, by, until_ms }| Freeze {
            reason,
            by,
            until: UnixMillis(until_ms),
        });
        let cordons = self.cordons.iter().map(|node| (*node, Service::Cordoned));
        let mut conditions =
            Conditions { freeze, nodes: cordons.collect(), ..Conditions::default() };
        // A maintenance includes a cordon.
        for it in self.maintenances.iter().filter(|it| lasts(it.until_ms)) {
            conditions
                .nodes
                .insert(it.node, Service::Maintenance { until: UnixMillis(it.until_ms) });
        }
        for LostKey { name, .. } in self.lost.iter().filter(|it| lasts(it.until_ms)) {
            conditions.warnings.push(format!(
                "the key of the operator {name} is reported as lost. The mesh removes {name} at the time that \
                 `aspen admin operator ls` shows. Any operator can cancel that with `aspen admin operator keep {name}`"
            ));
        }
        (conditions, next.map(UnixMillis))
    }

    /// When a node must report about its maintenance, if it still has to.
    pub(crate) fn report_of(&self, node: NodeId, now: UnixMillis) -> Option<UnixMillis> {
        let found = self.maintenances.iter().find(|it| it.node == node && it.until_ms > now.0);
        found?.report_ms.map(UnixMillis)
    }

    /// Reads the file. A node has none until its mesh has an admin log.
    pub(crate) fn load(file: &Path) -> io::Result<Self> {
        let text = match std::fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            text => text?,
        };
        let bytes = HEXLOWER.decode(&text).map_err(io::Error::other)?;
        Self::from_newer(bytes.into()).map_err(io::Error::other)
    }

    /// Writes the file.
    pub(crate) fn save(&self, file: &Path) -> io::Result<()> {
        write_private(file, &HEXLOWER.encode(&self.to_bytes()))
    }
}
