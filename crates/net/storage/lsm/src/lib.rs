//! An ordered map of byte strings on a disk: a log-structured merge tree (O'Neil et al., 1996).
//!
//! Rows live in immutable files, each sorted by key (`sst.rs`). [`Tree::add`] writes one more file from a
//! batch of changes; [`Tree::merge`] joins files in the background, so that a read looks at few. The
//! manifest names the files that make up the map and carries a note of the caller; replacing it is
//! what makes a change take effect, whole or not at all. `docs/format-tree.md` describes the bytes.
//!
//! Invariants: a file never changes once the manifest names it; what a [`View`] shows never changes; every
//! byte is checked against a checksum when it is read, and nothing but the manifest when the tree is
//! opened, so that opening takes the same time whatever the tree holds.
//!
//! Modules form a chain; each names only those before it: `error`, `block`, `filter`, `cache`, `sst`,
//! `view`, `merge`, `manifest`, `plan`, `tree`, `shrink`.

mod block;
mod cache;
mod error;
mod filter;
pub mod limits;
mod manifest;
mod merge;
mod plan;
mod shrink;
mod sst;
#[cfg(test)]
mod tests;
mod tree;
mod view;

pub use block::Row;
pub use error::TreeError;
pub use merge::{Order, Rows};
pub use tree::{Tree, TreeOptions, Writer, WrittenBytes};
pub use view::View;
