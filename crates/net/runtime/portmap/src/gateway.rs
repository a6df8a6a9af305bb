//! Asks the gateway of the node's network for a port: by PCP (RFC 6887), NAT-PMP (RFC 6886) or UPnP-IGD.
//!
//! Invariants: whatever answers, a request ends in time and with a [`Mapping`] or an error; blocking requests
//! have a thread of their own, which no runtime waits for.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::num::NonZeroU16;
use std::time::Duration;

use crab_nat::{InternetProtocol, PortMapping, PortMappingOptions, PortMappingType, TimeoutConfig};
use crab_nat::{natpmp, pcp};
use igd_next::{AddPortError, PortMappingEntry, PortMappingProtocol, SearchOptions};
use rand_core::{OsRng, RngCore};
use thiserror::Error;
use tokio::sync::oneshot;

use crate::limits::{MAX_SEARCHED_MAPPINGS, PORTMAP_LEASE};
use crate::mapper::Mapping;
use crate::record::{Protocol, Record};

/// Name of the mapping in the lists of gateways.
const DESCRIPTION: &str = "net-mesh";
/// Maximum number of characters in a reason in the log.
const MAX_REASON_CHARS: usize = 200;

/// The network that a node is in, as far as mappings depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// The node's own address in it.
    pub own: Ipv4Addr,
    /// Its router, if the system names one.
    pub router: Option<Ipv4Addr>,
    /// Where gateways are looked for that speak UPnP.
    pub search: SocketAddrV4,
}

impl Network {
    /// The network that leads out of this machine now.
    pub fn present() -> Option<Self> {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        // Chooses a route and sends nothing; the address is one for documentation (RFC 5737).
        socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).ok()?;
        let IpAddr::V4(own) = socket.local_addr().ok()?.ip() else { return None };
        let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
        let search = SocketAddrV4::new(Ipv4Addr::new(239, 255, 255, 250), 1_900);
        Some(Self { own, router: default_router(&routes), search })
    }
}

/// The router of the default route, from the table that Linux shows.
fn default_router(routes: &str) -> Option<Ipv4Addr> {
    let router = |line: &str| {
        let mut fields = line.split_whitespace().skip(1);
        let to = fields.next()?;
        let via = fields.next()?;
        let via = u32::from_str_radix(via, 16).ok()?;
        // The kernel shows the bytes as its own integer.
        (to == "00000000" && via != 0).then(|| Ipv4Addr::from(via.to_ne_bytes()))
    };
    routes.lines().find_map(router)
}

/// Why there is no mapping.
#[derive(Debug, Error)]
pub enum GatewayError {
    /// No gateway speaks any of the protocols, or it refuses.
    #[error("{0}")]
    Refused(String),
    /// The time is up.
    #[error("no answer in time")]
    Silent,
}

/// An error's text may hold all that a gateway sent.
fn refused(error: impl ToString) -> GatewayError {
    let text = error.to_string();
    let readable = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    GatewayError::Refused(readable.take(MAX_REASON_CHARS).collect())
}

/// A mapping's protocol and what is needed to change it.
#[derive(Clone, Debug)]
pub enum Lease {
    /// PCP, with the secret that it was made under.
    Pcp(pcp::Nonce),
    /// NAT-PMP.
    NatPmp,
    /// UPnP, at this gateway.
    Igd(Box<igd_next::Gateway>),
}

const UDP: PortMappingProtocol = PortMappingProtocol::UDP;

/// What the list of a UPnP gateway says of an outside port.
fn entry(gateway: &igd_next::Gateway, outside_port: u16) -> Option<PortMappingEntry> {
    let entries = (0..MAX_SEARCHED_MAPPINGS)
        .map_while(|index| gateway.get_generic_port_mapping_entry(index).ok());
    let is_asked =
        |entry: &PortMappingEntry| entry.protocol == UDP && entry.external_port == outside_port;
    entries.into_iter().find(is_asked)
}

/// Asks gateways for the port of one node.
#[derive(Clone, Copy, Debug)]
pub struct Gateways {
    /// Where to ask.
    pub network: Network,
    /// The node's port.
    pub port: NonZeroU16,
    /// Time for the first answer; later tries wait longer.
    pub max_wait: Duration,
}

impl Gateways {
    /// Maps a port, or renews what `lease` stands for.
    #[net_task::boxed]
    pub async fn map(
        &self,
        lease: Option<Lease>,
        outside_port: u16,
    ) -> Result<(Lease, Mapping), GatewayError> {
        let known = match lease {
            Some(Lease::Igd(gateway)) => return self.map_igd(Some(gateway), outside_port).await,
            Some(Lease::Pcp(nonce)) => Some(nonce),
            Some(Lease::NatPmp) | None => None,
        };
        let Some(router) = self.network.router else {
            return self.map_igd(None, outside_port).await;
        };
        let asked = match self.map_pcp(router, known, outside_port).await {
            // A gateway of the older protocol may not answer what it does not know.
            Err(pcp::Failure::UnsupportedVersion(_) | pcp::Failure::Timeout) => {
                self.map_natpmp(router, outside_port).await.map_err(refused)
            }
            asked => asked.map_err(refused),
        };
        match asked {
            Ok(mapped) => Ok(mapped),
            Err(error) => self
                .map_igd(None, outside_port)
                .await
                .map_err(|other| refused(format!("{router}: {error}; by UPnP: {other}"))),
        }
    }

    fn options(&self, outside_port: u16) -> PortMappingOptions {
        PortMappingOptions {
            external_port: NonZeroU16::new(outside_port),
            lifetime_seconds: Some(PORTMAP_LEASE.as_secs() as u32),
            timeout_config: Some(self.timeouts()),
        }
    }

    fn timeouts(&self) -> TimeoutConfig {
        let initial_timeout = self.max_wait;
        TimeoutConfig { initial_timeout, max_retries: 2, max_retry_timeout: None }
    }

    async fn map_pcp(
        &self,
        router: Ipv4Addr,
        nonce: Option<pcp::Nonce>,
        outside_port: u16,
    ) -> Result<(Lease, Mapping), pcp::Failure> {
        use pcp::InvalidResponseKind::IncorrectInternalPort;
        // One of our own, so that a mapping of the wrong port can be removed too.
        let nonce = nonce.unwrap_or_else(|| [(); 3].map(|()| OsRng.next_u32()));
        let client = self.network.own.into();
        let udp = InternetProtocol::Udp;
        let base = pcp::BaseMapRequest::new(IpAddr::V4(router).into(), client, udp, self.port);
        let options = self.options(outside_port);
        let mapping = match pcp::port_mapping(base, Some(nonce), None, options).await {
            Ok(made) => mapping(&made, None),
            Err(pcp::Failure::InvalidResponse(IncorrectInternalPort { received, .. })) => {
                misled(received)
            }
            Err(error) => return Err(error),
        };
        Ok((Lease::Pcp(nonce), mapping))
    }

    async fn map_natpmp(
        &self,
        router: Ipv4Addr,
        outside_port: u16,
    ) -> Result<(Lease, Mapping), natpmp::Failure> {
        use natpmp::InvalidResponseKind::IncorrectInternalPort;
        let router = IpAddr::V4(router).into();
        let udp = InternetProtocol::Udp;
        let ip = natpmp::external_address(router, Some(self.timeouts())).await?;
        let options = self.options(outside_port);
        let mapping = match natpmp::port_mapping(router, udp, self.port, options).await {
            Ok(made) => mapping(&made, Some(ip.into())),
            Err(natpmp::Failure::InvalidResponse(IncorrectInternalPort { received, .. })) => {
                misled(received)
            }
            Err(error) => return Err(error),
        };
        Ok((Lease::NatPmp, mapping))
    }

    async fn map_igd(
        &self,
        gateway: Option<Box<igd_next::Gateway>>,
        outside_port: u16,
    ) -> Result<(Lease, Mapping), GatewayError> {
        let this = *self;
        let work = move || {
            let gateway = gateway.map_or_else(|| this.search(), Ok)?;
            let ip = gateway.get_external_ip().map_err(refused)?;
            let mapping = this.map_at(&gateway, SocketAddr::new(ip, outside_port))?;
            Ok((Lease::Igd(gateway), mapping))
        };
        // A search, and a few requests.
        on_thread(self.max_wait * 40, work).await?
    }

    fn search(&self) -> Result<Box<igd_next::Gateway>, GatewayError> {
        let mut options = SearchOptions::default();
        options.bind_addr = SocketAddr::new(self.network.own.into(), 0);
        options.broadcast_address = self.network.search.into();
        options.timeout = Some(self.max_wait * 20);
        options.single_search_timeout = Some(self.max_wait * 10);
        if self.network.own.is_loopback() {
            options.allowed_gateway_ips.push(self.network.own.into());
        }
        igd_next::search_gateway(options).map(Box::new).map_err(refused)
    }

    /// Maps one port of a gateway, or any if that one is taken.
    fn map_at(
        &self,
        gateway: &igd_next::Gateway,
        mut outside: SocketAddr,
    ) -> Result<Mapping, GatewayError> {
        let own = SocketAddr::new(self.network.own.into(), self.port.get());
        let seconds = PORTMAP_LEASE.as_secs() as u32;
        let add = |seconds| gateway.add_port(UDP, outside.port(), own, seconds, DESCRIPTION);
        let added = match add(seconds) {
            Err(AddPortError::OnlyPermanentLeasesSupported) => add(0),
            added => added,
        };
        match added {
            Ok(()) => {}
            Err(AddPortError::PortInUse) => {
                let port = gateway.add_any_port(UDP, own, seconds, DESCRIPTION).map_err(refused)?;
                outside.set_port(port);
            }
            Err(error) => return Err(refused(error)),
        }
        // Its list tells what the gateway made of the request. One without a list is believed.
        let port = entry(gateway, outside.port()).map_or(own.port(), |entry| entry.internal_port);
        Ok(Mapping { outside, port, lease: PORTMAP_LEASE })
    }

    /// Removes the mapping of an earlier process.
    pub(crate) async fn remove_recorded(&self, record: &Record) {
        let mapping = Mapping { outside: record.outside, port: record.port, lease: PORTMAP_LEASE };
        let lease = match record.protocol {
            Protocol::Pcp(nonce) => Some(Lease::Pcp(nonce)),
            Protocol::NatPmp => Some(Lease::NatPmp),
            Protocol::Upnp => {
                let this = *self;
                let find = move || this.search().ok().filter(|gateway| this.has(gateway, mapping));
                on_thread(self.max_wait * 40, find).await.ok().flatten().map(Lease::Igd)
            }
        };
        if let Some(lease) = lease {
            self.remove(lease, mapping).await;
        }
    }

    /// Whether a gateway still maps the port to this machine. If the mapping has ended, another machine may
    /// have the port now.
    fn has(&self, gateway: &igd_next::Gateway, mapping: Mapping) -> bool {
        entry(gateway, mapping.outside.port()).is_some_and(|entry| {
            let client = entry.internal_client.parse::<Ipv4Addr>();
            entry.internal_port == mapping.port && client == Ok(self.network.own)
        })
    }

    /// Removes a mapping. One that the gateway does not remove ends by itself.
    #[net_task::boxed]
    pub async fn remove(&self, lease: Lease, mapping: Mapping) {
        let port = NonZeroU16::new(mapping.port);
        let udp = InternetProtocol::Udp;
        let timeouts = Some(self.timeouts());
        let router = self.network.router.map(|router| IpAddr::V4(router).into());
        let removed = match (lease, router, port) {
            (Lease::Pcp(nonce), Some(router), Some(internal_port)) => {
                let range = pcp::DropMappingRange::Single { internal_port, protocol: udp };
                let own = self.network.own.into();
                pcp::try_drop_mapping(router, own, nonce, range, timeouts).await.map_err(refused)
            }
            (Lease::NatPmp, Some(router), Some(_)) => {
                natpmp::try_drop_mapping(router, udp, port, timeouts).await.map_err(refused)
            }
            (Lease::Igd(gateway), ..) => {
                let outside_port = mapping.outside.port();
                let work = move || gateway.remove_port(UDP, outside_port);
                on_thread(self.max_wait * 12, work).await.and_then(|r| r.map_err(refused))
            }
            _ => Ok(()),
        };
        if let Err(error) = removed {
            tracing::debug!(target: "net::portmap", %error, "the gateway does not remove the mapping");
        }
    }
}

/// What a gateway gave. With PCP it says its outside address itself.
fn mapping(made: &PortMapping, ip: Option<IpAddr>) -> Mapping {
    let ip = match made.mapping_type() {
        PortMappingType::Pcp { external_ip, .. } => external_ip,
        PortMappingType::NatPmp => ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
    };
    Mapping {
        outside: SocketAddr::new(ip, made.external_port().get()),
        port: made.internal_port().get(),
        lease: Duration::from_secs(made.lifetime().into()),
    }
}

/// A mapping to a port that was not asked for.
fn misled(port: u16) -> Mapping {
    let outside = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    Mapping { outside, port, lease: PORTMAP_LEASE }
}

/// Runs what blocks. Its thread may outlive the wait for it, and does not hold up the end of the process.
async fn on_thread<T: Send + 'static>(
    time: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, GatewayError> {
    let (tell, answer) = oneshot::channel();
    let thread = std::thread::Builder::new().name("portmap".to_owned());
    // The answer may come too late.
    thread.spawn(move || drop(tell.send(work()))).map_err(refused)?;
    tokio::time::timeout(time, answer).await.ok().and_then(Result::ok).ok_or(GatewayError::Silent)
}
