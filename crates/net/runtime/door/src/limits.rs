//! Limits of listeners.
//!
//! An *unauthenticated* client has not shown valid credentials yet. These clients share the limits below across
//! all listeners: [`MAX_STRANGER_BYTES`], [`MAX_LEAVING_BYTES`] and 1.5 KiB for each of [`MAX_STRANGERS`] add
//! up to 128 MiB.

use core::time::Duration;

/// Connections of known clients at one door. Each costs a descriptor and, while idle, 20 to 60 KiB.
pub const MAX_DOOR_CONNECTIONS: usize = 16_384;
/// Connections of strangers. A connection costs a descriptor and 1.5 KiB until the door reads from it.
pub const MAX_STRANGERS: usize = 16_384;
/// Memory that strangers are charged. Beyond it, the doors close connections at once.
pub const MAX_STRANGER_BYTES: usize = 88 << 20;
/// Memory of closed connections whose tasks have not ended yet. Beyond it, the doors read from no stranger.
pub const MAX_LEAVING_BYTES: usize = 8 << 20;
/// The charge for a stranger's connection itself: its task, and the buffers of TLS and HTTP.
pub const STRANGER_BYTES: usize = 48 << 10;
/// The charge for each request of a stranger, without its headers, body and answer.
pub const STRANGER_REQUEST_BYTES: usize = 8 << 10;
/// The charge for each stream of HTTP/2 that a stranger opens, whether or not it becomes a request.
pub const STRANGER_STREAM_BYTES: usize = 2 << 10;
/// The charge for each other frame of HTTP/2, without its payload.
pub const STRANGER_FRAME_BYTES: usize = 256;
/// The charge at which a stranger's connection ends after its present requests. Charges are never refunded,
/// because a door cannot tell when a protocol library frees its buffers.
pub const MAX_STRANGER_CONNECTION_BYTES: usize = 512 << 10;
/// Bytes that a door reads from a stranger before it handles the requests in them. HTTP/2 can pack hundreds of
/// requests into them.
pub const STRANGER_TURN_BYTES: usize = 4 << 10;
/// Strangers that the doors read from at the same time. Others wait.
pub const MAX_ACTIVE_STRANGERS: usize = 1_024;
/// Further strangers that the doors read from if their addresses hold little.
pub const RESERVED_STRANGERS: usize = 256;
/// Time that a stranger has to prove itself before a waiting stranger takes its place. An overloaded program
/// gives more time.
pub const STRANGER_GRACE: Duration = Duration::from_secs(2);
/// Time for which a stranger waits until a door reads from it.
pub const STRANGER_PATIENCE: Duration = Duration::from_secs(30);
/// Bytes of a request's body that each connection may hold.
pub const MAX_SMALL_BODY_BYTES: u64 = 64 << 10;
/// Requests of known clients with larger bodies, at all doors together. One address may have half of them.
/// Their handlers limit their size, mostly to 1 MiB.
pub const MAX_LARGE_BODIES: usize = 256;
/// Connections that wait in the kernel until a door accepts them.
pub const DOOR_BACKLOG: u32 = 4_096;
/// The start line and the headers of an HTTP/1.1 request, in bytes. It also limits a connection's buffers.
pub const MAX_HTTP_HEAD_BYTES: usize = 64 << 10;
/// Time for a TLS handshake of a door.
pub const DOOR_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without a byte after which a connection of a door that answers at once is closed.
pub const DOOR_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that a door waits when the system gives it no descriptor.
pub const DOOR_ACCEPT_PAUSE: Duration = Duration::from_millis(100);

const _: () = {
    assert!((MAX_ACTIVE_STRANGERS + RESERVED_STRANGERS) * STRANGER_BYTES < MAX_STRANGER_BYTES);
    assert!(MAX_STRANGER_BYTES + MAX_LEAVING_BYTES + MAX_STRANGERS * 1_536 <= 128 << 20);
};
