//! [`Log`], the client's handle for one log: append, read, follow and trim.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use net_wire::envelope::{self, Metadata};
use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};

use crate::admin::is_system;
use crate::batch::AppendId;
use crate::grouping::{Grouping, Request};
use crate::protocol::{Append, Command, Follow, Inspect, Report, Trim};
use crate::routing::ToLeader;
use crate::tail::Tail;
use crate::{LogSummary, Logs, LogsError, Position};

/// The position of appended events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended {
    /// Sequence number of the first one.
    pub first: u64,
    /// Sequence number after the last one.
    pub next: u64,
    /// Whether an earlier append with the same id has stored them. That may be an attempt of this call whose
    /// answer was lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repeat: bool,
}

/// A log. Cheap to clone.
///
/// Once another log has its name, after a removal or a merge, this one fails with [`LogsError::Replaced`].
#[derive(Clone)]
pub struct Log {
    pub(crate) logs: Logs,
    name: Arc<str>,
    id: Arc<str>,
    grouping: Arc<Grouping>,
    /// The log with the state of its consumer groups, once it was found.
    pub(crate) groups: Arc<Mutex<Option<Log>>>,
}

pub(crate) fn random_id() -> AppendId {
    let mut id = AppendId::default();
    OsRng.fill_bytes(&mut id);
    id
}

/// The id of an append that a program has named.
pub(crate) fn hashed_id(name: &str) -> AppendId {
    let hash = blake3::derive_key("net-append-id-v1", name.as_bytes());
    std::array::from_fn(|at| hash[at])
}

impl Log {
    pub(crate) fn new(logs: Logs, name: String, id: String) -> Self {
        Self {
            logs,
            name: name.into(),
            id: id.into(),
            grouping: Arc::default(),
            groups: Arc::default(),
        }
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Tells the log from others that had its name, or will have it: 32 hexadecimal digits.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether another log has this log's name now, as far as the own node knows. Asks no other node.
    pub fn is_replaced(&self) -> bool {
        self.logs.registry.as_ref().is_some_and(|it| it.names().is_taken(&self.name, &self.id))
    }

    /// The nodes that keep the log and seem to be alive, as far as the own node knows. Asks no other node.
    pub fn live_holders(&self) -> Vec<net_node::NodeId> {
        let registry = self.logs.registry.as_ref();
        let members = registry.and_then(|it| Some(it.names().by_id(&self.id)?.members.clone()));
        let members = members.into_iter().flatten().map(net_node::NodeId);
        members.filter(|it| self.logs.is_present(*it) && !self.logs.node.is_silent(*it)).collect()
    }

    pub(crate) fn to_append(&self, id: AppendId, events: Vec<Bytes>) -> Append {
        let log = self.name.to_string();
        let log_id = self.id.to_string();
        Append {
            log,
            log_id,
            age_ms: 0,
            id,
            events,
            at: None,
            is_routed: false,
            is_import: false,
            id_window_ms: 0,
        }
    }

    pub(crate) fn to_follow(&self, from: Position, until: Option<u64>) -> Follow {
        let log = self.name.to_string();
        let log_id = self.id.to_string();
        Follow { log, log_id, from, until, is_routed: false }
    }

    /// Appends an event; returns its sequence number once enough replicas have stored it.
    pub async fn append(&self, event: impl Into<Bytes>) -> Result<u64, LogsError> {
        self.append_batch(vec![event.into()]).await.map(|appended| appended.first)
    }

    /// Appends events that stand together, or none of them.
    ///
    /// Other nodes may take over meanwhile: the events are appended once, even if an answer is lost. After
    /// [`LogsError::Timeout`] and [`LogsError::Uncertain`] they may have been appended or not.
    ///
    /// Concurrent appends through clones of this value may share an entry, and then fail together.
    pub async fn append_batch(&self, mut events: Vec<Bytes>) -> Result<Appended, LogsError> {
        events.iter_mut().for_each(envelope::escape);
        self.append_grouped(events).await
    }

    /// The same with a subject, a key and headers for each event, and perhaps with an id.
    ///
    /// If one of the last 65,536 appends had the same `id`, nothing is appended, and the caller gets the answer
    /// of that append. After a restart, a replica knows the ids in the newest 16,384 appends or 8 MiB.
    pub async fn append_with(
        &self,
        metadata: &Metadata,
        id: Option<&str>,
        events: Vec<Bytes>,
    ) -> Result<Appended, LogsError> {
        metadata.validate()?;
        let events = events.into_iter().map(|event| metadata.wrap(event)).collect();
        match id {
            None => self.append_grouped(events).await,
            // Most likely an unset variable, which would drop all events but the first.
            Some("") => Err(LogsError::Settings("the id of the event is empty".to_owned())),
            Some(id) => self.logs.append(self.to_append(hashed_id(id), events)).await,
        }
    }

    async fn append_grouped(&self, events: Vec<Bytes>) -> Result<Appended, LogsError> {
        let send = |events| self.send(events);
        // A system log rejects some events for their contents, which must not fail the events of others.
        if events.is_empty() || is_system(&self.name) {
            send(events).await
        } else {
            self.grouping.append(events, send).await
        }
    }

    fn send(&self, events: Vec<Bytes>) -> Request {
        let logs = self.logs.clone();
        let append = self.to_append(random_id(), events);
        Box::pin(async move { logs.append(append).await })
    }

    /// Appends events if the log ends at `at`, as [`Log::end`] says it. Otherwise appends nothing: others have
    /// appended since the caller read the log ([`LogsError::Moved`]). Of several callers that know the same end
    /// of a log, one succeeds. The first event gets the number `at`, or a higher one after a recovery.
    #[net_task::boxed]
    pub async fn append_at(&self, at: u64, events: Vec<Bytes>) -> Result<Appended, LogsError> {
        self.append_once(random_id(), at, events).await
    }

    /// Does so with an id that the caller has chosen: of several appends with one id, on whatever nodes, one is
    /// done, and all get its answer, as long as the log keeps its events.
    pub async fn append_once(
        &self,
        id: [u8; 16],
        at: u64,
        mut events: Vec<Bytes>,
    ) -> Result<Appended, LogsError> {
        events.iter_mut().for_each(envelope::escape);
        self.logs.append(Append { at: Some(at), ..self.to_append(id, events) }).await
    }

    /// Follows the log: first the events that are there, then each new one, with no gap between.
    pub fn tail(&self, from: Position) -> Tail {
        Tail::new(self.logs.clone(), self.to_follow(from, None))
    }

    /// Follows the log from a sequence number on, and waits through outages of any length.
    pub fn tail_through_outages(&self, next: u64) -> Tail {
        Tail::through_outages(self.logs.clone(), self.to_follow(Position::Event(next), None))
    }

    /// The sequence number of the first event at or after a position, or the end of the log.
    #[net_task::boxed]
    pub async fn sequence_at(&self, position: Position) -> Result<u64, LogsError> {
        let end = self.end().await?;
        match position {
            Position::Last(0) => Ok(end),
            Position::Event(event) if event > end => Err(LogsError::Settings(format!(
                "the log {} ends at {end}, before {event}",
                self.name
            ))),
            _ => {
                let first = self.read_until(position, end).next().await.transpose()?;
                Ok(first.map_or(end, |event| event.seq))
            }
        }
    }

    /// Follows the log for a reader whose state has the events before `next`. If a recovery has lost some of
    /// them, the tail ends with [`LogsError::Lost`], and the reader must build its state again.
    pub fn follow(&self, next: u64) -> Tail {
        self.tail(Position::Event(next)).watch_for_loss(&self.name, next)
    }

    /// Reads the events that were appended before this call, on any node, and ends.
    #[net_task::boxed]
    pub async fn read(&self, from: Position) -> Result<Tail, LogsError> {
        Ok(self.read_until(from, self.end().await?))
    }

    /// Reads up to a sequence number, and ends. Events that were appended together may reach beyond it.
    pub fn read_until(&self, from: Position, until: u64) -> Tail {
        Tail::new(self.logs.clone(), self.to_follow(from, Some(until)))
    }

    /// The sequence number after all events that were appended before this call, on any node.
    #[net_task::boxed]
    pub async fn end(&self) -> Result<u64, LogsError> {
        // The leader answers an append without events once it knows that it still leads.
        let append = self.to_append(AppendId::default(), Vec::new());
        self.logs.append(append).await.map(|appended| appended.next)
    }

    /// Drops the events before one; returns the first that is left. Whole segments of the files are freed.
    #[net_task::boxed]
    pub async fn trim(&self, before: u64) -> Result<u64, LogsError> {
        let log = self.name.to_string();
        match &self.logs.gate {
            Some(gate) => {
                let command = Command::Trim { log, before };
                self.logs.ask_gate(gate, "command", &command).await
            }
            None => {
                let log_id = self.id.to_string();
                let trim = ToLeader::Trim(Trim { log, log_id, before });
                self.logs.lead(&self.name, &self.id, trim).await.map(|trimmed| trimmed.first)
            }
        }
    }

    /// The log as its leader has it, or else the replica that knows most. It waits for no replica that is
    /// offline.
    #[net_task::boxed]
    pub async fn summary(&self) -> Result<LogSummary, LogsError> {
        if self.logs.gate.is_some() {
            return Ok(self.status().await?.log);
        }
        let wanted = Inspect { log: self.name.to_string(), log_id: self.id.to_string() };
        if let Some(leader) = self.logs.locate(&self.name, &self.id).await?.leader
            && let Ok(Some((log, _))) = self.logs.inspect(leader, &wanted).await
            && log.leader == Some(leader.0)
        {
            return Ok(log);
        }
        Ok(self.logs.see(&self.name, &self.id).await?.0)
    }

    /// How the log and all its replicas are.
    #[net_task::boxed]
    pub async fn status(&self) -> Result<Report, LogsError> {
        self.logs.status(&self.name).await
    }
}
