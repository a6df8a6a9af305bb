//! Range scans: reads one page of keys in order, at one revision.
//!
//! A scan of the newest revision reads the live rows. A scan of an older revision merges the live rows with the
//! history. For each key it takes the live row if that is old enough, or else the history row that covers the
//! revision.
//!
//! A page examines a bounded number of rows, so that invisible rows cannot block the node. A page may therefore
//! be short or empty, and still have a continuation token.
//!
//! Invariants: a page shows one revision; keys come in order, each once over all pages.

use std::cmp::Ordering;

use aspen_api::kv::{
    CountKeys, CountResult, HashKeys, HashResult, KeyValue, Order, ScanKeys, ScanResult,
};
use aspen_api::limits::{DEFAULT_SCAN_LIMIT, MAX_SCAN_LIMIT};
use aspen_api::{Key, KeyRange, Revision};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::layout::{Damaged, ItemMeta, escape, history_end, split_history_key, unescape};
use crate::limits::MAX_SCAN_PAGE_BYTES;
use crate::page_token::{Token, TokenScope};
use crate::versions::SECRETS;
use crate::{
    Fault, FaultRows, HistoryKind, ReadError, ReadTables, Rows, StateError, TableId, View,
};

/// Maximum number of rows that one page looks at.
const MAX_ROWS_VISITED: usize = 10 * MAX_SCAN_LIMIT as usize;
/// Versions of a key that are passed one by one before the next key is searched for.
const PASSED_VERSIONS: usize = 8;

/// What a page shows of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Projection {
    Items,
    Keys,
    /// Only the number of keys.
    Count,
    /// How many there are, and their hash.
    Hash,
}

/// A page being filled.
struct Page {
    entries: Vec<KeyValue>,
    /// How many keys were found.
    found: usize,
    /// The sum of their hashes.
    hash: u64,
    shows: Projection,
    limit: usize,
    bytes: usize,
    /// Bytes of keys and values after which it ends; the last entry may exceed them.
    max_bytes: usize,
    visited: usize,
    last_key: Option<Bytes>,
}

impl Page {
    fn new(shows: Projection, limit: usize) -> Self {
        Self {
            entries: Vec::new(),
            found: 0,
            hash: 0,
            shows,
            limit,
            bytes: 0,
            max_bytes: MAX_SCAN_PAGE_BYTES,
            visited: 0,
            last_key: None,
        }
    }

    /// Whether the next key that is shown, if there is one, belongs on the next page.
    fn is_full(&self) -> bool {
        self.found >= self.limit || self.bytes >= self.max_bytes || self.is_long()
    }

    /// Whether the page has cost enough, whatever it shows.
    fn is_long(&self) -> bool {
        self.visited >= MAX_ROWS_VISITED
    }

    /// Counts a key as looked at.
    fn visit(&mut self, key: &[u8]) -> Bytes {
        let key = Bytes::copy_from_slice(key);
        self.visited += 1;
        self.last_key = Some(key.clone());
        key
    }

    fn push(
        &mut self,
        key: Bytes,
        table: TableId,
        meta: ItemMeta,
        value: &[u8],
    ) -> Result<(), Damaged> {
        self.found += 1;
        // Also of a value that is not shown: the files are read with it.
        self.bytes += key.len() + value.len();
        let value = match self.shows {
            Projection::Items => value,
            Projection::Keys => &[],
            Projection::Count => return Ok(()),
            Projection::Hash => {
                // The history lacks the values of secrets, so a later write would change the hash.
                let value = if key.starts_with(SECRETS) { &[] } else { value };
                let mut row = Vec::new();
                meta.encode_row(&[], &mut row);
                let seed = xxh3_64_with_seed(&row, xxh3_64_with_seed(&key, 0));
                self.hash = self.hash.wrapping_add(xxh3_64_with_seed(value, seed));
                return Ok(());
            }
        };
        let key = Key::new(key).map_err(|_| Damaged(table))?;
        self.entries.push(KeyValue { key, item: meta.with_value(value) });
        Ok(())
    }
}

/// Where a page starts and ends.
struct Span {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    order: Order,
}

impl Span {
    /// The range without what was seen already.
    fn of(range: &KeyRange, order: Order, last_key: Option<&Key>) -> Self {
        let start = range.start().to_vec();
        let end = range.end().map(<[u8]>::to_vec);
        match (order, last_key) {
            (_, None) => Self { start, end, order },
            (Order::Ascending, Some(key)) => {
                Self { start: [key.as_bytes(), &[0]].concat(), end, order }
            }
            (Order::Descending, Some(key)) => {
                Self { start, end: Some(key.as_bytes().to_vec()), order }
            }
        }
    }

    fn compare(&self, one: &[u8], other: &[u8]) -> Ordering {
        match self.order {
            Order::Ascending => one.cmp(other),
            Order::Descending => other.cmp(one),
        }
    }
}

impl<T: ReadTables> View<'_, T> {
    /// One page of a scan.
    pub fn scan(&self, request: &ScanKeys) -> Result<ScanResult, ReadError<T::Error>> {
        let limit = request.limit.unwrap_or(DEFAULT_SCAN_LIMIT).clamp(1, MAX_SCAN_LIMIT);
        let shows = if request.is_keys_only { Projection::Keys } else { Projection::Items };
        let mut page = Page::new(shows, limit as usize);
        let scope = TokenScope { range: &request.range, order: request.order };
        let token = request.continuation_token.as_ref();
        let (revision, continuation_token) =
            self.fill(&mut page, scope, token, request.revision)?;
        Ok(ScanResult { entries: page.entries, continuation_token, revision })
    }

    /// One page of a count.
    pub fn count(&self, request: &CountKeys) -> Result<CountResult, ReadError<T::Error>> {
        let mut page = Page::new(Projection::Count, MAX_SCAN_LIMIT as usize);
        let scope = TokenScope { range: &request.range, order: Order::Ascending };
        let token = request.continuation_token.as_ref();
        let (revision, continuation_token) =
            self.fill(&mut page, scope, token, request.revision)?;
        Ok(CountResult { count: page.found as u64, continuation_token, revision })
    }

    /// One page of a hash. All members get the same hash for a revision, whenever they compute it.
    pub fn hash(&self, request: &HashKeys) -> Result<HashResult, ReadError<T::Error>> {
        let mut page = Page::new(Projection::Hash, MAX_SCAN_LIMIT as usize);
        let revision = self.readable_range(request.revision, &request.range)?;
        let span = Span::of(&request.range, Order::Ascending, request.after.as_ref());
        let last_key = self.fill_span(&mut page, &span, revision)?;
        Ok(HashResult { hash: page.hash, count: page.found as u64, last_key, revision })
    }

    /// The newest items of a range, and whether there are more than the limits, in keys and in bytes.
    pub(crate) fn newest_of(
        &self,
        range: &KeyRange,
        order: Order,
        (limit, max_bytes): (usize, usize),
        is_keys_only: bool,
    ) -> Result<(Vec<KeyValue>, bool), Fault<T>> {
        let shows = if is_keys_only { Projection::Keys } else { Projection::Items };
        let mut page = Page { max_bytes, ..Page::new(shows, limit) };
        let is_complete = self.scan_newest(&Span::of(range, order, None), &mut page)?;
        Ok((page.entries, !is_complete))
    }

    /// Fills a page with the keys of a range, from where the page before ended; tells the revision
    /// that it shows and where the next page starts.
    fn fill(
        &self,
        page: &mut Page,
        scope: TokenScope<'_>,
        token: Option<&Bytes>,
        revision: Option<Revision>,
    ) -> Result<(Revision, Option<Bytes>), ReadError<T::Error>> {
        let token = match token {
            None => None,
            Some(bytes) => Some(Token::decode(bytes, scope).ok_or(ReadError::InvalidToken)?),
        };
        if let (Some(token), Some(wanted)) = (&token, revision)
            && token.revision != wanted
        {
            return Err(ReadError::InvalidToken);
        }
        let at =
            self.readable_range(token.as_ref().map(|t| t.revision).or(revision), scope.range)?;
        let span = Span::of(scope.range, scope.order, token.as_ref().map(|token| &token.last_key));
        let last_key = self.fill_span(page, &span, at)?;
        Ok((at, last_key.map(|last_key| Token { revision: at, last_key }.encode(scope))))
    }

    /// The revision to scan. A range with both kinds of keys needs both histories.
    fn readable_range(
        &self,
        wanted: Option<Revision>,
        range: &KeyRange,
    ) -> Result<Revision, ReadError<T::Error>> {
        let kinds = if wanted.is_some() { HistoryKind::of_range(range) } else { &[] };
        self.readable(wanted, kinds.iter().copied())
    }

    /// Fills a page with the keys of a span; the last one looked at, if there may be others.
    fn fill_span(
        &self,
        page: &mut Page,
        span: &Span,
        at: Revision,
    ) -> Result<Option<Key>, Fault<T>> {
        let is_complete = if at == self.header.applied_revision {
            self.scan_newest(span, page)?
        } else {
            self.scan_history(span, at, page)?
        };
        let last_key = page.last_key.take().filter(|_| !is_complete);
        let last_key = last_key.map(Key::new).transpose();
        last_key.map_err(|_| StateError::Corrupt(TableId::Live))
    }

    fn live_rows(&self, span: &Span) -> Result<FaultRows<T::Rows<'_>>, Fault<T>> {
        self.tables.rows_in(span.order, TableId::Live, &span.start, span.end.as_deref())
    }

    /// Fills the page from live rows; whether the span has nothing further to show.
    fn scan_newest(&self, span: &Span, page: &mut Page) -> Result<bool, Fault<T>> {
        for row in self.live_rows(span)? {
            let (key, row) = row?;
            let (meta, value) = ItemMeta::split(row.as_ref(), TableId::Live)?;
            // Expired keys that wait for removal are no reason for another page.
            let is_shown = self.is_visible(&meta, self.header.applied_revision)?;
            if page.is_long() || (is_shown && page.is_full()) {
                return Ok(false);
            }
            let key = page.visit(key.as_ref());
            if is_shown {
                page.push(key, TableId::Live, meta, value)?;
            }
        }
        Ok(true)
    }

    /// Fills the page from live rows and history; whether the span has no further row.
    fn scan_history(&self, span: &Span, at: Revision, page: &mut Page) -> Result<bool, Fault<T>> {
        let mut live = self.live_rows(span)?;
        let mut next_live = live.next().transpose()?;
        let mut old = OldKeys::start(self.tables, span)?;
        loop {
            let live_key = next_live.as_ref().map(|(key, _)| key.as_ref());
            let (is_live, is_old) = match (live_key, old.key()) {
                (None, None) => return Ok(true),
                (Some(_), None) => (true, false),
                (None, Some(_)) => (false, true),
                (Some(live_key), Some(old_key)) => {
                    let order = span.compare(live_key, old_key);
                    (order != Ordering::Greater, order != Ordering::Less)
                }
            };
            if page.is_full() {
                return Ok(false);
            }
            let key = if is_live { live_key } else { old.key() };
            let key = page.visit(key.unwrap_or_default());
            let mut is_older = is_old;
            if is_live && let Some((_, row)) = &next_live {
                let (meta, value) = ItemMeta::split(row.as_ref(), TableId::Live)?;
                is_older &= meta.mod_revision > at;
                if meta.mod_revision <= at && self.is_visible(&meta, at)? {
                    page.push(key.clone(), TableId::Live, meta, value)?;
                }
            }
            if is_older && let Some(row) = self.superseded(&key, at)? {
                let (meta, value) = ItemMeta::split(row.as_ref(), TableId::History)?;
                page.push(key, TableId::History, meta, value)?;
            }
            if is_live {
                next_live = live.next().transpose()?;
            }
            if is_old {
                old.advance()?;
            }
        }
    }
}

/// The keys of the history in a span, each once.
struct OldKeys<'t, T: ReadTables> {
    tables: &'t T,
    order: Order,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    rows: FaultRows<T::Rows<'t>>,
    key: Option<Vec<u8>>,
}

impl<'t, T: ReadTables> OldKeys<'t, T> {
    fn start(tables: &'t T, span: &Span) -> Result<Self, Fault<T>> {
        let escaped = |key: &[u8]| {
            let mut out = Vec::new();
            escape(key, &mut out);
            out
        };
        let start = escaped(&span.start);
        let end = span.end.as_deref().map(escaped);
        let rows = tables.rows_in(span.order, TableId::History, &start, end.as_deref())?;
        let mut keys = Self { tables, order: span.order, start, end, rows, key: None };
        keys.advance()?;
        Ok(keys)
    }

    fn key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    /// Moves to the next key.
    fn advance(&mut self) -> Result<(), Fault<T>> {
        let mut passed = 0;
        let mut key = Vec::new();
        while let Some(row) = self.rows.next() {
            let (row_key, _) = row?;
            let (escaped, _) = split_history_key(row_key.as_ref())?;
            unescape(escaped, &mut key)?;
            if self.key.as_ref() != Some(&key) {
                self.key = Some(key);
                return Ok(());
            }
            passed += 1;
            if passed == PASSED_VERSIONS {
                self.pass(&key)?;
            }
        }
        self.key = None;
        Ok(())
    }

    /// Continues behind all versions of a key.
    fn pass(&mut self, key: &[u8]) -> Result<(), Fault<T>> {
        match self.order {
            Order::Ascending => history_end(key, &mut self.start),
            Order::Descending => {
                let mut end = Vec::new();
                escape(key, &mut end);
                self.end = Some(end);
            }
        }
        self.rows =
            self.tables.rows_in(self.order, TableId::History, &self.start, self.end.as_deref())?;
        Ok(())
    }
}
