//! Limits of the etcd API.

use core::time::Duration;

use aspen_api::limits::MAX_BATCH_OPERATIONS;

/// Maximum size of a message of a client, in bytes. The same as in etcd.
pub const MAX_ETCD_MESSAGE_BYTES: usize = 2 << 20;
/// Maximum size of a message of a client that has shown no token where the node requires tokens, in bytes. A
/// token has 8 KiB.
pub const MAX_ETCD_UNAUTHENTICATED_BYTES: usize = 16 << 10;
/// Time from the first byte of a message to its last one.
pub const ETCD_MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which the server discards the rest of a request that it has answered.
pub const ETCD_BODY_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of open streams per connection; about 4 KiB each without their messages.
pub const MAX_ETCD_STREAMS: u32 = 10_000;
/// Maximum number of watches per stream; about 1 KiB each, and up to 64 KiB each while the client does not
/// read.
pub const MAX_ETCD_WATCHES: usize = 10_000;
/// Maximum memory for large answers and incomplete messages, in KiB. An answer exists twice while it is
/// encoded, so the worst case is 512 MiB. Beyond the limit, reads wait for others, and other requests fail.
pub const MAX_ETCD_MEMORY_KIB: usize = 256 << 10;
/// Maximum size of an answer to a read that the server builds in memory, in bytes. It sends larger answers page
/// by page.
pub const MAX_ETCD_WHOLE_ANSWER_BYTES: usize = 16 << 20;
/// Maximum size in bytes of an answer that the server streams. The same as in etcd.
pub const MAX_ETCD_LONG_ANSWER_BYTES: usize = i32::MAX as usize;
/// Maximum number of streamed answers at the same time; each holds up to 32 MiB. Further reads wait.
pub const MAX_ETCD_LONG_ANSWERS: usize = 4;
/// Time for which such a read waits for its permit, and for its client to take a page.
pub const ETCD_LONG_ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of operations in each list of a transaction. The same as in etcd.
pub const MAX_ETCD_OPERATIONS: usize = 128;
/// Bytes that a client may send over HTTP/2 before the server has read them.
pub const ETCD_WINDOW_BYTES: u32 = 256 << 10;
/// Time for which a large answer waits for memory that others hold.
pub const ETCD_MEMORY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of comparisons and operations of a transaction together, on all levels: 5 ms of work, as in
/// the store.
pub const MAX_ETCD_ALL_OPERATIONS: usize = MAX_BATCH_OPERATIONS;
/// Maximum number of objects and lists of a message, before it is decoded; about 500 bytes each. JSON has five
/// for an operation.
pub const MAX_ETCD_PARTS: usize = 8 * MAX_ETCD_ALL_OPERATIONS;
/// Maximum number of attempts of a transaction that reads before it writes, if other clients change the same
/// keys.
pub const MAX_ETCD_ATTEMPTS: usize = 32;
/// Time for which a request waits for a new leader.
pub const ETCD_LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which the server pings an idle HTTP/2 client. Without an answer within the same time, it closes
/// the connection.
pub const ETCD_KEEPALIVE: Duration = Duration::from_secs(20);
