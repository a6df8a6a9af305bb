//! What the requests about semaphores do. [`aspen_coordination::semaphore`] has the requests and their
//! guarantees.

use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_coordination::limits::MAX_SEMAPHORE_HOLDERS;
use aspen_coordination::semaphore::{
    Permits, SemaphoreAcquire, SemaphoreHolders, SemaphoreRelease, SemaphoreRenew, SemaphoreResult,
    SemaphoreStatus,
};
use bytes::Bytes;

use crate::executor::Executor;
use crate::lock::check_times;
use crate::machine::{Machine, Moment};
use crate::rows::{Objects, SEMAPHORES};

/// A semaphore.
#[derive(Default)]
pub(crate) struct Semaphore {
    capacity: u64,
    /// Some may have ended.
    holders: Vec<Permits>,
}

/// What can be done with it.
pub(crate) enum SemaphoreOperation {
    Acquire { holder: String, permits: u64, capacity: u64, ttl_ms: u64 },
    Renew { holder: String, ttl_ms: u64 },
    Release { holder: String, permits: u64 },
}

impl Semaphore {
    fn holders(&self, now_ms: LogTime) -> impl Iterator<Item = &Permits> {
        self.holders.iter().filter(move |permits| permits.deadline_ms > now_ms)
    }

    fn result(&self, is_success: bool, now_ms: LogTime) -> SemaphoreResult {
        let taken: u64 = self.holders(now_ms).map(|permits| permits.count).sum();
        let capacity = if taken == 0 { 0 } else { self.capacity };
        let available = capacity.saturating_sub(taken);
        let end = self.next_change_ms(now_ms).unwrap_or(now_ms);
        SemaphoreResult { is_success, capacity, available, retry_after_ms: end.ms_since(now_ms) }
    }

    fn own(&mut self, holder: &str, now_ms: LogTime) -> Option<&mut Permits> {
        let mut holders = self.holders.iter_mut();
        holders.find(|permits| permits.holder == holder && permits.deadline_ms > now_ms)
    }

    /// Whether a holder can have so many permits of the capacity now.
    fn has_capacity(&self, holder: &str, (permits, capacity): (u64, u64), moment: Moment) -> bool {
        let (own, others): (Vec<&Permits>, Vec<_>) =
            self.holders(moment.now_ms).partition(|permits| permits.holder == holder);
        let taken: u64 = others.iter().map(|permits| permits.count).sum();
        match own.first() {
            // A renewal takes nothing from waiting callers.
            Some(own) if permits <= own.count => true,
            _ if moment.is_behind => false,
            None if others.len() >= MAX_SEMAPHORE_HOLDERS => false,
            _ => permits <= capacity.saturating_sub(taken),
        }
    }
}

impl Machine for Semaphore {
    const TABLE: Objects = SEMAPHORES;
    type Operation = SemaphoreOperation;
    type Reply = SemaphoreResult;

    fn decode(state: Bytes, _: &Item) -> Result<Self, DecodeError> {
        let SemaphoreHolders { capacity, holders } = SemaphoreHolders::from_bytes(state)?;
        Ok(Self { capacity, holders })
    }

    fn encode(&self) -> Option<Bytes> {
        let capacity = self.capacity;
        let holders = self.holders.clone();
        (!holders.is_empty()).then(|| SemaphoreHolders { capacity, holders }.to_bytes())
    }

    fn lives_ms(&self, now_ms: LogTime) -> Option<u64> {
        self.holders.iter().map(|permits| permits.deadline_ms.ms_since(now_ms)).max()
    }

    fn apply(&mut self, operation: &SemaphoreOperation, moment: Moment) -> Option<SemaphoreResult> {
        let now_ms = moment.now_ms;
        let is_success = match operation {
            SemaphoreOperation::Acquire { holder, permits, capacity, ttl_ms } => {
                let is_held = self.holders(now_ms).next().is_some();
                if is_held && self.capacity != *capacity {
                    return Some(self.result(false, now_ms));
                }
                if !self.has_capacity(holder, (*permits, *capacity), moment) {
                    return None;
                }
                self.capacity = *capacity;
                self.holders.retain(|held| held.deadline_ms > now_ms && held.holder != *holder);
                let deadline_ms = now_ms.plus_ms(*ttl_ms);
                self.holders.push(Permits { holder: holder.clone(), count: *permits, deadline_ms });
                true
            }
            SemaphoreOperation::Renew { holder, ttl_ms } => {
                let own = self.own(holder, now_ms);
                own.map(|own| own.deadline_ms = now_ms.plus_ms(*ttl_ms)).is_some()
            }
            SemaphoreOperation::Release { holder, permits } => {
                let own = self.own(holder, now_ms);
                let is_holder = own
                    .map(|own| match permits {
                        0 => own.count = 0,
                        _ => own.count = own.count.saturating_sub(*permits),
                    })
                    .is_some();
                self.holders.retain(|held| held.count > 0);
                is_holder
            }
        };
        Some(self.result(is_success, now_ms))
    }

    fn refuse(&self, _: &SemaphoreOperation, now_ms: LogTime) -> SemaphoreResult {
        self.result(false, now_ms)
    }

    fn next_change_ms(&self, now_ms: LogTime) -> Option<LogTime> {
        self.holders(now_ms).map(|permits| permits.deadline_ms).min()
    }
}

type SemaphoreExecutor<S> = Executor<S, Semaphore>;

pub(crate) async fn acquire<S: KeyValueStore + Clone>(
    semaphores: Arc<SemaphoreExecutor<S>>,
    caller: Caller,
    SemaphoreAcquire { name, holder, permits, capacity, ttl_ms, timeout_ms }: SemaphoreAcquire,
) -> Result<SemaphoreResult, ApiError> {
    check_times(ttl_ms, timeout_ms)?;
    if !(1..=capacity).contains(&permits) {
        let text =
            format!("{permits} permits of a capacity of {capacity}; ask for 1 to {capacity}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let acquire = SemaphoreOperation::Acquire { holder, permits, capacity, ttl_ms };
    let result = semaphores.run(&name, caller.request_id, acquire, timeout_ms).await?;
    if !result.is_success && ![0, capacity].contains(&result.capacity) {
        let held = result.capacity;
        let text = format!(
            "the semaphore {name} is held with a capacity of {held}, not {capacity}; change it when it has no holder"
        );
        return Err(ApiError::new(ErrorCode::Conflict, text));
    }
    Ok(result)
}

pub(crate) async fn renew<S: KeyValueStore + Clone>(
    semaphores: Arc<SemaphoreExecutor<S>>,
    caller: Caller,
    SemaphoreRenew { name, holder, ttl_ms }: SemaphoreRenew,
) -> Result<SemaphoreResult, ApiError> {
    check_times(ttl_ms, 0)?;
    let renew = SemaphoreOperation::Renew { holder, ttl_ms };
    semaphores.run(&name, caller.request_id, renew, 0).await
}

pub(crate) async fn release<S: KeyValueStore + Clone>(
    semaphores: Arc<SemaphoreExecutor<S>>,
    caller: Caller,
    SemaphoreRelease { name, holder, permits }: SemaphoreRelease,
) -> Result<SemaphoreResult, ApiError> {
    let release = SemaphoreOperation::Release { holder, permits };
    semaphores.run(&name, caller.request_id, release, 0).await
}

pub(crate) async fn status<S: KeyValueStore + Clone>(
    semaphores: Arc<SemaphoreExecutor<S>>,
    _: Caller,
    SemaphoreStatus { name }: SemaphoreStatus,
) -> Result<SemaphoreHolders, ApiError> {
    let semaphore = semaphores.inspect(&name).await?;
    let now_ms = semaphores.member.log_time();
    let holders: Vec<_> = semaphore.holders(now_ms).cloned().collect();
    let capacity = if holders.is_empty() { 0 } else { semaphore.capacity };
    Ok(SemaphoreHolders { capacity, holders })
}
