//! What the SDKs of all languages share: a node of the mesh and all that it can do.
//!
//! A binding adds the types and the concurrency of its language, and no decisions. It holds [`Object`]s, begins
//! their operations by name with [`Value`]s, and gives [`Function`]s that answer calls. Requests and responses
//! are JSON text, so that each language uses its own JSON library.
//!
//! [`Node::start`] finds the mesh of this machine or starts one.
//!
//! Invariants: dropping a future cancels its work and loses nothing; an operation on a closed node fails with
//! [`ErrorKind::Closed`]; code of the application never runs in the node's own turn.

mod aggregators;
mod blobs;
mod calls;
mod daemons;
mod error;
mod events;
mod hardware;
mod items;
pub mod limits;
mod logs;
mod mesh;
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

pub use blobs::Blob;
pub use calls::{Client, Handler, HandlerResult, Incoming, Served};
pub use daemons::InputEvent;
pub use error::{Error, ErrorKind};
pub use events::{Event, Subscription};
pub use items::Items;
pub use logs::{LogEvent, Memory, Task};
pub use mesh::{Member, Offer};
pub use node::{Node, Refusal, StartOptions, WeakNode, close_all};
#[doc(hidden)]
pub use object::{Arguments, refused, unknown};
pub use object::{Class, Function, Listed, Object, Operation, Work};
pub use operator::Operator;
pub use owned::owned;
pub use surface::{OPERATOR_CLASSES, surface};
pub use value::{Argument, Json, Record, Value};
