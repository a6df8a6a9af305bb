//! Lets nodes offer tools to AI agents across the mesh.
//!
//! A node serves its functions with [`offer_tools`]. [`MeshTools`] collects the tools of the other nodes, and a
//! server such as `net-mcp` lets agents call them.
//!
//! Invariants:
//! - A node's tool descriptions are untrusted text. They are validated and marked as untrusted.
//! - A tool's name ends with a hash of its descriptor. So a changed tool gets a new name and loses its
//!   approvals, and another node cannot take over the name with a different description.

mod host;
pub mod limits;
mod offer;
mod run;

pub use host::{MeshTools, Selection};
pub use offer::{OfferedTools, offer_tools};
