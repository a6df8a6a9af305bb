//! Limits of Nix caches that clients know too.

/// Maximum number of caches per cluster. Their list takes at most 1 MiB.
pub const MAX_NIX_CACHES: usize = 1_000;
/// Maximum size of a cache's name in bytes.
pub const MAX_NIX_CACHE_NAME_BYTES: usize = 64;
/// Maximum size in bytes of the name in a store path, as in Nix.
pub const MAX_NIX_NAME_BYTES: usize = 211;
/// Maximum number of direct dependencies per path. An upload writes a small row for each.
pub const MAX_NIX_REFERENCES: usize = 5_000;
/// Maximum number of signatures that an upload brings.
pub const MAX_NIX_SIGNATURES: usize = 16;
/// Maximum size in bytes of a signature, a public key, a content address or a URL.
pub const MAX_NIX_FIELD_BYTES: usize = 300;
/// Maximum size in bytes of all upstream keys of a cache: about eight keys.
pub const MAX_NIX_UPSTREAM_KEYS_BYTES: usize = 512;
/// Maximum size in bytes of a narinfo file, which is in memory and then in a row.
pub const MAX_NARINFO_BYTES: usize = 512 << 10;
/// Maximum nesting depth of folders in an archive. The check keeps one name for each.
pub const MAX_NAR_DEPTH: usize = 256;
/// Maximum size in bytes of a file's name in an archive, and of the target of a link.
pub const MAX_NAR_TEXT_BYTES: u64 = 4_095;
/// The highest limit that a cache can set for one unpacked archive. It bounds the work of one upload.
pub const MAX_NAR_BYTES: u64 = 64 << 30;
/// Maximum number of paths in one page of a list.
pub const MAX_NIX_PAGE_PATHS: usize = 500;
/// Maximum number of members that a build tries.
pub const MAX_NIX_URLS: usize = 16;
