//! Deletes the files of finished or abandoned snapshot transfers. Each is as large as the state.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::Blocking;
use crate::snapshot::{Receiver, Spool};

/// Time in which a transfer must continue.
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// What transfers leave behind.
pub(crate) struct SnapshotCleanup {
    pub(crate) spool: Arc<Spool>,
    pub(crate) receiver: Arc<tokio::sync::Mutex<Receiver>>,
    pub(crate) blocking: Blocking,
}

impl SnapshotCleanup {
    pub(crate) async fn remove(self) {
        loop {
            tokio::time::sleep(IDLE_AFTER).await;
            let spool = self.spool.clone();
            let mut receiver = self.receiver.clone().lock_owned().await;
            let tidy = move || -> io::Result<()> {
                spool.tidy()?;
                receiver.tidy()
            };
            if let Err(error) = self.blocking.run(tidy).await.and_then(|tidied| tidied) {
                tracing::warn!(%error, "a snapshot that is no longer needed stays");
            }
        }
    }
}
