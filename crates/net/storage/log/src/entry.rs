//! [`Known`]: facts about a log that are stored outside it. Recovery uses them to detect lost entries.

pub use net_wire::{EntryId, LogEntry, RecordKind, StoredVote};

/// What a log had once, as far as is known without it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Known {
    /// How often it had been opened.
    pub opening: u64,
    /// Index after an entry that it had for good; 0 for none.
    pub next: u64,
}
