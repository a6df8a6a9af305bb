//! Limits of health checks.

use core::time::Duration;

/// Time that a node has to report its faults.
pub const REPORT_TIME: Duration = Duration::from_secs(2);
/// Time for which a question waits for the count of copies. A longer count continues for the next question.
pub const SURVEY_WAIT: Duration = Duration::from_millis(2_500);
/// Time for a verdict from another node.
pub const VERDICT_TIME: Duration = Duration::from_secs(10);
/// Time for which a count of copies is used again, for each unit in it: half an hour for a million blobs. It
/// ends earlier when a node comes, goes or reports other faults.
pub const REUSE_PER_UNIT: Duration = Duration::from_millis(2);
/// Maximum number of counts of copies for different questions that a node keeps or runs at once; up to 100 KiB
/// each.
pub const MAX_SURVEYS: usize = 8;
/// Time between two verdicts for the metrics.
pub const METRICS_INTERVAL: Duration = Duration::from_secs(5);
/// Time after the last reading of the metrics for which a node keeps their verdict up to date.
pub const METRICS_DEMAND: Duration = Duration::from_secs(330);
/// Number of lost units after which a page of them ends.
pub const MAX_LOST_UNITS: usize = 256;
/// Time for which health reports a daemon after it has dropped an event.
pub const DROP_REPORT_TIME: Duration = Duration::from_secs(600);
