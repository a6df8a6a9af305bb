//! A member as a relay to clusters that cannot be dialled. It passes packets on that it cannot read.
//!
//! Invariant: the mesh relays for exactly the sessions that are listed here, and each must renew its slot.

use std::collections::HashMap;
use std::sync::Mutex;

use bytes::Bytes;
use net_node::{EntityId, MeshNode};
use net_types::lock;
use tokio::time::Instant;

use crate::Result;
use crate::limits::{MAX_RELAYED, RELAY_LIFE};
use crate::protocol::unavailable;

/// The sessions by the cluster that they lead to.
#[derive(Default)]
pub(crate) struct Relays(Mutex<HashMap<EntityId, Target>>);

struct Target {
    /// The cluster's own session, and its signature of it.
    own: (EntityId, Bytes),
    /// All relayed sessions, with the time of their last request.
    sessions: HashMap<EntityId, Instant>,
}

impl Relays {
    /// Notes the session at which a follower can be reached.
    pub(crate) fn offer(&self, mesh: &MeshNode, cluster: EntityId, own: (EntityId, Bytes)) {
        let mut targets = lock(&self.0);
        let target =
            targets.entry(cluster).or_insert(Target { own: own.clone(), sessions: HashMap::new() });
        if target.own.0 != own.0 {
            target.sessions.remove(&target.own.0);
            mesh.relay_for_guest(target.own.0.node_id(), false);
        }
        target.sessions.insert(own.0, Instant::now());
        mesh.relay_for_guest(own.0.node_id(), true);
        target.own = own;
    }

    /// Relays for a session, and returns the session of the cluster that it wants.
    pub(crate) fn meet(
        &self,
        mesh: &MeshNode,
        cluster: EntityId,
        session: EntityId,
    ) -> Result<(EntityId, Bytes)> {
        let mut targets = lock(&self.0);
        let target =
            targets.get_mut(&cluster).ok_or_else(|| unavailable("the source is not connected"))?;
        if target.sessions.len() >= MAX_RELAYED && !target.sessions.contains_key(&session) {
            return Err(unavailable("too many sessions lead to the source"));
        }
        // The cluster renews its own slot only with its share.
        if session != target.own.0 {
            target.sessions.insert(session, Instant::now());
        }
        mesh.relay_for_guest(session.node_id(), true);
        Ok(target.own.clone())
    }

    pub(crate) fn expire(&self, mesh: &MeshNode) {
        lock(&self.0).retain(|_, target| {
            let is_there =
                target.sessions.get(&target.own.0).is_some_and(|at| at.elapsed() < RELAY_LIFE);
            for (session, _) in
                target.sessions.extract_if(|_, at| !is_there || at.elapsed() >= RELAY_LIFE)
            {
                mesh.relay_for_guest(session.node_id(), false);
            }
            is_there
        });
    }
}
