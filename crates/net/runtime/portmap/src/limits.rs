//! Limits of port mappings.

use core::time::Duration;

/// Life of a mapping. It is renewed after half of it, and a node that crashed leaves it for so long at most.
pub const PORTMAP_LEASE: Duration = Duration::from_secs(7_200);
/// Least life that a gateway's answer counts for, so that none has a node renew all the time.
pub const PORTMAP_MIN_LEASE: Duration = Duration::from_secs(120);
/// Time after which a gateway that refused, or gave a mapping that does not work, is asked again, unless the
/// node is in another network before.
pub const PORTMAP_REFUSED_FOR: Duration = Duration::from_secs(3_600);
/// Time between two proofs that others reach the node through its mapping.
pub const PORTMAP_PROOF_INTERVAL: Duration = Duration::from_secs(600);
/// The same after a proof that failed, or for which there was no other node.
pub const PORTMAP_PROOF_RETRY: Duration = Duration::from_secs(60);
/// Proofs in a row that fail before a mapping counts as dead.
pub const PORTMAP_FAILED_PROOFS: u32 = 2;
/// Time between two checks of which network the node is in.
pub const PORTMAP_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Time for a gateway to remove a mapping when the node stops.
pub const PORTMAP_REMOVE_TIME: Duration = Duration::from_secs(2);
/// Maximum number of mappings of a gateway that are searched for the node's own; each is a request.
pub const MAX_SEARCHED_MAPPINGS: u32 = 64;
