//! Connects a replica's Raft state machine to its log files.
//!
//! Invariants:
//! - After a failed write, the replica stays inactive until the node restarts.
//! - Truncated entries are copied to the quarantine first.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use data_encoding::BASE64;
use net_log::{Completion, EntryId, Log, LogEntry, LogError, RecordKind, StoredVote, Until};
use net_node::wall_clock;
use net_replica::{Epoch, Members};
use net_types::{UnixMillis, lock_for_disk};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

use super::dedup::Recent;
use super::driver::Driver;
use super::files;
use super::quota::ReplicaQuota;
use crate::batch::{self, AppendId, Head};
use crate::seek::{Expired, head_before, head_of, locate_event, start};
use crate::{LogsError, Manifest};

/// Entries, and bytes of them, that are looked at for repeated appends when a log is opened.
const RECENT_AT_START: (u64, u64) = (16_384, 8 << 20);
/// Maximum time by which a clock may run back before new entries have times before old ones.
const MAX_SETBACK_MS: u64 = 3_600_000;
/// Bytes of entries that are set aside at once.
const QUARANTINE_CHUNK_BYTES: usize = 1 << 20;

/// What a replica hears from elsewhere. As much is under way as it asked for.
#[derive(Debug)]
pub(crate) enum ReplicaInput {
    /// Entries up to this one are stored.
    Stored(EntryId),
    /// The vote is stored.
    Vote(StoredVote),
    /// The files cannot be written.
    Failed(String),
    /// Entries for another replica were read.
    Read(net_node::NodeId, u64, Vec<LogEntry>),
    /// Entries before a position are to be dropped.
    Expired(Expired),
    /// The members are stored.
    Members(Members),
}

/// Tells that something is stored.
pub(crate) enum Done {
    /// Tells a replica.
    News(UnboundedSender<ReplicaInput>, ReplicaInput),
    /// Tells a replica on the writer's thread that entries are stored.
    Direct(Weak<Driver>, UnboundedSender<ReplicaInput>, EntryId),
    /// Tells who waits until nothing is written any more.
    Idle(oneshot::Sender<()>),
}

impl Completion for Done {
    fn complete(self, result: io::Result<()>) {
        // Who is told may have ended.
        match (self, result) {
            (Self::News(news, what), Ok(())) => drop(news.send(what)),
            (Self::Direct(driver, _, id), Ok(())) => {
                if let Some(driver) = driver.upgrade() {
                    driver.stored(id);
                }
            }
            (Self::News(news, _) | Self::Direct(_, news, _), Err(error)) => {
                drop(news.send(ReplicaInput::Failed(error.to_string())));
            }
            (Self::Idle(done), _) => drop(done.send(())),
        }
    }
}

/// The log of one replica on disk.
pub(crate) struct Disk {
    pub(crate) log: Log<Done>,
    pub(crate) dir: PathBuf,
    news: UnboundedSender<ReplicaInput>,
    until: Until,
    /// The head of the last entry.
    pub(crate) tip: Head,
    pub(crate) recent: Recent,
    pub(crate) quota: ReplicaQuota,
    pub(crate) failure: Option<String>,
    /// Set while a caller appends on its own thread.
    pub(super) direct: Option<Weak<Driver>>,
    /// Whether something was written that no sync was asked for.
    is_unsynced: bool,
    manifest: Arc<Manifest>,
    /// The newest members that are written. Writes may end in another order than they began.
    written: Arc<Mutex<Epoch>>,
}

impl Disk {
    pub(crate) fn new(
        log: Log<Done>,
        dir: PathBuf,
        manifest: Arc<Manifest>,
        news: UnboundedSender<ReplicaInput>,
        until: Until,
        quota: ReplicaQuota,
    ) -> Result<Self, LogsError> {
        let end = log.last().map_or(0, |id| id.index + 1);
        let tip = head_before(&log, end)?.unwrap_or_default();
        let mut disk = Self {
            dir,
            news,
            until,
            tip,
            recent: Recent::starting(&manifest.name, UnixMillis::default()),
            quota,
            failure: None,
            direct: None,
            is_unsynced: false,
            manifest,
            written: Arc::default(),
            log,
        };
        let first = start(&disk.log);
        let newest = disk.log.newest_within(RECENT_AT_START.1);
        let mut from = end.saturating_sub(RECENT_AT_START.0).max(newest).max(first);
        if from > 0
            && let Some(entry) = disk.log.read(from..end, 0)?.first()
        {
            disk.recent = Recent::starting(&disk.manifest.name, head_of(entry)?.time);
        }
        while from < end {
            for entry in disk.log.read(from..end, 1 << 20)? {
                disk.note(&entry)?;
                from = entry.id.index + 1;
            }
        }
        Ok(disk)
    }

    fn note(&mut self, entry: &LogEntry) -> Result<(), LogsError> {
        let head = head_of(entry)?;
        self.tip = head;
        self.recent.add(entry.id, head);
        Ok(())
    }

    /// The entry of an append that was done. An append that names its position is found as long as the log
    /// keeps it.
    pub(crate) fn done(
        &self,
        id: &AppendId,
        at: Option<u64>,
    ) -> Result<Option<(EntryId, Head)>, LogsError> {
        let Some(at) = at.filter(|at| *at < self.tip.end() && !self.recent.reaches(*at)) else {
            return Ok(self.recent.get(id));
        };
        let index = locate_event(&self.log, self.log.last().map_or(0, |last| last.index + 1), at)?;
        let Some(entry) = self.log.read(index..index + 1, 0)?.into_iter().next() else {
            return Ok(None);
        };
        let found = Some((entry.id, head_of(&entry)?)).filter(|(_, head)| head.id == *id);
        Ok(found.or_else(|| self.recent.get(id)))
    }

    /// The head of an entry with events that are appended now.
    pub(crate) fn next_head(&self, id: AppendId, count: u64) -> Head {
        // Times do not fall when a clock is set back a little. If it was far ahead, they must: events that seem
        // to come from the future would be kept for too long.
        let now = wall_clock();
        let last = self.tip.time;
        let is_ahead = last.0 > now.0.saturating_add(MAX_SETBACK_MS);
        self.tip.then(if is_ahead { now } else { now.max(last) }, id, count)
    }

    /// Has what was written synced soon.
    pub(crate) fn sync(&mut self) {
        self.is_unsynced = false;
        self.log.request_sync();
    }

    pub(crate) fn is_unsynced(&self) -> bool {
        self.is_unsynced
    }

    fn check(&mut self, result: Result<(), LogsError>) {
        if let Err(error) = result {
            self.failure.get_or_insert(error.to_string());
        }
    }

    fn move_to_quarantine(&self, from: u64) -> Result<(), LogsError> {
        let mut file = files::Quarantine::new(&self.dir, from);
        let mut next = from;
        loop {
            let entries = self.log.read(next..u64::MAX, QUARANTINE_CHUNK_BYTES)?;
            let Some(last) = entries.last() else { break };
            next = last.id.index + 1;
            for entry in entries {
                let (head, events) = batch::decode(&entry.payload)
                    .map_err(|error| LogsError::Storage(error.to_string()))?;
                for (seq, event) in (head.first..).zip(events) {
                    let line = match std::str::from_utf8(&event) {
                        Ok(text) => serde_json::json!({ "seq": seq, "event": text }),
                        Err(_) => {
                            serde_json::json!({ "seq": seq, "base64": BASE64.encode(&event) })
                        }
                    };
                    file.add(&line).map_err(|error| LogsError::Storage(error.to_string()))?;
                }
            }
        }
        file.end().map_err(|error| LogsError::Storage(error.to_string()))
    }
}

impl net_replica::Store for Disk {
    fn last(&self) -> Option<EntryId> {
        self.log.last()
    }

    fn purged(&self) -> Option<EntryId> {
        self.log.purged()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.log.term(index)
    }

    fn checksum(&self, index: u64) -> Bytes {
        self.log.hash(index).map(|hash| Bytes::copy_from_slice(&hash)).unwrap_or_default()
    }

    fn opening(&self, id: EntryId, is_recovery: bool) -> LogEntry {
        let head = self.next_head(AppendId::default(), 0);
        let payload = if is_recovery { head.after_recovery() } else { head }.encode(&[]);
        LogEntry { id, kind: RecordKind::Command, payload }
    }

    fn append(&mut self, entries: Vec<LogEntry>) {
        let Some(last) = entries.last().map(|entry| entry.id) else { return };
        let noted = entries.iter().try_for_each(|entry| self.note(entry));
        let done = match self.direct.take() {
            Some(driver) => Done::Direct(driver, self.news.clone(), last),
            None => Done::News(self.news.clone(), ReplicaInput::Stored(last)),
        };
        self.is_unsynced = self.until == Until::Written;
        let result = noted.and_then(|()| Ok(self.log.append_until(entries, self.until, done)?));
        self.quota.count_growth(&self.log);
        self.check(result);
    }

    fn truncate(&mut self, from: u64) {
        let result = self.move_to_quarantine(from).and_then(|()| {
            self.log.truncate(from)?;
            self.recent.truncate(from);
            self.tip = head_before(&self.log, from)?.unwrap_or_default();
            Ok(())
        });
        self.check(result);
    }

    fn purge(&mut self, index: u64) {
        let term = self.log.term(index);
        let purged = term.map_or(Ok(()), |term| self.log.purge(EntryId { term, index }));
        self.quota.count(&self.log);
        self.check(purged.map_err(|error: LogError| error.into()));
    }

    fn skip(&mut self, to: EntryId, checksum: &[u8]) {
        let Ok(hash) = checksum.try_into() else {
            return self.check(Err(LogsError::Storage("the leader sent no checksum".to_owned())));
        };
        let result = self.log.purge_with(to, hash).map_err(Into::into);
        self.quota.count(&self.log);
        self.check(result);
    }

    fn save_vote(&mut self, vote: StoredVote) {
        let done = Done::News(self.news.clone(), ReplicaInput::Vote(vote));
        let result = self.log.save_vote(vote, done).map_err(Into::into);
        self.check(result);
    }
    fn save_members(&mut self, members: &Members) {
        let dir = self.dir.clone();
        let manifest = self.manifest.with(members);
        let news = self.news.clone();
        let written = self.written.clone();
        let members = members.clone();
        net_task::spawn_blocking(move || {
            let mut written = lock_for_disk(&written);
            if members.epoch > *written {
                if let Err(error) = files::write_manifest(&dir, &manifest) {
                    let _ = news.send(ReplicaInput::Failed(error.to_string()));
                    return;
                }
                *written = members.epoch;
            }
            let _ = news.send(ReplicaInput::Members(members));
        });
    }
}
