//! Copies the events of logs that the last backup lacks. See [`net_daemons::backup`] for the ends of the logs.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::BlobHash;
use net_daemons::backup::{Step, cut, daemon_of};
use net_redex::{Entry, Log, LogSummary, LogsError};
use net_types::lock;

use super::Reading;
use crate::limits::PARALLEL_LOGS;
use crate::manifest::{LogChunk, SavedLog, encode};
use crate::records::push_record;
use crate::{BackupError, RecordReader, RecordWriter, Result};

/// Bytes at which a chunk of entries ends.
const CHUNK_BYTES: usize = 1 << 20;

/// A log that is being copied.
struct Copy {
    /// `None` once it cannot be read.
    log: Option<Log>,
    saved: SavedLog,
    is_removed: bool,
}

fn hash_of(entry: &Entry) -> BlobHash {
    BlobHash::of(entry.bytes(), false)
}

/// The manifest of a log as a restore needs it.
fn definition(log: LogSummary) -> net_redex::Manifest {
    let mut manifest = net_redex::Manifest { members: Vec::new(), change: None, ..log.manifest };
    if let Some(replicas) = log.set_replicas {
        (manifest.settings.replicas, manifest.wanted) = (replicas, 0);
    }
    manifest
}

impl SavedLog {
    fn is_history(&self) -> bool {
        daemon_of(&self.manifest.name).is_some()
    }

    /// Returns the steps of a daemon in an entry of its history.
    fn note(&mut self, entry: &Entry) -> Result<Vec<Step>> {
        let events = if self.is_history() { entry.events()? } else { Vec::new() };
        let events = (entry.first()..).zip(events);
        Ok(events
            .filter_map(|(seq, event)| self.links.note((&self.manifest.id, seq), &event))
            .collect())
    }

    /// Forgets the events before `first`.
    fn trim(&mut self, first: u64) {
        self.first = self.first.max(first);
        self.end = self.end.max(first);
        self.chunks.retain(|chunk| chunk.end > first);
    }

    /// Whether a log still has these events. A recovery or a restore may have given it others.
    async fn is_continued_by(&self, log: &Log, end: u64) -> Result<bool> {
        if self.chunks.is_empty() || self.end > end {
            return Ok(false);
        }
        let mut entries = log.entries(self.end - 1, self.end);
        while let Some(entries) = entries.next().await? {
            if let Some(entry) = entries.first() {
                return Ok(self.last_entry == Some(hash_of(entry)));
            }
        }
        Ok(false)
    }
}

impl Reading<'_> {
    /// The logs of the newest backup by their ids, as far as the archive still has their chunks.
    async fn earlier_logs(&self) -> Result<BTreeMap<String, SavedLog>> {
        let index = &self.writer.index;
        let origin = lock(&self.manifest).origin.clone();
        let earlier = index.archive.list().await?.into_iter().filter_map(|(_, manifest)| manifest);
        let Some(parent) = earlier.max_by_key(|it| (it.origin == origin, it.created_ms)) else {
            return Ok(BTreeMap::new());
        };
        let mut logs: Vec<SavedLog> =
            match RecordReader::new(index.clone(), &parent.logs).all().await {
                Err(BackupError::Damaged(_) | BackupError::Invalid(_)) => Vec::new(),
                logs => logs?,
            };
        logs.retain(|log| log.chunks.iter().all(|chunk| self.writer.kind(&chunk.hash).is_some()));
        Ok(logs.into_iter().map(|log| (log.manifest.id.clone(), log)).collect())
    }

    /// The value of some work on a log. If the log cannot be read, the backup keeps what it has of it.
    async fn attempt<T>(&self, copy: &mut Copy, done: Result<T>) -> Result<Option<T>> {
        let error = match done {
            Ok(value) => return Ok(Some(value)),
            Err(BackupError::Logs(error)) => error,
            Err(error) => return Err(error),
        };
        // This fails if the node that is asked is gone.
        let (listed, _) = self.source.logs.list().await?;
        let SavedLog { manifest, end, .. } = &copy.saved;
        copy.log = None;
        copy.is_removed =
            listed.iter().all(|log| log.manifest.id != manifest.id || log.is_nameless);
        if !copy.is_removed {
            self.note_gap(format!("the log {} from event {end} on: {error}", manifest.name));
        }
        Ok(None)
    }

    /// Opens a log, and finds the events that the last backup has already. Returns its end too.
    async fn open(&self, summary: LogSummary, earlier: Option<SavedLog>) -> Result<(Copy, u64)> {
        let first = summary.first;
        let manifest = definition(summary);
        let mut saved =
            SavedLog { manifest: manifest.clone(), ..earlier.clone().unwrap_or_default() };
        // No replica has told the settings.
        if let Some(earlier) = earlier.filter(|_| manifest.format == 0) {
            saved.manifest = earlier.manifest;
        }
        let open = async {
            let log = self.source.logs.open(&manifest.name).await?;
            if log.id() != manifest.id {
                return Err(LogsError::Replaced { name: manifest.name.clone() }.into());
            }
            let end = log.end().await?;
            // `Log::status` waits for dead replicas, so only a manifest without a format needs it.
            let told =
                if manifest.format == 0 { Some(definition(log.status().await?.log)) } else { None };
            Ok((saved.is_continued_by(&log, end).await?, log, end, told))
        };
        let opened = open.await;
        let mut copy = Copy { log: None, saved, is_removed: false };
        let Some((is_continued, log, end, told)) = self.attempt(&mut copy, opened).await? else {
            return Ok((copy, 0));
        };
        let manifest = told.unwrap_or(manifest);
        copy.saved =
            SavedLog { manifest, ..if is_continued { copy.saved } else { SavedLog::default() } };
        copy.saved.trim(first.min(end));
        self.advance(copy.saved.chunks.iter().map(|chunk| chunk.bytes).sum());
        Ok((Copy { log: Some(log), ..copy }, end))
    }

    /// Opens the histories of daemons, or the other logs.
    async fn open_all(
        &self,
        earlier: &mut BTreeMap<String, SavedLog>,
        histories: bool,
    ) -> Result<Vec<(Copy, u64)>> {
        let (mut listed, _) = self.source.logs.list().await?;
        listed
            .retain(|log| !log.is_nameless && daemon_of(&log.manifest.name).is_some() == histories);
        let listed: Vec<_> =
            listed.into_iter().map(|log| (earlier.remove(&log.manifest.id), log)).collect();
        iter(listed)
            .map(|(saved, log)| self.open(log, saved))
            .buffered(PARALLEL_LOGS)
            .try_collect()
            .await
    }

    /// Adds the entries of one chunk to a saved log.
    async fn save_chunk(&self, saved: &mut SavedLog, entries: Vec<Entry>) -> Result<()> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let mut chunk = Vec::new();
        entries.iter().for_each(|entry| push_record(&mut chunk, entry.bytes()));
        let bytes = chunk.len() as u64;
        let hash = self.writer.add_data(chunk).await?;
        // The log may have dropped the events between.
        saved.trim(if first.follows() > saved.end { first.follows() } else { 0 });
        saved.chunks.push(LogChunk { hash, end: last.end(), bytes });
        (saved.end, saved.last_entry) = (last.end(), Some(hash_of(last)));
        entries.iter().try_for_each(|entry| saved.note(entry).map(drop))?;
        self.advance(bytes);
        Ok(())
    }

    async fn read_until(&self, log: &Log, saved: &mut SavedLog, end: u64) -> Result<()> {
        let mut reader = log.entries(saved.end, end);
        let mut chunk = Vec::<Entry>::new();
        let mut bytes = 0;
        while let Some(entries) = reader.next().await? {
            for entry in entries {
                if bytes >= CHUNK_BYTES
                    || chunk.last().is_some_and(|last| last.end() != entry.follows())
                {
                    self.save_chunk(saved, std::mem::take(&mut chunk)).await?;
                    bytes = 0;
                }
                bytes += entry.bytes().len();
                chunk.push(entry);
            }
        }
        self.save_chunk(saved, chunk).await?;
        // All events up to the end were dropped.
        saved.trim(if saved.end < end { end } else { 0 });
        Ok(())
    }

    /// Copies a log up to an end, and for a history the blobs that it needs: its daemon releases them soon.
    async fn extend(&self, (mut copy, end): (Copy, u64)) -> Result<Copy> {
        if let Some(log) = copy.log.clone() {
            let read = self.read_until(&log, &mut copy.saved, end).await;
            self.attempt(&mut copy, read).await?;
        }
        for (blob, _) in copy.saved.links.blobs("") {
            match self.save_blob(blob, 0).await {
                // The list of blobs reports it.
                Ok(()) | Err(BackupError::Blobs(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(copy)
    }

    async fn extend_all(&self, logs: Vec<(Copy, u64)>) -> Result<Vec<Copy>> {
        iter(logs).map(|log| self.extend(log)).buffered(PARALLEL_LOGS).try_collect().await
    }

    /// The steps that a history has got since it was copied.
    async fn later_steps(&self, mut copy: Copy) -> Result<(Copy, Vec<Step>)> {
        let Some(log) = copy.log.clone() else { return Ok((copy, Vec::new())) };
        let mut later = SavedLog { chunks: Vec::new(), ..copy.saved.clone() };
        let read = async {
            let mut reader = log.entries(later.end, log.end().await?);
            let mut steps = Vec::new();
            while let Some(entries) = reader.next().await? {
                for entry in entries {
                    steps.extend(later.note(&entry)?);
                }
            }
            Ok(steps)
        };
        let steps = read.await;
        let steps = self.attempt(&mut copy, steps).await?;
        Ok((copy, steps.unwrap_or_default()))
    }

    /// Copies all logs, and writes their list. Returns the blobs that daemons need.
    pub(super) async fn save_logs(&self) -> Result<BTreeSet<(BlobHash, String)>> {
        let mut earlier = self.earlier_logs().await?;
        let histories = self.extend_all(self.open_all(&mut earlier, true).await?).await?;
        let others = self.open_all(&mut earlier, false).await?;
        let later = iter(histories).map(|copy| self.later_steps(copy)).buffered(PARALLEL_LOGS);
        let (histories, steps): (Vec<Copy>, Vec<Vec<Step>>) = later.try_collect().await?;
        let histories = histories.into_iter().map(|copy| {
            let end = copy.saved.end;
            (copy, end)
        });
        let mut all: Vec<(Copy, u64)> = histories.chain(others).collect();
        let mut ends =
            all.iter().map(|(copy, end)| (copy.saved.manifest.id.clone(), *end)).collect();
        cut(&mut ends, steps.concat());
        all.iter_mut().for_each(|(copy, end)| *end = ends[&copy.saved.manifest.id]);
        let mut list = RecordWriter::new(self.writer.clone());
        let mut blobs = BTreeSet::new();
        for Copy { saved, is_removed, .. } in self.extend_all(all).await? {
            // A log without settings has its gap in the manifest.
            if is_removed || saved.manifest.format == 0 {
                continue;
            }
            let name = &saved.manifest.name;
            list.push(name.as_bytes(), &encode(&saved)).await?;
            blobs.extend(daemon_of(name).into_iter().flat_map(|daemon| saved.links.blobs(daemon)));
            let mut manifest = lock(&self.manifest);
            manifest.bytes += saved.chunks.iter().map(|chunk| chunk.bytes).sum::<u64>();
            manifest.daemon_count += u64::from(saved.is_history());
            manifest.log_count += u64::from(!saved.is_history() && !name.starts_with("sys/"));
        }
        let logs = list.finish().await?;
        lock(&self.manifest).logs = logs;
        Ok(blobs)
    }
}
