//! An HTTP client for requests that can be repeated. No error has a URL's query, which may be a signature.

use std::path::Path;
use std::time::Duration;

use aspen_command::Failure;
use bytes::Bytes;
use net_types::Backoff;
use ureq::Agent;
use ureq::http::{Request, Response};
use url::Url;

use crate::limits::MAX_ANSWER_BYTES;

/// Attempts of a request, and the first and the longest pause between them. They outlast an election.
const ATTEMPTS: usize = 7;
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// Idle connections that stay open: one for each request that a command may have under way.
const CONNECTIONS: usize = 256;

/// Parses the address of a server.
pub fn parse_url(text: &str) -> Result<Url, String> {
    let url = text.parse::<Url>().ok().filter(|url| ["http", "https"].contains(&url.scheme()));
    url.ok_or_else(|| "write an address that begins with https:// or http://".to_owned())
}

/// Reads the file of `--ca-file`.
pub(crate) fn read_authorities(file: Option<&Path>) -> Result<String, Failure> {
    let Some(file) = file else { return Ok(String::new()) };
    std::fs::read_to_string(file)
        .map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))
}

pub(crate) struct Http(Agent);

impl Http {
    /// Trusts the authorities of the machine, and those in PEM.
    pub(crate) fn new(authorities: &str) -> Result<Self, Failure> {
        let given = pem::parse_many(authorities);
        let given =
            given.map_err(|error| Failure::usage(format!("invalid CA certificate: {error}")))?;
        let mut roots: Vec<_> = given.into_iter().map(pem::Pem::into_contents).collect();
        roots.extend(rustls_native_certs::load_native_certs().certs.iter().map(|it| it.to_vec()));
        let config = Agent::config_builder()
            .tls_config(net_objects::client_tls(Some(roots)))
            .http_status_as_error(false)
            .max_redirects(0)
            .max_idle_connections(CONNECTIONS)
            .max_idle_connections_per_host(CONNECTIONS)
            .timeout_connect(Some(Duration::from_secs(10)))
            .timeout_global(Some(Duration::from_secs(600)));
        Ok(Self(config.build().into()))
    }

    /// Sends a request until the server neither fails nor asks for a retry.
    pub(crate) async fn send(
        &self,
        method: &str,
        url: &Url,
        headers: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<Response<Bytes>, Failure> {
        let request = Request::builder().method(method).uri(url.as_str());
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request
            .body(())
            .map_err(|error| Failure::usage(format!("invalid request: {error}")))?;
        let mut backoff = Backoff::new(BACKOFF_RANGE);
        let mut answer = self.attempt(request.clone(), body.clone()).await;
        for _ in 1..ATTEMPTS {
            match &answer {
                Ok(answer) if !matches!(answer.status().as_u16(), 408 | 429 | 500 | 502..) => break,
                Err(error) if error.contains("certificate") => break,
                _ => tokio::time::sleep(backoff.pause()).await,
            }
            answer = self.attempt(request.clone(), body.clone()).await;
        }
        answer.map_err(|error| {
            let advice = if error.contains("UnknownIssuer") {
                ". Pass its authority with --ca-file"
            } else {
                ""
            };
            Failure::not_connected(format!(
                "cannot reach {}: {error}{advice}",
                url.origin().ascii_serialization()
            ))
        })
    }

    async fn attempt(
        &self,
        request: Request<()>,
        body: Option<Bytes>,
    ) -> Result<Response<Bytes>, String> {
        let agent = self.0.clone();
        let work = net_task::spawn_blocking(move || {
            let answer = match &body {
                Some(body) => agent.run(request.map(|()| &body[..])),
                None => agent.run(request),
            };
            let (head, mut body) = answer?.into_parts();
            let body = body.with_config().limit(MAX_ANSWER_BYTES).read_to_vec()?;
            Ok::<_, ureq::Error>(Response::from_parts(head, body.into()))
        });
        work.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

/// A header of an answer; empty if it is missing.
pub(crate) fn header<'a>(answer: &'a Response<Bytes>, name: &str) -> &'a str {
    answer.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
