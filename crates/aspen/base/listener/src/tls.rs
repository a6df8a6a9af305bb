//! TLS for listeners. Loads the certificate chain and private key from PEM files, and reloads them at run time.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aspen_api::service::Member;
use net_listener::{Encrypt, Encrypted, Handshake, Stream};
use thiserror::Error;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::time_provider::TimeProvider;
use tokio_rustls::rustls::{self, RootCertStore, ServerConfig};

/// The certificate of a listener, and how the listener speaks TLS 1.2 and 1.3.
#[derive(Clone)]
pub struct Tls(TlsAcceptor, Arc<Files>);

/// The files of a certificate, and the last pair of theirs that could be used.
#[derive(Debug)]
struct Files {
    certificate: PathBuf,
    key: PathBuf,
    pair: Mutex<Option<Arc<CertifiedKey>>>,
}

impl Files {
    fn pair(&self) -> Option<Arc<CertifiedKey>> {
        self.pair.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ResolvesServerCert for Files {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.pair()
    }
}

/// The certificate authorities whose clients a listener trusts.
#[derive(Clone, Debug)]
pub struct ClientAuthority {
    verifier: Arc<dyn ClientCertVerifier>,
    clock: Arc<dyn TimeProvider>,
}

/// The cluster's wall clock for the check of certificates, since the machine's own clock may be wrong.
pub fn certificate_clock(member: Arc<dyn Member>) -> Arc<dyn TimeProvider> {
    Arc::new(ClusterClock(member))
}

struct ClusterClock(Arc<dyn Member>);

impl core::fmt::Debug for ClusterClock {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("ClusterClock")
    }
}

impl TimeProvider for ClusterClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.latest_wall().0)))
    }
}

impl Encrypt for Tls {
    fn handshake(&self, stream: Box<dyn Stream>) -> Handshake {
        let handshake = self.0.accept(stream);
        Box::pin(async {
            let stream = handshake.await?;
            // The handshake fails if a client shows a certificate that is not valid.
            let is_certified = stream.get_ref().1.peer_certificates().is_some();
            Ok(Encrypted { stream: Box::new(stream), is_certified })
        })
    }
}

/// Why TLS cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The certificate file has no certificate in PEM.
    #[error("{path} holds no certificate in PEM")]
    NoCertificate {
        /// The file.
        path: PathBuf,
    },
    /// A file is not PEM, or the key file has no private key.
    #[error("{path}: {source}")]
    Pem {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: pem::Error,
    },
    /// A certificate cannot serve as an authority.
    #[error("{path} holds no usable certificate authority: {text}")]
    Authority {
        /// The file.
        path: PathBuf,
        /// The problem.
        text: String,
    },
    /// Certificate and key do not belong together, or their algorithm is not supported.
    #[error("{certificate} and {key} cannot be used together: {source}")]
    Pair {
        /// The file of the certificate.
        certificate: PathBuf,
        /// The file of the key.
        key: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    aspen_part::encryption::read(path)
        .map_err(|source| TlsError::Read { path: path.to_owned(), source })
}

fn invalid_pem(path: &Path) -> impl FnOnce(pem::Error) -> TlsError {
    let path = path.to_owned();
    move |source| TlsError::Pem { path, source }
}

/// The certificates of a PEM file: at least one.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all = CertificateDer::pem_slice_iter(&read(path)?).collect::<Result<Vec<_>, _>>();
    match all.map_err(invalid_pem(path))? {
        all if all.is_empty() => Err(TlsError::NoCertificate { path: path.to_owned() }),
        all => Ok(all),
    }
}

impl ClientAuthority {
    /// Reads the certificates of one or more authorities. The certificates of clients end by the clock of
    /// `member`'s cluster.
    pub fn load(path: &Path, member: Arc<dyn Member>) -> Result<Self, TlsError> {
        let unusable = |text| TlsError::Authority { path: path.to_owned(), text };
        let mut roots = RootCertStore::empty();
        for certificate in certificates(path)? {
            roots.add(certificate).map_err(|error| unusable(error.to_string()))?;
        }
        let provider = Arc::new(ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        // Clients without a certificate can show a token.
        let verifier = verifier.allow_unauthenticated().build();
        let verifier = verifier.map_err(|error| unusable(error.to_string()))?;
        Ok(Self { verifier, clock: certificate_clock(member) })
    }
}

impl Tls {
    /// Reads a certificate chain, the server's certificate first, and its private key.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let tls = Self::pending(certificate, key);
        tls.reload().map(|_| tls)
    }

    /// The same for files that need not exist yet. Handshakes fail until [`Tls::reload`] has read them.
    pub fn pending(certificate: &Path, key: &Path) -> Self {
        let certificate = certificate.to_owned();
        let key = key.to_owned();
        let files = Arc::new(Files { certificate, key, pair: Mutex::default() });
        Self(Self::acceptor(files.clone(), &[], None), files)
    }

    /// Reads the files again, and returns whether the certificates have changed. New connections of all
    /// listeners get them. After an error, the former certificates stay.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let Files { certificate, key, pair: current } = &*self.1;
        let chain = certificates(certificate)?;
        if self.1.pair().is_some_and(|known| known.cert == chain) {
            return Ok(false);
        }
        let private = PrivateKeyDer::from_pem_slice(&read(key)?).map_err(invalid_pem(key))?;
        let pair = CertifiedKey::from_der(chain, private, &ring::default_provider());
        let pair = pair.map_err(|source| TlsError::Pair {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            source,
        })?;
        *current.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(pair));
        Ok(true)
    }

    /// The certificates that it shows, in DER.
    pub fn chain(&self) -> Vec<Vec<u8>> {
        self.1.pair().iter().flat_map(|pair| &pair.cert).map(|der| der.to_vec()).collect()
    }

    /// The same certificate for a listener that speaks these protocols (ALPN), the preferred protocol first,
    /// and accepts the client certificates of an authority. Clients of gRPC insist on `h2`.
    #[must_use]
    pub fn with(&self, protocols: &[&str], clients: Option<&ClientAuthority>) -> Self {
        Self(Self::acceptor(self.1.clone(), protocols, clients), self.1.clone())
    }

    fn acceptor(
        certificate: Arc<dyn ResolvesServerCert>,
        protocols: &[&str],
        clients: Option<&ClientAuthority>,
    ) -> TlsAcceptor {
        let verifier =
            clients.map_or_else(WebPkiClientVerifier::no_client_auth, |ca| ca.verifier.clone());
        let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has cipher suites for TLS 1.2 and 1.3")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(certificate);
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        if let Some(clients) = clients {
            config.time_provider = clients.clock.clone();
            // A resumed session would skip the check whether the client's certificate has expired.
            config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        }
        TlsAcceptor::from(Arc::new(config))
    }
}
