//! Serves metrics over HTTP for Prometheus.

use std::io;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus::{Registry, TextEncoder};

use crate::{Acceptor, Listener, Stop, serve_http};

/// Answers `GET /metrics` with all that a registry gathers. Every client that reaches the listener may read it,
/// but for web pages of other sites.
pub struct MetricsListener(pub Registry);

impl Listener for MetricsListener {
    const NAME: &'static str = "metrics";

    async fn serve(self, acceptor: Acceptor, stop: Stop) -> io::Result<()> {
        let routes = Router::new().route("/metrics", get(text)).with_state(self.0);
        let routes = acceptor.hosts().clone().guard(routes);
        serve_http(acceptor, routes, stop).await;
        Ok(())
    }
}

async fn text(State(registry): State<Registry>) -> Response {
    // The next scrape comes much later, and needs no connection until then.
    let headers = [(CONTENT_TYPE, "text/plain; version=0.0.4"), (CONNECTION, "close")];
    match TextEncoder::new().encode_to_string(&registry.gather()) {
        Ok(text) => (headers, text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}
