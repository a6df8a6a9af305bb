//! The table `kv_history`: the changes of keys since the last compaction.

use core::ops::Range;
use std::sync::Arc;

use aspen_api::ErrorCode;
use aspen_api::limits::MAX_SCAN_LIMIT;
use async_trait::async_trait;
use net_query::Cursor;
use net_query::wire::ColumnType::{self, Binary, Integer, Text, Time};
use net_query::wire::{Cell, Notice, PageWriter, QueryResult, RangeSet, Scan};

use crate::keys::value_cells;
use crate::snapshot::{Snapshot, store_error};
use crate::view::USER_KEYS;

pub(crate) const COLUMNS: &[(&str, ColumnType)] = &[
    ("key", Text),
    ("value", Text),
    ("change", Text),
    ("revision", Integer),
    ("time", Time),
    ("binary_key", Binary),
    ("binary_value", Binary),
];

pub(crate) async fn open(
    snapshot: Arc<Snapshot>,
    wanted: &RangeSet,
    scan: &Scan,
) -> QueryResult<Box<dyn Cursor>> {
    let asked = scan.conditions.numbers("revision");
    let asked = asked.start.max(1)..asked.end.min(snapshot.revision.0 + 1);
    let first = first_kept(&snapshot, asked.start..snapshot.revision.0 + 1).await?;
    let text = format!("the history before revision {first} was compacted");
    let left = first..asked.end;
    let notice = (first > asked.start).then_some(Notice::Warning(text));
    let plan = format!("keys {wanted}, revisions {left:?}");
    Ok(Box::new(History { snapshot, keys: wanted.and(&USER_KEYS), left, notice, plan }))
}

/// The first of these revisions whose changes the store keeps, by bisection.
async fn first_kept(snapshot: &Snapshot, mut unknown: Range<u64>) -> QueryResult<u64> {
    let mut tried = unknown.start;
    while !unknown.is_empty() {
        match snapshot.changes(&RangeSet::all(), &mut (tried..tried + 1), 1).await {
            Ok(_) => unknown.end = tried,
            Err(error) if error.code == ErrorCode::Compacted => unknown.start = tried + 1,
            Err(error) => return Err(store_error(error)),
        }
        tried = unknown.start.midpoint(unknown.end);
    }
    Ok(unknown.start)
}

struct History {
    snapshot: Arc<Snapshot>,
    keys: RangeSet,
    left: Range<u64>,
    notice: Option<Notice>,
    plan: String,
}

#[async_trait]
impl Cursor for History {
    fn plan(&self) -> String {
        self.plan.clone()
    }

    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool> {
        self.notice.take().into_iter().for_each(|notice| page.notice(notice));
        for change in self
            .snapshot
            .changes(&self.keys, &mut self.left, MAX_SCAN_LIMIT)
            .await
            .map_err(store_error)?
        {
            let [key, binary_key] = Cell::text_or_binary(change.key.as_bytes());
            let [value, binary_value, _] =
                change.item.as_ref().map_or([Cell::Null; 3], |it| value_cells(&it.value, page));
            let [revision, time] = [change.revision.0, change.committed_at_ms].map(Cell::from);
            page.row(&[
                key,
                value,
                Cell::Text(change.kind.name()),
                revision,
                time,
                binary_key,
                binary_value,
            ]);
        }
        Ok(!self.left.is_empty())
    }
}
