//! Nodes that lie or have another version, and stores that lose their disks.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cold;
mod compression;
mod hostile;
mod messages;
mod model;
mod moves;
mod recheck;
pub(crate) mod rig;
mod shards;
mod simulation;
