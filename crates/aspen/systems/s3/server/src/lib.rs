//! The S3 API: S3 clients store their objects in the cluster.
//!
//! Names, properties and keys are rows of the replicated store; the bytes are blobs. The crate `s3s` reads
//! requests, checks signatures and writes answers.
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
mod keys;
pub mod limits;
mod listener;
mod listing;
mod middleware;
mod names;
mod node_chooser;
mod objects;
mod operations;
mod options;
mod origins;
mod part;
mod rows;
mod service;
mod signatures;
mod undo;
mod uploads;

pub use buckets::{Buckets, Listed};
pub use part::{Settings, part};
