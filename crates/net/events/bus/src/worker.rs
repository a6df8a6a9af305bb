//! The task of one shard: takes the collected events and passes them to the adapter.
//!
//! Invariant: every event that the task takes settles exactly once, even if the adapter panics, the task is
//! aborted or its runtime shuts down.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use net_types::{Backoff, Guard, lock};
use rand_core::{OsRng, RngCore};

use crate::adapter::AdapterError;
use crate::batch::{Batch, Collected};
use crate::limits::{BUS_RETRY_MAX, BUS_RETRY_STEP};
use crate::ring::{Ring, Step};
use crate::shared::{Shared, Slot};

/// The worker of one shard. However it ends, begun or not, nothing stays uncounted.
pub(crate) struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) slot_index: u16,
    /// Tells it from workers of the same shard before it: one that was given up may still run for a moment,
    /// and its last batch may still arrive and must not pass for a later one.
    pub(crate) nonce: u64,
}

impl Drop for Worker {
    fn drop(&mut self) {
        if let Some(mut ring) = self.ring() {
            ring.abandon();
        }
        self.slot().settled.notify_waiters();
    }
}

impl Worker {
    fn slot(&self) -> &Slot {
        &self.shared.slots[usize::from(self.slot_index)]
    }

    /// The shard's ring, unless this worker was given up.
    fn ring(&self) -> Option<Guard<'_, Ring>> {
        Some(lock(&self.slot().ring)).filter(|ring| ring.worker == Some(self.nonce))
    }

    /// Stores the events of the shard until it is told to drain and is empty.
    pub(crate) async fn run(self) {
        let mut next = None;
        loop {
            let now = self.shared.now();
            let Some(step) = self.ring().map(|mut ring| ring.step(now)) else { return };
            match step {
                Step::Store(events) => self.store_all(&mut next, events).await,
                Step::WaitUntil(due) => {
                    let _ = tokio::time::timeout(due.since(now), self.slot().wake.notified()).await;
                }
                Step::Wait => self.slot().wake.notified().await,
                Step::End => return,
            }
        }
    }

    /// `next` is the sequence of the next batch, none until the adapter has said where the shard continues.
    async fn store_all(&self, next: &mut Option<u64>, collected: Collected) {
        let shared = &self.shared;
        let shard = self.slot_index;
        for events in collected.into_batches(shared.config.batch.max_size) {
            let mut batch = Batch { shard, nonce: self.nonce, first: 0, events };
            let stored = store(shared, &mut batch, next).await;
            *next = next.map(|first| first.saturating_add(batch.len() as u64));
            if let Err(reasons) = &stored {
                let reasons = reasons.join("; ");
                let loss = format!("{} events of shard {shard}: {reasons}", batch.len());
                tracing::warn!("the event bus lost {loss}");
                *lock(&shared.last_loss) = Some(loss);
            }
            if let Some(mut ring) = self.ring() {
                ring.settle(batch.len(), stored.is_ok());
            }
            self.slot().settled.notify_waiters();
        }
    }
}

/// Offers a batch until the adapter has it. The error names the reasons of the attempts.
async fn store(
    shared: &Shared,
    batch: &mut Batch,
    next: &mut Option<u64>,
) -> Result<(), Vec<String>> {
    let began = shared.now();
    let mut reasons = Vec::new();
    loop {
        match attempt(shared, batch, next).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let is_final = !matches!(error, AdapterError::Transient(_));
                reasons.push(error.to_string());
                let backoff = Backoff::new((BUS_RETRY_STEP, BUS_RETRY_MAX));
                let wait = backoff.after(reasons.len() as u32).jittered(OsRng.next_u64());
                if is_final || shared.now().since(began) + wait > shared.config.retry_time {
                    reasons.dedup();
                    return Err(reasons);
                }
                tokio::time::sleep(wait).await;
            }
        }
    }
}

async fn attempt(
    shared: &Shared,
    batch: &mut Batch,
    next: &mut Option<u64>,
) -> Result<(), AdapterError> {
    let adapter = &shared.adapter;
    let first = match *next {
        Some(first) => first,
        None => shared.call(async { adapter.resume(batch.shard).await }).await?,
    };
    // An attempt that fails may have stored some: these ids belong to this batch alone.
    batch.first = first;
    *next = Some(first);
    shared.call(async { adapter.on_batch(batch.clone()).await }).await
}

impl Shared {
    /// What a call of the adapter returns, in time and without a panic.
    pub(crate) async fn call<T>(
        &self,
        call: impl Future<Output = Result<T, AdapterError>>,
    ) -> Result<T, AdapterError> {
        let limit = self.config.adapter_timeout;
        match tokio::time::timeout(limit, AssertUnwindSafe(call).catch_unwind()).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(AdapterError::Fatal("the adapter panicked".into())),
            Err(_) => Err(AdapterError::Transient(format!("no answer within {limit:?}"))),
        }
    }
}
