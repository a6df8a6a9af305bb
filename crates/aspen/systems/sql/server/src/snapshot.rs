//! Reads the store at the fixed revision of one query.

use std::collections::VecDeque;
use std::sync::Arc;

use aspen_api::kv::{Change, Consistency, KeyValue, ReadChanges, ReadKey, ReadResult, ScanKeys};
use aspen_api::limits::{MAX_KEY_BYTES, MAX_SCAN_LIMIT};
use aspen_api::{
    ApiError, ClusterTime, ErrorCode, Key, KeyRange, KeyValueStore, Request, Revision, invalid,
};
use aspen_table::AnyStore;
use net_query::query_error;
use net_query::wire::limits::PAGE_BYTES;
use net_query::wire::{ErrorKind, QueryError, QueryResult, Range, RangeSet};

use crate::index::IndexVersion;
use crate::view::Cluster;

/// Rows of the first page of a scan. Later pages grow, so that a `LIMIT` reads little.
const FIRST_PAGE_ROWS: u32 = 256;

/// Ranges that one page covers at most.
const RANGES_PER_PAGE: usize = 1_000;

pub(crate) struct Snapshot {
    store: AnyStore,
    pub(crate) revision: Revision,
    /// `Stale` reads this member's own copy, which is exact at a named revision.
    consistency: Consistency,
    pub(crate) now: ClusterTime,
    /// None of them is newer than the revision.
    pub(crate) indexes: Vec<Arc<IndexVersion>>,
}

pub(crate) fn range_of(keys: &KeyRange) -> Range {
    Range { start: keys.start().to_vec(), end: keys.end().map(<[u8]>::to_vec) }
}

/// The same keys as a range of the store, whose bounds have a limited length. `None` if there are no such keys.
fn key_range(range: &Range) -> Option<KeyRange> {
    // No key lies between a bound that is too long and the end of its first bytes as a prefix.
    let fit = |bound: &Vec<u8>| {
        if bound.len() > MAX_KEY_BYTES {
            Range::prefix(&bound[..MAX_KEY_BYTES]).end
        } else {
            Some(bound.clone())
        }
    };
    let start = fit(&range.start)?;
    let end = range.end.as_ref().and_then(fit);
    end.as_ref()
        .is_none_or(|end| start < *end)
        .then(|| KeyRange::new(start, end.map(Into::into)).ok())?
}

pub(crate) fn store_error(error: ApiError) -> QueryError {
    match error.code {
        ErrorCode::Compacted => {
            ErrorKind::Unavailable.error("the store was compacted during the query. Run it again")
        }
        _ => query_error(error),
    }
}

/// Reads any key, for the sake of the revision.
async fn probe(
    store: &AnyStore,
    consistency: Consistency,
    revision: Option<Revision>,
) -> Result<ReadResult, ApiError> {
    let key = Key::new(&b"\0"[..]).map_err(|error| invalid(error.to_string()))?;
    store.read(ReadKey { key, consistency, revision }).await
}

impl Snapshot {
    /// A linearizable snapshot includes every write that was confirmed before this call.
    pub(crate) async fn take(
        Cluster { site, indexes }: &Cluster,
        freshness: Consistency,
    ) -> QueryResult<Self> {
        let store = site.store.clone();
        let indexes = indexes.versions();
        let revision = probe(&store, freshness, None).await.map_err(store_error)?.revision;
        let is_here = Self::arrives(&store, revision).await;
        let consistency = if is_here { Consistency::Stale } else { Consistency::Linearizable };
        let now = ClusterTime { wall_ms: site.member.wall().0, log_time: site.member.log_time() };
        Ok(Self { store, revision, consistency, now, indexes })
    }

    /// Whether this member applies a revision soon. Otherwise the leader has to serve the query's reads.
    async fn arrives(store: &AnyStore, revision: Revision) -> bool {
        for pause_ms in [1, 2, 4, 8] {
            if probe(store, Consistency::Stale, Some(revision)).await.is_ok() {
                return true;
            }
            tokio::time::sleep(core::time::Duration::from_millis(pause_ms)).await;
        }
        false
    }

    /// The changes of some keys of users in the first of these revisions, which it takes off the range.
    pub(crate) async fn changes(
        &self,
        keys: &RangeSet,
        revisions: &mut core::ops::Range<u64>,
        limit: u32,
    ) -> Result<Vec<Change>, ApiError> {
        let Some(hull) = keys.hull().as_ref().and_then(key_range).filter(|_| !revisions.is_empty())
        else {
            revisions.start = revisions.end;
            return Ok(Vec::new());
        };
        let read = ReadChanges::visible(hull, Revision(revisions.start));
        let mut page = self
            .store
            .changes(ReadChanges { consistency: self.consistency, limit: Some(limit), ..read })
            .await?;
        page.changes.retain(|change| {
            revisions.contains(&change.revision.0) && keys.contains(change.key.as_bytes())
        });
        revisions.start = page.up_to.0 + 1;
        Ok(page.changes)
    }
}

/// Reads ranges of keys at the revision of a snapshot.
pub(crate) struct RangeReader {
    pub(crate) snapshot: Arc<Snapshot>,
    ranges: VecDeque<Range>,
    /// The next page of a range that was begun.
    next: Option<ScanKeys>,
}

impl RangeReader {
    pub(crate) fn new(snapshot: Arc<Snapshot>, ranges: &RangeSet) -> Self {
        Self { snapshot, ranges: ranges.ranges().to_vec().into(), next: None }
    }

    pub(crate) fn has_more(&self) -> bool {
        self.next.is_some() || !self.ranges.is_empty()
    }

    /// One page of a large range, or several small ranges.
    pub(crate) async fn page(&mut self, is_keys_only: bool) -> QueryResult<Vec<KeyValue>> {
        let mut all = Vec::new();
        let mut bytes = 0;
        for _ in 0..RANGES_PER_PAGE {
            let entries = self.step(is_keys_only).await.map_err(store_error)?;
            bytes += entries
                .iter()
                .map(|it| it.key.as_bytes().len() + it.item.value.len())
                .sum::<usize>();
            all.extend(entries);
            if self.next.is_some() || self.ranges.is_empty() || bytes >= PAGE_BYTES {
                break;
            }
        }
        Ok(all)
    }

    async fn step(&mut self, is_keys_only: bool) -> Result<Vec<KeyValue>, ApiError> {
        let Snapshot { ref store, revision, consistency, .. } = *self.snapshot;
        let revision = Some(revision);
        let limit = Some(FIRST_PAGE_ROWS);
        if self.next.is_none()
            && let Some(range) = self.ranges.pop_front()
        {
            if range.is_point() {
                let Ok(key) = Key::new(range.start) else { return Ok(Vec::new()) };
                let item =
                    store.read(ReadKey { key: key.clone(), consistency, revision }).await?.item;
                return Ok(item.map(|item| KeyValue { key, item }).into_iter().collect());
            }
            let first = key_range(&range).map(ScanKeys::newest);
            self.next =
                first.map(|first| ScanKeys { is_keys_only, limit, consistency, revision, ..first });
        }
        let Some(scan) = self.next.take() else { return Ok(Vec::new()) };
        let page = store.scan(scan.clone()).await?;
        let limit = scan.limit.map(|rows| (rows * 4).min(MAX_SCAN_LIMIT));
        self.next = scan.next(&page).map(|next| ScanKeys { limit, ..next });
        Ok(page.entries)
    }
}
