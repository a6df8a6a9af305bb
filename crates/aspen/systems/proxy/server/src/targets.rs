//! The allow-list of targets that a node connects to.

use core::str::FromStr;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use thiserror::Error;

/// The targets that a node allows.
///
/// Text forms: `loopback` (any port of the node's own loopback), `HOST:PORT`, `HOST:*`, and `*` for every
/// target but link-local addresses and the metadata services of clouds, which hand out credentials. These are
/// allowed only if an entry names them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Targets(Vec<Entry>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Entry {
    Loopback,
    Any,
    Host { host: String, port: Option<u16> },
}

/// Why a text is no entry of the list.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0:?} is no target; write \"loopback\", \"HOST:PORT\", \"HOST:*\" or \"*\"")]
pub struct BadTarget(String);

impl FromStr for Targets {
    type Err = BadTarget;

    /// Reads entries that are separated by commas.
    fn from_str(text: &str) -> Result<Self, BadTarget> {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries.map(Entry::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl Entry {
    fn parse(text: &str) -> Result<Self, BadTarget> {
        let bad = || BadTarget(text.to_owned());
        match text {
            "loopback" => return Ok(Self::Loopback),
            "*" => return Ok(Self::Any),
            _ => {}
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
        let port = match port {
            "*" => None,
            port => Some(port.parse().map_err(|_| bad())?),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            Err(bad())
        } else {
            Ok(Self::Host { host: host.to_ascii_lowercase(), port })
        }
    }

    fn allows(&self, asked: &str, addr: SocketAddr) -> bool {
        match self {
            Self::Loopback => addr.ip().to_canonical().is_loopback(),
            Self::Any => !is_special(addr.ip().to_canonical()),
            Self::Host { host, port } => {
                port.is_none_or(|port| port == addr.port()) && *host == asked.to_ascii_lowercase()
            }
        }
    }
}

/// Metadata services with addresses that are not link-local: of Azure and Alibaba Cloud.
const METADATA_V4: [Ipv4Addr; 2] =
    [Ipv4Addr::new(168, 63, 129, 16), Ipv4Addr::new(100, 100, 100, 200)];
/// The same of Google Cloud and Oracle Cloud. AWS has all addresses that begin with `fd00:ec2:`.
const METADATA_V6: [Ipv6Addr; 2] = [
    Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254),
    Ipv6Addr::new(0xfd00, 0xc1, 0, 0, 0, 0, 0xa9fe, 0xa9fe),
];

/// Whether an address has to be named to be allowed.
fn is_special(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => {
            ip.is_link_local()
                || ip.is_unspecified()
                || ip.is_multicast()
                || METADATA_V4.contains(&ip)
        }
        IpAddr::V6(ip) => match ip.segments() {
            // A gateway connects it to the IPv4 address at its end (RFC 6052).
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
                is_special(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)).into())
            }
            [0xfd00, 0xec2, ..] => true,
            _ => {
                ip.is_unicast_link_local()
                    || ip.is_unspecified()
                    || ip.is_multicast()
                    || METADATA_V6.contains(&ip)
            }
        },
    }
}

impl Targets {
    /// Whether an address may be connected to that the host `asked` stands for.
    pub fn allow(&self, asked: &str, addr: SocketAddr) -> bool {
        self.0.iter().any(|entry| entry.allows(asked, addr))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_target_is_allowed_by_address_or_by_name() {
        let allows = |list: &str, asked: &str, addr: &str| {
            list.parse::<Targets>().unwrap().allow(asked, addr.parse().unwrap())
        };
        assert!(allows("loopback", "localhost", "127.0.0.1:80"));
        assert!(allows("loopback", "::ffff:127.0.0.1", "[::ffff:127.0.0.1]:80"));
        assert!(!allows("loopback", "localhost", "10.0.0.1:80"), "the name does not decide");
        assert!(allows("db:5432, web:*", "DB", "10.0.0.1:5432"));
        assert!(allows("db:5432, web:*", "web", "10.0.0.1:1"));
        assert!(!allows("db:5432, web:*", "db", "10.0.0.1:5433"));
        assert!(allows("*", "x", "10.0.0.1:80"));
        for metadata in [
            "169.254.169.254:80",
            "[::ffff:169.254.169.254]:80",
            "[64:ff9b::169.254.169.254]:80",
            "[fe80::1]:80",
            "[fd00:ec2::254]:80",
            "[fd20:ce::254]:80",
            "168.63.129.16:80",
        ] {
            assert!(!allows("*", "x", metadata), "{metadata}");
        }
        assert!(allows("*,169.254.169.254:80", "169.254.169.254", "169.254.169.254:80"));
        assert!(allows("*", "x", "[fd00::254]:80"));
        assert!(allows("[::1]:5432", "::1", "[::1]:5432"));
        assert!(!allows("", "localhost", "127.0.0.1:80"));
    }

    #[test]
    fn an_entry_has_a_host_and_a_port() {
        for bad in ["db", "db:", ":80", "db:http", "db:99999"] {
            assert_eq!(bad.parse::<Targets>(), Err(BadTarget(bad.to_owned())));
        }
    }
}
