//! Limits of names, tokens and invitations.

use std::time::Duration;

/// Maximum lifetime of a token that a node issues, in seconds: five years.
pub const MAX_ISSUED_TOKEN_SECONDS: u64 = 1_827 * 86_400;
/// Tokens with a shorter life are meant to end, and get no warning.
pub const MIN_WATCHED_LIFE: Duration = Duration::from_secs(86_400);
