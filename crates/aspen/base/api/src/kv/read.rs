//! Reading one key, several keys, or a range page by page.
//!
//! Invariant: all pages of one scan, count or hash can show one revision.

use bytes::Bytes;

use super::{Consistency, Item, KeyValue, Order};
use crate::limits::{MAX_BATCH_OPERATIONS, MAX_CONTINUATION_TOKEN_BYTES, MAX_SCAN_LIMIT};
use crate::{Action, Key, KeyRange, Kind, Needs, Over, Revision, Right, family};
use crate::{record, request};

record! {
    /// The answer to [`ReadKey`].
    pub struct ReadResult {
        /// The item; absent if the key is.
        pub item: Option<Item>,
        /// The revision that was read.
        pub revision: Revision,
    }

    /// One page of a scan. It is cut short exactly if it has a continuation token.
    pub struct ScanResult {
        /// The entries, ascending.
        pub entries: Vec<KeyValue> [MAX_SCAN_LIMIT as usize],
        /// Where the next page starts; absent on the last page.
        pub continuation_token: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
        /// The revision that was scanned.
        pub revision: Revision,
    }

    /// The answer to [`CountKeys`].
    pub struct CountResult {
        /// The keys of the page.
        pub count: u64,
        /// Where the next page starts; absent on the last page.
        pub continuation_token: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
        /// The revision that was counted.
        pub revision: Revision,
    }

    /// The answer to [`HashKeys`].
    pub struct HashResult {
        /// The sum of the items' hashes, modulo 2^64.
        pub hash: u64,
        /// The keys of the page.
        pub count: u64,
        /// Where the next page starts; absent on the last page.
        pub last_key: Option<Key>,
        /// The revision that was read.
        pub revision: Revision,
    }

    /// The answer to [`BatchRead`].
    pub struct BatchReadResult {
        /// One element for each requested key, in its order.
        pub items: Vec<Option<Item>> [MAX_BATCH_OPERATIONS],
        /// The revision that was read.
        pub revision: Revision,
    }
}

request! {
    /// Reads one key.
    pub struct ReadKey {
        /// The key.
        pub key: Key,
        /// How fresh the answer must be.
        pub consistency: Consistency,
        /// The revision to read; absent reads the newest.
        pub revision: Option<Revision>,
    }
    number: family::KV, 0;
    reply: ReadResult;
    kind: |read| Kind::Read(read.consistency);
    needs: |read| Needs::right(Action::Read, Over::Key(&read.key));

    /// Lists the keys of a range in byte order, page by page.
    ///
    /// All pages of a scan show the revision of the first one, which is kept from compaction until a
    /// minute has passed without a further page.
    pub struct ScanKeys {
        /// The keys.
        pub range: KeyRange,
        /// In which order they come.
        pub order: Order,
        /// Whether their values are left out.
        pub is_keys_only: bool,
        /// Entries of the page, at most 10,000; absent means 1,000. A page may end early by bytes.
        pub limit: Option<u32>,
        /// Where the page before ended.
        pub continuation_token: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
        /// How fresh the answer must be.
        pub consistency: Consistency,
        /// The revision to scan; absent scans the newest. A token brings its own.
        pub revision: Option<Revision>,
    }
    number: family::KV, 1;
    reply: ScanResult;
    kind: |scan| Kind::Read(scan.consistency);
    needs: |scan| Needs::right(Action::Read, Over::Range(&scan.range));
    next: |scan, page| page.continuation_token.clone().map(|token| Self {
        continuation_token: Some(token),
        ..scan.clone()
    });

    /// Reads several keys at one revision.
    pub struct BatchRead {
        /// The keys, at most 1,000.
        pub keys: Vec<Key> [MAX_BATCH_OPERATIONS],
        /// How fresh the answer must be.
        pub consistency: Consistency,
        /// The revision to read; absent reads the newest.
        pub revision: Option<Revision>,
    }
    number: family::KV, 2;
    reply: BatchReadResult;
    kind: |read| Kind::Read(read.consistency);
    needs: |read| Needs::Rights(
        read.keys.iter().map(|key| Right { action: Action::Read, over: Over::Key(key) }).collect()
    );

    /// Counts the keys of a range, page by page; the sum of the pages is the count.
    ///
    /// All pages show the revision of the first one. A page ends where looking at more keys would
    /// hold up the node.
    pub struct CountKeys {
        /// The keys.
        pub range: KeyRange,
        /// Where the page before ended.
        pub continuation_token: Option<Bytes> [MAX_CONTINUATION_TOKEN_BYTES],
        /// How fresh the answer must be.
        pub consistency: Consistency,
        /// The revision to count; absent counts the newest. A token brings its own.
        pub revision: Option<Revision>,
    }
    number: family::KV, 5;
    reply: CountResult;
    kind: |count| Kind::Read(count.consistency);
    needs: |count| Needs::right(Action::Read, Over::Range(&count.range));
    next: |count, page| page.continuation_token.clone().map(|token| Self {
        continuation_token: Some(token),
        ..count.clone()
    });

    /// Hashes the items of a range as the member that is asked has applied them, page by page.
    ///
    /// The sum of the pages' hashes, modulo 2^64, is the same for equal keys, values, revisions and
    /// lifetimes, wherever pages end and whichever member answers.
    pub struct HashKeys {
        /// The keys.
        pub range: KeyRange,
        /// The last key of the page before.
        pub after: Option<Key>,
        /// The revision to read; absent reads the newest. Name that of the first page for the others.
        pub revision: Option<Revision>,
    }
    number: family::KV, 7;
    reply: HashResult;
    kind: |_| Kind::Local;
    needs: |hash| Needs::right(Action::Read, Over::Range(&hash.range));
}

impl ReadKey {
    /// A linearizable read of the newest value.
    pub fn newest(key: Key) -> Self {
        Self { key, consistency: Consistency::Linearizable, revision: None }
    }
}

impl ScanKeys {
    /// The first page of a linearizable scan with the default limit.
    pub fn newest(range: impl Into<KeyRange>) -> Self {
        Self {
            range: range.into(),
            order: Order::Ascending,
            is_keys_only: false,
            limit: None,
            continuation_token: None,
            consistency: Consistency::Linearizable,
            revision: None,
        }
    }
}

impl CountResult {
    /// The revision that the next page will show, if there is one.
    pub fn continues_at(&self) -> Option<Revision> {
        self.continuation_token.as_ref().map(|_| self.revision)
    }
}

impl HashResult {
    /// The revision that the next page will show, if there is one.
    pub fn continues_at(&self) -> Option<Revision> {
        self.last_key.as_ref().map(|_| self.revision)
    }
}

impl ScanResult {
    /// The revision that the next page will show, if there is one.
    pub fn continues_at(&self) -> Option<Revision> {
        self.continuation_token.as_ref().map(|_| self.revision)
    }

    /// Whether there are more entries than this page shows.
    pub fn is_truncated(&self) -> bool {
        self.continuation_token.is_some()
    }
}
