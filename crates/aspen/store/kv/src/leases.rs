//! Applies the lease commands: grant, revoke and keepalive.
//!
//! Invariants: a lease has one deadline row until it is removed; all keys of a lease end at the same revision.

use aspen_api::codec::Wire;
use aspen_api::lease::{LeaseGrantResult, LeaseRevokeResult};
use aspen_api::limits::MAX_TIME_TO_LIVE;
use aspen_api::{Action, ErrorCode, KeySet, LeaseId, Level};
use bytes::Bytes;

use crate::applier::{Applier, no_lease, refused};
use crate::layout::{Lease, expiry_lease, lease_key};
use crate::lease_auth::{is_within, out_of_reach, owner};
use crate::lifetime::load_lease;
use crate::limits::MAX_LEASES;
use crate::quotas::Usage;
use crate::{Fault, Renewal, Reply, Rows, TableId, WriteTables};

impl<T: WriteTables> Applier<'_, T> {
    pub(crate) fn grant_lease(
        &mut self,
        wanted: Option<LeaseId>,
        ttl_seconds: u64,
        reach: Option<&KeySet>,
    ) -> Result<Reply, Fault<T>> {
        if !(1..=MAX_TIME_TO_LIVE.as_secs()).contains(&ttl_seconds) {
            let message = "a lease lives from 1 second to ten years";
            return Ok(refused(ErrorCode::InvalidRequest, message));
        }
        let lease_id = match wanted {
            None | Some(LeaseId(0)) => self.free_lease_id()?,
            Some(id) if id.is_valid() => id,
            Some(_) => {
                let message = "a lease id is at most 9223372036854775807";
                return Ok(refused(ErrorCode::InvalidRequest, message));
            }
        };
        if load_lease(self.tables, lease_id)?.is_some() {
            return Ok(refused(ErrorCode::Conflict, "the lease id is in use"));
        }
        if self.header.lease_count >= MAX_LEASES {
            return Ok(refused(ErrorCode::TooLarge, "there are too many leases"));
        }
        let deadline_ms = self.header.log_time_ms.saturating_add(ttl_seconds * 1_000);
        let key_count = 0;
        let ended = None;
        let drained = Bytes::new();
        let owner = (self.header.level >= Level::LEASE_OWNERS).then(|| owner(reach));
        let team = self.ledger.payer.map(|payer| payer.0);
        let lease = Lease { ttl_seconds, deadline_ms, key_count, ended, drained, owner, team };
        self.charge(self.ledger.payer, Usage::of_lease(&lease))?;
        self.put_lease(lease_id, &lease)?;
        self.queue_lease(lease_id, deadline_ms)?;
        self.header.lease_count += 1;
        let result = LeaseGrantResult { lease_id, ttl_seconds };
        Ok(Reply::LeaseGrant { result })
    }

    /// The id that this entry generates, or the next id that no client chose.
    fn free_lease_id(&self) -> Result<LeaseId, Fault<T>> {
        let mut revision = self.revision;
        loop {
            let id = LeaseId::generated(revision);
            if load_lease(self.tables, id)?.is_none() {
                return Ok(id);
            }
            revision.0 = revision.0.wrapping_add(1);
        }
    }

    /// Ends the lease at this revision. Its keys are gone for readers at once; their rows are
    /// removed as the budgets of this and later entries allow.
    pub(crate) fn revoke_lease(
        &mut self,
        id: LeaseId,
        reach: Option<&KeySet>,
        budget: &mut usize,
    ) -> Result<Reply, Fault<T>> {
        let Some(mut lease) = self.living_lease(id)? else {
            return Ok(Reply::Refused { error: no_lease() });
        };
        if !is_within(&*self.tables, id, reach)? {
            return Ok(Reply::Refused { error: out_of_reach(Action::Delete) });
        }
        let keys_deleted = lease.key_count;
        self.unqueue_lease(id, lease.deadline_ms)?;
        lease.deadline_ms = 0;
        lease.ended = Some(self.revision);
        self.put_lease(id, &lease)?;
        self.queue_lease(id, 0)?;
        self.remove_due(budget)?;
        Ok(Reply::LeaseRevoke { result: LeaseRevokeResult { keys_deleted } })
    }

    /// Starts the time to live of leases again.
    pub(crate) fn keep_alive(
        &mut self,
        leases: &[LeaseId],
        reach: Option<&KeySet>,
    ) -> Result<Reply, Fault<T>> {
        let mut renewals = Vec::with_capacity(leases.len());
        for id in leases {
            let Some(mut lease) = self.living_lease(*id)? else {
                renewals.push(Renewal::Gone {});
                continue;
            };
            if !is_within(&*self.tables, *id, reach)? {
                renewals.push(Renewal::OutOfReach {});
                continue;
            }
            let ttl_ms = lease.ttl_seconds.saturating_mul(1_000);
            let deadline_ms = self.header.log_time_ms.saturating_add(ttl_ms);
            if deadline_ms != lease.deadline_ms {
                self.unqueue_lease(*id, lease.deadline_ms)?;
                lease.deadline_ms = deadline_ms;
                self.put_lease(*id, &lease)?;
                self.queue_lease(*id, deadline_ms)?;
            }
            renewals.push(Renewal::Renewed { ttl_seconds: lease.ttl_seconds });
        }
        Ok(Reply::KeepAlive { renewals })
    }

    fn living_lease(&self, id: LeaseId) -> Result<Option<Lease>, Fault<T>> {
        let lease = load_lease(self.tables, id)?;
        Ok(lease.filter(|lease| lease.is_alive(self.header.log_time_ms)))
    }

    pub(crate) fn put_lease(&mut self, id: LeaseId, lease: &Lease) -> Result<(), Fault<T>> {
        self.tables.put_row(TableId::Leases, &lease_key(id), &lease.to_bytes())
    }

    fn queue_lease(&mut self, id: LeaseId, deadline_ms: u64) -> Result<(), Fault<T>> {
        self.header.next_deadline_ms = self.header.next_deadline_ms.min(deadline_ms);
        self.tables.put_row(TableId::Expiry, &expiry_lease(deadline_ms, id), &[])
    }

    pub(crate) fn unqueue_lease(&mut self, id: LeaseId, deadline_ms: u64) -> Result<(), Fault<T>> {
        self.tables.delete_row(TableId::Expiry, &expiry_lease(deadline_ms, id))?;
        self.deadline_removed(deadline_ms)
    }
}
