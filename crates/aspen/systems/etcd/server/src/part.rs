//! The settings of the etcd API, and the function that adds it to a node.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::service::Origin;
use aspen_api::{Action, ErrorCode, Prefix};
use aspen_auth::rights::{GetRights, ProtectKeys};
use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_listener::{ClientAuthority, ListenerContext, WebPart};
use aspen_part::{InvalidSetting, Site, TokenPolicy};
use bytes::Bytes;
use clap::Args;
use futures_util::FutureExt;
use hyper::Uri;
use net_listener::Listener;

use crate::listener::EtcdListener;

/// The protected prefix if clients may write all keys.
const KUBERNETES: &str = "/registry/";
/// Time between two attempts to protect keys while the cluster has no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const CLIENT_CA: &str = "--etcd-client-ca";
const NEEDS_TLS: &str = "add --cluster-tls, or --http-tls-cert and --http-tls-key";

/// Where a node serves etcd clients.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Serve etcd clients (gRPC and JSON) at this port, with the TLS of the HTTP port. Beyond loopback they
    /// need access tokens or client certificates. [default: no etcd]
    #[arg(long, env = "ASPEN_ETCD_PORT", value_name = "PORT")]
    pub etcd_port: Option<u16>,
    /// Serve etcd clients at this address, such as 0.0.0.0 for all [default: the HTTP address]
    #[arg(long, env = "ASPEN_ETCD_HOST", value_name = "IP")]
    pub etcd_host: Option<IpAddr>,
    /// Accept etcd clients with a certificate from an authority in this PEM file, as Kubernetes needs it.
    /// Clients without a certificate then need a token.
    #[arg(long, env = "ASPEN_ETCD_CLIENT_CA", value_name = "FILE")]
    pub etcd_client_ca: Option<PathBuf>,
    /// What clients with such a certificate may do, such as full:/registry/. Separate several with commas.
    /// The node protects the keys that they may write: see "aspen kv protect".
    #[arg(
        long,
        env = "ASPEN_ETCD_CLIENT_CAPABILITY",
        value_name = "CAPABILITY",
        value_delimiter = ','
    )]
    pub etcd_client_capability: Vec<Capability>,
    /// The URL under which etcd clients reach this node [default: its etcd address and port]
    #[arg(long, env = "ASPEN_ETCD_ADVERTISE", value_name = "URL", value_parser = url)]
    pub etcd_advertise: Option<String>,
}

fn url(text: &str) -> Result<String, &'static str> {
    let is_url = text.starts_with("http://") || text.starts_with("https://");
    is_url.then(|| text.to_owned()).ok_or("not a URL such as https://node-1.example:2379")
}

/// The clients that show a certificate.
struct CertificateClients {
    authority: ClientAuthority,
    /// The token that stands for their certificates. It never leaves the cluster.
    token: Bytes,
}

/// The etcd API as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    let mut part =
        aspen_part::Part::default().tables(&[&crate::admin::URLS, &crate::admin::IMPORTS]);
    if !settings.etcd_client_capability.is_empty() {
        part = part.work(protect(site.clone(), settings.etcd_client_capability.clone()));
    }
    let part = WebPart::from(part);
    let Some(port) = settings.etcd_port else {
        let given = [
            ("--etcd-host", settings.etcd_host.is_some()),
            (CLIENT_CA, settings.etcd_client_ca.is_some()),
            ("--etcd-client-capability", !settings.etcd_client_capability.is_empty()),
            ("--etcd-advertise", settings.etcd_advertise.is_some()),
        ];
        return match given.into_iter().find(|(_, is_given)| *is_given) {
            Some((name, _)) => Err(InvalidSetting::new(name, "add --etcd-port, such as 2379")),
            None => Ok(part),
        };
    };
    let host = settings.etcd_host.unwrap_or(site.ports.host);
    if !host.is_loopback() && !site.ports.has_tls {
        let text = format!("other machines reach {host}; that needs TLS: {NEEDS_TLS}");
        return Err(InvalidSetting::new("--etcd-host", text));
    }
    let text = "beyond loopback etcd clients need access tokens: add --enable-token-auth";
    let tokens =
        site.ports.tokens.at(host).ok_or_else(|| InvalidSetting::new("--etcd-port", text))?;
    let certified = certified(site, &settings)?;
    // Otherwise a client would gain rights by hiding its certificate.
    let tokens = if certified.is_some() { TokenPolicy::Required } else { tokens };
    Ok(part.listener(port, move |opening| {
        opening.config.addr.set_ip(host);
        server(opening, tokens, certified, settings.etcd_advertise)
    }))
}

/// Closes the keys that clients with a certificate write to the roles of people. Never returns.
async fn protect(site: Site, capabilities: Vec<Capability>) {
    let own = |prefix| if prefix == Prefix::ALL { KUBERNETES.parse().ok() } else { Some(prefix) };
    for prefix in capabilities.iter().filter_map(|it| own(it.scope(Action::Write)?)) {
        let request = ProtectKeys { prefix, is_protected: true };
        let attempt = || async {
            let rights = GetRights { name: None, consistency: Consistency::Linearizable };
            if site.others.ask(&rights).await?.protected.prefixes.contains(&request.prefix) {
                return Ok(());
            }
            site.others.ask(&request).await.map(drop)
        };
        while let Err(error) = attempt().await {
            if error.code == ErrorCode::TooLarge {
                tracing::warn!(%error, prefix = %request.prefix, "roles reach the keys of etcd clients");
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    std::future::pending::<()>().await;
}

fn certified(
    site: &Site,
    settings: &Settings,
) -> Result<Option<CertificateClients>, InvalidSetting> {
    let invalid = |text: &str| Err(InvalidSetting::new(CLIENT_CA, text));
    let capabilities = settings.etcd_client_capability.clone();
    let path = match (&settings.etcd_client_ca, capabilities.is_empty()) {
        (None, true) => return Ok(None),
        (None, false) => {
            return Err(InvalidSetting::new("--etcd-client-capability", "add --etcd-client-ca"));
        }
        (Some(_), true) => {
            return invalid(
                "say what the clients may do, such as --etcd-client-capability full:/registry/",
            );
        }
        (Some(_), false) if !site.ports.has_tls => return invalid(NEEDS_TLS),
        (Some(_), false) if site.ports.tokens == TokenPolicy::Ignored => {
            return invalid(
                "the cluster must check rights: start all nodes with --enable-token-auth",
            );
        }
        (Some(path), false) => path,
    };
    let authority = ClientAuthority::load(path, site.member.clone());
    let authority = authority.map_err(|error| InvalidSetting::new(CLIENT_CA, error.to_string()))?;
    // It has no end, since a watch uses it for as long as its connection lasts.
    let claims =
        Claims::root(site.mesh.entity_id(), Audience::Bearer {}, capabilities, 0, u64::MAX);
    let token = Token::sign_with(claims, &*site.sign);
    let token = token.map_err(|error| InvalidSetting::new(CLIENT_CA, error.to_string()))?;
    let token = token.record().clone();
    // The check rejects an issuer before it waits for the store.
    match (site.check_token)(Origin::Process, token.clone()).now_or_never() {
        Some(Err(error)) if error.code == ErrorCode::Unauthorized => invalid(
            "this node vouches for the clients, so add its key to --trusted-root-key on all nodes",
        ),
        Some(_) | None => Ok(Some(CertificateClients { authority, token })),
    }
}

fn server(
    opening: &mut ListenerContext,
    tokens: TokenPolicy,
    certified: Option<CertificateClients>,
    advertised: Option<String>,
) -> EtcdListener {
    // Watches are silent while nothing changes. The server finds out by itself which clients are gone.
    opening.config.limits.idle = None;
    opening.speak(&["h2", "http/1.1"], certified.as_ref().map(|clients| &clients.authority));
    let host =
        advertised.as_ref().and_then(|url| url.parse::<Uri>().ok()?.host().map(str::to_owned));
    if let Some(host) = host {
        opening.config.hosts = opening.config.hosts.clone().and(host);
    }
    let host = opening.host();
    let scheme = if opening.tls.is_some() { "https" } else { "http" };
    let own =
        move |listens: SocketAddr| format!("{scheme}://{}", SocketAddr::new(host, listens.port()));
    EtcdListener {
        judged: opening.services.of(Origin::Listener(EtcdListener::NAME)),
        own: opening.services.clone(),
        tokens,
        certified: certified.map(|clients| clients.token),
        url: Box::new(move |listens| advertised.unwrap_or_else(|| own(listens))),
    }
}
