//! The `aspen mesh start --metrics` command: serves the node's metrics over HTTP.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use net_host::Host;
use net_host::health::Monitor;
use net_listener::{Hosts, ListenerConfig, ListenerLimits, Listeners, MetricsListener};
use net_node::MeshNode;
use net_portmap::PortMap;
use prometheus::Registry;
use tokio::net::lookup_host;

use crate::failure::Failure;
use crate::limits::METRICS_IDLE_TIMEOUT;

/// Serves the counters of a node, its logs and its blobs, and those of its gateway's port if it has one, until
/// the listeners are dropped. Also returns where.
pub(crate) async fn serve(
    address: &str,
    node: &MeshNode,
    (host, monitor): (&Host, &Monitor),
    ports: Option<&PortMap>,
) -> Result<(String, Listeners), Failure> {
    let fail = |why: String| Failure::other(format!("cannot serve metrics at {address}: {why}"));
    let fail_io = |error: io::Error| match error.kind() {
        io::ErrorKind::InvalidInput => Failure::usage(fail(error.to_string()).message),
        _ => fail(error.to_string()),
    };
    let registry = Registry::new();
    let parts = [
        Some(node.collector()),
        Some(host.logs().collector()),
        Some(host.blobs().collector()),
        Some(monitor.collector()),
        ports.map(PortMap::collector),
    ];
    for collector in parts.into_iter().flatten() {
        registry.register(collector).map_err(|error| fail(error.to_string()))?;
    }
    let addrs = match address.parse::<u16>() {
        Ok(port) => vec![SocketAddr::from((Ipv4Addr::LOCALHOST, port))],
        Err(_) => lookup_host(address).await.map_err(fail_io)?.collect(),
    };
    let mut listeners = Listeners::new();
    registry.register(listeners.collector()).map_err(|error| fail(error.to_string()))?;
    let mut last = fail("the name has no address".to_owned());
    for addr in addrs {
        match listeners.open(MetricsListener(registry.clone()), config(addr, address)).await {
            Ok(addr) => return Ok((format!("http://{addr}/metrics"), listeners)),
            Err(error) => last = fail_io(error.source),
        }
    }
    Err(last)
}

fn config(addr: SocketAddr, address: &str) -> ListenerConfig {
    let limits = ListenerLimits { idle: Some(METRICS_IDLE_TIMEOUT), ..ListenerLimits::default() };
    let hosts = if addr.ip().is_loopback() {
        Hosts::new(address.rsplit_once(':').map(|(name, _)| name.to_owned()))
    } else {
        Hosts::any()
    };
    ListenerConfig { limits, hosts, ..ListenerConfig::new(addr) }
}
