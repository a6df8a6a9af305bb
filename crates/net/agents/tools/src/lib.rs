//! Tools for AI agents: descriptors, call events, and their formats for each model provider.
//!
//! A tool comes from an async function with [`tool`], or from a descriptor that another process sent. A
//! [`ToolHost`] is a source of tools, such as [`LocalTools`], the functions of this process. A server for
//! agents can serve any host.
//!
//! Invariants:
//! - This crate performs no I/O and needs no runtime.
//! - A [`ToolDescriptor`] exists only if every common provider accepts it, because most reject a whole request
//!   for one bad tool.
//! - Numbers that JavaScript would round are always JSON strings.

mod arguments;
mod content;
mod descriptor;
mod event;
mod function;
mod host;
mod id;
pub mod limits;
mod local;
mod provider;
mod schema;
pub mod typegen;

pub use arguments::{Mismatch, check_arguments};
pub use content::Content;
pub use descriptor::{BadTool, ToolDescriptor, ToolHash, ToolParts};
pub use event::{Id64, ToolEvent, ToolFailure, exact_numbers};
pub use function::{Emitter, NoArguments, Signature, State, Tool, ToolRun};
pub use host::{Listing, ToolHost, rank};
pub use id::{BadToolId, ToolId};
pub use local::{BadTools, LocalTools};
pub use net_tools_macros::tool;
pub use provider::{BadCall, CallSpec, Provider};
pub use schema::BadSchema;
