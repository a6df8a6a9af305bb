//! Divides the memory for uploads and downloads fairly between clients.
//!
//! Invariants:
//! - Transfers stay within the memory budget, and uploads within their number of threads.
//! - Client addresses are served in turn.
//! - While a transfer waits, no stalled client keeps its memory.

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use net_listener::Client;
use net_types::lock;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::limits::{
    MAX_TRANSFER_MIB, MAX_UPLOADS, MIN_TRANSFER_BYTES_PER_SECOND, TRANSFER_STALL_TIME,
    TRANSFER_TIMEOUT,
};

/// Time between two checks whether a client stalls.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Why a transfer gives way to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TransferError {
    /// No memory became free in time.
    #[error("too many transfers")]
    Busy,
    /// The client is too slow.
    #[error("the transfer is too slow, and others wait")]
    Stalled,
}

/// The memory of all transfers, in MiB.
pub struct Transfers {
    budget: u32,
    free: Arc<Semaphore>,
    quotas: Mutex<HashMap<Option<IpAddr>, Weak<AddressQuota>>>,
    waiting: AtomicUsize,
}

/// The transfers of one address.
struct AddressQuota {
    free: Arc<Semaphore>,
    /// Only its holder waits for the common memory, so addresses take turns.
    queue_lock: tokio::sync::Mutex<()>,
}

/// A client that wants to transfer an object.
pub struct Transfer {
    /// The memory that it shares.
    pub all: Arc<Transfers>,
    /// Its connection.
    pub client: Option<Client>,
}

/// The memory of one transfer.
pub struct Reservation {
    transfer: Transfer,
    /// How far the client is behind the lowest rate.
    delay: Duration,
    _held: (Arc<AddressQuota>, [OwnedSemaphorePermit; 2]),
}

/// Counts a waiting transfer.
struct Waiting<'t>(&'t AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Transfers {
    /// Shares so much memory.
    pub fn new(budget_mib: u32) -> Self {
        let (quotas, waiting) = Default::default();
        let free = Arc::new(Semaphore::new(budget_mib as usize));
        Self { budget: budget_mib, free, quotas, waiting }
    }

    fn quota(&self, address: Option<IpAddr>) -> Arc<AddressQuota> {
        let mut quotas = lock(&self.quotas);
        if let Some(quota) = quotas.get(&address).and_then(Weak::upgrade) {
            return quota;
        }
        if quotas.len() == quotas.capacity() {
            quotas.retain(|_, quota| quota.strong_count() > 0);
        }
        // One address leaves a quarter to the others.
        let free = Arc::new(Semaphore::new(self.budget as usize / 4 * 3));
        let quota = Arc::new(AddressQuota { free, queue_lock: tokio::sync::Mutex::default() });
        quotas.insert(address, Arc::downgrade(&quota));
        quota
    }
}

fn mib_for(bytes: u64) -> u32 {
    bytes.div_ceil(1 << 20).min(MAX_TRANSFER_MIB.into()) as u32
}

impl Transfer {
    /// Waits for the memory to send an object of this size.
    pub async fn download(self, bytes: u64) -> Result<Reservation, TransferError> {
        self.reserve(mib_for(bytes).max(1)).await
    }

    /// Waits for the memory and the thread to receive an object, whose size may be unknown.
    pub async fn upload(self, bytes: Option<u64>) -> Result<Reservation, TransferError> {
        let least = self.all.budget.div_ceil(MAX_UPLOADS);
        self.reserve(mib_for(bytes.unwrap_or(u64::MAX)).max(least)).await
    }

    /// Waits for so much memory.
    pub async fn reserve(self, mib: u32) -> Result<Reservation, TransferError> {
        let quota = self.all.quota(self.client.as_ref().map(Client::network));
        let acquire = async {
            self.all.waiting.fetch_add(1, Relaxed);
            let _waiting = Waiting(&self.all.waiting);
            let own = quota.free.clone().acquire_many_owned(mib).await.ok()?;
            let _guard = quota.queue_lock.lock().await;
            Some([own, self.all.free.clone().acquire_many_owned(mib).await.ok()?])
        };
        let permits = timeout(TRANSFER_TIMEOUT, acquire).await.ok().flatten();
        let permits = permits.ok_or(TransferError::Busy)?;
        Ok(Reservation { transfer: self, delay: Duration::ZERO, _held: (quota, permits) })
    }
}

impl Reservation {
    /// Waits for the client. If it is too slow while other transfers wait, this closes its connection and
    /// fails.
    pub async fn wait<T>(&mut self, client: impl Future<Output = T>) -> Result<T, TransferError> {
        let mut client = pin!(client);
        loop {
            let begun = Instant::now();
            let outcome = timeout(STALL_CHECK_INTERVAL, &mut client).await;
            // An old delay must not count for ever.
            self.delay = (self.delay + begun.elapsed()).min(2 * TRANSFER_STALL_TIME);
            if self.delay > TRANSFER_STALL_TIME && self.transfer.all.waiting.load(Relaxed) > 0 {
                self.transfer.client.iter().for_each(Client::evict);
                return Err(TransferError::Stalled);
            }
            if let Ok(output) = outcome {
                return Ok(output);
            }
        }
    }

    /// Notes that the client has sent or taken bytes.
    pub fn moved(&mut self, bytes: usize) {
        let earned = Duration::from_secs_f64(bytes as f64 / MIN_TRANSFER_BYTES_PER_SECOND as f64);
        self.delay = self.delay.saturating_sub(earned);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::future::pending;

    use futures_util::FutureExt;
    use tokio::time::sleep;

    use super::*;

    async fn download(all: &Arc<Transfers>) -> Result<Reservation, TransferError> {
        Transfer { all: all.clone(), client: None }.download(u64::MAX).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_client_keeps_its_memory_only_while_no_other_transfer_waits() {
        let all = Arc::new(Transfers::new(2 * MAX_TRANSFER_MIB));
        let mut first = download(&all).await.unwrap();
        assert!(first.wait(sleep(10 * TRANSFER_STALL_TIME)).await.is_ok());
        assert!(download(&all).now_or_never().is_none());
        let stalled = async move { first.wait(pending::<()>()).await };
        let (first, second) = tokio::join!(stalled, download(&all));
        assert!(first.is_err() && second.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_keeps_up_is_not_cut_and_the_waiting_client_hears_why() {
        let all = Arc::new(Transfers::new(2 * MAX_TRANSFER_MIB));
        let mut first = download(&all).await.unwrap();
        let steady = async {
            for _ in 0..100 {
                first.wait(sleep(Duration::from_secs(1))).await.unwrap();
                first.moved(MIN_TRANSFER_BYTES_PER_SECOND + 1_000);
            }
        };
        let ((), second) = tokio::join!(steady, download(&all));
        assert_eq!(second.err(), Some(TransferError::Busy));
    }
}
