//! The start of a maintenance: an operator requests it, and the node answers whether the mesh can run without
//! that node.
//!
//! Invariant: one node is asked at a time, so that each answer accounts for all earlier maintenances.

use net_types::{NodeId, UnixMillis};

use super::{Admin, after};
use crate::limits::{MAINTENANCE_ANSWER_TIME, MAX_OUT_OF_SERVICE_NODES};
use crate::record::Remaining;
use crate::verdict::Refusal;

/// The maintenance of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Maintenance {
    /// Until when its replicas are not replaced.
    pub until: UnixMillis,
    /// When it says what it could not give away.
    pub drained_by: UnixMillis,
    /// What it could not give away, once it has said so.
    pub remaining: Option<Vec<Remaining>>,
}

/// A maintenance that an operator wants.
#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) node: NodeId,
    /// When the log took the request.
    pub(super) at: UnixMillis,
    pub(super) for_ms: u64,
    pub(super) drain_ms: u64,
}

impl Request {
    pub(super) fn is_over(&self, now: UnixMillis) -> bool {
        after(self.at, MAINTENANCE_ANSWER_TIME.as_millis() as u64) <= now
    }
}

impl Admin {
    /// When a node was asked about its maintenance, if it has not answered as of the last event.
    pub(crate) fn asked(&self, node: NodeId) -> Option<UnixMillis> {
        self.request.filter(|request| request.node == node).map(|request| request.at)
    }

    pub(super) fn begin_maintenance(&mut self, request: Request, now: UnixMillis) {
        let until = after(now, request.for_ms);
        let drained_by = after(now, request.drain_ms);
        self.maintenances.insert(request.node, Maintenance { until, drained_by, remaining: None });
        self.request.take_if(|open| open.node == request.node);
    }

    /// Takes the answer of a node to the request of a time.
    pub(super) fn answer(
        &mut self,
        (node, asked): (NodeId, UnixMillis),
        objections: &[Remaining],
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let request = self.request.take_if(|it| (it.node, it.at) == (node, asked));
        let request = request.ok_or(Refusal::NotAsked)?;
        if objections.is_empty() {
            self.check_maintenance_limit(node)?;
            self.begin_maintenance(request, now);
        }
        Ok(())
    }

    /// Refuses one maintenance too many.
    pub(super) fn check_maintenance_limit(&self, node: NodeId) -> Result<(), Refusal> {
        let has_capacity = self.maintenances.len() < MAX_OUT_OF_SERVICE_NODES
            || self.maintenances.contains_key(&node);
        has_capacity.then_some(()).ok_or(Refusal::Full("nodes in maintenance"))
    }
}
