//! Finds the coordinator of a log's consumer groups, and lists, resets and removes groups.

use net_types::lock;

use super::protocol::{Action, DeadLetter, GroupStatus, METHOD, Reply, Request};
use super::state_log;
use crate::protocol::LogsResult;
use crate::routing::{Retry, away};
use crate::{Event, Log, LogsError, Position, Settings};

/// A reader skips up to so many events before it opens the log again.
const MAX_SKIPPED: u64 = 256;

impl Log {
    /// The consumer groups of this log, by name.
    #[net_task::boxed]
    pub async fn groups(&self) -> Result<Vec<GroupStatus>, LogsError> {
        let mut groups = self.group_states(None).await?;
        let end = self.end().await?;
        let log = self.status().await?.log;
        for group in &mut groups {
            group.trimmed += log.first.saturating_sub(group.next);
            // A recovery leaves numbers unused.
            group.lag += end.saturating_sub(group.next).min(log.events);
        }
        Ok(groups)
    }

    /// Has a group continue at a position, also while it runs. Returns the sequence number there.
    #[net_task::boxed]
    pub async fn reset_group(&self, group: &str, to: Position) -> Result<u64, LogsError> {
        let next = self.sequence_at(to).await?;
        self.ask_groups(group, Action::Reset(next)).await.map(|_| next)
    }

    /// Removes a group. Its consumers fail with [`LogsError::NoGroup`].
    #[net_task::boxed]
    pub async fn remove_group(&self, group: &str) -> Result<(), LogsError> {
        self.ask_groups(group, Action::Remove).await.map(drop)
    }

    /// The dead letters of a group, in the order of the log.
    #[net_task::boxed]
    pub async fn dead_letters(&self, group: &str) -> Result<Vec<DeadLetter>, LogsError> {
        Ok(self.ask_groups(group, Action::DeadLetters).await?.dead_letters)
    }

    /// Gives one dead letter, or each, all its attempts again. Returns how many there were.
    #[net_task::boxed]
    pub async fn retry_dead_letters(
        &self,
        group: &str,
        sequence: Option<u64>,
    ) -> Result<u64, LogsError> {
        Ok(self
            .ask_groups(group, Action::ClearDead { sequence, should_retry: true })
            .await?
            .cleared)
    }

    /// Has a group forget one dead letter, or each. Returns how many there were.
    #[net_task::boxed]
    pub async fn drop_dead_letters(
        &self,
        group: &str,
        sequence: Option<u64>,
    ) -> Result<u64, LogsError> {
        Ok(self
            .ask_groups(group, Action::ClearDead { sequence, should_retry: false })
            .await?
            .cleared)
    }

    /// The events with these ascending sequence numbers, without those that the log no longer has.
    #[net_task::boxed]
    pub async fn events_at(&self, sequences: &[u64]) -> Result<Vec<Event>, LogsError> {
        let mut found = Vec::new();
        if sequences.is_empty() {
            return Ok(found);
        }
        // After a recovery, a reader of a lost event would wait for the next append.
        let end = self.end().await?;
        for near in sequences.chunk_by(|a, b| a.abs_diff(*b) <= MAX_SKIPPED) {
            let until = end.min(near[near.len() - 1].saturating_add(1));
            let mut events = self.read_until(Position::Event(near[0]), until);
            while let Some(event) = events.next().await.transpose()? {
                found.extend(near.binary_search(&event.seq).is_ok().then_some(event));
            }
        }
        Ok(found)
    }

    /// Sends a request to the coordinator, which may change meanwhile.
    #[net_task::boxed]
    pub(super) async fn ask_groups(&self, group: &str, action: Action) -> LogsResult<Reply> {
        let request = Request {
            log: self.name().to_owned(),
            log_id: self.id().to_owned(),
            group: group.to_owned(),
            action,
            is_routed: self.logs.gate.is_some(),
        };
        if let Some(gate) = &self.logs.gate {
            return self.logs.learn(gate, METHOD, &request).await;
        }
        let mut retry = Retry::new(self.logs.max_wait);
        loop {
            let Some(state) = self.open_state(&request.action).await? else {
                let missing = LogsError::NoGroup { log: request.log, group: request.group };
                return matches!(request.action, Action::List).then(Reply::default).ok_or(missing);
            };
            let error = match state.ask_coordinator(&request).await {
                Err(error)
                    if error.is_transient() || matches!(error, LogsError::NotFound { .. }) =>
                {
                    error
                }
                answer => return answer,
            };
            lock(&self.groups).take();
            self.logs.forget(state.id());
            if !retry.wait().await {
                return Err(error);
            }
        }
    }

    async fn ask_coordinator(&self, request: &Request) -> LogsResult<Reply> {
        let leader = self.logs.locate(self.name(), self.id()).await?.leader;
        let leader = leader.ok_or_else(|| away(self.name()))?;
        self.logs.ask_replica(leader, METHOD, request).await
    }

    /// The state log, unless this log never had a group.
    async fn open_state(&self, action: &Action) -> LogsResult<Option<Self>> {
        if let Some(known) = lock(&self.groups).clone() {
            return Ok(Some(known));
        }
        if self.logs.resolve(self.name()).await? != self.id() {
            return Err(LogsError::Replaced { name: self.name().to_owned() });
        }
        let name = state_log(self.id());
        let state = match self.logs.resolve(&name).await {
            Err(LogsError::NotFound { .. }) if matches!(action, Action::Join { .. }) => {
                self.logs.open_or_create(&name, Settings::default()).await?
            }
            Err(LogsError::NotFound { .. }) => return Ok(None),
            id => Self::new(self.logs.clone(), name, id?),
        };
        *lock(&self.groups) = Some(state.clone());
        Ok(Some(state))
    }
}
