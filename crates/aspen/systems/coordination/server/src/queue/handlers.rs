//! Request handlers for queues.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_api::kv::{BatchRead, Consistency};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, RequestId, invalid};
use aspen_coordination::keys::object_key;
use aspen_coordination::limits::{
    MAX_COORDINATION_WAIT, MAX_HOLD, MAX_QUEUE_BATCH, MAX_QUEUE_BATCH_BYTES,
};
use aspen_coordination::queue::{
    Delivered, ItemState, ItemsMoved, QueueAck, QueueAckAndDequeue, QueueAcknowledged,
    QueueAdvanced, QueueCreate, QueueCreated, QueueDelete, QueueDeleted, QueueDequeue,
    QueueDequeued, QueueEnqueue, QueueEnqueued, QueueExtend, QueueItem, QueueNack, QueuePeek,
    QueuePeeked, QueuePurge, QueueRedrive, QueueStatus, QueueStatusResult, Receipt, ReceiptResult,
    Secret,
};
use bytes::Bytes;

use super::item::Row;
use super::machine::{Demand, QueueOperation, QueueReply};
use super::state::{Queue, row_names};
use crate::executor::Executor;
use crate::limits::{MAX_QUEUE_ITEMS, MAX_QUEUE_LIFE};
use crate::rows::{QUEUES, row_key};

type Queues<S> = Arc<Executor<S, Queue>>;

/// Time for which a request waits until the rows of removed items are deleted. The deletion continues after it.
const CLEAN_UP: Duration = Duration::from_secs(10);

/// `INVALID_REQUEST` unless `value` is from `least` to `most`.
fn check(what: &str, value: u64, least: u64, most: u64) -> Result<(), ApiError> {
    if (least..=most).contains(&value) {
        Ok(())
    } else {
        Err(invalid(format!("the {what} is {value}; it must be {least} to {most}")))
    }
}

fn check_visibility(timeout_ms: u64) -> Result<(), ApiError> {
    check("visibility timeout in ms", timeout_ms, 1, MAX_HOLD.as_millis() as u64)
}

fn check_life(ttl_ms: Option<u64>, delay_ms: u64) -> Result<(), ApiError> {
    let most = MAX_QUEUE_LIFE.as_millis() as u64;
    check("time to live in ms", ttl_ms.unwrap_or(1), 1, most)?;
    check("delay in ms", delay_ms, 0, most)
}

/// The error in an answer that is not the expected one.
fn refusal(answer: &QueueReply) -> ApiError {
    match answer {
        QueueReply::Full {} => {
            let text = format!(
                "the queue is full: it holds {MAX_QUEUE_ITEMS} items or deduplication ids; consume items, or \
                 purge the dead letters"
            );
            ApiError::new(ErrorCode::Conflict, text)
        }
        QueueReply::TooLarge {} => {
            let text = "the items are too large to acknowledge them together; use several requests";
            ApiError::new(ErrorCode::TooLarge, text)
        }
        _ => ApiError::new(ErrorCode::InternalError, "the queue gave an unexpected answer"),
    }
}

/// Runs an operation that succeeds or is without effect.
async fn succeeds<S: KeyValueStore + Clone>(
    queues: &Queues<S>,
    name: &Key,
    id: Option<RequestId>,
    operation: QueueOperation,
) -> Result<bool, ApiError> {
    match queues.run(name, id, operation, 0).await? {
        QueueReply::Done { is_success } => Ok(is_success),
        other => Err(refusal(&other)),
    }
}

/// Runs one step of a long operation. Returns how many items it moved, and how many are left.
async fn step<S: KeyValueStore + Clone>(
    queues: &Queues<S>,
    name: &Key,
    id: Option<RequestId>,
    operation: QueueOperation,
) -> Result<(u64, u64), ApiError> {
    match queues.run(name, id, operation, 0).await? {
        QueueReply::Step { count, left } => Ok((count, left)),
        other => Err(refusal(&other)),
    }
}

/// Deletes the rows of removed items. The items are gone already, so the caller need not wait for the end.
async fn clean_up<S: KeyValueStore + Clone>(queues: &Queues<S>, name: &Key) {
    let queues = queues.clone();
    let name = name.clone();
    let cleaning = net_task::spawn(async move {
        while let Ok((_, 1..)) = step(&queues, &name, None, QueueOperation::Clean).await {}
    });
    // Later operations delete what is left.
    let _ = tokio::time::timeout(CLEAN_UP, cleaning).await;
}

/// Moves or removes all present dead letters, step by step.
async fn move_dead<S: KeyValueStore + Clone>(
    queues: &Queues<S>,
    name: &Key,
    id: Option<RequestId>,
    is_removal: bool,
) -> Result<ItemsMoved, ApiError> {
    let operation = || QueueOperation::MoveDead { is_removal };
    let (mut count, mut left) = step(queues, name, id, operation()).await?;
    while left > 0 {
        let (moved, _) = step(queues, name, None, operation()).await?;
        if moved == 0 {
            break;
        }
        count += moved;
        left = left.saturating_sub(moved);
    }
    Ok(ItemsMoved { count })
}

/// The rows and payloads of items, as this node has them; `None` for each deleted item.
async fn read_items<S: KeyValueStore>(
    store: &S,
    name: &Key,
    item_ids: &[u64],
) -> Result<Vec<Option<(Row, Bytes)>>, ApiError> {
    if item_ids.is_empty() {
        return Ok(Vec::new());
    }
    let queue = object_key(&QUEUES, name)?;
    let names = item_ids.iter().flat_map(|id| row_names(*id));
    let keys = names.map(|name| row_key(&queue, &name)).collect();
    let read = BatchRead { keys, consistency: Consistency::Stale, revision: None };
    let mut values = store.batch_read(read.clone()).await?.items;
    if values.contains(&None) {
        // Another node may lead by now, and this one may lag behind what it has just changed.
        let read = BatchRead { consistency: Consistency::Linearizable, ..read };
        values = store.batch_read(read).await?.items;
    }
    let read = values.chunks(2).map(|pair| match pair {
        [Some(row), Some(payload)] => {
            Ok(Some((Row::from_bytes(row.value.clone())?, payload.value.clone())))
        }
        _ => Ok(None),
    });
    read.collect()
}

pub(crate) async fn create<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueCreate { name, settings }: QueueCreate,
) -> Result<QueueCreated, ApiError> {
    check_visibility(settings.visibility_timeout_ms)?;
    check_life(settings.ttl_ms, 0)?;
    let create = QueueOperation::Create(settings);
    let was_created = succeeds(&queues, &name, caller.request_id, create).await?;
    Ok(QueueCreated { was_created })
}

pub(crate) async fn delete<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueDelete { name }: QueueDelete,
) -> Result<QueueDeleted, ApiError> {
    let was_deleted = succeeds(&queues, &name, caller.request_id, QueueOperation::Delete).await?;
    clean_up(&queues, &name).await;
    Ok(QueueDeleted { was_deleted })
}

pub(crate) async fn enqueue<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueEnqueue { name, items }: QueueEnqueue,
) -> Result<QueueEnqueued, ApiError> {
    check("number of items", items.len() as u64, 1, MAX_QUEUE_BATCH as u64)?;
    items.iter().try_for_each(|item| check_life(item.ttl_ms, item.delay_ms))?;
    let bytes: usize = items.iter().map(|item| item.payload.len()).sum();
    if bytes > MAX_QUEUE_BATCH_BYTES {
        let text = format!(
            "the payloads have {bytes} bytes; one request can have {MAX_QUEUE_BATCH_BYTES}; send them in several"
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    match queues.run(&name, caller.request_id, QueueOperation::Enqueue(items), 0).await? {
        QueueReply::Enqueued { items } => Ok(QueueEnqueued { items }),
        other => Err(refusal(&other)),
    }
}

pub(crate) async fn dequeue<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    request: QueueDequeue,
) -> Result<QueueDequeued, ApiError> {
    let QueueDequeue { name, consumer, max_items, visibility_timeout_ms, wait_ms } = request;
    check("wait in ms", wait_ms, 0, MAX_COORDINATION_WAIT.as_millis() as u64)?;
    let operation = QueueOperation::Dequeue(demand(consumer, max_items, visibility_timeout_ms)?);
    let (secret, item_ids) = match queues.run(&name, caller.request_id, operation, wait_ms).await? {
        QueueReply::Delivered { secret, item_ids } => (secret, item_ids),
        other => return Err(refusal(&other)),
    };
    Ok(QueueDequeued { items: read_delivered(&queues.store, &name, secret, item_ids).await? })
}

fn demand(consumer: String, max_items: u32, timeout_ms: Option<u64>) -> Result<Demand, ApiError> {
    check("number of items", max_items.into(), 1, MAX_QUEUE_BATCH as u64)?;
    check_visibility(timeout_ms.unwrap_or(1))?;
    Ok(Demand { consumer, max_items: max_items as usize, timeout_ms, secret: Secret::draw()? })
}

/// The items of a delivery, with their payloads.
async fn read_delivered<S: KeyValueStore>(
    store: &S,
    name: &Key,
    secret: Secret,
    item_ids: Vec<u64>,
) -> Result<Vec<Delivered>, ApiError> {
    let items = read_items(store, name, &item_ids).await?;
    let delivered = item_ids.into_iter().zip(items).filter_map(|(item_id, item)| {
        // The answer to a repeated request may come when others have had the item.
        let is_held = |row: &Row| {
            row.secret == secret && matches!(row.info.state, ItemState::InFlight { .. })
        };
        let (row, payload) = item.filter(|(row, _)| is_held(row))?;
        let receipt = Receipt { item_id, secret: secret.clone() };
        Some(Delivered { receipt, item: QueueItem { item_id, info: row.info, payload } })
    });
    Ok(delivered.collect())
}

pub(crate) async fn acknowledge<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueAck { name, receipts }: QueueAck,
) -> Result<QueueAcknowledged, ApiError> {
    check("number of receipts", receipts.len() as u64, 1, MAX_QUEUE_BATCH as u64)?;
    let acknowledge = QueueOperation::Acknowledge(receipts);
    match queues.run(&name, caller.request_id, acknowledge, 0).await? {
        QueueReply::Acknowledged { were_removed } => Ok(QueueAcknowledged { were_removed }),
        other => Err(refusal(&other)),
    }
}

pub(crate) async fn acknowledge_and_dequeue<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    request: QueueAckAndDequeue,
) -> Result<QueueAdvanced, ApiError> {
    let QueueAckAndDequeue { name, receipts, consumer, max_items, visibility_timeout_ms } = request;
    check("number of receipts", receipts.len() as u64, 1, MAX_QUEUE_BATCH as u64)?;
    let demand = demand(consumer, max_items, visibility_timeout_ms)?;
    let operation = QueueOperation::AcknowledgeAndDequeue(receipts, demand);
    match queues.run(&name, caller.request_id, operation, 0).await? {
        QueueReply::Advanced { were_removed, secret, item_ids } => {
            let items = read_delivered(&queues.store, &name, secret, item_ids).await?;
            Ok(QueueAdvanced { acknowledged: QueueAcknowledged { were_removed }, items })
        }
        other => Err(refusal(&other)),
    }
}

pub(crate) async fn give_back<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueNack { name, receipt, verdict, delay_ms, error }: QueueNack,
) -> Result<ReceiptResult, ApiError> {
    check_life(None, delay_ms)?;
    let give_back = QueueOperation::GiveBack { receipt, verdict, delay_ms, error };
    let is_success = succeeds(&queues, &name, caller.request_id, give_back).await?;
    Ok(ReceiptResult { is_success })
}

pub(crate) async fn extend<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueExtend { name, receipt, visibility_timeout_ms: timeout_ms }: QueueExtend,
) -> Result<ReceiptResult, ApiError> {
    check_visibility(timeout_ms)?;
    let extend = QueueOperation::Extend { receipt, timeout_ms };
    let is_success = succeeds(&queues, &name, caller.request_id, extend).await?;
    Ok(ReceiptResult { is_success })
}

pub(crate) async fn peek<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    _: Caller,
    QueuePeek { name, part, after, limit }: QueuePeek,
) -> Result<QueuePeeked, ApiError> {
    check("number of items", limit.into(), 1, MAX_QUEUE_BATCH as u64)?;
    let list = QueueOperation::List { part, after, limit: limit as usize };
    let (listed, is_truncated) = match queues.run(&name, None, list, 0).await? {
        QueueReply::Listed { items, is_truncated } => (items, is_truncated),
        other => return Err(refusal(&other)),
    };
    let item_ids: Vec<_> = listed.iter().map(|item| item.item_id).collect();
    let stored = read_items(&queues.store, &name, &item_ids).await?;
    let items = listed.into_iter().zip(stored).filter_map(|(listed, stored)| {
        let (_, payload) = stored?;
        // The row does not say what time has done to the item since.
        Some(QueueItem { item_id: listed.item_id, info: listed.info, payload })
    });
    Ok(QueuePeeked { items: items.collect(), is_truncated })
}

pub(crate) async fn status<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    _: Caller,
    QueueStatus { name }: QueueStatus,
) -> Result<QueueStatusResult, ApiError> {
    match queues.run(&name, None, QueueOperation::Status, 0).await? {
        QueueReply::Status { status } => Ok(status),
        other => Err(refusal(&other)),
    }
}

pub(crate) async fn redrive<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueueRedrive { name, item_id }: QueueRedrive,
) -> Result<ItemsMoved, ApiError> {
    let id = caller.request_id;
    let Some(item_id) = item_id else { return move_dead(&queues, &name, id, false).await };
    let is_back = succeeds(&queues, &name, id, QueueOperation::RedriveOne(item_id)).await?;
    Ok(ItemsMoved { count: is_back.into() })
}

pub(crate) async fn purge<S: KeyValueStore + Clone>(
    queues: Queues<S>,
    caller: Caller,
    QueuePurge { name, is_dead_only }: QueuePurge,
) -> Result<ItemsMoved, ApiError> {
    if is_dead_only {
        return move_dead(&queues, &name, caller.request_id, true).await;
    }
    let (count, _) = step(&queues, &name, caller.request_id, QueueOperation::Purge).await?;
    clean_up(&queues, &name).await;
    Ok(ItemsMoved { count })
}
