//! Puts the blobs and logs of a backup into a mesh.
//!
//! Invariant: each step can be repeated, so an interrupted restore continues.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::{BlobError, BlobHash, Blobs, KeepOptions, children_of};
use net_redex::consumers::state_log;
use net_redex::{Entry, Log, Logs, LogsError, Settings};
use net_types::Progress;
use tokio::sync::Semaphore;

use crate::index::Index;
use crate::limits::{PARALLEL_BLOBS, PARALLEL_LOGS, PARALLEL_PIECES};
use crate::lock::Lock;
use crate::manifest::{LogChunk, SavedBlob, SavedLog, decode};
use crate::reachability::Reachability;
use crate::records::split_records;
use crate::{Archive, BackupError, Manifest, RecordReader, Result};

/// Bytes and events of one append, unless a single entry has more.
const APPEND_SIZE: (usize, u64) = (1 << 20, 16_384);

/// A backup that is open for reading. Its chunks stay meanwhile.
pub struct Restore {
    /// The backup.
    pub manifest: Manifest,
    /// Counts the bytes that were restored.
    pub progress: Arc<Progress>,
    index: Arc<Index>,
    pieces: Semaphore,
    lock: Option<Lock>,
}

impl Restore {
    /// Opens a backup by its id, or the newest one.
    #[net_task::boxed]
    pub async fn open(archive: &Archive, id: Option<&str>) -> Result<Self> {
        let lock = archive.lock_to_read().await;
        let manifest = archive.find(id).await?;
        let index = Arc::new(Index::load(archive).await?);
        let pieces = Semaphore::new(PARALLEL_PIECES);
        Ok(Self { manifest, progress: Arc::default(), index, pieces, lock })
    }

    /// Lets old backups be removed again at once.
    #[net_task::boxed]
    pub async fn close(self) {
        if let Some(lock) = self.lock {
            lock.release().await;
        }
    }

    /// Fails if the archive lacks a chunk of the backup. Returns the compressed size of its chunks, which is
    /// about the least disk space that a restore needs. Reads no data.
    pub(crate) async fn check(&self) -> Result<u64> {
        let none = HashSet::new();
        let reach = Reachability::new(&self.index, &none);
        if !reach.is_whole(&self.manifest).await? {
            return Err(BackupError::Damaged(format!(
                "parts of the backup {} are missing",
                self.manifest.id
            )));
        }
        let first = reach.needed().into_iter().filter_map(|hash| self.index.addresses(&hash).pop());
        Ok(first.map(|address| u64::from(self.index.slot(address).len)).sum())
    }

    /// The records of the rows; none for the backup of a mesh.
    pub fn rows(&self) -> RecordReader {
        let rows = self.manifest.rows.as_ref().map(|rows| rows.records);
        RecordReader::new(self.index.clone(), &rows.unwrap_or_default())
    }

    fn advance(&self, bytes: u64) {
        self.progress.done.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Stores one piece. Returns its children.
    async fn piece(&self, blobs: &Blobs, hash: BlobHash) -> Result<Vec<BlobHash>> {
        let _permit = self.pieces.acquire().await;
        let bytes = self.index.read(&hash).await?;
        let is_node = self.index.kind(&hash) == Some(true);
        blobs.put_piece(bytes.clone(), is_node).await?;
        let children = Some(bytes).filter(|_| is_node).and_then(children_of);
        Ok(children.into_iter().flatten().map(|part| part.hash).collect())
    }

    async fn store(&self, blobs: &Blobs, hash: BlobHash, names: &[KeepOptions]) -> Result<()> {
        let mut level = vec![hash];
        let mut seen = HashSet::new();
        // A single piece is stored as quickly as it is asked for.
        if self.index.kind(&hash) == Some(true) && blobs.has_piece(hash).await? {
            level.clear();
        }
        while !level.is_empty() {
            let pieces = iter(level).map(|piece| self.piece(blobs, piece));
            level = pieces.buffer_unordered(PARALLEL_PIECES).try_concat().await?;
            level.retain(|piece| seen.insert(*piece));
        }
        for options in names {
            blobs.keep_eventually(hash, options).await?;
        }
        Ok(())
    }

    /// Stores a blob of the backup, and keeps it by a name. Run it within [`Blobs::uploading`].
    #[net_task::boxed]
    pub async fn blob(&self, blobs: &Blobs, hash: BlobHash, name: &str) -> Result<()> {
        self.store(&blobs.for_system(), hash, &[KeepOptions::named(name)]).await
    }

    async fn saved_blob(&self, blobs: &Blobs, blob: SavedBlob) -> Result<()> {
        let names: Vec<_> =
            blob.names.into_iter().map(|(name, replicas)| KeepOptions { name, replicas }).collect();
        // A system's name would get three copies at least.
        let blobs = if names.iter().all(|it| matches!(it.replicas, 1 | 2)) {
            blobs.clone()
        } else {
            blobs.for_system()
        };
        match self.store(&blobs.for_team(blob.team.as_deref()), blob.hash, &names).await {
            // One disk has all data now, and a team's quota of it may be too small.
            Err(BackupError::Blobs(BlobError::QuotaExceeded(_))) => {
                self.store(&blobs, blob.hash, &names).await?;
            }
            stored => stored?,
        }
        self.advance(blob.bytes);
        Ok(())
    }

    /// Restores the blobs, each with the names that `rename` gives for its saved names. Returns their number.
    pub async fn blobs(
        &self,
        blobs: &Blobs,
        rename: &(dyn Fn(BlobHash, &str) -> Option<String> + Sync),
        is_dry: bool,
    ) -> Result<u64> {
        let mut list = RecordReader::new(self.index.clone(), &self.manifest.blobs);
        let mut count = 0;
        while let Some(records) = list.next().await? {
            let mut saved =
                records.iter().map(|record| decode(record)).collect::<Result<Vec<SavedBlob>>>()?;
            for SavedBlob { hash, names, .. } in &mut saved {
                *names = names
                    .iter()
                    .filter_map(|(name, copies)| Some((rename(*hash, name)?, *copies)))
                    .collect();
            }
            saved.retain(|blob| !blob.names.is_empty());
            count += saved.len() as u64;
            if !is_dry && !saved.is_empty() {
                let stored = iter(saved).map(|blob| self.saved_blob(blobs, blob));
                blobs
                    .uploading(stored.buffer_unordered(PARALLEL_BLOBS).try_collect::<()>())
                    .await?;
            }
        }
        Ok(count)
    }

    async fn saved_logs(&self) -> Result<Vec<SavedLog>> {
        RecordReader::new(self.index.clone(), &self.manifest.logs).all().await
    }

    /// The names of the logs, without the logs of daemons and of the mesh itself.
    #[net_task::boxed]
    pub async fn log_names(&self) -> Result<Vec<String>> {
        let names = self.saved_logs().await?.into_iter().map(|log| log.manifest.name);
        Ok(names.filter(|name| !is_internal(name)).collect())
    }

    async fn entries(&self, chunk: &LogChunk) -> Result<Vec<Entry>> {
        let records = split_records(self.index.read(&chunk.hash).await?)?;
        Ok(records.into_iter().map(Entry::decode).collect::<core::result::Result<_, _>>()?)
    }

    /// The end of a log. Fails unless the backup continues it.
    async fn end_of(&self, log: &Log, saved: &SavedLog) -> Result<u64> {
        let at = log.end().await?;
        let is_continued =
            match (newest_entry(log, at).await?, saved.chunks.iter().find(|it| it.end >= at)) {
                _ if at > saved.end => false,
                (None, _) => at == 0 || saved.chunks.is_empty(),
                (Some(newest), Some(chunk)) => self.entries(chunk).await?.contains(&newest),
                (Some(_), None) => true,
            };
        is_continued.then_some(at).ok_or_else(|| exists(log, "has other events"))
    }

    /// Appends the entries that a log lacks. Fails if it has other events than the backup.
    async fn fill(&self, log: &Log, saved: &SavedLog, has_gap: bool) -> Result<()> {
        let mut at = self.end_of(log, saved).await?;
        let mut last = None;
        let mut has_trimmed_events = false;
        for chunk in &saved.chunks {
            if chunk.end >= at {
                let mut entries = self.entries(chunk).await?;
                last = entries.last().cloned();
                entries.retain(|entry| entry.end() > at.max(saved.first));
                has_trimmed_events |= entries.first().is_some_and(|it| it.first() < saved.first);
                for batch in batches(&entries) {
                    at = log.import(at, batch).await?;
                }
            }
            self.advance(chunk.bytes);
        }
        if saved.end > 0 && (has_gap || at < saved.end) {
            match log.import(at, &[Entry::closing(last.as_ref(), saved.end, has_gap)]).await {
                // An earlier attempt has appended it.
                Err(LogsError::Storage(_)) if log.end().await? == saved.end && at == saved.end => {}
                done => drop(done?),
            }
        }
        if has_trimmed_events && !log.name().starts_with("sys/") {
            log.trim(saved.first).await?;
        }
        Ok(())
    }

    /// Restores one log into a running mesh, as a new log with the name `new`. Returns its first and its next
    /// sequence number.
    #[net_task::boxed]
    pub async fn log(
        &self,
        logs: &Logs,
        name: &str,
        new: &str,
        is_dry: bool,
    ) -> Result<(u64, u64)> {
        if is_internal(name) || is_internal(new) {
            return Err(BackupError::Invalid(
                "only a whole restore brings daemons and logs of the mesh back".into(),
            ));
        }
        let saved = self
            .saved_logs()
            .await?
            .into_iter()
            .find(|log| log.manifest.name.eq_ignore_ascii_case(name));
        let absent = || {
            BackupError::NotFound(format!("the backup {} has no log {name:?}", self.manifest.id))
        };
        let saved = saved.ok_or_else(absent)?;
        match logs.status(new).await {
            Err(LogsError::NotFound { .. }) => {}
            status => {
                let first = status?.log.first;
                let log = logs.open(new).await?;
                if first > saved.first {
                    return Err(exists(&log, &format!("has dropped its events before {first}")));
                }
                self.end_of(&log, &saved).await?;
            }
        }
        if !is_dry {
            self.progress
                .total
                .store(saved.chunks.iter().map(|it| it.bytes).sum(), Ordering::Relaxed);
            let old = &saved.manifest;
            let replicas = if old.wanted == 0 { old.settings.replicas } else { 0 };
            let log =
                logs.open_or_create(new, Settings { replicas, ..old.settings.clone() }).await?;
            self.fill(&log, &saved, false).await?;
            self.groups(logs, &log, &saved).await?;
        }
        Ok((saved.first, saved.end))
    }

    /// Gives a restored log its consumer groups, unless it has some already.
    async fn groups(&self, logs: &Logs, log: &Log, saved: &SavedLog) -> Result<()> {
        let old = state_log(&saved.manifest.id);
        let all = self.saved_logs().await?;
        let Some(state) = all.iter().find(|it| it.manifest.name == old) else { return Ok(()) };
        let new = logs.open_or_create(&state_log(log.id()), Settings::default()).await?;
        match self.fill(&new, state, false).await {
            Err(BackupError::Exists(_)) => return Ok(()),
            filled => filled?,
        }
        // The state may be newer than the saved events. New events will get the numbers between.
        for group in log.groups().await?.iter().filter(|it| it.next > saved.end) {
            log.reset_group(
                &group.group,
                net_redex::Position::Event(group.position.min(saved.end)),
            )
            .await?;
        }
        Ok(())
    }

    /// Restores all blobs and logs on the first node of a new mesh, before it runs daemons.
    pub(crate) async fn all(&self, logs: &Logs, blobs: &Blobs) -> Result<()> {
        self.progress.total.store(self.manifest.bytes, Ordering::Relaxed);
        self.advance(self.manifest.rows.as_ref().map_or(0, |rows| rows.records.bytes));
        let restore = |saved: SavedLog| async move {
            self.fill(&logs.recreate(&saved.manifest).await?, &saved, true).await
        };
        iter(self.saved_logs().await?)
            .map(restore)
            .buffer_unordered(PARALLEL_LOGS)
            .try_collect::<()>()
            .await?;
        self.blobs(blobs, &|_, name| Some(name.to_owned()), false).await?;
        for (prefix, policy) in &self.manifest.policies {
            blobs.set_policy_eventually(prefix, policy.clone()).await?;
        }
        Ok(())
    }
}

fn is_internal(log: &str) -> bool {
    ["sys/", "daemon/"].iter().any(|prefix| log.to_ascii_lowercase().starts_with(prefix))
}

fn exists(log: &Log, obstacle: &str) -> BackupError {
    let name = log.name();
    BackupError::Exists(format!(
        "the log {name} exists and {obstacle}. Pass --as NEW_NAME, or remove it"
    ))
}

/// The entry with the event before `end`, if the log keeps it.
async fn newest_entry(log: &Log, end: u64) -> Result<Option<Entry>> {
    let mut entries = log.entries(end.saturating_sub(1), end);
    while let Some(mut entries) = entries.next().await? {
        if let Some(entry) = entries.pop() {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

/// Divides entries among appends.
fn batches(mut entries: &[Entry]) -> Vec<&[Entry]> {
    let mut batches = Vec::new();
    while !entries.is_empty() {
        let mut bytes = 0;
        let mut events = 0;
        let fits = |entry: &&Entry| {
            (bytes, events) = (bytes + entry.bytes().len(), events + entry.end() - entry.first());
            bytes <= APPEND_SIZE.0 && events <= APPEND_SIZE.1
        };
        let (batch, rest) = entries.split_at(entries.iter().take_while(fits).count().max(1));
        batches.push(batch);
        entries = rest;
    }
    batches
}
