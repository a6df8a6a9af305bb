//! Limits of Nix caches in a member.

use std::time::Duration;

/// Maximum number of paths per cache. A collection needs about 200 bytes of memory for each.
pub const MAX_NIX_PATHS: u64 = 500_000;
/// Maximum number of references of all paths of one cache. A collection needs 8 bytes of memory for each.
pub const MAX_NIX_CACHE_REFERENCES: u64 = 10_000_000;
/// Maximum number of paths that one transaction marks or removes. Each has two rows.
pub const NIX_BATCH_PATHS: usize = 400;
/// Maximum window size of a compressed upload, in MiB: enough for `xz -7` and `zstd -19`.
pub const MAX_NIX_WINDOW_MIB: u32 = 16;
/// Maximum memory of all uploads, in MiB. A compressed upload reserves 40 MiB, and another upload 8 MiB.
pub const NIX_UPLOADS_MIB: u32 = 640;
/// The part of that memory that one team gets. It is below the quota of one address.
pub const NIX_TEAM_UPLOADS_MIB: u32 = 440;
/// Time for which the rest of a rejected upload is read and dropped.
pub const NIX_DRAIN_TIME: Duration = Duration::from_secs(10);
/// Time between two checks of the right of a running upload.
pub const NIX_RIGHT_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of references that a collection follows in closures that do not fit. It then tries only
/// single paths.
pub const MAX_NIX_SKIPPED_REFERENCES: usize = 100_000_000;
/// Maximum memory of all downloads with a token, in MiB. Each reserves up to 8 MiB.
pub const NIX_DOWNLOADS_MIB: u32 = 256;
/// The same for downloads without a token.
pub const NIX_PUBLIC_DOWNLOADS_MIB: u32 = 128;
/// Time for which an uploaded archive waits for its narinfo, in milliseconds.
pub const NIX_UPLOAD_LIFE_MS: u64 = 3_600_000;
/// Time for the leader's answer to a lookup. Nix then gets a 503, and retries.
pub const NIX_LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of uses of one cache's paths that a member has yet to write, 20 bytes each. It drops further
/// uses.
pub const MAX_NIX_PENDING_USES: usize = 4_096;
/// Time between two collections of all caches.
pub const NIX_COLLECTION_INTERVAL: Duration = Duration::from_secs(15 * 60);
