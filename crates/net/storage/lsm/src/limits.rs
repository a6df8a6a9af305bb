//! Limits of the ordered map on disk.

/// Maximum number of files per tree: 32 TiB. Each takes a descriptor, and about 4 KiB of the manifest at most.
pub const MAX_TREE_FILES: usize = 1 << 20;
/// Maximum size in bytes of the note that a manifest carries: the members of a cluster, with their addresses.
pub const MAX_TREE_NOTE_BYTES: usize = 1 << 20;
/// Maximum size of a key in bytes. The manifest has two keys of each file.
pub const MAX_TREE_KEY_BYTES: usize = 2_592;
