//! Limits of the `aspen mesh` commands.

use core::time::Duration;

/// Time without a byte after which a connection to the metrics port is closed.
pub(crate) const METRICS_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
