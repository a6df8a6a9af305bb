//! The settings of the DNS server, and the function that adds it to a node.

use std::net::IpAddr;
use std::sync::Arc;

use aspen_dns::{DnsService, TABLES};
use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};
use clap::Args;

use crate::cluster_names::ClusterNames;
use crate::counts::{CountedService, Counts};
use crate::forward::{Forwarder, Resolvers};
use crate::limits::DNS_IDLE_TIMEOUT;
use crate::listener::DnsListener;
use crate::mirror::Mirror;
use crate::responder::Responder;

/// Where a node answers DNS queries.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Answer DNS queries at this port, over UDP and TCP. Set records with "aspen dns
    /// set". [default: no DNS]
    #[arg(long, env = "ASPEN_DNS_PORT", value_name = "PORT")]
    pub dns_port: Option<u16>,
    /// Answer DNS queries at this address, such as 0.0.0.0 for all. Every client that reaches it can read all
    /// records. [default: the HTTP address]
    #[arg(long, env = "ASPEN_DNS_HOST", value_name = "IP")]
    pub dns_host: Option<IpAddr>,
    /// Ask this resolver about all other names, for clients on this machine and in private networks. Separate
    /// several with commas. [default: refuse other names]
    #[arg(long, env = "ASPEN_DNS_FORWARD", value_name = "ADDRESS")]
    pub dns_forward: Option<Resolvers>,
}

/// DNS as a part of a node. Nodes without a DNS port change records too.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    site.tables.restorable("zone", crate::undo::zones);
    let service = Arc::new(DnsService(site.store.clone()));
    let Some(port) = settings.dns_port else {
        let text = "add --dns-port, such as 5300";
        return match settings {
            Settings { dns_host: Some(_), .. } => Err(InvalidSetting::new("--dns-host", text)),
            Settings { dns_forward: Some(_), .. } => {
                Err(InvalidSetting::new("--dns-forward", text))
            }
            _ => Ok(Part { services: vec![service], ..Part::default() }.tables(&TABLES).into()),
        };
    };
    let store = site.store.clone();
    let forwarder = settings.dns_forward.map(Forwarder::new);
    let counts = Arc::<Counts>::default();
    let service = CountedService { service, counts: counts.clone() };
    Ok(WebPart::from(Part::service(service).tables(&TABLES)).listener(port, move |opening| {
        // Clients of this port speak plain DNS.
        opening.config.tls = None;
        opening.config.limits.idle = Some(DNS_IDLE_TIMEOUT);
        if let Some(host) = settings.dns_host {
            opening.config.addr.set_ip(host);
        }
        let services = opening.services.clone();
        let known = Default::default();
        let cluster = ClusterNames { store: store.clone(), services, known };
        let responder =
            Arc::new(Responder { mirror: Mirror::default(), cluster, forwarder, counts });
        DnsListener { responder, store, udp: None }
    }))
}
