//! Tracks uploads in progress. No record refers to their pieces yet, so garbage collection must know about
//! them.
//!
//! A sender announces its upload, and repeats that until the upload ends. A collection keeps all pieces that
//! were stored since the oldest upload began. If a node forgets an upload, the upload fails at its end, when
//! the node finds pieces missing.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use net_types::lock;
use tokio::time::{sleep, timeout};

use crate::limits::MAX_BLOB_UPLOADS;
use crate::protocol::Upload;
use crate::{BlobError, Blobs};

/// Time between two announcements of an upload.
const RENEW_INTERVAL: Duration = Duration::from_secs(20);
/// Time after which a node forgets an upload whose sender is silent.
const UPLOAD_EXPIRY: Duration = Duration::from_secs(60);
/// Maximum time for which an upload holds back collections.
const MAX_UPLOAD_TIME: Duration = Duration::from_secs(24 * 3_600);
/// Time for which a sender tries to announce the end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The uploads to this node, each with its start and its last announcement.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<BTreeMap<u64, (Start, Instant)>>);

/// The start of an upload by the clock that dates files, and by a clock that cannot jump.
type Start = (SystemTime, Instant);

impl Uploads {
    pub(crate) fn note(&self, Upload { id, is_over }: Upload) {
        let mut all = lock(&self.0);
        let now = Instant::now();
        if all.len() >= MAX_BLOB_UPLOADS {
            all.retain(|_, (_, heard)| heard.elapsed() < UPLOAD_EXPIRY);
        }
        let begun = all.remove(&id).map_or_else(|| (SystemTime::now(), now), |(begun, _)| begun);
        if !is_over && all.len() < MAX_BLOB_UPLOADS {
            all.insert(id, (begun, now));
        }
    }

    /// The time up to which a collection may remove pieces, if it keeps those younger than `age`.
    pub(crate) fn collectable_until(&self, age: Duration) -> SystemTime {
        // An upload that begins after this moment has only younger pieces.
        let now = SystemTime::now();
        let ago = |age| now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH);
        let mut all = lock(&self.0);
        all.retain(|_, (_, heard)| heard.elapsed() < UPLOAD_EXPIRY);
        let held = all.values().map(|((begun, since), _)| {
            if since.elapsed() < MAX_UPLOAD_TIME { *begun } else { ago(MAX_UPLOAD_TIME) }
        });
        held.fold(ago(age), SystemTime::min)
    }
}

impl Blobs {
    /// Runs work that sends pieces and then keeps them. No collection removes them in between.
    pub async fn uploading<T, E: From<BlobError>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let id = RandomState::new().hash_one(());
        let announce = |is_over| self.announce(Upload { id, is_over });
        // A node of an older version does not know the question.
        if let Err(error @ BlobError::Unreachable(_)) = announce(false).await {
            return Err(error.into());
        }
        let renew = async {
            loop {
                sleep(RENEW_INTERVAL).await;
                // The work notices itself if the node is gone.
                let _ = announce(false).await;
            }
        };
        let done = tokio::select! {
            done = work => done,
            never = renew => never,
        };
        // Otherwise the node forgets the upload by itself.
        let _ = timeout(CLOSE_TIMEOUT, announce(true)).await;
        done
    }

    #[net_task::boxed]
    async fn announce(&self, upload: Upload) -> Result<(), BlobError> {
        self.ask("upload", &upload).await
    }
}
