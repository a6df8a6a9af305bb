//! Limits of the DNS server.

use core::time::Duration;

/// Maximum size of a query in bytes. Queries with many options have a few hundred.
pub const MAX_DNS_QUERY_BYTES: usize = 2 << 10;
/// Maximum size in bytes of a packet that the node asks others for, and offers to take. Larger packets are lost
/// on some paths.
pub const MAX_DNS_UDP_BYTES: u16 = 1_232;
/// Maximum size in bytes of an answer over UDP to a client in a private network that asks for as much. HAProxy
/// does, since it never asks again over TCP.
pub const MAX_DNS_UDP_ANSWER_BYTES: u16 = 8_192;
/// Maximum number of queries over UDP that wait for the registry or for a resolver, a few KiB each. Those
/// beyond get no answer, and their clients ask again.
pub const MAX_DNS_WAITING: usize = 1_024;
/// Maximum number of queries that wait for a resolver at the same time. Each has a socket.
pub const MAX_DNS_FORWARDED: usize = 256;
/// Maximum number of resolvers that a node may ask.
pub const MAX_DNS_RESOLVERS: usize = 4;
/// Time for a resolver to answer.
pub const DNS_FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without a query after which a TCP connection is closed (RFC 7766).
pub const DNS_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of instances of a service in one answer.
pub const MAX_DNS_INSTANCES: usize = 64;
/// Maximum number of services whose instances are in memory, up to 250 KiB each.
pub const MAX_KNOWN_SERVICES: usize = 1_024;
/// Age at which the instances of a service are read again.
pub const MAX_KNOWN_SERVICE_AGE: Duration = Duration::from_millis(500);
/// Time for which resolvers may keep the addresses of services and nodes, in seconds.
pub const SERVICE_TTL_SECONDS: u32 = 1;
