//! Volumes: file systems that many machines mount at once. `docs/design/volumes.md` gives the reasons.
//!
//! A volume is a tree of [`Inode`]s. A file's contents are [`Extent`]s, which hold a few bytes themselves or
//! point into blobs. The leader carries out each [`Change`] in one transaction. [`VolumeClient`] sends the
//! requests and moves the bytes.
//!
//! The token decides about a whole volume. Owners and modes are data, which the kernel of each machine
//! enforces.

mod client;
mod contents;
mod extents;
mod fault;
mod files;
mod inode;
pub mod limits;
mod lock;
mod requests;
mod retries;
mod snapshots;

pub use client::{OpenedBlobs, Transport, VolumeClient};
pub use contents::{Upload, assemble};
pub use extents::{Chunk, Extent, Extents, Source, chunk_range, chunks_of};
pub use fault::Fault;
pub use files::Draft;
pub use inode::{
    Attributes, Entry, FileKind, Inode, Link, NewInode, ROOT, Timestamp, Xattr, Xattrs,
};
pub use lock::FileLock;
pub use requests::*;
pub use retries::{Retries, is_in_doubt};
pub use snapshots::{
    SNAPSHOTS_FOLDER, SNAPSHOTS_NAME, Snapshot, SnapshotSchedule, is_in_snapshots,
};

/// The name that keeps the blobs of all volumes.
pub const BLOB_NAME: &str = "volume";

/// A random number, for ids that must not repeat after a restore.
pub fn random() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ())
}
