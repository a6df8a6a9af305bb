//! Whole clusters in a world that one seed decides, and the judgement of what their clients saw.

mod checker;
mod checker_tests;
mod clients;
mod clock;
pub(crate) mod coordination;
mod damaged;
mod different;
mod disk;
mod full_disk;
mod history;
mod lifetimes;
mod log_time;
mod nemesis;
mod network;
mod run;
mod snapshots;
mod stalled;
mod tests;
mod world;
