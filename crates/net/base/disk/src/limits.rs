//! Limits of the data disk.

/// Bytes of the data disk that a node keeps back for the time when it is full: a checkpoint of what
/// memory holds (32 MiB), a segment of the log (8 MiB), and files that are written again to free space.
pub const DISK_RESERVE_BYTES: u64 = 64 << 20;
/// The part of a small disk that is kept back at most.
pub const DISK_RESERVE_DIVISOR: u64 = 8;
/// Pieces in which the reserve is given up. The last quarter is for the log alone, so that a node with
/// a full disk can still start and vote.
pub const DISK_RESERVE_PIECES: u64 = 8;
/// Free bytes of the data disk, beside the reserve, below which writes that add data are refused.
pub const DISK_LOW_BYTES: u64 = 1 << 30;
/// The part of a small disk that counts as low at most.
pub const DISK_LOW_DIVISOR: u64 = 20;
/// A database may store one of so many parts of the capacity that it shares with files.
pub const DATABASE_SPACE_PARTS: u64 = 5;
/// Bytes of a disk that files leave for the log and the history of such a database.
pub const DATABASE_LOG_BYTES: u64 = 256 << 20;
/// These are at most one of so many parts of a small disk.
pub const DATABASE_LOG_PARTS: u64 = 10;
/// Files leave one of so many parts of the capacity for the rows of teams.
pub const ROW_SPACE_PARTS: u64 = 20;
/// These are at most so many bytes: the default quota of etcd.
pub const ROW_SPACE_BYTES: u64 = 2 << 30;
/// Free bytes that one byte of further rows needs: for the row, the log, and a merge that writes it again.
pub const ROW_DISK_FACTOR: u64 = 3;
/// Whatever other teams have, a team's rows may take one of so many parts of the spare bytes of the disk, up to
/// [`ROW_SPACE_BYTES`].
pub const SMALL_TEAM_PARTS: u64 = 6;
/// Teams leave one of so many parts of the space for files to administrators and to the cluster.
pub const TEAM_RESERVE_PARTS: u64 = 10;
/// The shortest key file, in bytes. No password hash slows down guesses, so the file must be random.
pub const MIN_KEY_FILE_BYTES: usize = 32;
/// The longest key file, in bytes.
pub const MAX_KEY_FILE_BYTES: usize = 4 << 10;
/// Data keys of an encrypted folder, of 32 bytes each. Each rotation adds one.
pub const MAX_DATA_KEYS: usize = 4_096;
/// Bytes that a write to an encrypted file copies at a time. They fit into the processor's cache.
pub const ENCRYPTION_BUFFER_BYTES: usize = 256 << 10;

// A reserve that is made again leaves enough free space to accept writes.
const _: () = assert!(DISK_RESERVE_DIVISOR * DISK_RESERVE_PIECES > 2 * DISK_LOW_DIVISOR);
