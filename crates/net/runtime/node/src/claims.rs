//! Advisory locks on resources that nodes use one at a time, such as a machine's GPU.

use std::collections::BTreeMap;
use std::sync::Arc;

use net_directory::OfferError;
use net_types::{Instant, NodeId};

use crate::MeshNode;
use crate::limits::CLAIM_SETTLES_AFTER;
use crate::shared::Shared;
use crate::watch::Watch;

/// A position in the line for a resource, until it is dropped.
#[must_use = "the claim ends when it is dropped"]
pub struct Claim {
    shared: Arc<Shared>,
    resource: String,
    own: NodeId,
    settled_at: Instant,
}

impl Claim {
    /// The resource.
    pub fn resource(&self) -> &str {
        &self.resource
    }

    /// Whether this node holds the resource, as far as it hears the others.
    pub fn is_held(&self) -> bool {
        let core = self.shared.lock();
        let holder = core.mesh.get(core.directory).holder(&self.resource);
        self.shared.now() >= self.settled_at && holder == Some(self.own)
    }

    /// Waits until this node holds the resource; false if the node shuts down before.
    pub async fn held(&self) -> bool {
        tokio::time::sleep_until(self.shared.to_tokio(self.settled_at)).await;
        let is_first = |core: &mut crate::state::Core| {
            let holder = core.mesh.get(core.directory).holder(&self.resource);
            (core.is_closed || holder == Some(self.own)).then_some(!core.is_closed)
        };
        Watch::new(&self.shared).until(is_first).await
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let directory = core.directory;
        core.mesh.with(now, directory, |directory, cx| directory.release(cx, &self.resource));
        core.wake();
    }
}

impl MeshNode {
    /// The nodes that claim each resource, in their order. The first is the holder.
    pub fn claims(&self) -> BTreeMap<String, Vec<NodeId>> {
        let core = self.shared.lock();
        core.mesh.get(core.directory).claims()
    }

    /// Stands in line for a resource, which is any name that the nodes agree on. They get it in the order
    /// in which they came. It is an agreement, not a lock: where the mesh is cut, each part has a holder.
    /// A node that has not yet heard the offers of the others may get ahead of the holder.
    pub fn claim(&self, resource: &str) -> Result<Claim, OfferError> {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let directory = core.directory;
        core.mesh.with(now, directory, |directory, cx| directory.claim(cx, resource))?;
        core.wake();
        let resource = resource.to_owned();
        let settled_at = now + CLAIM_SETTLES_AFTER;
        Ok(Claim { shared: self.shared.clone(), resource, own: self.node_id(), settled_at })
    }
}
