//! Writes the state to disk: checkpoints, and the installation of snapshots.
//!
//! Invariants: one task writes at a time; the files hold the state as of one log entry.

use std::sync::atomic::Ordering;

use aspen_kv::{Header, TableId};
use net_lsm::Writer;
use net_types::{lock, lock_for_disk};

use super::error::StoreError;
use super::layer::Layer;
use super::progress::Progress;
use super::store::{AppliedBatch, Current, Store, ensure_level, next_of};
use super::tables::{StoreTables, file_key};
use crate::limits::MAX_UNMERGED_RUNS;

/// What a checkpoint writes.
pub(crate) struct Frozen {
    layer: Layer,
    progress: Progress,
}

impl Store {
    /// Begins a checkpoint, unless the files hold everything. The caller holds `writing`.
    pub(crate) fn freeze(&self) -> Option<Frozen> {
        let _changing = lock_for_disk(&self.changing);
        let mut current = lock(&self.current);
        let is_written = self.durable_next() == next_of(current.state.progress.applied);
        if is_written && current.state.tables.memory_bytes() == 0 {
            return None;
        }
        let layer = current.state.tables.freeze();
        Some(Frozen { layer, progress: current.state.progress.clone() })
    }

    /// Writes a checkpoint and says how far it goes. Blocks on the medium. What cannot be written
    /// stays in memory.
    pub(crate) fn write(&self, frozen: &Frozen) -> Result<Progress, StoreError> {
        // Merges run beside checkpoints, and writers are slowed down for them. A follower can still fall
        // behind, since the leader knows its own disk alone.
        if self.tree.view().unmerged_runs() >= MAX_UNMERGED_RUNS
            && let Err(error) = self.merge_next()
        {
            // The checkpoint itself may still have space.
            tracing::warn!(%error, "the files of the state are not merged");
        }
        let written = self.commit(frozen);
        let _changing = lock_for_disk(&self.changing);
        let mut current = lock(&self.current);
        match written {
            Ok(()) => {
                // Not the files as they were added: some may have been merged since.
                current.state.tables.settle(self.tree.view());
                current.view = None;
                self.note_strain(&current);
                drop(current);
                self.durable_next.fetch_max(next_of(frozen.progress.applied), Ordering::AcqRel);
                self.written.notify_one();
                Ok(frozen.progress.clone())
            }
            Err(error) => {
                current.state.tables.thaw();
                Err(error)
            }
        }
    }

    fn commit(&self, frozen: &Frozen) -> Result<(), StoreError> {
        self.tree.add(frozen.progress.to_note(), |files| {
            for table in TableId::ALL {
                // Superseded rows are rarely read; the next entries read the other rows.
                let is_warm =
                    !matches!(table, TableId::History | TableId::Changes | TableId::SystemChanges);
                for (key, value) in frozen.layer.changes(*table) {
                    if is_warm {
                        files.put_warm(&file_key(*table, key), value)?;
                    } else {
                        files.put(&file_key(*table, key), value)?;
                    }
                }
            }
            Ok(())
        })
    }

    /// Merges files until none are due, so that reads look at few. Blocks on the medium.
    pub(crate) fn merge(&self) -> Result<(), StoreError> {
        while self.merge_next()? {}
        Ok(())
    }

    /// Carries out the next merge; whether one was due.
    fn merge_next(&self) -> Result<bool, StoreError> {
        let was_due = self.tree.merge()?;
        if was_due {
            self.move_to_files();
        }
        Ok(was_due)
    }

    /// Frees what the files take for rows that are gone, although no merge is due. Blocks on the medium.
    pub(crate) fn shrink(&self) -> Result<(), StoreError> {
        while self.tree.shrink()? {
            self.move_to_files();
        }
        Ok(())
    }

    /// Reads the files as they are now. The others take space until then.
    fn move_to_files(&self) {
        {
            let _changing = lock_for_disk(&self.changing);
            let mut current = lock(&self.current);
            current.state.tables.move_to(self.tree.view());
            current.view = None;
            self.note_strain(&current);
        }
        self.free_files();
    }

    /// Frees the space of files that nothing reads any more. Blocks on the medium.
    pub(crate) fn free_files(&self) {
        self.tree.free_retired();
    }

    /// Replaces the whole state by what `fill` writes, durably and at once; nothing changes if that is
    /// above this program's feature level. The caller holds `writing`.
    pub(crate) fn replace(
        &self,
        progress: Progress,
        fill: impl FnOnce(&mut StateWriter<'_, '_>) -> Result<Header, StoreError>,
    ) -> Result<(), StoreError> {
        // A merge that has just ended must not show the new files below the old header.
        let _changing = lock_for_disk(&self.changing);
        let files = self.tree.replace(progress.to_note(), |files| {
            let header = fill(&mut StateWriter(files))?;
            ensure_level(header.level, self.top)
        })?;
        let stamped_in = progress.applied.map(|id| id.term);
        let next = Current::new(StoreTables::of_files(files), progress)?;
        let header = next.state.header.clone();
        // Set and not raised: the state may have moved to another line of history.
        self.durable_next.store(next_of(next.state.progress.applied), Ordering::Release);
        let before = std::mem::replace(&mut *lock(&self.current), next);
        drop(before);
        self.free_files();
        self.watchers.wake_all();
        self.tell(&header, AppliedBatch { memory_bytes: 0, stamped_in });
        Ok(())
    }
}

/// Takes the rows of a new state, in the order of tables and keys.
pub(crate) struct StateWriter<'f, 't>(&'f mut Writer<'t>);

impl StateWriter<'_, '_> {
    /// Writes the row that follows.
    pub(crate) fn put(
        &mut self,
        table: TableId,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StoreError> {
        Ok(self.0.put(&file_key(table, key), Some(value))?)
    }
}
