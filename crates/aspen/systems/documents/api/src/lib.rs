//! [Automerge](https://automerge.org) documents as clients of a cluster see them.
//!
//! A document has a name, which rights refer to, and a [`DocumentId`], by which automerge-repo finds it. Its
//! version is a set of [`ChangeId`]s, the *heads*. This crate does not link Automerge: values travel as JSON,
//! and changes as Automerge's bytes.

mod ids;
mod json;
pub mod limits;
mod requests;
#[cfg(test)]
mod tests;

pub use ids::{ChangeId, DocumentId, check_name};
pub use json::parse_json;
pub use requests::*;
