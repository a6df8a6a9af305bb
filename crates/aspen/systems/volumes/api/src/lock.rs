//! Advisory locks, with the rules of `fcntl(2)` and `flock(2)`.

use aspen_api::record;

record! {
    /// A lock on a range of a file.
    #[derive(Copy)]
    pub struct FileLock {
        /// The first byte.
        pub first: u64,
        /// The last byte.
        pub last: u64,
        /// Whether it excludes all other locks, and not only exclusive ones.
        pub is_exclusive: bool,
        /// Whether it is a lock of `flock`. These never conflict with locks of `fcntl`.
        pub is_flock: bool,
    }
}

impl FileLock {
    /// Whether two owners cannot hold these locks at once.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.is_flock == other.is_flock
            && (self.is_exclusive || other.is_exclusive)
            && self.first <= other.last
            && other.first <= self.last
    }
}
