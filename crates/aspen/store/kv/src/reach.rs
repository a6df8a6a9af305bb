//! Whether a caller may touch the keys that live with a lease.
//!
//! Who ends, renews or lists a lease, or hangs a key on it, acts on all of its keys. Which these are
//! changes with every entry, so rights cannot be judged before the request is in the log: the entry
//! carries the keys over which its caller has the right, and applying it decides. The set is part of the
//! entry, since replicas of different versions may reserve different prefixes.
//!
//! A lease without keys is its owner's alone, and so is the right to hang keys on it. Otherwise others could
//! hang theirs on it, and its owner could not renew it any more. Owners are known by their rights and not by
//! their tokens, since tokens are replaced. Leases from before
//! [`Level::LEASE_OWNERS`](aspen_api::Level::LEASE_OWNERS) have no owner.
//!
//! Invariants: it judges the keys that the lease has when the entry is applied; judging costs at most one
//! lookup for each range of the set and two more, however many keys there are.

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
