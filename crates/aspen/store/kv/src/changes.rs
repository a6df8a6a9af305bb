//! Reads the changes of a range from the rows of changes, in one history or in both.
//!
//! Invariants: a page has whole revisions, in order; it fails unless each history that it needs is complete.

use std::collections::BTreeMap;

use aspen_api::kv::{Change, ChangeKind, ChangesResult, Item, ReadChanges};
use aspen_api::limits::{DEFAULT_SCAN_LIMIT, MAX_CHANGES, MAX_SCAN_LIMIT};
use aspen_api::{Key, KeyRange, Revision};

use crate::layout::{Changes, Damaged, stored_key};
use crate::limits::{MAX_SCAN_PAGE_BYTES, MAX_TRANSACTION_READ_BYTES};
use crate::{
    Fault, FaultRows, Header, HistoryKind, Query, ReadError, ReadTables, Rows, StateError, TableId,
    View,
};

impl Query for ReadChanges {
    fn answer<T: ReadTables>(
        &self,
        view: &View<'_, T>,
    ) -> Result<ChangesResult, ReadError<T::Error>> {
        view.changes(self)
    }

    fn is_quick<T: ReadTables>(&self, view: &View<'_, T>) -> bool {
        view.is_recent(self)
    }

    fn continues_at(&self, _: &ChangesResult) -> Option<Revision> {
        self.should_hold.then_some(Revision(self.from.0.saturating_sub(1)))
    }

    fn leased_keys(_: &ChangesResult) -> &[Key] {
        &[]
    }
}

/// Where each key of a range was set last among the changes of one revision. Its value before that was never
/// seen. Each watch calls this for each revision, so other keys must cost little.
fn last_sets<'r>(
    rows: Changes<'r>,
    range: &KeyRange,
) -> Result<BTreeMap<&'r [u8], usize>, Damaged> {
    let mut last = BTreeMap::new();
    for (at, change) in rows.enumerate() {
        let change = change?;
        if change.kind == ChangeKind::Set && range.contains(change.key) {
            last.insert(change.key, at);
        }
    }
    Ok(last)
}

/// Revisions with changes that are in memory, and few.
const RECENT_REVISIONS: u64 = 16;

fn no_changes(up_to: Revision, revision: Revision) -> ChangesResult {
    ChangesResult { changes: Vec::new(), up_to, revision, previous: Vec::new() }
}

/// The key and the value of a row of changes.
type RawChanges<'t, T> = (<T as ReadTables>::Slice<'t>, <T as ReadTables>::Slice<'t>);

/// The rows of changes of some histories, by revision.
pub(crate) struct ChangeRows<'t, T: ReadTables + 't> {
    /// For each history that has more rows, its next row and the rows after that.
    histories: Vec<(RawChanges<'t, T>, FaultRows<T::Rows<'t>>)>,
}

impl<'t, T: ReadTables> ChangeRows<'t, T> {
    /// Begins at a revision.
    pub(crate) fn open(
        (tables, header): (&'t T, &Header),
        kinds: &[HistoryKind],
        from: Revision,
    ) -> Result<Self, Fault<T>> {
        let mut histories = Vec::new();
        for kind in kinds.iter().filter(|kind| header.history(**kind).last_row >= from) {
            let mut rows = tables.rows(kind.table(), &from.0.to_be_bytes(), None)?;
            if let Some(first) = rows.next().transpose()? {
                histories.push((first, rows));
            }
        }
        Ok(Self { histories })
    }

    /// The next row. A revision has one row in each history that it has changed.
    pub(crate) fn next_row(&mut self) -> Result<Option<RawChanges<'t, T>>, Fault<T>> {
        let keys = self.histories.iter().map(|((key, _), _)| key.as_ref());
        let Some((at, _)) = keys.enumerate().min_by_key(|(_, key)| *key) else { return Ok(None) };
        let (row, rows) = &mut self.histories[at];
        Ok(Some(match rows.next().transpose()? {
            Some(next) => std::mem::replace(row, next),
            None => self.histories.remove(at).0,
        }))
    }
}

/// A page of changes being filled.
#[derive(Default)]
struct Page {
    changes: Vec<Change>,
    previous: Vec<Option<Item>>,
    bytes: usize,
    visited: usize,
}

impl Page {
    fn is_full(&self, limit: usize) -> bool {
        self.changes.len() >= limit
            || self.bytes >= MAX_SCAN_PAGE_BYTES
            || self.visited >= MAX_CHANGES
    }
}

impl<T: ReadTables> View<'_, T> {
    /// What happened to the keys of a range from a revision on.
    pub fn changes(&self, request: &ReadChanges) -> Result<ChangesResult, ReadError<T::Error>> {
        let newest = self.header.applied_revision;
        if request.from > newest {
            // Nothing has happened there yet.
            return Ok(no_changes(Revision(request.from.0 - 1), newest));
        }
        let kinds = if request.is_user_keys_only {
            &[HistoryKind::Users]
        } else {
            HistoryKind::of_range(&request.range)
        };
        let oldest = kinds.iter().map(|kind| self.header.history(*kind).first_change).max();
        if let Some(oldest) = oldest.filter(|oldest| request.from < *oldest) {
            return Err(ReadError::Compacted { oldest });
        }
        let limit = request.limit.unwrap_or(DEFAULT_SCAN_LIMIT).min(MAX_SCAN_LIMIT) as usize;
        let mut page = Page::default();
        let mut up_to = newest;
        let mut last = None;
        let mut rows = ChangeRows::open((self.tables, &self.header), kinds, request.from)?;
        while let Some((row_key, row)) = rows.next_row()? {
            let row = Changes::split(row_key.as_ref(), row.as_ref()).map_err(StateError::from)?;
            if last.replace(row.revision) != Some(row.revision) && page.is_full(limit) {
                up_to = Revision(row.revision.0.saturating_sub(1));
                break;
            }
            self.add_changes(row, request, &mut page)?;
        }
        Ok(ChangesResult {
            changes: page.changes,
            previous: page.previous,
            up_to,
            revision: newest,
        })
    }

    /// Adds the changes of one row that the request asks for.
    fn add_changes(
        &self,
        row: Changes<'_>,
        request: &ReadChanges,
        page: &mut Page,
    ) -> Result<(), Fault<T>> {
        let revision = row.revision;
        let committed_at_ms = row.date_ms;
        let begun = page.changes.len();
        let mut ends = Vec::new();
        let last_sets = last_sets(row.clone(), &request.range)?;
        for (at, change) in row.enumerate() {
            let change = change?;
            page.visited += 1;
            let is_replaced = last_sets.get(change.key).is_some_and(|last| at < *last)
                && change.kind == ChangeKind::Set;
            if is_replaced || !request.range.contains(change.key) {
                continue;
            }
            let key = stored_key(change.key, TableId::Changes)?;
            let item = match change.kind {
                ChangeKind::Set => match self.item(&key, revision)? {
                    Some(item) => Some(item),
                    // A later step of the same transaction deleted it.
                    None => continue,
                },
                ChangeKind::Deleted | ChangeKind::Expired | ChangeKind::Revoked => None,
            };
            page.bytes += change.key.len() + item.as_ref().map_or(0, |item| item.value.len());
            ends.push(change.ended);
            page.changes.push(Change { revision, committed_at_ms, kind: change.kind, key, item });
        }
        if request.should_include_previous {
            page.previous.extend(self.items_before(
                &page.changes[begun..],
                &ends,
                &mut page.bytes,
            )?);
        }
        Ok(())
    }

    /// Whether a request for changes asks for the last few revisions, which are in memory.
    fn is_recent(&self, request: &ReadChanges) -> bool {
        let revisions = self.header.applied_revision.0.saturating_sub(request.from.0);
        revisions < RECENT_REVISIONS && !request.should_include_previous
    }

    /// What keys held before the changes of one revision, as far as it is kept and an answer has space. `ends`
    /// are the revisions at which the values ended: what has expired may be removed by a later entry.
    fn items_before(
        &self,
        changes: &[Change],
        ends: &[Revision],
        bytes: &mut usize,
    ) -> Result<Vec<Option<Item>>, Fault<T>> {
        let before = |(change, ended): (&Change, &Revision)| {
            let item = self.item(&change.key, Revision(ended.0.saturating_sub(1)))?;
            let len = item.as_ref().map_or(0, |item| item.value.len());
            let has_capacity = *bytes + len <= MAX_TRANSACTION_READ_BYTES;
            *bytes += if has_capacity { len } else { 0 };
            Ok(item.filter(|_| has_capacity))
        };
        changes.iter().zip(ends).map(before).collect()
    }

    /// The newest revision with a row in a history for which `is_old` holds. It must hold for all earlier rows.
    pub(crate) fn last_old_change(
        &self,
        kind: HistoryKind,
        is_old: impl Fn(&Changes<'_>) -> bool,
    ) -> Result<Option<Revision>, Fault<T>> {
        let history = self.header.history(kind);
        let mut from = history.first_change.0;
        let mut to = history.last_row.0.saturating_add(1);
        let mut found = None;
        while from < to {
            // Usually not even the first row is old, which one read shows.
            let middle = if found.is_some() { from.midpoint(to) } else { from };
            let mut rows = self.tables.rows(kind.table(), &middle.to_be_bytes(), None)?;
            let row = rows.next().transpose()?;
            let row = row.as_ref().map(|(key, row)| Changes::split(key.as_ref(), row.as_ref()));
            match row.transpose()?.filter(&is_old) {
                Some(row) => {
                    found = Some(row.revision);
                    from = row.revision.0.saturating_add(1);
                }
                None => to = middle,
            }
        }
        Ok(found)
    }
}
