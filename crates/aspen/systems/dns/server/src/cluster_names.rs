//! Resolves DNS names below `.aspen`: services from the registry, and nodes.
//!
//! | Name | Stands for |
//! |---|---|
//! | `mail.service.aspen` | the healthy instances of a service, in random order |
//! | `eu.mail.service.aspen` | those with a tag |
//! | `_mail._tcp.service.aspen` | the same as the first (RFC 2782), or a tag in place of `tcp` |
//! | `7.node.aspen` | a member by its number |
//! | `ns.aspen` | all members, as the name server of these names |
//! | `0a000005.addr.aspen` | the address 10.0.0.5, as the target of SRV records |

use aspen_coordination_server::find_instances;
use aspen_part::AnyStore;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use aspen_api::cluster::GetClusterState;
use aspen_api::kv::Consistency;
use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, Key};
use aspen_coordination::registry::{ServiceDiscover, ServiceInstance};
use aspen_dns::{
    Answer, Authority, Domain, End, Found, RecordData, RecordSet, RecordType, SERVICES_DOMAIN, Soa,
    Srv, Wanted,
};
use net_types::lock;
use rand_core::{OsRng, RngCore};
use tokio::time::Instant;

use crate::limits::{
    MAX_DNS_INSTANCES, MAX_KNOWN_SERVICE_AGE, MAX_KNOWN_SERVICES, SERVICE_TTL_SECONDS,
};

/// Resolves the names of services and nodes.
pub(crate) struct ClusterNames {
    pub(crate) store: AnyStore,
    pub(crate) services: Services,
    pub(crate) known: Mutex<HashMap<Key, CachedInstances>>,
}

/// The healthy instances of a service at some time.
pub(crate) struct CachedInstances {
    since: Instant,
    instances: Arc<Vec<Instance>>,
}

/// An instance that DNS can name.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Instance {
    host: Host,
    port: Option<u16>,
    weight: u16,
    tags: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Host {
    Ip(IpAddr),
    Name(Domain),
}

impl Instance {
    /// `None` if the address of an instance is neither a host nor an IP address.
    fn of(ServiceInstance { info, .. }: ServiceInstance) -> Option<Self> {
        let text = info.address.as_str();
        let (host, port) = if let Ok(addr) = text.parse::<SocketAddr>() {
            (Host::Ip(addr.ip()), Some(addr.port()))
        } else if let Ok(ip) = text.parse() {
            (Host::Ip(ip), None)
        } else {
            let (host, port) = match text.rsplit_once(':') {
                Some((host, port)) => (host, Some(port.parse().ok()?)),
                None => (text, None),
            };
            (Host::Name(host.parse().ok()?), port)
        };
        let weight = u16::try_from(info.weight).unwrap_or(u16::MAX);
        let tags = info.tags.into_iter().map(|tag| tag.name).collect();
        Some(Self { host, port, weight, tags })
    }

    fn srv(&self) -> Option<Srv> {
        let target = match &self.host {
            Host::Ip(ip) => name_of(*ip),
            Host::Name(name) => name.to_string(),
        };
        Some(Srv { priority: 1, weight: self.weight, port: self.port?, target })
    }
}

/// A name for an IP address.
fn name_of(ip: IpAddr) -> String {
    match ip.to_canonical() {
        IpAddr::V4(ip) => format!("{:08x}.addr.{SERVICES_DOMAIN}", u32::from(ip)),
        IpAddr::V6(ip) => format!("{:032x}.addr.{SERVICES_DOMAIN}", u128::from(ip)),
    }
}

fn ip_of(hex: &str) -> Option<IpAddr> {
    match hex.len() {
        8 => u32::from_str_radix(hex, 16).ok().map(|ip| Ipv4Addr::from(ip).into()),
        32 => u128::from_str_radix(hex, 16).ok().map(|ip| Ipv6Addr::from(ip).into()),
        _ => None,
    }
}

/// The IP address that a name such as `0a000005.addr.aspen` stands for.
pub(crate) fn address(name: &Domain) -> Option<IpAddr> {
    let hex = name.as_str().strip_suffix(SERVICES_DOMAIN)?.strip_suffix(".addr.")?;
    ip_of(hex)
}

fn shuffle<T>(all: &mut [T], mut random: u64) {
    for at in (1..all.len()).rev() {
        // Knuth's generator; its upper bits are the better ones.
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        all.swap(at, (random >> 33) as usize % (at + 1));
    }
}

/// The answer with a value, or that there is none of the type.
fn answer(name: &Domain, data: Option<RecordData>) -> Answer {
    let Some(data) = data else { return ended(End::NoData) };
    let set = Arc::new(RecordSet { ttl_seconds: None, data });
    let found = Found { name: name.clone(), ttl_seconds: SERVICE_TTL_SECONDS, set };
    Answer { records: vec![found], end: End::Found }
}

fn ended(end: impl FnOnce(Authority) -> End) -> Answer {
    let zone = SERVICES_DOMAIN.to_owned();
    let soa = Soa {
        mname: format!("ns.{zone}"),
        rname: format!("hostmaster.{zone}"),
        refresh: 3_600,
        retry: 600,
        expire: 86_400,
        // A service that comes back is found at once.
        minimum: 0,
    };
    Answer { records: Vec::new(), end: end(Authority { zone, soa, serial: 1 }) }
}

/// The addresses of the wanted type.
fn addresses(ips: &[IpAddr], wanted: Wanted) -> Option<RecordData> {
    let v4 = || {
        let ips = ips.iter().filter_map(|ip| match ip.to_canonical() {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        });
        Some(RecordData::A(ips.collect())).filter(|data| *data != RecordData::A(Vec::new()))
    };
    let v6 = || {
        let ips = ips.iter().filter_map(|ip| match ip.to_canonical() {
            IpAddr::V4(_) => None,
            IpAddr::V6(ip) => Some(ip),
        });
        Some(RecordData::Aaaa(ips.collect())).filter(|data| *data != RecordData::Aaaa(Vec::new()))
    };
    match wanted {
        Wanted::Type(RecordType::A) => v4(),
        Wanted::Type(RecordType::Aaaa) => v6(),
        Wanted::Any => v4().or_else(v6),
        Wanted::Type(_) | Wanted::Other => None,
    }
}

/// What a client asks a service for, from its instances in random order.
fn of_service(name: &Domain, wanted: Wanted, instances: &[&Instance]) -> Answer {
    if wanted == Wanted::Type(RecordType::Srv) {
        let all: Vec<_> = instances.iter().filter_map(|instance| instance.srv()).collect();
        return answer(name, (!all.is_empty()).then_some(RecordData::Srv(all)));
    }
    let ips = instances.iter().filter_map(|instance| match &instance.host {
        Host::Ip(ip) => Some(*ip),
        Host::Name(_) => None,
    });
    let ips: Vec<_> = ips.collect();
    let host = instances.iter().find_map(|instance| match &instance.host {
        Host::Name(host) if ips.is_empty() => Some(host),
        _ => None,
    });
    let Some(host) = host else { return answer(name, addresses(&ips, wanted)) };
    let alias = answer(name, Some(RecordData::Cname(host.to_string())));
    Answer { end: End::Foreign(host.clone()), ..alias }
}

impl ClusterNames {
    /// Resolves a name below `.aspen`. Answers without a leader too.
    pub(crate) async fn look_up(&self, name: &Domain, wanted: Wanted) -> Result<Answer, ApiError> {
        let labels = name.as_str().split('.').rev().skip(1).collect::<Vec<_>>();
        Ok(match labels[..] {
            [] if wanted == Wanted::Type(RecordType::Soa) => ended(End::Zone),
            [] if wanted == Wanted::Type(RecordType::Ns) => {
                answer(name, Some(RecordData::Ns(vec![format!("ns.{SERVICES_DOMAIN}")])))
            }
            ["ns"] => self.nodes(name, None, wanted).await?,
            [] | ["service" | "node" | "addr"] => ended(End::NoData),
            ["addr", hex] => match ip_of(hex) {
                Some(ip) => answer(name, addresses(&[ip], wanted)),
                None => ended(End::NoName),
            },
            ["node", number] => self.nodes(name, Some(number), wanted).await?,
            // Resolvers ask for it on their way to a name below it.
            ["service", tag] if tag.starts_with('_') => ended(End::NoData),
            ["service", service] => self.service(name, service, None, wanted).await?,
            ["service", one, other] => {
                let (service, tag) = match (other.strip_prefix('_'), one.strip_prefix('_')) {
                    (Some(service), Some("tcp" | "udp")) => (service, None),
                    (Some(service), Some(tag)) => (service, Some(tag)),
                    _ => (one, Some(other)),
                };
                self.service(name, service, tag, wanted).await?
            }
            _ => ended(End::NoName),
        })
    }

    /// The addresses of the member with a number, or of all members.
    async fn nodes(
        &self,
        name: &Domain,
        id: Option<&str>,
        wanted: Wanted,
    ) -> Result<Answer, ApiError> {
        let mut members = self.services.call(None, GetClusterState {}).await?.nodes;
        members.retain(|member| id.is_none_or(|id| member.node_id.to_string() == id));
        if members.is_empty() {
            return Ok(ended(End::NoName));
        }
        let addrs = members.iter().flat_map(|member| &member.addr.addrs);
        let mut ips: Vec<_> = addrs.map(SocketAddr::ip).collect();
        ips.sort_unstable();
        ips.dedup();
        Ok(answer(name, addresses(&ips, wanted)))
    }

    async fn service(
        &self,
        name: &Domain,
        service: &str,
        tag: Option<&str>,
        wanted: Wanted,
    ) -> Result<Answer, ApiError> {
        let all = self.instances(service).await?;
        let is_wanted = |instance: &&Instance| {
            tag.is_none_or(|tag| instance.tags.iter().any(|own| own.eq_ignore_ascii_case(tag)))
        };
        let mut instances: Vec<_> = all.iter().filter(is_wanted).collect();
        if instances.is_empty() {
            return Ok(ended(End::NoName));
        }
        shuffle(&mut instances, OsRng.next_u64());
        instances.truncate(MAX_DNS_INSTANCES);
        Ok(of_service(name, wanted, &instances))
    }

    /// The healthy instances of a service, as this node has applied them. Only a leader ends an instance.
    /// Without a quorum no instance can renew its registration, so the last known instances are the best
    /// answer.
    async fn instances(&self, service: &str) -> Result<Arc<Vec<Instance>>, ApiError> {
        let service: Key = service.parse().map_err(|error: aspen_api::KeyError| {
            ApiError::new(ErrorCode::InvalidRequest, error.to_string())
        })?;
        let known = lock(&self.known).get(&service).and_then(|known| {
            (known.since.elapsed() < MAX_KNOWN_SERVICE_AGE).then(|| known.instances.clone())
        });
        if let Some(instances) = known {
            return Ok(instances);
        }
        let since = Instant::now();
        let request = ServiceDiscover {
            service: service.clone(),
            is_healthy_only: true,
            tags: Vec::new(),
            version_prefix: String::new(),
            limit: 1_000,
            after: None,
        };
        let found = find_instances(&self.store, request, Consistency::Stale).await?.instances;
        let instances = found.into_iter().filter_map(Instance::of);
        let instances = Arc::new(instances.collect::<Vec<_>>());
        let mut known = lock(&self.known);
        if known.len() >= MAX_KNOWN_SERVICES {
            known.clear();
        }
        known.insert(service, CachedInstances { since, instances: instances.clone() });
        Ok(instances)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_coordination::registry::InstanceInfo;

    use super::*;

    fn instance(address: &str) -> Option<Instance> {
        Instance::of(ServiceInstance {
            instance_id: "i".parse().unwrap(),
            info: InstanceInfo::at(address),
            fencing_token: 1,
            deadline_ms: None,
            lease_id: None,
        })
    }

    #[test]
    fn instances_have_ip_addresses_or_hosts() {
        let srv = |address: &str| {
            let srv = instance(address)?.srv()?;
            Some(format!("{}:{}", srv.target, srv.port))
        };
        assert_eq!(srv("10.0.0.5:80").unwrap(), "0a000005.addr.aspen:80");
        assert_eq!(srv("[::1]:80").unwrap(), format!("{:032x}.addr.aspen:80", 1));
        assert_eq!(srv("Web.example.com:80").unwrap(), "web.example.com:80");
        assert_eq!(srv("10.0.0.5"), None, "it has no port");
        assert!(instance("10.0.0.5").is_some() && instance("http://web.example.com/").is_none());
        let ip = |name: &str| address(&name.parse().unwrap());
        assert_eq!(ip("0a000005.addr.aspen"), Some("10.0.0.5".parse().unwrap()));
        assert_eq!(ip("0a000005.addr.example"), None);
        assert_eq!(ip("zz000005.addr.aspen"), None);
    }

    #[test]
    fn a_service_of_hosts_is_an_alias() {
        let name = "web.service.aspen".parse().unwrap();
        let host = instance("web.example.com:80").unwrap();
        let ip = instance("10.0.0.5:80").unwrap();
        let wanted = Wanted::Type(RecordType::A);
        let alias = of_service(&name, wanted, &[&host]);
        assert_eq!(alias.end, End::Foreign("web.example.com".parse().unwrap()));
        let both = of_service(&name, wanted, &[&host, &ip]);
        assert_eq!(both.records[0].set.data, RecordData::A(vec!["10.0.0.5".parse().unwrap()]));
    }

    #[test]
    fn every_order_is_possible() {
        let order = |number: u64| {
            let mut all = [1, 2, 3];
            shuffle(&mut all, number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            all
        };
        let orders: std::collections::HashSet<_> = (0..100).map(order).collect();
        assert_eq!(orders.len(), 6);
    }
}
