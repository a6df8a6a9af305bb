//! Issued certificates. A row leads to each by its serial number, and another by the time when it expires.

use std::future::ready;

use aspen_table::Hex;
use serde::{Deserialize, Serialize};

use super::authority::Authority;
use crate::failure::invalid;
use crate::rows::{Name, SealedTable, SealedTxn, sealed};
use crate::{Arguments, Failure, Reply, Rows};

/// Certificates by their serial numbers.
pub(super) const CERTIFICATES: SealedTable<Name, Stored> =
    sealed("pki_certificates", "__secrets:pki/cert/{}/{}");
/// The mount, the end and the serial number of each certificate.
pub(super) const EXPIRIES: SealedTable<(String, Hex, String), ()> =
    sealed("pki_expiries", "__secrets:pki/expiry/{}/{}/{}");

/// Seconds after which an expired certificate is removed.
pub(super) const KEPT_SECONDS: u64 = 3 * 86_400;
/// Expired certificates that go whenever a new one comes. More than one, so that they get fewer.
const REMOVED_WITH_NEW: usize = 2;
/// Expired certificates that go in one step when a caller asks for it.
const REMOVED_ON_DEMAND: usize = 200;

/// An issued certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    /// PEM.
    pub(super) certificate: String,
    /// The identity of the authority that has signed it.
    pub(super) signer: String,
    pub(super) not_after_s: u64,
    pub(super) revoked_s: Option<u64>,
    /// The ACME account that has ordered it.
    pub(super) account: Option<String>,
}

impl Stored {
    pub(super) fn new(certificate: String, signer: &Authority, not_after_s: u64) -> Self {
        Self {
            certificate,
            signer: signer.identity.clone(),
            not_after_s,
            revoked_s: None,
            account: None,
        }
    }
}

/// Stores a new certificate, and removes some that expired.
pub(super) async fn add(
    rows: &Rows,
    serial: &str,
    stored: &Stored,
    now_s: u64,
) -> Result<(), Failure> {
    rows.update(|txn| ready(set(&txn, &rows.name(serial), stored))).await?;
    remove_some(rows, now_s).await;
    Ok(())
}

/// Removes a few expired certificates. Call it after each new certificate.
pub(super) async fn remove_some(rows: &Rows, now_s: u64) {
    // Another member may remove the same ones, and the next certificate removes what is left.
    let _ = remove(rows, now_s.saturating_sub(KEPT_SECONDS), REMOVED_WITH_NEW).await;
}

/// Adds the rows of a certificate to a transaction.
pub(super) fn set(txn: &SealedTxn, name: &Name, stored: &Stored) -> Result<(), Failure> {
    txn.set(&CERTIFICATES, name, stored)?;
    txn.set(&EXPIRIES, &(name.0.clone(), Hex(stored.not_after_s), name.1.clone()), &())
}

/// Removes expired certificates now. Each new certificate removes some too, so that this is hardly needed.
pub(super) async fn tidy(
    rows: &Rows,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    // The defaults of what a mount does not have, or does not need.
    arguments.only("acme_account_safety_buffer", &["2592000", "720h"])?;
    arguments.only("issuer_safety_buffer", &["31536000", "8760h"])?;
    arguments.only("page_size", &["1000"])?;
    let certificates = arguments.flag("tidy_cert_store")?;
    let revoked =
        arguments.flag(arguments.either("tidy_revoked_certs", "tidy_revocation_list")?)?;
    let kept = arguments.seconds("safety_buffer")?.unwrap_or(KEPT_SECONDS);
    if kept == 0 {
        return Err(invalid("safety_buffer must be greater than zero"));
    }
    let before_s = (now_ms / 1_000).saturating_sub(kept);
    // Each new list drops its expired entries, and ACME's rows expire by themselves.
    arguments.accept(&["tidy_acme"]);
    if certificates.unwrap_or(revoked.is_none()) {
        while remove(rows, before_s, REMOVED_ON_DEMAND).await? {}
    }
    Ok(Reply::Done)
}

/// Removes at most so many certificates that expired before a time, and says whether there were any.
async fn remove(rows: &Rows, before_s: u64, most: usize) -> Result<bool, Failure> {
    let end = (rows.mount.clone(), Hex(before_s), String::new());
    let expired = rows.keys(EXPIRIES.scan().under(&rows.mount).before(&end), most).await?;
    rows.update(|txn| {
        for key @ (_, _, serial) in &expired {
            txn.delete(&EXPIRIES, key);
            txn.delete(&CERTIFICATES, &rows.name(serial));
        }
        ready(Ok(txn.has_writes()))
    })
    .await
}
