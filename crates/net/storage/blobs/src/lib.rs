//! A content-addressed store for files and folders of any size, replicated on the nodes of the mesh.
//!
//! ```no_run
//! # async fn example(node: net_node::MeshNode) -> Result<(), Box<dyn std::error::Error>> {
//! use net_blobs::{BlobStorage, KeepOptions};
//!
//! let storage = BlobStorage::start(&node, "data".as_ref()).await?; // this node stores blobs
//! let blobs = storage.blobs();
//! let film = std::fs::File::open("film.mkv")?;
//! let stored = blobs.put(film, &KeepOptions::named("film.mkv")).await?;
//! blobs.get_file(stored.hash, "copy.mkv".as_ref()).await?; // works on any node
//! # Ok(())
//! # }
//! ```
//!
//! Content-defined chunking cuts a blob into pieces of about 1 MiB (FastCDC, Xia and others 2020), so versions
//! of a file share most pieces. Each piece is named by its hash. A Merkle tree lists the pieces, and the hash
//! of its root identifies the blob. Nodes compress each piece on their disks; hashes cover the plain bytes.
//!
//! Invariants:
//! - A reader gets only bytes that match the requested hash.
//! - A blob is recorded once all its pieces are on disk.
//! - A piece that a recorded blob needs is never deleted.

mod access;
mod audit;
mod blobs;
mod cache;
mod catalog;
mod census;
mod cipher;
mod cleanup;
mod cold;
mod collect;
mod compression;
mod copies;
mod dataset;
mod erasure;
mod error;
mod export;
mod fetch;
mod files;
mod folder;
mod gateway;
mod groups;
mod handover;
mod hash;
mod health;
mod layout;
pub mod limits;
mod list;
mod maintenance;
mod mover;
mod peers;
mod pieces;
mod policy;
mod pressure;
mod protocol;
mod quotas;
mod recheck;
mod record;
mod records;
mod repair;
mod roster;
mod scrub;
mod segments;
mod server;
mod store;
mod sweep;
#[cfg(test)]
mod tests;
mod totals;
mod tree;
mod uploads;

pub use access::{Access, Admission, Members, Reserved};
pub use blobs::{Blobs, KeepOptions, Stored};
pub use catalog::{Catalog, CatalogChange};
pub use cold::{ColdLocation, Credentials};
pub use compression::{compress, decompress};
pub use dataset::Inventory;
pub use erasure::{Erasure, Shard};
pub use error::BlobError;
pub use export::{ListPage, children_of};
pub use folder::SentFolder;
pub use hash::{BadHash, BlobHash};
pub use net_disk::Teams;
pub use net_scrub::ScrubStatus;
pub use net_types::Progress;
pub use policy::{Policy, Tier};
pub use pressure::{Pressure, on_disk};
pub use protocol::{BlobInfo, Collected, Usage};
pub use server::{BlobStorage, StorageOptions};
pub use sweep::{Needed, Sweep};
pub use tree::Part;
