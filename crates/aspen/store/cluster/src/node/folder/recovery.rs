//! Disaster recovery: restores a new cluster from a backup, or turns a surviving member into a cluster of one.
//!
//! Invariant: neither reuses a revision that the old cluster may have issued.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::{Compact, Consistency};
use aspen_api::limits::GENERATED_LEASE_ID_BASE;
use aspen_api::{ApiError, ErrorCode, Revision, UnixMillis};
use aspen_kv::export::{FrozenRows, RawRow, export};
use aspen_kv::{Command, Header, Proposal, TableId};
use net_log::EntryId;
use openraft::entry::RaftEntry as _;
use openraft::impls::{Entry, EntryPayload};

use super::{Folder, SNAPSHOT_FOLDER, open};
use crate::member_file::{MemberFile, new_cluster};
use crate::net::MAX_ENTRIES_BYTES;
use crate::node::config::ClusterConfig;
use crate::node::errors::StartError;
use crate::node::handle::ClusterNode;
use crate::snapshot::{ROWS_VERSION, Spool};
use crate::state::{Progress, StoreError, StoreView};
use crate::storage::StateMachine;
use crate::types::{Member, Membership, Proposed, RaftEntry, StoredMembership, log_id, raft_entry};

/// Revisions that a cluster leaves out if the clock is behind its last revision.
const WRONG_CLOCK_GAP: u64 = 1 << 40;

/// Where a cluster continues that had come so far: at the time in microseconds. No cluster writes a million
/// entries a second, so that is above all revisions of the old cluster, and of its earlier restores. It stays
/// below 2^53, which JSON readers hold exactly.
fn continuation(index: u64, now: UnixMillis) -> u64 {
    let by_clock = now.0.saturating_mul(1_000).min(GENERATED_LEASE_ID_BASE - WRONG_CLOCK_GAP);
    if by_clock > index { by_clock } else { index + WRONG_CLOCK_GAP }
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

/// The rows of a backup in their order, page by page; `None` after the last page. A call blocks.
pub type BackupRows = Arc<dyn Fn() -> io::Result<Option<Vec<RawRow>>> + Send + Sync>;

/// Fills a state that was never used from a backup, and makes its node the only member. A state that an earlier
/// start has filled stays.
pub(crate) fn restore(
    config: &ClusterConfig,
    Folder { log, store, file, .. }: &Folder,
    rows: &BackupRows,
) -> Result<(), StartError> {
    if store.progress() != Progress::default() || log.last().is_some() {
        return Ok(());
    }
    let first = rows()?.unwrap_or_default();
    let saved = first.first().and_then(RawRow::header);
    let saved = saved.ok_or_else(|| StoreError::Damaged("the backup has no header".into()))?;
    leave(file)?;
    let index = continuation(saved.applied_revision.0, net_clock::now());
    let applied = EntryId { term: 1, index };
    let membership = StoredMembership::new(Some(log_id(applied)), alone(config)?);
    let header = saved.restored(Revision(index));
    store.replace(Progress { applied: Some(applied), membership }, |state| {
        let mut page = Some(first);
        while let Some(all) = page {
            for RawRow { table, key, value } in all {
                let value = if table == TableId::Meta { header.to_bytes() } else { value };
                state.put(table, &key, &value)?;
            }
            page = rows()?;
        }
        Ok(header.clone())
    })?;
    tracing::info!(keys = header.key_count, continues_at = index, "the keys and rows are restored");
    Ok(())
}

impl FrozenRows for StoreView {
    fn header(&self) -> &Header {
        Self::header(self)
    }

    fn version(&self) -> u32 {
        ROWS_VERSION
    }

    fn page(
        &self,
        after: Option<(TableId, &[u8])>,
        limit: (usize, usize),
    ) -> Result<Vec<RawRow>, String> {
        export(self.tables(), after, limit).map_err(|error| error.to_string())
    }
}

impl ClusterNode {
    /// All rows at the newest revision. Their files stay on the disk until the result is dropped.
    pub async fn freeze_rows(&self) -> Result<Arc<dyn FrozenRows>, ApiError> {
        self.0.replica.reader.wait_until(Consistency::Linearizable).await?;
        let view = self.0.service.state.view();
        Ok(view.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?)
    }
}

/// What a survivor holds.
#[derive(Clone, Copy, Debug)]
pub struct Recovered {
    /// The last entry of its log. What others have acknowledged after it is lost.
    pub last: EntryId,
}

/// Makes the node of a data folder the only member of its cluster, for when a majority is lost permanently.
/// The node must not run.
#[net_task::boxed]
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
    let index = continuation(last.index, net_clock::now());
    let id = |after: u64| log_id(EntryId { term: last.term, index: index + after });
    // Watchers saw revisions that are lost, so they begin again.
    let revision = Revision(id(0).index());
    let command = Command::Compact { request: Compact { revision } };
    let compaction = Proposal {
        wall: None,
        log_time_ms: 0,
        request_id: None,
        reach: None,
        quota: None,
        command,
    };
    Ok(vec![
        Entry::new(id(0), EntryPayload::Normal(Proposed(compaction.encode()))),
        Entry::new(id(1), EntryPayload::Membership(alone(config)?)),
    ])
}
