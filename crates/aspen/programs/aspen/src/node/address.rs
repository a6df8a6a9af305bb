//! The address at which other nodes reach this node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

/// The address under which others reach a socket: its own, or that of the interface that leads out
/// if it listens on all. While none does, as before a network is up, it is where others know the
/// node: they are not told to look for it on loopback.
pub(crate) fn reachable(
    local: SocketAddr,
    route_out: impl FnOnce(IpAddr) -> Option<IpAddr>,
    known: Option<SocketAddr>,
) -> SocketAddr {
    if !local.ip().is_unspecified() {
        return local;
    }
    let ip = route_out(local.ip()).or(known.map(|known| known.ip()));
    SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), local.port())
}

/// The address of the interface that leads out, of the same family as `local`.
pub(crate) fn route_out(local: IpAddr) -> Option<IpAddr> {
    // Connecting a datagram socket sends nothing; it only picks a route. 192.0.2.1 and 2001:db8::1
    // are reserved for documentation.
    let far = match local {
        IpAddr::V4(_) => "192.0.2.1:9",
        IpAddr::V6(_) => "[2001:db8::1]:9",
    };
    let socket = UdpSocket::bind((local, 0)).ok()?;
    socket.connect(far).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_node_without_a_network_stays_where_others_know_it() {
        let addr = |text: &str| text.parse::<SocketAddr>().unwrap();
        let known = Some(addr("10.0.0.1:7000"));
        let no_route = |_| None;
        let all = addr("0.0.0.0:7000");
        assert_eq!(reachable(all, no_route, known), addr("10.0.0.1:7000"));
        assert_eq!(reachable(addr("[::]:7001"), no_route, known), addr("10.0.0.1:7001"));
        assert_eq!(reachable(all, no_route, None), addr("127.0.0.1:7000"));
        let route = |_| Some(addr("10.0.0.2:1").ip());
        assert_eq!(reachable(all, route, known), addr("10.0.0.2:7000"));
        assert_eq!(reachable(addr("127.0.0.1:9"), route, known), addr("127.0.0.1:9"));
    }
}
