//! The deck without a terminal and without a mesh.

#![allow(clippy::unwrap_used, reason = "a failed step fails its test")]

mod demo;
mod fixtures;
mod keys;
mod screens;
mod terminal;
