//! Signed POST requests, after the Standard Webhooks specification 1.0.
//!
//! A call is one HTTP/1.1 request on a connection of its own, of whose response only the status and
//! `Retry-After` are read.
//!
//! Invariants: each call resolves the host once, checks all its addresses, and connects only to these; no
//! redirect is followed and no proxy is used; an error has nothing of the response but its status, and not the
//! URL's path.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, SecretText};
use aspen_hooks::limits::MAX_WEBHOOK_HEADER_BYTES;
use aspen_hooks::{Header, Target};
use aspen_part::Site;
use data_encoding::BASE64;
use ring::hmac;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::time_provider::TimeProvider;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};
use url::{Position, Url};
use zeroize::Zeroizing;

use crate::addresses::{self, Allowed};
use crate::limits::{MAX_WEBHOOK_ADDRESSES, MAX_WEBHOOK_RESPONSE_BYTES, MAX_WEBHOOK_RETRY_AFTER};
use crate::{ApiResult, invalid};

/// Time to connect to one address of a host before the next one is tried.
const CONNECT_TIME: Duration = Duration::from_secs(5);
/// Time for which a new hook waits for the addresses of its host.
const CHECK_TIME: Duration = Duration::from_secs(2);
/// Headers of a response.
const HEADERS: usize = 128;

/// The key that signs the requests of one hook.
pub(crate) struct Secret(Zeroizing<Vec<u8>>);

/// Why a call has failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) text: String,
    /// The least pause before the next call; `None` if the receiver wants no further call.
    pub(crate) retry_after: Option<Duration>,
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self { text, retry_after: Some(Duration::ZERO) }
    }
}

/// The status of a response, and its `Retry-After`.
type Head = (u16, Option<String>);

/// The message to send. All but the headers is signed.
pub(crate) struct Message<'m> {
    pub(crate) id: &'m str,
    /// The time of the attempt, in Unix seconds.
    pub(crate) seconds: u64,
    pub(crate) headers: &'m [Header],
    pub(crate) body: &'m [u8],
}

impl Secret {
    /// Derives it from the hook's salt, which only administrators read, and the cluster's first mesh secret,
    /// which stays the same when the secret is rotated. So neither the rows nor a ticket alone reveal it.
    pub(crate) async fn of(site: &Site, salt: &[u8]) -> ApiResult<Self> {
        aspen_mesh_secret_server::ensure_followed(site).await?;
        Ok(Self(site.mesh.derive_key(b"aspen-webhook-v1", salt).to_vec().into()))
    }

    /// The form that the libraries of receivers take.
    pub(crate) fn text(&self) -> SecretText {
        SecretText::new(format!("whsec_{}", BASE64.encode(&self.0)))
    }

    fn sign(&self, Message { id, seconds, body, .. }: &Message<'_>) -> String {
        let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &self.0));
        mac.update(format!("{id}.{seconds}.").as_bytes());
        mac.update(body);
        format!("v1,{}", BASE64.encode(mac.sign().as_ref()))
    }
}

/// Sends the webhooks of a node.
pub(crate) struct Webhooks {
    allowed: Vec<Allowed>,
    /// The first `https` call reads the system's certificates.
    tls: OnceCell<TlsConnector>,
    /// The clock by which certificates of receivers end.
    clock: Arc<dyn TimeProvider>,
}

/// Reads a URL, and returns it with its host. The parser turns hosts such as `0x7f.1` into plain addresses.
fn parse(text: &str) -> Result<(Url, String), String> {
    let url = Url::parse(text).map_err(|error| format!("invalid URL: {error}"))?;
    let host = url.host_str().filter(|_| matches!(url.scheme(), "http" | "https"));
    let host = host.ok_or("invalid URL: it must begin with https:// or http://")?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(
            "invalid URL: remove the user and the password, and pass --header 'Authorization: Basic ...'"
                .into(),
        );
    }
    let host = host.trim_matches(['[', ']']).to_owned();
    Ok((url, host))
}

async fn resolve(url: &Url, host: &str) -> Result<Vec<SocketAddr>, String> {
    let found = lookup_host((host, url.port_or_known_default().unwrap_or_default())).await;
    Ok(found.map_err(|error| format!("cannot resolve {host}: {error}"))?.collect())
}

impl Webhooks {
    pub(crate) fn new(allowed: Vec<Allowed>, clock: Arc<dyn TimeProvider>) -> Self {
        Self { allowed, clock, tls: OnceCell::new() }
    }

    fn check(&self, host: &str, found: &[SocketAddr]) -> Result<(), String> {
        found.iter().try_for_each(|address| addresses::check(&self.allowed, host, address.ip()))
    }

    /// Checks the URL of a new hook, and returns its normal form. A host that does not resolve yet passes.
    pub(crate) async fn accept(&self, text: &str) -> ApiResult<String> {
        let (url, host) = parse(text).map_err(invalid)?;
        if let Ok(Ok(found)) = tokio::time::timeout(CHECK_TIME, resolve(&url, &host)).await {
            self.check(&host, &found).map_err(|text| ApiError::new(ErrorCode::Forbidden, text))?;
        }
        Ok(url.into())
    }

    /// Sends a message. It has arrived if the status is 2xx.
    pub(crate) async fn post(
        &self,
        url: &str,
        secrets: &[Secret],
        message: &Message<'_>,
    ) -> Result<(), Failure> {
        let (url, host) = parse(url)?;
        let found = resolve(&url, &host).await?;
        self.check(&host, &found)?;
        let request = request(&url, secrets, message);
        let stream =
            connect(&found).await.map_err(|error| format!("cannot connect to {host}: {error}"))?;
        let head = match url.scheme() {
            "http" => exchange(stream, &request).await,
            _ => {
                let name = ServerName::try_from(host.clone()).map_err(|error| error.to_string())?;
                let tls = self.tls.get_or_try_init(|| system_tls(self.clock.clone())).await?;
                let stream = tls.connect(name, stream).await;
                exchange(
                    stream.map_err(|error| format!("TLS with {host} failed: {error}"))?,
                    &request,
                )
                .await
            }
        };
        let (status, retry_after) =
            head.map_err(|error| format!("the request to {host} failed: {error}"))?;
        let text = format!("{host} answered with status {status}");
        match status {
            200..300 => Ok(()),
            300..400 => {
                Err(format!("{text}; webhooks follow no redirects, so use the new URL").into())
            }
            410 => {
                Err(Failure { text: format!("{text}, which asks for no retry"), retry_after: None })
            }
            _ => {
                let pause = retry_after.and_then(|value| pause(&value, message.seconds));
                Err(Failure { text, retry_after: Some(pause.unwrap_or_default()) })
            }
        }
    }
}

/// Reads `Retry-After`: seconds, or a date (RFC 9110, 10.2.3).
fn pause(value: &str, now_seconds: u64) -> Option<Duration> {
    let until = || {
        let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(value).ok()?;
        u64::try_from(date.as_second()).ok()?.checked_sub(now_seconds)
    };
    let seconds = value.parse().ok().or_else(until)?;
    Some(Duration::from_secs(seconds).min(MAX_WEBHOOK_RETRY_AFTER))
}

/// Checks that headers can neither change the rest of a request nor forge its signature.
pub(crate) fn check_headers(target: &Target, headers: &[Header]) -> ApiResult<()> {
    const RESERVED_HEADERS: [&str; 8] = [
        "host",
        "user-agent",
        "connection",
        "transfer-encoding",
        "expect",
        "upgrade",
        "te",
        "trailer",
    ];
    if !headers.is_empty() && !matches!(target, Target::Webhook { .. }) {
        return Err(invalid("only a hook with a URL has headers"));
    }
    for Header { name, value } in headers {
        let name = name.to_ascii_lowercase();
        let value = value.expose();
        if name.is_empty()
            || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        {
            return Err(invalid(
                "invalid name of a header: use letters, digits and the characters - _",
            ));
        }
        if RESERVED_HEADERS.contains(&&*name)
            || name.starts_with("webhook-")
            || name.starts_with("content-")
        {
            return Err(invalid(format!("the node sets the header {name} itself; leave it out")));
        }
        if value.len() > MAX_WEBHOOK_HEADER_BYTES
            || !value.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        {
            return Err(invalid(format!(
                "invalid value of the header {name}: use at most {MAX_WEBHOOK_HEADER_BYTES} printable ASCII characters"
            )));
        }
    }
    Ok(())
}

async fn system_tls(clock: Arc<dyn TimeProvider>) -> Result<TlsConnector, String> {
    let found = net_task::spawn_blocking(rustls_native_certs::load_native_certs).await;
    tls(found.map_err(|error| error.to_string())?.certs, clock)
}

fn tls(
    trusted: Vec<CertificateDer<'static>>,
    clock: Arc<dyn TimeProvider>,
) -> Result<TlsConnector, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted);
    if roots.is_empty() {
        return Err(
            "the node has no root certificates; install ca-certificates, or set SSL_CERT_FILE"
                .into(),
        );
    }
    let builder =
        ClientConfig::builder_with_details(Arc::new(crypto::ring::default_provider()), clock);
    let builder =
        builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()).into())
}

async fn connect(found: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut last = io::Error::other("it has no address");
    for address in found.iter().take(MAX_WEBHOOK_ADDRESSES) {
        match tokio::time::timeout(CONNECT_TIME, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last = error,
            Err(timeout) => last = timeout.into(),
        }
    }
    Err(last)
}

/// The bytes of a request. A parsed URL has no spaces or line ends, headers are checked, and the id is escaped.
fn request(url: &Url, secrets: &[Secret], message: &Message<'_>) -> Vec<u8> {
    let header = |Header { name, value }: &Header| format!("{name}: {}\r\n", value.expose());
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: {host}\r\nuser-agent: aspen/{version}\r\n\
         content-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\
         {headers}webhook-id: {id}\r\nwebhook-timestamp: {seconds}\r\nwebhook-signature: {signature}\r\n\r\n",
        path = &url[Position::BeforePath..Position::AfterQuery],
        host = &url[Position::BeforeHost..Position::AfterPort],
        version = env!("CARGO_PKG_VERSION"),
        length = message.body.len(),
        id = message.id.escape_default(),
        seconds = message.seconds,
        headers = message.headers.iter().map(header).collect::<String>(),
        signature = Vec::from_iter(secrets.iter().map(|secret| secret.sign(message))).join(" "),
    );
    [head.as_bytes(), message.body].concat()
}

/// Sends a request, and returns the head of the response.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &[u8],
) -> io::Result<Head> {
    stream.write_all(request).await?;
    stream.flush().await?;
    let mut stream = stream.take(MAX_WEBHOOK_RESPONSE_BYTES as u64);
    let mut response = Vec::new();
    while stream.read_buf(&mut response).await? > 0 {
        if let Some(head) = head(&response)? {
            return Ok(head);
        }
    }
    Err(io::Error::other(match stream.limit() {
        0 => "the headers of the response are too long",
        _ => "the connection closed without a response",
    }))
}

/// The final head in the start of a response, once it is complete.
fn head(mut response: &[u8]) -> io::Result<Option<Head>> {
    loop {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS];
        let mut head = httparse::Response::new(&mut headers);
        match (head.parse(response), head.code) {
            (Ok(httparse::Status::Partial), _) => return Ok(None),
            (Ok(httparse::Status::Complete(end)), Some(100..200)) => response = &response[end..],
            (Ok(httparse::Status::Complete(_)), status) => {
                let header =
                    head.headers.iter().find(|of| of.name.eq_ignore_ascii_case("retry-after"));
                let retry_after =
                    header.map(|of| String::from_utf8_lossy(of.value).trim().to_owned());
                return Ok(status.map(|status| (status, retry_after)));
            }
            (Err(_), _) => return Err(io::Error::other("the response is not HTTP/1.1")),
        }
    }
}

#[cfg(test)]
mod tests;
