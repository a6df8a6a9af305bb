//! Raft snapshots: the whole state as a file, for nodes that are new or too far behind the log.
//!
//! A node writes a snapshot file only when a follower needs one. It reads one consistent view while writes
//! continue. Equal states give equal bytes, so an interrupted transfer can resume, even from another leader.
//! The receiver verifies the file's hash before it changes its own state.
//!
//! ```text
//! file   magic "ASPENSNP" · version u32 = 4 · chunks, each length u32 and bytes
//! ```
//!
//! Chunks have the format of [`aspen_kv::snapshot`]; integers are little-endian.

mod file;
mod receive;

use std::sync::Arc;

use aspen_kv::Header;
use aspen_kv::snapshot::{Restore, SnapshotStream};

pub use file::ROWS_VERSION;
pub(crate) use file::{SnapshotFile, SnapshotId, Spool, read_chunks};
pub(crate) use receive::{ReceiveError, Receiver};

use crate::state::{StateWriter, StoreError, StoreView};

/// A snapshot's content.
pub(crate) enum SnapshotData {
    /// A state in memory and in files, at one moment.
    View(Arc<StoreView>),
    /// A file, whole and checked.
    File(SnapshotFile),
}

impl SnapshotData {
    /// Writes the content as a new state, whose header it tells.
    pub(crate) fn install(&self, state: &mut StateWriter<'_, '_>) -> Result<Header, StoreError> {
        let mut restore = Restore::new();
        let mut header = None;
        let mut push = |chunk: &[u8]| {
            if header.is_some() {
                return Err(StoreError::Damaged("the snapshot continues behind its end".into()));
            }
            header = restore.push(chunk, &mut |table, key, value| state.put(table, key, value))?;
            Ok(())
        };
        match self {
            Self::View(view) => {
                let mut stream = SnapshotStream::new();
                while let Some(chunk) = stream.next_chunk(view.tables())? {
                    push(&chunk)?;
                }
            }
            Self::File(file) => read_chunks(&file.file, push)?,
        }
        header.ok_or_else(|| StoreError::Damaged("the snapshot ends early".into()))
    }
}
