//! Which data exists and who holds it, and one verdict about all nodes.
//!
//! Each kind of replicated data is a [`Dataset`], which lists its [`Unit`]s. A [`Survey`] of all units answers
//! a [`Question`]: what is wrong now, or what would go wrong without some nodes. Its [`Fault`]s and the faults
//! that nodes report make the [`Verdict`]. This crate decides; `net-host` asks the nodes.
//!
//! Invariants: nothing here knows a system; data that cannot be listed never counts as sound or as absent.

mod dataset;
pub mod limits;
mod names;
mod survey;
mod verdict;

pub use dataset::{Code, Condition, Dataset, Handover, Holder, Listing, Page, Unit};
pub use names::Names;
pub use survey::{Question, Survey};
pub use verdict::{Fault, NodeHealth, Status, Verdict};
