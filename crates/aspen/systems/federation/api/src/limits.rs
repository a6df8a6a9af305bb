//! Limits that clients and nodes share.

/// Clusters that one cluster follows, and again clusters that it shares with. Each source costs the leader a
/// UDP socket, and up to 50 MiB while it copies.
pub const MAX_PEERS: usize = 32;
/// Prefixes, repositories, documents and plugins of one share.
pub const MAX_ITEMS: usize = 64;
/// Bytes of the name of one of them.
pub const MAX_ITEM_BYTES: usize = 256;
/// Bytes of a cluster's name. It is a part of the key that stores the origin of another key.
pub const MAX_NAME_BYTES: usize = 64;
/// Systems that a cluster announces, and again plugins.
pub const MAX_ANNOUNCED: usize = 256;
/// Conflicts in one answer.
pub const MAX_LISTED_CONFLICTS: usize = 1_000;
/// Bytes of a line for people.
pub const MAX_LINE_BYTES: usize = 8 << 10;
/// Bytes of an invitation's text.
pub const MAX_INVITATION_BYTES: usize = 64 << 10;
