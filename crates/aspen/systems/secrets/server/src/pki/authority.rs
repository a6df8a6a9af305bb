//! The authorities of a mount, which Vault calls issuers, and their keys. One row has all of them.
//!
//! An authority is one certificate. It may lack its key, as the root above an intermediate authority does. A
//! renewal is a further authority with the same name and key. Both have the same `identity`, and so one list of
//! revoked certificates.

use serde::{Deserialize, Serialize};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::x509::{SubjectPublicKeyInfo, X509Name};

use super::certificate::{decode, fingerprint, parse, seconds_of};
use super::issuer::Issuer;
use super::issuers::Settings;
use super::keys::Key;
use crate::failure::invalid;
use crate::key_bytes::pem;
use crate::limits::MAX_ISSUERS;
use crate::random::uuid;
use crate::rows::{SealedTable, sealed};
use crate::{Failure, Rows};

/// The authorities of each mount.
pub(super) const AUTHORITIES: SealedTable<String, Authorities> =
    sealed("pki_authorities", "__secrets:pki/authority/{}");

/// The reference to the default authority, or to its key.
pub(super) const DEFAULT: &str = "default";

/// The authorities and the keys of a mount. `Debug` shows no secrets.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Authorities {
    pub(super) all: Vec<Authority>,
    pub(super) keys: Vec<Key>,
    /// The id of the default authority, or empty.
    pub(super) default: String,
    pub(super) default_follows_latest: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Authority {
    pub(super) id: String,
    /// PEM.
    pub(super) certificate: String,
    /// The fingerprint of its public key.
    pub(super) public: String,
    /// The fingerprint of its subject and its public key.
    pub(super) identity: String,
    /// The identity that has signed it, if the mount has that authority.
    signer: Option<String>,
    not_before_s: u64,
    pub(super) not_after_s: u64,
    pub(super) settings: Settings,
}

pub(super) async fn load(rows: &Rows) -> Result<Authorities, Failure> {
    Ok(rows.get(&AUTHORITIES, &rows.mount).await?.unwrap_or_default())
}

impl Authority {
    /// Its name, or else its id.
    pub(super) fn label(&self) -> &str {
        if self.settings.issuer_name.is_empty() { &self.id } else { &self.settings.issuer_name }
    }

    /// Orders certificates so that the valid certificate which ends last is the greatest.
    fn rank(&self, now_s: u64) -> (bool, u64) {
        ((self.not_before_s..self.not_after_s).contains(&now_s), self.not_after_s)
    }
}

impl Authorities {
    /// Finds an authority by its id, its name or [`DEFAULT`].
    pub(super) fn find(&self, reference: &str) -> Result<&Authority, Failure> {
        let is_default = reference.is_empty() || reference == DEFAULT;
        let wanted = if is_default { &self.default } else { reference };
        match self.all.iter().find(|it| it.id == wanted || it.label() == wanted) {
            Some(authority) => Ok(authority),
            None if is_default => Err(invalid(
                "no default issuer currently configured: create one with root/generate/internal, or choose one \
                 with config/issuers",
            )),
            // Terraform's provider looks for these words.
            None => Err(invalid(format!("unable to find PKI issuer for reference: {reference}"))),
        }
    }

    pub(super) fn key_of(&self, authority: &Authority) -> Option<&Key> {
        self.keys.iter().find(|key| key.public == authority.public)
    }

    /// The default authority, if it has its key.
    pub(super) fn signing_default(&self) -> Option<&Authority> {
        self.find(DEFAULT).ok().filter(|it| self.key_of(it).is_some())
    }

    /// Prepares an authority to sign certificates.
    pub(super) fn issuer(
        &self,
        authority: &Authority,
        signature_bits: u64,
    ) -> Result<Issuer, Failure> {
        let label = authority.label();
        if !authority.settings.may_issue() {
            return Err(invalid(format!(
                "the issuer {label} lacks the usage issuing-certificates"
            )));
        }
        let key = self.key_of(authority).ok_or_else(|| {
            invalid(format!(
                "the issuer {label} has no private key here. Import the key with keys/import, or create an \
                 intermediate authority with intermediate/generate/internal and intermediate/set-signed"
            ))
        })?;
        Issuer::new(&authority.certificate, key.pair(signature_bits)?)
    }

    /// The authority with a name whose key `verifies` a signature.
    pub(super) fn signer(
        &self,
        name: &X509Name,
        verifies: impl Fn(&SubjectPublicKeyInfo) -> bool,
    ) -> Option<&Authority> {
        let name = name.to_string();
        let has_signed = |above: X509Certificate| {
            above.subject().to_string().eq_ignore_ascii_case(&name) && verifies(above.public_key())
        };
        let signers = self.all.iter().filter(|it| {
            decode(&it.certificate).is_ok_and(|bytes| parse(&bytes).is_ok_and(has_signed))
        });
        signers.max_by_key(|it| it.not_after_s)
    }

    /// The authority that has signed a certificate.
    pub(super) fn signer_of(&self, certificate: &X509Certificate) -> Result<&Authority, Failure> {
        let name = certificate.issuer();
        self.signer(name, |key| certificate.verify_signature(Some(key)).is_ok()).ok_or_else(|| {
            invalid("no issuer of this mount has signed the certificate: import its issuer first")
        })
    }

    /// The certificate of an authority and the certificates above it, the nearest first.
    pub(super) fn chain<'a>(&'a self, authority: &'a Authority) -> Vec<&'a str> {
        let mut chain = vec![authority];
        loop {
            // Of several certificates from one signer, the latest is enough. A cross-signed one adds a path.
            let above = self.all.iter().filter(|above| {
                chain.iter().any(|below| below.signer.as_ref() == Some(&above.identity))
                    && !chain
                        .iter()
                        .any(|it| it.identity == above.identity && it.signer == above.signer)
            });
            let Some(next) = above.max_by_key(|it| it.not_after_s) else { break };
            chain.push(next);
        }
        chain.into_iter().map(|it| it.certificate.trim_end()).collect()
    }

    /// Whether a certificate of a chain has signed itself.
    pub(super) fn is_root(&self, certificate: &str) -> bool {
        let mut roots = self.all.iter().filter(|it| it.signer.as_ref() == Some(&it.identity));
        roots.any(|it| it.certificate.trim_end() == certificate)
    }

    /// Adds a certificate in DER. Returns its id, and whether it is new.
    pub(super) fn add(&mut self, bytes: &[u8]) -> Result<(String, bool), Failure> {
        let parsed = parse(bytes)?;
        if !parsed.is_ca() {
            return Err(invalid("a certificate is not one of a certificate authority"));
        }
        let certificate = pem("CERTIFICATE", bytes);
        if let Some(old) = self.all.iter().find(|it| it.certificate == certificate) {
            return Ok((old.id.clone(), false));
        }
        if self.all.len() >= MAX_ISSUERS {
            return Err(invalid(format!("a mount has at most {MAX_ISSUERS} issuers: delete one")));
        }
        let id = uuid();
        let public = fingerprint(&parsed.public_key().subject_public_key.data);
        let identity = format!("{public}{}", parsed.subject()).to_ascii_lowercase();
        self.all.push(Authority {
            id: id.clone(),
            certificate,
            public,
            identity: fingerprint(identity.as_bytes()),
            signer: None,
            not_before_s: seconds_of(parsed.validity().not_before),
            not_after_s: seconds_of(parsed.validity().not_after),
            settings: Settings::default(),
        });
        self.find_signers().map(|()| (id, true))
    }

    /// Clients trust what a chain has, so a name alone decides only if the algorithm is unknown.
    fn find_signers(&mut self) -> Result<(), Failure> {
        let open: Vec<_> =
            (0..self.all.len()).filter(|at| self.all[*at].signer.is_none()).collect();
        for at in open {
            let bytes = decode(&self.all[at].certificate)?;
            let below = parse(&bytes)?;
            let signer = self.signer(below.issuer(), |key| {
                below.verify_signature(Some(key)) != Err(X509Error::SignatureVerificationError)
            });
            self.all[at].signer = signer.map(|it| it.identity.clone());
        }
        Ok(())
    }

    /// Chooses the default after the authorities `ids` have become able to sign. A default that can sign stays,
    /// unless one of them renews it. Returns a warning if it stays.
    pub(super) fn update_default(&mut self, ids: &[String], now_s: u64) -> Option<String> {
        let new =
            self.all.iter().filter(|it| ids.contains(&it.id)).max_by_key(|it| it.rank(now_s))?;
        let is_renewed =
            |old: &Authority| old.identity == new.identity && old.rank(now_s) <= new.rank(now_s);
        let was_able = |old: &&Authority| !ids.contains(&old.id);
        if self.default_follows_latest
            || self.signing_default().filter(was_able).is_none_or(is_renewed)
        {
            self.default = new.id.clone();
            return None;
        }
        Some(format!(
            "the default issuer stays as it is. To use the new issuer, write default={} to config/issuers",
            new.label()
        ))
    }
}

/// Says that the default authority ends within 30 days, or within a third of a shorter life.
pub(super) async fn warning(rows: &Rows, now_s: u64) -> Result<Option<String>, Failure> {
    let authorities = load(rows).await?;
    let Ok(authority) = authorities.find(DEFAULT) else { return Ok(None) };
    let life = authority.not_after_s.saturating_sub(authority.not_before_s);
    let state = match authority.not_after_s.checked_sub(now_s) {
        None => "has expired".to_owned(),
        Some(left) if left >= (life / 3).min(30 * 86_400) => return Ok(None),
        Some(..=86_400) => "expires within a day".to_owned(),
        Some(left) => format!("expires within {} days", left.div_ceil(86_400)),
    };
    Ok(Some(format!(
        "has a certificate authority that {state}. Renew it, or choose another default issuer"
    )))
}
