//! The S3 API: S3 clients store their objects in the cluster.
//!
//! Names, properties and keys are rows of the replicated store; the bytes are blobs, unless they fit into the
//! object's row. The crate `s3s` reads requests, checks signatures and writes answers.
//!
//! Invariants: an object is there once its bytes are on as many nodes as the cluster has, up to three, and its
//! row is committed; its bytes, ETag and properties change together; what an upload sent before it failed is
//! removed after a day.

mod access;
mod body;
mod buckets;
mod catalog;
mod cleanup;
mod conditions;
mod controls;
mod cors;
mod expiry;
mod forms;
mod history;
mod keys;
mod lifecycle;
pub mod limits;
mod listener;
mod listing;
mod middleware;
mod names;
mod node_chooser;
mod objects;
mod operations;
mod options;
mod part;
mod policy;
mod row_codec;
mod rows;
mod service;
mod settings;
mod signatures;
mod small;
#[cfg(test)]
mod tests;
mod undo;
mod uploads;
mod versions;

pub use buckets::{Buckets, Contents, Listed};
pub use middleware::decode_anything;
pub use part::{Settings, part};
