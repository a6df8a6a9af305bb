//! The lists of revoked certificates that programs read (RFC 5280, 5). Each authority has one.
//!
//! Invariants: an entry stays until its certificate has expired, also if its authority is deleted. The number
//! of a new list is above the numbers of all earlier and all imported lists.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use data_encoding::HEXLOWER;
use rcgen::{CertificateRevocationListParams, RevokedCertParams, SerialNumber};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::authority::{self, Authority};
use super::certificate::moment_of;
use super::issuer::Issuer;
use super::keys::Key;
use super::store::KEPT_SECONDS;
use crate::arguments::{Arguments, parse_seconds};
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::rows::{Name, SealedTable, SealedTxn, sealed};
use crate::{Failure, Reply, Rows};

/// The revoked certificates, by the identity of their authority.
pub(super) const REVOCATIONS: SealedTable<Name, Revocations> =
    sealed("pki_revocations", "__secrets:pki/revocations/{}/{}");
/// The newest signed list, by the same identity.
pub(super) const LISTS: SealedTable<Name, List> = sealed("pki_lists", "__secrets:pki/crl/{}/{}");
/// The settings of each mount's lists.
pub(super) const SETTINGS: SealedTable<String, Settings> =
    sealed("pki_list_settings", "__secrets:pki/crl-settings/{}");

/// The shortest and the longest time until programs need a new list, in seconds.
const EXPIRY_SECONDS: RangeInclusive<u64> = 60..=3_653 * 86_400;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    /// The time until programs need a new list. A reader creates one when half of it is over.
    expiry: String,
    /// Vault's settings without effect here, which Terraform reads back. A list is always complete and renewed
    /// in time, and there is no OCSP.
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Default for Settings {
    fn default() -> Self {
        let others = [
            ("auto_rebuild", json!(true)),
            ("auto_rebuild_grace_period", json!("12h")),
            ("delta_rebuild_interval", json!("15m")),
            ("disable", json!(false)),
            ("enable_delta", json!(false)),
            ("max_crl_entries", json!(100_000)),
            ("ocsp_disable", json!(false)),
            ("ocsp_expiry", json!("12h")),
        ];
        let others = others.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Self { expiry: "72h".to_owned(), others }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Revocations {
    /// The highest number of a list.
    pub(super) number: u64,
    pub(super) has_import: bool,
    /// By serial number in hexadecimal digits.
    pub(super) entries: BTreeMap<String, Entry>,
}

/// When a certificate was revoked and when it expires, in Unix seconds. An imported list does not tell the end.
pub(super) type Entry = (u64, Option<u64>);

/// A list as it was signed.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct List {
    /// 0 for an imported list, which serves only until the key of its authority arrives.
    pub(super) renewal_s: u64,
    /// DER. It is no secret, but has the same encoding as one.
    pub(super) bytes: KeyBytes,
}

impl Revocations {
    /// Reads the revocations of an authority, without the certificates that expired days ago.
    pub(super) async fn load(txn: &SealedTxn, name: &Name, now_s: u64) -> Result<Self, Failure> {
        let mut all = txn.get(&REVOCATIONS, name).await?.unwrap_or_default();
        all.entries.retain(|_, (_, end_s)| end_s.is_none_or(|end_s| now_s < end_s + KEPT_SECONDS));
        Ok(all)
    }

    /// Stores the revocations with a new list of them, and returns the list in DER.
    pub(super) async fn publish(
        mut self,
        rows: &Rows,
        txn: &SealedTxn,
        (authority, key): (&Authority, &Key),
        now_s: u64,
    ) -> Result<Vec<u8>, Failure> {
        let settings = rows.get(&SETTINGS, &rows.mount).await?.unwrap_or_default();
        let expiry_s = parse_seconds(&settings.expiry).unwrap_or(*EXPIRY_SECONDS.start());
        let issuer = Issuer::new(&authority.certificate, key.pair(0)?)?;
        self.number = self.number.saturating_add(1);
        let bytes = issuer.list(&CertificateRevocationListParams {
            this_update: moment_of(now_s)?,
            next_update: moment_of(now_s + expiry_s)?,
            crl_number: SerialNumber::from(self.number),
            issuing_distribution_point: None,
            revoked_certs: self.entries.iter().map(entry).collect::<Result<_, _>>()?,
            key_identifier_method: issuer.key_id(),
        })?;
        let name = rows.name(&authority.identity);
        let list = List { renewal_s: now_s + expiry_s / 2, bytes: KeyBytes::new(bytes.clone()) };
        txn.set(&REVOCATIONS, &name, &self)?;
        txn.set(&LISTS, &name, &list).map(|()| bytes)
    }
}

fn entry((serial, (revoked_s, _)): (&String, &Entry)) -> Result<RevokedCertParams, Failure> {
    let serial = HEXLOWER.decode(serial.as_bytes());
    let serial = serial.map_err(|_| internal("a stored serial number is invalid"))?;
    Ok(RevokedCertParams {
        serial_number: SerialNumber::from(serial),
        revocation_time: moment_of(*revoked_s)?,
        reason_code: None,
        invalidity_date: None,
    })
}

/// Signs a new list now.
async fn renew(
    rows: &Rows,
    txn: SealedTxn,
    signer: (&Authority, &Key),
    now_s: u64,
) -> Result<Vec<u8>, Failure> {
    let revocations = Revocations::load(&txn, &rows.name(&signer.0.identity), now_s).await?;
    revocations.publish(rows, &txn, signer, now_s).await
}

/// The newest list of an authority in DER.
pub(super) async fn current(rows: &Rows, reference: &str, now_ms: u64) -> Result<Vec<u8>, Failure> {
    let now_s = now_ms / 1_000;
    let authorities = &authority::load(rows).await?;
    let authority = authorities.find(reference)?;
    rows.update(|txn| async move {
        let list = txn.get(&LISTS, &rows.name(&authority.identity)).await?;
        match (list, authorities.key_of(authority)) {
            (Some(list), key) if key.is_none() || now_s < list.renewal_s => {
                Ok(list.bytes.expose().to_vec())
            }
            (_, Some(key)) => renew(rows, txn, (authority, key), now_s).await,
            (_, None) => {
                Err(invalid("the issuer has no private key here: import its list with crl/import"))
            }
        }
    })
    .await
}

/// Has each authority with a key sign a new list.
pub(super) async fn rotate(rows: &Rows, now_ms: u64) -> Result<Reply, Failure> {
    let authorities = authority::load(rows).await?;
    for authority in &authorities.all {
        let Some(key) = authorities.key_of(authority) else { continue };
        rows.update(|txn| renew(rows, txn, (authority, key), now_ms / 1_000)).await?;
    }
    Ok(Reply::Data(json!({ "success": true })))
}

/// Changes how long the next lists are valid.
pub(super) async fn configure(rows: &Rows, arguments: Arguments<'_>) -> Result<Reply, Failure> {
    arguments.reject("disable", "the list of revoked certificates cannot be disabled")?;
    arguments.ignore(&["enable_delta"]);
    let expiry_s = arguments.seconds("expiry")?;
    if expiry_s.is_some_and(|expiry_s| !EXPIRY_SECONDS.contains(&expiry_s)) {
        return Err(invalid("expiry must be from one minute to ten years"));
    }
    rows.edit(&SETTINGS, &rows.mount, |settings| {
        if let Some(expiry) = arguments.value("expiry") {
            settings.expiry = expiry.as_str().map_or_else(|| format!("{expiry}s"), str::to_owned);
        }
        for (name, own) in &mut settings.others {
            let Some(given) = arguments.value(name) else { continue };
            *own = if own.is_boolean() { json!(arguments.flag(name)?) } else { given.clone() };
        }
        Ok(Reply::Done)
    })
    .await
}
