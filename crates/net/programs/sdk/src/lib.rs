//! The shared core of the SDKs for all languages: a mesh node and its operations.
//!
//! A binding adds only the types and the concurrency model of its language. It holds [`Object`]s, calls their
//! operations by name with [`Value`]s, and supplies [`Function`]s that handle calls. Requests and responses are
//! JSON text, so that each language uses its own JSON library.
//!
//! [`Node::start`] finds the mesh of this machine or starts one.
//!
//! Invariants:
//! - Dropping a future cancels its work and loses no data.
//! - An operation on a closed node fails with [`ErrorKind::Closed`].
//! - Application code never runs on the node's driver task.

mod aggregators;
mod backend;
mod blobs;
mod calls;
mod collections;
mod consumers;
mod daemons;
mod drain;
mod error;
mod events;
mod hardware;
mod hosting;
mod items;
pub mod limits;
mod logs;
mod mesh;
mod metadata;
mod neighbours;
mod node;
mod object;
mod operator;
mod owned;
mod serving;
mod streaming;
mod surface;
mod tools;
mod value;

pub use backend::{Backend, BlobAccess};
pub use blobs::Blob;
pub use calls::{Client, Handler, HandlerResult, Incoming, Served};
pub use collections::{Memory, Task};
pub use error::{Error, ErrorKind};
pub use events::{Event, Subscription};
pub use items::Items;
pub use mesh::{Member, Offer};
pub use net_node::{EventHeader, Metadata};
pub use net_redex::consumers::{ConsumeOptions, GroupOptions, Outcome};
pub use net_redex::{Log, Position, Use};
pub use node::{Node, StartOptions, WeakNode, close_all};
#[doc(hidden)]
pub use object::{Arguments, refused, unknown};
pub use object::{Class, Function, Listed, Object, Operation, Work};
pub use operator::Operator;
pub use owned::owned;
pub use surface::{OPERATOR_CLASSES, surface};
pub use value::{Argument, Json, Label, Record, Value};
