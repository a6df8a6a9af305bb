//! The stored state of consumer groups: a log of changed rows, with a snapshot now and then.
//!
//! Invariant: every append is conditional on the end of the log. That fences a replaced coordinator.

#![allow(unreachable_pub, reason = "the macros of the schema declare public types")]

use std::collections::BTreeMap;

use bytes::Bytes;
use net_wire::limits::MAX_SUBJECT_FILTER_BYTES;
use net_wire::schema::Wire;
use net_wire::{choice, record};

use crate::limits::{
    MAX_ACK_TIMEOUTS, MAX_GROUP_NAME_BYTES, MAX_GROUP_NOTES_BYTES, MAX_GROUP_ROWS,
    MAX_LOG_EVENT_BYTES, MAX_REASON_BYTES,
};
use crate::protocol::LogsResult;
use crate::{Log, LogsError, Position};

/// Bytes of changes after which a snapshot replaces them, unless the snapshot is larger.
const SNAPSHOT_AFTER_BYTES: usize = 1 << 20;

choice! {
    /// Where an unfinished event is.
    pub enum Stage {
        /// It waits for a consumer, or for an earlier event of its key.
        Ready {} = 1,
        /// It waits for its retry.
        Delayed {
            until_ms: u64,
        } = 2,
        /// A consumer has it.
        Held {
            member: u64,
            batch: u64,
            /// Whether its batch had no other event.
            is_alone: bool,
        } = 3,
        Dead {
            reason: String [MAX_REASON_BYTES],
        } = 4,
        /// It is borrowed until a time.
        Lent {
            until_ms: u64,
        } = 5,
    }
}

record! {
    /// An event that a group has read, and that is not acknowledged.
    pub struct Row {
        pub seq: u64,
        /// The hash of its key.
        pub key: Option<u64>,
        pub bytes: u64,
        pub attempts: u32,
        pub stage: Stage,
    }

    /// The settings and counters of a group.
    #[derive(Default)]
    pub struct Header {
        pub subject: String [MAX_SUBJECT_FILTER_BYTES],
        pub max_attempts: u32,
        pub backoff_ms: u64,
        pub max_backoff_ms: u64,
        /// The first event that the group has not read.
        pub next: u64,
        pub last_batch: u64,
        /// Batches up to this one came before the last reset.
        pub reset_batch: u64,
        pub trimmed: u64,
        /// Trimmed events of which no consumer was told yet.
        pub unreported: u64,
        /// 0 for the limit of all groups.
        pub max_pending: u64,
        pub ack_timeouts_ms: Vec<u64> [MAX_ACK_TIMEOUTS],
        pub acks_earlier: bool,
        pub idle_timeout_ms: u64,
        pub notes: String [MAX_GROUP_NOTES_BYTES],
        pub created_ms: u64,
        /// Where the group began to read with its present filter.
        pub start: u64,
        pub deliveries: u64,
        pub delivered_until: u64,
    }

    /// An event of the state log.
    #[derive(Default)]
    pub struct Change {
        pub group: String [MAX_GROUP_NAME_BYTES],
        /// `None` removes the group.
        pub header: Option<Header>,
        /// Whether `rows` are all rows of the group.
        pub is_snapshot: bool,
        pub rows: Vec<Row> [MAX_GROUP_ROWS],
        pub removed: Vec<u64> [2 * MAX_GROUP_ROWS],
    }
}

/// The groups of a log, by name.
pub(super) type Saved = BTreeMap<String, (Header, BTreeMap<u64, Row>)>;

impl Change {
    pub(super) fn apply(self, saved: &mut Saved) {
        let old = saved.remove(&self.group).filter(|_| !self.is_snapshot);
        let Some(header) = self.header else { return };
        let (_, mut rows) = old.unwrap_or_default();
        for seq in &self.removed {
            rows.remove(seq);
        }
        rows.extend(self.rows.into_iter().map(|row| (row.seq, row)));
        saved.insert(self.group, (header, rows));
    }
}

/// The state log, as its only writer has it.
pub(super) struct StateLog {
    log: Log,
    end: u64,
    /// Bytes since the start of the last snapshot.
    bytes: usize,
    snapshot_bytes: usize,
}

impl StateLog {
    pub(super) async fn load(log: Log) -> LogsResult<(Self, Saved)> {
        let end = log.end().await?;
        let mut events = log.read_until(Position::Start, end);
        let mut saved = Saved::new();
        let mut bytes = 0;
        while let Some(event) = events.next().await.transpose()? {
            bytes += event.data.len();
            let invalid = |error| {
                LogsError::Settings(format!(
                    "cannot read event {} of {}: {error}",
                    event.seq,
                    log.name()
                ))
            };
            Change::from_bytes(event.data).map_err(invalid)?.apply(&mut saved);
        }
        Ok((Self { log, end, bytes, snapshot_bytes: 0 }, saved))
    }

    /// Whether this node leads the log, as far as it knows.
    pub(super) fn is_led_here(log: &Log) -> bool {
        let held = log.logs.store().and_then(|store| store.find("", log.id()).ok());
        held.is_some_and(|held| held.running().is_ok_and(|replica| replica.leads()))
    }

    /// Fails if another coordinator has written.
    pub(super) async fn confirm(&self) -> LogsResult<()> {
        if self.log.end().await? == self.end {
            Ok(())
        } else {
            Err(LogsError::NotLeader { leader: None })
        }
    }

    pub(super) async fn append(&mut self, changes: &[Change]) -> LogsResult<()> {
        let mut events = changes.iter().map(Wire::to_bytes).peekable();
        while let Some(first) = events.next() {
            let mut bytes = first.len();
            let mut part: Vec<Bytes> = vec![first];
            while let Some(event) = events.next_if(|it| bytes + it.len() <= MAX_LOG_EVENT_BYTES) {
                bytes += event.len();
                part.push(event);
            }
            self.end = match self.log.append_at(self.end, part).await {
                Err(LogsError::Moved { .. }) => return Err(LogsError::NotLeader { leader: None }),
                appended => appended?.next,
            };
            self.bytes += bytes;
        }
        Ok(())
    }

    pub(super) fn needs_snapshot(&self) -> bool {
        self.bytes > SNAPSHOT_AFTER_BYTES + 2 * self.snapshot_bytes
    }

    /// Replaces all earlier changes with snapshots of all groups.
    pub(super) async fn replace(&mut self, snapshots: &[Change]) -> LogsResult<()> {
        let start = self.end;
        self.bytes = 0;
        self.append(snapshots).await?;
        self.snapshot_bytes = self.bytes;
        self.log.trim(start).await.map(drop)
    }
}
