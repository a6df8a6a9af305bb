//! A node's side of the TCP connections of [`aspen_proxy`]: it checks the target, connects, and carries the
//! bytes.

mod service;
mod targets;

pub use service::{Settings, part};
pub use targets::{BadTarget, Targets};
