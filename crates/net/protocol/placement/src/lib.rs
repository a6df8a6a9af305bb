//! Chooses the nodes that hold the copies of a blob or a log: by zone and machine first, then by free space.
//!
//! The caller passes the nodes as a [`Topology`], and the current holders. Each result is a single step: the
//! next node for a copy, the copy to drop, or one [`Move`]. Holders are stored, not computed from a hash. So
//! nodes need not agree on the topology, and a copy can stay near its readers.
//!
//! Invariants:
//! - No move raises the [`Risk`].
//! - Each move lowers the risk or clearly relieves the fuller disk, so rebalancing terminates.

mod heat;
mod ranks;
#[cfg(test)]
mod tests;
mod topology;

pub use heat::{Heat, faded};
pub use ranks::sort_by_rank;
pub use topology::{Candidate, Load, Location, Move, Risk, Standing, Topology};
