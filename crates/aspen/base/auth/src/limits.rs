//! Limits of tokens.

/// Maximum number of facts per token.
pub const MAX_TOKEN_FACTS: usize = 16;
/// Maximum size of a fact's name in bytes.
pub const MAX_FACT_NAME_BYTES: usize = 64;
/// Maximum size of a fact's value in bytes.
pub const MAX_FACT_VALUE_BYTES: usize = 1 << 10;
/// Maximum number of holders that a token may pass through.
pub const MAX_DELEGATION_DEPTH: u8 = 8;
/// Maximum number of ids by which one token can be revoked: its own, one for each hand, and the id of its
/// issuer's key. Each costs a read of the store for each request.
pub const MAX_CHAIN_IDS: usize = MAX_DELEGATION_DEPTH as usize + 2;
/// Maximum size in bytes of the name of a policy.
pub const MAX_POLICY_NAME_BYTES: usize = 128;
/// Maximum size in bytes of the name of a repository.
pub const MAX_REPO_NAME_BYTES: usize = 128;
/// Maximum size in bytes of the name of a token's holder. A delegated token has one such name for each hand.
pub const MAX_HOLDER_NAME_BYTES: usize = 40;
/// Maximum size in bytes of the name of a role.
pub const MAX_ROLE_NAME_BYTES: usize = 40;
/// Maximum number of protected prefixes. Each cached token with a role has them all, with up to 1 KiB each.
pub const MAX_PROTECTED_PREFIXES: usize = 32;
/// Maximum number of removed names whose credentials one name has taken over; 32 bytes each.
pub const MAX_PREDECESSORS: usize = 64;
/// Maximum number of S3 access keys in one reply.
pub const MAX_LISTED_S3_KEYS: usize = 50;
/// Maximum size in bytes of the id of an application's user.
pub const MAX_APP_USER_BYTES: usize = 128;
/// Maximum number of grants of an application's user. One row has them all, with about 50 bytes each.
pub const MAX_USER_GRANTS: usize = 1_000;
