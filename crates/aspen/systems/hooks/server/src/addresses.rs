//! The addresses that webhooks may connect to: public addresses, and addresses that the node's settings allow.
//!
//! The special ranges come from the IANA registries for IPv4 and IPv6 (RFC 6890).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;
use url::Host;

/// An entry of `--webhook-allow`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// The node's own machine.
    Loopback,
    /// A network, or one address.
    Network(IpNet),
    /// A host name, whatever it resolves to.
    Name(String),
}

impl FromStr for Allowed {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        if let Ok(network) = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Ok(Self::Network(network));
        }
        match Host::parse(text) {
            Ok(Host::Domain(name)) if name == "loopback" => Ok(Self::Loopback),
            Ok(Host::Domain(name)) if !name.contains('*') => Ok(Self::Name(name)),
            _ => Err(
                "expected a network such as 10.0.0.0/8, an address, a host name or \"loopback\"",
            ),
        }
    }
}

/// Checks an address that `host` stands for. The error names the setting.
pub(crate) fn check(allowed: &[Allowed], host: &str, ip: IpAddr) -> Result<(), String> {
    let ip = ip.to_canonical();
    let allows = |entry: &Allowed| match entry {
        Allowed::Loopback => ip.is_loopback(),
        Allowed::Network(network) => network.contains(&ip),
        Allowed::Name(name) => name == host,
    };
    if is_public(ip) || allowed.iter().any(allows) {
        return Ok(());
    }
    let entry = if ip.is_loopback() { "loopback".to_owned() } else { ip.to_string() };
    Err(format!(
        "webhooks may not connect to {host}: {ip} is not a public address. To allow it, start every node with \
         --webhook-allow {entry}"
    ))
}

fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => is_public_v4(ip),
        IpAddr::V6(ip) => is_public_v6(ip),
    }
}

fn is_public_v4(ip: Ipv4Addr) -> bool {
    let is_special = matches!(
        ip.octets(),
        // This network; shared by carriers; protocols; 6to4 relays; benchmarks; multicast and reserved.
        [0, ..] | [100, 64..=127, ..] | [192, 0, 0, _] | [192, 88, 99, _] | [198, 18..=19, ..] | [224..=255, ..]
        // The host agent of Azure.
        | [168, 63, 129, 16]
    );
    !(is_special
        || ip.is_private()
        || ip.is_loopback()
        || ip.is_link_local()
        || ip.is_documentation())
}

fn is_public_v6(ip: Ipv6Addr) -> bool {
    let inner = |high: u16, low: u16| is_public_v4((u32::from(high) << 16 | u32::from(low)).into());
    match ip.segments() {
        // Gateways connect these to the IPv4 address in them: NAT64 (RFC 6052) and 6to4 (RFC 3056).
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => inner(high, low),
        // Protocols, such as Teredo; documentation.
        [0x2001, 0..=0x1ff | 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] => false,
        [first, ..] => (0x2000..=0x3fff).contains(&first),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn allows(list: &[&str], host: &str, ip: &str) -> bool {
        let list: Vec<Allowed> = list.iter().map(|entry| entry.parse().unwrap()).collect();
        check(&list, host, ip.parse().unwrap()).is_ok()
    }

    #[test]
    fn only_public_addresses_need_no_permission() {
        let refused = "0.0.0.0 127.0.0.1 10.1.2.3 172.16.0.1 192.168.1.1 169.254.169.254 100.100.100.200 \
            168.63.129.16 192.0.0.192 198.18.0.1 224.0.0.1 255.255.255.255 :: ::1 fe80::1 fd00:ec2::254 fec0::1 \
            ff02::1 ::ffff:169.254.169.254 ::127.0.0.1 64:ff9b::10.0.0.1 64:ff9b:1::1 2002:7f00:1:: 2001::1";
        for ip in refused.split_whitespace() {
            assert!(!allows(&[], "a", ip), "{ip}");
        }
        for ip in ["1.1.1.1", "172.32.0.1", "2606:4700::1111", "::ffff:8.8.8.8", "64:ff9b::8.8.8.8"]
        {
            assert!(allows(&[], "a", ip), "{ip}");
        }
    }

    #[test]
    fn an_entry_allows_its_network_or_its_name_and_nothing_else() {
        assert!(
            allows(&["10.0.0.0/8"], "a", "10.9.9.9")
                && allows(&["10.0.0.0/8"], "a", "::ffff:10.0.0.1")
        );
        assert!(!allows(&["10.0.0.0/8", "192.168.0.1", "loopback"], "a", "192.168.0.2"));
        assert!(
            allows(&["loopback"], "a", "::1") && !allows(&["loopback"], "loopback", "10.0.0.1")
        );
        assert!(
            allows(&["CI.home"], "ci.home", "10.0.0.1")
                && !allows(&["ci.home"], "x.ci.home", "10.0.0.1")
        );
        for text in ["", "*", "*.home", "10.0.0.0/33", "ci:8080", "10.1"] {
            assert!(text.parse::<Allowed>().is_err(), "{text}");
        }
    }
}
