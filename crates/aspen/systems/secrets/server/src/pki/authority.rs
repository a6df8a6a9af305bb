//! The authority itself: its key and its certificate.

use std::future::ready;

use rcgen::{CertificateParams, KeyPair, KeyUsagePurpose, PublicKeyData};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::bundle::Bundle;
use super::certificate::{KeyKind, new_serial, with_key};
use super::constraints::add_constraints;
use super::format::Format;
use super::issuer::Issuer;
use super::store;
use super::subject::Subject;
use super::validity::{Bounds, set_times};
use crate::arguments::Arguments;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::limits::MAX_PEM_BYTES;
use crate::rows::{SealedTable, sealed};
use crate::{Call, Failure, Reply, Rows};

/// The authority of each mount.
pub(super) const AUTHORITIES: SealedTable<String, Authority> =
    sealed("pki_authorities", "__secrets:pki/authority/{}");

/// Seconds that a root certificate is valid unless the caller says otherwise: ten years.
const ROOT_SECONDS: u64 = 3_650 * 86_400;

/// The authority. `Debug` shows no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Authority {
    /// PKCS #8.
    pub(super) key: KeyBytes,
    /// Its certificate and those above it, in PEM. Empty while an intermediate authority waits for its own.
    pub(super) chain: Vec<String>,
    /// Unix time in seconds at which its certificate ends.
    pub(super) not_after_s: u64,
}

impl Authority {
    /// The authority's certificate in PEM.
    pub(super) fn certificate(&self) -> Result<&str, Failure> {
        self.chain.first().map(String::as_str).ok_or_else(no_authority)
    }

    pub(super) fn key_pair(&self) -> Result<KeyPair, Failure> {
        KeyPair::try_from(self.key.expose()).map_err(|_| internal("the authority's key is invalid"))
    }

    pub(super) fn issuer(&self) -> Result<Issuer, Failure> {
        Issuer::new(self.certificate()?, self.key_pair()?)
    }
}

fn no_authority() -> Failure {
    invalid("no default issuer currently configured: create one with root/generate/internal")
}

/// Reads an authority that can issue certificates.
pub(super) async fn load(rows: &Rows) -> Result<Authority, Failure> {
    let authority = rows.get(&AUTHORITIES, &rows.mount).await?;
    authority.filter(|authority| !authority.chain.is_empty()).ok_or_else(no_authority)
}

/// Says that the authority's certificate ends within 30 days, or within a third of a shorter life.
pub(super) async fn warning(rows: &Rows, now_s: u64) -> Result<Option<String>, Failure> {
    let Some(authority) = rows.get(&AUTHORITIES, &rows.mount).await? else { return Ok(None) };
    let Some(text) = authority.chain.first() else { return Ok(None) };
    let pem = x509_parser::pem::parse_x509_pem(text.as_bytes()).ok().map(|(_, pem)| pem);
    let begins = pem.and_then(|pem| Some(pem.parse_x509().ok()?.validity().not_before.timestamp()));
    let life = authority.not_after_s.saturating_sub(begins.unwrap_or(0).unsigned_abs());
    let state = match authority.not_after_s.checked_sub(now_s) {
        None => "has expired".to_owned(),
        Some(left) if left >= (life / 3).min(30 * 86_400) => return Ok(None),
        Some(..=86_400) => "expires within a day".to_owned(),
        Some(left) => format!("expires within {} days", left.div_ceil(86_400)),
    };
    Ok(Some(format!(
        "has a certificate authority that {state}. Move to a new authority, and disable this mount"
    )))
}

/// Whether a caller wants the private key too. The path says it.
pub(super) fn is_exported(word: &str) -> Result<bool, Failure> {
    match word {
        "internal" => Ok(false),
        "exported" => Ok(true),
        _ => Err(invalid("the path must end with internal or exported")),
    }
}

/// The parameters of an authority's certificate, and its serial number. `above` is the authority that signs it.
pub(super) fn authority_params(
    name: Option<&str>,
    call: Call,
    end_s: u64,
    above: Option<&Issuer>,
) -> Result<(CertificateParams, String), Failure> {
    let arguments = call.arguments;
    let mut params = CertificateParams::default();
    params.distinguished_name = Subject::of_authority(name, arguments)?;
    add_constraints(&mut params, arguments, above.and_then(|above| above.path_length))?;
    // The last value is Vault's default, with which an authority gets these two usages there too.
    let usages =
        ["CertSign,CRLSign", "CRLSign,CertSign", "DigitalSignature,KeyAgreement,KeyEncipherment"];
    arguments.only("key_usage", &usages)?;
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.use_authority_key_identifier_extension = true;
    let early = arguments.seconds("not_before_duration")?.unwrap_or_default();
    set_times(&mut params, call.now_ms, early, end_s)?;
    let serial = params.serial_number.insert(new_serial()?).to_string();
    Ok((params, serial))
}

/// Creates a root authority.
pub(super) async fn generate(rows: &Rows, word: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let is_exported = is_exported(word)?;
    let arguments = call.arguments;
    let format = Format::read(arguments)?;
    arguments.only("key_ref", &["default"])?;
    let key = KeyKind::named(arguments)?.generate()?;
    let not_after_s = Bounds { default: ROOT_SECONDS, ..Bounds::default() }.end(call)?;
    let (params, serial) =
        authority_params(arguments.text("common_name")?, call, not_after_s, None)?;
    let certificate = params.self_signed(&key);
    let certificate = certificate.map_err(|error| invalid(error.to_string()))?.pem();
    let chain = vec![certificate.clone()];
    let authority = Authority { key: KeyBytes::new(key.serialize_der()), chain, not_after_s };
    set_new(rows, &authority, Some(&serial)).await?;
    let answer = json!({
        "certificate": certificate.trim_end(),
        "issuing_ca": certificate.trim_end(),
        "serial_number": serial,
        "expiration": not_after_s,
        "issuer_id": "default",
    });
    Ok(format.answer(answer_with(answer, &key, is_exported)))
}

/// Stores an authority, unless the mount has an authority that can issue certificates. A root that was created
/// here has a `serial`, and is listed among the issued certificates.
pub(super) async fn set_new(
    rows: &Rows,
    authority: &Authority,
    serial: Option<&str>,
) -> Result<(), Failure> {
    rows.update(|txn| async move {
        let old = txn.get(&AUTHORITIES, &rows.mount).await?;
        if old.is_some_and(|old| !old.chain.is_empty()) {
            let text = "there is a certificate authority already: use another mount, or delete it first \
                        with DELETE root";
            return Err(invalid(text));
        }
        if let Some(serial) = serial {
            store::set(&txn, &rows.name(serial), authority.certificate()?, authority.not_after_s)?;
        }
        txn.set(&AUTHORITIES, &rows.mount, authority)
    })
    .await
}

/// Takes over an authority that exists: its key and its chain in one text.
pub(super) async fn import(
    rows: &Rows,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let text = arguments.text("pem_bundle")?.filter(|text| text.len() <= MAX_PEM_BYTES);
    let text = text.ok_or_else(|| invalid("pem_bundle is missing or too long"))?;
    let bundle = Bundle::parse(text)?;
    let wrong = || {
        invalid(
            "pem_bundle has no private key that can be read: convert it with \"openssl pkcs8 -topk8 -nocrypt\"",
        )
    };
    let key = bundle.key()?.ok_or_else(wrong)?;
    let pair = KeyPair::try_from(key.expose()).map_err(|_| wrong())?;
    let (chain, not_after_s) = bundle.chain(pair.der_bytes(), now_ms)?;
    let authority = Authority { key, chain, not_after_s };
    authority.issuer()?;
    set_new(rows, &authority, None).await?;
    Ok(Reply::Done)
}

/// Adds the private key to an answer if the caller wants it.
pub(super) fn answer_with(answer: Value, key: &KeyPair, is_exported: bool) -> Value {
    if is_exported { with_key(answer, key) } else { answer }
}

/// Deletes the authority with its key. Its certificates stay valid until they expire.
pub(super) async fn delete(rows: &Rows) -> Result<Reply, Failure> {
    rows.update(|txn| {
        txn.delete(&AUTHORITIES, &rows.mount);
        txn.delete(&super::crl::LISTS, &rows.mount);
        ready(Ok(Reply::Done))
    })
    .await
}
