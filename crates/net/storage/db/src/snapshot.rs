//! The file format of fold snapshots, alone or in bundles. The format is the same in every language.
//!
//! ```text
//! "NDB1" · count u16 · for each state:
//!   bytes of the name u8 · name · version u32 · bytes of the log's id u8 · id · next event u64
//!   · bytes of the state u32 · state, JSON
//!   · BLAKE3 over all of this state before it [32]
//! ```
//!
//! Integers are little-endian.
//!
//! Invariants: a file is there as a whole or not at all; a damaged state is an error and never an empty one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use net_wire::{DecodeError, Reader};
use thiserror::Error;

const MAGIC: &[u8; 4] = b"NDB1";

/// Why a saved state cannot be used.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// The bytes are none.
    #[error("the saved state is damaged: {0}")]
    Damaged(#[from] DecodeError),
    /// It is of another program or another version of it.
    #[error("the saved state is {found}, and this program reads {expected}")]
    Form {
        /// Name and version.
        found: String,
        /// Name and version that are needed.
        expected: String,
    },
    /// The state itself cannot be written or read.
    #[error("the saved state cannot be used: {0}")]
    State(String),
    /// The file of a fold cannot be used.
    #[error("{}: {source}. Delete the file to build the state from the log again", path.display())]
    FoldFile {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: Box<Self>,
    },
    /// The file cannot be written or read.
    #[error("cannot access the saved state: {0}")]
    File(#[from] io::Error),
}

/// A state at a position of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedState {
    /// Name of the fold, up to 255 bytes.
    pub name: String,
    /// Version of its form.
    pub version: u32,
    /// Id of the log; a log that took its name has other events.
    pub log: String,
    /// Sequence number of the next event.
    pub next: u64,
    /// JSON: a list of the state and the skipped events.
    pub state: Bytes,
}

/// Several states together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bundle(pub Vec<SavedState>);

impl SavedState {
    fn put(&self, out: &mut Vec<u8>) -> Result<(), SnapshotError> {
        let start = out.len();
        let too_long = |_| SnapshotError::State("it is too long".to_owned());
        out.push(u8::try_from(self.name.len()).map_err(too_long)?);
        out.extend_from_slice(self.name.as_bytes());
        out.extend_from_slice(&self.version.to_le_bytes());
        out.push(u8::try_from(self.log.len()).map_err(too_long)?);
        out.extend_from_slice(self.log.as_bytes());
        out.extend_from_slice(&self.next.to_le_bytes());
        let bytes = u32::try_from(self.state.len()).map_err(too_long)?;
        out.extend_from_slice(&bytes.to_le_bytes());
        out.extend_from_slice(&self.state);
        let hash = blake3::hash(&out[start..]);
        out.extend_from_slice(hash.as_bytes());
        Ok(())
    }

    fn take(all: &Bytes, r: &mut Reader<'_>) -> Result<Self, SnapshotError> {
        let start = r.position();
        let text = |r: &mut Reader<'_>| {
            let bytes = r.u8()?.into();
            let text = std::str::from_utf8(r.take(bytes)?).map(str::to_owned);
            text.map_err(|_| DecodeError::BadValue("name"))
        };
        let name = text(r)?;
        let version = r.u32()?;
        let log = text(r)?;
        let next = r.u64()?;
        let state_bytes = r.u32()? as usize;
        let state = all.slice_ref(r.take(state_bytes)?);
        let end = r.position();
        if r.array::<32>()? != *blake3::hash(&all[start..end]).as_bytes() {
            return Err(DecodeError::BadValue("checksum").into());
        }
        Ok(Self { name, version, log, next, state })
    }
}

impl Bundle {
    /// The bytes.
    pub fn encode(&self) -> Result<Vec<u8>, SnapshotError> {
        let mut out = MAGIC.to_vec();
        let count = u16::try_from(self.0.len());
        let count = count.map_err(|_| SnapshotError::State("too many states".to_owned()))?;
        out.extend_from_slice(&count.to_le_bytes());
        self.0.iter().try_for_each(|state| state.put(&mut out))?;
        Ok(out)
    }

    /// Reads a bundle that fills `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, SnapshotError> {
        let mut r = Reader::new(bytes);
        if r.array()? != *MAGIC {
            return Err(DecodeError::BadValue("first bytes").into());
        }
        let count = r.u16()?;
        let states = (0..count).map(|_| SavedState::take(bytes, &mut r));
        let states = states.collect::<Result<_, _>>()?;
        r.finish()?;
        Ok(Self(states))
    }

    /// Writes a file, which replaces an older one as a whole.
    pub fn write(&self, path: &Path) -> Result<(), SnapshotError> {
        let new = path.with_extension("new");
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let folder = folder.unwrap_or(Path::new("."));
        let mut file = File::create(&new)?;
        file.write_all(&self.encode()?)?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        Ok(File::open(folder)?.sync_all()?)
    }

    /// Reads a file; `None` if there is none.
    pub fn read(path: &Path) -> Result<Option<Self>, SnapshotError> {
        match fs::read(path) {
            Ok(bytes) => Ok(Some(Self::decode(&bytes.into())?)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
