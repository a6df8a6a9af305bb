//! Limits of blobs and folders.

use std::time::Duration;

use net_types::limits::MAX_UNARY_BODY_BYTES;

/// Maximum size in bytes of a piece of a blob. A piece is one message, and a reader has a few of them in
/// memory.
pub const MAX_PIECE_BYTES: usize = 4 << 20;
/// Maximum number of children of a node in the tree of a blob, about 40 bytes each.
pub const MAX_BLOB_CHILDREN: usize = 8_192;
/// Maximum number of levels of nodes in the tree of a blob; two have space for 60 TB.
pub const MAX_BLOB_DEPTH: usize = 8;
/// Maximum number of nodes that store a blob.
pub const MAX_BLOB_REPLICAS: usize = 16;
/// Maximum number of names that keep one blob, released ones included.
pub const MAX_BLOB_NAMES: usize = 256;
/// Maximum size of such a name in bytes.
pub const MAX_BLOB_NAME_BYTES: usize = 255;
/// Maximum number of pieces in one question whether a node has them.
pub const MAX_ASKED_PIECES: usize = 1_024;
/// Maximum number of uploads whose pieces a node protects from collections; 50 bytes each. Further ones may
/// fail in a collection.
pub const MAX_BLOB_UPLOADS: usize = 65_536;
/// Maximum number of files, folders and links of a folder that is sent.
pub const MAX_FOLDER_ENTRIES: usize = 1 << 20;
/// Maximum size in bytes of the list of a folder's entries.
pub const MAX_FOLDER_LIST_BYTES: u64 = 256 << 20;
/// Maximum size in bytes of a path in a folder, and of the target of a link.
pub const MAX_FOLDER_PATH_BYTES: usize = 4_096;
/// Maximum nesting depth of folders.
pub const MAX_FOLDER_DEPTH: usize = 128;
/// Maximum number of parts of the quota of a team that stores for others; 50 bytes of memory each. Two names
/// may fall into one part.
pub const MAX_BLOB_QUOTA_PARTS: u16 = 4_096;
/// Maximum size in bytes of the name of a team, which the record of each of its blobs has.
pub const MAX_BLOB_TEAM_BYTES: usize = 512;
/// Number of bytes after which a segment file ends. A start and a compaction have one segment in memory.
pub const MAX_SEGMENT_BYTES: u64 = 32 << 20;
/// Maximum number of changes that only memory and the segments have, before they enter the index; 250 bytes of
/// memory each.
pub const MAX_UNINDEXED_CHANGES: usize = 32_768;
/// Memory for blocks of the index. Its filters take about 4 bytes for each blob beside it.
pub const INDEX_CACHE_BYTES: usize = 16 << 20;
/// Placement groups: the first 12 bits of a blob's hash. A node has 8 bytes for each group of each other node.
pub const PLACEMENT_GROUPS: u32 = 4_096;
/// Bytes that a node moves in a second, unless copies are missing: 1.4 TB a day.
pub const MOVE_BYTES_PER_SECOND: u64 = 16 << 20;
/// Bytes of the cache of pieces by default, or a twentieth of a smaller disk.
pub const DEFAULT_CACHE_BYTES: u64 = 1 << 30;
/// Time for which a node keeps the pieces that no name keeps, unless its settings have another time.
pub const DEFAULT_RETENTION: Duration = Duration::from_secs(24 * 3_600);
/// The same at most, while a node or a team is low on space.
pub const SHORT_RETENTION: Duration = Duration::from_secs(3_600);
/// Maximum number of blobs whose reads a node counts; 80 bytes of memory each.
pub const MAX_READ_BLOBS: usize = 16_384;
/// Maximum number of data shards of an erasure code. A reader asks so many nodes for each piece.
pub const MAX_DATA_SHARDS: u32 = 16;
/// Maximum number of parity shards of an erasure code. Each needs a further machine.
pub const MAX_PARITY_SHARDS: u32 = 8;
/// Smaller blobs keep whole copies, since each shard costs a record and a request.
pub const LEAST_ERASURE_BYTES: u64 = 64 << 10;
/// Maximum number of blob policies. Each node has them in one entry, with as many removed ones; up to 400 bytes
/// each.
pub const MAX_BLOB_POLICIES: usize = 256;
/// Maximum number of other nodes that a node of a mesh remembers, in one entry; 100 bytes each.
pub const MAX_REMEMBERED_NODES: usize = 1_024;
/// Hours of its own running time for which it remembers a node that is gone: a week.
pub const NODE_MEMORY_HOURS: u32 = 7 * 24;

const _: () = assert!(2 * MAX_PIECE_BYTES as u64 <= MAX_SEGMENT_BYTES);
const _: () = assert!(2 * MAX_PIECE_BYTES < MAX_UNARY_BODY_BYTES);
const _: () = assert!(48 * MAX_BLOB_CHILDREN < MAX_PIECE_BYTES);
