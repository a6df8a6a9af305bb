//! What all commands of `aspen` are made of.
//!
//! Each system has a crate `commands` with a function `entries`. An [`Entry`] names a command and the function
//! that runs it. That function gets a [`Session`], which connects on demand, and returns an [`Outcome`].
//! Results go to stdout and everything else to stderr, so that scripts can use each command.

pub mod dates;
mod entry;
pub mod input;
pub mod members;
pub mod options;
mod outcome;
mod pages;
pub mod rights;
mod session;
pub mod show;
mod token_file;
pub mod values;

pub use entry::{Action, Entry, Scope, Section};
pub use net_commands::{Columns, Exit, Failure, Printer, Text, columns};
pub use outcome::{Outcome, ended_with, streamed, taken};
pub use pages::list_pages;
pub use session::{
    Cluster, ClusterOptions, Credentials, Globals, Session, TokenSource, select_context,
};
pub use token_file::TokenFile;
