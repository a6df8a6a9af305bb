//! Applies batches of committed log entries to the state.
//!
//! A batch is atomic. After an error, the state accepts no more entries. A small batch whose rows are in memory
//! is applied in place. Any other batch is applied to a copy, so that readers and the heartbeat thread never
//! wait for the disk.

use std::sync::atomic::Ordering;
use std::time::Instant;

use aspen_api::Revision;
use aspen_kv::{
    Applier, Header, Proposal, ProposalError, Reply, StateError, WriteTables, quick_cost,
    wake_watchers,
};
use net_types::{Guard, lock, lock_for_disk};
use openraft::entry::RaftEntry as _;
use openraft::impls::EntryPayload;

use super::error::StoreError;
use super::progress::Progress;
use super::store::{AppliedBatch, Store, StoreView};
use super::tables::StoreTables;
use crate::limits::MAX_STATE_MEMORY_BYTES;
use crate::types::{Applied, RaftEntry, StoredMembership, entry_id};

/// Keys that are changed at once where they are, in one batch: a millisecond.
const QUICK_KEYS: usize = 200;

/// Entries of the log with the commands in them.
pub(crate) struct Batch {
    entries: Vec<RaftEntry>,
    /// `None` for entries of consensus itself.
    proposals: Vec<Option<Proposal>>,
}

impl Batch {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

impl Store {
    /// Reads the commands of entries. An entry that this program does not understand ends the state before
    /// anything is changed.
    pub(crate) fn decode(&self, entries: Vec<RaftEntry>) -> Result<Batch, StoreError> {
        let proposals: Result<Vec<_>, _> =
            entries.iter().map(|entry| self.proposal_in(entry)).collect();
        let fail = |error: &StoreError| lock(&self.current).failure = Some(error.to_string());
        Ok(Batch { proposals: proposals.inspect_err(fail)?, entries })
    }

    fn proposal_in(&self, entry: &RaftEntry) -> Result<Option<Proposal>, StoreError> {
        let EntryPayload::Normal(command) = &entry.payload else { return Ok(None) };
        let index = entry.log_id().index();
        match Proposal::decode(command.0.clone(), self.top) {
            Ok(proposal) => Ok(Some(proposal)),
            Err(ProposalError::TooNew { level, top }) => {
                let what = format!("entry {index} of the log");
                Err(StoreError::TooNew { what, level, top })
            }
            Err(ProposalError::Malformed(error)) => {
                Err(StoreError::Damaged(format!("entry {index} of the log: {error}")))
            }
        }
    }

    /// Whether the entries of a batch from `from` on take memory alone, and little time.
    pub(crate) fn is_quick(&self, batch: &Batch, from: usize) -> bool {
        let current = lock(&self.current);
        let StoreView { tables, header, .. } = &current.state;
        let mut proposals = batch.proposals[from..].iter().flatten();
        let cost = proposals.try_fold(0, |cost, proposal| {
            let cost = cost + quick_cost(tables, header, proposal)?;
            (cost <= QUICK_KEYS).then_some(cost)
        });
        cost.is_some()
    }

    /// Applies the entries of a batch from `from` on and answers each: all of them, or so many, at least
    /// one, that memory is full.
    pub(crate) fn apply(&self, batch: &Batch, from: usize) -> Result<Vec<Applied>, StoreError> {
        let _changing = lock_for_disk(&self.changing);
        let mut current = lock(&self.current);
        current.ensure_intact()?;
        // Rows that no reader has a view of are changed where they are.
        current.view = None;
        let applied = self.apply_all(&mut current.state, batch, from);
        self.end_batch(current, &batch.entries[from..], applied)
    }

    /// The same beside readers, who see the state before the batch until it is applied.
    pub(crate) fn apply_to_copy(
        &self,
        batch: &Batch,
        from: usize,
    ) -> Result<Vec<Applied>, StoreError> {
        let _changing = lock_for_disk(&self.changing);
        let mut state = {
            let current = lock(&self.current);
            current.ensure_intact()?;
            current.state.clone()
        };
        let applied = self.apply_all(&mut state, batch, from);
        let mut current = lock(&self.current);
        current.state = state;
        self.end_batch(current, &batch.entries[from..], applied)
    }

    fn end_batch(
        &self,
        mut current: Guard<'_, super::store::Current>,
        entries: &[RaftEntry],
        applied: Result<Vec<Applied>, StoreError>,
    ) -> Result<Vec<Applied>, StoreError> {
        let replies = applied.inspect_err(|error| current.failure = Some(error.to_string()))?;
        let mut answered = entries.iter().zip(&replies);
        let last_stamped = answered.rfind(|(_, reply)| reply.0.is_some());
        let stamped_in = last_stamped.map(|(entry, _)| entry_id(&entry.log_id()).term);
        let tables = &current.state.tables;
        let memory_bytes = if tables.is_frozen() { 0 } else { tables.newest_bytes() };
        let header = current.state.header.clone();
        current.view = None;
        self.note_strain(&current);
        if cfg!(debug_assertions) {
            current.check_invariants(self.durable_next());
        }
        let first = entries.first().map_or(0, |entry| entry.log_id().index());
        wake_watchers(
            (&current.state.tables, &header),
            Revision(first.saturating_sub(1)),
            &self.watchers,
        )?;
        drop(current);
        self.tell(&header, AppliedBatch { memory_bytes, stamped_in });
        Ok(replies)
    }

    fn apply_all(
        &self,
        StoreView { tables, header, progress }: &mut StoreView,
        batch: &Batch,
        from: usize,
    ) -> Result<Vec<Applied>, StoreError> {
        let started = Instant::now();
        let entries = batch.entries.iter().zip(&batch.proposals).skip(from);
        let (applied, replies) = apply_to(tables, progress, entries)?;
        *header = applied;
        self.batches.fetch_add(1, Ordering::Relaxed);
        self.batch_us.fetch_add(started.elapsed().as_micros() as u64, Ordering::Relaxed);
        Ok(replies)
    }
}

fn apply_to<'b>(
    tables: &mut StoreTables,
    progress: &mut Progress,
    entries: impl Iterator<Item = (&'b RaftEntry, &'b Option<Proposal>)>,
) -> Result<(Header, Vec<Applied>), StoreError> {
    let mut applier = Applier::open(tables)?;
    let mut replies = Vec::with_capacity(entries.size_hint().0);
    for (entry, proposal) in entries {
        let id = entry.log_id();
        replies.push(Applied(apply_one(&mut applier, entry, proposal.as_ref())?));
        if let EntryPayload::Membership(membership) = &entry.payload {
            progress.membership = StoredMembership::new(Some(id), membership.clone());
        }
        progress.applied = Some(entry_id(&id));
        if applier.tables().memory_bytes() >= MAX_STATE_MEMORY_BYTES {
            break;
        }
    }
    Ok((applier.finish()?, replies))
}

fn apply_one<T: WriteTables>(
    applier: &mut Applier<'_, T>,
    entry: &RaftEntry,
    proposal: Option<&Proposal>,
) -> Result<Option<Reply>, StateError<T::Error>> {
    let revision = Revision(entry.log_id().index());
    match proposal {
        Some(proposal) => applier.apply(revision, proposal).map(Some),
        // Revision 0 is the empty store, and a cluster's first entry is always its membership.
        None if revision.0 > 0 => applier.skip(revision).map(|()| None),
        None => Ok(None),
    }
}
