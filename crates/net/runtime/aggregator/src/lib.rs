//! Aggregators: nodes that publish a summary of what a subnet offers.
//!
//! ```text
//!  offers of a subnet's nodes --> Summary --> metadata of the aggregator's own offer --> all nodes
//!  operator --> any aggregator: spawn, scale, remove --> start and stop at all aggregators
//! ```
//!
//! A group is a named summary. One or several aggregators compute it independently, and the newest result
//! counts. There is no separate list of groups, and any aggregator can answer for all.
//!
//! Invariants:
//! - A summary has a bounded number of values, whatever the subnet offers.
//! - The settings list who may change groups and whose reports count. By default, no node is listed.

mod groups;
pub mod limits;
mod registry;
mod settings;
mod summary;

pub use groups::{Group, Replica};
pub use registry::{Change, Listing, Registry, Served, kinds};
pub use settings::{Settings, Template};
pub use summary::{PREFIX, Summary};
