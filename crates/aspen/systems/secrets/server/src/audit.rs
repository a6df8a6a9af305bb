//! A file of the audit log, and the thread that writes it. `audit_trail.rs` says which lines a call has.
//!
//! Invariant: the file has only whole lines.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use net_disk::DiskUsage;
use net_types::lock;
use serde::Serialize;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::oneshot;

use crate::Failure;

/// The file in the data folder.
pub(crate) const FILE: &str = "secrets-audit.jsonl";
/// The file for calls without a valid token.
pub(crate) const REFUSED_FILE: &str = "secrets-refused.jsonl";
/// Number of bytes after which a new file begins, by default.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// A file takes at most one of so many parts of a small disk, so that calls cannot fill it.
const DISK_PARTS: u64 = 512;
/// Files that are kept: the current one, `.1`, `.2` and so on.
const KEPT: u32 = 8;
/// Maximum number of lines that wait. More calls wait for them.
const MAX_WAITING: usize = 1_024;

type Written = oneshot::Sender<bool>;

/// One log of a node.
pub(crate) struct Audit {
    lines: Sender<(Vec<u8>, Written)>,
    is_writable: Arc<Mutex<Option<bool>>>,
}

pub(crate) fn failure() -> Failure {
    Failure {
        status: 500,
        text: format!(
            "the audit log {FILE} cannot be written. Free space in the data folder, or see the node's log"
        ),
    }
}

impl Audit {
    /// Starts the thread that writes. It ends with this value. `bytes` is the space for all of its files.
    pub(crate) fn start(folder: &Path, file: &str, bytes: Option<u64>) -> io::Result<Self> {
        let (lines, waiting) = channel(MAX_WAITING);
        let is_writable = Arc::<Mutex<_>>::default();
        let path = folder.join(file);
        let noted = is_writable.clone();
        let of_disk = DiskUsage::of(folder).map_or(u64::MAX, |disk| disk.total_bytes / DISK_PARTS);
        let max_bytes = bytes.map_or(MAX_FILE_BYTES.min(of_disk), |all| all / u64::from(KEPT));
        let work = move || LogFile { path, file: None, bytes: 0, max_bytes }.run(waiting, &noted);
        std::thread::Builder::new().name("audit".to_owned()).spawn(work)?;
        Ok(Self { lines, is_writable })
    }

    /// Whether the last line was written; `None` before the first line.
    pub(crate) fn is_writable(&self) -> Option<bool> {
        *lock(&self.is_writable)
    }

    /// Writes a line.
    pub(crate) async fn note(&self, entry: &(impl Serialize + Sync)) -> Result<(), Failure> {
        let mut line = serde_json::to_vec(entry).map_err(|_| failure())?;
        line.push(b'\n');
        let (written, answer) = oneshot::channel();
        self.lines.send((line, written)).await.map_err(|_| failure())?;
        match answer.await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(failure()),
        }
    }
}

struct LogFile {
    path: PathBuf,
    file: Option<File>,
    bytes: u64,
    max_bytes: u64,
}

impl LogFile {
    /// Writes all lines that wait with one call of the system.
    fn run(mut self, mut waiting: Receiver<(Vec<u8>, Written)>, is_writable: &Mutex<Option<bool>>) {
        let mut batch = Vec::new();
        while waiting.blocking_recv_many(&mut batch, MAX_WAITING) > 0 {
            let (lines, callers): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
            let result = self.append(&lines.concat());
            let was_writable = lock(is_writable).replace(result.is_ok());
            if let Err(error) = &result
                && was_writable != Some(false)
            {
                tracing::error!(%error, "cannot write {}; secrets are not served", self.path.display());
            }
            for caller in callers {
                // A caller that is gone needs no answer.
                let _ = caller.send(result.is_ok());
            }
        }
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.bytes > self.max_bytes {
            self.rotate()?;
        }
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let mut options = OpenOptions::new();
                let file = options.append(true).create(true).mode(0o600).open(&self.path)?;
                self.file.insert(file)
            }
        };
        let length = file.metadata()?.len();
        let result = file.write_all(lines);
        self.bytes = length + lines.len() as u64;
        if result.is_err() {
            // A full disk may have taken half a line. A device cannot be cut, and has no lines.
            let _ = file.set_len(length);
            // The file may have been removed, or its disk replaced.
            (self.file, self.bytes) = (None, length);
        }
        result
    }

    fn rotate(&mut self) -> io::Result<()> {
        let name = |n: u32| match n {
            0 => self.path.clone(),
            n => self.path.with_extension(format!("jsonl.{n}")),
        };
        for n in (0..KEPT - 1).rev() {
            match std::fs::rename(name(n), name(n + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        (self.file, self.bytes) = (None, 0);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[tokio::test]
    async fn a_log_works_again_once_its_file_can_be_written() {
        let folder = tempfile::tempdir().unwrap();
        let missing = folder.path().join("missing");
        let audit = Audit::start(&missing, FILE, None).unwrap();
        assert_eq!(audit.is_writable(), None);
        assert_eq!(audit.note(&1).await.unwrap_err().status, 500);
        assert_eq!(audit.is_writable(), Some(false));
        std::fs::create_dir(&missing).unwrap();
        assert_eq!((audit.note(&2).await, audit.is_writable()), (Ok(()), Some(true)));
        let file = missing.join(FILE);
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "2\n");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[tokio::test]
    async fn all_files_of_a_log_fit_into_the_given_space() {
        let folder = tempfile::tempdir().unwrap();
        let audit = Audit::start(folder.path(), FILE, Some(800)).unwrap();
        for _ in 0..1_000 {
            audit.note(&1).await.unwrap();
        }
        let files = std::fs::read_dir(folder.path()).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        // The line that crosses the limit stays in its file.
        assert!((700..=816).contains(&bytes), "{bytes}");
    }

    #[test]
    fn old_lines_move_to_other_files() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let mut log =
            LogFile { path: path.clone(), file: None, bytes: 0, max_bytes: MAX_FILE_BYTES };
        for n in 0..KEPT + 2 {
            log.append(format!("{n}\n").as_bytes()).unwrap();
            log.bytes = MAX_FILE_BYTES + 1;
        }
        let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        assert_eq!(
            (read(FILE), read("secrets-audit.jsonl.1")),
            ("9\n".to_owned(), "8\n".to_owned())
        );
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), KEPT as usize);
    }
}
