//! The MVCC primitives that all commands use: find, set and delete the newest version of a key.
//!
//! A replaced version moves to the history table. Its row covers a half-open interval of revisions, from its
//! mod revision to the revision that replaced it. A version that is created and replaced in one entry was never
//! visible, and leaves no row.
//!
//! Invariants:
//! - A key has at most one live row.
//! - The intervals of a key's history are not empty and do not overlap.
//! - The index rows for deadlines and leases change together with the live row.
//! - Every change is added to the entry's list of changes.

use aspen_api::codec::Wire;
use aspen_api::kv::{ChangeKind, Lifetime};
use aspen_api::{Key, LeaseId, Revision};

use crate::applier::Applier;
use crate::layout::{
    ChangeRow, ItemMeta, expiry_key, history_key, lease_attachment, lease_key, split_expiry,
};
use crate::lifetime::{end_of, load_lease};
use crate::quotas::Usage;
use crate::{Fault, HistoryKind, Rows, StateError, TableId, WriteTables};

/// The history has old versions of these keys with an empty value, so that a secret which was destroyed is in
/// no later snapshot or backup.
pub(crate) const SECRETS: &[u8] = b"__secrets:";

/// A live row.
pub(crate) struct LiveRow {
    pub(crate) meta: ItemMeta,
    /// Bytes of the row.
    pub(crate) bytes: usize,
    /// The revision that ended it, if it only waits for its removal.
    pub(crate) ended: Option<Revision>,
}

/// How long a value lives: as long as the lease, or until the log time, or without end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Deadline {
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) lease_id: Option<LeaseId>,
}

impl Deadline {
    pub(crate) const NONE: Self = Self { expires_at_ms: None, lease_id: None };
}

impl ItemMeta {
    /// How long the value lives.
    pub(crate) fn deadline(&self) -> Deadline {
        Deadline { expires_at_ms: self.expires_at_ms, lease_id: self.lease_id }
    }

    /// What the item counts for its owner, with its key and a row of so many bytes.
    pub(crate) fn usage(&self, key: &[u8], row_bytes: usize) -> Usage {
        // The numbers of an item grow with each write, and must not make a write of an equal value grow.
        let value_bytes = row_bytes.saturating_sub(self.encoded_len());
        Usage::of_key(key, value_bytes, self.deadline() != Deadline::NONE)
    }
}

impl<T: WriteTables> Applier<'_, T> {
    /// Looks for the live row of `key`.
    pub(crate) fn find(&self, key: &[u8]) -> Result<Option<LiveRow>, Fault<T>> {
        let Some(row) = self.tables.row(TableId::Live, key)? else { return Ok(None) };
        let (meta, _) = ItemMeta::split(row.as_ref(), TableId::Live)?;
        let ended = end_of(&*self.tables, &meta, self.header.log_time_ms, self.revision)?;
        Ok(Some(LiveRow { meta, bytes: row.as_ref().len(), ended }))
    }

    /// Sets a key. The lifetime has been checked.
    pub(crate) fn set(
        &mut self,
        key: &Key,
        value: &[u8],
        lifetime: &Lifetime,
    ) -> Result<(), Fault<T>> {
        let deadline = match lifetime {
            Lifetime::Forever {} => Deadline::NONE,
            Lifetime::Ttl { ttl_ms } => {
                let at_ms = self.header.log_time_ms.saturating_add(*ttl_ms);
                Deadline { expires_at_ms: Some(at_ms), lease_id: None }
            }
            Lifetime::Lease { lease_id } => {
                Deadline { expires_at_ms: None, lease_id: Some(*lease_id) }
            }
        };
        self.put(key.as_bytes(), value, deadline)
    }

    /// Sets a key that lives until a deadline.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        deadline: Deadline,
    ) -> Result<(), Fault<T>> {
        let revision = self.revision;
        let mut meta = ItemMeta {
            version: 1,
            create_revision: revision,
            mod_revision: revision,
            expires_at_ms: deadline.expires_at_ms,
            lease_id: deadline.lease_id,
            owner: self.ledger.payer,
        };
        let mut is_attached = false;
        let mut history_bytes = 0;
        let mut is_noted = false;
        match self.find(key)? {
            None => self.header.key_count += 1,
            Some(old) => {
                let bytes = self.keep_in_history(key, &old)?;
                self.refund(old.meta.owner, old.meta.usage(key, old.bytes))?;
                if old.ended.is_none() {
                    meta.owner = meta.owner.or(old.meta.owner);
                    meta.version = old.meta.version + 1;
                    meta.create_revision = old.meta.create_revision;
                    is_attached = meta.lease_id.is_some() && meta.lease_id == old.meta.lease_id;
                    // The first of several sets in one entry tells of the last value.
                    is_noted = old.meta.mod_revision == revision;
                    history_bytes = bytes;
                } else {
                    self.note_end(key, &old, bytes)?;
                }
                self.detach(key, &old.meta, is_attached)?;
            }
        }
        self.attach(key, &meta, is_attached)?;
        meta.encode_row(value, &mut self.row_scratch);
        self.tables.put_row(TableId::Live, key, &self.row_scratch)?;
        self.charge(meta.owner, meta.usage(key, self.row_scratch.len()))?;
        if !is_noted {
            self.note(ChangeKind::Set, revision, history_bytes, key);
        }
        Ok(())
    }

    /// Deletes a key; whether it was visible. A key that only waits for its removal is left to it.
    pub(crate) fn delete(&mut self, key: &[u8]) -> Result<bool, Fault<T>> {
        match self.find(key)? {
            Some(found) if found.ended.is_none() => {
                let bytes = self.remove_found(key, &found)?;
                self.note(ChangeKind::Deleted, self.revision, bytes, key);
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Removes a row that has ended by its deadline or its lease, and says so.
    pub(crate) fn remove_ended(&mut self, key: &[u8], found: &LiveRow) -> Result<(), Fault<T>> {
        let bytes = self.remove_found(key, found)?;
        self.note_end(key, found, bytes)
    }

    fn remove_found(&mut self, key: &[u8], found: &LiveRow) -> Result<u64, Fault<T>> {
        let bytes = self.keep_in_history(key, found)?;
        self.detach(key, &found.meta, false)?;
        self.tables.delete_row(TableId::Live, key)?;
        self.ledger.removed += 1;
        self.refund(found.meta.owner, found.meta.usage(key, found.bytes))?;
        self.header.key_count = self.header.key_count.saturating_sub(1);
        Ok(bytes)
    }

    /// Notes that a value's time was over, or that its lease was revoked.
    fn note_end(&mut self, key: &[u8], found: &LiveRow, bytes: u64) -> Result<(), Fault<T>> {
        let is_revoked = match found.meta.lease_id {
            None => false,
            // The queue holds a revoked lease at time 0.
            Some(id) => load_lease(self.tables, id)?.is_none_or(|lease| lease.deadline_ms == 0),
        };
        let kind = if is_revoked { ChangeKind::Revoked } else { ChangeKind::Expired };
        self.note(kind, found.ended.unwrap_or(self.revision), bytes, key);
        Ok(())
    }

    /// Adds a change to the entry's changes.
    fn note(&mut self, kind: ChangeKind, ended: Revision, history_bytes: u64, key: &[u8]) {
        let changes = &mut self.changes[HistoryKind::of(key) as usize];
        ChangeRow { kind, ended, history_bytes, key }.put(self.revision, changes);
    }

    /// Keeps the row found at `key` in the history; the bytes that it takes there.
    fn keep_in_history(&mut self, key: &[u8], old: &LiveRow) -> Result<u64, Fault<T>> {
        let ended = old.ended.unwrap_or(self.revision);
        if old.meta.mod_revision >= ended {
            return Ok(0);
        }
        history_key(key, ended, &mut self.key_scratch);
        let row_bytes = if key.starts_with(SECRETS) {
            old.meta.encode_row(&[], &mut self.row_scratch);
            self.tables.put_row(TableId::History, &self.key_scratch, &self.row_scratch)?;
            self.row_scratch.len()
        } else {
            self.tables.copy_row((TableId::Live, key), (TableId::History, &self.key_scratch))?;
            old.bytes
        };
        let bytes = (self.key_scratch.len() + row_bytes) as u64;
        let history = self.header.history_mut(HistoryKind::of(key));
        history.versions += 1;
        history.bytes += bytes;
        Ok(bytes)
    }

    fn attach(&mut self, key: &[u8], meta: &ItemMeta, is_attached: bool) -> Result<(), Fault<T>> {
        if let Some(deadline_ms) = meta.expires_at_ms {
            expiry_key(deadline_ms, key, &mut self.key_scratch);
            self.tables.put_row(TableId::Expiry, &self.key_scratch, &[])?;
            self.header.next_deadline_ms = self.header.next_deadline_ms.min(deadline_ms);
        }
        if let Some(id) = meta.lease_id
            && !is_attached
        {
            lease_attachment(id, key, &mut self.key_scratch);
            self.tables.put_row(TableId::LeaseKeys, &self.key_scratch, &[])?;
            self.change_lease_keys(id, 1)?;
        }
        Ok(())
    }

    fn detach(&mut self, key: &[u8], meta: &ItemMeta, is_kept: bool) -> Result<(), Fault<T>> {
        if let Some(deadline_ms) = meta.expires_at_ms {
            expiry_key(deadline_ms, key, &mut self.key_scratch);
            self.tables.delete_row(TableId::Expiry, &self.key_scratch)?;
            self.deadline_removed(deadline_ms)?;
        }
        if let Some(id) = meta.lease_id
            && !is_kept
        {
            lease_attachment(id, key, &mut self.key_scratch);
            self.tables.delete_row(TableId::LeaseKeys, &self.key_scratch)?;
            self.change_lease_keys(id, -1)?;
        }
        Ok(())
    }

    fn change_lease_keys(&mut self, id: LeaseId, by: i64) -> Result<(), Fault<T>> {
        let corrupt = StateError::Corrupt(TableId::Leases);
        let Some(mut lease) = load_lease(self.tables, id)? else { return Err(corrupt) };
        let Some(count) = lease.key_count.checked_add_signed(by) else { return Err(corrupt) };
        lease.key_count = count;
        self.tables.put_row(TableId::Leases, &lease_key(id), &lease.to_bytes())
    }

    /// Keeps the earliest deadline exact after a row left the queue.
    pub(crate) fn deadline_removed(&mut self, deadline_ms: u64) -> Result<(), Fault<T>> {
        if deadline_ms > self.header.next_deadline_ms {
            return Ok(());
        }
        let mut queue = self.tables.rows(TableId::Expiry, &[], None)?;
        self.header.next_deadline_ms = match queue.next() {
            None => u64::MAX,
            Some(row) => split_expiry(row?.0.as_ref())?.0,
        };
        Ok(())
    }
}
