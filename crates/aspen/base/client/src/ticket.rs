//! Reloads the client's ticket periodically, so that the client survives a rotation of the mesh secret.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::ClusterTicket;
use net_node::{MeshNode, MeshSecret, MeshSecrets};

use crate::Client;

/// Time between two looks at the ticket.
const INTERVAL: Duration = Duration::from_secs(1);

/// Uses the secret of a ticket from now on. Members that do not have it yet still accept the one before.
fn use_secret(node: &MeshNode, ticket: &ClusterTicket) {
    let current = MeshSecret::new(ticket.mesh_key.0);
    let known = node.secrets();
    if current != known.current {
        let new = MeshSecrets { current, previous: Some(known.current), first: known.first };
        match node.set_secrets(new) {
            Ok(()) => tracing::info!("this client uses the changed mesh secret"),
            Err(error) => tracing::warn!(%error, "the client keeps its mesh secret"),
        }
    }
}

impl Client {
    /// Reads the client's ticket again and again while the client lives, so that it keeps its cluster when the
    /// mesh secret changes. `read` returns what is there now. It is called on the runtime, and is not to wait.
    pub fn follow_ticket(
        &self,
        ticket: &ClusterTicket,
        read: impl Fn() -> Option<ClusterTicket> + Send + 'static,
    ) {
        let client = Arc::downgrade(&self.requests);
        let cluster = ticket.cluster_id;
        net_task::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let Some(client) = client.upgrade() else { return };
                // The file may by now be that of another cluster.
                if let Some(ticket) = read().filter(|ticket| ticket.cluster_id == cluster) {
                    use_secret(&client.routing.node, &ticket);
                }
            }
        });
    }
}
