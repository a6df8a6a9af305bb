//! Exports and imports log entries with their sequence numbers and timestamps, for example for backups.
//!
//! Invariant: an imported entry continues the log exactly. Otherwise the whole append is rejected.

use bytes::Bytes;
use net_node::wall_clock;
use net_replica::Members;

use crate::batch::{self, AppendId, Head};
use crate::logs::SEARCH_TIME;
use crate::names::{Change, Listed};
use crate::protocol::{Append, HostReplica, LogsResult};
use crate::routing::Retry;
use crate::tail::Pages;
use crate::{Log, Logs, LogsError, Manifest, Position};

/// Events that were appended together, as a log stores them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    head: Head,
    bytes: Bytes,
}

fn invalid(error: impl ToString) -> LogsError {
    LogsError::Storage(format!("invalid entry of a log: {}", error.to_string()))
}

impl Entry {
    /// Reads the result of [`Entry::bytes`].
    pub fn decode(bytes: Bytes) -> Result<Self, LogsError> {
        Ok(Self { head: Head::decode(&bytes).map_err(invalid)?, bytes })
    }

    /// An entry without events, for a log whose events end at `end`. With `has_gap`, the next event gets a
    /// much higher number, as after a recovery: readers may have seen other events under the numbers between.
    pub fn closing(last: Option<&Self>, end: u64, has_gap: bool) -> Self {
        let start = Head { first: end, follows: end, ..Head::default() };
        let head = last.map_or(start, |last| last.head).then(wall_clock(), AppendId::default(), 0);
        let head = if has_gap { head.after_recovery() } else { head };
        Self { head, bytes: head.encode(&[]) }
    }

    /// Its stored form.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The sequence number of its first event.
    pub fn first(&self) -> u64 {
        self.head.first
    }

    /// The sequence number after the event before it. See [`Event::follows`](crate::Event::follows).
    pub fn follows(&self) -> u64 {
        self.head.follows
    }

    /// The sequence number after its last event.
    pub fn end(&self) -> u64 {
        self.head.end()
    }

    /// Its events.
    pub fn events(&self) -> Result<Vec<Bytes>, LogsError> {
        Ok(batch::decode(&self.bytes).map_err(invalid)?.1)
    }
}

/// The entries of a log that have events of a range.
pub struct Entries {
    pages: Pages,
    next: u64,
    until: u64,
}

impl Entries {
    /// The next entries, in order; `None` after the last. Dropped entries are left out.
    pub async fn next(&mut self) -> Result<Option<Vec<Entry>>, LogsError> {
        if self.next >= self.until {
            return Ok(None);
        }
        let Some(page) = self.pages.next().await? else { return Ok(None) };
        let mut entries =
            page.entries.into_iter().map(Entry::decode).collect::<LogsResult<Vec<_>>>()?;
        entries.retain(|it| it.head.count > 0 && it.end() > self.next && it.first() < self.until);
        self.next = entries.last().map_or(self.next, Entry::end);
        Ok(Some(entries))
    }
}

/// Checks that imported entries continue a log that ends with `tip`. Returns the head of the last one.
pub(crate) fn check_sequence(mut tip: Head, entries: &[Bytes]) -> LogsResult<Head> {
    for entry in entries {
        let head = Head::decode(entry).map_err(invalid)?;
        let is_next =
            head.follows == tip.end() && head.first >= tip.next() && head.unused >= tip.unused;
        // A log that has dropped events begins anywhere.
        if !is_next && tip.next() > 0 {
            return Err(invalid(format!(
                "event {} does not follow event {}",
                head.first,
                tip.end()
            )));
        }
        tip = head;
    }
    Ok(tip)
}

impl Log {
    /// Reads the entries that have events from `from` until before `until`, which is at most the log's end.
    pub fn entries(&self, from: u64, until: u64) -> Entries {
        let follow = self.to_follow(Position::Event(from), Some(until));
        Entries { pages: Pages::new(self.logs.clone(), follow), next: from, until }
    }

    /// Appends entries as they are to a log that ends at `at`. Returns its new end. An empty log takes any
    /// first entry. The caller needs the right to store logs.
    #[net_task::boxed]
    pub async fn import(&self, at: u64, entries: &[Entry]) -> Result<u64, LogsError> {
        let Some(end) = entries.last().map(Entry::end) else { return Ok(at) };
        let events = entries.iter().map(|entry| entry.bytes.clone()).collect();
        let append =
            Append { at: Some(at), is_import: true, ..self.to_append(AppendId::default(), events) };
        match self.logs.append(append).await {
            // The answer to an earlier attempt was lost.
            Err(LogsError::Moved { next, .. }) if next == end => self.end().await,
            done => done.map(|_| end),
        }
    }
}

impl Logs {
    /// Creates an empty log on this node alone, with the name, id and settings that it had in a mesh which is
    /// gone. Other nodes get their replicas when they join. Opens the log if it exists already.
    #[net_task::boxed]
    pub async fn recreate(&self, old: &Manifest) -> Result<Log, LogsError> {
        let (Some(registry), Some(store)) = (&self.registry, self.store()) else {
            return Err(LogsError::TooFewNodes { have: 0, need: 1 });
        };
        let what = format!("restore {:?}", old.name);
        let mut max_wait = Retry::new(SEARCH_TIME);
        let home = loop {
            match registry.home() {
                Some(home) => break home,
                None if max_wait.wait().await => {}
                None => return Err(registry.no_list(&what).await),
            }
        };
        self.catch_up(registry, &what).await?;
        let alone = Members::new([self.node.node_id()]);
        let manifest = Manifest { list: home.id, ..old.with(&alone) };
        let listed = Listed::new(&manifest);
        if registry.names().get(&old.name).is_none() {
            let begun = Listed { manifest: Some(Box::new(manifest.clone())), ..listed.clone() };
            self.decide(registry, &what, &Change::Created(begun)).await?;
        }
        if !registry.names().has(&old.id) {
            return Err(LogsError::Exists { name: old.name.clone() });
        }
        store.hold(HostReplica { manifest, is_late: false }).await?;
        self.decide(registry, &what, &Change::Moved(listed)).await?;
        Ok(Log::new(self.clone(), old.name.clone(), old.id.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imported_entries_leave_no_hole_and_repeat_no_number() {
        let one = |first, follows| Head {
            first,
            follows,
            count: 1,
            unused: first - follows,
            ..Head::default()
        };
        let check = |tip, head: Head| check_sequence(tip, &[head.encode(&["a".into()])]).is_ok();
        assert!(check(Head::default(), one(70, 70)), "the log was trimmed");
        assert!(check(one(4, 4), one(5, 5)) && check(one(4, 4), one(900, 5)));
        assert!(!check(one(4, 4), one(4, 4)) && !check(one(4, 4), one(6, 6)));
    }
}
