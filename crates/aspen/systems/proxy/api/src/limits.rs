//! Limits of the TCP proxy.

use core::time::Duration;

/// Maximum number of connections that a node carries for clients at the same time, about 100 KiB each, and that
/// a client forwards.
pub const MAX_TUNNELS: usize = 128;
/// Maximum size in bytes of a target's host and port.
pub const MAX_TARGET_BYTES: usize = 512;
/// Bytes that are read from a connection at once.
pub const TUNNEL_READ_BYTES: usize = 32 << 10;
/// Silence after which a connection is closed of which one direction has ended.
pub const HALF_OPEN_IDLE: Duration = Duration::from_secs(300);
/// Maximum size in bytes of the head of a request to the HTTP proxy.
pub const MAX_PROXY_HEAD_BYTES: usize = 16 << 10;
