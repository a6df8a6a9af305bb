//! Limits of secrets. Each is an upper bound in memory or work for one caller.

/// Maximum size in bytes of the path of a mount.
pub const MAX_MOUNT_PATH_BYTES: usize = 128;
/// Maximum size in bytes of the name of a secret or an encryption key.
pub const MAX_NAME_BYTES: usize = 512;
/// Maximum size in bytes of the JSON of a call without a valid token. Decoded, it needs up to 30 times as much
/// memory.
pub const MAX_UNAUTHENTICATED_JSON_BYTES: usize = 16 << 10;
/// Maximum number of calls with valid credentials that run at the same time, each with its JSON. More calls
/// wait. A call whose caller has hung up counts until it ends.
pub const MAX_RUNNING_CALLS: usize = 1_024;
/// Maximum size in bytes of a row before it is sealed.
pub const MAX_ROW_BYTES: usize = 1_000_000;
/// Maximum number of names in an answer to a list.
pub const MAX_LISTED: usize = 10_000;
/// Maximum size of a policy in bytes.
pub const MAX_POLICY_BYTES: usize = 64 << 10;
/// Maximum number of paths per policy.
pub const MAX_POLICY_PATHS: usize = 1_000;
/// Maximum total size in bytes of all policies together. Every member has them in memory.
pub const MAX_POLICIES_BYTES: usize = 512 << 10;
/// Maximum number of mounts per cluster.
pub const MAX_MOUNTS: usize = 100;
/// Maximum number of policies of a token or a role.
pub const MAX_TOKEN_POLICIES: usize = 32;
/// Maximum number of networks in one list, such as those in which a token works. 45 bytes each in its row.
pub const MAX_NETWORKS: usize = 64;
/// Maximum number of tokens that a token descends from.
pub const MAX_ANCESTORS: usize = 8;
/// Maximum lifetime of a token without a period, and the life of a token that names no lifetime: 32 days.
pub const MAX_TOKEN_SECONDS: u64 = 32 * 86_400;
/// Maximum period of a token, and maximum lifetime of a wrapped answer: a year.
pub const MAX_PERIOD_SECONDS: u64 = 365 * 86_400;

/// Maximum number of versions of a secret that can be kept.
pub const MAX_VERSIONS: u64 = 100;
/// Maximum number of pairs in the custom metadata of a secret.
pub const MAX_CUSTOM_METADATA: usize = 64;
/// Maximum size in bytes of a key in custom metadata.
pub const MAX_CUSTOM_KEY_BYTES: usize = 128;
/// Maximum size in bytes of a value in custom metadata.
pub const MAX_CUSTOM_VALUE_BYTES: usize = 512;
/// Maximum number of bytes of custom metadata as JSON. An answer has it beside the largest secret.
pub const MAX_CUSTOM_JSON_BYTES: usize = 32 << 10;

/// Maximum number of versions of an encryption key. All are in one row, which each use of the key reads.
pub const MAX_KEY_VERSIONS: usize = 100;
/// Maximum number of items per batch.
pub const MAX_BATCH_ITEMS: usize = 1_000;
/// Maximum number of random bytes in an answer.
pub const MAX_RANDOM_BYTES: u64 = 128 << 10;

/// Maximum number of alternative names per certificate.
pub const MAX_ALT_NAMES: usize = 100;
/// Maximum number of extended key usages of a role.
pub const MAX_KEY_USAGES: usize = 32;
/// Maximum number of domains of a role, or in one constraint of an authority.
pub const MAX_ROLE_DOMAINS: usize = 100;
/// Maximum validity of a certificate, in seconds.
pub const MAX_CERTIFICATE_SECONDS: u64 = 3_653 * 86_400;
/// Maximum size in bytes of a certificate, a chain or a signing request in PEM.
pub const MAX_PEM_BYTES: usize = 64 << 10;
/// Maximum number of revoked certificates that have not expired: as many as one signed list has.
pub const MAX_REVOKED: usize = 10_000;
/// Time for which a replaced authority of the nodes' certificates vouches for its successor.
pub const NODE_AUTHORITY_OVERLAP: core::time::Duration =
    core::time::Duration::from_secs(90 * 86_400);
/// Age below which an authority counts as unknown to clients, so that its predecessor vouches in its place.
pub const NODE_AUTHORITY_ROLLOUT: core::time::Duration = core::time::Duration::from_secs(86_400);
/// Life of the authority of the nodes' certificates.
pub const NODE_AUTHORITY_LIFE: core::time::Duration =
    core::time::Duration::from_secs(30 * 365 * 86_400);
/// Life of the certificate of a node. Nodes renew it each day, so it outlasts a month without a quorum.
pub const NODE_CERTIFICATE_LIFE: core::time::Duration =
    core::time::Duration::from_secs(45 * 86_400);
/// Maximum number of keys of rows that a cluster can have, one after the other. Each row names its key in one
/// byte.
pub const MAX_KEY_GENERATIONS: usize = 255;
/// Maximum number of different accesses to secrets that a node reports to the cluster's audit in an hour, for
/// one name, policy or role. Each is a row of about 200 bytes for 90 days. The node counts the others.
pub const MAX_REPORTED_ACCESSES: usize = 2_000;
/// Maximum number of reported calls that fail, or are about tokens and settings.
pub const MAX_REPORTED_SIDE_CALLS: usize = 200;

/// Maximum number of keys of the issuer of JWTs. An unauthenticated client's login may cost two checks of a
/// signature for each.
pub const MAX_JWT_KEYS: usize = 32;
/// Maximum size in bytes of a document of that issuer. A node reads one at a time for logins.
pub const MAX_ISSUER_BYTES: u64 = 256 << 10;
/// Time for each of its two documents.
pub const ISSUER_TIME: core::time::Duration = core::time::Duration::from_secs(4);
/// Milliseconds between two fetches of its keys by one node, whatever unauthenticated clients send.
pub const JWT_FETCH_PAUSE_MS: u64 = 5_000;
/// Milliseconds after which a node fetches the keys again. A withdrawn key works for so long.
pub const JWT_KEYS_FRESH_MS: u64 = 300_000;
/// Milliseconds for which a node uses the keys while the issuer does not answer.
pub const JWT_KEYS_LIFE_MS: u64 = 3_600_000;
/// Maximum size in bytes of the settings or of a role for JWTs. An unauthenticated client's login reads both.
pub const MAX_JWT_ROW_BYTES: usize = 64 << 10;
/// Maximum size in bytes of the claim that names the user. Each token and each line of the audit has it.
pub const MAX_JWT_USER_BYTES: usize = 512;
