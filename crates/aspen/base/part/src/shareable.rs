//! The trait for items that other clusters can replicate, such as repositories and documents.
//!
//! The federation checks rights, lists items, waits for changes, signs and transfers. A system only computes
//! what a copy lacks, and applies it.
//!
//! Invariants:
//! - An import never changes an item with another [id](About::id), and can be repeated.
//! - An import that adds nothing leaves the item's row unchanged, so two clusters can follow each other.

use std::future::ready;
use std::path::Path;
use std::sync::{Arc, Mutex};

use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, Key, Scope, invalid};
use bytes::Bytes;
use net_blobs::BlobHash;
use net_types::lock;

/// Maximum size in bytes of a [summary](Shareable::summary).
pub const MAX_SUMMARY_BYTES: usize = 256 << 10;

type Reply<'a, T> = BoxFuture<'a, Result<T, ApiError>>;

/// What the row of an item tells the federation.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// Up to 32 bytes that all copies of the item have in common. Absent if it cannot be shared.
    pub id: Option<Bytes>,
    /// The source of a mirror, by its name here.
    pub source: Option<String>,
    /// Whether it was a mirror, and is writable now.
    pub is_promoted: bool,
    /// Up to 32 bytes that are equal only in copies with equal content. Absent if the row does not tell.
    pub digest: Option<Bytes>,
    /// Its size in bytes, roughly.
    pub bytes: u64,
}

/// A file that travels beside an export, such as an object of Git LFS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    /// Its name within the item, of up to 64 bytes.
    pub id: String,
    /// Its size in bytes.
    pub bytes: u64,
}

/// A kind of item that clusters share. All bytes from the other cluster may be hostile.
///
/// `source` is the name of a followed cluster here. A method that fails with `CONFLICT` has left the item out,
/// because an unrelated item is in its way.
pub trait Shareable: Send + Sync + 'static {
    /// The scope of the names.
    fn scope(&self) -> Scope;

    /// The text before an item's name in the key of its row. The row exists while the item does, and each
    /// change of the item writes it.
    fn row_prefix(&self) -> &'static str;

    /// Reads such a row.
    fn about(&self, key: &Key, row: Bytes) -> Result<About, ApiError>;

    /// The name of an item's copy at a follower with the prefix `under`. `INVALID_REQUEST` if that name is
    /// invalid.
    fn local_name(&self, under: &str, name: &str) -> Result<String, ApiError>;

    /// Whether a copy is a mirror, which only its source changes. Otherwise the changes of all copies merge.
    fn is_mirrored(&self) -> bool;

    /// The size of the largest export that [`Self::import`] accepts.
    fn max_export_bytes(&self) -> u64;

    /// At the follower: describes the local copy, in at most [`MAX_SUMMARY_BYTES`]. Empty without a copy.
    fn summary<'a>(&'a self, name: &'a str) -> Reply<'a, Bytes>;

    /// At the source: writes everything that a copy with this summary lacks to an existing, empty file. The
    /// export includes all changes that were acknowledged before the call. `NOT_FOUND` without the item.
    fn export<'a>(&'a self, name: &'a str, summary: Bytes, file: &'a Path) -> Reply<'a, ()>;

    /// At the follower: applies an export to the local copy, or creates the copy.
    fn import<'a>(&'a self, name: &'a str, source: &'a str, file: &'a Path) -> Reply<'a, ()>;

    /// At the follower: the attachments that must arrive before the import of an export.
    fn prepare<'a>(
        &'a self,
        _name: &'a str,
        _source: &'a str,
        _file: &'a Path,
    ) -> Reply<'a, Vec<Attachment>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    /// At the source: the blob of an attachment, if the item has it.
    fn attachment<'a>(&'a self, _name: &'a str, _id: &'a str) -> Reply<'a, Option<BlobHash>> {
        Box::pin(ready(Ok(None)))
    }

    /// At the follower: checks and stores an attachment.
    fn import_attachment<'a>(
        &'a self,
        _name: &'a str,
        _source: &'a str,
        _id: &'a str,
        _file: &'a Path,
    ) -> Reply<'a, ()> {
        Box::pin(ready(Err(invalid("the item has no attachments"))))
    }

    /// At the follower: whether the item with this id was removed under this name, and must not return.
    fn was_removed<'a>(&'a self, _name: &'a str, _id: &'a [u8]) -> Reply<'a, bool> {
        Box::pin(ready(Ok(false)))
    }

    /// The names and values that an import can overwrite or delete, such as the refs of a repository.
    fn refs<'a>(&'a self, _name: &'a str) -> Reply<'a, Vec<(String, String)>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    /// Makes a mirror writable. Its source no longer changes it.
    fn promote<'a>(&'a self, _name: &'a str) -> Reply<'a, ()> {
        Box::pin(ready(Ok(())))
    }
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
