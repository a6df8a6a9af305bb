//! Limits that clients and nodes share.

/// Maximum number of clusters that one cluster follows, and again clusters that it shares with. Each source
/// costs the leader a UDP socket, and up to 50 MiB while it copies.
pub const MAX_PEERS: usize = 32;
/// Maximum number of prefixes, repositories, documents and plugins of one share.
pub const MAX_ITEMS: usize = 64;
/// Maximum size in bytes of the name of a shared item.
pub const MAX_ITEM_BYTES: usize = 256;
/// Maximum size of a cluster's name in bytes. It is a part of the key that stores the origin of another key.
pub const MAX_NAME_BYTES: usize = 64;
/// Maximum number of systems that a cluster announces, and again plugins.
pub const MAX_ANNOUNCED: usize = 256;
/// Maximum number of conflicts in one answer.
pub const MAX_LISTED_CONFLICTS: usize = 1_000;
/// Maximum size in bytes of each of the two texts of a conflict. Longer texts are cut.
pub const MAX_CONFLICT_TEXT_BYTES: usize = 1 << 10;
/// Maximum size in bytes of a line for people.
pub const MAX_LINE_BYTES: usize = 8 << 10;
/// Maximum size of an invitation's text in bytes.
pub const MAX_INVITATION_BYTES: usize = 64 << 10;
