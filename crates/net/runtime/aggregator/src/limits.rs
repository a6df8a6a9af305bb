//! Limits of aggregators.

use core::time::Duration;

/// Maximum number of values of one summary, at about 40 bytes of an announcement each: the largest of them, and
/// the totals.
pub const MAX_SUMMARY_VALUES: usize = 48;
/// Maximum number of groups that one aggregator works for; their summaries share one announcement.
pub const MAX_SUMMARY_GROUPS: usize = 4;
/// Maximum number of aggregators per group.
pub const MAX_GROUP_REPLICAS: usize = 64;
/// Time between two summaries at the least: each one goes to the whole mesh.
pub const MIN_SUMMARY_INTERVAL: Duration = Duration::from_secs(5);
/// Time for other aggregators to say what they run, which they know. A change asks up to three times, one after
/// the other, while its operator waits.
pub const AGGREGATOR_ANSWER_TIME: Duration = Duration::from_millis(1_500);
/// Time for another aggregator to start or stop its part of a group.
pub const AGGREGATOR_DEADLINE: Duration = Duration::from_secs(5);
