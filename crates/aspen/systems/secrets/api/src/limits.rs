//! Limits of secrets that clients know too.

/// Maximum size of a path in bytes: the longest mount, the longest name, and words such as `undelete/`. So each
/// command reaches each secret and each key.
pub const MAX_PATH_BYTES: usize = 768;
/// Maximum size in bytes of the JSON of a call or an answer. A sealed row with such JSON fits into a value of
/// the store.
pub const MAX_JSON_BYTES: usize = 1_000_000;
/// Maximum number of bytes that one item encrypts or signs.
pub const MAX_PLAINTEXT_BYTES: usize = 32 << 10;
/// Maximum number of names and addresses in that certificate.
pub const MAX_NODE_NAMES: usize = 64;
