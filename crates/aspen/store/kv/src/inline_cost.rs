//! Estimates whether a command or a read is cheap enough to run inline, on the thread that sends Raft
//! heartbeats.
//!
//! Cheap work is small and needs no disk read. It also does not touch the head of a long queue, where the next
//! row may lie behind many tombstones. All other work runs on a blocking thread. The estimate affects only
//! latency, never results.

use aspen_api::kv::{
    BatchRead, CompareTarget, Lifetime, ReadKey, Transact, TransactionOperation, WriteOperation,
};

use crate::dedup::has_written_lately;
use crate::layout::{ItemMeta, expiry_key, lease_key, reply_key};
use crate::limits::REMOVED_ROW_BYTES;
use crate::quotas::Owner;
use crate::versions::Deadline;
use crate::{Command, Header, Proposal, ReadTables, TableId, View};

/// Keys of a batch that is read at once, and bytes of their rows: about a tenth of a millisecond.
const QUICK_READ_KEYS: usize = 32;
const QUICK_READ_BYTES: usize = 256 << 10;

/// What applying an entry costs, counted in small keys at about 5 us each; `None` if it may read a medium or
/// takes long in any case.
pub fn quick_cost<T: ReadTables>(
    tables: &T,
    header: &Header,
    proposal: &Proposal,
) -> Option<usize> {
    if header.next_deadline_ms <= proposal.log_time_ms {
        // Expired keys are removed beside the entry.
        return None;
    }
    let now_ms = header.log_time_ms.max(proposal.log_time_ms);
    let is_known = proposal.request_id.is_none_or(|id| {
        tables.is_resident(TableId::Replies, &reply_key(id.client, id.counter))
            && tables.is_resident(TableId::Clients, &id.client.0)
            && has_written_lately(tables, id.client, now_ms).unwrap_or(false)
    });
    let payer = proposal.quota.as_ref().map(|quota| Owner::of(&quota.team));
    if !is_known || payer.is_some_and(|payer| !has_usage(tables, payer)) {
        return None;
    }
    match &proposal.command {
        Command::Transact { request } => transaction_cost(tables, header, request),
        Command::Compact { .. } | Command::Trim { .. } | Command::Step { .. } => Some(1),
        Command::LeaseGrant { .. }
        | Command::LeaseRevoke { .. }
        | Command::KeepAlive { .. }
        | Command::Tick {} => None,
    }
}

fn transaction_cost<T: ReadTables>(
    tables: &T,
    header: &Header,
    request: &Transact,
) -> Option<usize> {
    let steps = request.then.iter().chain(&request.otherwise).map(|step| match step {
        TransactionOperation::Write { operation, .. } => match operation {
            WriteOperation::Set { lifetime: Lifetime::Lease { .. }, .. } => None,
            WriteOperation::Set { key, value, .. } => {
                Some((key, 1 + value.len() / REMOVED_ROW_BYTES))
            }
            WriteOperation::Delete { key } => Some((key, 1)),
        },
        TransactionOperation::Read { key } | TransactionOperation::Add { key, .. } => {
            Some((key, 1))
        }
        TransactionOperation::ReadRange { .. } | TransactionOperation::DeleteRange { .. } => None,
    });
    let compared = request.compares.iter().map(|compare| {
        (!matches!(compare.target, CompareTarget::Range { .. })).then_some((&compare.key, 1))
    });
    compared.chain(steps).try_fold(0, |cost, touched| {
        let (key, more) = touched?;
        let found = resident(tables, key.as_bytes())?;
        let is_plain = |(found, _): (ItemMeta, usize)| {
            found.lease_id.is_none()
                && found
                    .expires_at_ms
                    .is_none_or(|at_ms| is_unqueued_quickly(tables, header, key.as_bytes(), at_ms))
                && found.owner.is_none_or(|owner| has_usage(tables, owner))
        };
        found.is_none_or(is_plain).then_some(cost + more)
    })
}

/// Whether a key's deadline leaves the queue of deadlines without a read of the medium or a long walk.
fn is_unqueued_quickly<T: ReadTables>(tables: &T, header: &Header, key: &[u8], at_ms: u64) -> bool {
    let mut row_key = Vec::new();
    expiry_key(at_ms, key, &mut row_key);
    tables.is_resident(TableId::Expiry, &row_key)
        && (at_ms > header.next_deadline_ms || tables.is_small(TableId::Expiry))
}

/// Whether the sums of a team, and of all teams, are in memory.
fn has_usage<T: ReadTables>(tables: &T, owner: Owner) -> bool {
    [owner, Owner::ALL].iter().all(|owner| tables.is_resident(TableId::Usage, &owner.key()))
}

/// The newest value of a key and the bytes of its row; `None` if that takes a read of the medium.
fn resident<T: ReadTables>(tables: &T, key: &[u8]) -> Option<Option<(ItemMeta, usize)>> {
    if !tables.is_resident(TableId::Live, key) {
        return None;
    }
    let Some(row) = tables.get(TableId::Live, key).ok()? else { return Some(None) };
    ItemMeta::split(row.as_ref(), TableId::Live)
        .ok()
        .map(|(meta, _)| Some((meta, row.as_ref().len())))
}

impl<T: ReadTables> View<'_, T> {
    /// Whether reading a key takes memory alone.
    pub(crate) fn is_read_quick(&self, request: &ReadKey) -> bool {
        request.revision.is_none() && self.resident_bytes(request.key.as_bytes()).is_some()
    }

    /// Whether a batch is small and takes memory alone. Transactions over tables read each row in a batch.
    pub(crate) fn is_batch_quick(&self, request: &BatchRead) -> bool {
        let bytes = request.keys.iter().map(|key| self.resident_bytes(key.as_bytes()));
        request.revision.is_none()
            && request.keys.len() <= QUICK_READ_KEYS
            && bytes.sum::<Option<usize>>().is_some_and(|bytes| bytes <= QUICK_READ_BYTES)
    }

    /// The bytes that a read of a key copies; `None` if it may read the medium.
    fn resident_bytes(&self, key: &[u8]) -> Option<usize> {
        let is_living = |meta: ItemMeta| match meta.deadline() {
            Deadline::NONE => true,
            // Which revision ended a value is looked up while it waits for its removal.
            _ if self.is_backlogged() => false,
            Deadline { lease_id, .. } => {
                lease_id.is_none_or(|id| self.tables.is_resident(TableId::Leases, &lease_key(id)))
            }
        };
        resident(self.tables, key)?
            .map_or(Some(0), |(meta, bytes)| is_living(meta).then_some(bytes))
    }
}
