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
/// Maximum number of templates in one path of a policy. Each call fills them.
pub const MAX_PATH_TEMPLATES: usize = 8;
/// Maximum total size in bytes of all policies together. Every member has them in memory.
pub const MAX_POLICIES_BYTES: usize = 512 << 10;
/// Maximum number of mounts per cluster, with those of login methods.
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
pub const MAX_KEY_VERSIONS: usize = 2_000;
/// The same for an RSA or HMAC key, whose versions have up to 3.3 kB.
pub const MAX_LARGE_KEY_VERSIONS: usize = 250;
/// Maximum number of RSA keys that a node creates at the same time. Each takes a core for up to seconds.
pub const MAX_RSA_GENERATIONS: usize = 2;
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
pub const MAX_CERTIFICATE_SECONDS: u64 = 50 * 366 * 86_400;
/// Maximum size in bytes of a certificate, a chain or a signing request in PEM.
pub const MAX_PEM_BYTES: usize = 64 << 10;
/// Maximum number of revoked certificates that have not expired: as many as one signed list has.
pub const MAX_REVOKED: usize = 10_000;
/// Maximum number of issuers of a mount, and of their keys. All are in one row, which each certificate reads.
pub const MAX_ISSUERS: usize = 64;
/// Maximum number of certificates and keys in one import.
pub const MAX_BUNDLE_PARTS: usize = 16;
/// Maximum size in bytes of a URI in a certificate, which SPIFFE allows.
pub const MAX_URI_BYTES: usize = 2_048;

/// Approximate maximum number of ACME accounts of a mount. Each is a row of 1 to 12 KB.
pub const MAX_ACME_ACCOUNTS: usize = 102_400;
/// Maximum number of these accounts without a certificate. Anyone can create them; the oldest goes first.
pub const MAX_ACME_NEWCOMERS: usize = 512;
/// Maximum size in bytes of the contacts of an account.
pub const MAX_ACME_CONTACT_BYTES: usize = 512;
/// Seconds for which an unused account outlives its certificates.
pub const ACME_ACCOUNT_SECONDS: u64 = 365 * 86_400;
/// Maximum number of orders of an account. A usual order has 400 bytes, and the largest 60 KB.
pub const MAX_ACME_ORDERS: usize = 300;
/// Maximum number of orders of an account without a certificate.
pub const MAX_ACME_NEWCOMER_ORDERS: usize = 16;
/// Seconds after which an order expires.
pub const ACME_ORDER_SECONDS: u64 = 86_400;
/// Seconds for which an order is safe from newer orders of its account.
pub const ACME_ORDER_GRACE_SECONDS: u64 = 600;
/// Seconds for which a nonce works.
pub const ACME_NONCE_SECONDS: u64 = 900;
/// Maximum number of used nonces in each of the 16 rows of an account, 60 bytes each.
pub const MAX_ACME_NONCES: usize = 16;
/// Maximum number of challenges that a node checks at once, each in a thread. Accounts without a certificate
/// have as many permits of their own.
pub const MAX_ACME_CHECKS: usize = 16;
/// Time for which a challenge waits for a permit.
pub const ACME_CHECK_WAIT: core::time::Duration = core::time::Duration::from_secs(2);
/// Time for the check of a challenge, with all redirects.
pub const ACME_CHECK_TIME: core::time::Duration = core::time::Duration::from_secs(7);
/// Maximum number of redirects in that check.
pub const MAX_ACME_REDIRECTS: usize = 5;
/// Maximum number of addresses that it tries for one name.
pub const MAX_ACME_ADDRESSES: usize = 4;
/// Maximum size in bytes of the answer of a web server to it.
pub const MAX_ACME_PROOF_BYTES: u64 = 1_024;
/// Size of a revocation list at which ACME clients cannot add to it. The rest is for callers with a token.
pub const MAX_ACME_REVOKED: usize = 9_000;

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
/// Maximum size in bytes of a document of that issuer, or of an answer of Kubernetes.
pub const MAX_ISSUER_BYTES: u64 = 256 << 10;
/// Maximum number of logins of one method for which a node asks Kubernetes or an OpenID provider at the same
/// time. Each has a thread. More logins wait for [`ISSUER_TIME`], and then fail.
pub const MAX_LOGIN_REQUESTS: usize = 8;
/// Milliseconds that a person has for a login in the browser. The cluster stores nothing meanwhile.
pub const OIDC_LOGIN_MS: u64 = 600_000;
/// Maximum number of claims that a role copies into the metadata of its tokens.
pub const MAX_CLAIM_MAPPINGS: usize = 32;
/// Time for each request to an issuer or to Kubernetes.
pub const ISSUER_TIME: core::time::Duration = core::time::Duration::from_secs(4);
/// Milliseconds between two fetches of its keys by one node, whatever unauthenticated clients send.
pub const JWT_FETCH_PAUSE_MS: u64 = 5_000;
/// Milliseconds after which a node fetches the keys again. A withdrawn key works for so long.
pub const JWT_KEYS_FRESH_MS: u64 = 300_000;
/// Milliseconds for which a node uses the keys while the issuer does not answer.
pub const JWT_KEYS_LIFE_MS: u64 = 3_600_000;
/// Maximum size in bytes of the settings or of a role for JWTs. An unauthenticated client's login reads both.
pub const MAX_JWT_ROW_BYTES: usize = 64 << 10;
/// Maximum size in bytes of the claim that names the user, and of each claim in the metadata of a token.
pub const MAX_JWT_USER_BYTES: usize = 512;
/// Time between two requests of ACME accounts without a certificate, at one node.
pub const ACME_NEWCOMER_INTERVAL: core::time::Duration = core::time::Duration::from_millis(10);
/// Maximum number of such requests that wait.
pub const MAX_ACME_WAITING_NEWCOMERS: usize = 128;
