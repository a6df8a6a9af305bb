//! Requests that read the change history of keys, and that compact it.

use super::{Consistency, Item};
use crate::limits::MAX_CHANGES;
use crate::{Action, Key, KeyRange, Kind, Needs, Over, Revision, family};
use crate::{numbers, record, request};

numbers! {
    /// What happened to a key.
    pub enum ChangeKind {
        /// It was set.
        Set = 1 as "set",
        /// A request deleted it.
        Deleted = 2 as "deleted",
        /// Its time to live, or that of its lease, was over.
        Expired = 3 as "expired",
        /// Its lease was revoked.
        Revoked = 4 as "revoked",
    }
}

record! {
    /// One change of one key.
    pub struct Change {
        /// The revision that made it.
        pub revision: Revision,
        /// The date of that revision by the wall clock, in Unix milliseconds.
        pub committed_at_ms: u64,
        /// What happened.
        pub kind: ChangeKind,
        /// The key.
        pub key: Key,
        /// The item that was set.
        pub item: Option<Item>,
    }

    /// The answer to [`ReadChanges`].
    pub struct ChangesResult {
        /// The changes, in the order in which they were made.
        pub changes: Vec<Change> [MAX_CHANGES],
        /// There are no others up to this revision: continue with the next one.
        pub up_to: Revision,
        /// The newest revision.
        pub revision: Revision,
        /// What each changed key held before, if that was asked for: one element for each change.
        pub previous: Vec<Option<Item>> [MAX_CHANGES] = Vec::new(),
    }

    /// The answer to [`Compact`].
    pub struct CompactResult {
        /// The oldest revision that is readable now.
        pub oldest_revision: Revision,
    }
}

impl ReadChanges {
    /// The changes of a range from a revision on, as any member has applied them.
    pub fn since(range: impl Into<KeyRange>, from: Revision) -> Self {
        Self {
            range: range.into(),
            from,
            limit: None,
            consistency: Consistency::Stale,
            wait_ms: 0,
            should_include_previous: false,
            is_user_keys_only: false,
            should_hold: false,
        }
    }

    /// The same for the keys that a user sees: see [`KeyRange::visible_parts`].
    pub fn visible(range: impl Into<KeyRange>, from: Revision) -> Self {
        let range = range.into();
        Self { is_user_keys_only: !range.is_reserved(), ..Self::since(range, from) }
    }

    /// Reads no changes, and only checks that they are still kept.
    #[must_use]
    pub fn probe(self) -> Self {
        Self { limit: Some(0), ..self }
    }

    /// Makes this the request for what comes after an answer.
    pub fn advance(&mut self, page: &ChangesResult) {
        // A member that lags behind the one before has not reached `from` yet.
        self.from = self.from.max(Revision(page.up_to.0.saturating_add(1)));
    }
}

request! {
    /// Gives up the history of all keys before a revision, including the rows of systems. Repeating it, or
    /// naming an older revision, is no error.
    pub struct Compact {
        /// The oldest revision that stays readable; not above the newest.
        pub revision: Revision,
    }
    number: family::KV, 4;
    reply: CompactResult;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("compact the history");

    /// Tells what happened to the keys of a range, from a revision on, whole revisions at a time.
    ///
    /// `COMPACTED` if that revision is no longer kept. Any member that has applied it can answer. A compaction
    /// ends a wait with an empty page, so that the caller continues at a revision that is kept. For a watch, a
    /// member repeats the request itself and pushes the pages: see [`WatchCommand`](super::WatchCommand).
    ///
    /// Changes of reserved keys are kept for ten minutes. In a revision, they follow those of users' keys.
    pub struct ReadChanges {
        /// The keys.
        pub range: KeyRange,
        /// The first revision to tell of.
        pub from: Revision,
        /// About how many changes are wanted, at most 10,000; absent means 1,000. With 0, the answer has
        /// no changes and comes at once.
        pub limit: Option<u32>,
        /// How fresh the answer must be.
        pub consistency: Consistency,
        /// How long the node waits for a change if there is none yet, in milliseconds, at most a minute.
        pub wait_ms: u64 = 0,
        /// Whether the answer has what each key held before. An item that is no longer kept is absent.
        pub should_include_previous: bool = false,
        /// Whether to leave out reserved keys. The request then needs only the history of users' keys.
        pub is_user_keys_only: bool = false,
        /// Whether the leader keeps the changes since `from` for another minute, if its disk has space.
        pub should_hold: bool = false,
    }
    number: family::KV, 6;
    reply: ChangesResult;
    kind: |read| Kind::Read(read.consistency);
    needs: |read| Needs::right(Action::Read, Over::Range(&read.range));
    waits: |read| read.wait_ms;
    next: |read, page| {
        let mut next = read.clone();
        next.advance(page);
        Some(next)
    };
}
