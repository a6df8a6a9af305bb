//! Limits of imports.

/// Secrets, roles or objects that are copied at the same time.
pub(crate) const PARALLEL_COPIES: usize = 8;
/// Size of a part of a large object. Each copy has one in memory. Objects above 160 GiB have larger parts.
pub(crate) const PART_BYTES: u64 = 16 << 20;
/// Maximum number of parts of an object, as in S3.
pub(crate) const MAX_PARTS: u64 = 10_000;
/// Maximum size in bytes of an answer over HTTP: a part of the largest object of S3.
pub(crate) const MAX_ANSWER_BYTES: u64 = 600 << 20;
/// Maximum number of secrets, roles and keys of a Vault. Their paths are in memory, and the 16 folders of the
/// ledger must each fit a list.
pub(crate) const MAX_VAULT_ITEMS: usize = 150_000;
/// Maximum number of objects that a report names. It counts the others.
pub(crate) const MAX_NAMED_OBJECTS: usize = 1_000;
