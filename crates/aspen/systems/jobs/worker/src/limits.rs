//! Limits of job workers.

/// Maximum number of bytes that a job has logged and that the cluster does not have yet. Further bytes are
/// dropped and counted.
pub const MAX_UNSENT_LOG_BYTES: usize = 1 << 20;
