//! The layout of the data folder for logs.
//!
//! ```text
//! DIR/lock                    held by the process that uses the folder
//! DIR/names                   which list of logs the node follows
//! DIR/starts                  the starts of this node and of its peers; detects an old or copied folder
//! DIR/log-scrub               how far the scrub is, and when the last one ended
//! DIR/removed                 ids of logs that were removed, one in a line
//! DIR/logs/NAME/log.json      what the log is
//! DIR/logs/NAME/known         what the log had: number of openings, position after the last safe entry
//! DIR/logs/NAME/late          there while this replica lacks events that it may have had before
//! DIR/logs/NAME/open          there while events are written that are not synced: the machine may lose them
//! DIR/logs/NAME/events/       segments, see docs/format-log.md
//! DIR/logs/NAME/quarantine/   events that this node had as the leader alone, and that were never committed
//! DIR/damaged/NAME-TIME/      a log that could not be read; the replica got it again from others
//! DIR/diverged/NAME-TIME/     a log that had events which the other replicas lack; health names it
//! DIR/new/                    emptied at each start
//! ```
//!
//! In folder names, a slash in the log's name becomes `%2F`. A second log with the same name gets the folder
//! `NAME.ID`. When a log moves to other nodes, its `log.json` stays and lists those nodes.
//!
//! Invariants:
//! - A log's folder is created and removed atomically, by a rename.
//! - Acknowledged events are deleted only with their log, or by its retention settings.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use net_disk::{Disk, DiskFile, FsDisk, sync_file, sync_folder};
use net_log::Known;
use serde::de::DeserializeOwned;

use crate::Manifest;
use crate::manifest::FORMAT;

/// Maximum size in bytes of a folder's name that are taken from a log's name.
const MAX_FOLDER_BYTES: usize = 160;
/// Maximum number of files in the quarantine of a log; the oldest go first.
const MAX_QUARANTINED: usize = 16;
/// Bytes of lines that one write adds to a quarantine.
const QUARANTINE_BUFFER_BYTES: usize = 64 << 10;

/// The layout of the data folder.
pub(crate) struct Files {
    folder: PathBuf,
}

/// Why a copy of a log is set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuarantineReason {
    /// Its files cannot be read.
    Damaged,
    /// A person has continued the log with another copy, which has all its events.
    Recovered,
    /// It has events that the other replicas lack.
    Diverged,
}

/// Replaces a small file as a whole, durably.
pub(crate) fn write_whole(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(bytes)?;
    sync_file(&file)?;
    fs::rename(new, path)?;
    path.parent().map_or(Ok(()), sync_folder)
}

/// Reads a JSON file that the node can do without. A damaged file is reported and counts as missing; `then`
/// says what follows from that.
pub(crate) fn read_or_report<T: DeserializeOwned>(path: &Path, then: &str) -> Option<T> {
    let read = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    let report = |error: &io::Error| {
        tracing::warn!(target: "net::logs", "the file {} is damaged: {error}. {then}", path.display());
    };
    read.inspect_err(report).ok()
}

fn folder_name(log: &str) -> String {
    let name = log.replace('/', "%2F");
    match name.get(..MAX_FOLDER_BYTES) {
        Some(start) if name.len() > MAX_FOLDER_BYTES => {
            let hash = blake3::hash(log.as_bytes()).to_hex();
            format!("{start}-{}", &hash[..32])
        }
        _ => name,
    }
}

/// Whether a data folder has logs in a format that this version no longer reads. Changes no file.
pub fn has_older_logs(folder: &Path) -> bool {
    let files = Files { folder: folder.to_owned() };
    let is_older = |dir: &PathBuf| files.read_manifest(dir).is_ok_and(|it| it.format < FORMAT);
    files.list().is_ok_and(|dirs| dirs.iter().any(is_older))
}

impl Files {
    pub(crate) fn open(folder: PathBuf) -> io::Result<Self> {
        let files = Self { folder };
        fs::create_dir_all(files.folder.join("logs"))?;
        match fs::remove_dir_all(files.folder.join("new")) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        fs::create_dir_all(files.folder.join("new"))?;
        sync_folder(&files.folder)?;
        Ok(files)
    }

    /// The folders of all logs.
    pub(crate) fn list(&self) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(self.folder.join("logs"))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                found.push(entry.path());
            }
        }
        found.sort();
        Ok(found)
    }

    /// The name of the log in a folder, for people; a long one is cut.
    pub(crate) fn log_name(dir: &Path) -> String {
        dir.file_name().unwrap_or_default().to_string_lossy().replace("%2F", "/")
    }

    pub(crate) fn read_manifest(&self, dir: &Path) -> io::Result<Manifest> {
        let manifest: Manifest = serde_json::from_slice(&fs::read(dir.join("log.json"))?)?;
        if manifest.format > FORMAT {
            let text =
                format!("log.json has format {}; this version reads {FORMAT}", manifest.format);
            return Err(io::Error::new(ErrorKind::InvalidData, text));
        }
        if super::id_bytes(&manifest.id).is_none() {
            return Err(io::Error::new(ErrorKind::InvalidData, "the id of the log is invalid"));
        }
        Ok(manifest)
    }

    /// Creates the folder of a log, durably.
    pub(crate) fn create(&self, manifest: &Manifest, is_late: bool) -> io::Result<PathBuf> {
        let mut name = folder_name(&manifest.name);
        let logs = self.folder.join("logs");
        if logs.join(&name).exists() {
            name = format!("{name}.{}", manifest.id);
        }
        let new = self.folder.join("new").join(&name);
        let dir = logs.join(&name);
        fs::create_dir_all(new.join("events"))?;
        let mut file = File::create(new.join("log.json"))?;
        file.write_all(&serde_json::to_vec_pretty(manifest)?)?;
        sync_file(&file)?;
        if is_late {
            sync_file(&File::create(new.join("late"))?)?;
        }
        sync_folder(&new)?;
        fs::rename(&new, &dir)?;
        sync_folder(&self.folder.join("logs"))?;
        Ok(dir)
    }

    /// Removes a log with its events.
    pub(crate) fn remove(&self, dir: &Path) -> io::Result<()> {
        let old = self.folder.join("new").join(dir.file_name().unwrap_or_default());
        fs::rename(dir, &old)?;
        sync_folder(&self.folder.join("logs"))?;
        fs::remove_dir_all(old)
    }

    /// Removes the events of a log that other nodes keep.
    pub(crate) fn remove_events(dir: &Path) -> io::Result<()> {
        for folder in ["events", "quarantine"] {
            match fs::remove_dir_all(dir.join(folder)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// The copies that were set aside because they had diverged, until a person deletes them.
    pub(crate) fn diverged(&self) -> Vec<PathBuf> {
        let found = fs::read_dir(self.folder.join("diverged")).into_iter().flatten().flatten();
        let mut found: Vec<PathBuf> = found.map(|entry| entry.path()).collect();
        found.sort();
        found
    }

    /// Keeps a log out of the way; returns where.
    pub(crate) fn move_to_quarantine(
        &self,
        dir: &Path,
        why: QuarantineReason,
    ) -> io::Result<PathBuf> {
        let damaged = self.folder.join(if why == QuarantineReason::Diverged {
            "diverged"
        } else {
            "damaged"
        });
        fs::create_dir_all(&damaged)?;
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let quarantined = damaged.join(format!("{name}-{}", net_clock::now().0));
        fs::rename(dir, &quarantined)?;
        sync_folder(&damaged)?;
        sync_folder(&self.folder.join("logs"))?;
        Ok(quarantined)
    }

    /// Remembers that a log was removed, so that replicas which were away remove it too.
    pub(crate) fn note_removed(&self, id: &[u8; 16]) -> io::Result<()> {
        let path = self.folder.join("removed");
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        writeln!(file, "{}", data_encoding::HEXLOWER.encode(id))?;
        sync_file(&file)?;
        sync_folder(&self.folder)
    }

    pub(crate) fn removed(&self) -> io::Result<BTreeSet<[u8; 16]>> {
        let path = self.folder.join("removed");
        let text = match fs::read(&path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            Err(error) => return Err(io::Error::other(format!("{}: {error}", path.display()))),
        };
        if text.lines().any(|line| super::id_bytes(line).is_none()) {
            tracing::warn!(
                target: "net::logs",
                "the file {} has damaged lines, which are ignored. If a removed log comes back, remove it again",
                path.display()
            );
        }
        Ok(text.lines().filter_map(super::id_bytes).collect())
    }
}

/// Writes down what the log is now.
pub(crate) fn write_manifest(dir: &Path, manifest: &Manifest) -> io::Result<()> {
    write_whole(&dir.join("log.json"), &serde_json::to_vec_pretty(manifest)?)
}

/// Notes that the replica in a folder must catch up before it votes.
pub(crate) fn note_late(dir: &Path) -> io::Result<()> {
    sync_file(&File::create(dir.join("late"))?)?;
    sync_folder(dir)
}

/// Whether the replica in a folder lacks events that it may have had before.
pub(crate) fn is_late(dir: &Path) -> bool {
    dir.join("late").exists()
}

/// The replica has caught up.
pub(crate) fn note_caught_up(dir: &Path) -> io::Result<()> {
    remove_mark(dir, "late")
}

fn remove_mark(dir: &Path, mark: &str) -> io::Result<()> {
    match fs::remove_file(dir.join(mark)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_folder(dir)),
    }
}

/// Notes that events are written from now on which are not synced. If that was noted already, the log was not
/// closed, and may lack the newest events: a replica that `is_shared` is late until it has caught up. An only
/// replica continues, since the log's settings accept that loss.
pub(crate) fn note_open(dir: &Path, is_shared: bool) -> io::Result<()> {
    let mark = if is_shared && dir.join("open").exists() { "late" } else { "open" };
    sync_file(&File::create(dir.join(mark))?)?;
    sync_folder(dir)
}

/// All events are synced.
pub(crate) fn note_closed(dir: &Path) -> io::Result<()> {
    remove_mark(dir, "open")
}

/// A file with events that were never committed, for people. It is there once there is an event.
pub(crate) struct Quarantine {
    folder: PathBuf,
    first: u64,
    file: Option<Arc<dyn DiskFile>>,
    /// Bytes in the file, and the lines that follow them.
    written: u64,
    lines: Vec<u8>,
}

impl Quarantine {
    pub(crate) fn new(dir: &Path, first: u64) -> Self {
        Self { folder: dir.join("quarantine"), first, file: None, written: 0, lines: Vec::new() }
    }

    fn create(&self) -> io::Result<Arc<dyn DiskFile>> {
        let disk = FsDisk::open(&self.folder)?;
        let kept = fs::read_dir(&self.folder)?.map(|entry| Ok(entry?.path()));
        let mut kept: Vec<PathBuf> = kept.collect::<io::Result<_>>()?;
        kept.sort();
        for old in kept.iter().take((kept.len() + 1).saturating_sub(MAX_QUARANTINED)) {
            fs::remove_file(old)?;
        }
        let name = format!("{}-{}.jsonl", net_clock::now().0, self.first);
        disk.create(&name, 0)
    }

    pub(crate) fn add(&mut self, line: &serde_json::Value) -> io::Result<()> {
        writeln!(self.lines, "{line}")?;
        if self.lines.len() < QUARANTINE_BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        let file = self.file.take().map_or_else(|| self.create(), Ok)?;
        self.file.insert(file).write_at(&self.lines, self.written)?;
        self.written += self.lines.len() as u64;
        self.lines.clear();
        Ok(())
    }

    pub(crate) fn end(mut self) -> io::Result<()> {
        if !self.lines.is_empty() {
            self.flush()?;
        }
        self.file.map_or(Ok(()), |file| file.sync_data())
    }
}

/// The last known end of the log; detects a stale or truncated copy.
pub(crate) fn read_known(dir: &Path) -> io::Result<Known> {
    let path = dir.join("known");
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Known::default()),
        Err(error) => return Err(io::Error::other(format!("{}: {error}", path.display()))),
    };
    let mut numbers = text.split_whitespace().map(str::parse);
    if let (Some(Ok(opening)), Some(Ok(next))) = (numbers.next(), numbers.next()) {
        return Ok(Known { opening, next });
    }
    let text = format!(
        "the file {} is damaged. It has no events: delete it, and restart the node",
        path.display()
    );
    Err(io::Error::new(ErrorKind::InvalidData, text))
}

/// Writes that down.
pub(crate) fn write_known(dir: &Path, known: Known) -> io::Result<()> {
    write_whole(&dir.join("known"), format!("{} {}\n", known.opening, known.next).as_bytes())
}

/// Bytes that the files of a log take.
pub(crate) fn size(dir: &Path) -> u64 {
    let files = fs::read_dir(dir.join("events")).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|found| found.blocks() * 512).sum()
}
