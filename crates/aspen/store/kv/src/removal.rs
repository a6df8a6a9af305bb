//! Garbage collection: removes expired keys, ended leases with their keys, compacted versions and old replies.
//! Each call has a budget of rows, and leaves the rest to later entries.
//!
//! Invariants: a removal changes nothing that a reader sees; `next_deadline_ms` is never above the
//! earliest deadline row.

use aspen_api::limits::ENDED_PER_ENTRY;
use aspen_api::{LeaseId, Revision};
use bytes::Bytes;

use crate::applier::Applier;
use crate::layout::{
    ChangeRow, Changes, Due, Lease, history_key, lease_attachment, lease_key, split_be,
    split_expiry,
};
use crate::lifetime::{first_revision_at, load_lease};
use crate::limits::{ENDED_KEY_BYTES, ENDED_ROW_BYTES, REMOVED_ROW_BYTES};
use crate::quotas::{Owner, Usage};
use crate::{Fault, HistoryKind, Rows, StateError, TableId, WriteTables};

impl<T: WriteTables> Applier<'_, T> {
    /// Whether something has ended and still has rows.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.header.next_deadline_ms <= self.header.log_time_ms
    }

    /// Removes what has ended by now, oldest deadline first, and forgets silent clients.
    pub(crate) fn remove_due(&mut self, budget: &mut usize) -> Result<(), Fault<T>> {
        while self.is_backlogged() {
            let mut queue = self.tables.rows(TableId::Expiry, &[], None)?;
            let Some(row) = queue.next() else {
                return Err(StateError::Corrupt(TableId::Expiry));
            };
            let (deadline_ms, due) = split_expiry(row?.0.as_ref())?;
            drop(queue);
            match due {
                Due::Key(_) if *budget == 0 => break,
                Due::Key(key) => {
                    let corrupt = StateError::Corrupt(TableId::Expiry);
                    let bytes = self.remove_due_key(&key)?.ok_or(corrupt)?;
                    *budget = budget.saturating_sub(1 + bytes / REMOVED_ROW_BYTES);
                }
                Due::Lease(id) => {
                    if !self.remove_due_lease(id, deadline_ms, budget)? {
                        break;
                    }
                }
            }
        }
        self.keep_marks(budget)?;
        self.forget_silent_clients(budget)
    }

    /// Removes a key that has ended, and gives the bytes of its row; `None` if there is no such key.
    fn remove_due_key(&mut self, key: &[u8]) -> Result<Option<usize>, Fault<T>> {
        let found = self.find(key)?.filter(|found| found.ended.is_some());
        let Some(found) = found else { return Ok(None) };
        self.remove_ended(key, &found)?;
        Ok(Some(found.bytes))
    }

    /// Removes an ended lease with all of its keys, or a part of them if they are too many for one entry.
    /// Returns whether this entry has space for it.
    fn remove_due_lease(
        &mut self,
        id: LeaseId,
        deadline_ms: u64,
        budget: &mut usize,
    ) -> Result<bool, Fault<T>> {
        let lease = load_lease(self.tables, id)?.ok_or(StateError::Corrupt(TableId::Leases))?;
        let is_small = lease.drained.is_empty() && lease.key_count <= ENDED_PER_ENTRY as u64;
        let Some(mut left) = self.lease_budget.filter(|_| is_small) else {
            let cost = |_: &[u8], bytes| 1 + bytes / REMOVED_ROW_BYTES;
            let has_capacity = *budget > 0;
            if has_capacity {
                self.remove_lease(id, lease, deadline_ms, budget, cost)?;
            }
            return Ok(has_capacity);
        };
        // A lease that might not fit into the remaining budget has the next entry for itself.
        if left < ENDED_PER_ENTRY && lease.key_count.saturating_mul(4) >= left as u64 {
            return Ok(false);
        }
        let cost = |key: &[u8], bytes| 1 + key.len() / ENDED_KEY_BYTES + bytes / ENDED_ROW_BYTES;
        let begun = left;
        self.remove_lease(id, lease, deadline_ms, &mut left, cost)?;
        self.lease_budget = Some(left);
        *budget = budget.saturating_sub(begun - left);
        Ok(true)
    }

    /// Removes keys of an ended lease, each at a cost for its name and the bytes of its row, and the lease once
    /// it has none.
    fn remove_lease(
        &mut self,
        id: LeaseId,
        mut lease: Lease,
        deadline_ms: u64,
        budget: &mut usize,
        cost: impl Fn(&[u8], usize) -> usize,
    ) -> Result<(), Fault<T>> {
        if lease.ended.is_none() {
            lease.ended = Some(first_revision_at(self.tables, deadline_ms, self.revision)?);
            self.put_lease(id, &lease)?;
        }
        let keys = self.keys_of_lease(id, &lease.drained, *budget)?;
        let mut drained = None;
        for key in &keys {
            if *budget == 0 {
                break;
            }
            drained = Some(key);
            let bytes = self.remove_due_key(key)?.ok_or(StateError::Corrupt(TableId::LeaseKeys))?;
            *budget = budget.saturating_sub(cost(key, bytes));
        }
        if *budget == 0 {
            // The next entry does not pass the rows that were removed here.
            if let Some(key) = drained
                && let Some(lease) = load_lease(self.tables, id)?
            {
                self.put_lease(id, &Lease { drained: Bytes::copy_from_slice(key), ..lease })?;
            }
        } else {
            *budget -= 1;
            self.tables.delete_row(TableId::Leases, &lease_key(id))?;
            self.refund(lease.team.map(Owner), Usage::of_lease(&lease))?;
            self.header.lease_count = self.header.lease_count.saturating_sub(1);
            self.unqueue_lease(id, deadline_ms)?;
        }
        Ok(())
    }

    /// Keys of a lease from `from` on.
    fn keys_of_lease(
        &mut self,
        id: LeaseId,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Fault<T>> {
        let next = LeaseId(id.0.saturating_add(1));
        lease_attachment(id, from, &mut self.key_scratch);
        let rows =
            self.tables.rows(TableId::LeaseKeys, &self.key_scratch, Some(&lease_key(next)))?;
        rows.take(limit)
            .map(|row| {
                let (row_key, _) = row?;
                let (_, key) =
                    split_be(row_key.as_ref()).ok_or(StateError::Corrupt(TableId::LeaseKeys))?;
                Ok(key.to_vec())
            })
            .collect()
    }

    /// Remembers at which revision this entry's time was reached while something that ended by then
    /// still has rows, and drops marks once nothing has.
    fn keep_marks(&mut self, budget: &mut usize) -> Result<(), Fault<T>> {
        let now_ms = self.header.log_time_ms;
        if self.is_backlogged() {
            if now_ms > self.header.last_mark_ms {
                self.header.last_mark_ms = now_ms;
                self.tables.put_row(
                    TableId::Marks,
                    &now_ms.to_be_bytes(),
                    &self.revision.0.to_be_bytes(),
                )?;
            }
            return Ok(());
        }
        // Marks left here are below every later deadline and answer for none.
        while self.header.last_mark_ms > 0 && *budget > 0 {
            *budget -= 1;
            match self.first_key(TableId::Marks)? {
                Some(mark) => {
                    self.tables.delete_row(TableId::Marks, &mark)?;
                }
                None => self.header.last_mark_ms = 0,
            }
        }
        Ok(())
    }

    /// The first key of a table.
    pub(crate) fn first_key(&self, table: TableId) -> Result<Option<Vec<u8>>, Fault<T>> {
        let mut rows = self.tables.rows(table, &[], None)?;
        let Some(row) = rows.next() else { return Ok(None) };
        Ok(Some(row?.0.as_ref().to_vec()))
    }

    /// Removes what only compacted revisions need: their rows of changes, and the versions that these
    /// superseded. The rows say what to remove, so that nothing is read for it.
    pub(crate) fn sweep(&mut self, kind: HistoryKind, budget: &mut usize) -> Result<(), Fault<T>> {
        let history = self.header.history(kind);
        if !history.is_sweeping() {
            return Ok(());
        }
        let from = history.first_row;
        let to = history.first_change;
        let mut rows = Vec::new();
        let mut next = to;
        let mut count = 0;
        for row in self.tables.rows(kind.table(), &be(from), Some(&be(to)))? {
            let (row_key, row) = row?;
            let row_key = row_key.as_ref();
            let row = row.as_ref();
            let changes = Changes::split(row_key, row)?;
            if count >= *budget {
                next = changes.revision;
                break;
            }
            count += 1 + changes.count();
            rows.push((row_key.to_vec(), row.to_vec()));
        }
        *budget = budget.saturating_sub(count);
        for (row_key, row) in &rows {
            for change in Changes::split(row_key, row)? {
                self.forget_superseded(kind, &change?)?;
            }
            self.tables.delete_row(kind.table(), row_key)?;
            let history = self.header.history_mut(kind);
            history.swept_rows += 1;
            history.bytes = history.bytes.saturating_sub((row_key.len() + row.len()) as u64);
        }
        self.header.history_mut(kind).first_row = next;
        Ok(())
    }

    /// Removes the version that a change superseded.
    fn forget_superseded(
        &mut self,
        kind: HistoryKind,
        change: &ChangeRow<'_>,
    ) -> Result<(), Fault<T>> {
        if change.history_bytes == 0 {
            return Ok(());
        }
        history_key(change.key, change.ended, &mut self.key_scratch);
        self.tables.delete_row(TableId::History, &self.key_scratch)?;
        let history = self.header.history_mut(kind);
        history.versions = history.versions.saturating_sub(1);
        history.bytes = history.bytes.saturating_sub(change.history_bytes);
        Ok(())
    }
}

fn be(revision: Revision) -> [u8; 8] {
    revision.0.to_be_bytes()
}
