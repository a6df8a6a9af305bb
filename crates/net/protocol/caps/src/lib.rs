//! Capabilities: tags that describe what a node can do, and predicates that select nodes by their tags.
//!
//! ```text
//!  Builder --> CapabilitySet --to_bytes--> announced by its node --> CapabilityIndex of the others
//!  "gpu and hardware.gpu.vram_gb >= 40" --> Predicate --> CapabilityIndex::find --> nodes
//!                                                    \--> Predicate::matches(one set)
//! ```
//!
//! ```
//! use std::sync::Arc;
//! use net_caps::{CapabilityIndex, CapabilitySet, Model, Predicate};
//! use net_types::NodeId;
//!
//! let model = Model { id: "llama3.1:8b".into(), is_loaded: true, ..Model::default() };
//! let set = CapabilitySet::builder().models(&[model]).tag("region:eu").build()?;
//! let mut index = CapabilityIndex::default();
//! index.put(NodeId(1), Arc::new(set));
//!
//! let question: Predicate = "model[id = llama3.1:8b and loaded] and not region:us".parse()?;
//! assert_eq!(index.find(&question), [NodeId(1)]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Invariants:
//! - This crate performs no I/O and no access control.
//! - Capabilities are self-reported, and not verified.

mod bloom;
mod compact;
mod difference;
mod explain;
mod index;
mod language;
pub mod limits;
mod pattern;
mod predicate;
mod schema;
mod set;
mod slots;
mod table;
mod tag;
mod typed;

pub use bloom::BloomFilter;
pub use difference::{Difference, MetadataChange};
pub use explain::{Explanation, Line, Reason};
pub use index::CapabilityIndex;
pub use language::{BadPredicate, Problem};
pub use pattern::BadPattern;
pub use predicate::{Clause, OneItem, Predicate, Subject, WHERE_HEADER};
pub use schema::{Finding, Report};
pub use set::{BadSet, Builder, CapabilitySet};
pub use tag::{Axis, BadTag, RESERVED, SERVICE, TOOL, Tag};
pub use typed::{Accelerator, Amount, Gpu, Hardware, Limits, Model, Software, Tool};
