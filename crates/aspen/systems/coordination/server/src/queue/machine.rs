//! The state machine of a queue: its operations and their replies.

use aspen_api::LogTime;
use aspen_api::choice;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use aspen_coordination::limits::MAX_QUEUE_BATCH;
use aspen_coordination::queue::{
    Enqueued, ItemState, NewItem, QueuePart, QueueSettings, QueueStatusResult, Receipt, Secret,
    Verdict,
};
use bytes::Bytes;

use super::item::{Listed, Row};
use super::recent::Seen;
use super::state::{ITEM, MAX_ROWS, Queue, QueueState, SEEN};
use crate::limits::{MAX_QUEUE_IN_FLIGHT, QUEUE_DEDUPLICATION};
use crate::machine::{Machine, Moment, RowChange};
use crate::rows::{Objects, QUEUES};

/// Items that an operation cleans away beside what it does, if few wait for it.
const CLEANUP_BATCH: usize = 4;
/// Items that may wait for it before operations do as much as they can.
const MAX_UNCLEAN: usize = 10_000;
/// Time for which the record of a deleted queue outlives the rows of its deduplication ids.
const MARGIN_MS: u64 = 60_000;

choice! {
    /// What an operation came to.
    pub enum QueueReply {
        /// It was carried out, or was without effect.
        Done {
            /// Which of both.
            is_success: bool,
        } = 1,
        /// The queue has no space.
        Full {} = 2,
        /// Items were added.
        Enqueued {
            /// Which.
            items: Vec<Enqueued> [MAX_QUEUE_BATCH],
        } = 3,
        /// Items were delivered.
        Delivered {
            /// The secret of their receipts.
            secret: Secret,
            /// Which.
            item_ids: Vec<u64> [MAX_QUEUE_BATCH],
        } = 4,
        /// A list of items.
        Listed {
            /// Which.
            items: Vec<Listed> [MAX_QUEUE_BATCH],
            /// Whether there are more.
            is_truncated: bool,
        } = 5,
        /// Counts of items.
        Status {
            /// The counts.
            status: QueueStatusResult,
        } = 6,
        /// Items were acknowledged.
        Acknowledged {
            /// Whether, for each receipt.
            were_removed: Vec<bool> [MAX_QUEUE_BATCH],
        } = 7,
        /// The payloads are too large for one transaction. Nothing was done.
        TooLarge {} = 8,
        /// One step of a long operation.
        Step {
            /// Items that were moved or removed.
            count: u64,
            /// Items that are left for further steps.
            left: u64,
        } = 9,
        /// Items were acknowledged, and the next ones delivered.
        Advanced {
            /// Whether an item was acknowledged, for each receipt.
            were_removed: Vec<bool> [MAX_QUEUE_BATCH],
            /// The secret of the new receipts.
            secret: Secret,
            /// The delivered items.
            item_ids: Vec<u64> [MAX_QUEUE_BATCH],
        } = 10,
    }
}

/// The items that a consumer asks for.
pub(crate) struct Demand {
    pub(crate) consumer: String,
    pub(crate) max_items: usize,
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) secret: Secret,
}

/// What can be done with a queue.
pub(crate) enum QueueOperation {
    Create(QueueSettings),
    Enqueue(Vec<NewItem>),
    Dequeue(Demand),
    Acknowledge(Vec<Receipt>),
    AcknowledgeAndDequeue(Vec<Receipt>, Demand),
    GiveBack {
        receipt: Receipt,
        verdict: Verdict,
        delay_ms: u64,
        error: Option<String>,
    },
    Extend {
        receipt: Receipt,
        timeout_ms: u64,
    },
    List {
        part: QueuePart,
        after: u64,
        limit: usize,
    },
    Status,
    RedriveOne(u64),
    /// One step of redriving or removing all dead letters.
    MoveDead {
        is_removal: bool,
    },
    Purge,
    Delete,
    /// One step of deleting rows that are left from earlier operations.
    Clean,
}

impl Queue {
    fn dequeue(&mut self, demand: &Demand, now_ms: LogTime) -> Vec<u64> {
        let timeout_ms = demand.timeout_ms.unwrap_or(self.settings().visibility_timeout_ms);
        let deadline_ms = now_ms.plus_ms(timeout_ms);
        let state = ItemState::InFlight { consumer: demand.consumer.clone(), deadline_ms };
        self.deliver(demand.max_items, &demand.secret, &state)
    }

    fn carry_out(&mut self, operation: &QueueOperation, moment: Moment) -> QueueReply {
        let Moment { now_ms, is_behind } = moment;
        let done = |is_success| QueueReply::Done { is_success };
        match operation {
            QueueOperation::Create(settings) => {
                let is_new = self.state.settings.is_none();
                self.state.settings.get_or_insert_with(|| settings.clone());
                done(is_new)
            }
            QueueOperation::Enqueue(items) => self.enqueue(items, now_ms),
            QueueOperation::Dequeue(demand) => {
                let item_ids = self.dequeue(demand, now_ms);
                QueueReply::Delivered { secret: demand.secret.clone(), item_ids }
            }
            QueueOperation::Acknowledge(receipts) => match self.acknowledge(receipts) {
                Some(were_removed) => QueueReply::Acknowledged { were_removed },
                None => QueueReply::TooLarge {},
            },
            QueueOperation::AcknowledgeAndDequeue(receipts, demand) => {
                let Some(were_removed) = self.acknowledge(receipts) else {
                    return QueueReply::TooLarge {};
                };
                // The acknowledgement may free the next item of a group. Consumers that wait get it first.
                let item_ids = if is_behind { Vec::new() } else { self.dequeue(demand, now_ms) };
                QueueReply::Advanced { were_removed, secret: demand.secret.clone(), item_ids }
            }
            QueueOperation::GiveBack { receipt, verdict, delay_ms, error } => {
                done(self.give_back(receipt, (*verdict, *delay_ms, error), now_ms))
            }
            QueueOperation::Extend { receipt, timeout_ms } => {
                done(self.extend(receipt, *timeout_ms, now_ms))
            }
            QueueOperation::List { part, after, limit } => self.list(*part, *after, *limit),
            QueueOperation::Status => QueueReply::Status { status: self.status() },
            QueueOperation::RedriveOne(id) => done(self.redrive(*id, now_ms)),
            QueueOperation::MoveDead { is_removal } => self.move_dead(*is_removal, now_ms),
            QueueOperation::Purge => self.purge(),
            QueueOperation::Delete => self.delete(),
            QueueOperation::Clean => {
                let count = self.clean(MAX_ROWS);
                QueueReply::Step { count, left: self.unclean.len() as u64 }
            }
        }
    }
}

impl Machine for Queue {
    const TABLE: Objects = QUEUES;
    const HAS_ROWS: bool = true;
    type Operation = QueueOperation;
    type Reply = QueueReply;

    fn decode(state: Bytes, _: &Item) -> Result<Self, DecodeError> {
        Ok(Self { state: QueueState::from_bytes(state)?, ..Self::default() })
    }

    fn encode(&self) -> Option<Bytes> {
        (self.state != QueueState::default()).then(|| self.state.to_bytes())
    }

    /// The tombstone of a deleted queue keeps its rows from coming back.
    fn lives_ms(&self, _: LogTime) -> Option<u64> {
        let is_over = self.state.settings.is_none() && self.unclean.is_empty();
        is_over.then_some(QUEUE_DEDUPLICATION.as_millis() as u64 + MARGIN_MS)
    }

    fn load_row(&mut self, name: &[u8], value: Bytes) -> Result<(), DecodeError> {
        match name.split_first() {
            Some((&ITEM, id)) => {
                let id = id.try_into().map_err(|_| DecodeError::BadValue("item"))?;
                let id = u64::from_be_bytes(id);
                let row = Row::from_bytes(value)?;
                if id < self.state.first_id {
                    self.unclean.push_back((id, row.payload_bytes as usize));
                } else {
                    self.items.put(id, row);
                }
            }
            Some((&SEEN, id)) => {
                let seen = Seen::from_bytes(value)?;
                let id =
                    str::from_utf8(id).map_err(|_| DecodeError::BadValue("deduplication id"))?;
                if seen.item_id >= self.state.first_id {
                    self.recent.note(id, seen);
                }
            }
            _ => return Err(DecodeError::BadValue("row")),
        }
        Ok(())
    }

    fn apply(&mut self, operation: &QueueOperation, moment: Moment) -> Option<QueueReply> {
        self.advance(moment.now_ms);
        if let QueueOperation::Dequeue(_) = operation
            && (moment.is_behind
                || self.items.next().is_empty()
                || self.items.in_flight() >= MAX_QUEUE_IN_FLIGHT)
        {
            return None;
        }
        let answer = self.carry_out(operation, moment);
        self.clean(if self.unclean.len() > MAX_UNCLEAN { MAX_ROWS } else { CLEANUP_BATCH });
        Some(answer)
    }

    fn is_in_line(operation: &QueueOperation) -> bool {
        matches!(operation, QueueOperation::Dequeue(_))
    }

    fn adds_data(operation: &QueueOperation) -> bool {
        matches!(operation, QueueOperation::Enqueue(_))
    }

    fn consumes(operation: &QueueOperation) -> bool {
        use QueueOperation::{Acknowledge, AcknowledgeAndDequeue, Dequeue, Extend};
        matches!(operation, Dequeue(_) | Acknowledge(_) | AcknowledgeAndDequeue(..) | Extend { .. })
    }

    fn refuse(&self, _: &QueueOperation, _: LogTime) -> QueueReply {
        QueueReply::Delivered { secret: Secret::NONE, item_ids: Vec::new() }
    }

    fn take_changes(&mut self) -> Vec<RowChange> {
        std::mem::take(&mut self.changes)
    }

    fn next_change_ms(&self, _now_ms: LogTime) -> Option<LogTime> {
        self.items.next_change_ms()
    }
}
