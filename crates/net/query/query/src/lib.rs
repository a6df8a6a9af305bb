//! SQL in a node. The engine is the program `net-sql`; this crate starts it and gives it rows.
//!
//! ```text
//! Answer ── net.query.run ──> Queries ── socket ──> net-sql      plans, joins, final aggregates
//!                               └── net.query.step ──> Queries at a replica ──> net-sql      filters, partial
//! aggregates
//! ```
//!
//! A [`Catalog`] checks callers, and adds tables to those of the mesh.
//!
//! Invariants: an engine gets only rows that its caller may read; it ends with its caller's call, connection or
//! token; no work for it runs on the thread of the mesh.

mod answer;
mod catalog;
mod engine;
mod events;
pub mod limits;
mod logs;
mod queries;
mod session;
mod tables;

pub use answer::Answer;
pub use catalog::{Catalog, Credentials, Cursor, OpenMesh, Resource, View, query_error};
pub use engine::find_engine;
pub use net_sql_wire as wire;
pub use queries::{Connection, Queries, SERVICE};
