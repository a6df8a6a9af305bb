//! The settings of the NATS server, and the function that adds it to a node.

use std::net::SocketAddr;
use std::sync::Arc;

use aspen_api::family;
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_listener::{ListenerContext, WebPart};
use aspen_part::{InvalidSetting, Part, Site};
use clap::Args;
use prometheus::core::Collector;

use crate::jetstream::{self, TABLES};
use crate::listener::NatsListener;
use crate::server::{Addresses, Server};
use crate::{channels, links, websocket};

/// Where a node serves NATS clients.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Serve NATS clients at this port, such as 4222, at the HTTP address and with its TLS. Browsers use the
    /// path /nats of the HTTP port. [default: no NATS]
    #[arg(long, env = "ASPEN_NATS_PORT", value_name = "PORT")]
    pub nats_port: Option<u16>,
    /// The name or address under which NATS clients reach this node, for their reconnects [default: its HTTP
    /// address]
    #[arg(long, env = "ASPEN_NATS_ADVERTISE", value_name = "HOST[:PORT]", value_parser = host_and_port)]
    pub nats_advertise: Option<(String, Option<u16>)>,
}

fn host_and_port(text: &str) -> Result<(String, Option<u16>), &'static str> {
    let authority = text.parse::<axum::http::uri::Authority>();
    let authority =
        authority.map_err(|_| "not a host with an optional port, such as node-1.example:4222")?;
    Ok((authority.host().to_owned(), authority.port_u16()))
}

/// The NATS server as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    let part = Part::default().tables(&TABLES);
    let Some(port) = settings.nats_port else { return Ok(part.into()) };
    let text = "beyond loopback NATS clients need access tokens: add --enable-token-auth";
    let tokens = site
        .ports
        .tokens
        .at(site.ports.host)
        .ok_or_else(|| InvalidSetting::new("--nats-port", text))?;
    let server = Arc::new(Server::new(site.clone(), tokens));
    let part = part.and(Metrics(server.clone())).work(run(server.clone()));
    let part = WebPart::from(part).page(websocket::page(server.clone()));
    Ok(part.listener(port, move |context| listener(server, context, settings.nats_advertise)))
}

fn listener(
    server: Arc<Server>,
    context: &mut ListenerContext,
    advertised: Option<(String, Option<u16>)>,
) -> NatsListener {
    context.config.speaks_first = true;
    context.config.tls = None;
    // The server finds out by itself which clients are gone.
    context.config.limits.idle = None;
    let own = SocketAddr::new(context.host(), 0).to_string();
    let (host, advertised_port) =
        advertised.unwrap_or_else(|| (own[..own.len() - ":0".len()].to_owned(), None));
    let http_port = context.http_port;
    let addresses = Box::new(move |port| Addresses {
        tcp: format!("{host}:{}", advertised_port.unwrap_or(port)),
        websocket: format!("{host}:{http_port}{}", websocket::PATH),
    });
    NatsListener { server, tls: context.tls.clone(), services: context.services.clone(), addresses }
}

/// The server's work in the background.
async fn run(server: Arc<Server>) {
    let _links = match links::serve(&server) {
        Ok(served) => served,
        Err(error) => return tracing::error!(%error, "the NATS server cannot start"),
    };
    let become_ready = async {
        tokio::join!(links::established(&server), server.catalog.loaded());
        let _ = server.ready.set(());
    };
    tokio::join!(
        become_ready,
        links::keep(server.clone()),
        channels::keep(server.clone()),
        jetstream::maintain(&server),
        server.follow_rights(),
    );
}

/// A service without requests, since only services have metrics.
struct Metrics(Arc<Server>);

impl Service for Metrics {
    fn family(&self) -> Family {
        Family { number: family::NATS, name: "nats", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let server = self.0.clone();
        vec![net_metrics::collector("aspen_nats", move |families| server.collect(families))]
    }
}
