//! Trims a log that is a work queue, up to its oldest unacknowledged event.
//!
//! Invariant: an event is dropped only if some group has acknowledged it, and no group still needs it. So dead
//! letters stay, and so do events that no group's filter matches.

use net_node::SubjectFilter;
use tokio::task::JoinHandle;

use crate::protocol::LogsResult;
use crate::{Event, Log, Position};

/// How far a group is.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) filter: SubjectFilter,
    /// The group has not seen the events before this one with its present filter.
    pub(super) start: u64,
    /// It has acknowledged all its events from `start` up to this one.
    pub(super) acknowledged: u64,
}

/// Runs one trim at a time, beside the coordinator.
#[derive(Default)]
pub(super) struct Trimmer {
    running: Option<JoinHandle<Option<Vec<Progress>>>>,
    /// The groups at the last trim that succeeded.
    trimmed_for: Option<Vec<Progress>>,
}

impl Trimmer {
    /// Begins a trim if the groups have moved. Their state must be stored.
    pub(super) async fn update(&mut self, log: &Log, groups: Vec<Progress>) {
        if let Some(ended) = self.running.take_if(|task| task.is_finished()) {
            self.trimmed_for = ended.await.ok().flatten();
        }
        if self.running.is_some() || self.trimmed_for.as_ref() == Some(&groups) {
            return;
        }
        let log = log.clone();
        self.running = Some(net_task::spawn(async move {
            let trimmed = trim(&log, &groups).await;
            trimmed
                .inspect_err(|error| tracing::debug!(%error, "cannot trim a work queue"))
                .ok()?;
            Some(groups)
        }));
    }
}

fn is_acknowledged(event: &Event, groups: &[Progress]) -> bool {
    let mut matching =
        groups.iter().filter(|group| group.filter.matches(event.metadata.as_deref()));
    matching.clone().any(|group| group.start <= event.seq)
        && matching.all(|group| event.seq < group.acknowledged)
}

async fn trim(log: &Log, groups: &[Progress]) -> LogsResult<()> {
    let furthest = groups.iter().map(|group| group.acknowledged).max().unwrap_or(0);
    let mut events = log.read_until(Position::Start, furthest.min(log.end().await?));
    let mut before = None;
    while let Some(event) = events.next().await.transpose()?
        && is_acknowledged(&event, groups)
    {
        before = Some(event.seq + 1);
    }
    let Some(before) = before else { return Ok(()) };
    log.logs.trim(log.name(), before).await.map(drop)
}
