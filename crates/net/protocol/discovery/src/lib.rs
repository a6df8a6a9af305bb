//! Node discovery and routing by gossip.
//!
//! [`Discovery`] is a [`net_mesh_core::Protocol`]. Each node signs its presence: its addresses and its
//! neighbours. Neighbours forward the presence, so every node hears of every other node over several paths. It
//! keeps the neighbours on these paths as next hops, best first. The announcements of other protocols travel in
//! the same way.
//!
//! ```text
//!  presence of X --> its neighbours --> theirs --> ..       each copy adds hops and time
//!  copies of X's presence --> next hops to X --> Endpoint::set_route --> relaying, dials, silent sessions
//! ```
//!
//! Invariants:
//! - Only the node itself can sign information about it.
//! - The path information that forwarders add is unverified, and affects only routes.
//! - Even a hostile node costs the others a bounded number of messages, signature checks and bytes.

mod announcement;
mod beacon;
mod eviction;
mod gossip;
mod hole_punch;
pub mod limits;
mod links;
mod lost_neighbours;
mod message;
mod neighbours;
mod nodes;
mod own;
mod partitions;
mod presence;
mod protocol;
mod reputation;
mod routing;
mod surplus;

pub use announcement::Signed;
pub use beacon::{BEACON_BYTES, Beacon};
pub use message::Message;
pub use nodes::Known;
pub use presence::Presence;
pub use protocol::{Discovery, DiscoveryCounts};
pub use reputation::{Fault, NeighbourStatus};
