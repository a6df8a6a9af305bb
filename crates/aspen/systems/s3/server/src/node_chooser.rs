//! Chooses the node that stores new S3 objects: this node, unless its disk is almost full.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use net_blobs::Blobs;
use tokio::time::Instant;

/// Time between two checks of the free space.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Chooses the node that stores new objects.
pub(crate) struct NodeChooser {
    own: Blobs,
    chosen: Mutex<(Instant, Blobs)>,
}

impl NodeChooser {
    pub(crate) async fn new(own: Blobs) -> Self {
        let chosen = Mutex::new((Instant::now(), own.with_free_space().await));
        Self { own, chosen }
    }

    /// The blobs for reading.
    pub(crate) fn own(&self) -> &Blobs {
        &self.own
    }

    /// The blobs for storing.
    pub(crate) async fn with_free_space(&self) -> Blobs {
        let chosen = || self.chosen.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, blobs) = chosen().clone();
        if at.elapsed() < DISK_CHECK_INTERVAL {
            return blobs;
        }
        let blobs = self.own.with_free_space().await;
        *chosen() = (Instant::now(), blobs.clone());
        blobs
    }
}
