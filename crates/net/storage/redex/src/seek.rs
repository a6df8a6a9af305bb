//! Finds positions in a log: by sequence number, by timestamp, or by retention settings.
//!
//! Invariant: sequence numbers and timestamps never decrease, so binary search finds any position.

use net_log::{Completion, Log, LogEntry, LogError};
use net_types::UnixMillis;

use crate::batch::Head;
use crate::{LogsError, Settings};

/// The part of a log that retention by age drops at once at most. A clock that jumps ahead does not empty a log
/// before somebody can notice.
const AGE_DIVISOR: u64 = 16;

impl From<LogError> for LogsError {
    fn from(error: LogError) -> Self {
        Self::Storage(error.to_string())
    }
}

/// What an entry says of itself.
pub(crate) fn head_of(entry: &LogEntry) -> Result<Head, LogsError> {
    Head::decode(&entry.payload)
        .map_err(|error| LogsError::Storage(format!("entry {}: {error}", entry.id.index)))
}

/// The head of the entry at an index, or of the first one after it that is still there.
fn head<D: Completion>(log: &Log<D>, index: u64) -> Result<Option<Head>, LogsError> {
    log.read(index..index + 1, 0)?.first().map(head_of).transpose()
}

/// The first entry of `from..end` for which `is_behind` does not hold. It holds for the entries before it.
fn search<D: Completion>(
    log: &Log<D>,
    mut from: u64,
    mut end: u64,
    is_behind: impl Fn(&Head) -> bool,
) -> Result<u64, LogsError> {
    while from < end {
        let middle = from + (end - from) / 2;
        // An entry that was dropped meanwhile is behind.
        if head(log, middle)?.is_none_or(|head| is_behind(&head)) {
            from = middle + 1;
        } else {
            end = middle;
        }
    }
    Ok(from)
}

/// The position of the oldest entry.
pub(crate) fn start<D: Completion>(log: &Log<D>) -> u64 {
    log.purged().map_or(0, |id| id.index + 1)
}

/// The sequence number from which on no event was dropped.
pub(crate) fn first_event<D: Completion>(log: &Log<D>) -> Result<u64, LogsError> {
    Ok(head(log, start(log))?.map_or(0, |head| head.follows).max(floor(log)?))
}

/// The newest [`Head::floor`].
pub(crate) fn floor<D: Completion>(log: &Log<D>) -> Result<u64, LogsError> {
    Ok(head_before(log, log.last().map_or(0, |id| id.index + 1))?.map_or(0, |head| head.floor))
}

/// The head of the entry before a position, if the log has that entry.
pub(crate) fn head_before<D: Completion>(
    log: &Log<D>,
    position: u64,
) -> Result<Option<Head>, LogsError> {
    match position.checked_sub(1) {
        Some(index) if index >= start(log) => head(log, index),
        Some(_) | None => Ok(None),
    }
}

/// The sequence number after the events before a position.
pub(crate) fn next_event<D: Completion>(log: &Log<D>, position: u64) -> Result<u64, LogsError> {
    head_before(log, position)?.map_or_else(|| first_event(log), |head| Ok(head.end()))
}

/// How many events the log keeps before a position.
pub(crate) fn count_events<D: Completion>(log: &Log<D>, position: u64) -> Result<u64, LogsError> {
    let floor = floor(log)?;
    let kept = |head: &Head| head.count.min(head.next().saturating_sub(floor));
    let dropped = head(log, start(log))?.map_or(0, |head| head.total() - kept(&head));
    Ok(head_before(log, position)?.map_or(0, |head| head.total().saturating_sub(dropped)))
}

/// The first entry before the position `end` that holds an event or passes its number; `end` if there is none.
pub(crate) fn locate<D: Completion>(log: &Log<D>, end: u64, event: u64) -> Result<u64, LogsError> {
    search(log, start(log), end, |head| head.next() <= event)
}

/// The first entry before the position `end` that holds this event or a later one.
pub(crate) fn locate_event<D: Completion>(
    log: &Log<D>,
    end: u64,
    event: u64,
) -> Result<u64, LogsError> {
    search(log, start(log), end, |head| head.end() <= event)
}

/// The last entry that holds events, committed or not.
pub(crate) fn last_with_events<D: Completion>(log: &Log<D>) -> Result<Option<LogEntry>, LogsError> {
    let end = log.last().map_or(0, |id| id.index + 1);
    let Some(event) = next_event(log, end)?.checked_sub(1) else { return Ok(None) };
    let index = locate_event(log, end, event)?;
    Ok(log.read(index..end.min(index + 1), 0)?.into_iter().next())
}

/// Where the last `count` events before the position `end` begin: the entry and the sequence number.
pub(crate) fn newest<D: Completion>(
    log: &Log<D>,
    end: u64,
    count: u64,
) -> Result<(u64, u64), LogsError> {
    let older = head_before(log, end)?.map_or(0, |head| head.total()).saturating_sub(count);
    let at = search(log, start(log), end, |head| head.total() <= older)?;
    match head(log, at)?.filter(|_| at < end) {
        Some(head) => Ok((at, head.first.max(older + head.unused))),
        None => Ok((at, next_event(log, end)?)),
    }
}

/// The first entry before the position `end` that was appended at a time or later.
pub(crate) fn since<D: Completion>(log: &Log<D>, end: u64, time: u64) -> Result<u64, LogsError> {
    search(log, start(log), end, |head| head.time.0 < time)
}

/// What the retention of a log drops.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expired {
    /// The position before which it drops all entries.
    pub(crate) position: u64,
    /// The first event that it keeps.
    pub(crate) event: u64,
    /// When it drops more, if the log gets no entries.
    pub(crate) next_at: UnixMillis,
}

/// What `settings` drop of the entries before the position `end`.
pub(crate) fn expired<D: Completion>(
    log: &Log<D>,
    end: u64,
    settings: &Settings,
    now: UnixMillis,
) -> Result<Expired, LogsError> {
    let first = start(log);
    let mut position = first;
    let mut event = 0;
    if settings.keep_bytes > 0 {
        position = position.max(log.newest_within(settings.keep_bytes));
    }
    if settings.keep_events > 0 {
        let newest = newest(log, end, settings.keep_events)?;
        position = position.max(newest.0);
        event = newest.1;
    }
    if settings.keep_ms > 0 {
        let oldest = now.0.saturating_sub(settings.keep_ms);
        let most = first + (end.saturating_sub(first) / AGE_DIVISOR).max(1);
        let by_age = search(log, first, end, |head| head.time.0 < oldest)?;
        position = position.max(by_age.min(most));
        event = event.max(next_event(log, by_age.min(most))?);
    }
    let is_aging = settings.keep_ms > 0 && position < end;
    let oldest = if is_aging { head(log, position)? } else { None };
    let next_ms = oldest.map_or(u64::MAX, |head| head.time.0.saturating_add(settings.keep_ms));
    Ok(Expired { position: position.min(end), event, next_at: UnixMillis(next_ms) })
}
