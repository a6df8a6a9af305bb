//! Vault's HTTP API: each request becomes one call of the secrets system (`aspen-secrets`).
//!
//! The routes are below `/v1` of the node's HTTP port. A second port can have them too, for clients that expect
//! Vault's port.

mod http;

use std::io;
use std::path::PathBuf;

use aspen_api::service::Services;
use aspen_listener::{Access, Web, WebPart};
use aspen_part::{InvalidSetting, Site};
use axum::Router;
use clap::Args;
use net_listener::{Acceptor, Listener, Stop, serve_http};

pub use crate::http::decode_anything;

/// Where a node keeps the seal key, and where it serves Vault's clients.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub struct Settings {
    /// Keep the key that seals the cluster's secrets in this file, outside of the data folder. The first node
    /// creates it, others get it from a member. Keep a copy: without the key, the secrets cannot be read.
    #[arg(long, env = "ASPEN_SEAL_KEY_FILE", value_name = "FILE")]
    pub seal_key_file: Option<PathBuf>,
    /// MiB of disk for the file secrets-audit.jsonl and its older parts. Refused calls get as much again.
    /// [default: 512, or a 64th of a smaller disk]
    #[arg(long, env = "ASPEN_SECRETS_AUDIT_MIB", value_name = "MIB")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub secrets_audit_mib: Option<u32>,
    /// Serve Vault's HTTP API at this port too, at the HTTP address and with its TLS. Vault's own port is 8200.
    /// [default: only at /v1 of the HTTP port]
    #[arg(long, env = "ASPEN_VAULT_PORT", value_name = "PORT")]
    pub vault_port: Option<u16>,
}

/// Secrets as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    let audit_bytes = settings.secrets_audit_mib.map(|mib| u64::from(mib) << 20);
    let secrets = aspen_secrets_server::part(site, settings.seal_key_file, audit_bytes)?;
    // Every call needs a token of the secrets system, which the node itself does not know.
    let page = Web::new("/v1", http::routes()).open_to(Access::Everyone);
    let part = WebPart::from(secrets).page(page);
    let Some(port) = settings.vault_port else { return Ok(part) };
    Ok(part.listener(port, |opening| VaultListener(opening.services.clone())))
}

/// The port for clients of Vault.
struct VaultListener(Services);

impl Listener for VaultListener {
    const NAME: &'static str = "vault";

    async fn serve(self, listener: Acceptor, stop: Stop) -> io::Result<()> {
        let routes = Router::new().nest("/v1", http::routes()).with_state(self.0);
        let routes = listener.hosts().clone().guard(routes);
        serve_http(listener, routes, stop).await;
        Ok(())
    }
}
