//! TLS for requests to outside servers.

use std::sync::Arc;

use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// Trusts these authorities, in DER. With `None`, it reads the authorities of the machine, which blocks.
pub fn client_tls(authorities: Option<Vec<Vec<u8>>>) -> TlsConfig {
    let own =
        || rustls_native_certs::load_native_certs().certs.iter().map(|it| it.to_vec()).collect();
    let roots = authorities.unwrap_or_else(own);
    let roots: Vec<_> = roots.iter().map(|root| Certificate::from_der(root).to_owned()).collect();
    let ciphers = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(ciphers);
    tls.root_certs(RootCerts::new_with_certs(&roots)).build()
}
