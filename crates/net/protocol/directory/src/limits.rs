//! Limits of the service directory.

use core::time::Duration;

/// Time between two announcements of what a node offers. What changes meanwhile is told together.
pub const OFFER_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a new service waits for further ones. A program adds its methods one by one, and all but the
/// first would otherwise wait for [`OFFER_INTERVAL`].
pub const SERVICE_DELAY: Duration = Duration::from_millis(10);
/// Maximum number of nodes and groups that may call one service, each.
pub const MAX_CALLERS: usize = 64;
/// Maximum number of services of one node that not every node may call.
pub const MAX_RESTRICTED_SERVICES: usize = 64;
/// Maximum number of services whose providers are kept at hand, at 8 bytes for each provider. The others are
/// looked for at each call.
pub const MAX_FOUND_SERVICES: usize = 1_024;
/// Maximum number of resources that one node holds or waits for.
pub const MAX_CLAIMS: usize = 64;
