//! The command line against a scripted member, for answers that a real node gives too rarely to wait for.

mod member;
mod program;
