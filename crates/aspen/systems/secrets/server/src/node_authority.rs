//! The authority that signs the TLS certificates of the nodes' ports.
//!
//! Its key is a sealed row outside of all mounts, so no token and no policy reaches it. The first node that
//! needs a certificate creates it. A replaced authority cross-signs its successor (RFC 4210, section 4.4), so
//! that clients have time to get the new certificate.

use aspen_api::SecretText;
use aspen_table::Only;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde::{Deserialize, Serialize};

use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::limits::{
    NODE_AUTHORITY_LIFE, NODE_AUTHORITY_OVERLAP, NODE_AUTHORITY_ROLLOUT, NODE_CERTIFICATE_LIFE,
};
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
    /// There is at most one: `GnuTLS`, and so git on Debian, rejects a chain with two.
    overlap: Option<Box<Overlap>>,
}

/// A replaced authority that vouches for the present one.
#[derive(Serialize, Deserialize)]
struct Overlap {
    old: NodeAuthority,
    /// In PEM.
    cross_certificate: String,
    /// When the present authority was created, Unix seconds.
    since_s: u64,
}

fn failed(error: rcgen::Error) -> Failure {
    internal(format!("cannot sign a certificate: {error}"))
}

impl NodeAuthority {
    fn new(now_ms: u64, old: Option<Self>) -> Result<Self, Failure> {
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = CertificateParams::default();
        // Clients that trust several clusters find an authority by its name.
        let name = format!("Aspen cluster {:.8}", crate::random::uuid());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        // It begins in 1970, so a wrong clock at its creation does no harm.
        set_times(&mut params, 0, 1, now_ms / 1_000 + NODE_AUTHORITY_LIFE.as_secs())?;
        let certificate = params.self_signed(&key).map_err(failed)?.pem();
        let mut overlap = None;
        if let Some(old) = old {
            let since_s = now_ms / 1_000;
            set_times(&mut params, 0, 1, since_s + NODE_AUTHORITY_OVERLAP.as_secs())?;
            params.use_authority_key_identifier_extension = true;
            let cross_certificate = params.signed_by(&key, &old.issuer()?).map_err(failed)?.pem();
            overlap = Some(Box::new(Overlap { old, cross_certificate, since_s }));
        }
        Ok(Self { certificate, key: KeyBytes::new(key.serialize_der()), overlap })
    }

    /// A new authority, which most clients accept for a time, also if a replacement is repeated.
    pub(crate) fn successor(mut self, now_ms: u64) -> Result<Self, Failure> {
        let overlap = self.overlap.take();
        let recent =
            overlap.filter(|it| now_ms / 1_000 < it.since_s + NODE_AUTHORITY_ROLLOUT.as_secs());
        Self::new(now_ms, Some(recent.map_or(self, |it| it.old)))
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, Failure> {
        let own = KeyPair::try_from(self.key.expose()).map_err(failed)?;
        Issuer::from_ca_cert_pem(&self.certificate, own).map_err(failed)
    }

    /// The cluster's authority, which is created if there is none.
    pub(crate) async fn of(rows: &Rows, now_ms: u64) -> Result<Self, Failure> {
        let find = |txn: SealedTxn| async move {
            if let Some(known) = txn.get(&NODE_AUTHORITY, &Only).await? {
                return Ok(known);
            }
            let new = Self::new(now_ms, None)?;
            txn.set(&NODE_AUTHORITY, &Only, &new).map(|()| new)
        };
        rows.update(find).await
    }

    /// A certificate for DNS names and IP addresses, followed by its chain and its private key, in PEM.
    pub(crate) fn sign(&self, names: Vec<String>, now_ms: u64) -> Result<SecretText, Failure> {
        let issuer = self.issuer()?;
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
        // Some clients reject a chain with an expired certificate, even if they do not need it.
        let last_s =
            |it: &Overlap| it.since_s + NODE_AUTHORITY_OVERLAP.as_secs() - 2 * EARLY_SECONDS;
        let overlap = self.overlap.as_deref().filter(|it| now_ms / 1_000 < last_s(it));
        let chain = overlap.map_or("", |it| &it.cross_certificate);
        Ok(SecretText::new(certificate.pem() + chain + &key.serialize_pem()))
    }
}
