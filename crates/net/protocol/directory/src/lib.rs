//! Service discovery: what each node of the mesh offers, and who may use it.
//!
//! [`Directory`] is a protocol of the mesh. It announces this node's [`Offer`]: its capabilities, its services,
//! and whether it accepts work. It indexes the offers of all nodes, so a search is local. [`Callers`] lists who
//! may call a service. The members of a [`Group`] hold tokens that its authority has signed.
//!
//! Invariants:
//! - An offer is signed by its node, and affects only that node's entry.
//! - The newest offer counts for as long as its node is alive.
//! - A search sees each offer completely or not at all.

mod callers;
mod claims;
mod directory;
pub mod limits;
mod offer;
mod own;

pub use callers::{BadGroup, Callers, Group};
pub use directory::{Directory, DirectoryCounts, Known};
pub use offer::{Offer, State};
pub use own::OfferError;

pub use net_caps as caps;
