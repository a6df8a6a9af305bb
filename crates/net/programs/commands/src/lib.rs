//! The CLI commands that work in a mesh and in a cluster: `log`, `blob`, `daemon`, `channel`, `rpc`, `sql`,
//! `top`, `admin` and `backup`. Also how all commands print results and errors.
//!
//! Each command takes a [`Mesh`]. [`attach`] connects to a mesh; the commands of a cluster ask a member for
//! access.

pub mod admin;
pub mod attach;
pub mod audit;
pub mod backup;
pub mod blobs;
pub mod channel;
mod columns;
pub mod daemons;
pub mod deck;
pub mod health;
pub mod ice;
pub mod input;
pub mod logs;
mod mesh;
pub mod metadata;
pub mod operators;
pub mod otlp;
pub mod paths;
pub mod preview;
mod print;
pub mod process;
pub mod publish;
pub mod query;
pub mod recovery;
pub mod reserve;
pub mod rpc;
mod scrubs;
mod signals;
mod usage;

pub use columns::{Column, Columns, Layout, csv_row, list_json, shown, shown_date};
pub use mesh::{Mesh, TIMEOUT};
pub use net_types::{Exit, Failure};
pub use print::{Printer, Text, say, write_text};
#[doc(hidden)]
pub use serde_json::json;
pub use signals::{aborted_by_signal, output_closed, stop_signal, stop_signals, until_stopped};
pub use usage::usage_failure;
