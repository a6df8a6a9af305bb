//! The commands that both command-line programs have: `log`, `daemon`, `deck`, `rpc`, `blob`, `transfer` and
//! `backup`, and those of operators: `operator`, `admin`, `ice` and `audit`. Also how results and errors are
//! printed.
//!
//! A program connects to the mesh in its own way and hands over a [`Mesh`]. Help texts and errors say
//! `net-mesh`; another program replaces that by its own name.

pub mod admin;
pub mod audit;
pub mod backup;
pub mod blobs;
pub mod daemons;
pub mod deck;
pub mod health;
pub mod ice;
pub mod input;
pub mod logs;
mod mesh;
pub mod operators;
pub mod preview;
mod print;
pub mod process;
pub mod publish;
pub mod query;
pub mod reserve;
pub mod rpc;
mod scrubs;
mod signals;
mod usage;

pub use mesh::{Mesh, TIMEOUT};
pub use net_types::{Exit, Failure};
pub use print::{Column, Printer, Text, say, shown, write_text};
pub use signals::{aborted_by_signal, output_closed, stop_signal, stop_signals, until_stopped};
pub use usage::usage_failure;
