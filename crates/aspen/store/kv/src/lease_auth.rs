//! Authorizes lease operations: checks that the caller has rights over all keys attached to a lease.
//!
//! Revoking, renewing or listing a lease, or attaching a key to it, affects all its keys. Any entry can change
//! these keys, so the check must run when the entry is applied. The entry therefore carries the caller's
//! *reach*: the set of keys that the caller may access. Replicas cannot compute that set, since their versions
//! may reserve different prefixes.
//!
//! Only its owner may use a lease without keys, or attach keys to a lease. Otherwise others could attach their
//! keys, and the owner could no longer renew it. Owners are identified by their rights, since tokens get
//! replaced. Leases from before [`Level::LEASE_OWNERS`](aspen_api::Level::LEASE_OWNERS) have no owner.
//!
//! Invariants:
//! - The check covers the keys that the lease has when the entry is applied.
//! - It costs at most one lookup for each range of the set, plus two, however many keys the lease has.

use std::collections::BTreeSet;

use aspen_api::codec::Wire;
use aspen_api::kv::{TransactionOperation, leases_of};
use aspen_api::{Action, ApiError, ErrorCode, KeySet, LeaseId, Prefix};
use bytes::Bytes;

use crate::applier::Applier;
use crate::layout::{lease_attachment, lease_key, split_be};
use crate::lifetime::load_lease;
use crate::limits::MAX_JUDGED_LEASES;
use crate::{Fault, ReadTables, Rows, StateError, TableId, WriteTables};

/// The error for a lease that has keys outside the caller's rights.
pub(crate) fn out_of_reach(action: Action) -> ApiError {
    let text = format!(
        "the lease has keys that the token does not allow this caller to {action}, or was granted with \
         another token; use a token that covers all of them, or a lease of your own"
    );
    ApiError::new(ErrorCode::Forbidden, text)
}

/// What a lease keeps of its owner, who has these rights.
pub(crate) fn owner(reach: Option<&KeySet>) -> Bytes {
    reach.map_or_else(|| KeySet::under([Prefix::ALL]).to_bytes(), Wire::to_bytes)
}

/// Whether a caller has at least the rights of a lease's owner.
fn owns<T: ReadTables>(tables: &T, id: LeaseId, reach: &KeySet) -> Result<bool, Fault<T>> {
    let Some(owner) = load_lease(tables, id)?.and_then(|lease| lease.owner) else {
        return Ok(true);
    };
    let owner = KeySet::from_bytes(owner).map_err(|_| StateError::Corrupt(TableId::Leases))?;
    Ok(reach.includes(&owner))
}

/// Whether all keys of a lease are in `reach`, or it has none and is the caller's. Without `reach`, any lease
/// is.
pub(crate) fn is_within<T: ReadTables>(
    tables: &T,
    id: LeaseId,
    reach: Option<&KeySet>,
) -> Result<bool, Fault<T>> {
    let Some(reach) = reach else { return Ok(true) };
    let end = lease_key(LeaseId(id.0.saturating_add(1)));
    let mut from = lease_key(id).to_vec();
    let mut has_keys = false;
    loop {
        let Some(row) = tables.rows(TableId::LeaseKeys, &from, Some(&end))?.next() else {
            return if has_keys { Ok(true) } else { owns(tables, id, reach) };
        };
        has_keys = true;
        let (row_key, _) = row?;
        let (_, key) = split_be(row_key.as_ref()).ok_or(StateError::Corrupt(TableId::LeaseKeys))?;
        match reach.around(key).map(|range| range.end()) {
            None => return Ok(false),
            Some(None) => return Ok(true),
            Some(Some(end)) => lease_attachment(id, end, &mut from),
        }
    }
}

impl<T: WriteTables> Applier<'_, T> {
    /// Why the caller may not hang keys on the leases that a branch names; `None` if it may.
    pub(crate) fn refuse_leases(
        &self,
        branch: &[TransactionOperation],
        reach: Option<&KeySet>,
    ) -> Result<Option<ApiError>, Fault<T>> {
        let Some(own) = reach else { return Ok(None) };
        let leases: BTreeSet<_> = leases_of(branch).collect();
        if leases.len() > MAX_JUDGED_LEASES {
            let text = format!(
                "with a token that does not cover everything, a transaction hangs keys on at most \
                 {MAX_JUDGED_LEASES} leases; use several transactions"
            );
            return Ok(Some(ApiError::new(ErrorCode::TooLarge, text)));
        }
        for id in leases {
            if !owns(&*self.tables, id, own)? || !is_within(&*self.tables, id, reach)? {
                return Ok(Some(out_of_reach(Action::Write)));
            }
        }
        Ok(None)
    }
}
