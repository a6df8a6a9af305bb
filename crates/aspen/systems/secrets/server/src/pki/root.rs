//! Creates and renews root authorities, and has what the certificates of all authorities share.

use rcgen::{CertificateParams, KeyIdMethod, KeyUsagePurpose, PublicKeyData};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde_json::json;

use super::authority::{AUTHORITIES, Authorities};
use super::certificate::{decode, fingerprint, new_serial, parse};
use super::constraints::add_constraints;
use super::format::Format;
use super::issuer::key_id_in;
use super::keys::{Key, read_signature_bits};
use super::names::of_authority;
use super::store::{self, Stored};
use super::validity::{Bounds, set_times};
use crate::failure::invalid;
use crate::{Call, Failure, Reply, Rows};

/// Seconds that a root certificate is valid unless the caller says otherwise: ten years.
const ROOT_SECONDS: u64 = 3_650 * 86_400;
/// The name of a root from `root/rotate`, which `root/replace` makes the default.
pub(super) const NEXT: &str = "next";

/// Turns names into the parameters of an authority's certificate, and returns its serial number. `path_length`
/// is that of the authority which signs it.
pub(super) fn make_authority(
    params: &mut CertificateParams,
    call: Call,
    end_s: u64,
    path_length: Option<u32>,
) -> Result<String, Failure> {
    let arguments = call.arguments;
    add_constraints(params, arguments, path_length)?;
    // The last value is Vault's default, with which an authority gets these two usages there too.
    let usages =
        ["CertSign,CRLSign", "CRLSign,CertSign", "DigitalSignature,KeyAgreement,KeyEncipherment"];
    arguments.only("key_usage", &usages)?;
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.use_authority_key_identifier_extension = true;
    let early = arguments.seconds("not_before_duration")?.unwrap_or_default();
    set_times(params, call.now_ms, early, end_s)?;
    Ok(params.serial_number.insert(new_serial()?).to_string())
}

/// The identifier of an authority's key. Issued certificates name it, so a renewal must keep it. Vault and
/// OpenSSL use the first method of RFC 5280, 4.2.1.2.
pub(super) fn key_identifier(authorities: &Authorities, key: &[u8]) -> KeyIdMethod {
    let public = fingerprint(key);
    let old = authorities.all.iter().find(|it| it.public == public);
    let old = old.and_then(|old| key_id_in(&parse(&decode(&old.certificate).ok()?).ok()?));
    KeyIdMethod::PreSpecified(
        old.unwrap_or_else(|| digest(&SHA1_FOR_LEGACY_USE_ONLY, key).as_ref().to_vec()),
    )
}

/// Creates a root authority. `source` says where its key comes from.
pub(super) async fn generate(rows: &Rows, source: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let arguments = call.arguments;
    let format = Format::read(arguments)?;
    let end_s = Bounds { default: ROOT_SECONDS, ..Bounds::default() }.end(call)?;
    let mut params = of_authority(arguments.text("common_name")?, arguments)?;
    let serial = &make_authority(&mut params, call, end_s, None)?;
    let key = &Key::for_authority(rows, source, arguments).await?;
    let pair = key.pair(read_signature_bits(arguments)?.unwrap_or_default())?;
    params.key_identifier_method =
        key_identifier(&super::authority::load(rows).await?, pair.der_bytes());
    let signed = &params.self_signed(&pair).map_err(|error| invalid(error.to_string()))?;
    let answer = rows.update(|txn| async move {
        let mut authorities = txn.get(&AUTHORITIES, &rows.mount).await?.unwrap_or_default();
        authorities.add_key(key)?;
        let is_next = call.path.starts_with("root/rotate/") && authorities.find(NEXT).is_err();
        let (id, _) = authorities.add(signed.der())?;
        if let Some(new) = authorities.all.last_mut().filter(|_| is_next) {
            NEXT.clone_into(&mut new.settings.issuer_name);
        }
        authorities.configure(&id, arguments)?;
        if let Some(warning) =
            authorities.update_default(std::slice::from_ref(&id), call.now_ms / 1_000)
        {
            arguments.warn(warning);
        }
        let root = authorities.find(&id)?;
        store::set(&txn, &rows.name(serial), &Stored::new(root.certificate.clone(), root, end_s))?;
        txn.set(&AUTHORITIES, &rows.mount, &authorities)?;
        Ok(json!({
            "certificate": root.certificate.trim_end(),
            "issuing_ca": root.certificate.trim_end(),
            "serial_number": serial,
            "expiration": end_s,
            "issuer_id": id,
            "issuer_name": root.settings.issuer_name,
            "key_id": key.id,
            "key_name": key.name,
        }))
    });
    format.answer(answer.await?, (source == "exported").then_some(key))
}

/// Deletes all authorities with their keys. The revocations stay, since an authority may be imported again.
pub(super) async fn delete(rows: &Rows) -> Result<Reply, Failure> {
    rows.delete(&AUTHORITIES, &rows.mount).await.map(|()| Reply::Done)
}
