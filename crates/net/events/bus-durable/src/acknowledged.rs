//! Records what a backend has acknowledged, to detect a backend that comes back with lost data.
//!
//! Invariants:
//! - The last acknowledged record of each shard only advances, until an operator accepts a loss.
//! - The file, if any, is replaced atomically and synced.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Mutex;

use net_bus::AdapterError;
use net_types::lock;
use serde::{Deserialize, Serialize};

/// The stream of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stream {
    /// When it was created, as far as the backend tells.
    pub(crate) created: u64,
    /// Its last record.
    pub(crate) last: u64,
}

#[derive(Default)]
pub(crate) struct Acknowledged {
    file: Option<PathBuf>,
    streams: Mutex<BTreeMap<u16, Stream>>,
}

impl Acknowledged {
    /// Nothing is known but what `file` says.
    pub(crate) fn new(file: Option<PathBuf>) -> Self {
        Self { file, streams: Mutex::default() }
    }

    /// Reads the file, if there is one.
    pub(crate) fn load(&self) -> Result<(), AdapterError> {
        let Some(file) = &self.file else { return Ok(()) };
        let text = match std::fs::read(file) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(fatal(file, &error)),
        };
        let saved: BTreeMap<u16, Stream> =
            serde_json::from_slice(&text).map_err(|error| fatal(file, &error))?;
        let mut streams = lock(&self.streams);
        for (shard, saved) in saved {
            streams.entry(shard).or_insert(saved);
        }
        Ok(())
    }

    /// Writes the file.
    pub(crate) fn save(&self) -> Result<(), AdapterError> {
        let Some(file) = &self.file else { return Ok(()) };
        let text =
            serde_json::to_vec(&*lock(&self.streams)).map_err(|error| fatal(file, &error))?;
        let temporary = file.with_extension("new");
        let write = || {
            let mut new = File::create(&temporary)?;
            new.write_all(&text)?;
            new.sync_all()?;
            std::fs::rename(&temporary, file)?;
            match file.parent().filter(|folder| !folder.as_os_str().is_empty()) {
                Some(folder) => File::open(folder)?.sync_all(),
                None => Ok(()),
            }
        };
        write().map_err(|error| fatal(file, &error))
    }

    pub(crate) fn get(&self, shard: u16) -> Option<Stream> {
        lock(&self.streams).get(&shard).copied()
    }

    /// Compares a stream that is there, or none, with what is known, and learns from it.
    pub(crate) fn check(&self, shard: u16, found: Option<Stream>) -> Result<(), AdapterError> {
        let mut streams = lock(&self.streams);
        let known = streams.get(&shard);
        let is_whole = match (known, found) {
            (Some(known), Some(found)) => {
                known.created == found.created && known.last <= found.last
            }
            (Some(_), None) => false,
            (None, _) => true,
        };
        if let (false, Some(known)) = (is_whole, known) {
            let to = found.map_or(0, |found| found.last);
            return Err(AdapterError::LostData { from: known.last, to });
        }
        if let Some(found) = found {
            streams.insert(shard, found);
        }
        Ok(())
    }

    /// The backend has acknowledged everything up to `last`.
    pub(crate) fn acknowledged(&self, shard: u16, last: u64) {
        if let Some(stream) = lock(&self.streams).get_mut(&shard) {
            stream.last = stream.last.max(last);
        }
    }

    /// Takes the backend as it is.
    pub(crate) fn forget(&self) -> Result<(), AdapterError> {
        lock(&self.streams).clear();
        self.save()
    }
}

fn fatal(file: &std::path::Path, error: &dyn std::fmt::Display) -> AdapterError {
    AdapterError::Fatal(format!("{}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backend_with_less_than_it_acknowledged_is_found_out_also_after_a_restart() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("known.json");
        let known = Acknowledged::new(Some(file.clone()));
        known.load().expect("nothing is known yet");
        let stream = Stream { created: 5, last: 10 };
        known.check(3, Some(stream)).expect("a new stream");
        known.acknowledged(3, 900);
        known.save().expect("a file");

        let known = Acknowledged::new(Some(file));
        known.load().expect("a file");
        let lost = |to| Err(AdapterError::LostData { from: 900, to });
        assert_eq!(known.check(3, None), lost(0));
        assert_eq!(known.check(3, Some(Stream { last: 899, ..stream })), lost(899));
        assert_eq!(known.check(3, Some(Stream { created: 6, last: 950 })), lost(950));
        assert_eq!(known.check(3, Some(Stream { last: 901, ..stream })), Ok(()));
        known.forget().expect("a file");
        assert_eq!(known.check(3, None), Ok(()));
    }
}
