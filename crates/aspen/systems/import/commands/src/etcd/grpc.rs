//! A gRPC connection to one member of etcd.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_command::{Exit, Failure};
use bytes::{Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request, Uri};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use super::EtcdOptions;
use super::limits::{MAX_MESSAGE_BYTES, PAGE_BYTES};

/// The code of the failure for a message above [`MAX_MESSAGE_BYTES`].
pub(super) const TOO_LARGE: &str = "TOO_LARGE";
const DEFAULT_PORT: u16 = 2_379;
/// A flag and a length precede each message.
const PREFIX_BYTES: usize = 5;

pub(super) struct Connection {
    requests: SendRequest<Bytes>,
    origin: String,
    /// The result of a login.
    pub(super) token: Option<String>,
}

/// A call in progress.
pub(super) struct Call {
    requests: SendStream<Bytes>,
    answers: RecvStream,
    buffer: BytesMut,
}

/// A failure after which a new connection may work.
pub(super) fn broken(why: impl Display) -> Failure {
    Failure::not_connected(format!("cannot read etcd: {why}"))
}

pub(super) async fn within<T>(
    time: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(time, work).await.map_err(|_| broken(format!("no answer in {time:?}")))?
}

fn pem<T: PemObject>(path: &Path) -> Result<Vec<T>, Failure> {
    let all = T::pem_file_iter(path).and_then(Iterator::collect);
    all.map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))
}

fn tls(options: &EtcdOptions) -> Result<TlsConnector, Failure> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &options.cacert {
        Some(path) => pem::<CertificateDer<'static>>(path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .map_err(broken)?
        .with_root_certificates(roots);
    let mut config = match (&options.cert, &options.key) {
        (None, None) => builder.with_no_client_auth(),
        (Some(cert), Some(key)) => {
            let key = pem::<PrivateKeyDer<'static>>(key)?.pop();
            let key = key.ok_or_else(|| {
                Failure::usage("the file of --key has no private key in PEM format")
            })?;
            let config = builder.with_client_auth_cert(pem(cert)?, key);
            config.map_err(|error| Failure::usage(format!("invalid --cert or --key: {error}")))?
        }
        _ => return Err(Failure::usage("a client certificate needs both --cert and --key")),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Bytes>, Failure> {
    let window = PAGE_BYTES as u32;
    let mut builder = h2::client::Builder::new();
    // A watch with unread events must leave a part of the window to other calls.
    builder.initial_window_size(window).initial_connection_window_size(2 * window);
    let (requests, connection) = builder.handshake(stream).await.map_err(broken)?;
    // It ends with its last call. Calls report its errors.
    net_task::spawn(async move { drop(connection.await) });
    Ok(requests)
}

fn check_status(headers: &HeaderMap) -> Result<(), Failure> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let message = text("grpc-message").unwrap_or_default();
    match text("grpc-status") {
        None | Some("0") => Ok(()),
        // etcd reports a missing user and a wrong password as invalid arguments.
        Some("3" | "7") if !message.contains("revision of auth store") => Err(Failure::new(
            Exit::Denied,
            format!(
                "cannot read etcd: {message}. Pass --user NAME:PASSWORD of a user who may read all keys, or those of --prefix"
            ),
        )),
        Some(_) => Err(broken(message)),
    }
}

fn frame(message: &impl Message) -> Bytes {
    let body = message.encode_to_vec();
    [&[0][..], &(body.len() as u32).to_be_bytes(), &body].concat().into()
}

impl Connection {
    pub(super) async fn open(endpoint: &str, options: &EtcdOptions) -> Result<Self, Failure> {
        let invalid = || {
            Failure::usage(format!(
                "{endpoint} is neither a file nor a URL such as https://old:2379"
            ))
        };
        let uri: Uri = endpoint.parse().map_err(|_| invalid())?;
        let scheme = match uri.scheme_str() {
            Some(scheme @ ("http" | "https")) => scheme,
            None if options.cacert.is_some() || options.cert.is_some() => "https",
            None => "http",
            Some(_) => return Err(invalid()),
        };
        let host = uri.host().ok_or_else(invalid)?;
        let address = format!("{host}:{}", uri.port_u16().unwrap_or(DEFAULT_PORT));
        let stream = TcpStream::connect(&address).await.map_err(broken)?;
        stream.set_nodelay(true).map_err(broken)?;
        let requests = if scheme == "https" {
            let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
                .map_err(|_| invalid())?;
            handshake(tls(options)?.connect(name, stream).await.map_err(broken)?).await?
        } else {
            handshake(stream).await?
        };
        Ok(Self { requests, origin: format!("{scheme}://{address}"), token: None })
    }

    /// Begins a call of a method such as `KV/Range`.
    pub(super) async fn begin(
        &self,
        method: &str,
        first: &impl Message,
        is_last: bool,
    ) -> Result<Call, Failure> {
        let mut request = Request::post(format!("{}/etcdserverpb.{method}", self.origin))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            // A member that is cut off would otherwise keep a silent watch open.
            .header("hasleader", "true");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let mut sender = self.requests.clone().ready().await.map_err(broken)?;
        let (response, mut requests) =
            sender.send_request(request.body(()).map_err(broken)?, false).map_err(broken)?;
        requests.send_data(frame(first), is_last).map_err(broken)?;
        let response = response.await.map_err(broken)?;
        if !response.status().is_success() {
            return Err(broken(response.status()));
        }
        check_status(response.headers())?;
        Ok(Call { requests, answers: response.into_body(), buffer: BytesMut::new() })
    }

    /// A call with one request and one answer.
    pub(super) async fn unary<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
        time: Duration,
    ) -> Result<A, Failure> {
        let work = async {
            let mut call = self.begin(method, request, true).await?;
            let answer = call.next().await?;
            // A call that is dropped early resets its stream, and servers take many resets for an attack.
            call.receive().await?;
            Ok(answer)
        };
        within(time, work).await
    }
}

impl Call {
    pub(super) fn send(&mut self, message: &impl Message) -> Result<(), Failure> {
        self.requests.send_data(frame(message), false).map_err(broken)
    }

    /// Reads more bytes. Returns false at the end of the call.
    async fn receive(&mut self) -> Result<bool, Failure> {
        let Some(bytes) = self.answers.data().await.transpose().map_err(broken)? else {
            check_status(&self.answers.trailers().await.map_err(broken)?.unwrap_or_default())?;
            return Ok(false);
        };
        self.buffer.extend_from_slice(&bytes);
        self.answers.flow_control().release_capacity(bytes.len()).map_err(broken)?;
        Ok(true)
    }

    /// The next answer. Cancelling it loses nothing.
    pub(super) async fn next<A: Message + Default>(&mut self) -> Result<A, Failure> {
        loop {
            if let Some([_, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() {
                let length = u32::from_be_bytes(*length) as usize;
                if length > MAX_MESSAGE_BYTES {
                    return Err(Failure { code: TOO_LARGE, ..broken("an answer is too large") });
                }
                if self.buffer.len() >= PREFIX_BYTES + length {
                    let message = self.buffer.split_to(PREFIX_BYTES + length).freeze();
                    return A::decode(message.slice(PREFIX_BYTES..)).map_err(broken);
                }
            }
            if !self.receive().await? {
                return Err(broken("it has ended the call"));
            }
        }
    }
}
