//! Fetches the proof of a challenge from DNS or from a web server. All functions block.
//!
//! Invariants: a client chooses the name and its redirects. So the node connects only to the addresses that it
//! has checked, at the ports 80 and 443, and no error quotes the body of an answer.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use ureq::http::{Response, Uri};
use ureq::tls::TlsConfig;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Body};
use url::{Host, Url};

use super::config::Settings;
use super::jws::hash;
use super::response::Problem;
use crate::limits::{
    ACME_CHECK_TIME, MAX_ACME_ADDRESSES, MAX_ACME_PROOF_BYTES, MAX_ACME_REDIRECTS,
};

/// One check of a challenge.
pub(super) struct Lookup {
    settings: Settings,
    deadline: Instant,
}

/// Gives the HTTP client the checked addresses. A second lookup could have another answer.
#[derive(Debug)]
struct Checked(Vec<SocketAddr>);

impl Resolver for Checked {
    fn resolve(
        &self,
        _: &Uri,
        _: &ureq::config::Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let mut addresses = self.empty();
        self.0.iter().take(MAX_ACME_ADDRESSES).for_each(|it| addresses.push(*it));
        Ok(addresses)
    }
}

/// A problem that is short enough for the row of an order.
fn failed(kind: &'static str, why: &str) -> Problem {
    Problem::new(400, kind, &why[..why.floor_char_boundary(256)])
}

impl Lookup {
    pub(super) fn new(settings: Settings) -> Self {
        Self { settings, deadline: Instant::now() + ACME_CHECK_TIME }
    }

    fn time_left(&self) -> io::Result<Duration> {
        self.deadline.checked_duration_since(Instant::now()).ok_or(io::ErrorKind::TimedOut.into())
    }

    pub(super) fn check_dns(&self, host: &str, proof: &str) -> Result<(), Problem> {
        let name = format!("_acme-challenge.{host}");
        let wanted = hash(proof);
        let is_proof = |it: &RData| matches!(it, RData::TXT(text) if text.txt_data.concat() == wanted.as_bytes());
        if self.records(&name, RecordType::TXT)?.iter().any(is_proof) {
            Ok(())
        } else {
            Err(failed("incorrectResponse", &format!("{name} has no TXT record with the proof")))
        }
    }

    pub(super) fn check_http(&self, host: &str, token: &str, proof: &str) -> Result<(), Problem> {
        let mut next = Url::parse(&format!("http://{host}/.well-known/acme-challenge/{token}"));
        for _ in 0..=MAX_ACME_REDIRECTS {
            let url =
                next.map_err(|_| failed("connection", "the name or a redirect is no valid URL"))?;
            let mut answer = self.get(&url)?;
            let status = answer.status();
            let location = answer.headers().get("location").and_then(|it| it.to_str().ok());
            if let Some(location) = location.filter(|_| status.is_redirection()) {
                next = url.join(location);
                continue;
            }
            let body = answer.body_mut().with_config().limit(MAX_ACME_PROOF_BYTES).read_to_vec();
            if status == 200 && body.is_ok_and(|body| body.trim_ascii_end() == proof.as_bytes()) {
                return Ok(());
            }
            return Err(failed(
                "incorrectResponse",
                &format!("{host} answers with {status}, and without the proof"),
            ));
        }
        Err(failed("connection", &format!("{host} has more than {MAX_ACME_REDIRECTS} redirects")))
    }

    fn get(&self, url: &Url) -> Result<Response<Body>, Problem> {
        let addresses = Checked(self.addresses(url)?);
        // A server that needs a certificate may have no valid one. The proof itself authenticates the answer.
        let mut tls = TlsConfig::builder().disable_verification(true);
        if let Some(ciphers) =
            net_objects::client_tls(Some(Vec::new())).unversioned_rustls_crypto_provider()
        {
            tls = tls.unversioned_rustls_crypto_provider(ciphers.clone());
        }
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(self.time_left().unwrap_or_default()));
        let agent = Agent::with_parts(config.build(), DefaultConnector::default(), addresses);
        agent.get(url.as_str()).call().map_err(|error| {
            failed(
                "connection",
                &format!("cannot reach {}: {error}", url.origin().ascii_serialization()),
            )
        })
    }

    /// The addresses of a URL to which the node may connect; at least one.
    fn addresses(&self, url: &Url) -> Result<Vec<SocketAddr>, Problem> {
        let ("http" | "https", Some(Host::Domain(host)), Some(port @ (80 | 443))) =
            (url.scheme(), url.host(), url.port_or_known_default())
        else {
            return Err(failed(
                "connection",
                "a redirect must lead to a DNS name, at port 80 or 443",
            ));
        };
        let mut all: Vec<IpAddr> = if self.settings.dns_resolver.is_empty() {
            // The dot turns search domains off: `web.internal.corp` must not answer for `web.internal`.
            let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
            let mut listed = hosts
                .lines()
                .filter_map(|line| line.split('#').next())
                .flat_map(str::split_whitespace);
            let dot = if host.ends_with('.') || listed.any(|name| name == host) { "" } else { "." };
            (format!("{host}{dot}"), port)
                .to_socket_addrs()
                .into_iter()
                .flatten()
                .map(|it| it.ip())
                .collect()
        } else {
            let records = [
                self.records(host, RecordType::A)?,
                self.records(host, RecordType::AAAA).unwrap_or_default(),
            ];
            records.iter().flatten().filter_map(RData::ip_addr).collect()
        };
        if all.is_empty() {
            return Err(failed("dns", &format!("the node finds no address for {host}")));
        }
        all.retain(|ip| self.settings.may_connect(*ip));
        if all.is_empty() {
            let why = format!(
                "{host} has no permitted address: see challenge_permitted_ip_ranges in config/acme"
            );
            return Err(failed("connection", &why));
        }
        Ok(all.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
    }

    fn resolvers(&self) -> Vec<SocketAddr> {
        if let Ok(address) = self.settings.dns_resolver.parse() {
            return vec![address];
        }
        let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let address =
            |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
        text.lines().filter_map(address).map(|ip| SocketAddr::new(ip, 53)).collect()
    }

    /// The records of the first resolver that answers. It follows aliases itself.
    fn records(&self, name: &str, kind: RecordType) -> Result<Vec<RData>, Problem> {
        let mut why = "the machine has no resolver. Set dns_resolver in config/acme".to_owned();
        for resolver in self.resolvers() {
            match self.ask(resolver, name, kind) {
                Ok(records) => return Ok(records),
                Err(error) => why = format!("{resolver}: {error}"),
            }
        }
        Err(failed("dns", &format!("cannot look up {name}: {why}")))
    }

    /// Asks over TCP, where a client cannot forge the answer by guessing.
    fn ask(&self, resolver: SocketAddr, name: &str, kind: RecordType) -> io::Result<Vec<RData>> {
        let mut query = Message::query();
        query.metadata.recursion_desired = true;
        let name =
            Name::from_labels(name.split('.').map(str::as_bytes)).map_err(io::Error::other)?;
        query.add_query(Query::query(name, kind));
        let query = query.to_vec().map_err(io::Error::other)?;
        let mut length = u16::try_from(query.len()).map_err(io::Error::other)?.to_be_bytes();
        // A resolver that is down leaves time for the next.
        let mut stream = TcpStream::connect_timeout(&resolver, self.time_left()? / 2)?;
        stream.set_read_timeout(Some(self.time_left()?))?;
        stream.write_all(&[&length[..], &query].concat())?;
        stream.read_exact(&mut length)?;
        let mut answer = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut answer)?;
        let answer = Message::from_vec(&answer).map_err(io::Error::other)?;
        match answer.metadata.response_code {
            ResponseCode::NoError | ResponseCode::NXDomain => {
                Ok(answer.answers.into_iter().map(|it| it.data).collect())
            }
            code => Err(io::Error::other(code.to_string())),
        }
    }
}
