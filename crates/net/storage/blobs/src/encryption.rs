//! Waits for the store's key, and encrypts the pieces that were stored before encryption was enabled.

use std::sync::Arc;
use std::time::Duration;

use net_reconcile::Task;
use tokio::time::{Instant, timeout_at};

use crate::BlobError;
use crate::limits::ENCRYPTION_BYTES_PER_SECOND;
use crate::protocol::BlobResult;
use crate::store::Store;

/// Time after the start in which calls wait for the key. A member of a cluster usually has it by then.
const KEY_TIME: Duration = Duration::from_secs(5);
/// Time until the next attempt after an error.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// Time between two passes. A plain segment outlasts a pass if it has pieces that cannot be read.
const BETWEEN_PASSES: Duration = Duration::from_secs(600);

/// Until when calls wait for the key of a store that opens now.
pub(crate) fn key_deadline() -> Instant {
    Instant::now() + KEY_TIME
}

impl Store {
    /// Fails while the store lacks its key. Other nodes then take this one for offline, and not for damaged.
    pub(crate) async fn ensure_key(&self) -> BlobResult<()> {
        if self.segments.key().is_ok() {
            return Ok(());
        }
        let _ = timeout_at(self.key_deadline, self.segments.key_known()).await;
        let key = self.segments.key().map(drop);
        key.map_err(|error| BlobError::Unreachable(format!("node {}: {error}", self.own)))
    }
}

/// The task that encrypts plain segments.
pub(crate) struct Encrypt {
    store: Arc<Store>,
    /// The least number of the next segment.
    from: u64,
}

impl Encrypt {
    pub(crate) fn new(store: Arc<Store>) -> Self {
        Self { store, from: 0 }
    }
}

impl Task for Encrypt {
    async fn reconcile(&mut self) -> Duration {
        self.store.segments.key_known().await;
        // Health shows a wrong key.
        if self.store.segments.plain_bytes().is_none() || self.store.segments.key().is_err() {
            return BETWEEN_PASSES;
        }
        let from = self.from;
        match self.store.run(move |store| store.checked(store.segments.encrypt_next(from))).await {
            Ok(Some((number, bytes))) => {
                self.from = number + 1;
                if self.store.segments.plain_bytes() == Some(0) {
                    tracing::info!(target: "net::blobs", "all blobs of this node are encrypted");
                }
                Duration::from_millis(bytes * 1_000 / ENCRYPTION_BYTES_PER_SECOND)
            }
            Ok(None) => {
                self.from = 0;
                BETWEEN_PASSES
            }
            Err(error) => {
                tracing::warn!(target: "net::blobs", %error, "cannot encrypt older blobs; retrying");
                RETRY_DELAY
            }
        }
    }
}
