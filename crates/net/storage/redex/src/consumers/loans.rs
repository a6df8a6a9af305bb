//! Consumes a group without joining it: the group lends events for a time, and takes their outcomes from any
//! node.
//!
//! A [`Consumer`](super::Consumer) loses its events when its lease ends. A loan outlasts the process that asked
//! for it, so a server can pass events on to clients that may continue at another server.

use std::collections::BTreeMap;
use std::time::Duration;

use net_types::UnixMillis;
use net_wire::envelope;

use super::protocol::{Action, Batch, Borrow, GroupOptions, GroupStatus, Loan, Reply, Verdict};
use crate::{Event, Log, LogsError};

/// Events that a group has lent.
#[derive(Clone, Debug, Default)]
pub struct Borrowed {
    /// Each event with the number of its attempt, from 1.
    pub events: Vec<(Event, u32)>,
    /// How many deliveries the group has made, these included.
    pub deliveries: u64,
    /// The first event that the group has not read.
    pub next: u64,
    /// Events before `next` that wait for their first attempt.
    pub undelivered: u64,
    /// Whether the group has nothing more to deliver among the events that it has read, and before `until`.
    pub is_drained: bool,
    /// The group's filter, which may have changed.
    pub subject: String,
    /// The group's [notes](GroupOptions::notes).
    pub notes: String,
}

impl Log {
    /// Creates a group, or changes its settings. A new group has the earlier events `backlog`, up to 16,384,
    /// and then all events from `start` on.
    #[net_task::boxed]
    pub async fn set_group(
        &self,
        group: &str,
        options: GroupOptions,
        start: u64,
        backlog: Vec<u64>,
    ) -> Result<(), LogsError> {
        self.ask_groups(group, Action::Join { options, start, backlog }).await.map(drop)
    }

    /// The groups as their coordinator has them, or only the named group. Unlike in [`Log::groups`], `lag` and
    /// `trimmed` leave out the events that a group has not read.
    #[net_task::boxed]
    pub async fn group_states(&self, only: Option<&str>) -> Result<Vec<GroupStatus>, LogsError> {
        Ok(self.ask_groups(only.unwrap_or_default(), Action::List).await?.groups)
    }

    /// Borrows up to `count` events, and waits for the first one for `wait`, or 2.5 seconds at most. With
    /// `until`, it returns as soon as the group has nothing to deliver before that sequence number.
    ///
    /// An event that is not settled within the group's `ack_timeouts_ms` has failed.
    #[net_task::boxed]
    pub async fn borrow_events(
        &self,
        group: &str,
        count: usize,
        wait: Duration,
        until: Option<u64>,
    ) -> Result<Borrowed, LogsError> {
        let borrow = Borrow { count, wait_ms: wait.as_millis() as u64, until };
        let reply = self.ask_groups(group, Action::Borrow(borrow)).await?;
        let (events, trimmed) = self.load(&reply.batch).await?;
        if !trimmed.is_empty() {
            let loan = |(seq, attempt)| (Loan { seq, attempt }, Verdict::Trimmed);
            self.settle_loans(group, trimmed.into_iter().map(loan).collect()).await?;
        }
        let Reply { batch, next, undelivered, is_drained, subject, notes, .. } = reply;
        Ok(Borrowed {
            events,
            deliveries: batch.number,
            next,
            undelivered,
            is_drained,
            subject,
            notes,
        })
    }

    /// Stores what became of borrowed events. It is safe to repeat.
    #[net_task::boxed]
    pub async fn settle_loans(
        &self,
        group: &str,
        verdicts: Vec<(Loan, Verdict)>,
    ) -> Result<(), LogsError> {
        self.ask_groups(group, Action::SettleLoans(verdicts)).await.map(drop)
    }

    /// Has all groups give up the events before a trim at once, also those that they hold in memory.
    #[net_task::boxed]
    pub async fn skip_trimmed(&self, before: u64) -> Result<(), LogsError> {
        match self.ask_groups("", Action::Skip(before)).await {
            Ok(_) | Err(LogsError::NoGroup { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The events of a batch with their attempts, and the number and attempt of each trimmed event.
    pub(super) async fn load(
        &self,
        batch: &Batch,
    ) -> Result<(Vec<(Event, u32)>, Vec<(u64, u32)>), LogsError> {
        let missing: Vec<u64> =
            batch.events.iter().filter(|it| it.2.is_none()).map(|it| it.0).collect();
        let loaded = self.events_at(&missing).await?;
        let mut loaded: BTreeMap<u64, Event> = loaded.into_iter().map(|it| (it.seq, it)).collect();
        let mut events = Vec::with_capacity(batch.events.len());
        let mut trimmed = Vec::new();
        for (seq, attempt, stored) in batch.events.iter().cloned() {
            let sent = stored.map(|(time_ms, event)| {
                let (metadata, data) = envelope::open(event);
                Event { seq, follows: seq, time: UnixMillis(time_ms), data, metadata }
            });
            match sent.or_else(|| loaded.remove(&seq)) {
                Some(event) => events.push((event, attempt)),
                None => trimmed.push((seq, attempt)),
            }
        }
        Ok((events, trimmed))
    }
}
