//! Range scans over a table, with pagination.

use aspen_api::kv::{Consistency, Item, KeyValue, Order, ScanKeys};
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_api::{ApiError, Key, KeyRange, KeyValueStore, Prefix, Request, Revision};
use bytes::Bytes;

use crate::any_store::AnyStore;
use crate::key::{RowKey, StartsWith};
use crate::table::{Row, Table, damaged, too_long};
use crate::watch::Watch;

/// Some rows of a table, and how to read them. All pages of a scan show one revision.
///
/// A name that does not fit into a key fails the call that reads.
#[must_use]
pub struct Scan<K: 'static, V: 'static> {
    table: Table<K, V>,
    /// The request for the next page; `None` after the last page.
    next: Result<Option<ScanKeys>, ApiError>,
}

/// Rows at one revision.
#[derive(Clone, Debug)]
pub struct Page<K, V> {
    /// The rows that could be read.
    pub rows: Vec<Row<K, V>>,
    /// The keys of damaged rows, which are left out.
    pub damaged: Vec<Key>,
    /// If more rows may follow, the key to continue after.
    pub next: Option<K>,
    /// The revision that was read.
    pub revision: Revision,
}

/// How many damaged rows an answer leaves out, if the next answer continues after the key `next`. That answer
/// counts the later ones.
pub fn count_damaged(damaged: &[Key], next: Option<&Key>) -> u32 {
    let own = damaged.iter().filter(|key| next.is_none_or(|next| key.as_bytes() < next.as_bytes()));
    own.count().try_into().unwrap_or(u32::MAX)
}

impl<K, V> Page<K, V> {
    /// The rows, or `INTERNAL_ERROR` if one is damaged. For readers that would do harm with a part of the rows.
    pub fn complete(self) -> Result<Vec<Row<K, V>>, ApiError> {
        match self.damaged.first() {
            Some(key) => Err(damaged(key, "it cannot be read")),
            None => Ok(self.rows),
        }
    }

    /// The values of the rows.
    pub fn values(self) -> impl Iterator<Item = V> {
        self.rows.into_iter().map(|row| row.value)
    }
}

fn starting(text: impl Into<Bytes>) -> Result<KeyRange, ApiError> {
    Prefix::new(text).map(KeyRange::from).map_err(too_long)
}

/// The keys of a range from `start` on and before `end`. `None` if there are none.
fn narrowed(range: &KeyRange, start: &[u8], end: Option<&[u8]>) -> Option<KeyRange> {
    let start = start.max(range.start());
    let end = end.into_iter().chain(range.end()).min();
    let range = || KeyRange::new(start.to_vec(), end.map(Bytes::copy_from_slice)).ok();
    end.is_none_or(|end| start < end).then(range).flatten()
}

impl<K: RowKey, V> Scan<K, V> {
    pub(crate) fn new(table: Table<K, V>) -> Self {
        let range = starting(table.pattern.prefix());
        Self { table, next: range.map(|range| Some(ScanKeys::newest(range))) }
    }

    fn with(mut self, change: impl FnOnce(&mut ScanKeys)) -> Self {
        self.next.iter_mut().flatten().next().map(change);
        self
    }

    fn between(self, bounds: Result<(Vec<u8>, Option<Vec<u8>>), ApiError>) -> Self {
        let next = self.next.and_then(|next| {
            let (start, end) = bounds?;
            let narrow = |scan: ScanKeys| {
                Some(ScanKeys { range: narrowed(&scan.range, &start, end.as_deref())?, ..scan })
            };
            Ok(next.and_then(narrow))
        });
        Self { next, ..self }
    }

    fn within(self, start: Result<Vec<u8>, ApiError>) -> Self {
        let range = start.and_then(starting);
        self.between(range.map(|range| (range.start().to_vec(), range.end().map(<[u8]>::to_vec))))
    }

    /// Only the rows whose keys have these first parts.
    pub fn under<Start: RowKey>(self, start: &Start) -> Self
    where
        K: StartsWith<Start>,
    {
        let start = self.table.pattern.fill(start);
        self.within(start)
    }

    /// Only the rows whose last part begins like the last part of `key`, and whose other parts are equal.
    pub fn starting_like(self, key: &K) -> Self {
        let start = self.table.pattern.fill(key);
        self.within(start)
    }

    /// Only the rows whose first part begins with `text`.
    pub fn starting_with(self, text: &str) -> Self {
        let start = [self.table.pattern.prefix(), text].concat();
        self.within(Ok(start.into()))
    }

    /// Only the rows after all those that [`Scan::starting_like`] selects.
    pub fn past(self, key: &K) -> Self {
        self.skipping(key)
    }

    /// Only the rows after all those that [`Scan::under`] selects.
    pub fn past_all_under<Start: RowKey>(self, start: &Start) -> Self
    where
        K: StartsWith<Start>,
    {
        self.skipping(start)
    }

    fn skipping(self, start: &impl RowKey) -> Self {
        let skipped = self.table.pattern.fill(start).and_then(starting);
        // The range has an end, since the prefix of a table is text, which never contains the byte 255.
        self.between(skipped.map(|range| (range.end().unwrap_or(&[u8::MAX]).to_vec(), None)))
    }

    /// Only the row `key` and greater keys.
    pub fn from(self, key: &K) -> Self {
        let key = self.table.key(key);
        self.between(key.map(|key| (key.as_bytes().to_vec(), None)))
    }

    /// Only greater keys.
    pub fn after(self, key: &K) -> Self {
        let key = self.table.key(key);
        self.between(key.map(|key| ([key.as_bytes(), &[0]].concat(), None)))
    }

    /// Only smaller keys.
    pub fn before(self, key: &K) -> Self {
        let key = self.table.key(key);
        self.between(key.map(|key| (Vec::new(), Some(key.as_bytes().to_vec()))))
    }

    /// Continues a list after its [`Page::next`], if there is one. Call [`Scan::descending`] first.
    pub fn continuing(self, next: Option<&K>) -> Self {
        let is_descending = matches!(&self.next, Ok(Some(scan)) if scan.order == Order::Descending);
        match next {
            Some(key) if is_descending => self.before(key),
            Some(key) => self.after(key),
            None => self,
        }
    }

    /// The greatest key first.
    pub fn descending(self) -> Self {
        self.with(|scan| scan.order = Order::Descending)
    }

    /// At most so many rows in a page: 1,000 unless it is set, and 10,000 at most.
    pub fn limit(self, rows: usize) -> Self {
        self.with(|scan| scan.limit = Some(rows.clamp(1, MAX_SCAN_LIMIT as usize) as u32))
    }

    /// The rows as they were at a revision. `None` is the newest.
    pub fn at(self, revision: impl Into<Option<Revision>>) -> Self {
        self.with(|scan| scan.revision = revision.into())
    }

    /// How fresh the rows must be; linearizable unless it is set.
    pub fn consistency(self, consistency: Consistency) -> Self {
        self.with(|scan| scan.consistency = consistency)
    }

    /// The keys of the store that it covers. `None` if its bounds exclude all keys.
    pub fn range(&self) -> Result<Option<KeyRange>, ApiError> {
        Ok(self.next.clone()?.map(|scan| scan.range))
    }

    /// The next entries of the store. `None` after the last page.
    async fn entries(
        &mut self,
        store: &impl KeyValueStore,
    ) -> Result<Option<(Vec<KeyValue>, Revision)>, ApiError> {
        let Some(scan) = self.next.clone()? else { return Ok(None) };
        let page = store.scan(scan.clone()).await?;
        self.next = Ok(scan.next(&page));
        Ok(Some((page.entries, page.revision)))
    }

    /// Reads the next page, which has rows unless it is the last one. `None` after the last page. A page ends
    /// early if its values are large.
    pub async fn next_page(
        &mut self,
        store: &impl KeyValueStore,
    ) -> Result<Option<Page<K, V>>, ApiError> {
        let mut rows = Vec::new();
        let mut damaged = Vec::new();
        while let Some((entries, revision)) = self.entries(store).await? {
            for KeyValue { key, item } in entries {
                match self.table.row(&key, item) {
                    Ok(row) => rows.push(row),
                    Err(error) => {
                        tracing::warn!(%error, "a row is left out");
                        damaged.push(key);
                    }
                }
            }
            let is_last = matches!(self.next, Ok(None));
            if is_last || !rows.is_empty() {
                let next = rows.last().filter(|_| !is_last).map(|row| row.key.clone());
                return Ok(Some(Page { rows, damaged, next, revision }));
            }
        }
        Ok(None)
    }

    /// Reads the first page. If the bounds exclude all keys, it is empty and has the revision 0.
    pub async fn page(mut self, store: &impl KeyValueStore) -> Result<Page<K, V>, ApiError> {
        let empty = || Page { rows: vec![], damaged: vec![], next: None, revision: Revision(0) };
        Ok(self.next_page(store).await?.unwrap_or_else(empty))
    }

    /// Reads all rows into memory. The system must limit their number.
    pub async fn all(mut self, store: &impl KeyValueStore) -> Result<Page<K, V>, ApiError> {
        let mut all = Page { rows: vec![], damaged: vec![], next: None, revision: Revision(0) };
        while let Some(page) = self.next_page(store).await? {
            all.rows.extend(page.rows);
            all.damaged.extend(page.damaged);
            all.revision = page.revision;
        }
        Ok(all)
    }

    /// Reads the keys of the next page, also those of damaged rows. `None` after the last page.
    pub async fn next_keys(
        &mut self,
        store: &impl KeyValueStore,
    ) -> Result<Option<Vec<K>>, ApiError> {
        self.next.iter_mut().flatten().for_each(|scan| scan.is_keys_only = true);
        let Some((entries, _)) = self.entries(store).await? else { return Ok(None) };
        Ok(Some(entries.iter().filter_map(|entry| self.table.parse(&entry.key)).collect()))
    }

    /// Reads up to `most` keys, without their values.
    pub async fn keys(self, store: &impl KeyValueStore, most: usize) -> Result<Vec<K>, ApiError> {
        let mut scan = self;
        let mut keys = Vec::new();
        while keys.len() < most {
            scan = scan.limit(most - keys.len());
            let Some(page) = scan.next_keys(store).await? else { break };
            keys.extend(page);
        }
        Ok(keys)
    }

    /// Deletes the rows, however many, and returns their number. It takes several transactions, so repeat a
    /// call that fails.
    pub async fn clear(self, store: &impl KeyValueStore) -> Result<u64, ApiError> {
        match self.range()? {
            Some(range) => store.delete_all(range).await,
            None => Ok(0),
        }
    }
}

impl<K: RowKey, V: 'static> Scan<K, V> {
    /// Follows the rows. A row that is deleted or damaged arrives without a value.
    pub fn watch(self, store: &AnyStore) -> Result<Watch<Change<K, V>>, ApiError> {
        let empty = || ApiError::new(aspen_api::ErrorCode::InvalidRequest, "the range is empty");
        let scan = self.next?.ok_or_else(empty)?;
        Ok(self.table.watch_range(store, scan.range).consistency(scan.consistency))
    }
}

/// The key of a row, and the row unless it is deleted or damaged.
pub type Change<K, V> = (K, Option<Row<K, V>>);

impl<K: RowKey, V: 'static> Table<K, V> {
    /// Follows all rows.
    pub fn watch(&self, store: &AnyStore) -> Watch<Change<K, V>> {
        let all = starting(self.pattern.prefix());
        self.watch_range(store, all.expect("a pattern is far shorter than a key"))
    }

    fn watch_range(self, store: &AnyStore, range: KeyRange) -> Watch<Change<K, V>> {
        Watch::new(store.clone(), range, move |key, item| self.change(&key, item))
    }

    /// The change of a row, for a [`Watch`] of several tables. `None` if the key is of another table.
    pub fn change(&self, key: &Key, item: Option<Item>) -> Option<Change<K, V>> {
        let parsed = self.parse(key)?;
        let row = item.map(|item| self.row(key, item)).transpose();
        let row = row.inspect_err(|error| tracing::warn!(%error, "a row is left out"));
        Some((parsed, row.ok().flatten()))
    }
}
