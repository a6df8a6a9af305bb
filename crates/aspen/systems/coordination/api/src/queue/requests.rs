//! The requests about queues, and their answers.

use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_api::{Action, Key, Kind, Needs, Over, family, numbers, record, request};
use bytes::Bytes;

use super::item::ItemInfo;
use super::receipt::Receipt;
use crate::counter::read_and_write;
use crate::limits::{
    MAX_HOLDER_BYTES, MAX_QUEUE_BATCH, MAX_QUEUE_ERROR_BYTES, MAX_QUEUE_LABEL_BYTES,
};

numbers! {
    /// Which items of a queue a request lists.
    pub enum QueuePart {
        /// The items that the next consumers get.
        Next = 1,
        /// All items but dead letters.
        Live = 2,
        /// The dead letters.
        Dead = 3,
    }

    /// What happens to an item that a consumer gives back.
    pub enum Verdict {
        /// It is delivered again, unless it was delivered too often.
        Retry = 1,
        /// It becomes a dead letter.
        Reject = 2,
        /// It is delivered again, and this delivery does not count.
        Release = 3,
    }
}

record! {
    /// How a queue treats its items.
    pub struct QueueSettings {
        /// Time for which a consumer has an item unless it extends it, 1 ms to an hour.
        pub visibility_timeout_ms: u64,
        /// Time after which items are dropped, at most seven days; absent keeps them.
        pub ttl_ms: Option<u64>,
        /// Deliveries after which an item becomes a dead letter; 0 allows any number.
        pub max_attempts: u32,
    }

    /// An item to enqueue.
    pub struct NewItem {
        /// What the consumer gets, at most 1.5 MiB.
        pub payload: Bytes [MAX_VALUE_BYTES],
        /// Time after which the item is dropped; absent uses the queue's.
        pub ttl_ms: Option<u64>,
        /// Time until the item is ready, at most seven days.
        pub delay_ms: u64,
        /// Items of a group are delivered in order, one at a time.
        pub group: Option<String> [MAX_QUEUE_LABEL_BYTES],
        /// A second item with this id is ignored for five minutes.
        pub deduplication_id: Option<String> [MAX_QUEUE_LABEL_BYTES],
    }

    /// An item that was enqueued.
    pub struct Enqueued {
        /// Its id. Later items have larger ones.
        pub item_id: u64,
        /// Whether an earlier item had the same deduplication id, so that nothing was added.
        pub is_duplicate: bool,
    }

    /// An item with its payload.
    pub struct QueueItem {
        /// Its id.
        pub item_id: u64,
        /// Its state, attempts and times.
        pub info: ItemInfo,
        /// The enqueued bytes.
        pub payload: Bytes [MAX_VALUE_BYTES],
    }

    /// An item that a consumer got.
    pub struct Delivered {
        /// Proves to the queue which delivery the consumer means.
        pub receipt: Receipt,
        /// The item.
        pub item: QueueItem,
    }

    /// The answer to [`QueueCreate`].
    pub struct QueueCreated {
        /// Whether there was no such queue. An existing queue keeps its settings.
        pub was_created: bool,
    }

    /// The answer to [`QueueDelete`].
    pub struct QueueDeleted {
        /// Whether there was such a queue.
        pub was_deleted: bool,
    }

    /// The answer to [`QueueEnqueue`].
    pub struct QueueEnqueued {
        /// One element for each item of the request.
        pub items: Vec<Enqueued> [MAX_QUEUE_BATCH],
    }

    /// The answer to [`QueueDequeue`].
    pub struct QueueDequeued {
        /// The items, in the order of their ids; none if nothing was ready in time.
        pub items: Vec<Delivered> [MAX_QUEUE_BATCH],
    }

    /// The answer to [`QueueAck`].
    pub struct QueueAcknowledged {
        /// For each receipt whether the item was still this consumer's, and so was removed.
        pub were_removed: Vec<bool> [MAX_QUEUE_BATCH],
    }

    /// The answer to [`QueueAckAndDequeue`].
    pub struct QueueAdvanced {
        /// What became of the receipts.
        pub acknowledged: QueueAcknowledged,
        /// The next items, in the order of their ids; none if no item is ready for this consumer.
        pub items: Vec<Delivered> [MAX_QUEUE_BATCH],
    }

    /// The answer to [`QueueNack`] and [`QueueExtend`].
    pub struct ReceiptResult {
        /// Whether the item was still this consumer's. If not, nothing has changed.
        pub is_success: bool,
    }

    /// The answer to [`QueuePeek`].
    pub struct QueuePeeked {
        /// The items, in the order of their ids.
        pub items: Vec<QueueItem> [MAX_QUEUE_BATCH],
        /// Whether there are more behind them.
        pub is_truncated: bool,
    }

    /// The answer to [`QueueStatus`].
    pub struct QueueStatusResult {
        /// The queue's settings; absent if there is no such queue.
        pub settings: Option<QueueSettings>,
        /// Items that consumers can have, now or after others of their group.
        pub ready: u64,
        /// Items that become ready later.
        pub delayed: u64,
        /// Items that consumers have.
        pub in_flight: u64,
        /// Dead letters.
        pub dead: u64,
        /// Items that were enqueued since the queue was created.
        pub total_enqueued: u64,
        /// Items that were acknowledged since then.
        pub total_acknowledged: u64,
    }

    /// The answer to requests that move or remove items.
    pub struct ItemsMoved {
        /// How many.
        pub count: u64,
    }
}

request! {
    /// Creates a queue. Queues that are not created have default settings from their first item on.
    pub struct QueueCreate {
        /// The queue's name.
        pub name: Key,
        /// Its settings.
        pub settings: QueueSettings,
    }
    number: family::COORDINATION, 40;
    reply: QueueCreated;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Write, Over::Name(&queue.name));

    /// Deletes a queue with all its items.
    pub struct QueueDelete {
        /// The queue's name.
        pub name: Key,
    }
    number: family::COORDINATION, 41;
    reply: QueueDeleted;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Delete, Over::Name(&queue.name));
    audit: |it| format!("remove the queue {}", it.name);

    /// Adds items, all or none.
    pub struct QueueEnqueue {
        /// The queue's name.
        pub name: Key,
        /// 1 to 100 items with payloads of at most 3 MiB.
        pub items: Vec<NewItem> [MAX_QUEUE_BATCH],
    }
    number: family::COORDINATION, 42;
    reply: QueueEnqueued;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Write, Over::Name(&queue.name));

    /// Takes the next items. Consumers that wait get items in order of arrival.
    pub struct QueueDequeue {
        /// The queue's name.
        pub name: Key,
        /// A name for the consumer, for people who look at the queue.
        pub consumer: String [MAX_HOLDER_BYTES],
        /// The most items to take, 1 to 100. Payloads of more than 3 MiB end the batch early.
        pub max_items: u32,
        /// Time for which the consumer has the items unless it extends it; absent uses the queue's.
        pub visibility_timeout_ms: Option<u64>,
        /// How long to wait for the first item, at most five minutes; 0 tries once.
        pub wait_ms: u64,
    }
    number: family::COORDINATION, 43;
    reply: QueueDequeued;
    kind: |_| Kind::Write;
    needs: |queue| read_and_write(&queue.name);
    waits: |queue| queue.wait_ms;

    /// Removes items that a consumer is done with.
    pub struct QueueAck {
        /// The queue's name.
        pub name: Key,
        /// The receipts of 1 to 100 deliveries. Their payloads have at most 6 MiB, unless it is one.
        pub receipts: Vec<Receipt> [MAX_QUEUE_BATCH],
    }
    number: family::COORDINATION, 44;
    reply: QueueAcknowledged;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Write, Over::Name(&queue.name));

    /// Gives an item back.
    pub struct QueueNack {
        /// The queue's name.
        pub name: Key,
        /// The receipt of the delivery.
        pub receipt: Receipt,
        /// What happens to the item.
        pub verdict: Verdict,
        /// Time until it is ready again, at most seven days.
        pub delay_ms: u64,
        /// Why the consumer failed.
        pub error: Option<String> [MAX_QUEUE_ERROR_BYTES],
    }
    number: family::COORDINATION, 45;
    reply: ReceiptResult;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Write, Over::Name(&queue.name));

    /// Keeps an item for longer: the consumer's time starts again.
    pub struct QueueExtend {
        /// The queue's name.
        pub name: Key,
        /// The receipt of the delivery.
        pub receipt: Receipt,
        /// The time from now on, 1 ms to an hour.
        pub visibility_timeout_ms: u64,
    }
    number: family::COORDINATION, 46;
    reply: ReceiptResult;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Write, Over::Name(&queue.name));

    /// Lists items and changes nothing.
    pub struct QueuePeek {
        /// The queue's name.
        pub name: Key,
        /// Which items.
        pub part: QueuePart,
        /// The id behind which the list begins; 0 for the first page.
        pub after: u64,
        /// The most items to list, 1 to 100. Payloads of more than 3 MiB end the list early.
        pub limit: u32,
    }
    number: family::COORDINATION, 47;
    reply: QueuePeeked;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |queue| Needs::right(Action::Read, Over::Name(&queue.name));
    next: |peek, page| page.items.last().filter(|_| page.is_truncated).map(|last| Self {
        after: last.item_id,
        ..peek.clone()
    });

    /// Counts the items of a queue.
    pub struct QueueStatus {
        /// The queue's name.
        pub name: Key,
    }
    number: family::COORDINATION, 48;
    reply: QueueStatusResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |queue| Needs::right(Action::Read, Over::Name(&queue.name));

    /// Returns dead letters to the queue, each to its position and as if it had never been delivered.
    pub struct QueueRedrive {
        /// The queue's name.
        pub name: Key,
        /// The item; absent means all dead letters. An item that is back already counts too.
        pub item_id: Option<u64>,
    }
    number: family::COORDINATION, 49;
    reply: ItemsMoved;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Write, Over::Name(&queue.name));

    /// Removes all items of a queue, or its dead letters alone.
    pub struct QueuePurge {
        /// The queue's name.
        pub name: Key,
        /// Whether only dead letters are removed.
        pub is_dead_only: bool,
    }
    number: family::COORDINATION, 50;
    reply: ItemsMoved;
    kind: |_| Kind::Write;
    needs: |queue| Needs::right(Action::Delete, Over::Name(&queue.name));
    audit: |it| format!("purge the queue {}", it.name);

    /// Removes items that a consumer is done with, and takes the next items, in one write.
    ///
    /// It never waits, so the acknowledgement is not delayed. It takes no items while other consumers wait.
    /// If it returns none, wait with [`QueueDequeue`].
    pub struct QueueAckAndDequeue {
        /// The queue's name.
        pub name: Key,
        /// The receipts, as in [`QueueAck`]. A receipt that has expired does not keep the next items back.
        pub receipts: Vec<Receipt> [MAX_QUEUE_BATCH],
        /// A name for the consumer, for people who look at the queue.
        pub consumer: String [MAX_HOLDER_BYTES],
        /// The most items to take, 1 to 100. Payloads of more than 3 MiB end the batch early.
        pub max_items: u32,
        /// Time for which the consumer has the items unless it extends it; absent uses the queue's.
        pub visibility_timeout_ms: Option<u64>,
    }
    number: family::COORDINATION, 52;
    reply: QueueAdvanced;
    kind: |_| Kind::Write;
    needs: |queue| read_and_write(&queue.name);
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self { visibility_timeout_ms: 30_000, ttl_ms: None, max_attempts: 3 }
    }
}

impl QueueAcknowledged {
    /// Whether all items were removed.
    pub fn is_success(&self) -> bool {
        self.were_removed.iter().all(|was_removed| *was_removed)
    }
}

impl NewItem {
    /// An item with nothing but a payload.
    pub fn new(payload: impl Into<Bytes>) -> Self {
        let group = None;
        let deduplication_id = None;
        Self { payload: payload.into(), ttl_ms: None, delay_ms: 0, group, deduplication_id }
    }
}
