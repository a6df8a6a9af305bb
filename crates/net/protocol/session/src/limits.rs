//! Limits of a session: keys, paths, streams and congestion.

use core::time::Duration;

use net_types::limits::{
    BASE_DATAGRAM_BYTES, MAX_MESSAGE_BYTES, MAX_PACKET_BYTES, MAX_PEER_WINDOW_BYTES,
    SESSION_TIMEOUT, TAG_BYTES,
};
use net_wire::limits::{HEADER_BYTES, ROUTING_HEADER_BYTES};

/// Datagram size of a path that does not carry the base size: fits IPv4's 576-byte minimum MTU.
pub const MIN_DATAGRAM_BYTES: usize = 548;
/// Datagram sizes probed in order, each only after the one before was confirmed.
pub const MTU_PROBE_STEPS: [usize; 5] =
    [BASE_DATAGRAM_BYTES, 1_392, 1_452, 4_096, MAX_PACKET_BYTES + ROUTING_HEADER_BYTES];

// Fragment indices are u16; the smallest fragments must cover the largest message.
const _: () = assert!(
    MAX_MESSAGE_BYTES / (MIN_DATAGRAM_BYTES - ROUTING_HEADER_BYTES - HEADER_BYTES - TAG_BYTES - 64)
        < u16::MAX as usize
);

/// Time for a handshake from its first Init to confirmation.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Heartbeats that a peer misses before other ways to it are tried.
pub const MISSED_HEARTBEATS: u32 = 3;
/// Time without use after which a session that may rest sends heartbeats more rarely.
pub const IDLE_AFTER: Duration = Duration::from_secs(60);
/// Time between the heartbeats of an idle session: NATs forget a mapping after 30 s.
pub const IDLE_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(25);
/// Time of nothing but larger jumps after which the session makes a new handshake.
pub const COUNTER_JUMP_GIVE_UP: Duration = Duration::from_secs(3);
/// Packets under one key before it is ratcheted: 2^35 divided by the blocks of the longest packet, above
/// which AES-GCM gives an attacker an advantage of more than 2^-57 (RFC 9001, 6.6 and B.1.1). The limit of
/// ChaCha20 is beyond every counter.
pub const KEY_EPOCH_PACKETS: u64 = (1 << 35) / MAX_PACKET_BYTES.div_ceil(AES_BLOCK_BYTES) as u64;
/// Block of AES.
pub const AES_BLOCK_BYTES: usize = 16;
/// Packets with a wrong tag, over all keys of a session, after which it makes a new handshake: the limit of
/// ChaCha20-Poly1305, the lower one of both suites (RFC 9001, 6.6).
pub const MAX_FORGED_PACKETS: u64 = 1 << 36;
/// Age of a key before it is ratcheted.
pub const KEY_EPOCH_AGE: Duration = Duration::from_secs(3_600);
/// Time between two searches for a larger path MTU.
pub const MTU_REPROBE: Duration = Duration::from_secs(600);
/// Lost probes that end the search at one size.
pub const MTU_PROBE_ATTEMPTS: u32 = 3;
/// Consecutive timeouts of large packets after which a path falls back to the base size.
pub const MTU_BLACK_HOLE_RTOS: u32 = 3;
/// Maximum number of challenges of a session to addresses that are not proved, per second; a burst may be as
/// many.
pub const PATH_CHALLENGES_PER_SEC: u32 = 5;
/// Unvalidated addresses receive less than this many times what they sent.
pub const AMPLIFICATION_FACTOR: usize = 3;
/// Maximum number of streams of one session, both sides together; about 400 bytes each when idle.
pub const MAX_STREAMS: usize = 4_096;
/// Idle time after which a stream of the peer's is ended when the peer opens another one and has no
/// space left.
pub const STREAM_IDLE: Duration = Duration::from_secs(30);
/// Maximum size of a window; a receiver's reorder buffer holds at most this much per stream.
pub const MAX_STREAM_WINDOW_BYTES: u32 = 16 << 20;
/// Maximum number of packets queued on one stream before a send is refused.
pub const MAX_STREAM_QUEUE_PACKETS: usize = 1_024;
/// Maximum number of bytes of partly received messages per session. Each counts with its whole length from its
/// first fragment on, so that what began can end.
pub const MAX_REASSEMBLY_BYTES: usize = 64 << 20;
/// Maximum number of bytes per session of packets that arrived out of order, or in pieces.
pub const MAX_HELD_BYTES: usize = 32 << 20;
/// Age at which a partly received unreliable message is dropped. A reliable stream is reset when nothing
/// came for as long of what it misses, though the peer could send it.
pub const REASSEMBLY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of sequences that may be missing below the newest one of a reliable stream; 128 bytes per
/// 1,024.
pub const MAX_REORDER_PACKETS: u64 = 65_536;
/// A fire-and-forget sequence this far behind the newest is given up as lost.
pub const UNRELIABLE_LOSS_DISTANCE: u64 = 64;
/// Lower bound of the retransmission timeout: an acknowledgement may be held back for
/// [`ACK_DELAY`], and timers and schedulers of both ends are late by a few milliseconds.
pub const RTO_MIN: Duration = Duration::from_millis(30);
/// Upper bound of the retransmission timeout.
pub const RTO_MAX: Duration = Duration::from_secs(2);
/// Timeouts in a row, without a window of the stream from the peer, before it is reset.
pub const MAX_RETRIES: u32 = 13;
/// Congestion window at the start, in packets.
pub const INITIAL_CWND_PACKETS: u32 = 16;
/// Timeouts, and at least a heartbeat's interval, after which a peer that did not answer on a
/// draining session no longer knows it.
pub const DRAIN_SILENT_RTOS: u32 = 8;
/// Smallest congestion window, in packets.
pub const MIN_CWND_PACKETS: u32 = 2;

const _: () = assert!(MAX_MESSAGE_BYTES <= MAX_REASSEMBLY_BYTES);
const _: () = assert!(MIN_CWND_PACKETS < INITIAL_CWND_PACKETS);
// A packet is still sent again after the longest silence that its session survives.
const _: () = {
    let mut timeout = RTO_MIN.as_millis();
    let mut time = 0;
    let mut timeouts = 0;
    while timeouts < MAX_RETRIES {
        time += timeout;
        timeout *= 2;
        if timeout > RTO_MAX.as_millis() {
            timeout = RTO_MAX.as_millis();
        }
        timeouts += 1;
    }
    assert!(time > SESSION_TIMEOUT.as_millis());
};

/// Longest wait of an owed acknowledgement for a packet to ride on (RFC 9000, 18.2): most answers,
/// a durable write's among them, come within it.
pub const ACK_DELAY: Duration = Duration::from_millis(25);
/// Packets received on a session before the acknowledgement leaves at once.
pub const ACK_EVERY_PACKETS: u32 = 8;
/// The same when they are fragments or when packets were lost lately: the sender then waits for its
/// window (RFC 5681, 4.2), which is never narrower than this.
pub const ACK_EVERY_BULK_PACKETS: u32 = 2;
/// The same when they have so much payload together: a window of two such packets may be all that the sender
/// has, and a path would look as slow as its acknowledgements.
pub const ACK_EVERY_BYTES: usize = BASE_DATAGRAM_BYTES;
/// Packets after a loss to which that applies.
pub const ACK_ALERT_PACKETS: u32 = 32;

// A sender that fills its window hears of it before a timer has to run out.
const _: () = assert!(2 * ACK_EVERY_PACKETS <= INITIAL_CWND_PACKETS);
const _: () = assert!(ACK_EVERY_BULK_PACKETS <= MIN_CWND_PACKETS);
const _: () = assert!(RTO_MIN.as_millis() > ACK_DELAY.as_millis());

/// Maximum size of the congestion window. A session has as much under way at most, and keeps it until it is
/// acknowledged.
pub const MAX_CWND_BYTES: usize = 128 << 20;
/// Time without use after which what was learned of a path's capacity is forgotten: the next packets begin
/// with the initial window.
pub const PATH_MEMORY: Duration = Duration::from_secs(10);
/// Windows, in bytes, of the peer's streams and the growth of all, up to which a window that limits its stream
/// is doubled. What [`MAX_PEER_WINDOW_BYTES`] has above it is for streams to come.
pub const MAX_GROWN_WINDOW_BYTES: usize = MAX_PEER_WINDOW_BYTES / 2;
