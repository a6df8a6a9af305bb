//! Revokes certificates: one at a time, or all in the list that an authority has signed elsewhere.
//!
//! Invariant: the signature decides to which authority a certificate or a list belongs. So a certificate need
//! not have been issued or stored here.

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use rcgen::SerialNumber;
use serde_json::json;
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;

use super::authority;
use super::certificate::{decode, fingerprint, parse, seconds_of, serial_in, serial_of};
use super::crl::{LISTS, List, REVOCATIONS, Revocations};
use super::store::{self, CERTIFICATES, Stored};
use crate::arguments::moment;
use crate::failure::{invalid, missing};
use crate::key_bytes::{KeyBytes, pem};
use crate::limits::{MAX_LISTED, MAX_PEM_BYTES, MAX_REVOKED};
use crate::{Arguments, Call, Failure, Reply, Rows};

/// Revokes a certificate that is named by its serial number or given as PEM.
pub(super) async fn revoke(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let text = |name| call.arguments.text(name).map(|text| text.filter(|text| !text.is_empty()));
    let bytes = match (text("serial_number")?.map(serial_of), text("certificate")?) {
        (Some(serial), None) => {
            let stored = rows.get(&CERTIFICATES, &rows.name(&serial)).await?.ok_or_else(|| {
                invalid(format!(
                    "certificate with serial {serial} not found. Pass it as certificate=@FILE"
                ))
            })?;
            decode(&stored.certificate)?
        }
        (None, Some(certificate)) if certificate.len() <= MAX_PEM_BYTES => decode(certificate)?,
        _ => return Err(invalid("must specify either serial_number or certificate to revoke")),
    };
    let revoked_s = certificate(rows, &bytes, MAX_REVOKED, call).await?;
    Ok(Reply::Data(json!({
        "revocation_time": revoked_s,
        "revocation_time_rfc3339": moment(revoked_s * 1_000),
        "state": "revoked",
    })))
}

fn full(most: usize) -> Failure {
    invalid(format!("the issuer would have more than {most} revoked certificates: replace it"))
}

/// Revokes a certificate in DER, unless its authority has `most` revocations. Returns when it was revoked.
pub(super) async fn certificate(
    rows: &Rows,
    bytes: &[u8],
    most: usize,
    call: Call<'_>,
) -> Result<u64, Failure> {
    let now_s = call.now_ms / 1_000;
    let parsed = parse(bytes)?;
    let authorities = &authority::load(rows).await?;
    let row = &rows.name(&serial_in(&parsed));
    let text = pem("CERTIFICATE", bytes);
    // A stored certificate knows its authority, also after Terraform has deleted that authority first.
    let given = &match rows.get(&CERTIFICATES, row).await?.filter(|it| it.certificate == text) {
        Some(stored) => stored,
        None => Stored::new(
            text,
            authorities.signer_of(&parsed)?,
            seconds_of(parsed.validity().not_after),
        ),
    };
    let authority = authorities.all.iter().find(|it| it.identity == given.signer);
    let public = fingerprint(&parsed.public_key().subject_public_key.data);
    if authority.is_some_and(|it| it.public == public) {
        return Err(invalid("an authority cannot revoke its own certificate"));
    }
    let list = &rows.name(&given.signer);
    rows.update(|txn| async move {
        let mut revocations = Revocations::load(&txn, list, now_s).await?;
        let before = revocations.entries.len();
        let entry = revocations.entries.entry(row.1.replace(':', ""));
        let (revoked_s, _) = *entry.or_insert((now_s, Some(given.not_after_s)));
        let stored = txn.get(&CERTIFICATES, row).await?.unwrap_or_else(|| given.clone());
        // Two imported authorities may have used the same serial number.
        if stored.certificate == given.certificate && stored.revoked_s.is_none() {
            store::set(&txn, row, &Stored { revoked_s: Some(revoked_s), ..stored })?;
        }
        match authority.and_then(|it| Some((it, authorities.key_of(it)?))) {
            _ if revocations.entries.len() == before => {}
            _ if before >= most => return Err(full(most)),
            Some(signer) => drop(revocations.publish(rows, &txn, signer, now_s).await?),
            None => {
                call.arguments.warn(
                    "the revocation list lacks this certificate, since its issuer has no private key here. \
                     Import the key, or revoke the certificate where the key is and repeat crl/import"
                        .to_owned(),
                );
                if let Some(old) = txn.get(&LISTS, list).await? {
                    txn.set(&LISTS, list, &List { renewal_s: 0, ..old })?;
                }
                txn.set(&REVOCATIONS, list, &revocations)?;
            }
        }
        Ok(revoked_s)
    })
    .await
}

/// Adds the entries of a list. An authority without its key serves the newest such list as it is.
pub(super) async fn import(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let now_s = call.now_ms / 1_000;
    let bytes = &decode(call.arguments.text("crl")?.ok_or_else(|| invalid("crl is missing"))?)?;
    let Ok(([], list)) = &x509_parser::parse_x509_crl(bytes) else {
        return Err(invalid("crl is no revocation list: pass the text of MOUNT/crl/pem"));
    };
    if list.extensions().iter().any(|it| it.oid == OID_X509_EXT_DELTA_CRL_INDICATOR) {
        return Err(invalid("crl is a delta list: pass the complete list"));
    }
    let number = list.crl_number().map_or(Ok(0), u64::try_from);
    let number = number.map_err(|_| invalid("the number of the list has more than 64 bits"))?;
    let authorities = &authority::load(rows).await?;
    let authority = authorities.signer(list.issuer(), |key| list.verify_signature(key).is_ok()).ok_or_else(|| {
        invalid("no issuer of this mount has signed the list: add its issuer with issuers/import/cert")
    })?;
    let name = &rows.name(&authority.identity);
    rows.update(|txn| async move {
        let mut revocations = Revocations::load(&txn, name, now_s).await?;
        let before = revocations.entries.len();
        for entry in list.iter_revoked_certificates() {
            let serial = HEXLOWER.encode(&entry.serial().to_bytes_be());
            revocations.entries.entry(serial).or_insert((seconds_of(entry.revocation_date), None));
        }
        if revocations.entries.len() > MAX_REVOKED {
            return Err(full(MAX_REVOKED));
        }
        let imported = revocations.entries.len() - before;
        revocations.has_import = true;
        revocations.number = revocations.number.max(number);
        if let Some(key) = authorities.key_of(authority) {
            revocations.publish(rows, &txn, (authority, key), now_s).await?;
        } else {
            let is_newer = |own: &List| {
                x509_parser::parse_x509_crl(own.bytes.expose()).is_ok_and(|(_, own)| {
                    (own.last_update(), own.crl_number()) > (list.last_update(), list.crl_number())
                })
            };
            let newer = txn.get(&LISTS, name).await?.filter(is_newer);
            let bytes = newer.map_or_else(|| KeyBytes::new(bytes.clone()), |newer| newer.bytes);
            txn.set(&LISTS, name, &List { renewal_s: 0, bytes })?;
            txn.set(&REVOCATIONS, name, &revocations)?;
        }
        let revoked = list.iter_revoked_certificates().count();
        Ok(Reply::Data(json!({ "imported": imported, "revoked": revoked })))
    })
    .await
}

/// Lists the revoked serial numbers of all authorities. `after` and `limit` ask for a part of them.
pub(super) async fn list(rows: &Rows, arguments: Arguments<'_>) -> Result<Reply, Failure> {
    let after = serial_of(arguments.text("after")?.unwrap_or_default());
    let limit = arguments.number("limit")?.filter(|limit| *limit > 0);
    let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let mut serials = BTreeSet::new();
    for authority in authority::load(rows).await?.all {
        let revocations =
            rows.get(&REVOCATIONS, &rows.name(&authority.identity)).await?.unwrap_or_default();
        let all = revocations.entries.keys().filter_map(|it| HEXLOWER.decode(it.as_bytes()).ok());
        serials.extend(all.map(|it| SerialNumber::from(it).to_string()).filter(|it| *it > after));
        serials = serials.into_iter().take(limit.min(MAX_LISTED + 1)).collect();
    }
    match serials.len() {
        0 => Err(missing()),
        1..=MAX_LISTED => Ok(Reply::Data(json!({ "keys": serials }))),
        _ => Err(invalid("the list is too long: pass after and limit")),
    }
}
