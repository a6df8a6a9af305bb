//! Notifies the application when a network partition starts and ends.
//!
//! Invariant: the last notification is the current state. Quick changes may be merged.

use std::collections::BTreeSet;
use std::sync::Arc;

use net_mesh_core::{Cx, Message, PeerEvent, Protocol, StreamEvent, StreamRef};
use net_types::NodeId;
use tokio::sync::watch;

use crate::MeshNode;

/// Hears of partitions. It has no streams.
#[derive(Default)]
pub(crate) struct Partitions(watch::Sender<Arc<BTreeSet<NodeId>>>);

impl Protocol for Partitions {
    fn on_message(&mut self, _cx: &mut Cx<'_>, _stream: StreamRef, _message: Message) {}

    fn on_stream(&mut self, _cx: &mut Cx<'_>, _stream: StreamRef, _event: StreamEvent) {}

    fn on_peer(&mut self, _cx: &mut Cx<'_>, event: &PeerEvent) {
        if let PeerEvent::Parted { nodes } = event {
            let count = nodes.len();
            if count > 0 {
                tracing::warn!(target: "net::node", count, "a part of the mesh is out of reach");
            } else {
                tracing::info!(target: "net::node", "the part that was out of reach is back");
            }
            self.0.send_replace(nodes.clone());
        }
    }
}

impl MeshNode {
    /// The nodes that went out of reach together, as they do when a network is cut; none once most of them are
    /// back. `changed` of the receiver waits for the next event. Each side of a cut sees the other, as far as a
    /// node had two peers there. Needs [`crate::MeshConfig::discovers`].
    pub fn partition(&self) -> watch::Receiver<Arc<BTreeSet<NodeId>>> {
        let core = self.shared.lock();
        core.mesh.get(core.partitions).0.subscribe()
    }
}
