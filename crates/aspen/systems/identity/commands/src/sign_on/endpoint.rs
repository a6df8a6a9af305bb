//! Finds the HTTP port of a cluster by its name, and decides whether to trust it.
//!
//! Invariant: only the cluster's public authority is fetched without a check of the certificate. It counts
//! after the user has confirmed its fingerprint, and for this host alone.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_api::{ApiError, Request};
use aspen_command::Failure;
use aspen_identity::sso::SIGN_ON_PATH;
use net_commands::input::confirm;
use net_objects::client_tls;
use sha2::{Digest, Sha256};
use ureq::Agent;
use ureq::tls::TlsConfig;
use url::Url;

use super::unexpected;

/// The usual port of a node, and that of a proxy before it.
const PORTS: [u16; 2] = [7080, 443];
const CONNECT_TIME: Duration = Duration::from_secs(5);
/// Bytes of an answer.
const LONGEST_ANSWER: u64 = 256 << 10;

pub(super) struct Endpoint {
    agent: Agent,
    /// Such as `https://aspen.example.com:7080`.
    origin: String,
}

/// The certificates of a PEM text, in DER.
fn certificates(text: &str) -> Vec<Vec<u8>> {
    pem::parse_many(text).unwrap_or_default().into_iter().map(pem::Pem::into_contents).collect()
}

/// The SHA-256 of an authority in PEM. It covers each certificate of the text, since each is trusted.
pub(crate) fn fingerprint(authority: &str) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(certificates(authority).concat()))
}

/// The host of an address, and the ports to try. A mistyped credential has a label that is too long for DNS.
fn parse(address: &str) -> Option<(String, Vec<u16>)> {
    let has_scheme = address.contains("://");
    let url =
        Url::parse(&if has_scheme { address.to_owned() } else { format!("aspen://{address}") })
            .ok()?;
    let host = url.host_str()?.to_ascii_lowercase();
    let is_valid = address.len() <= 300
        && (!has_scheme || url.scheme() == "https")
        && host.split('.').all(|label| (1..=63).contains(&label.len()));
    is_valid.then(|| (host, url.port_or_known_default().map_or(PORTS.to_vec(), |port| vec![port])))
}

/// The file with the authority that the user has confirmed for a host.
fn known_file(host: &str) -> Option<PathBuf> {
    Some(aspen_client::config_folder()?.join("known-clusters").join(format!("{host}.pem")))
}

fn confirm_fingerprint(
    host: &str,
    found: &str,
    expected: Option<&str>,
    was_known: bool,
) -> Result<(), Failure> {
    let change = if was_known {
        "WARNING: it differs from the authority that you have confirmed before.\n"
    } else {
        ""
    };
    let facts = format!(
        "the certificate authority of {host} has the fingerprint\n  {found}\n{change}\
         An administrator sees the right one with \"aspen sso show\"."
    );
    match expected {
        Some(text) if text.replace(':', "").eq_ignore_ascii_case(found) => Ok(()),
        Some(_) => Err(Failure::usage(format!("--fingerprint does not match: {facts}"))),
        None if std::io::stdin().is_terminal() => {
            confirm(&format!("This machine does not know the cluster: {facts} Is it the same?"))
        }
        None => Err(Failure::usage(format!(
            "this machine does not know the cluster: {facts} Pass it as --fingerprint"
        ))),
    }
}

impl Endpoint {
    fn new(origin: &str, tls: TlsConfig, timeout: Duration) -> Self {
        let config =
            Agent::config_builder().tls_config(tls).http_status_as_error(false).max_redirects(0);
        let config = config.timeout_connect(Some(CONNECT_TIME)).timeout_global(Some(timeout));
        Self { agent: config.build().into(), origin: origin.to_owned() }
    }

    /// The cluster's own authority in PEM; empty if it has none.
    fn authority(&self) -> Result<String, ureq::Error> {
        let request = self.agent.get(format!("{}{SIGN_ON_PATH}/authority", self.origin));
        let mut answer = request.config().http_status_as_error(true).build().call()?;
        answer.body_mut().with_config().limit(LONGEST_ANSWER).read_to_string()
    }

    /// The first of the ports that answers, and the authority that it claims.
    fn probe(host: &str, ports: &[u16], timeout: Duration) -> Result<(String, String), Failure> {
        let mut unchecked = TlsConfig::builder().disable_verification(true);
        if let Some(ciphers) = client_tls(Some(Vec::new())).unversioned_rustls_crypto_provider() {
            unchecked = unchecked.unversioned_rustls_crypto_provider(ciphers.clone());
        }
        let unchecked = unchecked.build();
        let mut errors = Vec::new();
        for origin in ports.iter().map(|port| format!("https://{host}:{port}")) {
            match Self::new(&origin, unchecked.clone(), timeout).authority() {
                Ok(authority) => return Ok((origin, authority)),
                Err(error) => errors.push(format!("{origin}: {error}")),
            }
        }
        Err(Failure::not_connected(format!(
            "cannot reach a cluster ({}). Give the host and the port of its console",
            errors.join("; ")
        )))
    }

    pub(super) fn find(
        address: &str,
        expected: Option<&str>,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let (host, ports) = parse(address).ok_or_else(|| {
            Failure::usage(
                "give the name of the cluster, such as aspen.example.com, or a text that starts with aspen-welcome- \
                 or aspen-login-. An administrator creates one with: aspen user create NAME",
            )
        })?;
        let (origin, authority) = Self::probe(&host, &ports, timeout)?;
        let trusting = |roots| {
            let endpoint = Self::new(&origin, client_tls(roots), timeout);
            endpoint.authority().map(|_| endpoint)
        };
        let file = known_file(&host);
        let known = file.as_ref().and_then(|file| std::fs::read_to_string(file).ok());
        let found = fingerprint(&authority);
        if expected.is_some() {
            confirm_fingerprint(&host, &found, expected, false)?;
        }
        let confirmed = known.as_deref().filter(|_| expected.is_none()).map(certificates);
        let mut usual = confirmed.into_iter().map(Some).chain([None]);
        if let Some(endpoint) = usual.find_map(|roots| trusting(roots).ok()) {
            return Ok(endpoint);
        }
        let endpoint = trusting(Some(certificates(&authority))).map_err(|error| {
            Failure::usage(format!(
                "cannot trust the certificate of {origin}: {error}. Use a name that it has, or name its authority in SSL_CERT_FILE"
            ))
        })?;
        confirm_fingerprint(&host, &found, expected, known.is_some())?;
        if let Some(file) = file {
            // Without the file, the next login asks again.
            let mut folders = std::fs::DirBuilder::new();
            std::os::unix::fs::DirBuilderExt::mode(folders.recursive(true), 0o700);
            let _ = folders
                .create(file.with_file_name(""))
                .and_then(|()| std::fs::write(file, authority));
        }
        Ok(endpoint)
    }

    /// Sends one of the requests that [`SIGN_ON_PATH`] takes.
    pub(super) fn send<R: Request>(&self, step: &str, request: &R) -> Result<R::Reply, Failure> {
        let lost = |error| Failure::not_connected(format!("{}: {error}", self.origin));
        let url = format!("{}{SIGN_ON_PATH}/{step}", self.origin);
        let mut answer = self.agent.post(url).send(&request.to_bytes()[..]).map_err(lost)?;
        let body =
            answer.body_mut().with_config().limit(LONGEST_ANSWER).read_to_vec().map_err(lost)?;
        if answer.status().is_success() {
            return Wire::from_newer(body.into()).map_err(|_| unexpected());
        }
        let error = ApiError::from_newer(body.into())
            .map_err(|_| lost(ureq::Error::StatusCode(answer.status().as_u16())))?;
        // The usual advice is about tokens.
        Err(Failure { message: net_types::visible(&error.message).to_string(), ..error.into() })
    }
}
