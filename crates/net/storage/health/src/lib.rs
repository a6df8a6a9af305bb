//! Computes one health verdict for a mesh from its replicated data and the faults of its nodes.
//!
//! Each kind of replicated data is a [`Dataset`], which lists its [`Unit`]s. A [`Survey`] of all units answers
//! a [`Question`]: what is wrong now, or what would go wrong without some nodes. Its [`Fault`]s and the faults
//! that nodes report make the [`Verdict`]. [`Verdict::folded`] joins an outage and its effects into one
//! reason. This crate decides; `net-host` asks the nodes.
//!
//! Invariants:
//! - This crate depends on no particular system.
//! - Data that cannot be listed never counts as healthy or as absent.

mod dataset;
pub mod limits;
mod names;
mod outage;
mod survey;
mod verdict;

pub use dataset::{Code, Condition, Dataset, Handover, Holder, Listing, Page, Unit};
pub use names::Names;
pub use outage::STORE;
pub use survey::{Question, Survey};
pub use verdict::{Fault, LastBackup, NodeHealth, Status, Verdict};
