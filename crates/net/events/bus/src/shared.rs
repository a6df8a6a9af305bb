//! The state that the producers, workers and consumers of a bus share.
//!
//! Invariants:
//! - A producer finds its shard with one atomic read, and takes only that shard's lock.
//! - A draining shard accepts no events; its lock decides.
//! - The first `active` slots hold the shards that accept events.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, TryLockError};
use std::time::Instant as Clock;

use net_types::{Guard, Instant, lock};
use rand_core::{OsRng, RngCore};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::adapter::Adapter;
use crate::bus::Stats;
use crate::config::BusConfig;
use crate::ring::{Counts, IngestError, Ring, ShardState};
use crate::scale::Scaler;
use crate::worker::Worker;

/// The slot of one shard, alone on its cache lines.
#[repr(align(128))]
pub(crate) struct Slot {
    pub(crate) ring: Mutex<Ring>,
    /// Tells the worker that there is something to do.
    pub(crate) wake: Notify,
    /// Tells others that events have settled or that the worker has ended.
    pub(crate) settled: Notify,
}

/// What changes the number of shards.
pub(crate) struct Control {
    pub(crate) scaler: Scaler,
    workers: Vec<AbortHandle>,
    pub(crate) is_shut: bool,
}

pub(crate) struct Shared {
    pub(crate) config: BusConfig,
    pub(crate) adapter: Arc<dyn Adapter>,
    pub(crate) slots: Vec<Slot>,
    pub(crate) active: AtomicUsize,
    /// Shards that have or had events, here or in the backend.
    pub(crate) held: AtomicU16,
    pub(crate) was_lossy: AtomicBool,
    pub(crate) control: Mutex<Control>,
    pub(crate) last_loss: Mutex<Option<String>>,
    runtime: Handle,
    started: Clock,
    /// When the bus was started, since 1970.
    origin: Instant,
}

/// The number of shards cannot be changed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScaleError {
    /// It is at its bound.
    #[error("the event bus has as many shards as it may, or as few")]
    Bound,
    /// The next shard to start is still storing its earlier events.
    #[error("the shard is still draining")]
    Draining,
    /// The bus is shut down.
    #[error("the event bus is shut down")]
    Shut,
}

impl Shared {
    pub(crate) fn new(config: BusConfig, adapter: Arc<dyn Adapter>) -> Self {
        let slot = |_| Slot {
            ring: Mutex::new(Ring::new(&config)),
            wake: Notify::new(),
            settled: Notify::new(),
        };
        Self {
            config,
            adapter,
            slots: (0..config.max_shards).map(slot).collect(),
            active: AtomicUsize::new(0),
            held: AtomicU16::new(0),
            was_lossy: AtomicBool::new(false),
            control: Mutex::new(Control {
                scaler: Scaler::new(config.shards, config.max_shards),
                workers: Vec::new(),
                is_shut: false,
            }),
            last_loss: Mutex::new(None),
            runtime: Handle::current(),
            started: Clock::now(),
            origin: Instant::ZERO + net_clock::since_epoch(),
        }
    }

    /// Time since 1970 on a clock that is never set.
    pub(crate) fn now(&self) -> Instant {
        self.origin + self.started.elapsed()
    }

    /// Lets `add` put events into the shard of `hash`, and wakes its worker if that has something to do.
    pub(crate) fn with_shard<T>(
        &self,
        hash: u64,
        add: impl FnOnce(&mut Ring, Instant) -> T,
    ) -> Result<T, IngestError> {
        // The second look follows a shard that stopped between the first look and its lock.
        for _ in 0..2 {
            let active = self.active.load(Ordering::Acquire);
            // Multiply and shift: an even part of the hashes for each shard, without a division.
            let slot_index = ((u128::from(hash) * active as u128) >> 64) as usize;
            let Some(slot) = self.slots.get(slot_index).filter(|_| active > 0) else {
                return Err(IngestError::NotConnected);
            };
            let now = self.now();
            let (mut ring, contended) = take(&slot.ring);
            if ring.state != ShardState::Active {
                continue;
            }
            let before = ring.waiting();
            let added = add(&mut ring, now);
            let wakes = ring.wakes(before, contended);
            drop(ring);
            if wakes {
                slot.wake.notify_one();
            }
            return Ok(added);
        }
        Err(IngestError::Unrouted)
    }

    pub(crate) fn counts(&self) -> Counts {
        let mut sum = Counts::default();
        self.slots.iter().for_each(|slot| sum.add(&lock(&slot.ring).counts));
        sum
    }

    pub(crate) fn stats(&self) -> Stats {
        let in_state =
            |state| self.slots.iter().filter(|slot| lock(&slot.ring).state == state).count();
        Stats {
            events: self.counts(),
            active_shards: in_state(ShardState::Active),
            draining_shards: in_state(ShardState::Draining),
            ack: self.adapter.ack(),
            shutdown_was_lossy: self.was_lossy.load(Ordering::Acquire),
            last_loss: lock(&self.last_loss).clone(),
        }
    }

    /// Starts the worker of one more shard.
    pub(crate) fn activate(self: &Arc<Self>, control: &mut Control) -> Result<(), ScaleError> {
        let slot_index = self.active.load(Ordering::Acquire);
        let slot = self.slots.get(slot_index).ok_or(ScaleError::Bound)?;
        if control.is_shut {
            return Err(ScaleError::Shut);
        }
        let mut ring = lock(&slot.ring);
        if ring.state != ShardState::Stopped {
            return Err(ScaleError::Draining);
        }
        let nonce = OsRng.next_u64();
        ring.state = ShardState::Active;
        ring.worker = Some(nonce);
        drop(ring);
        let worker = Worker { shared: self.clone(), slot_index: slot_index as u16, nonce };
        let worker = self.runtime.spawn(worker.run()).abort_handle();
        control.workers.truncate(slot_index);
        control.workers.push(worker);
        self.active.store(slot_index + 1, Ordering::Release);
        self.held.fetch_max(slot_index as u16 + 1, Ordering::AcqRel);
        Ok(())
    }

    /// Waits until the shard at `slot_index` has stored its last event, or gives it up after the time for that.
    pub(crate) async fn stopped(&self, slot_index: usize) {
        let Some(slot) = self.slots.get(slot_index) else { return };
        let stopped = slot.until(|ring| ring.state != ShardState::Draining);
        if timeout(self.config.shutdown_timeout, stopped).await.is_err() {
            self.give_up(slot_index, &lock(&self.control));
        }
    }

    /// Lets the last shard take no more events and store those that it has. Returns its slot.
    pub(crate) fn drain_last(&self) -> Result<usize, ScaleError> {
        let slot_index =
            self.active.load(Ordering::Acquire).checked_sub(1).ok_or(ScaleError::Shut)?;
        if slot_index == 0 {
            return Err(ScaleError::Bound);
        }
        self.active.store(slot_index, Ordering::Release);
        self.drain(slot_index);
        Ok(slot_index)
    }

    /// Leaves no shard to producers, for good. False if that was so.
    pub(crate) fn close(&self) -> bool {
        let mut control = lock(&self.control);
        self.active.store(0, Ordering::Release);
        !std::mem::replace(&mut control.is_shut, true)
    }

    pub(crate) fn drain(&self, slot_index: usize) {
        let Some(slot) = self.slots.get(slot_index) else { return };
        let mut ring = lock(&slot.ring);
        if ring.state == ShardState::Active {
            ring.state = ShardState::Draining;
        }
        drop(ring);
        slot.wake.notify_one();
    }

    /// Ends the worker of a shard; what it has not stored is dropped and counted.
    pub(crate) fn give_up(&self, slot_index: usize, control: &Control) {
        let Some(slot) = self.slots.get(slot_index) else { return };
        lock(&slot.ring).abandon();
        slot.settled.notify_waiters();
        if let Some(worker) = control.workers.get(slot_index) {
            worker.abort();
        }
    }
}

impl Slot {
    /// Waits until `is_so` of the ring; asks again whenever events settle.
    pub(crate) async fn until(&self, is_so: impl Fn(&Ring) -> bool) {
        loop {
            let mut settled = std::pin::pin!(self.settled.notified());
            // What settles after this line is heard.
            settled.as_mut().enable();
            if is_so(&lock(&self.ring)) {
                return;
            }
            settled.await;
        }
    }
}

/// Takes the lock, and tells whether another thread had it.
fn take(ring: &Mutex<Ring>) -> (Guard<'_, Ring>, bool) {
    match ring.try_lock() {
        Ok(ring) => (Guard::new(ring), false),
        Err(TryLockError::Poisoned(ring)) => (Guard::new(ring.into_inner()), false),
        Err(TryLockError::WouldBlock) => (lock(ring), true),
    }
}
