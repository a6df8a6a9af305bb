//! Limits of listeners.
//!
//! An *unauthenticated* client has not shown valid credentials yet. These clients share the limits below across
//! all listeners: [`MAX_UNAUTHENTICATED_BYTES`], [`MAX_LEAVING_BYTES`] and 1.5 KiB for each of
//! [`MAX_UNAUTHENTICATED_CLIENTS`] add up to 128 MiB.

use core::time::Duration;

/// Maximum number of connections of authenticated clients at one listener. Each costs a descriptor and, while
/// idle, 20 to 60 KiB.
pub const MAX_LISTENER_CONNECTIONS: usize = 16_384;
/// Maximum number of connections of unauthenticated clients. A connection costs a descriptor and 1.5 KiB until
/// the listener reads from it.
pub const MAX_UNAUTHENTICATED_CLIENTS: usize = 16_384;
/// Maximum memory that unauthenticated clients are charged. Beyond it, the listeners close connections at once.
pub const MAX_UNAUTHENTICATED_BYTES: usize = 88 << 20;
/// Maximum memory of closed connections whose tasks have not ended yet. Beyond it, the listeners read from no
/// unauthenticated client.
pub const MAX_LEAVING_BYTES: usize = 8 << 20;
/// The charge for an unauthenticated client's connection itself: its task, and the buffers of TLS and HTTP.
pub const UNAUTHENTICATED_CONNECTION_BYTES: usize = 48 << 10;
/// The charge for each request of an unauthenticated client, without its headers, body and answer.
pub const UNAUTHENTICATED_REQUEST_BYTES: usize = 8 << 10;
/// The charge for each stream of HTTP/2 that an unauthenticated client opens, whether or not it becomes a
/// request.
pub const UNAUTHENTICATED_STREAM_BYTES: usize = 2 << 10;
/// The charge for each other frame of HTTP/2, without its payload.
pub const UNAUTHENTICATED_FRAME_BYTES: usize = 256;
/// The charge at which an unauthenticated client's connection ends after its present requests. Charges are
/// never refunded, because a listener cannot tell when a protocol library frees its buffers.
pub const MAX_UNAUTHENTICATED_CONNECTION_BYTES: usize = 512 << 10;
/// Bytes that a listener reads from an unauthenticated client before it handles the requests in them. HTTP/2
/// can pack hundreds of requests into them.
pub const UNAUTHENTICATED_READ_BYTES: usize = 4 << 10;
/// Maximum number of unauthenticated clients that the listeners read from at the same time. Others wait.
pub const MAX_ACTIVE_UNAUTHENTICATED: usize = 1_024;
/// Further unauthenticated clients that the listeners read from if their addresses hold little.
pub const RESERVED_UNAUTHENTICATED: usize = 256;
/// Time that an unauthenticated client has to prove itself before a waiting unauthenticated client takes its
/// slot. An overloaded program gives more time.
pub const AUTHENTICATION_GRACE: Duration = Duration::from_secs(2);
/// Time for which an unauthenticated client waits until a listener reads from it.
pub const ADMISSION_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size in bytes of a request's body that each connection may hold.
pub const MAX_SMALL_BODY_BYTES: u64 = 64 << 10;
/// Maximum number of requests of authenticated clients with larger bodies, at all listeners together. One
/// address may have half of them. Their handlers limit their size, mostly to 1 MiB.
pub const MAX_LARGE_BODIES: usize = 256;
/// Connections that wait in the kernel until a listener accepts them.
pub const LISTEN_BACKLOG: u32 = 4_096;
/// Maximum size in bytes of the start line and the headers of an HTTP/1.1 request. It also limits a
/// connection's buffers.
pub const MAX_HTTP_HEAD_BYTES: usize = 64 << 10;
/// Time for a TLS handshake of a listener.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without a byte after which a connection of a listener that answers at once is closed.
pub const CONNECTION_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that a listener waits when the system gives it no descriptor.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

const _: () = {
    assert!(
        (MAX_ACTIVE_UNAUTHENTICATED + RESERVED_UNAUTHENTICATED) * UNAUTHENTICATED_CONNECTION_BYTES
            < MAX_UNAUTHENTICATED_BYTES
    );
    assert!(
        MAX_UNAUTHENTICATED_BYTES + MAX_LEAVING_BYTES + MAX_UNAUTHENTICATED_CLIENTS * 1_536
            <= 128 << 20
    );
};
