//! Resolves the host names of peers.
//!
//! Invariants:
//! - A name is resolved outside the node's lock, and again for each dial, because machines move.
//! - Earlier addresses are tried after the newest result.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use net_types::{EntityId, NodeId, PeerAddr};
use tokio::sync::{mpsc, oneshot, watch};

use crate::MeshNode;
use crate::shared::Shared;

impl MeshNode {
    /// Keeps the address of a peer as `host:port`, where the host may be a name. It is looked up now and with
    /// each dial. A dial does not wait for that: it begins with the addresses that are known.
    pub fn add_peer_at(&self, entity: EntityId, host_port: String) {
        let (ask, asked) = mpsc::channel(1);
        let (answered, answers) = watch::channel(0);
        let now = self.shared.now();
        let mut core = self.shared.lock();
        if core.is_ending {
            return;
        }
        let dials = core.dials;
        core.mesh.with(now, dials, |dials, _| dials.follow(entity.node_id(), ask, answers));
        drop(core);
        tokio::spawn(follow(self.shared.clone(), entity, host_port, asked, answered));
    }

    /// Waits for the first address of a peer that has only a name.
    pub(crate) async fn ensure_looked_up(&self, peer: NodeId) {
        let answers = {
            let core = self.shared.lock();
            let is_known = core.mesh.endpoint().peer_addr(peer).is_some();
            if is_known { None } else { core.mesh.get(core.dials).look_up(peer) }
        };
        if let Some(mut answers) = answers {
            // The node's end ends the task that answers.
            let _ = answers.changed().await;
        }
    }
}

/// Looks up an address whenever it is asked for, until the node ends.
async fn follow(
    shared: Arc<Shared>,
    entity: EntityId,
    host_port: String,
    mut asked: mpsc::Receiver<()>,
    answered: watch::Sender<u64>,
) {
    let mut last = Vec::new();
    loop {
        match resolve(host_port.clone()).await {
            Ok(found) => {
                if found != last {
                    let addrs = &found;
                    tracing::info!(target: "net::node", %entity, host_port, ?addrs, "peer found");
                }
                learn(&shared, entity, &found);
                last = found;
            }
            Err(error) => {
                tracing::warn!(target: "net::node", %entity, host_port, %error, "peer not found");
            }
        }
        answered.send_modify(|count| *count += 1);
        if asked.recv().await.is_none() {
            return;
        }
    }
}

/// Asks the system on a thread of its own: a resolver that hangs takes none from the runtime, and does not
/// hold up the runtime's end.
pub(crate) async fn resolve(host_port: String) -> io::Result<Vec<SocketAddr>> {
    let (tell, found) = oneshot::channel();
    let ask = move || {
        // A node that has ended needs no answer.
        let _ = tell.send(host_port.to_socket_addrs().map(Vec::from_iter));
    };
    std::thread::Builder::new().name("resolver".to_owned()).spawn(ask)?;
    found.await.unwrap_or_else(|_| Err(io::Error::other("the resolver failed")))
}

/// Puts the addresses before those that are known.
pub(crate) fn learn(shared: &Shared, entity: EntityId, found: &[SocketAddr]) {
    let mut core = shared.lock();
    let endpoint = core.mesh.endpoint_mut();
    let known = endpoint.peer_addr(entity.node_id()).cloned();
    let mut peer =
        known.unwrap_or(PeerAddr { entity_id: entity, addrs: Vec::new(), relays: Vec::new() });
    peer.addrs.retain(|addr| !found.contains(addr));
    peer.addrs.splice(..0, found.iter().copied());
    if let Err(error) = endpoint.add_peer(peer) {
        tracing::warn!(target: "net::node", %entity, %error, "the peer's address is not kept");
    }
}
