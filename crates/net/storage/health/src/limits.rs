//! Limits of a verdict.

/// Maximum number of things that one fault names. It counts the others.
pub const MAX_FAULT_NAMES: usize = 20;
/// Maximum number of faults of one node in a verdict, the worst ones.
pub const MAX_NODE_FAULTS: usize = 32;
/// Maximum number of faults of a verdict, the worst ones; about 1 KiB each.
pub const MAX_FAULTS: usize = 128;
