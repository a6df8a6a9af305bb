//! The node's HTTP port: its settings, and the endpoints for health, readiness and metrics.
//!
//! `/healthz` fails only for problems that a restart may fix: restarting nodes because they lack a majority
//! makes an outage worse. `/readyz` tells whether reads are served, `/writablez` whether writes are. Both also
//! fail while a service says that it is not ready, as secrets do on a sealed node.
//!
//! On loopback, callers are local and need no token; web pages of other sites get nothing. On other addresses,
//! the port requires TLS. There, these three endpoints answer everyone, but omit the reasons, which name
//! members. Everything else needs a capability token.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use aspen_api::cluster::{GetHealth, GetMetrics, HealthCheck};
use aspen_api::service::{Origin, Services};
use aspen_cluster::RequestServer;
use aspen_listener::{Access, Credentials, HttpListener, Refusal, Tls, Web, WebServices};
use aspen_part::{TokenCheck, write_private};
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use net_listener::{Encrypt, Hosts, Listener, ListenerConfig, ListenerLimits};

/// The port of HTTP, unless another one is asked for.
pub(crate) const HTTP_PORT: u16 = 7080;

/// The file of a data folder that has the address of the HTTP port.
pub(crate) const ADDRESS_FILE: &str = "http-address";

/// Tells programs on this machine where the HTTP port is. The log says it too, so a full disk is no failure.
pub(crate) fn publish_address(folder: &Path, addr: SocketAddr) {
    if let Err(error) = write_private(&folder.join(ADDRESS_FILE), &format!("{addr}\n")) {
        tracing::warn!(%error, "cannot write the file {ADDRESS_FILE}");
    }
}

/// Where the HTTP listener listens.
#[derive(Clone)]
pub(crate) struct HttpSettings {
    pub(crate) addr: SocketAddr,
    /// Whether others reach the port at the address of `--advertise`.
    pub(crate) is_mapped: bool,
    /// Whether the node takes a free port if another program has this one.
    pub(crate) may_move: bool,
    pub(crate) tls: Option<Tls>,
    /// Whether the cluster's authority signs the certificate.
    pub(crate) is_signed_by_cluster: bool,
    /// Names of this machine that clients may use without TLS, or that the cluster's certificate has.
    pub(crate) names: Vec<String>,
    /// The limit of known clients at each port, if the user has set one.
    pub(crate) max_connections: Option<usize>,
}

impl HttpSettings {
    /// What requests count as that come through the listener.
    pub(crate) fn origin(&self) -> Origin {
        if self.addr.ip().is_loopback() {
            Origin::Process
        } else {
            Origin::Listener(HttpListener::NAME)
        }
    }

    /// The services as callers of the port have them. `needs_tokens`: whether the node requires tokens.
    pub(crate) fn services(
        &self,
        server: &RequestServer,
        needs_tokens: bool,
        check_token: &TokenCheck,
    ) -> WebServices {
        let machine = self.origin();
        let callers = if needs_tokens { Origin::Listener(HttpListener::NAME) } else { machine };
        let check_token = (callers != Origin::Process).then(|| check_token.clone());
        WebServices {
            callers: server.services(callers),
            machine: server.services(machine),
            check_token,
        }
    }

    /// Where the console is, if the listener listens at `addr` and others reach the node at `own`.
    pub(crate) fn page(&self, addr: SocketAddr, own: SocketAddr) -> String {
        let ip = if self.is_mapped || addr.ip().is_unspecified() { own.ip() } else { addr.ip() };
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}/", SocketAddr::new(ip, addr.port()))
    }

    /// How the HTTP listener listens.
    pub(crate) fn config(&self) -> ListenerConfig {
        ListenerConfig { may_move: self.may_move, ..self.config_of(self.addr.port()) }
    }

    /// How another listener listens, at the same address with the same TLS.
    pub(crate) fn config_of(&self, port: u16) -> ListenerConfig {
        let tls = self.tls.clone().map(|tls| Arc::new(tls) as Arc<dyn Encrypt>);
        let addr = SocketAddr::new(self.addr.ip(), port);
        let mut limits = ListenerLimits::default();
        limits.connections = self.max_connections.unwrap_or(limits.connections);
        ListenerConfig { tls, limits, hosts: self.hosts(None), ..ListenerConfig::new(addr) }
    }

    /// The names to which the listeners answer. With TLS, browsers compare the name with the certificate.
    pub(crate) fn hosts(&self, more: Option<String>) -> Hosts {
        match self.tls {
            Some(_) => Hosts::any(),
            None => Hosts::new(self.names.iter().cloned().chain(more)),
        }
    }
}

/// Health, readiness and metrics. `tells_reasons`: whether callers hear why the node cannot do something.
pub(crate) fn pages(tells_reasons: bool) -> Vec<Web> {
    let health = |path, health_check| {
        let answer = move |State(services)| judge(services, health_check, tells_reasons);
        Web::new(path, Router::new().route("/", get(answer))).open_to(Access::Everyone)
    };
    vec![
        health("/healthz", HealthCheck::Alive),
        health("/readyz", HealthCheck::Readable),
        health("/writablez", HealthCheck::Writable),
        Web::new("/metrics", Router::new().route("/", get(metrics))).open_to(Access::Machine),
    ]
}

/// 200 if the node can do something, else 503; then a line for each reason why it is not healthy, or why it
/// cannot do that.
async fn judge(services: Services, health_check: HealthCheck, tells_reasons: bool) -> Response {
    let name = health_check.name();
    let mut health = services.call(None, GetHealth {}).await;
    if let Ok(health) = &mut health {
        // The answer already has the warnings.
        health
            .reasons
            .extend(services.health_problems().into_iter().filter(|of| of.prevents.is_some()));
    }
    let (status, not, reasons): (_, _, Vec<_>) = match health {
        Ok(health) if health.can(health_check) => {
            (StatusCode::OK, "", health.reasons.into_iter().map(|reason| reason.text).collect())
        }
        Ok(health) => {
            let obstacles = health.obstacles(health_check).map(|reason| reason.text.clone());
            (StatusCode::SERVICE_UNAVAILABLE, "not ", obstacles.collect())
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, "not ", vec![error.message]),
    };
    let reasons = reasons.iter().filter(|_| tells_reasons);
    let text: String = reasons.map(|reason| format!("{reason}\n")).collect();
    (status, format!("{not}{name}\n{text}")).into_response()
}

async fn metrics(
    State(services): State<Services>,
    caller: Credentials,
) -> Result<impl IntoResponse, Refusal> {
    let metrics = services.call(caller.token(), GetMetrics {}).await?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.text))
}
