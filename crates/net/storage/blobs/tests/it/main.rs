//! Blobs on real nodes, sockets and disks.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod folders;
mod mesh;
mod quotas;
mod scrubs;
mod sharing;
mod sweeps;
