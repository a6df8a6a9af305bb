//! Limits of transfers.

use core::time::Duration;

/// Maximum memory that one transfer reserves, in MiB: the pieces that it has under way.
pub const MAX_TRANSFER_MIB: u32 = 8;
/// Maximum number of uploads at the same time. Each has one of the 512 threads that the store needs too.
pub const MAX_UPLOADS: u32 = 128;
/// Maximum size in bytes of an object that is transferred without a reservation; each connection can hold as
/// many.
pub const MAX_SMALL_TRANSFER_BYTES: usize = 64 << 10;
/// Time for which a transfer waits for memory.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// The lowest rate of a transfer while other transfers wait.
pub const MIN_TRANSFER_BYTES_PER_SECOND: usize = 64 << 10;
/// Time by which a transfer may fall behind that rate.
pub const TRANSFER_STALL_TIME: Duration = Duration::from_secs(5);
/// Time for the first bytes of an object, after which the client hears that they cannot be read now.
pub const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(20);
