//! Trims a log that is a work queue, up to its oldest unacknowledged event.
//!
//! Acknowledged events behind that one stay in the log. So what a group has acknowledged outlives the group,
//! and the next group does not do that work again.
//!
//! Invariant: an event is dropped only if some group has acknowledged it, and no group still needs it. So dead
//! letters stay, and so do events that no group's filter matches.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use net_node::SubjectFilter;
use tokio::task::JoinHandle;

use super::state::{Change, Header, Row, Stage};
use crate::limits::MAX_GROUPS;
use crate::protocol::LogsResult;
use crate::{Event, Log, Position};

/// The state log has [`Finished`] work under this prefix and a number. The name of no group begins so.
const FINISHED: &str = "finished ";

/// How far a group is.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) filter: SubjectFilter,
    /// The group has not seen the events before this one with its present filter.
    pub(super) start: u64,
    /// It has acknowledged all its events from `start` up to this one.
    pub(super) acknowledged: u64,
}

/// The events that a group had acknowledged when it was removed, or got another filter.
pub(super) struct Finished {
    pub(super) filter: SubjectFilter,
    pub(super) read: Range<u64>,
    pub(super) except: BTreeSet<u64>,
}

impl Finished {
    fn contains(&self, event: &Event) -> bool {
        self.read.contains(&event.seq)
            && !self.except.contains(&event.seq)
            && self.filter.matches(event.metadata.as_deref())
    }

    fn snapshot(&self, number: u64) -> Change {
        let subject = self.filter.as_str().to_owned();
        let header =
            Header { subject, start: self.read.start, next: self.read.end, ..Header::default() };
        let row = |&seq| Row { seq, key: None, bytes: 0, attempts: 0, stage: Stage::Ready {} };
        Change {
            header: Some(header),
            is_snapshot: true,
            rows: self.except.iter().map(row).collect(),
            ..removal(number)
        }
    }
}

fn removal(number: u64) -> Change {
    Change { group: format!("{FINISHED}{number}"), ..Change::default() }
}

/// The groups at a trim, and the events that it has dropped.
type Trimmed = (Vec<Progress>, Range<u64>);

/// The part of a coordinator for a work queue. It runs one trim at a time, beside the coordinator.
#[derive(Default)]
pub(super) struct WorkQueue {
    finished: BTreeMap<u64, Arc<Finished>>,
    /// Changes of `finished` that are not stored yet.
    unsaved: Vec<Change>,
    running: Option<JoinHandle<Option<Trimmed>>>,
    /// The last trim that succeeded.
    trimmed: Option<Trimmed>,
}

impl WorkQueue {
    /// Takes over a stored entry. Returns false if that is a group.
    pub(super) fn restore(
        &mut self,
        name: &str,
        header: &Header,
        rows: &BTreeMap<u64, Row>,
    ) -> LogsResult<bool> {
        let number = name.strip_prefix(FINISHED).and_then(|number| number.parse().ok());
        let Some(number) = number else { return Ok(false) };
        let filter = header.subject.parse()?;
        let except = rows.keys().copied().collect();
        let finished = Finished { filter, read: header.start..header.next, except };
        self.finished.insert(number, Arc::new(finished));
        Ok(true)
    }

    /// Keeps the work of a group until its events are trimmed. Beyond the limit, the oldest work is forgotten.
    pub(super) fn remember(&mut self, finished: Finished) {
        if finished.read.is_empty() {
            return;
        }
        let number = self.finished.keys().next_back().map_or(0, |last| last + 1);
        self.unsaved.push(finished.snapshot(number));
        self.finished.insert(number, Arc::new(finished));
        if self.finished.len() > MAX_GROUPS {
            self.unsaved.extend(self.finished.pop_first().map(|(number, _)| removal(number)));
        }
    }

    pub(super) fn is_finished(&self, event: &Event) -> bool {
        self.finished.values().any(|it| it.contains(event))
    }

    /// The first event of the log at the last trim.
    pub(super) fn first(&self) -> u64 {
        self.trimmed.as_ref().map_or(0, |(_, dropped)| dropped.end)
    }

    /// What has changed since the last call, or all finished work.
    pub(super) fn take_changes(&mut self, is_snapshot: bool) -> Vec<Change> {
        let unsaved = std::mem::take(&mut self.unsaved);
        if !is_snapshot {
            return unsaved;
        }
        self.finished.iter().map(|(number, it)| it.snapshot(*number)).collect()
    }

    /// Begins a trim if the groups have moved. Their state must be stored. Returns the events that an earlier
    /// trim has dropped since the last call.
    pub(super) async fn trim(&mut self, log: &Log, groups: Vec<Progress>) -> Range<u64> {
        let mut dropped = 0..0;
        if let Some(ended) = self.running.take_if(|task| task.is_finished())
            && let Ok(Some(trimmed)) = ended.await
        {
            dropped = trimmed.1.clone();
            let obsolete = self.finished.extract_if(.., |_, it| it.read.end <= dropped.end);
            self.unsaved.extend(obsolete.map(|(number, _)| removal(number)));
            self.trimmed = Some(trimmed);
        }
        if self.running.is_none() && self.trimmed.as_ref().is_none_or(|(then, _)| *then != groups) {
            let log = log.clone();
            let finished: Vec<_> = self.finished.values().cloned().collect();
            self.running = Some(net_task::spawn(async move {
                let trimmed = trim(&log, &groups, &finished).await;
                let report = |error: &_| tracing::debug!(%error, "cannot trim a work queue");
                Some((groups, trimmed.inspect_err(report).ok()?))
            }));
        }
        dropped
    }
}

fn may_drop(event: &Event, groups: &[Progress], finished: &[Arc<Finished>]) -> bool {
    let mut matching =
        groups.iter().filter(|group| group.filter.matches(event.metadata.as_deref()));
    let is_acknowledged = matching.clone().any(|group| group.start <= event.seq)
        || finished.iter().any(|it| it.contains(event));
    is_acknowledged && matching.all(|group| event.seq < group.acknowledged)
}

async fn trim(
    log: &Log,
    groups: &[Progress],
    finished: &[Arc<Finished>],
) -> LogsResult<Range<u64>> {
    let ends = groups.iter().map(|it| it.acknowledged).chain(finished.iter().map(|it| it.read.end));
    let end = ends.max().unwrap_or(0).min(log.end().await?);
    let first = log.summary().await?.first;
    let mut events = log.read_until(Position::Start, end);
    let mut dropped = first..first;
    while let Some(event) = events.next().await.transpose()?
        && may_drop(&event, groups, finished)
    {
        dropped.end = event.seq + 1;
    }
    if !dropped.is_empty() {
        log.logs.trim(log.name(), dropped.end).await?;
    }
    Ok(dropped)
}
