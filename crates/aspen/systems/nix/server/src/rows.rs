//! The tables that store Nix caches.
//!
//! Invariants: a cache has rows for all dependencies of each of its paths, and they have lower numbers; a path
//! has a row in both [`PATHS`] and [`USES`]; each transaction that adds or removes a path also writes its
//! cache's row.

use aspen_api::limits::MAX_TEAM_BYTES;
use aspen_api::{ApiError, ErrorCode, Scope, record};
use aspen_nix::{NarFacts, NarInfo, NixCache, PathHash, Signature, StorePath};
use aspen_table::{Column, Table, Txn};
use net_blobs::Part;

/// The name that keeps the blobs of archives.
pub(crate) const BLOBS: &str = "nix-archives";

record! {
    /// A cache.
    pub struct CacheRow {
        /// What clients see.
        pub about: NixCache,
        /// The team of its creator.
        pub team: Option<String> [MAX_TEAM_BYTES],
        /// The random number of its signing key.
        pub key: u64,
        /// The key before the last rotation. It signs only the paths from before that rotation.
        pub previous_key: Option<u64>,
        /// The number of its next path.
        pub next_number: u64,
        /// The references of all its paths.
        pub references: u64,
        /// Whether its rows are being deleted. It is absent for users then.
        pub is_removed: bool,
    }

    /// A path that was checked and signed.
    pub struct PathRow {
        /// Its description.
        pub info: NarInfo,
        /// Its unpacked archive; absent if an upstream key has signed the path.
        pub data: Option<Part>,
        /// Its position in the order of uploads.
        pub number: u64,
        /// The key of its newest signature.
        pub key: u64,
        /// The cache's signatures, the newest first.
        pub signatures: Vec<Signature> [2],
        /// Whether a download has found its archive lost since its last upload.
        pub is_lost: bool,
        /// The team whose quota the row uses.
        pub team: Option<String> [MAX_TEAM_BYTES],
        /// That team, or the name of an administrator.
        pub uploaded_by: Option<String> [MAX_TEAM_BYTES],
        /// Unix milliseconds.
        pub uploaded_at_ms: u64,
    }

    /// Why a path stays. Each new reason writes this row, and so stops a collection that has read it.
    pub struct UseRow {
        /// The path.
        pub path: StorePath,
        /// Unix milliseconds.
        pub used_at_ms: u64,
        /// Whether a user keeps it.
        pub is_pinned: bool,
    }

    /// An archive that waits for its narinfo.
    pub struct UploadRow {
        /// What its check has found.
        pub facts: NarFacts,
        /// The unpacked archive.
        pub data: Part,
    }
}

impl PathRow {
    /// The bytes that count for the size of the cache.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.data.map_or(0, |_| self.info.nar_bytes)
    }
}

/// The name of a cache, and a path.
pub(crate) type PathKey = (String, PathHash);

pub(crate) const CACHES: Table<String, CacheRow> =
    Table::<String, CacheRow>::new("nix_caches", "_sys:nix/cache/{}")
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::text("public_key", |_, row| row.about.public_key.clone()),
            Column::flag("is_public", |_, row| row.about.settings.is_public),
            Column::number("paths", |_, row| row.about.paths),
            Column::number("size_bytes", |_, row| row.about.bytes),
            Column::date("created_at_ms", |_, row| Some(row.about.created_at_ms)),
        ])
        .key_columns(1)
        .readers(Scope::NixCaches, |name, _| name)
        .only_if(|_, _, row| !row.is_removed);

pub(crate) const PATHS: Table<PathKey, PathRow> =
    Table::<PathKey, PathRow>::new("nix_paths", "_sys:nix/path/{}/{}")
        .columns(&[
            Column::text("cache", |key, _| key.0.clone()),
            Column::text("path", |_, row| row.info.path.absolute()),
            Column::text("nar_hash", |_, row| format!("sha256:{}", row.info.nar_hash)),
            Column::number("size_bytes", |_, row| row.info.nar_bytes),
            Column::flag("is_upstream", |_, row| row.data.is_none()),
            Column::optional_text("uploaded_by", |_, row| row.uploaded_by.clone()),
            Column::date("uploaded_at_ms", |_, row| Some(row.uploaded_at_ms)),
        ])
        .key_columns(1)
        .readers(Scope::NixCaches, |key, _| &key.0)
        .blobs(BLOBS, |row| row.data.iter().map(|data| data.hash.0).collect())
        .known_as("store path");

pub(crate) const USES: Table<PathKey, UseRow> =
    Table::<PathKey, UseRow>::new("nix_uses", "_sys:nix/use/{}/{}")
        .columns(&[
            Column::text("cache", |key, _| key.0.clone()),
            Column::text("path", |_, row| row.path.absolute()),
            Column::date("used_at_ms", |_, row| Some(row.used_at_ms)),
            Column::flag("is_pinned", |_, row| row.is_pinned),
        ])
        .key_columns(1)
        .readers(Scope::NixCaches, |key, _| &key.0);

/// By cache and URL. The rows expire: several paths may have the same archive.
pub(crate) const UPLOADS: Table<(String, String), UploadRow> =
    Table::<(String, String), UploadRow>::new("nix_uploads", "_sys:nix/upload/{}/{}")
        .blobs(BLOBS, |row| vec![row.data.hash.0]);

/// Reads a cache that must exist.
pub(crate) async fn cache(txn: &Txn, name: &str) -> Result<CacheRow, ApiError> {
    txn.get(&CACHES, &name.to_owned())
        .await?
        .filter(|row| !row.is_removed)
        .ok_or_else(|| no_cache(name))
}

pub(crate) fn no_cache(name: &str) -> ApiError {
    let text = format!("the Nix cache {name} does not exist. See: aspen nix cache ls");
    ApiError::new(ErrorCode::NotFound, text)
}

pub(crate) fn no_path((cache, hash): &PathKey) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("the Nix cache {cache} has no path {hash}"))
}

/// The team of the running request.
pub(crate) fn own_team() -> Option<String> {
    aspen_api::team::current().map(|team| team.to_string())
}
