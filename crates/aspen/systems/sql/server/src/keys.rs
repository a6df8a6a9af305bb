//! The SQL table `kv`, which shows the store's keys and values.

use std::sync::Arc;

use aspen_api::ErrorCode;
use aspen_api::kv::KeyValue;
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_blobs::large::Reference;
use async_trait::async_trait;
use bytes::Bytes;
use net_query::Cursor;
use net_query::wire::ColumnType::{self, Binary, Integer, Text, Time};
use net_query::wire::{Cell, Conditions, Notice, PageWriter, QueryResult, Range, RangeSet, Scan};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::index::Matches;
use crate::limits::MAX_ALL_MATCH_BYTES;
use crate::snapshot::{RangeReader, Snapshot, store_error};
use crate::view::USER_KEYS;

pub(crate) const COLUMNS: &[(&str, ColumnType)] = &[
    ("key", Text),
    ("value", Text),
    ("bytes", Integer),
    ("version", Integer),
    ("create_revision", Integer),
    ("mod_revision", Integer),
    ("expires_at", Time),
    ("lease_id", Integer),
    ("binary_key", Binary),
    ("binary_value", Binary),
];

/// The position of `value`, here and in `kv_history`.
const VALUE: usize = 1;
/// The positions of all columns that need the value.
const OF_VALUE: [usize; 3] = [VALUE, 2, 9];

static MATCH_MEMORY: Semaphore = Semaphore::const_new(MAX_ALL_MATCH_BYTES);

pub(crate) async fn open(
    snapshot: Arc<Snapshot>,
    wanted: &RangeSet,
    visible: &RangeSet,
    scan: &Scan,
) -> QueryResult<Box<dyn Cursor>> {
    let keys = wanted.and(visible);
    // Indexes leave out reserved keys.
    let may_use_index = scan.may_use_index && keys.and(&USER_KEYS) == keys;
    let found = if may_use_index && !keys.ranges().iter().all(Range::is_point) {
        by_index(&snapshot, &keys, &scan.conditions).await?
    } else {
        None
    };
    let memory =
        found.as_ref().and_then(|(_, it)| MATCH_MEMORY.try_acquire_many(it.bytes as u32).ok());
    let (plan, keys) = match found.filter(|_| memory.is_some()) {
        Some((plan, found)) => (plan, found.keys.into()),
        None => (format!("keys {wanted}"), keys),
    };
    Ok(Box::new(KeyCursor { plan, reader: RangeReader::new(snapshot, &keys), _memory: memory }))
}

/// The keys that the best index finds, and all keys that have changed since its revision. So an index that
/// lags misses no row, and no query waits for it.
async fn by_index(
    snapshot: &Snapshot,
    keys: &RangeSet,
    conditions: &Conditions,
) -> QueryResult<Option<(String, Matches)>> {
    let usable = snapshot.indexes.iter().filter(|index| index.revision <= snapshot.revision);
    let each =
        usable.filter_map(|index| Some((index, index.find(keys, conditions, &snapshot.now)?)));
    let Some((index, mut found)) = each.min_by_key(|(_, found)| found.bytes) else {
        return Ok(None);
    };
    let mut unseen = index.revision.0 + 1..snapshot.revision.0 + 1;
    while !unseen.is_empty() {
        match snapshot.changes(keys, &mut unseen, MAX_SCAN_LIMIT).await {
            Ok(changes) if changes.iter().all(|change| found.add(change.key.as_bytes())) => {}
            Err(error) if error.code != ErrorCode::Compacted => return Err(store_error(error)),
            Ok(_) | Err(_) => return Ok(None),
        }
    }
    Ok(Some((format!("index {}", index.spec.name), found)))
}

/// The cells `value`, `binary_value` and `bytes`.
pub(crate) fn value_cells<'v>(value: &'v Bytes, page: &mut PageWriter<'_>) -> [Cell<'v>; 3] {
    let Some(reference) = Reference::of(value) else {
        let [text, binary] = Cell::text_or_binary(value);
        return [text, binary, (value.len() as u64).into()];
    };
    if page.wants(VALUE) {
        let text = "some values are so large that they are stored as blobs. They count as NULL; read them with `kv get`";
        page.notice(Notice::Warning(text.to_owned()));
    }
    [Cell::Null, Cell::Null, reference.bytes.into()]
}

struct KeyCursor {
    plan: String,
    reader: RangeReader,
    _memory: Option<SemaphorePermit<'static>>,
}

#[async_trait]
impl Cursor for KeyCursor {
    fn plan(&self) -> String {
        self.plan.clone()
    }

    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool> {
        let is_keys_only = !OF_VALUE.iter().any(|column| page.wants(*column));
        for KeyValue { key, item } in &self.reader.page(is_keys_only).await? {
            let [key, binary_key] = Cell::text_or_binary(key.as_bytes());
            let [value, binary_value, bytes] = value_cells(&item.value, page);
            page.row(&[
                key,
                value,
                bytes,
                item.version.into(),
                item.create_revision.0.into(),
                item.mod_revision.0.into(),
                item.expires_at_ms.map(|end| self.reader.snapshot.now.date(end).0).into(),
                item.lease_id.map(|lease| lease.0).into(),
                binary_key,
                binary_value,
            ]);
        }
        Ok(self.reader.has_more())
    }
}
