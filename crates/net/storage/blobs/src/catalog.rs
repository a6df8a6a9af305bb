//! [`Catalog`]: an external record of blob names, such as a cluster's table. Without it, a blob is forgotten
//! when its last copy is lost.

use std::pin::Pin;

use crate::BlobHash;

/// A change of a [`Catalog`]. It fails with a reason.
pub type CatalogChange<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

/// Knows the names that are not reserved. It follows the disks, before an upload or a release succeeds.
pub trait Catalog: Send + Sync {
    /// Notes that a name keeps a blob.
    fn add<'a>(&'a self, blob: BlobHash, name: &'a str) -> CatalogChange<'a, ()>;

    /// Forgets one name of a blob, or all. Returns how many it had.
    fn remove<'a>(&'a self, blob: BlobHash, name: Option<&'a str>) -> CatalogChange<'a, usize>;
}
