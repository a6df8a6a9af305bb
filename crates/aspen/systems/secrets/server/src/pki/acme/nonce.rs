//! Nonces, which make each signed request work once (RFC 8555, 6.5).
//!
//! A nonce is its time, a random part and a MAC, so issuing it stores nothing. An account has 16 rows with the
//! newest nonces that it has used; the last digit chooses the row, so parallel requests rarely conflict. A full
//! row rejects all nonces before its oldest, and the client retries with a new nonce.

use std::collections::BTreeSet;

use super::Directory;
use super::response::Problem;
use crate::limits::{ACME_NONCE_SECONDS, MAX_ACME_NONCES};
use crate::random::{hash, hex_id, is_hash_of};
use crate::rows::{Name, SealedTable, SealedTxn, sealed};

/// Used nonces, by the id of the account and one digit.
pub(in crate::pki) const NONCES: SealedTable<Name, BTreeSet<String>> =
    sealed("pki_acme_nonces", "__secrets:pki/acme-nonce/{}/{}");

/// Hexadecimal digits of the time, and of the time with the random part.
const TIME_DIGITS: usize = 12;
const SIGNED_DIGITS: usize = 28;

fn bad_nonce() -> Problem {
    Problem::new(400, "badNonce", "the nonce is invalid, used or too old: retry with the new nonce")
}

impl Directory<'_> {
    pub(super) fn new_nonce(&self) -> String {
        let signed = &format!("{:0TIME_DIGITS$x}{}", self.call.now_ms, hex_id())[..SIGNED_DIGITS];
        format!("{signed}{}", self.derive("nonce", signed))
    }

    /// Checks that the mount has issued a nonce recently.
    pub(super) fn check_nonce(&self, nonce: &str) -> Result<(), Problem> {
        let (signed, mac) = nonce.split_at_checked(SIGNED_DIGITS).ok_or_else(bad_nonce)?;
        let issued_ms = signed.get(..TIME_DIGITS).and_then(|it| u64::from_str_radix(it, 16).ok());
        let is_recent =
            issued_ms.is_some_and(|it| self.now_s.abs_diff(it / 1_000) < ACME_NONCE_SECONDS);
        let is_own = is_hash_of(&hash(&self.derive("nonce", signed)), mac);
        if is_recent && is_own { Ok(()) } else { Err(bad_nonce()) }
    }

    /// Notes that an account has used a checked nonce. Fails the second time.
    pub(super) async fn use_nonce(&self, account: &str, nonce: &str) -> Result<(), Problem> {
        let digit = nonce.chars().next_back().ok_or_else(bad_nonce)?;
        let name = &self.rows.name(&format!("{account}{digit}"));
        let is_new = self.rows.update(|txn| async move {
            let mut used = txn.get(&NONCES, name).await?.unwrap_or_default();
            if !used.insert(nonce.to_owned())
                || (used.len() > MAX_ACME_NONCES && used.pop_first().as_deref() == Some(nonce))
            {
                return Ok(false);
            }
            txn.set_expiring(&NONCES, name, &used, 2 * ACME_NONCE_SECONDS).map(|()| true)
        });
        if is_new.await? { Ok(()) } else { Err(bad_nonce()) }
    }

    pub(super) fn delete_nonces(&self, txn: &SealedTxn, account: &str) {
        for digit in 0..16 {
            txn.delete(&NONCES, &self.rows.name(&format!("{account}{digit:x}")));
        }
    }
}
