//! Limits of the NATS server.

use std::time::Duration;

/// Maximum size in bytes of a message's headers and payload together, as in NATS.
pub const MAX_PAYLOAD_BYTES: usize = 1 << 20;
/// Maximum size in bytes of a line of the protocol. `CONNECT` has a token of up to 8 KiB in it, as text.
pub const MAX_LINE_BYTES: usize = 16 << 10;
/// Maximum size in bytes of a subject, of a queue group's name and of a subscription's id.
pub const MAX_SUBJECT_BYTES: usize = 1 << 10;

/// Maximum number of subscriptions of one connection.
pub const MAX_CLIENT_SUBSCRIPTIONS: usize = 65_536;
/// Maximum number of subscriptions at one server. Each server keeps those of all, with about 500 bytes each.
pub const MAX_SUBSCRIPTIONS: usize = 262_144;

/// Maximum number of bytes that wait for one client, as in NATS. Beyond it the client is disconnected.
pub const MAX_PENDING_BYTES: usize = 64 << 20;
/// Maximum number of bytes that wait for all clients together. Beyond it, each client that has more than
/// [`SMALL_PENDING_BYTES`] waiting is disconnected when it gets another message.
pub const MAX_ALL_PENDING_BYTES: usize = 1 << 30;
/// Bytes that may always wait for a client.
pub const SMALL_PENDING_BYTES: usize = 64 << 10;
/// Bytes that wait for a client before its consumers pause.
pub const CONSUMER_PENDING_BYTES: usize = 1 << 20;
/// Bytes that wait for another server before publishers pause.
pub const LINK_PENDING_BYTES: usize = 2 << 20;
/// Maximum number of bytes that wait for another server. Beyond it, the link to that server starts again.
pub const MAX_LINK_BYTES: usize = 256 << 20;

/// Time in which a client must finish its TLS handshake and send `CONNECT`.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two pings. A client that is silent for three of these is disconnected.
pub const PING_INTERVAL: Duration = Duration::from_secs(20);
/// Longest wait for other servers to confirm a subscription or a new stream.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of channels that one server publishes for programs; about 1 KiB each beside their events.
pub const MAX_PUBLISHED_CHANNELS: usize = 1_024;
/// Maximum number of first words and queue groups for which one server subscribes to the channels of programs.
pub const MAX_CHANNEL_FEEDS: usize = 4_096;

/// Bytes of one connection's JetStream requests that are under way. Further input waits.
pub const MAX_CLIENT_REQUEST_BYTES: usize = 4 << 20;
/// The same for all connections together.
pub const MAX_REQUEST_BYTES: usize = 512 << 20;
/// Bytes that a publish or an acknowledgement counts beside its message.
pub const PUBLISH_OVERHEAD_BYTES: usize = 1 << 10;
/// Bytes that another request counts beside its message, so that a connection has at most 64 under way.
pub const CALL_OVERHEAD_BYTES: usize = 64 << 10;
/// Time for a JetStream request.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of streams and buckets. Each server keeps their settings in memory.
pub const MAX_STREAMS: usize = 4_096;
/// Maximum size in bytes of the settings of a stream.
pub const MAX_STREAM_CONFIG_BYTES: usize = 16 << 10;
/// Maximum number of push consumers that are not ordered consumers; about 300 bytes each.
pub const MAX_PUSH_CONSUMERS: usize = 16_384;
/// Maximum number of consumers that one connection reads at once; each holds up to 2 MiB of messages.
pub const MAX_CLIENT_CONSUMERS: usize = 1_024;
/// Maximum number of ended ordered consumers that can be resumed; about 600 bytes each at each server.
pub const MAX_RESUMPTIONS: usize = 65_536;
/// Maximum size in bytes of the settings of an ordered consumer that can be resumed.
pub const MAX_RESUMPTION_BYTES: usize = 2 << 10;
/// The least time for which an ordered consumer can be resumed.
pub const RESUMPTION_TIME: Duration = Duration::from_secs(300);
/// Maximum number of pull requests of one connection that wait for one consumer.
pub const MAX_WAITING_PULLS: usize = 512;
/// Maximum number of subjects whose last message a server remembers, over all streams; about 100 bytes each.
pub const MAX_INDEXED_SUBJECTS: usize = 2 << 20;
/// Maximum number of subjects that one answer counts.
pub const MAX_LISTED_SUBJECTS: usize = 10_000;
/// Pending messages of a consumer with a filter that a server counts exactly; 8 bytes each.
pub const MAX_COUNTED_PENDING: usize = 65_536;
/// Maximum number of keys with which a watch of a bucket begins; about 150 bytes each.
pub const MAX_WATCHED_KEYS: usize = 1 << 20;
