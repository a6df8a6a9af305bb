//! The messages between a node and its SQL engine, the program `net-sql`.
//!
//! The node starts one engine for each query, connection or [`Step`], and sends it a [`Task`]. The engine has
//! no credentials, files or sockets. It gets all data by [`Call`]s, which the node answers with the caller's
//! rights.
//!
//! ```text
//! frame: length u32, big-endian · message in postcard
//! ```
//!
//! Invariant: conditions only narrow a read. The engine filters all rows again, so a node may send too many.

mod error;
mod frame;
pub mod limits;
mod messages;
mod ranges;
mod rows;

pub use error::{ErrorKind, QueryError, QueryResult};
pub use frame::{read_frame, write_frame};
pub use messages::*;
pub use ranges::{Range, RangeSet, number_key};
pub use rows::{Cell, Page, PageWriter};

/// The version of the messages. It is the engine's only argument, and the engine refuses any other.
pub const PROTOCOL: &str = "--protocol=1";
