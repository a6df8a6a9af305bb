//! A consumer's poll: reads a page from each shard, and merges and filters the events.
//!
//! Invariants:
//! - For each shard, the next cursor points just after the last event that was returned or filtered out.
//! - A shard that fails or has no new events keeps its position.

use crate::adapter::{Page, Position, ReadError};
use crate::batch::Stored;
use crate::cursor::CompositeCursor;
use crate::filter::{Compiled, Filter, FilterError};

/// What a consumer asks for.
#[derive(Clone, Debug)]
pub struct ConsumeRequest {
    /// The `next_id` of the response before; none begins with the oldest events.
    pub from_id: Option<CompositeCursor>,
    /// Most events of the response.
    pub limit: usize,
    /// Which events; none takes all.
    pub filter: Option<Filter>,
    /// Which shards; none takes all.
    pub shards: Option<Vec<u16>>,
    /// How the events of a response are sorted.
    pub order: Order,
}

impl Default for ConsumeRequest {
    /// Up to 1,000 of the oldest events.
    fn default() -> Self {
        Self { from_id: None, limit: 1_000, filter: None, shards: None, order: Order::Time }
    }
}

/// How the events of a response are sorted. Either way the events of one shard keep their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// By the time at which they were ingested.
    #[default]
    Time,
    /// By shard.
    Shard,
}

/// An event as a consumer gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The shard that it went through.
    pub shard: u16,
    /// Its bytes, time and sequence.
    pub stored: Stored,
}

/// What a consumer gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumeResponse {
    /// The wanted events.
    pub events: Vec<Event>,
    /// Where the next request continues.
    pub next_id: CompositeCursor,
    /// Whether more can be read now.
    pub has_more: bool,
    /// Events that were gone before this consumer read them.
    pub missing: u64,
    /// Shards that could not be read, and why.
    pub failed_shards: Vec<(u16, ReadError)>,
    /// Shards that did not answer in time.
    pub stalled_shards: Vec<u16>,
    /// Shards of which only the most that one poll reads was looked at.
    pub truncated_at_per_shard_cap: Vec<u16>,
}

/// Why a request cannot be answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PollError {
    /// The filter is too large.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// The cursor holds positions of another backend; begin without one.
    #[error("the cursor belongs to the backend `{cursor}`, and the bus uses `{bus}`")]
    OtherBackend {
        /// Whose positions the cursor holds.
        cursor: String,
        /// What the bus uses.
        bus: &'static str,
    },
}

/// What became of reading one shard; none did not answer in time.
pub(crate) type ShardRead = (u16, Option<Result<Page, ReadError>>);

/// Merges the answers of the shards, of which `cap` events each were asked for.
pub(crate) fn merge(
    request: &ConsumeRequest,
    filter: Option<&Compiled<'_>>,
    from: CompositeCursor,
    answers: Vec<ShardRead>,
    cap: usize,
) -> ConsumeResponse {
    let mut response = ConsumeResponse {
        events: Vec::new(),
        next_id: from,
        has_more: false,
        missing: 0,
        failed_shards: Vec::new(),
        stalled_shards: Vec::new(),
        truncated_at_per_shard_cap: Vec::new(),
    };
    let mut pages = Vec::new();
    for (shard, answer) in answers {
        match answer {
            Some(Ok(page)) => pages.push((shard, page)),
            Some(Err(error)) => response.failed_shards.push((shard, error)),
            None => response.stalled_shards.push(shard),
        }
    }
    let chosen = choose(&pages, filter, request.limit);
    let mut withheld = Vec::new();
    for (at, ((shard, page), end)) in pages.iter().zip(chosen.ends).enumerate() {
        let read = page.events.get(..end).unwrap_or_default();
        if read.last().is_some_and(|(_, next)| !response.next_id.advance(*shard, *next)) {
            let why = "its events stand before the cursor".to_owned();
            response.failed_shards.push((*shard, ReadError::Damaged(why)));
            withheld.push(at);
            continue;
        }
        let is_cut = end < page.events.len();
        response.has_more |= is_cut || page.has_more;
        response.missing += missing(page, read);
        if page.has_more && !is_cut && end >= cap {
            response.truncated_at_per_shard_cap.push(*shard);
        }
    }
    let events = chosen.events.into_iter().filter(|event| !withheld.contains(&event.page));
    response.events = events
        .filter_map(|event| {
            let (shard, page) = pages.get(event.page)?;
            let (stored, _) = page.events.get(event.index)?;
            Some(Event { shard: *shard, stored: stored.clone() })
        })
        .collect();
    if request.order == Order::Shard {
        response.events.sort_by_key(|event| event.shard);
    }
    response
}

/// Events that are gone before and between those that were read.
fn missing(page: &Page, read: &[(Stored, Position)]) -> u64 {
    let between = read.windows(2).map(|pair| match pair {
        [(a, _), (b, _)] => b.sequence.saturating_sub(a.sequence.saturating_add(1)),
        _ => 0,
    });
    if read.is_empty() { 0 } else { page.missing.saturating_add(between.sum()) }
}

struct Chosen {
    /// The wanted events, by time.
    events: Vec<Choice>,
    /// How many events of each page are read: up to the first that is wanted and does not fit.
    ends: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    /// The latest time up to this event in its page, so that a clock that was set back changes no order.
    time: u64,
    page: usize,
    index: usize,
}

/// The `limit` oldest events that the filter wants.
fn choose(pages: &[(u16, Page)], filter: Option<&Compiled<'_>>, limit: usize) -> Chosen {
    let mut events = Vec::new();
    for (page, (_, content)) in pages.iter().enumerate() {
        let mut time = 0;
        for (index, (stored, _)) in content.events.iter().enumerate() {
            time = stored.unix_nanos.max(time);
            if filter.is_none_or(|filter| filter.matches(&stored.payload)) {
                events.push(Choice { time, page, index });
            }
        }
    }
    events.sort_unstable();
    let mut ends: Vec<usize> = pages.iter().map(|(_, page)| page.events.len()).collect();
    for left in events.iter().skip(limit) {
        if let Some(end) = ends.get_mut(left.page) {
            *end = left.index.min(*end);
        }
    }
    events.truncate(limit);
    Chosen { events, ends }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::json;

    use super::*;

    /// A page of a shard with events at these times, numbered from `first`.
    fn page(first: u64, times: &[u64]) -> Page {
        let event = |(at, time): (usize, &u64)| {
            let sequence = first + at as u64;
            let payload = Bytes::from(json!({ "time": time }).to_string());
            (Stored { sequence, unix_nanos: *time, payload }, Position(0, sequence + 1))
        };
        Page { events: times.iter().enumerate().map(event).collect(), has_more: false, missing: 0 }
    }

    fn merged(request: &ConsumeRequest, answers: Vec<ShardRead>) -> ConsumeResponse {
        let filter = request.filter.as_ref().map(|filter| filter.compile().expect("small"));
        let from = request.from_id.clone().unwrap_or(CompositeCursor::start("memory"));
        merge(request, filter.as_ref(), from, answers, 4)
    }

    fn times(response: &ConsumeResponse) -> Vec<u64> {
        response.events.iter().map(|event| event.stored.unix_nanos).collect()
    }

    fn two_shards() -> Vec<ShardRead> {
        vec![(0, Some(Ok(page(0, &[1, 4, 5])))), (1, Some(Ok(page(0, &[2, 3, 6]))))]
    }

    #[test]
    fn the_oldest_events_of_all_shards_come_first() {
        let request = ConsumeRequest { limit: 4, ..ConsumeRequest::default() };
        let response = merged(&request, two_shards());
        assert_eq!(times(&response), [1, 2, 3, 4]);
        assert_eq!(response.next_id.to_string(), "memory/0:0-2,1:0-2");
        assert!(response.has_more);
        let response = merged(&ConsumeRequest { order: Order::Shard, ..request }, two_shards());
        assert_eq!(times(&response), [1, 4, 2, 3]);
    }

    #[test]
    fn the_cursor_passes_events_that_are_not_wanted() {
        let filter = Some(Filter::eq("time", 4));
        let request = ConsumeRequest { filter, ..ConsumeRequest::default() };
        let response = merged(&request, two_shards());
        assert_eq!(times(&response), [4]);
        assert_eq!(response.next_id.to_string(), "memory/0:0-3,1:0-3");
        assert!(!response.has_more);
    }

    #[test]
    fn without_progress_the_cursor_stays() {
        let from: CompositeCursor = "memory/0:0-7,3:0-1".parse().expect("a cursor");
        let request = ConsumeRequest { from_id: Some(from.clone()), ..ConsumeRequest::default() };
        let failed = ReadError::Transient("away".into());
        let answers =
            vec![(0, Some(Ok(Page::default()))), (1, None), (3, Some(Err(failed.clone())))];
        let response = merged(&request, answers);
        assert_eq!((response.next_id, response.stalled_shards), (from, vec![1]));
        assert_eq!(response.failed_shards, [(3, failed)]);
    }

    #[test]
    fn events_before_the_cursor_are_withheld() {
        let from: CompositeCursor = "memory/0:0-7".parse().expect("a cursor");
        let request = ConsumeRequest { from_id: Some(from), ..ConsumeRequest::default() };
        let response = merged(&request, two_shards());
        assert_eq!((times(&response), response.failed_shards.len()), (vec![2, 3, 6], 1));
        assert_eq!(response.next_id.to_string(), "memory/0:0-7,1:0-3");
    }

    #[test]
    fn missing_events_are_counted_once() {
        let mut gap = page(5, &[1, 2]);
        gap.events.extend(page(9, &[3]).events);
        gap.missing = 5;
        let request = ConsumeRequest { limit: 2, ..ConsumeRequest::default() };
        assert_eq!(merged(&request, vec![(0, Some(Ok(gap.clone())))]).missing, 5);
        let request = ConsumeRequest { limit: 3, ..request };
        assert_eq!(merged(&request, vec![(0, Some(Ok(gap)))]).missing, 7);
    }

    #[test]
    fn a_shard_with_more_than_a_poll_reads_is_named() {
        let full = Page { has_more: true, ..page(0, &[1, 2, 3, 4]) };
        let response = merged(&ConsumeRequest::default(), vec![(0, Some(Ok(full)))]);
        assert!(response.has_more);
        assert_eq!(response.truncated_at_per_shard_cap, [0]);
    }
}
