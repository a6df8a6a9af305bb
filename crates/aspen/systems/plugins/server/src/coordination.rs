//! The operations of `service_execute`: JSON of a plugin becomes a request for a counter, a lock or the like.
//!
//! Invariants: an operation reaches only the name that the plugin's host has checked; it uses the plugin's
//! quotas; an unknown parameter is an error.

use aspen_api::service::Others;
use aspen_api::{ApiError, Key, invalid};
use aspen_coordination::counter::{
    CounterAdd, CounterDelete, CounterGet, CounterSet, CounterSubtract,
};
use aspen_coordination::limiter::{Rate, RateAcquire};
use aspen_coordination::lock::{LockAcquire, LockRelease, LockRenew};
use aspen_coordination::queue::{NewItem, QueueAck, QueueDequeue, QueueEnqueue, QueueStatus};
use aspen_coordination::sequence::SequenceNext;
use aspen_wasm_guest_sdk::Data;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::host::ask_leader;
use crate::limits::MAX_PLUGIN_LOCK_WAIT;

/// One variant for each of [`aspen_plugin_api::SERVICES`].
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Operation {
    Counter(Counter),
    Lock(Lock),
    Queue(Queue),
    RateLimit(RateLimit),
    Sequence(Sequence),
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Counter {
    Get {},
    Add { amount: u64 },
    Subtract { amount: u64 },
    Set { value: u64 },
    Delete {},
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Lock {
    Acquire { holder: String, ttl_ms: u64, wait_ms: Option<u64> },
    Renew { fencing_token: u64, ttl_ms: u64 },
    Release { fencing_token: u64 },
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Queue {
    Enqueue { payload: Data, delay_ms: Option<u64>, deduplication_id: Option<String> },
    Dequeue { visibility_timeout_ms: Option<u64> },
    Ack { receipt: String },
    Status {},
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum RateLimit {
    Acquire { capacity: u64, refill: u64, interval_ms: u64, tokens: Option<u64> },
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Sequence {
    Next {},
}

/// Runs an operation for the current team. Its JSON is `{SERVICE: {OPERATION: PARAMETERS}}`.
pub(crate) async fn run(
    others: &Others,
    plugin: &str,
    name: Key,
    operation: &str,
) -> Result<Value, ApiError> {
    match crate::json::read(operation.as_bytes()).map_err(invalid)? {
        Operation::Counter(operation) => counter(others, name, operation).await,
        Operation::Lock(operation) => lock(others, name, operation).await,
        Operation::Queue(operation) => queue(others, plugin, name, operation).await,
        Operation::RateLimit(operation) => rate_limit(others, name, operation).await,
        Operation::Sequence(Sequence::Next {}) => {
            let next = ask_leader(others, &SequenceNext { name }).await?;
            Ok(json!({ "value": next.start }))
        }
    }
}

async fn counter(others: &Others, name: Key, operation: Counter) -> Result<Value, ApiError> {
    let counted = match operation {
        Counter::Get {} => ask_leader(others, &CounterGet { name }).await?,
        Counter::Add { amount } => ask_leader(others, &CounterAdd { name, amount }).await?,
        Counter::Subtract { amount } => {
            ask_leader(others, &CounterSubtract { name, amount }).await?
        }
        Counter::Set { value } => ask_leader(others, &CounterSet { name, value }).await?,
        Counter::Delete {} => {
            let deleted = ask_leader(others, &CounterDelete { name, is_signed: false }).await?;
            return Ok(json!({ "was_deleted": deleted.was_deleted }));
        }
    };
    Ok(json!({ "value": counted.value }))
}

async fn lock(others: &Others, name: Key, operation: Lock) -> Result<Value, ApiError> {
    let result = match operation {
        Lock::Acquire { holder, ttl_ms, wait_ms } => {
            let timeout_ms = wait_ms.unwrap_or(0);
            let most = MAX_PLUGIN_LOCK_WAIT.as_millis();
            if u128::from(timeout_ms) > most {
                return Err(invalid(format!("use wait_ms up to {most}, and try again if needed")));
            }
            let note = String::new();
            ask_leader(others, &LockAcquire { name, holder, note, ttl_ms, timeout_ms }).await?
        }
        Lock::Renew { fencing_token, ttl_ms } => {
            ask_leader(others, &LockRenew { name, fencing_token, ttl_ms }).await?
        }
        Lock::Release { fencing_token } => {
            ask_leader(others, &LockRelease { name, fencing_token }).await?
        }
    };
    let token = result.held.filter(|_| result.is_success).map(|held| held.fencing_token);
    Ok(json!({ "is_success": result.is_success, "fencing_token": token }))
}

async fn queue(
    others: &Others,
    plugin: &str,
    name: Key,
    operation: Queue,
) -> Result<Value, ApiError> {
    Ok(match operation {
        Queue::Enqueue { payload, delay_ms, deduplication_id } => {
            let payload = payload.0.into();
            let delay_ms = delay_ms.unwrap_or(0);
            let item = NewItem { payload, ttl_ms: None, delay_ms, group: None, deduplication_id };
            let item =
                ask_leader(others, &QueueEnqueue { name, items: vec![item] }).await?.items.pop();
            item.map(|it| json!({ "item_id": it.item_id, "is_duplicate": it.is_duplicate })).into()
        }
        Queue::Dequeue { visibility_timeout_ms } => {
            let consumer = format!("plugin {plugin}");
            let take =
                QueueDequeue { name, consumer, max_items: 1, visibility_timeout_ms, wait_ms: 0 };
            let Some(taken) = ask_leader(others, &take).await?.items.pop() else {
                return Ok(Value::Null);
            };
            json!({
                "receipt": taken.receipt.to_string(),
                "payload": Data::from(&taken.item.payload[..]),
                "attempts": taken.item.info.attempts,
            })
        }
        Queue::Ack { receipt } => {
            let done =
                ask_leader(others, &QueueAck { name, receipts: vec![receipt.parse()?] }).await?;
            json!({ "is_success": done.were_removed == [true] })
        }
        Queue::Status {} => {
            let it = ask_leader(others, &QueueStatus { name }).await?;
            json!({ "ready": it.ready, "delayed": it.delayed, "in_flight": it.in_flight, "dead": it.dead })
        }
    })
}

async fn rate_limit(others: &Others, name: Key, operation: RateLimit) -> Result<Value, ApiError> {
    let RateLimit::Acquire { capacity, refill, interval_ms, tokens } = operation;
    let rate = Rate { capacity, refill, interval_ms };
    let tokens = tokens.unwrap_or(1);
    let result = ask_leader(others, &RateAcquire { name, tokens, timeout_ms: 0, rate }).await?;
    Ok(json!({ "is_success": result.is_success, "retry_after_ms": result.retry_after_ms }))
}
