//! Answers [`ListObjects`]. It reads only keys, and skips the rows of an object, such as the items of a queue.

use std::sync::Arc;

use aspen_api::kv::ScanKeys;
use aspen_api::service::Caller;
use aspen_api::{ApiError, KeyValueStore, Request};
use aspen_coordination::limits::MAX_LISTED_OBJECTS;
use aspen_coordination::objects::{ListObjects, ObjectKind, ObjectNames};
use aspen_table::AnyTable;

use crate::rows::{self, Objects};
use crate::survey::{page_of, range_of};

/// Keys in one scan. An answer ends when it has as many names, so the last scan still fits.
const SCANNED_KEYS: usize = MAX_LISTED_OBJECTS / 2;

fn table_of(kind: ObjectKind) -> Objects {
    match kind {
        ObjectKind::Lock => rows::LOCKS,
        ObjectKind::Queue => rows::QUEUES,
        ObjectKind::Election => rows::ELECTIONS,
        ObjectKind::Semaphore => rows::SEMAPHORES,
        ObjectKind::RwLock => rows::RWLOCKS,
        ObjectKind::Barrier => rows::BARRIERS,
        ObjectKind::Counter => rows::COUNTERS,
        ObjectKind::SignedCounter => rows::SIGNED_COUNTERS,
        ObjectKind::Sequence => rows::SEQUENCES,
        ObjectKind::RateLimiter => rows::RATE_LIMITERS,
    }
}

pub(crate) async fn list<S: KeyValueStore>(
    store: Arc<S>,
    _: Caller,
    ListObjects { range, kind, after }: ListObjects,
) -> Result<ObjectNames, ApiError> {
    let table = table_of(kind);
    let stored = |name: &[u8]| [table.prefix().as_bytes(), name].concat();
    // The rows of an object follow its record, with a zero byte between. Names have no zero byte.
    let behind = |record: &[u8]| [record, &[1]].concat();
    let all = range_of(&table)?;
    let end = range.end().map_or_else(|| all.end().unwrap_or_default().to_vec(), stored);
    let after = after.map(|name| behind(&stored(name.as_bytes())));
    let mut start = stored(range.start()).max(after.unwrap_or_default());
    let mut names = Vec::new();
    while start < end && names.len() < SCANNED_KEYS {
        let scan =
            ScanKeys { is_keys_only: true, ..page_of(start, end.clone(), SCANNED_KEYS as u32)? };
        let mut page = store.scan(scan.clone()).await?;
        // A page can end among keys that have expired.
        while page.entries.is_empty()
            && let Some(next) = Request::next(&scan, &page)
        {
            page = store.scan(next).await?;
        }
        let keys = page.entries.iter().map(|entry| &entry.key);
        names.extend(
            keys.filter(|key| !key.as_bytes().contains(&0)).filter_map(|key| table.parse(key)),
        );
        let last = page.entries.last().filter(|_| page.is_truncated());
        let record = last.and_then(|last| last.key.as_bytes().split(|byte| *byte == 0).next());
        start = record.map_or_else(|| end.clone(), behind);
    }
    Ok(ObjectNames { names, is_truncated: start < end })
}
