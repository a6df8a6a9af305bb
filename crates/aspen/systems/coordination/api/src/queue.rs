//! Queues: each item goes to one consumer at a time, until one of them acknowledges it.
//!
//! An item is ready, delayed, in flight, a dead letter, or gone. Consumers get ready items in the order of
//! their ids, which is the order of arrival. An item in flight belongs to one consumer, who has a receipt for
//! it. If the consumer does not acknowledge it in time, the item returns to its position and the receipt is
//! worthless.
//!
//! Invariants: a receipt that works is that of the last delivery; of a group, one item at a time is in
//! flight, and always the first; an id is never used again while anything of its item is stored.

mod item;
mod receipt;
mod requests;

pub use item::{DeadReason, ItemInfo, ItemState};
pub use receipt::{Receipt, Secret};
pub use requests::{
    Delivered, Enqueued, ItemsMoved, NewItem, QueueAck, QueueAckAndDequeue, QueueAcknowledged,
    QueueAdvanced, QueueCreate, QueueCreated, QueueDelete, QueueDeleted, QueueDequeue,
    QueueDequeued, QueueEnqueue, QueueEnqueued, QueueExtend, QueueItem, QueueNack, QueuePart,
    QueuePeek, QueuePeeked, QueuePurge, QueueRedrive, QueueSettings, QueueStatus,
    QueueStatusResult, ReceiptResult, Verdict, each_request,
};
