//! Limits of secrets that clients know too.

/// Bytes of a path: the longest mount, the longest name, and words such as `undelete/`. So each command reaches
/// each secret and each key.
pub const MAX_PATH_BYTES: usize = 768;
/// Bytes of the JSON of a call or an answer. A sealed row with such JSON fits into a value of the store.
pub const MAX_JSON_BYTES: usize = 1_000_000;
/// Bytes that one item encrypts or signs.
pub const MAX_PLAINTEXT_BYTES: usize = 32 << 10;
/// Names and addresses in that certificate.
pub const MAX_NODE_NAMES: usize = 64;
