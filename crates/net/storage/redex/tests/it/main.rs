//! Logs on real nodes, sockets and disks.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod conditions;
mod consumers;
mod damage;
mod faults;
mod lists;
mod mesh;
mod names;
mod placement;
mod quiet;
mod quotas;
mod recovery;
mod retention;
mod sharing;
mod starts;
mod storm;
