//! The two histories of the store: old versions of users' keys, and old versions of systems' rows.
//!
//! Each history has its own table of changes, its own sums and its own oldest revision. So a busy system never
//! shortens the history of users' keys. The old versions of both share one table, ordered by key.
//!
//! Invariant: a key belongs to one history, which its name alone decides.

use aspen_api::{KeyRange, RESERVED_PREFIXES, Revision, is_reserved_key, numbers, record};

use crate::{Header, TableId};

numbers! {
    /// One of the two histories.
    pub enum HistoryKind {
        /// All keys that are not reserved.
        Users = 0 as "users",
        /// Keys under a reserved prefix.
        Systems = 1 as "systems",
    }
}

impl HistoryKind {
    /// The history of a key.
    pub fn of(key: &[u8]) -> Self {
        if is_reserved_key(key) { Self::Systems } else { Self::Users }
    }

    /// The histories of all keys that a range can hold.
    pub fn of_range(range: &KeyRange) -> &'static [Self] {
        if range.is_reserved() {
            &[Self::Systems]
        } else if RESERVED_PREFIXES.iter().any(|prefix| range.reaches(prefix.as_bytes())) {
            Self::ALL
        } else {
            &[Self::Users]
        }
    }

    /// The table with its rows of changes.
    pub(crate) fn table(self) -> TableId {
        match self {
            Self::Users => TableId::Changes,
            Self::Systems => TableId::SystemChanges,
        }
    }
}

record! {
    /// The bounds and the sums of one history.
    pub struct History {
        /// The oldest revision at which its keys can be read.
        pub oldest_revision: Revision,
        /// The oldest revision whose changes can be read: `oldest_revision`, or the next revision.
        pub first_change: Revision,
        /// No revision before this one has a row of changes. Ticks move it up to `first_change`.
        pub first_row: Revision,
        /// No revision after this one has a row of changes.
        pub last_row: Revision,
        /// Rows of changes that were ever written. Each row stores its number, from 1.
        pub written_rows: u64,
        /// Rows of changes that were removed.
        pub swept_rows: u64,
        /// Superseded versions.
        pub versions: u64,
        /// Bytes of their rows and of the rows of changes.
        pub bytes: u64,
    }
}

impl History {
    /// An empty history that begins at a revision.
    pub fn starting_at(revision: Revision) -> Self {
        Self {
            oldest_revision: revision,
            first_change: revision,
            first_row: revision,
            last_row: Revision(0),
            written_rows: 0,
            swept_rows: 0,
            versions: 0,
            bytes: 0,
        }
    }

    /// The revisions that have changed its keys and still have a row.
    pub fn revisions(&self) -> u64 {
        self.written_rows.saturating_sub(self.swept_rows)
    }

    /// Whether compacted revisions may still have rows.
    pub(crate) fn is_sweeping(&self) -> bool {
        self.first_row < self.first_change && self.bytes > 0
    }

    /// Gives up the states before `oldest`, and the changes before `first_change`.
    pub(crate) fn compact(&mut self, oldest: Revision, first_change: Revision) {
        self.oldest_revision = self.oldest_revision.max(oldest);
        self.first_change = self.first_change.max(first_change);
    }
}

impl Header {
    /// One of its histories.
    pub fn history(&self, kind: HistoryKind) -> &History {
        match kind {
            HistoryKind::Users => &self.users,
            HistoryKind::Systems => &self.systems,
        }
    }

    pub(crate) fn history_mut(&mut self, kind: HistoryKind) -> &mut History {
        match kind {
            HistoryKind::Users => &mut self.users,
            HistoryKind::Systems => &mut self.systems,
        }
    }

    /// Superseded versions in both histories.
    pub fn history_count(&self) -> u64 {
        self.users.versions.saturating_add(self.systems.versions)
    }

    /// Bytes of both histories.
    pub fn history_bytes(&self) -> u64 {
        self.users.bytes.saturating_add(self.systems.bytes)
    }

    /// Whether compacted revisions still have rows.
    pub fn is_sweeping(&self) -> bool {
        self.users.is_sweeping() || self.systems.is_sweeping()
    }
}
