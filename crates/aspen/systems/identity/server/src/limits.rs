//! Limits of names, tokens and invitations.

use std::time::Duration;

/// Maximum lifetime of a token that a node issues, in seconds: five years.
pub const MAX_ISSUED_TOKEN_SECONDS: u64 = 1_827 * 86_400;
/// Tokens with a shorter life are meant to end, and get no warning.
pub const MIN_WATCHED_LIFE: Duration = Duration::from_secs(86_400);
/// Time for one request to the identity provider.
pub const PROVIDER_TIME: Duration = Duration::from_secs(8);
/// Maximum size in bytes of an answer of the identity provider.
pub const MAX_PROVIDER_BYTES: u64 = 1 << 20;
/// Maximum number of logins that wait for the identity provider, each on a thread. Renewals have as many.
pub const MAX_PROVIDER_CALLS: usize = 16;
/// Maximum number of sessions of one person. A further login ends the session that would end first.
pub const MAX_SESSIONS_PER_PERSON: usize = 10;
/// Maximum life of a session of the console, whose cookie ends then.
pub const MAX_CONSOLE_SESSION: Duration = Duration::from_secs(12 * 3_600);
/// Time for which the audit keeps what single sign-on has decided.
pub const SSO_AUDIT_LIFE: Duration = Duration::from_secs(400 * 86_400);
