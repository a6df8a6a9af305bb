//! Limits of capabilities.

/// Maximum number of tags of one capability set; 14 bytes each beside their text.
pub const MAX_TAGS: usize = 1_024;
/// Maximum size of one tag in bytes.
pub const MAX_TAG_BYTES: usize = 256;
/// Maximum total size in bytes of all tags of a set, and as many of its metadata. Their offsets in the text
/// have 16 bits.
pub const MAX_TAGS_BYTES: usize = 32 << 10;
/// Maximum number of pairs of metadata in a set.
pub const MAX_METADATA_ENTRIES: usize = 256;
/// Bytes of metadata above which a check of a set warns: every node of the mesh keeps them.
pub const METADATA_WARNING_BYTES: usize = 4 << 10;
/// Maximum size in bytes of the JSON of a set: the text of its tags and metadata, each character of it escaped
/// at most.
pub const MAX_SET_JSON_BYTES: usize = 512 << 10;
/// Maximum number of nodes that an index of capabilities holds; their slots have 16 bits.
pub const MAX_INDEXED_NODES: usize = 65_536;
/// Maximum number of bytes that an index holds, with the sets in it. The largest mesh of nodes with a hundred
/// tags each fits.
pub const MAX_INDEX_BYTES: usize = 1 << 30;
/// Maximum size in bytes of a predicate's text, which may travel with each call.
pub const MAX_PREDICATE_BYTES: usize = 4_096;
/// Maximum number of clauses and operators of a predicate that came as text; each costs about 20 ns a set.
pub const MAX_PREDICATE_NODES: usize = 256;
/// Maximum number of operators around one clause; each is a call on the stack.
pub const MAX_PREDICATE_DEPTH: usize = 64;
/// Maximum size in bytes of a pattern in a predicate.
pub const MAX_PATTERN_BYTES: usize = 1_024;
/// Maximum size in bytes of a pattern that is ready for use. They bound its time as well: each byte of a value
/// is compared with all of the pattern at worst, which takes up to 10 us.
pub const MAX_PATTERN_MEMORY: usize = 64 << 10;
/// Maximum size of a Bloom filter in bytes: one key in a hundred is found by mistake among 3,400, one in ten
/// among 6,800.
pub const MAX_BLOOM_BYTES: usize = 4 << 10;
/// Maximum number of bits that a Bloom filter has for a key. More make fewer mistakes only with more than 40
/// bits a key.
pub const MAX_BLOOM_PROBES: u8 = 30;

const _: () = assert!(MAX_TAGS_BYTES <= u16::MAX as usize && MAX_INDEXED_NODES <= 1 << 16);
