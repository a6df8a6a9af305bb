//! etcd's `Range` call: reads keys and ranges at one revision.

use core::cmp::Ordering;
use core::time::Duration;

use aspen_api::Revision;
use aspen_api::kv::{Consistency, Order, ReadKey};
use bytes::Bytes;
use hyper::Response;
use tokio::time::{sleep, timeout};

use super::item::key_value;
use super::large_range;
use super::pages::Pages;
use crate::answer::{Body, whole};
use crate::limits::{ETCD_MEMORY_TIMEOUT, MAX_ETCD_WHOLE_ANSWER_BYTES};
use crate::proto::{KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget};
use crate::session::{Session, revision};
use crate::span::Span;
use crate::status::Status;
use crate::wire::Format;

/// Time between two attempts of a read that waits for memory.
const PAUSE: Duration = Duration::from_millis(250);

/// The answer to a read, and its revision.
pub(crate) struct Found {
    pub(crate) response: RangeResponse,
    pub(crate) revision: Revision,
}

/// The sorting that a request wants.
fn sorting(request: &RangeRequest) -> Result<(SortOrder, SortTarget), Status> {
    let order = SortOrder::try_from(request.sort_order).map_err(|_| Status::INVALID_SORT)?;
    let target = SortTarget::try_from(request.sort_target).map_err(|_| Status::INVALID_SORT)?;
    Ok(match (order, target) {
        // A target without an order is sorted upwards.
        (SortOrder::None, SortTarget::Key) => (SortOrder::None, target),
        (SortOrder::None, _) => (SortOrder::Ascend, target),
        both => both,
    })
}

/// The order in which the store reads. With a limit, the store then reads only the wanted keys.
pub(super) fn store_order(request: &RangeRequest) -> Order {
    let is_descending = request.sort_order == SortOrder::Descend as i32;
    if is_descending && request.sort_target == SortTarget::Key as i32 {
        Order::Descending
    } else {
        Order::Ascending
    }
}

/// Whether the answer has another order than that of its keys.
pub(super) fn is_sorted(request: &RangeRequest) -> bool {
    request.sort_target != SortTarget::Key as i32
}

/// Whether the request skips keys by their revisions.
pub(super) fn is_filtered(request: &RangeRequest) -> bool {
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    bounds.iter().any(|bound| *bound != 0)
}

/// Whether a key passes the filters of a request.
pub(super) fn passes(request: &RangeRequest, kv: &KeyValue) -> bool {
    let within =
        |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

/// The number of keys that a request wants, if it has a limit.
pub(super) fn limit(request: &RangeRequest) -> Option<usize> {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0)
}

pub(super) fn consistency(request: &RangeRequest) -> Consistency {
    if request.serializable { Consistency::Stale } else { Consistency::Linearizable }
}

/// Rejects an invalid request.
pub(super) fn check(request: &RangeRequest) -> Result<(), Status> {
    if request.key.is_empty() {
        return Err(Status::EMPTY_KEY);
    }
    sorting(request).map(drop)
}

/// Filters, sorts and limits keys that were read in the order of [`store_order`]. Returns whether the limit
/// removed keys.
pub(super) fn shape(request: &RangeRequest, kvs: &mut Vec<KeyValue>) -> Result<bool, Status> {
    kvs.retain(|kv| passes(request, kv));
    let is_cut = sort_and_limit(request, kvs)?;
    if request.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value.clear());
    }
    Ok(is_cut)
}

fn sort_and_limit(request: &RangeRequest, kvs: &mut Vec<KeyValue>) -> Result<bool, Status> {
    let (order, target) = sorting(request)?;
    let compare = |a: &KeyValue, b: &KeyValue| match target {
        SortTarget::Key => Ordering::Equal,
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    };
    // Equal ones stay in the order of their keys.
    match order {
        SortOrder::Descend => kvs.sort_by(|a, b| compare(b, a)),
        _ => kvs.sort_by(compare),
    }
    let limit = limit(request).unwrap_or(usize::MAX);
    let is_cut = kvs.len() > limit;
    kvs.truncate(limit);
    Ok(is_cut)
}

/// The memory that keys need, about.
fn size(kvs: &[KeyValue]) -> usize {
    kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 64).sum()
}

/// Reads all pages into memory. `ANSWER_TOO_LARGE` if they have more than `max` bytes.
async fn collect(
    session: &Session,
    request: &RangeRequest,
    mut pages: Pages<'_>,
    max: usize,
) -> Result<Found, Status> {
    let mut kvs = Vec::new();
    let mut more = false;
    let mut bytes = 0;
    let mut reserved = 0;
    while let Some(page) = pages.next().await? {
        bytes += size(&page);
        kvs.extend(page);
        // A sorted read with a limit keeps only the keys that can still be in its answer.
        if is_sorted(request) && limit(request).is_some_and(|limit| kvs.len() / 2 >= limit) {
            more |= sort_and_limit(request, &mut kvs)?;
            bytes = size(&kvs);
        }
        if bytes > max {
            return Err(Status::ANSWER_TOO_LARGE);
        }
        session.reserve(bytes.saturating_sub(reserved))?;
        reserved = reserved.max(bytes);
    }
    more |= shape(request, &mut kvs)?;
    let Found { response, revision } = pages.finish().await?;
    Ok(Found { response: RangeResponse { kvs, more: more || response.more, ..response }, revision })
}

/// Reads a key or a range into memory, at a revision or at the newest one.
pub(super) async fn read(
    session: &Session,
    request: &RangeRequest,
    at: Option<Revision>,
) -> Result<Found, Status> {
    read_within(session, request, at, usize::MAX).await
}

async fn read_within(
    session: &Session,
    request: &RangeRequest,
    at: Option<Revision>,
    max: usize,
) -> Result<Found, Status> {
    let key = match Span::new(&request.key, &request.range_end)? {
        Span::Key(key) => key,
        Span::Ranges(ranges) => {
            return collect(session, request, Pages::new(session, request, ranges, at), max).await;
        }
    };
    let read =
        session.ask(&ReadKey { key, consistency: consistency(request), revision: at }).await?;
    let mut kvs: Vec<_> =
        read.item.into_iter().map(|item| key_value(request.key.clone(), item)).collect();
    let count = kvs.len() as i64;
    shape(request, &mut kvs)?;
    if request.count_only {
        kvs.clear();
    }
    let response = RangeResponse { count, kvs, ..RangeResponse::default() };
    Ok(Found { response, revision: read.revision })
}

/// The revision that a request reads, and the one for the header of its answer. `None` for the newest one.
async fn revisions(
    session: &Session,
    request: &RangeRequest,
) -> Result<Option<(Revision, Revision)>, Status> {
    check(request)?;
    let at = revision(request.revision);
    if at == Revision(0) {
        return Ok(None);
    }
    // The header has the newest revision, not the requested one.
    let probe = RangeRequest { range_end: Bytes::new(), count_only: true, ..request.clone() };
    let newest = read(session, &probe, None).await?.revision;
    if at > newest { Err(Status::FUTURE) } else { Ok(Some((at, newest))) }
}

/// Reads an answer of at most `max` bytes into memory, and waits for that memory if others hold it.
async fn in_memory(
    session: &Session,
    request: &RangeRequest,
    past: Option<(Revision, Revision)>,
    max: usize,
) -> Result<RangeResponse, Status> {
    let (at, newest) = past.unzip();
    let once = async || {
        let Found { response, revision } = read_within(session, request, at, max).await?;
        Ok(RangeResponse { header: session.header(newest.unwrap_or(revision)).await, ..response })
    };
    let answer = once().await;
    if !matches!(&answer, Err(status) if *status == Status::TOO_MANY_REQUESTS) {
        return answer;
    }
    // Large answers share the memory. Requests that find too little memory release their memory and queue.
    drop(session.take_permits());
    let _guard = session.node.range_lock.lock().await;
    let again = async {
        loop {
            match once().await {
                Err(status) if status == Status::TOO_MANY_REQUESTS => {}
                answer => return answer,
            }
            drop(session.take_permits());
            sleep(PAUSE).await;
        }
    };
    timeout(ETCD_MEMORY_TIMEOUT, again).await.unwrap_or(answer)
}

/// Reads a key or a range into memory.
pub(crate) async fn range(
    session: Session,
    request: RangeRequest,
) -> Result<RangeResponse, Status> {
    let past = revisions(&session, &request).await?;
    in_memory(&session, &request, past, usize::MAX).await
}

/// Answers a client's read of a key or a range.
pub(crate) async fn answer_range(
    session: Session,
    format: Format,
    request: RangeRequest,
) -> Result<Response<Body>, Status> {
    let past = revisions(&session, &request).await?;
    // Only an answer in key order can be sent page by page.
    let max = if is_sorted(&request) { usize::MAX } else { MAX_ETCD_WHOLE_ANSWER_BYTES };
    match in_memory(&session, &request, past, max).await {
        Err(status) if status == Status::ANSWER_TOO_LARGE && !is_sorted(&request) => {
            drop(session.take_permits());
            large_range::answer(session, format, request, past).await
        }
        response => Ok(whole(format, format.write(&response?), session.take_permits())),
    }
}
