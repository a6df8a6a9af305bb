//! The server side of the TCP tunnels of [`aspen_proxy`]: checks the target, connects, and forwards the bytes.

mod service;
mod targets;

pub use service::{Settings, part};
pub use targets::{BadTarget, Targets};
