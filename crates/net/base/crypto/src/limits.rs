//! Limits of keys and signed statements.

use core::time::Duration;

/// Life of the secret under cookies.
pub const COOKIE_SECRET_LIFETIME: Duration = Duration::from_secs(120);
/// Packets remembered by the replay window, one bit for each in every session: those of a path of 100 ms
/// that were overtaken on one of 5 ms, at 100,000 a second, are 9,500.
pub const REPLAY_WINDOW: u64 = 16_384;
/// Largest accepted jump of a packet counter.
pub const MAX_COUNTER_JUMP: u64 = 65_536;
/// Difference between the clocks of issuer and verifier that a token's times allow for.
pub const TOKEN_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// Maximum number of links of a token chain; each costs the verification of a signature, about 50 us.
pub const MAX_CHAIN_LINKS: usize = 8;
/// Maximum lifetime of a permission token.
pub const MAX_TOKEN_TTL: Duration = Duration::from_secs(365 * 86_400);
/// Maximum lifetime of a token that its holder handed on.
pub const MAX_DELEGATED_TTL: Duration = Duration::from_secs(30 * 86_400);
/// Maximum number of hashes of former mesh secrets that a node keeps, 41 bytes each.
pub const MAX_RETIRED_SECRETS: usize = 100;
