//! What clients of the protocol see of a real process, message by message.

mod counts;
mod http;
#[path = "../../../../../testing/installed.rs"]
mod installed;
mod official;
mod revisions;
mod stdio;
mod support;
mod tools;
