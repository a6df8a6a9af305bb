//! Members of a log on simulated disks, clocks and networks.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod agreement;
mod disk;
mod drills;
mod sleep;
mod world;
