//! Issued certificates. A row leads to each by its serial number, and another by the time when it expires.

use std::future::ready;

use aspen_table::Hex;
use serde::{Deserialize, Serialize};

use crate::failure::invalid;
use crate::rows::{Name, SealedTable, SealedTxn, sealed};
use crate::{Arguments, Failure, Reply, Rows};

/// Certificates by their serial numbers.
pub(super) const CERTIFICATES: SealedTable<Name, Stored> =
    sealed("pki_certificates", "__secrets:pki/cert/{}/{}");
/// The mount, the end and the serial number of each certificate.
pub(super) const EXPIRIES: SealedTable<(String, Hex, String), ()> =
    sealed("pki_expiries", "__secrets:pki/expiry/{}/{}/{}");
/// Revoked certificates. The key has all that a list needs, so that one scan of keys finds all.
pub(super) const REVOKED: SealedTable<Revoked, ()> =
    sealed("pki_revocations", "__secrets:pki/revoked/{}/{}/{}/{}");

/// The mount, the end and the serial number of a certificate, and when it was revoked. Times are in seconds.
pub(super) type Revoked = (String, Hex, String, Hex);

/// Seconds after which an expired certificate is removed.
const KEPT_SECONDS: u64 = 3 * 86_400;
/// Expired certificates that go whenever a new one comes. More than one, so that they get fewer.
const REMOVED_WITH_NEW: usize = 2;
/// Expired certificates that go in one step when a caller asks for it.
const REMOVED_ON_DEMAND: usize = 200;

/// An issued certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    /// PEM.
    pub(super) certificate: String,
    pub(super) not_after_s: u64,
    pub(super) revoked_s: Option<u64>,
}

/// At most `limit` revoked certificates that have not expired.
pub(super) async fn revoked(
    rows: &Rows,
    now_s: u64,
    limit: usize,
) -> Result<Vec<Revoked>, Failure> {
    let first = (rows.mount.clone(), Hex(now_s), String::new(), Hex(0));
    rows.keys(REVOKED.scan().under(&rows.mount).from(&first), limit).await
}

/// Stores a new certificate, and removes some that expired.
pub(super) async fn add(
    rows: &Rows,
    serial: &str,
    certificate: &str,
    not_after_s: u64,
    now_s: u64,
) -> Result<(), Failure> {
    rows.update(|txn| ready(set(&txn, &rows.name(serial), certificate, not_after_s))).await?;
    // Another member may remove the same ones, and the next certificate removes what is left.
    let tidy =
        Tidy { before_s: now_s.saturating_sub(KEPT_SECONDS), certificates: true, revoked: true };
    let _ = tidy.remove(rows, REMOVED_WITH_NEW).await;
    Ok(())
}

/// Adds the rows of a new certificate to a transaction.
pub(super) fn set(
    txn: &SealedTxn,
    name: &Name,
    certificate: &str,
    not_after_s: u64,
) -> Result<(), Failure> {
    let certificate = certificate.to_owned();
    txn.expect_absent(&CERTIFICATES, name);
    txn.set(&CERTIFICATES, name, &Stored { certificate, not_after_s, revoked_s: None })?;
    txn.set(&EXPIRIES, &(name.0.clone(), Hex(not_after_s), name.1.clone()), &())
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
    let tidy = Tidy {
        before_s: (now_ms / 1_000).saturating_sub(kept),
        certificates: certificates.unwrap_or(revoked.is_none()),
        revoked: revoked.unwrap_or(certificates.is_none()),
    };
    while tidy.remove(rows, REMOVED_ON_DEMAND).await? {}
    Ok(Reply::Done)
}

/// Which rows are removed.
struct Tidy {
    /// The rows of certificates that expired before this time.
    before_s: u64,
    certificates: bool,
    revoked: bool,
}

impl Tidy {
    /// Removes at most so many rows of each kind, and says whether there were any.
    async fn remove(&self, rows: &Rows, most: usize) -> Result<bool, Failure> {
        let mount = &rows.mount;
        let end = Hex(self.before_s);
        let expired = EXPIRIES.scan().under(mount).before(&(mount.clone(), end, String::new()));
        let expired = rows.keys(expired, if self.certificates { most } else { 0 }).await?;
        let revoked =
            REVOKED.scan().under(mount).before(&(mount.clone(), end, String::new(), Hex(0)));
        let revoked = rows.keys(revoked, if self.revoked { most } else { 0 }).await?;
        rows.update(|txn| {
            for key @ (_, _, serial) in &expired {
                txn.delete(&EXPIRIES, key);
                txn.delete(&CERTIFICATES, &rows.name(serial));
            }
            revoked.iter().for_each(|key| txn.delete(&REVOKED, key));
            ready(Ok(txn.has_writes()))
        })
        .await
    }
}
