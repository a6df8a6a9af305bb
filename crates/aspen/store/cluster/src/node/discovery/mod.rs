//! Discovers the other members without a leader: their identities, their addresses, and which are offline.
//!
//! Invariant: Raft's safety does not depend on these results.

mod addresses;
mod voter_probe;

pub(super) use voter_probe::VoterProbe;
