//! Watches this machine's network addresses for changes.
//!
//! Invariants:
//! - A change is noticed within [`NETWORKS_POLL_INTERVAL`].
//! - The node then sends to every peer, so that peers learn the new address early, and resets its backoffs.

use std::net::IpAddr;

use crate::MeshNode;
use crate::limits::NETWORKS_POLL_INTERVAL;

/// Addresses of this machine by which others may reach it, in order; none without a network.
pub(crate) fn addrs() -> Vec<IpAddr> {
    // A system that does not tell is one without networks.
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let used = interfaces.iter().filter(|interface| {
        // Link-local IPv6 addresses come and go with every container.
        let is_near = interface.ip().is_ipv6() && interface.is_link_local();
        interface.is_oper_up() && !interface.is_loopback() && !is_near
    });
    let mut addrs: Vec<IpAddr> = used.map(|interface| interface.ip()).collect();
    addrs.sort_unstable();
    addrs
}

/// Looks until the node ends.
pub(crate) async fn watch(node: MeshNode) {
    let networks = &node.shared.networks;
    while !node.is_ending() {
        let found = addrs();
        let is_changed = networks.send_if_modified(|known| {
            let is_changed = *known != found;
            *known = found;
            is_changed
        });
        if is_changed {
            tracing::info!(target: "net::node", addrs = ?networks.borrow(), "the networks changed");
            node.ask_peers();
        }
        tokio::time::sleep(NETWORKS_POLL_INTERVAL).await;
    }
}
