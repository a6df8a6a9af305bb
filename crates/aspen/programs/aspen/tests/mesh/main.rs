//! The program as people and scripts use it, against real nodes.

#![allow(clippy::unwrap_used, reason = "a failed step fails its test")]

mod aggregators;
mod backups;
mod blobs;
mod callers;
mod capabilities;
mod channels;
mod conditions;
mod daemons;
mod deck;
mod events;
mod forks;
mod groups;
#[path = "../../../../../testing/kill.rs"]
mod kill;
mod logs;
mod mesh;
mod operators;
mod orders;
mod placement;
mod program;
mod reservations;
mod services;
// One terminal for the tests of both crates.
#[path = "../../../../../net/programs/deck/tests/it/terminal.rs"]
mod terminal;
mod tools;
mod unread;
