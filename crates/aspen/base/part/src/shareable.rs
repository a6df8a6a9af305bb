//! The trait for items that other clusters can replicate, such as repositories and documents.
//!
//! The federation checks rights, waits for changes, signs and transfers. A system only computes what a copy
//! lacks, and merges it.
//!
//! Invariants:
//! - An import loses no local change, and can be repeated.
//! - An import that adds nothing leaves the item's row unchanged, so two clusters can follow each other.

use std::path::Path;
use std::sync::{Arc, Mutex};

use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, Key, Scope};
use bytes::Bytes;
use net_types::lock;

/// Maximum size in bytes of a [summary](Shareable::summary).
pub const MAX_SUMMARY_BYTES: usize = 256 << 10;

/// A cluster that this one follows.
#[derive(Clone, Copy, Debug)]
pub struct SourceId<'a> {
    /// Its name here. Another cluster may have had it before.
    pub name: &'a str,
    /// The revision at which this cluster began to follow it. Imports under another revision are local data
    /// now.
    pub since: u64,
}

/// A kind of item that clusters share. All bytes from the other cluster may be hostile.
pub trait Shareable: Send + Sync + 'static {
    /// The scope of the names.
    fn scope(&self) -> Scope;

    /// The row that exists while the thing does, and that each change of it writes. `INVALID_REQUEST` for an
    /// invalid name.
    fn row(&self, name: &str) -> Result<Key, ApiError>;

    /// The size of the largest export that [`Self::import`] accepts.
    fn max_export_bytes(&self) -> u64;

    /// At the follower: describes the local copy, in at most [`MAX_SUMMARY_BYTES`]. Empty without a copy.
    fn summary<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Bytes, ApiError>>;

    /// At the source: writes everything that a copy with this summary lacks to an existing, empty file. The
    /// export includes all changes that were acknowledged before the call. `NOT_FOUND` without the thing.
    fn export<'a>(
        &'a self,
        name: &'a str,
        summary: Bytes,
        file: &'a Path,
    ) -> BoxFuture<'a, Result<(), ApiError>>;

    /// At the follower: merges an export of a source into the local copy, or creates the
    /// copy. Returns a short sentence for each part that was left out to keep a local change.
    fn import<'a>(
        &'a self,
        name: &'a str,
        source: SourceId<'a>,
        file: &'a Path,
    ) -> BoxFuture<'a, Result<Vec<String>, ApiError>>;
}

/// The shareable kinds of a node. Clones are handles of the same list.
#[derive(Clone, Default)]
pub struct Shareables(Arc<Mutex<Vec<std::sync::Weak<dyn Shareable>>>>);

impl Shareables {
    /// Adds a kind, for as long as its system holds it. Call it in the function `part`.
    pub fn add(&self, kind: &Arc<impl Shareable>) {
        let kind: Arc<dyn Shareable> = kind.clone();
        lock(&self.0).push(Arc::downgrade(&kind));
    }

    /// The kind of a scope.
    pub fn get(&self, scope: Scope) -> Option<Arc<dyn Shareable>> {
        lock(&self.0).iter().filter_map(std::sync::Weak::upgrade).find(|kind| kind.scope() == scope)
    }
}
