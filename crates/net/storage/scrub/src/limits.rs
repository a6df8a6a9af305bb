//! Limits of scrubs.

use std::time::Duration;

/// Time from the end of a scrub to the next one.
pub const SCRUB_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Bytes that a scrub reads in a second unless an operator has started it: 10 TB in a week.
pub const SCRUB_BYTES_PER_SECOND: u64 = 16 << 20;
/// A smaller read counts as so many bytes for the pace, since it costs a seek.
pub const LEAST_SCRUBBED_BYTES: u64 = 64 << 10;
