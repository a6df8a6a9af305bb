//! Limits of a verdict.

/// Things that one fault names. It counts the others.
pub const MAX_FAULT_NAMES: usize = 20;
/// Faults of one node in a verdict, the worst ones.
pub const MAX_NODE_FAULTS: usize = 32;
/// Faults of a verdict, the worst ones; about 1 KiB each.
pub const MAX_FAULTS: usize = 128;
