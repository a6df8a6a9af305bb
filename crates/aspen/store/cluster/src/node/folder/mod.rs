//! Opens a data folder, and checks that its log, state and file `member` belong together.
//!
//! The log holds the node's votes and acknowledged entries. The state holds the effects of purged entries. The
//! file `member` ties both to the node, and counts how often the log was opened.
//!
//! A node that forgets a vote or an entry could help to undo an acknowledged write. So if a part is missing,
//! damaged or older than the others, the node rejects the folder and changes nothing in it.

mod recovery;

use std::io;
use std::sync::Arc;

use net_disk::{Claim, Reserve};
use net_log::{EntryId, Known, Log, LogError};

use super::config::ClusterConfig;
use super::errors::StartError;
use crate::condition::ensure;
use crate::member_file::{self, MemberFile, MemberRecord};
use crate::state::{Progress, Store};
use crate::storage::RaftLog;

pub(super) use recovery::restore;
pub use recovery::{BackupRows, Recovered, recover};

const STATE_FOLDER: &str = "state";
const LOG_FOLDER: &str = "log";
pub(super) const SNAPSHOT_FOLDER: &str = "snapshots";

/// The parts of a folder that belong together.
pub(super) struct Folder {
    /// The disk's reserved space.
    pub(super) reserve: Arc<Reserve>,
    pub(super) log: RaftLog,
    pub(super) store: Arc<Store>,
    pub(super) file: Arc<MemberFile>,
}

/// Names a node's log, so that the log of another node is never taken for it.
fn log_id(config: &ClusterConfig) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new_derive_key("aspen log 2026 identity");
    hasher.update(&config.member_id.0.to_le_bytes());
    hasher.update(config.addr.entity_id.as_bytes());
    let mut id = [0; 16];
    id.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    id
}

fn unfit(text: impl Into<String>) -> StartError {
    StartError::Inconsistent(text.into())
}

/// Opens the folder's parts, or says what is wrong with them. On a full disk the reserve pays for what a
/// start writes.
pub(super) fn open(config: &ClusterConfig) -> Result<Folder, StartError> {
    let reserve = Reserve::open(&*config.disk)?;
    let disk = reserve.behind(config.disk.clone(), Claim::All);
    let known = MemberFile::read(&*disk).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => unfit(format!("{} is damaged: {error}", member_file::NAME)),
        _ => error.into(),
    })?;
    let node = config.member_id;
    let entity = config.addr.entity_id;
    if known.as_ref().is_some_and(|known| known.node != node || known.entity != entity) {
        return Err(LogError::Foreign.into());
    }
    let store = open_state(config, &reserve)?;
    let progress = store.progress();
    if known.is_none() {
        ensure(!config.has_run, || {
            unfit(format!("the node has run before, and the file {} is missing", member_file::NAME))
        })?;
        ensure(progress == Progress::default(), || {
            unfit(format!(
                "there is a state, but no {} and no log that led to it",
                member_file::NAME
            ))
        })?;
    }
    let mut record = known.unwrap_or_else(|| MemberRecord::new(node, entity));
    let folder = disk.folder(LOG_FOLDER)?;
    let known = Known { opening: record.opening, next: record.settled };
    let log = Log::reopen(folder, log_id(config), known, config.log, config.writer.clone())?;
    if record.opening == 0 {
        ensure(log.last().is_none() && log.vote().is_none(), || {
            unfit(format!("there is a log, but no {} that says whose it is", member_file::NAME))
        })?;
    }
    ensure_continuous(progress.applied, log.purged(), &log.term_ends())?;
    record.note_start(log.opening());
    store.tidy()?;
    let file = Arc::new(MemberFile::new(disk, record));
    file.write()?;
    Ok(Folder { reserve, log, store, file })
}

fn open_state(config: &ClusterConfig, reserve: &Arc<Reserve>) -> Result<Arc<Store>, StartError> {
    let folder = reserve.behind(config.disk.folder(STATE_FOLDER)?, Claim::Most);
    config.disk.sync_dir()?;
    Ok(Store::open(folder, config.state_cache_bytes, config.top_level)?)
}

/// Whether the log continues where the state ends: `applied` is the last entry in the state, `purged`
/// the last that the log has dropped, and `ends` the last entry of each term in the log.
fn ensure_continuous(
    applied: Option<EntryId>,
    purged: Option<EntryId>,
    ends: &[EntryId],
) -> Result<(), StartError> {
    let next = applied.map_or(0, |applied| applied.index + 1);
    let first = purged.map_or(0, |purged| purged.index + 1);
    ensure(next >= first, || {
        unfit(format!(
            "the state is missing or older than the log: it has the entries before {next}, the log \
             those from {first} on"
        ))
    })?;
    let term = |index| ends.iter().find(|end| index <= end.index).map(|end| end.term);
    let same = applied.filter(|applied| purged.is_none_or(|purged| applied.index > purged.index));
    let is_other = same.is_some_and(|id| term(id.index).is_some_and(|term| term != id.term));
    ensure(!is_other, || {
        unfit(format!("state and log hold different entries at {}", next.saturating_sub(1)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_continues_the_state_or_is_refused() {
        let id = |term, index| Some(EntryId { term, index });
        let ends = [EntryId { term: 1, index: 9 }, EntryId { term: 3, index: 20 }];
        for (applied, purged, is_fit) in [
            (None, None, true),
            (None, id(1, 4), false),
            (id(1, 3), id(1, 4), false),
            (id(1, 4), id(1, 4), true),
            (id(1, 9), id(1, 4), true),
            (id(3, 10), id(1, 4), true),
            (id(2, 10), id(1, 4), false),
            (id(1, 15), None, false),
            // A snapshot was installed, and the log not told yet.
            (id(3, 30), id(1, 4), true),
        ] {
            let found = ensure_continuous(applied, purged, &ends);
            assert_eq!(found.is_ok(), is_fit, "{applied:?} {purged:?}");
        }
    }
}
