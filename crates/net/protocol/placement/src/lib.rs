//! Which nodes hold the copies of a blob or a log: zones and machines first, then free space.
//!
//! The caller describes the nodes as a [`Topology`], and names the nodes that hold something now. The answers
//! are single steps: the next node for a copy, the copy to give up, or one [`Move`]. Holders are stored and not
//! computed, so nodes need not agree on the topology, and a copy can stay near its readers.
//!
//! Invariants: no move raises the [`Risk`]; each move lowers the risk or clearly relieves the fuller disk, so
//! moves end.

mod heat;
mod ranks;
#[cfg(test)]
mod tests;
mod topology;

pub use heat::{Heat, faded};
pub use ranks::sort_by_rank;
pub use topology::{Candidate, Load, Location, Move, Risk, Standing, Topology};
