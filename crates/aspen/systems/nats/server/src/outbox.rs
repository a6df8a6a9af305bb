//! The bytes that wait for one client or one other server. Many tasks write, and one task sends.
//!
//! Invariants: a writer never waits for the receiver; once a write was dropped, all later writes are.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use net_types::lock;
use tokio::sync::{Notify, SetOnce};

use crate::limits::{MAX_ALL_PENDING_BYTES, SMALL_PENDING_BYTES};

/// Bytes that count in the total of their outboxes until they are dropped.
pub(crate) struct Pending {
    pub(crate) bytes: Vec<u8>,
    charged: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.total.fetch_sub(self.charged, Relaxed);
    }
}

pub(crate) struct Outbox {
    pending: Mutex<Pending>,
    limit: usize,
    filled: Notify,
    drained: Notify,
    closed: SetOnce<()>,
}

impl Outbox {
    /// An outbox for up to `limit` bytes. `total` counts the memory of all outboxes that share it.
    pub(crate) fn new(limit: usize, total: Arc<AtomicUsize>) -> Self {
        Self {
            pending: Mutex::new(Pending { bytes: Vec::new(), charged: 0, total }),
            limit,
            filled: Notify::new(),
            drained: Notify::new(),
            closed: SetOnce::new(),
        }
    }

    /// Appends bytes, and returns how many wait now. Closes the outbox if they are too many.
    pub(crate) fn write(&self, write: impl FnOnce(&mut Vec<u8>)) -> usize {
        let mut pending = lock(&self.pending);
        if self.closed.initialized() {
            return 0;
        }
        let before = pending.bytes.len();
        write(&mut pending.bytes);
        let len = pending.bytes.len();
        // Charging the capacity touches the shared counter only when the buffer grows.
        let growth = pending.bytes.capacity() - pending.charged;
        pending.charged += growth;
        let is_scarce =
            growth > 0 && pending.total.fetch_add(growth, Relaxed) > MAX_ALL_PENDING_BYTES;
        if len > self.limit || (is_scarce && before > SMALL_PENDING_BYTES) {
            pending.bytes = Vec::new();
            pending.total.fetch_sub(pending.charged, Relaxed);
            pending.charged = 0;
            self.close();
            return 0;
        }
        drop(pending);
        if before == 0 {
            self.filled.notify_one();
        }
        len
    }

    pub(crate) fn write_bytes(&self, bytes: &[u8]) {
        self.write(|out| out.extend_from_slice(bytes));
    }

    /// Takes all bytes that wait, which may be none.
    pub(crate) fn take_now(&self) -> Pending {
        let mut pending = lock(&self.pending);
        let empty = Pending { bytes: Vec::new(), charged: 0, total: pending.total.clone() };
        let taken = std::mem::replace(&mut *pending, empty);
        drop(pending);
        self.drained.notify_waiters();
        taken
    }

    /// Waits for bytes, and takes all.
    pub(crate) async fn take(&self) -> Pending {
        while self.len() == 0 {
            self.filled.notified().await;
        }
        self.take_now()
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.pending).bytes.len()
    }

    /// Returns once at most `bytes` wait, or the outbox is closed.
    pub(crate) async fn below(&self, bytes: usize) {
        loop {
            let drained = self.drained.notified();
            if self.len() <= bytes || self.closed.initialized() {
                return;
            }
            drained.await;
        }
    }

    /// Drops all later writes.
    pub(crate) fn close(&self) {
        let _ = self.closed.set(());
        self.drained.notify_waiters();
    }

    pub(crate) async fn closed(&self) {
        self.closed.wait().await;
    }
}
