//! Limits of packets and frames.

use net_types::limits::{
    MAX_COMMAND_BYTES, MAX_PACKET_BYTES, MAX_RPC_HEADERS_BYTES, RPC_FRAME_ALLOWANCE_BYTES,
    TAG_BYTES,
};

/// Maximum number of relays named for one peer.
pub const MAX_PEER_RELAYS: usize = 4;
/// Maximum size of a ticket's human label in bytes.
pub const MAX_TICKET_LABEL_BYTES: usize = 64;
/// Net header on every packet.
pub const HEADER_BYTES: usize = 64;
/// Routing header before the Net header of relayed packets.
pub const ROUTING_HEADER_BYTES: usize = 18;
/// Maximum size of the plaintext of one packet.
pub const MAX_PAYLOAD_BYTES: usize = MAX_PACKET_BYTES - HEADER_BYTES - TAG_BYTES;
/// Maximum size of an event in one packet: the payload without its u32 length.
pub const MAX_EVENT_BYTES: usize = MAX_PAYLOAD_BYTES - 4;
/// Maximum number of acknowledgement records in one packet.
pub const MAX_ACK_RECORDS: usize = 40;
/// Maximum number of gaps in one negative acknowledgement.
pub const MAX_NACK_GAPS: usize = 32;
/// Maximum number of hops of a relayed packet.
pub const MAX_HOPS: u8 = 16;

const _: () = assert!(MAX_PAYLOAD_BYTES == 8_112 && MAX_EVENT_BYTES == 8_108);

/// Maximum size of a log entry's payload in bytes: a command with the frame around it, or the largest
/// membership.
pub const MAX_ENTRY_BYTES: usize = MAX_COMMAND_BYTES + (64 << 10);

/// Maximum number of headers per call.
pub const MAX_RPC_HEADERS: usize = 32;
/// Maximum size of a header's name in bytes.
pub const MAX_RPC_HEADER_NAME_BYTES: usize = 128;
/// Maximum size of a header's value in bytes.
pub const MAX_RPC_HEADER_VALUE_BYTES: usize = 4 << 10;
/// Maximum size of an error's text in bytes.
pub const MAX_RPC_DETAIL_BYTES: usize = 1 << 10;

const _: () =
    assert!(RPC_FRAME_ALLOWANCE_BYTES > MAX_RPC_HEADERS_BYTES + MAX_RPC_DETAIL_BYTES + 64);

/// Maximum number of response chunks that a caller may allow in flight. A chunk that arrives alone costs 56
/// bytes beside its own.
pub const MAX_CALL_WINDOW_CHUNKS: u32 = 65_536;

/// Maximum size in bytes of an event's subject, of its key, and of the name of a header.
pub const MAX_EVENT_LABEL_BYTES: usize = 255;
/// Maximum size in bytes of a subject filter with all its alternatives.
pub const MAX_SUBJECT_FILTER_BYTES: usize = 4 << 10;
/// Maximum number of headers of an event. They count for the event's size.
pub const MAX_EVENT_HEADERS: usize = 64;
/// Maximum size in bytes of the value of such a header.
pub const MAX_EVENT_HEADER_BYTES: usize = 8 << 10;
