//! Backups of a mesh or a cluster: rows, blobs, logs and daemons, in an archive that many backups share.
//!
//! An archive is a folder or a prefix on an S3 server. All data is cut into chunks, which are named by their
//! hashes, encrypted, and stored once (as in restic). A backup is a manifest that leads to its chunks.
//!
//! ```text
//! config           the format, and the id of the key
//! packs/XX/ID      chunks, and at the end their list
//! index/XX/ID      that list again, so that no pack must be read to find a chunk
//! backups/ID       a manifest; spares/ID has it again
//! locks/ID         a process at work; locks/ID.beat says when it was last alive
//! ```
//!
//! `docs/format-backup.md` has the bytes. This crate knows no system: rows are opaque records to it.
//!
//! Invariants: a manifest is written after all its chunks; chunks are deleted only while no backup runs, and
//! only if no manifest leads to them; bytes reach a reader only after their tag was checked.

mod archive;
mod create;
mod error;
mod index;
mod key;
pub mod limits;
mod lock;
mod manifest;
mod prune;
mod reachability;
mod rebuild;
mod records;
mod recovery_key;
mod restore;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

pub use archive::Archive;
pub use create::{Backup, Source};
pub use error::BackupError;
pub use key::BackupKey;
pub use manifest::{Manifest, Rows};
pub use net_objects::{Objects, VARIABLES, is_s3, real_path};
pub use prune::Pruned;
pub use rebuild::Rebuild;
pub use records::{RecordReader, RecordWriter, Tree};
pub use recovery_key::RecoveryKey;
pub use restore::Restore;
pub use verify::{Damage, Verified};

type Result<T> = core::result::Result<T, BackupError>;
