//! Signed hash chains of events. They prove what an entity published and in which order, and expose an entity
//! that publishes two versions.
//!
//! Each event carries a [`CausalLink`] with its entity, its position and the hash of the previous event. The
//! last event of each batch is signed, which covers all earlier events. An [`Author`] creates events. A
//! [`Ledger`] verifies them and finds forks: two events of one entity with the same predecessor.
//!
//! ```
//! use net_chain::{Author, Ledger};
//! use net_crypto::EntityKeypair;
//!
//! let mut author = Author::new(EntityKeypair::from_seed([1; 32]));
//! let mut ledger = Ledger::default();
//! for event in author.append(&["door opened".into(), "door closed".into()], 0) {
//!     ledger.take(&event.encode()).unwrap();
//! }
//! assert_eq!(ledger.unsigned(), 0);
//! assert!(ledger.chains().all(|(_, chain)| chain.len() == 3 && chain.forks().is_empty()));
//! ```
//!
//! Invariants:
//! - This crate reads no clock and performs no I/O.
//! - An event counts as signed only if a valid signature of its own entity covers it.
//! - The first event of a chain is fixed, so an entity cannot choose where its chain starts.

mod author;
mod event;
mod ledger;
mod link;
mod proof;

pub use author::{Author, Horizon};
pub use event::{ChainEvent, Proof};
pub use ledger::{Chain, ChainFault, Fork, Ledger};
pub use link::{CausalLink, LINK_BYTES, LinkHash};
pub use proof::{Continuity, ContinuityProof};
