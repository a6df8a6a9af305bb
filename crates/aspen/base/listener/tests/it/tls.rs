//! Listeners that speak TLS, and files that cannot be used for it.

use std::path::PathBuf;
use std::sync::Arc;

use aspen_listener::{Tls, TlsError};
use net_listener::ListenerLimits;
use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::echo::{is_echoed, is_ended, open};

const LIMITS: ListenerLimits = ListenerLimits { connections: 3, idle: None };

/// A certificate for localhost and the files of it and its key.
struct Files {
    folder: TempDir,
    certificate: PathBuf,
    key: PathBuf,
    trusted: CertificateDer<'static>,
}

impl Files {
    fn new() -> Self {
        let names = vec!["localhost".to_owned()];
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(names).unwrap();
        let folder = TempDir::new().unwrap();
        let certificate = folder.path().join("cert.pem");
        let key = folder.path().join("key.pem");
        std::fs::write(&certificate, cert.pem()).unwrap();
        std::fs::write(&key, signing_key.serialize_pem()).unwrap();
        Self { folder, certificate, key, trusted: cert.der().clone() }
    }

    fn load(&self) -> Arc<Tls> {
        Arc::new(Tls::load(&self.certificate, &self.key).unwrap())
    }

    /// A client that trusts the certificate.
    fn client(&self) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        roots.add(self.trusted.clone()).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        TlsConnector::from(Arc::new(config))
    }
}

#[tokio::test]
async fn a_listener_with_tls_serves_its_clients_and_counts_plain_ones() {
    let files = Files::new();
    let server = open(LIMITS, Some(files.load())).await;
    let mut plain = TcpStream::connect(server.addr).await.unwrap();
    assert!(!is_echoed(&mut plain).await);
    server.reaches("tls_failures_total", 1).await;
    let tcp = TcpStream::connect(server.addr).await.unwrap();
    let mut client = files.client().connect("localhost".try_into().unwrap(), tcp).await.unwrap();
    assert!(is_echoed(&mut client).await);
    drop((client, plain));
    server.reaches("connections", 0).await;
}

#[tokio::test]
async fn an_open_listener_gets_a_new_certificate_once_its_key_is_there_too() {
    let old = Files::new();
    let new = Files::new();
    let tls = old.load();
    let server = open(LIMITS, Some(Arc::new(tls.with(&[], None)))).await;
    let trusts = async |files: &Files| {
        let tcp = TcpStream::connect(server.addr).await.unwrap();
        files.client().connect("localhost".try_into().unwrap(), tcp).await.is_ok()
    };
    assert!(!tls.reload().unwrap());
    std::fs::copy(&new.certificate, &old.certificate).unwrap();
    assert!(matches!(tls.reload(), Err(TlsError::Pair { .. })));
    assert!(trusts(&old).await);
    std::fs::copy(&new.key, &old.key).unwrap();
    assert!(tls.reload().unwrap());
    assert!(trusts(&new).await && !trusts(&old).await);
}

#[tokio::test]
async fn handshakes_that_stand_still_hold_up_no_other_client() {
    let files = Files::new();
    let server = open(LIMITS, Some(files.load())).await;
    let mut stalled = Vec::new();
    for first_bytes in [&b""[..], &[0x16]].repeat(100) {
        let mut tcp = TcpStream::connect(server.addr).await.unwrap();
        tcp.write_all(first_bytes).await.unwrap();
        stalled.push(tcp);
    }
    let tcp = TcpStream::connect(server.addr).await.unwrap();
    let mut client = files.client().connect("localhost".try_into().unwrap(), tcp).await.unwrap();
    assert!(is_echoed(&mut client).await);
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_is_not_finished_in_time_is_ended() {
    let files = Files::new();
    let server = open(LIMITS, Some(files.load())).await;
    let mut stalled = TcpStream::connect(server.addr).await.unwrap();
    stalled.write_all(&[0x16]).await.unwrap();
    assert!(is_ended(&mut stalled).await);
    server.reaches("connections", 0).await;
}

#[test]
fn files_that_cannot_be_used_are_named_with_the_reason() {
    let files = Files::new();
    let absent = files.folder.path().join("absent.pem");
    let error = |certificate: &PathBuf, key: &PathBuf| Tls::load(certificate, key).err().unwrap();
    let unread = error(&absent, &files.key);
    assert!(matches!(unread, TlsError::Read { .. }), "{unread}");
    assert!(unread.to_string().contains("absent.pem: No such file"), "{unread}");
    let swapped = error(&files.key, &files.certificate);
    assert!(matches!(swapped, TlsError::NoCertificate { .. }), "{swapped}");
    let no_key = error(&files.certificate, &files.certificate);
    assert!(no_key.to_string().contains("cert.pem: "), "{no_key}");
    let other = files.folder.path().join("other.pem");
    std::fs::write(&other, KeyPair::generate().unwrap().serialize_pem()).unwrap();
    let foreign = error(&files.certificate, &other);
    assert!(matches!(foreign, TlsError::Pair { .. }), "{foreign}");
    assert!(foreign.to_string().contains("other.pem"), "{foreign}");
}
