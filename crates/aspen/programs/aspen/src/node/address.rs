//! The address at which other nodes reach this node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::str::FromStr;

use aspen_api::ClusterTicket;

use crate::node::identity::Identity;
use crate::node::joining;
use crate::node::ticket_file::TicketFile;

/// The value of `--host` with which each start detects the address.
pub(crate) const AUTO: &str = "auto";

/// A DNS name or an IP address, with an optional port.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = "not a name or an address with an optional port, such as aspen.example.com or 203.0.113.7:4700";
        let (host, port) = match (text.parse::<SocketAddr>(), text.rsplit_once(':')) {
            (Ok(addr), _) => (addr.ip().to_string(), Some(addr.port())),
            (_, Some((host, port))) if !host.contains(':') => {
                (host.to_owned(), Some(port.parse().map_err(|_| invalid)?))
            }
            _ => (text.to_owned(), None),
        };
        let is_label = |label: &str| {
            (1..64).contains(&label.len())
                && label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        let is_host = match host.parse::<IpAddr>() {
            Ok(ip) => !ip.is_unspecified(),
            Err(_) => host.len() < 254 && host.split('.').all(is_label),
        };
        if is_host && port != Some(0) { Ok(Self { host, port }) } else { Err(invalid) }
    }
}

/// Checks a value of `--host`.
pub(crate) fn parse_host(text: &str) -> Result<String, &'static str> {
    let is_host = text.parse::<IpAddr>().is_ok()
        || text.parse::<Endpoint>().is_ok_and(|it| it.port.is_none());
    is_host.then(|| text.to_owned()).ok_or("not an IP address or a name; leave out the port")
}

fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// The best address of a name. Debian maps a machine's own name to loopback, where no other machine finds it.
pub(crate) fn look_up(host: &str, is_preferred: impl Fn(IpAddr) -> bool) -> Result<IpAddr, String> {
    if let Ok(ip) = host.parse() {
        return Ok(ip);
    }
    let all =
        (host, 0).to_socket_addrs().map_err(|error| format!("cannot resolve {host}: {error}"))?;
    let usable = all.map(|addr| addr.ip()).filter(|ip| !ip.is_loopback() || host == "localhost");
    usable.min_by_key(|ip| (!is_preferred(*ip), *ip)).ok_or_else(|| {
        format!("{host} is a loopback address here, which other machines cannot reach. Correct /etc/hosts, or give an address")
    })
}

/// The address to listen on. [`AUTO`] keeps the address of the last start while the machine has it.
pub(crate) fn listening(host: Option<&str>, folder: &Path) -> Result<IpAddr, String> {
    let Some(host) = host else { return Ok(Ipv4Addr::LOCALHOST.into()) };
    if host != AUTO {
        return look_up(host, is_local);
    }
    // The start reports files that are damaged.
    let known = Identity::known_address(folder).ok().flatten().map(|known| known.ip());
    let members = joining::ticket(folder).ok().flatten().or_else(|| TicketFile::read(folder));
    known.filter(|ip| is_local(*ip)).or_else(|| detect(members.as_ref())).ok_or_else(|| {
        "cannot detect the address of this machine, since it has no route. Connect it, or name its address".into()
    })
}

/// The address from which this machine reaches the members, or else other networks.
pub(crate) fn detect(members: Option<&ClusterTicket>) -> Option<IpAddr> {
    let members = members.into_iter().flat_map(ClusterTicket::peers);
    let to_member = members.flat_map(|member| &member.addrs).find_map(|addr| route_to(*addr));
    let families = [IpAddr::from([0u8; 4]), IpAddr::from([0u8; 16])];
    to_member.or_else(|| families.into_iter().find_map(route_out))
}

fn route_to(far: SocketAddr) -> Option<IpAddr> {
    // Connecting a datagram socket sends nothing; it only picks a route.
    let socket = UdpSocket::bind(if far.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(far).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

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
    // These addresses are reserved for documentation.
    let far = match local {
        IpAddr::V4(_) => "192.0.2.1:9",
        IpAddr::V6(_) => "[2001:db8::1]:9",
    };
    route_to(far.parse().ok()?)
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
