//! Limits of the import from etcd. Beside these, it needs about 200 bytes of memory for each key.

use core::time::Duration;

/// Maximum number of keys in one read. etcd holds all their values in memory, and counts all later keys.
pub(super) const MAX_PAGE_KEYS: usize = 2_000;
/// Size in bytes that a page of keys or of events aims at. Two pages are in memory.
pub(super) const PAGE_BYTES: usize = 16 << 20;
/// Maximum size in bytes of a message from etcd, or of a page of a snapshot.
pub(super) const MAX_MESSAGE_BYTES: usize = 256 << 20;
/// Maximum depth of a tree in a snapshot. Each level holds one page in memory.
pub(super) const MAX_TREE_DEPTH: usize = 32;
/// Maximum number of keys in one transaction: about 5 ms of work on each member.
pub(super) const MAX_WRITE_KEYS: usize = 500;
/// Size in bytes of new and replaced values after which a transaction takes no further key.
pub(super) const WRITE_BYTES: usize = 1 << 20;
/// Maximum number of transactions in flight.
pub(super) const MAX_WRITES: usize = 4;
/// Maximum number of grants in flight, and of renewals. Both together fit the limit of one client.
pub(super) const MAX_LEASE_REQUESTS: usize = 40;
/// Maximum number of renewals before the import looks for more urgent leases.
pub(super) const MAX_RENEWALS: usize = 1_000;
/// Maximum number of keys that the result names. It counts the others.
pub(super) const MAX_NAMED_KEYS: usize = 100;
/// Maximum number of attempts of an import that does not follow.
pub(super) const MAX_ATTEMPTS: u32 = 3;
/// Time for a connection to etcd, and for a small answer.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a page of keys.
pub(super) const PAGE_TIMEOUT: Duration = Duration::from_secs(120);
