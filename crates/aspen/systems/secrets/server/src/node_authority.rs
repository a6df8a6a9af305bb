//! The authority that signs the TLS certificates of the nodes' ports.
//!
//! Its key is a sealed row outside of all mounts, so no token and no policy reaches it. The first node that
//! needs a certificate creates it.

use aspen_api::SecretText;
use aspen_table::Only;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde::{Deserialize, Serialize};

use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::limits::{NODE_AUTHORITY_LIFE, NODE_CERTIFICATE_LIFE};
use crate::pki::set_times;
use crate::rows::{SealedTable, SealedTxn, sealed};
use crate::{Failure, Rows};

/// Seconds by which a certificate begins before now, for clients whose clocks are behind.
const EARLY_SECONDS: u64 = 86_400;

pub(crate) const NODE_AUTHORITY: SealedTable<Only, NodeAuthority> =
    sealed("node_authority", "__secrets:node-authority");

#[derive(Serialize, Deserialize)]
pub(crate) struct NodeAuthority {
    /// In PEM.
    pub(crate) certificate: String,
    /// PKCS #8.
    key: KeyBytes,
}

fn failed(error: rcgen::Error) -> Failure {
    internal(format!("cannot sign a certificate: {error}"))
}

impl NodeAuthority {
    fn new(now_ms: u64) -> Result<Self, Failure> {
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = CertificateParams::default();
        // Clients that trust several clusters find an authority by its name.
        let name = format!("Aspen cluster {:.8}", crate::random::uuid());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        // It begins in 1970, so a wrong clock at its creation does no harm.
        set_times(&mut params, 0, 1, now_ms / 1_000 + NODE_AUTHORITY_LIFE.as_secs())?;
        let certificate = params.self_signed(&key).map_err(failed)?.pem();
        Ok(Self { certificate, key: KeyBytes::new(key.serialize_der()) })
    }

    /// The cluster's authority, which is created if there is none.
    pub(crate) async fn of(rows: &Rows, now_ms: u64) -> Result<Self, Failure> {
        let find = |txn: SealedTxn| async move {
            if let Some(known) = txn.get(&NODE_AUTHORITY, &Only).await? {
                return Ok(known);
            }
            let new = Self::new(now_ms)?;
            txn.set(&NODE_AUTHORITY, &Only, &new).map(|()| new)
        };
        rows.update(find).await
    }

    /// A certificate for DNS names and IP addresses, followed by its private key, in PEM.
    pub(crate) fn sign(&self, names: Vec<String>, now_ms: u64) -> Result<SecretText, Failure> {
        let own = KeyPair::try_from(self.key.expose()).map_err(failed)?;
        let issuer = Issuer::from_ca_cert_pem(&self.certificate, own).map_err(failed)?;
        let first = names.first().cloned().ok_or_else(|| invalid("a certificate needs a name"))?;
        let mut params = CertificateParams::new(names).map_err(failed)?;
        params.distinguished_name.push(DnType::CommonName, first);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let end_s = now_ms / 1_000 + NODE_CERTIFICATE_LIFE.as_secs();
        set_times(&mut params, now_ms, EARLY_SECONDS, end_s)?;
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &issuer).map_err(failed)?;
        Ok(SecretText::new(certificate.pem() + &key.serialize_pem()))
    }
}
