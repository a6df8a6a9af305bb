//! How nodes of the mesh find each other and the ways between them.
//!
//! [`Discovery`] is a [`net_mesh_core::Protocol`]. Each node signs its presence: where it can be reached and
//! who its neighbours are. Neighbours pass that on, so every node hears of every other by several ways, and
//! keeps the neighbours that lead there as next hops, best first. What other protocols announce of their
//! node travels alike.
//!
//! ```text
//!  presence of X --> its neighbours --> theirs --> ..       each copy adds hops and time
//!  copies of X's presence --> next hops to X --> Endpoint::set_route --> relaying, dials, silent sessions
//! ```
//!
//! Invariants: what counts of a node is signed by it; the way that a copy took is the word of those who
//! passed it on and steers routes alone; a node costs the others a bounded number of messages, checks and
//! bytes, whatever it does.

mod announcement;
mod beacon;
mod crowd;
mod former;
pub mod limits;
mod links;
mod meeting;
mod message;
mod neighbours;
mod nodes;
mod own;
mod partitions;
mod presence;
mod protocol;
mod routing;
mod standing;
mod waves;

pub use announcement::Signed;
pub use beacon::{BEACON_BYTES, Beacon};
pub use message::Message;
pub use nodes::Known;
pub use presence::Presence;
pub use protocol::{Discovery, DiscoveryCounts};
pub use standing::{Fault, NeighbourStatus};
