//! Limits of channels.

use core::time::Duration;

use net_types::limits::{
    DEFAULT_STREAM_WINDOW_BYTES, MAX_CHANNEL_EVENT_BYTES, MAX_PEER_STREAMS, MAX_PEER_WINDOW_BYTES,
    MAX_SESSION_QUEUE_BYTES, SESSION_TIMEOUT,
};

/// Maximum number of bytes of messages of one fire-and-forget stream that its reader has not taken; those that
/// come above it are dropped.
pub const MAX_UNREAD_UNRELIABLE_BYTES: usize = 4 << 20;

/// Maximum size of a channel's name in bytes.
pub const MAX_CHANNEL_NAME_BYTES: usize = 255;
/// Maximum size of a queue group's name in bytes.
pub const MAX_GROUP_NAME_BYTES: usize = 255;
/// Maximum number of bytes of events that a channel keeps for subscribers that are behind, all of them
/// together. One that falls further behind loses events.
pub const MAX_CHANNEL_QUEUE_BYTES: usize = 8 << 20;
/// Maximum size in bytes of the queues of all channels of a node. While half of it is in use, and more of them
/// have subscribers that are behind than have space for [`MAX_CHANNEL_QUEUE_BYTES`], each keeps an equal part.
pub const MAX_CHANNEL_QUEUES_BYTES: usize = 256 << 20;
/// Subscribers without credit that a node tries again in each of its turns, 200 ns each.
pub const FREE_CHANNEL_RETRIES: u32 = 64;
/// Time between two tries for each of them, if there are more: a fiftieth of a core.
pub const CHANNEL_RETRY_SPACING: Duration = Duration::from_micros(10);
/// Maximum number of bytes of events that a node keeps after they were sent, for subscribers whose session
/// ends.
pub const MAX_CHANNEL_HISTORIES_BYTES: usize = 64 << 20;
/// Least time for which a channel keeps events that every subscriber has read, if there is space: twice the
/// silence that ends a session.
pub const CHANNEL_HISTORY: Duration = Duration::from_secs(30);
/// Time for which a channel keeps events for a subscriber that was cut off, if there is space: an outage of
/// minutes, and the [`CHANNEL_RETRY_MAX`] until the subscriber notices that it is over.
pub const CHANNEL_OFFLINE_RETENTION: Duration = Duration::from_secs(600);
/// Time between two channels of a session that continue with events that were sent before, beyond one for each
/// channel that it may have: each costs up to [`CHANNEL_HANDOVER_BYTES`] at once.
pub const CHANNEL_RESUME_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of gaps in what came of a channel without order, about 50 bytes each: packets that are lost
/// on the way at the same time. Beyond, the events of the oldest one count as lost.
pub const MAX_CHANNEL_GAPS: usize = 1_024;
/// Bytes of a channel that wait in one session at most before the rest stays in the channel's queue, where
/// deadlines are seen: what the driver collects for one batch.
pub const CHANNEL_HANDOVER_BYTES: usize = 128 << 10;
/// Window of a channel's stream: 30 ms at 1 Gbit/s, so that a subscriber that has to wait for a processor does
/// not hold the publisher up. A reader that rests holds as much.
pub const CHANNEL_WINDOW_BYTES: u32 = 4 << 20;
/// Channel streams of a session that get that window; further ones get [`DEFAULT_STREAM_WINDOW_BYTES`].
pub const WIDE_CHANNELS_PER_PEER: usize = 16;
/// Maximum number of channels that a peer is subscribed to at one publisher.
pub const MAX_CHANNELS_PER_PEER: usize = 1_024;
/// Maximum number of channels of a node, its own subscriptions and those that it serves, each; about 500 bytes
/// for one.
pub const MAX_CHANNELS_PER_NODE: usize = 65_536;
/// Maximum number of subscribers per channel; each costs about a microsecond for every frame.
pub const MAX_SUBSCRIBERS_PER_CHANNEL: usize = 4_096;
/// Time between two membership messages of a peer, in the long run: 100 a second.
pub const MEMBERSHIP_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum number of membership messages that a peer may send at once: it renews all of its subscriptions after
/// a pause.
pub const MEMBERSHIP_BURST: u32 = 2 * MAX_CHANNELS_PER_PEER as u32;
/// Maximum number of channels that a node's announcement names, 8 bytes each. One with more has a Bloom filter
/// of them, which takes ten bits each.
pub const MAX_ANNOUNCED_CHANNELS: usize = 127;
/// Maximum number of names of channels in one answer to a node that lists them: 1 MiB.
pub const MAX_LISTED_CHANNELS: usize = 4_096;
/// Time between two announcements of a node, so that peers take them all.
pub const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of nodes whose announced channels are remembered; 1 KiB each, and up to 4 KiB if they are
/// many.
pub const MAX_ANNOUNCING_NODES: usize = 16_384;
/// First time between two attempts to reach a publisher; it doubles up to [`CHANNEL_RETRY_MAX`], and half of it
/// is drawn at random.
pub const CHANNEL_RETRY: Duration = Duration::from_secs(1);
/// Longest time between two such attempts.
pub const CHANNEL_RETRY_MAX: Duration = Duration::from_secs(60);
/// Time that a new subscription waits for its first publisher, unless it says otherwise.
pub const SUBSCRIBE_WAIT: Duration = Duration::from_secs(1);
/// Maximum number of frames of a stream that is not reliable, which came before the answer that says what it
/// is, and such streams of a node: 32 MiB in all.
pub const MAX_EARLY_FRAMES: usize = 64;
/// Maximum number of signatures of tokens that a node verifies per second: a tenth of a core.
pub const TOKEN_CHECKS_PER_SEC: u32 = 2_000;
/// Maximum number of issuers whose raised generations are remembered; 50 bytes each.
pub const MAX_GENERATION_FLOORS: usize = 65_536;

// One channel cannot fill the queue of a session, and every channel of a peer has a stream and its window.
const _: () = assert!(CHANNEL_HANDOVER_BYTES + MAX_CHANNEL_EVENT_BYTES < MAX_SESSION_QUEUE_BYTES);
const _: () = assert!(MAX_CHANNELS_PER_PEER < MAX_PEER_STREAMS);
const _: () = assert!(
    WIDE_CHANNELS_PER_PEER * CHANNEL_WINDOW_BYTES as usize
        + MAX_CHANNELS_PER_PEER * (DEFAULT_STREAM_WINDOW_BYTES as usize)
        < MAX_PEER_WINDOW_BYTES
);
const _: () = assert!(MAX_CHANNEL_EVENT_BYTES < MAX_CHANNEL_QUEUE_BYTES);
// What was on its way when a session ended is still there.
const _: () =
    assert!(CHANNEL_WINDOW_BYTES as usize + CHANNEL_HANDOVER_BYTES < MAX_CHANNEL_QUEUE_BYTES);
const _: () = assert!(CHANNEL_HISTORY.as_secs() >= 2 * SESSION_TIMEOUT.as_secs());
const _: () = assert!(CHANNEL_OFFLINE_RETENTION.as_secs() >= 2 * CHANNEL_RETRY_MAX.as_secs());
const _: () = assert!(ANNOUNCE_INTERVAL.as_millis() > MEMBERSHIP_INTERVAL.as_millis());

/// Maximum number of members of groups whose tokens were checked, at about 250 bytes each: their next calls
/// cost no signature check.
pub const MAX_KNOWN_MEMBERS: usize = 4_096;
