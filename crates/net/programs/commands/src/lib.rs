//! The commands that both command-line programs have: `log`, `daemon`, `deck`, `rpc`, `blob` and `transfer`,
//! and those of operators: `operator`, `admin`, `ice` and `audit`. Also how results and errors are printed.
//!
//! A program connects to the mesh in its own way and hands over a [`Mesh`]. Help texts and errors say
//! `net-mesh`; another program replaces that by its own name.

pub mod admin;
pub mod audit;
pub mod blobs;
pub mod daemons;
pub mod deck;
pub mod ice;
pub mod input;
pub mod logs;
mod mesh;
pub mod operators;
mod print;
pub mod rpc;
mod signals;
mod usage;

pub use mesh::{Mesh, TIMEOUT};
pub use net_types::{Exit, Failure};
pub use print::{Column, Printer, Text, say, shown, write_text};
pub use signals::{aborted_by_signal, output_closed, stop_signal, stop_signals, until_stopped};
pub use usage::usage_failure;

/// The scrub of a node with `count` blobs or logs, in a few words.
fn scrub_summary(scrub: net_blobs::ScrubStatus, count: u64, items: &str) -> String {
    let ago_ms = scrub.ended_ms.map(|ended_ms| net_node::wall_clock().0.saturating_sub(ended_ms));
    match (scrub.is_running, ago_ms.map(std::time::Duration::from_millis)) {
        (true, _) => format!("at {} of {count} {items}", scrub.items),
        (false, Some(ago)) => format!("{} ago", indicatif::HumanDuration(ago)),
        (false, None) => "never".to_owned(),
    }
}

/// Why the scrub of a node says nothing about the pass that a command has asked for, if so.
fn scrub_fault<E>(asked: Option<&Result<u64, E>>, scrub: net_blobs::ScrubStatus) -> Option<String> {
    let is_covered = matches!(asked, Some(Ok(pass)) if scrub.covers(*pass));
    (!is_covered).then(|| "it has started during the scrub. Run the command again".to_owned())
}
