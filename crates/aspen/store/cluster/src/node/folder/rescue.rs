//! Ways out when a cluster is lost: a new cluster from a backup, and a cluster of one from a survivor.
//!
//! Invariant: neither gives out a revision again that the old cluster may have given out for something else.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use aspen_api::cluster::{BackupPart, ReadBackup};
use aspen_api::codec::Wire;
use aspen_api::kv::{Compact, Consistency};
use aspen_api::limits::BACKUP_PART_BYTES;
use aspen_api::{ApiError, ErrorCode, Level, Revision};
use aspen_kv::snapshot::Restore;
use aspen_kv::{Command, Header, Proposal, TableId};
use bytes::Bytes;
use net_disk::{DiskFile, is_full};
use net_log::EntryId;
use net_types::lock;
use openraft::entry::RaftEntry as _;
use openraft::impls::{Entry, EntryPayload};

use super::{Folder, SNAPSHOT_FOLDER, open};
use crate::condition::ensure;
use crate::member_file::{MemberFile, new_cluster};
use crate::net::MAX_ENTRIES_BYTES;
use crate::node::config::ClusterConfig;
use crate::node::errors::StartError;
use crate::node::handle::ClusterNode;
use crate::snapshot::{Spool, read_chunks};
use crate::state::{Progress, StateWriter, StoreError};
use crate::storage::StateMachine;
use crate::types::{Member, Membership, Proposed, RaftEntry, StoredMembership, log_id, raft_entry};

/// Where a cluster continues that had come so far.
fn continuation(index: u64) -> u64 {
    (index / Revision::ERA + 1) * Revision::ERA
}

/// This node as the only member.
fn alone(config: &ClusterConfig) -> Result<Membership, StartError> {
    let id = config.member_id.0;
    let members = BTreeMap::from([(id, Member(config.addr.clone()))]);
    Membership::new(vec![BTreeSet::from([id])], members)
        .map_err(|error| StartError::Config(error.to_string()))
}

/// Makes the node one of a new cluster, which hears nothing from members of the old one.
fn leave(file: &MemberFile) -> io::Result<()> {
    file.change(|record| {
        (record.cluster, record.is_outdated, record.agreed_ms) = (new_cluster(), false, 0);
    });
    file.write()
}

/// Fills a state that was never used from a backup, and makes its node the only member.
pub(crate) fn restore(
    config: &ClusterConfig,
    Folder { log, store, file, .. }: &Folder,
    backup: &Arc<dyn DiskFile>,
) -> Result<(), StartError> {
    ensure(store.progress() == Progress::default() && log.last().is_none(), || {
        StartError::Config("the data folder holds a cluster already; restore into a new one".into())
    })?;
    let saved = header_of(backup)?;
    leave(file)?;
    let index = continuation(saved.applied_revision.0);
    let applied = EntryId { term: 1, index };
    let membership = StoredMembership::new(Some(log_id(applied)), alone(config)?);
    let progress = Progress { applied: Some(applied), membership };
    // What watchers saw of the old cluster is compacted, so that they begin again.
    let header = Header {
        applied_revision: Revision(index),
        oldest_revision: Revision(index),
        ..saved.clone()
    };
    store.replace(progress, |state| fill(state, backup, &header))?;
    tracing::info!(
        revision = saved.applied_revision.0,
        keys = saved.key_count,
        continues_at = index,
        "the backup is restored"
    );
    Ok(())
}

/// Reads a backup to its end: `InvalidData` if it is none, not whole, or above the feature level `top`.
pub fn check_backup(backup: &Arc<dyn DiskFile>, top: Level) -> io::Result<()> {
    let too_new = |level| StoreError::TooNew { what: "the backup".into(), level, top };
    let header = header_of(backup);
    match header.and_then(|header| ensure(header.level <= top, || too_new(header.level))) {
        Ok(()) => Ok(()),
        Err(StoreError::Damaged(what)) => {
            let text = format!("this is not a whole file of \"aspen-cli cluster backup\": {what}");
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
        Err(error) => Err(error.into_io()),
    }
}

/// What a backup says of itself.
fn header_of(backup: &Arc<dyn DiskFile>) -> Result<Header, StoreError> {
    let (mut restore, mut header) = (Restore::new(), None);
    read_chunks(backup, |chunk| {
        let whole = restore.push(chunk, &mut |_, _, _| Ok::<_, StoreError>(()))?;
        header = whole.or(header.take());
        Ok(())
    })?;
    header.ok_or_else(|| StoreError::Damaged("the backup ends early".into()))
}

fn fill(
    state: &mut StateWriter<'_, '_>,
    backup: &Arc<dyn DiskFile>,
    header: &Header,
) -> Result<Header, StoreError> {
    let mut restore = Restore::new();
    read_chunks(backup, |chunk| {
        let mut put = |table, key: &[u8], value: &[u8]| match table {
            TableId::Meta => state.put(table, key, &header.to_bytes()),
            _ => state.put(table, key, value),
        };
        restore.push(chunk, &mut put).map(drop).map_err(Into::into)
    })?;
    Ok(header.clone())
}

impl ClusterNode {
    /// Reads a part of a backup: one begins with the first part.
    pub(crate) async fn read_backup(&self, read: ReadBackup) -> Result<BackupPart, ApiError> {
        let failed = |error: io::Error| {
            tracing::error!(%error, "the backup cannot be made");
            if is_full(&error) {
                let text =
                    "the data disk of this node has no room for a backup: ask another member";
                return ApiError::new(ErrorCode::DiskFull, text);
            }
            ApiError::new(ErrorCode::InternalError, "the backup cannot be made: see the node's log")
        };
        let parts = &*self.0;
        let file = match read.id {
            None => {
                parts.replica.reader.wait_until(Consistency::Linearizable).await?;
                let file = parts.service.state.snapshot_file().await.map_err(failed)?;
                *lock(&parts.backup) = Some((file.clone(), true));
                file
            }
            Some(id) => {
                let mut backup = lock(&parts.backup);
                let begun = backup.as_mut().filter(|(file, _)| file.id.0 == *id);
                let text = "this backup is no longer there: begin again";
                let (file, was_read) =
                    begun.ok_or_else(|| ApiError::new(ErrorCode::Conflict, text))?;
                *was_read = true;
                file.clone()
            }
        };
        let left = file.len.saturating_sub(read.offset).min(BACKUP_PART_BYTES as u64) as usize;
        let (medium, offset) = (file.file.clone(), read.offset);
        let part = move || {
            let mut bytes = vec![0; left];
            medium.read_at(&mut bytes, offset).map(|()| bytes)
        };
        let bytes = parts.consensus.config.blocking.run(part).await.and_then(|read| read);
        if read.offset + left as u64 == file.len {
            *lock(&parts.backup) = None;
        }
        Ok(BackupPart {
            id: Bytes::copy_from_slice(&file.id.0),
            len: file.len,
            revision: Revision(file.progress.applied.map_or(0, |id| id.index)),
            bytes: bytes.map_err(failed)?.into(),
        })
    }
}

/// What a survivor holds.
#[derive(Clone, Copy, Debug)]
pub struct Recovered {
    /// The last entry of its log. What others have acknowledged after it is lost.
    pub last: EntryId,
}

/// Makes the node of a data folder the only member of its cluster, for when a majority is lost for good.
/// The node must not run.
pub async fn recover(config: ClusterConfig) -> Result<Recovered, StartError> {
    let Folder { log, store, file, .. } = open(&config)?;
    // On a full disk it says so.
    log.stop_waiting_for_space();
    let ends = [log.last(), store.progress().applied];
    let last = ends.into_iter().flatten().max_by_key(|id| id.index).ok_or_else(|| {
        StartError::Config(
            "the node was never a member of a cluster: there is nothing to recover".into(),
        )
    })?;
    leave(&file)?;
    let spool = Arc::new(Spool::open(config.disk.folder(SNAPSHOT_FOLDER)?)?);
    let state = StateMachine::new(store.clone(), log.clone(), spool, config.blocking);
    let mut next = store.applied().map_or(0, |id| id.index + 1);
    while next <= last.index {
        let entries: io::Result<Vec<_>> = log
            .read(next..last.index + 1, MAX_ENTRIES_BYTES)?
            .into_iter()
            .map(raft_entry)
            .collect();
        state.apply_batch(entries?, Vec::new()).await?;
        next = store.applied().map_or(0, |id| id.index + 1);
    }
    state.apply_batch(ending(last, &config)?, Vec::new()).await?;
    // The log ends before the state now, and is dropped when the node starts.
    state.checkpoint().await?;
    Ok(Recovered { last })
}

/// Entries that end a cluster's history and begin that of a cluster of one.
fn ending(last: EntryId, config: &ClusterConfig) -> Result<Vec<RaftEntry>, StartError> {
    let id =
        |after: u64| log_id(EntryId { term: last.term, index: continuation(last.index) + after });
    // Watchers saw revisions that are lost, so they begin again.
    let revision = Revision(id(0).index());
    let command = Command::Compact { request: Compact { revision } };
    let compaction = Proposal {
        wall: None,
        log_time_ms: 0,
        request_id: None,
        reach: None,
        share: None,
        command,
    };
    Ok(vec![
        Entry::new(id(0), EntryPayload::Normal(Proposed(compaction.encode()))),
        Entry::new(id(1), EntryPayload::Membership(alone(config)?)),
    ])
}
