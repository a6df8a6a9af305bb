//! An overview of locks, queues and services for people, from the state that one node has applied.
//!
//! It reads rows and asks no leader, so it works without one and may be a moment old. Invariant: its cost has
//! a limit, whatever is stored; a count that stopped at the limit says so.

use aspen_api::kv::{KeyValue, ScanKeys, ScanResult};
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, LogTime, Prefix, Request};
use aspen_coordination::lock::Held;
use aspen_coordination::queue::QueueStatusResult;
use aspen_table::AnyTable;
use bytes::Bytes;

use crate::lock::{Lock, Locks};
use crate::machine::{Machine, Moment};
use crate::object::damaged;
use crate::queue::{ITEM, Queue, QueueOperation, QueueReply};
use crate::record::read;
use crate::registry::INSTANCES;

/// Maximum number of locks, and queues, that are counted.
const MAX_COUNTED: u64 = 10_000;
/// Maximum number of locks, and services, that are named.
const MAX_NAMED: usize = 20;
/// Maximum number of queues whose items are counted.
const MAX_QUEUES: usize = 20;
/// Maximum number of items that are counted in each queue, and of instances of services: one page of a scan.
const MAX_ITEMS: u32 = MAX_SCAN_LIMIT;

/// A number of objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// How many were found.
    pub count: u64,
    /// Whether the count stopped at its limit.
    pub has_more: bool,
}

/// A queue and its items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyedQueue {
    /// The queue's name.
    pub name: Key,
    /// Its settings and counts.
    pub status: QueueStatusResult,
    /// Whether the queue has more items than were counted.
    pub has_more: bool,
}

/// A service and its instances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyedService {
    /// The service's name.
    pub name: Key,
    /// The number of its instances.
    pub instances: Counted,
}

/// An overview of locks, queues and services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Locks that are held.
    pub locks: Counted,
    /// The first of them by name, with their holders.
    pub first_locks: Vec<(Key, Held)>,
    /// Services that have instances.
    pub services: Counted,
    /// The first of them by name.
    pub first_services: Vec<SurveyedService>,
    /// Queues.
    pub queues: Counted,
    /// The first queues by name.
    pub first_queues: Vec<SurveyedQueue>,
}

/// Looks at all locks, queues and services at a log time. `scan` answers from one view of the store.
///
/// # Errors
///
/// The errors of `scan`, and `INTERNAL_ERROR` if a record is damaged.
pub fn survey(
    mut scan: impl FnMut(&ScanKeys) -> Result<ScanResult, ApiError>,
    now_ms: LogTime,
) -> Result<Survey, ApiError> {
    let mut first_locks = Vec::new();
    let locks = count(&mut scan, |_, key, lock: Lock<Locks>| {
        let Some(held) = lock.holder(now_ms) else { return Ok(false) };
        if first_locks.len() < MAX_NAMED {
            first_locks.push((name_in::<Lock<Locks>>(key)?, held.clone()));
        }
        Ok(true)
    })?;
    let mut first_queues = Vec::new();
    let queues = count(&mut scan, |scan, key, mut queue: Queue| {
        if !queue.exists() {
            return Ok(false);
        }
        if first_queues.len() < MAX_QUEUES {
            let has_more = load_items(scan, key, &mut queue)?;
            let moment = Moment { now_ms, is_behind: false };
            let answer = queue.apply(&QueueOperation::Status, moment);
            if let Some(QueueReply::Status { status }) = answer {
                first_queues.push(SurveyedQueue { name: name_in::<Queue>(key)?, status, has_more });
            }
        }
        Ok(true)
    })?;
    let (services, first_services) = services(&mut scan)?;
    Ok(Survey { locks, first_locks, services, first_services, queues, first_queues })
}

/// Counts the objects of one kind for which `is_one` holds.
fn count<M: Machine, S: FnMut(&ScanKeys) -> Result<ScanResult, ApiError>>(
    scan: &mut S,
    mut is_one: impl FnMut(&mut S, &Key, M) -> Result<bool, ApiError>,
) -> Result<Counted, ApiError> {
    let all = range_of(&M::TABLE)?;
    let end = all.end().unwrap_or_default().to_vec();
    let mut next = ScanKeys { limit: Some(1), ..ScanKeys::newest(all) };
    let mut count = 0;
    for _ in 0..MAX_COUNTED {
        let page = scan(&next)?;
        let following = Request::next(&next, &page);
        let Some(KeyValue { key, item }) = page.entries.into_iter().next() else {
            match following {
                // The page ended among keys that have expired.
                Some(following) => next = following,
                None => return Ok(Counted { count, has_more: false }),
            }
            continue;
        };
        let object = key.as_bytes().split(|byte| *byte == 0).next().unwrap_or_default();
        // Otherwise it is a row that has outlived its object.
        if object.len() == key.as_bytes().len() {
            let (machine, _) = read::<M>(&item).map_err(|_| damaged(&key))?;
            count += u64::from(is_one(scan, &key, machine)?);
        }
        // The rows of an object follow its record, with a zero byte between.
        next = page_of([object, &[1]].concat(), end.clone(), 1)?;
    }
    Ok(Counted { count, has_more: true })
}

/// Counts services and their instances.
fn services(
    scan: &mut impl FnMut(&ScanKeys) -> Result<ScanResult, ApiError>,
) -> Result<(Counted, Vec<SurveyedService>), ApiError> {
    let all = ScanKeys::newest(range_of(&INSTANCES)?);
    let page = scan(&ScanKeys { is_keys_only: true, limit: Some(MAX_ITEMS), ..all })?;
    let mut found: Vec<SurveyedService> = Vec::new();
    for KeyValue { key, .. } in &page.entries {
        let (name, _) = INSTANCES.parse(key).ok_or_else(|| damaged(key))?;
        match found.last_mut().filter(|last| last.name == name) {
            Some(last) => last.instances.count += 1,
            None => {
                let instances = Counted { count: 1, has_more: false };
                found.push(SurveyedService { name, instances });
            }
        }
    }
    let all = Counted { count: found.len() as u64, has_more: page.is_truncated() };
    if let Some(last) = found.last_mut() {
        last.instances.has_more = all.has_more;
    }
    found.truncate(MAX_NAMED);
    Ok((all, found))
}

/// Loads the items of a queue, and tells whether there are more.
fn load_items(
    scan: &mut impl FnMut(&ScanKeys) -> Result<ScanResult, ApiError>,
    key: &Key,
    queue: &mut Queue,
) -> Result<bool, ApiError> {
    let row = |kind| [key.as_bytes(), &[0, kind]].concat();
    let page = scan(&page_of(row(ITEM), row(ITEM + 1), MAX_ITEMS)?)?;
    let has_more = page.is_truncated();
    for entry in page.entries {
        let name = &entry.key.as_bytes()[key.as_bytes().len() + 1..];
        queue.load_row(name, entry.item.value).map_err(|_| damaged(&entry.key))?;
    }
    Ok(has_more)
}

pub(crate) fn range_of(table: &dyn AnyTable) -> Result<KeyRange, ApiError> {
    let all = Prefix::new(table.prefix()).map(KeyRange::from);
    all.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))
}

pub(crate) fn page_of(
    start: impl Into<Bytes>,
    end: impl Into<Bytes>,
    limit: u32,
) -> Result<ScanKeys, ApiError> {
    let range = KeyRange::new(start, Some(end.into()));
    let range =
        range.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?;
    Ok(ScanKeys { limit: Some(limit), ..ScanKeys::newest(range) })
}

/// The name of an object, from the key of its record.
fn name_in<M: Machine>(key: &Key) -> Result<Key, ApiError> {
    M::TABLE.parse(key).ok_or_else(|| damaged(key))
}
