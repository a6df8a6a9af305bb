//! Repairs a replica with corrupt files by fetching entries from other replicas.
//!
//! The other replicas may be damaged too, so members also serve entries from logs that do not open. [`net_log`]
//! finds the damage and checks that the entries fit.
//!
//! Invariants:
//! - A replica is discarded only if it cannot be repaired, and a healthy replica leads the log or has all its
//!   committed entries.
//! - A running replica is stopped for a repair only after another replica has shown that it has the damaged
//!   entry.

use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use net_disk::FsDisk;
use net_log::{EntryId, Hole, Known, LogEntry, LogError, RecordKind, fill, read_damaged};
use net_node::NodeId;
use net_types::{Backoff, lock};
use tokio::sync::Semaphore;

use super::files::QuarantineReason;
use super::{LocalLog, LogId, ReplicaHandle, Store, files, id_bytes, run_blocking};
use crate::limits::MAX_REPLICATED_BYTES;
use crate::protocol::{Entries, FoundEntries, LogsResult, RawEntry};
use crate::{LogsError, Manifest};

/// The first wait for other replicas, and the longest.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(3));
/// Files that are read for other replicas at once. Each read takes the memory of a segment.
static READERS: Semaphore = Semaphore::const_new(2);

/// A log that needs its other replicas, by its id.
pub(crate) enum Broken {
    /// Bytes of its files are damaged.
    Damaged(LogId),
    /// The others have other events.
    Differs(LogId, QuarantineReason),
    /// Others keep the log now.
    Replaced(LogId),
}

/// What a damaged log needs next.
#[derive(PartialEq)]
enum Need {
    /// Somebody must look at its files.
    Inspection,
    /// Entries that another replica may have.
    Entries(Hole),
    /// A leader to get it from. It cannot be fixed.
    Leader(String),
}

impl Need {
    /// What is wrong, for people.
    fn describe(&self, fault: &str) -> String {
        match self {
            Self::Inspection => fault.to_owned(),
            Self::Entries(_) => {
                format!("{fault}. Waiting for another replica that has the missing entries")
            }
            Self::Leader(fault) => {
                format!("{fault}. Waiting until another replica leads, to get the log from it")
            }
        }
    }
}

/// What other replicas have answered.
#[derive(Default)]
struct Found {
    entries: Vec<LogEntry>,
    /// The replicas that have answered, and know of no damage.
    answered: Vec<NodeId>,
    leader: Option<NodeId>,
}

impl Found {
    /// Whether a sound replica leads the log, and has answered.
    fn is_led(&self) -> bool {
        self.leader.is_some_and(|leader| self.answered.contains(&leader))
    }

    /// Takes the entries that continue those that are there. Returns whether there were any.
    fn add(&mut self, from: NodeId, first: u64, answer: FoundEntries) -> bool {
        self.answered.extend((!answer.is_damaged).then_some(from));
        self.leader = answer.leader.map(NodeId).or(self.leader);
        let before = self.entries.len();
        let entries = answer.entries.into_iter().map_while(RawEntry::decode);
        let next = (first..).zip(entries).take_while(|(index, entry)| entry.id.index == *index);
        self.entries.extend(next.map(|(_, entry)| entry));
        self.entries.len() > before
    }
}

impl ReplicaHandle {
    /// Stops a replica, and writes down what it has. Otherwise it could open again without its newest events.
    pub(super) async fn stop_for_repair(&self) {
        self.stop().await;
        let dir = self.dir.clone();
        let log = self.log.clone();
        let note = move || {
            let next = files::read_known(&dir)?.next.max(log.settled());
            files::write_known(&dir, Known { opening: log.opening(), next })
        };
        if let Err(error) = run_blocking(move || Ok(note().map_err(LogError::Io)?)).await {
            tracing::warn!(target: "net::logs", %error, "cannot note what a damaged log has");
        }
    }
}

impl RawEntry {
    fn encode(entry: LogEntry) -> Self {
        let LogEntry { id: EntryId { term, index }, kind, payload } = entry;
        Self { term, index, kind: kind as u8, payload }
    }

    fn decode(self) -> Option<LogEntry> {
        let kind = RecordKind::from_number(self.kind).filter(|kind| kind.is_entry())?;
        let id = EntryId { term: self.term, index: self.index };
        Some(LogEntry { id, kind, payload: self.payload })
    }
}

/// Fixes what can be fixed in the files of a log, with the entries of a hole if there are any. Returns what is
/// needed then, or `None` if the files are whole.
fn fix_files(
    dir: &Path,
    id: [u8; 16],
    found: Option<(Hole, Vec<LogEntry>)>,
) -> Result<Option<Need>, LogsError> {
    let disk = FsDisk::open(dir.join("events")).map_err(LogError::Io)?;
    let known = files::read_known(dir).map_err(LogError::Io)?;
    let mut filled = None;
    if let Some((hole, entries)) = found {
        if let Err(error) = fill(&disk, &id, &hole, &entries) {
            let dir = dir.display();
            tracing::info!(target: "net::logs", %dir, %error, "cannot fix a log with these entries");
            return Ok(Some(Need::Entries(hole)));
        }
        filled = Some(hole);
    }
    match net_log::repair(&disk, &id, known, filled.as_ref()) {
        Ok(hole) => Ok(hole.map(Need::Entries)),
        Err(LogError::Io(error)) => Err(LogError::Io(error).into()),
        Err(error) => Ok(Some(Need::Leader(error.to_string()))),
    }
}

/// Has a damaged log fixed or got again, until it is started or this node holds it no more.
pub(super) async fn repair(store: Weak<Store>, id: LogId) {
    let mut need = Need::Inspection;
    let mut attempt = 0;
    let mut fault = None;
    // Attempts for this need in which a leader has answered.
    let mut led = 0;
    // The last entry that the replica had committed, if it ran until this repair stopped it.
    let mut committed = None;
    loop {
        let Some(store) = store.upgrade() else { return };
        let Some(held) = store.get(&id) else { return };
        let next = match &*held {
            LocalLog::Running(handle) => {
                let next = store.close_damaged(&held, handle, attempt).await;
                committed = handle.log.committed();
                next
            }
            LocalLog::Damaged(manifest, ..) => {
                store.fix(&held, manifest, (&need, committed), (attempt, &mut led)).await
            }
            LocalLog::Moved(..) => return,
        };
        let Some(next) = next else { return };
        if next != need {
            (need, attempt, led) = (next, 0, 0);
            continue;
        }
        if let LocalLog::Damaged(.., found) = &*held {
            let text = need.describe(fault.get_or_insert_with(|| found.clone()));
            if text != *found {
                store.list_damaged(&held, text);
            }
        }
        drop((held, store));
        tokio::time::sleep(Backoff::new(BACKOFF_RANGE).after(attempt).pause()).await;
        attempt += 1;
    }
}

impl Store {
    /// Restores flipped bits of a log that does not open. Returns whether that was all.
    pub(super) async fn fix_alone(&self, manifest: &Manifest, dir: &Path) -> bool {
        let id = id_bytes(&manifest.id);
        let dir = dir.to_owned();
        let fix = move || id.map_or(Ok(Some(Need::Inspection)), |id| fix_files(&dir, id, None));
        let is_whole = matches!(run_blocking(fix).await, Ok(None));
        if is_whole {
            tracing::warn!(target: "net::logs", log = %manifest.name, "fixed flipped bits of a log");
        }
        is_whole
    }

    /// Lists a log as damaged, unless it has changed since it was `held`.
    fn list_damaged(&self, held: &Arc<LocalLog>, fault: String) {
        let manifest = held.manifest();
        let dir = held.dir().to_owned();
        let id = id_bytes(&manifest.id).unwrap_or_default();
        if let Some(now) = lock(&self.table).logs.get_mut(&id)
            && Arc::ptr_eq(now, held)
        {
            *now = Arc::new(LocalLog::Damaged(manifest, dir, fault));
        }
    }

    pub(super) fn is_current(&self, held: &Arc<LocalLog>) -> bool {
        let id = id_bytes(&held.manifest().id);
        id.and_then(|id| self.get(&id)).is_some_and(|now| Arc::ptr_eq(&now, held))
    }

    /// Closes a replica that has met a damaged record, once another one has shown that it has the entry.
    async fn close_damaged(
        &self,
        held: &Arc<LocalLog>,
        handle: &ReplicaHandle,
        attempt: u32,
    ) -> Option<Need> {
        let (index, fault) = handle.damage()?;
        let missing = |found: &[LogEntry]| found.is_empty().then_some(index..index + 1);
        let found = self.gather(&handle.manifest(), attempt, missing).await;
        if !found.entries.is_empty() {
            let _guard = self.changing.lock().await;
            if self.is_current(held) {
                handle.stop_for_repair().await;
                self.list_damaged(held, fault);
            }
        }
        Some(Need::Inspection)
    }

    /// Does what a damaged log needs, as far as possible now. Returns what it needs then; `None` if it was
    /// started.
    async fn fix(
        &self,
        held: &Arc<LocalLog>,
        manifest: &Manifest,
        (need, committed): (&Need, Option<EntryId>),
        (attempt, led): (u32, &mut usize),
    ) -> Option<Need> {
        self.shared.peers.keep(manifest.members());
        let (found, next) = match need {
            Need::Inspection => return self.fix_and_start(held, None).await,
            Need::Entries(hole) => {
                let mut found = self.gather(manifest, attempt, |found| hole.missing(found)).await;
                let next = match hole.missing(&found.entries) {
                    Some(_) => Some(Need::Entries(hole.clone())),
                    None => {
                        let entries = std::mem::take(&mut found.entries);
                        self.fix_and_start(held, Some((hole.clone(), entries))).await
                    }
                };
                (found, next)
            }
            Need::Leader(fault) => {
                let found = self.gather(manifest, attempt, |_| Some(0..0)).await;
                (found, Some(Need::Leader(fault.clone())))
            }
        };
        // Entries that were never committed may differ, so that each replica must have been tried.
        // Attempts from before there was a leader do not count: the replica with the entries was away.
        *led = if found.is_led() { *led + 1 } else { 0 };
        let is_tried = matches!(need, Need::Leader(_)) || *led >= manifest.members.len();
        // With most replicas damaged there is no leader to wait for.
        let is_safe = found.is_led()
            || matches!(need, Need::Leader(_)) && self.has_sound_copy(manifest, committed).await;
        if next.as_ref() != Some(need) || !is_safe || !is_tried || !self.is_current(held) {
            return next;
        }
        let fault = held.fault().unwrap_or_default();
        if let Err(error) = self.refetch(manifest, QuarantineReason::Damaged, &fault).await {
            tracing::error!(target: "net::logs", log = %manifest.name, %error, "cannot get a log again");
        }
        None
    }

    /// Whether another replica knows of no damage, and has the log up to an entry.
    async fn has_sound_copy(&self, manifest: &Manifest, last: Option<EntryId>) -> bool {
        let Some(last) = last else { return false };
        let wanted =
            Entries { log_id: manifest.id.clone(), from: last.index, until: last.index + 1 };
        for member in manifest.members().filter(|member| *member != self.own) {
            let Ok(answer) = self.shared.peers.entries(member, &wanted).await else { continue };
            let has = |entry: &RawEntry| (entry.term, entry.index) == (last.term, last.index);
            if !answer.is_damaged && answer.entries.iter().any(has) {
                return true;
            }
        }
        false
    }

    /// Fixes the files of a damaged log, and starts it once they are whole.
    async fn fix_and_start(
        &self,
        held: &Arc<LocalLog>,
        found: Option<(Hole, Vec<LogEntry>)>,
    ) -> Option<Need> {
        let _guard = self.changing.lock().await;
        if !self.is_current(held) {
            return None;
        }
        let manifest = held.manifest();
        let id = id_bytes(&manifest.id)?;
        let dir = held.dir().to_owned();
        let of_log = dir.clone();
        match run_blocking(move || fix_files(&of_log, id, found)).await {
            Ok(None) => {
                tracing::warn!(target: "net::logs", log = %manifest.name, "fixed a damaged log");
                self.start((*manifest).clone(), dir, false).await;
                None
            }
            Ok(need) => need,
            Err(error) => {
                self.list_damaged(held, error.to_string());
                None
            }
        }
    }

    /// Asks the other replicas for entries, until none are `missing` or none have them. Another one is the
    /// first to be asked in each attempt.
    async fn gather(
        &self,
        manifest: &Manifest,
        attempt: u32,
        missing: impl Fn(&[LogEntry]) -> Option<Range<u64>>,
    ) -> Found {
        let mut others: Vec<NodeId> =
            manifest.members().filter(|member| *member != self.own).collect();
        let first = attempt as usize % others.len().max(1);
        others.rotate_left(first);
        let mut found = Found::default();
        let mut is_new = true;
        while std::mem::take(&mut is_new) {
            for member in &others {
                while let Some(Range { start, end }) = missing(&found.entries) {
                    let wanted = Entries { log_id: manifest.id.clone(), from: start, until: end };
                    let answer = self.shared.peers.entries(*member, &wanted).await;
                    if !answer.is_ok_and(|answer| found.add(*member, start, answer)) {
                        break;
                    }
                    is_new = true;
                }
            }
        }
        found
    }

    /// Reads entries for another replica, from the files alone: the log may be damaged here too. They may be
    /// uncommitted; the hashes in the files of the other replica say whether they are the right ones.
    pub(crate) async fn entries(&self, wanted: Entries) -> LogsResult<FoundEntries> {
        let Entries { log_id, from, until } = wanted;
        let missing = || LogsError::NotFound { name: log_id.clone() };
        let id = id_bytes(&log_id).ok_or_else(missing)?;
        let held = self.get(&id).ok_or_else(missing)?;
        let folder = held.dir().join("events");
        let _permit = READERS.acquire().await.map_err(|_| LogsError::Stopping)?;
        let own = self.own;
        run_blocking(move || {
            let leader = held.inspect(own).0.leader;
            // The log may be removed meanwhile.
            let disk = FsDisk::existing(folder).map_err(LogError::Io)?;
            let entries = if from < until {
                read_damaged(&disk, &id, from..until, MAX_REPLICATED_BYTES)?
            } else {
                Vec::new()
            };
            let entries = entries.into_iter().map(RawEntry::encode).collect();
            Ok(FoundEntries { leader, entries, is_damaged: held.is_damaged() })
        })
        .await
    }
}
