//! Revoked certificates, and the list of them that programs read (RFC 5280, 5).

use std::ops::RangeInclusive;

use aspen_table::Hex;
use data_encoding::HEXLOWER;
use rcgen::{CertificateRevocationListParams, RevokedCertParams, SerialNumber};
use serde::{Deserialize, Serialize};
use serde_json::json;
use x509_parser::pem::Pem;

use super::authority::load as load_authority;
use super::certificate::moment_of;
use super::store::{CERTIFICATES, REVOKED, Revoked, revoked};
use crate::arguments::{Arguments, go_time, moment};
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::limits::{MAX_PEM_BYTES, MAX_REVOKED};
use crate::rows::{SealedTable, SealedTxn, sealed};
use crate::{Failure, Reply, Rows};

/// The list of each mount.
pub(super) const LISTS: SealedTable<String, List> = sealed("pki_lists", "__secrets:pki/crl/{}");
/// The settings of each list.
pub(super) const SETTINGS: SealedTable<String, Settings> =
    sealed("pki_list_settings", "__secrets:pki/crl-settings/{}");

/// The shortest and the longest time until programs need a new list, in seconds.
const EXPIRY_SECONDS: RangeInclusive<u64> = 60..=365 * 86_400;

/// Settings of the list.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    /// Seconds until programs need a new list. A reader creates one when half of them are over.
    expiry_s: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { expiry_s: 3 * 86_400 }
    }
}

/// The list as it was signed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct List {
    number: u64,
    renewal_s: u64,
    /// DER. It is no secret, but has the same encoding as one.
    bytes: KeyBytes,
}

/// Writes a serial number as its row does.
pub(super) fn serial_of(text: &str) -> String {
    text.trim().to_ascii_lowercase().replace('-', ":")
}

/// Revokes a certificate that is named by its serial number or given as PEM.
pub(super) async fn revoke(
    rows: &Rows,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let text = |name| arguments.text(name).map(|text| text.filter(|text| !text.is_empty()));
    let serial = match (text("serial_number")?, text("certificate")?) {
        (Some(serial), None) => serial_of(serial),
        (None, Some(certificate)) => serial_in(certificate)?,
        _ => return Err(invalid("must specify either serial_number or certificate to revoke")),
    };
    let name = &rows.name(&serial);
    let serial = &serial;
    let now_s = now_ms / 1_000;
    rows.update(|txn| async move {
        let unknown = || invalid(format!("certificate with serial {serial} not found."));
        let mut found = txn.get(&CERTIFICATES, name).await?.ok_or_else(unknown)?;
        let revoked_s = found.revoked_s.unwrap_or(now_s);
        if found.revoked_s.is_none() {
            found.revoked_s = Some(revoked_s);
            txn.set(&CERTIFICATES, name, &found)?;
            // No program accepts an expired one, listed or not.
            if found.not_after_s > now_s {
                let key =
                    (rows.mount.clone(), Hex(found.not_after_s), serial.clone(), Hex(revoked_s));
                txn.set(&REVOKED, &key, &())?;
                publish(rows, &txn, Some(key), now_s).await?;
            }
        }
        Ok(Reply::Data(json!({
            "revocation_time": revoked_s,
            "revocation_time_rfc3339": moment(revoked_s * 1_000),
            "state": "revoked",
        })))
    })
    .await
}

/// The serial number of a certificate in PEM.
fn serial_in(text: &str) -> Result<String, Failure> {
    let wrong = || invalid("certificate could not be parsed");
    if text.len() > MAX_PEM_BYTES {
        return Err(wrong());
    }
    let part = Pem::iter_from_buffer(text.as_bytes()).next().and_then(Result::ok);
    let part = part.ok_or_else(wrong)?;
    let certificate = part.parse_x509().map_err(|_| wrong())?;
    let serial = certificate.raw_serial().chunks(1).map(|byte| HEXLOWER.encode(byte));
    Ok(serial.collect::<Vec<_>>().join(":"))
}

/// Signs a new list. Two callers that revoke certificates at the same time both change the row of the list, so
/// that one of them has to retry.
async fn publish(
    rows: &Rows,
    txn: &SealedTxn,
    new: Option<Revoked>,
    now_s: u64,
) -> Result<Vec<u8>, Failure> {
    let issuer = load_authority(rows).await?.issuer()?;
    if new.as_ref().is_some_and(|(_, _, serial, _)| *serial == issuer.serial) {
        return Err(invalid("an authority cannot revoke its own certificate"));
    }
    // It is read before the revoked certificates: what is added later fails the commit.
    let number = txn.get(&LISTS, &rows.mount).await?.map_or(1, |old| old.number + 1);
    let mut all = revoked(rows, now_s, MAX_REVOKED).await?;
    if all.len() + usize::from(new.is_some()) > MAX_REVOKED {
        return Err(invalid(format!("{MAX_REVOKED} revoked certificates have not expired")));
    }
    all.extend(new);
    let settings = rows.get(&SETTINGS, &rows.mount).await?.unwrap_or_default();
    let revoked_certs = all.iter().map(entry).collect::<Result<_, _>>()?;
    let list = CertificateRevocationListParams {
        this_update: moment_of(now_s)?,
        next_update: moment_of(now_s + settings.expiry_s)?,
        crl_number: SerialNumber::from(number),
        issuing_distribution_point: None,
        revoked_certs,
        key_identifier_method: issuer.key_id(),
    };
    let bytes = issuer.list(&list)?;
    let renewal_s = now_s + settings.expiry_s / 2;
    let new = List { number, renewal_s, bytes: KeyBytes::new(bytes.clone()) };
    txn.set(&LISTS, &rows.mount, &new)?;
    Ok(bytes)
}

fn entry((_, _, serial, revoked_s): &Revoked) -> Result<RevokedCertParams, Failure> {
    let serial = HEXLOWER.decode(serial.replace(':', "").as_bytes());
    let serial = serial.map_err(|_| internal("a stored serial number is invalid"))?;
    Ok(RevokedCertParams {
        serial_number: SerialNumber::from(serial),
        revocation_time: moment_of(revoked_s.0)?,
        reason_code: None,
        invalidity_date: None,
    })
}

/// The newest list in DER.
pub(super) async fn current(rows: &Rows, now_ms: u64) -> Result<Vec<u8>, Failure> {
    let now_s = now_ms / 1_000;
    rows.update(|txn| async move {
        match txn.get(&LISTS, &rows.mount).await?.filter(|list| now_s < list.renewal_s) {
            Some(list) => Ok(list.bytes.expose().to_vec()),
            None => publish(rows, &txn, None, now_s).await,
        }
    })
    .await
}

/// Signs a new list now.
pub(super) async fn rotate(rows: &Rows, now_ms: u64) -> Result<Reply, Failure> {
    rows.update(|txn| async move { publish(rows, &txn, None, now_ms / 1_000).await }).await?;
    Ok(Reply::Data(json!({ "success": true })))
}

/// Shows the settings of the list.
pub(super) async fn settings(rows: &Rows) -> Result<Reply, Failure> {
    let settings = rows.get(&SETTINGS, &rows.mount).await?.unwrap_or_default();
    Ok(Reply::Data(json!({ "expiry": go_time(settings.expiry_s), "disable": false })))
}

/// Changes how long the next lists are valid.
pub(super) async fn configure(rows: &Rows, arguments: Arguments<'_>) -> Result<Reply, Failure> {
    arguments.reject("disable", "the list of revoked certificates cannot be disabled")?;
    // A list is always renewed before it expires, and there is no OCSP.
    arguments.accept(&["auto_rebuild", "ocsp_disable"]);
    arguments.only("auto_rebuild_grace_period", &["12h"])?;
    arguments.only("delta_rebuild_interval", &["15m"])?;
    arguments.only("ocsp_expiry", &["1h", "12h"])?;
    let expiry_s = arguments.seconds("expiry")?;
    if expiry_s.is_some_and(|expiry_s| !EXPIRY_SECONDS.contains(&expiry_s)) {
        return Err(invalid("expiry must be from one minute to a year"));
    }
    rows.edit(&SETTINGS, &rows.mount, |settings| {
        settings.expiry_s = expiry_s.unwrap_or(settings.expiry_s);
        Ok(Reply::Done)
    })
    .await
}
