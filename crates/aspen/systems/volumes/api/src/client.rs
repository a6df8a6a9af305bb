//! The client for one volume.
//!
//! Invariant: during an outage a call waits for the client's deadline. Once a call has timed out, further
//! calls fail sooner, since the kernel queues some calls behind others.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, ErrorCode, Request};
use aspen_blobs::{ClusterBlobs, Rights, RowBlobs};
use aspen_client::Client;
use net_blobs::Blobs;
use tokio::time::{Instant, sleep};

use crate::contents::Transfers;
use crate::{Change, ChangeVolume, Changed, ShowVolume, Timestamp, VolumeId, VolumeInfo, random};

/// The deadline of calls while the cluster is known to be unreachable.
const OUTAGE_DEADLINE: Duration = Duration::from_secs(2);
/// The pause between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(200);

/// Blobs that may be used for as long as this lives.
pub type OpenedBlobs = Arc<dyn Deref<Target = Blobs> + Send + Sync>;

/// How a [`VolumeClient`] reaches the cluster: as a [`Client`], or from within a member.
pub trait Transport: Send + Sync + 'static {
    /// Memory for the pieces of blobs that were read.
    const CACHE_BYTES: u64;

    /// Time for which a call is repeated.
    fn deadline(&self) -> Duration;

    /// Sends a request, and gives up after a time.
    fn ask<R: Request>(
        &self,
        request: R,
        time: Duration,
    ) -> BoxFuture<'_, Result<R::Reply, ApiError>>;

    /// Gets access to the blobs.
    fn open_blobs(&self, rights: Rights) -> BoxFuture<'_, Result<OpenedBlobs, ApiError>>;

    /// These blobs for storing.
    fn row_blobs(&self, blobs: &Blobs) -> RowBlobs;
}

impl Transport for Client {
    const CACHE_BYTES: u64 = crate::limits::PIECE_CACHE_BYTES;

    fn deadline(&self) -> Duration {
        Self::deadline(self)
    }

    fn ask<R: Request>(
        &self,
        request: R,
        time: Duration,
    ) -> BoxFuture<'_, Result<R::Reply, ApiError>> {
        Box::pin(self.send_within(request, time))
    }

    fn open_blobs(&self, rights: Rights) -> BoxFuture<'_, Result<OpenedBlobs, ApiError>> {
        Box::pin(
            async move { Ok(Arc::new(ClusterBlobs::open(self, rights).await?) as OpenedBlobs) },
        )
    }

    fn row_blobs(&self, blobs: &Blobs) -> RowBlobs {
        RowBlobs::of_client(self, blobs)
    }
}

/// Sends the requests of a volume, and moves the bytes of its files.
pub struct VolumeClient<C = Client> {
    pub(crate) client: C,
    pub(crate) transfers: Transfers,
    volume: VolumeId,
    sequence: AtomicU64,
    is_unreachable: AtomicBool,
}

impl<C: Transport> VolumeClient<C> {
    /// Finds a volume. `NOT_FOUND` if there is none with the name.
    pub async fn open(client: C, name: &str) -> Result<(Self, VolumeInfo), ApiError> {
        let info = client.ask(ShowVolume { name: name.to_owned() }, client.deadline()).await?;
        let opened = Self {
            client,
            transfers: Transfers::new(info.may_write, C::CACHE_BYTES),
            volume: info.volume.clone(),
            sequence: AtomicU64::new(random() >> 1),
            is_unreachable: AtomicBool::new(false),
        };
        Ok((opened, info))
    }

    /// The volume, for requests.
    pub fn id(&self) -> VolumeId {
        self.volume.clone()
    }

    /// A number above all earlier ones.
    pub fn next_sequence(&self) -> u64 {
        self.sequence.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn deadline(&self) -> Instant {
        let is_unreachable = self.is_unreachable.load(Ordering::Relaxed);
        let most = if is_unreachable { OUTAGE_DEADLINE } else { Duration::MAX };
        Instant::now() + self.client.deadline().min(most)
    }

    pub(crate) fn note<T>(&self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        let has_failed = result.as_ref().is_err_and(|error| error.code.is_unavailable());
        self.is_unreachable.store(has_failed, Ordering::Relaxed);
        result
    }

    /// Like [`Client::send`], and also waits for a lost majority: programs do not retry a failed system call.
    pub async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        let deadline = self.deadline();
        loop {
            let result = self.client.ask(request.clone(), deadline - Instant::now()).await;
            let may_repeat = result.as_ref().is_err_and(|error| match error.code {
                ErrorCode::Timeout | ErrorCode::SessionExpired => !request.kind().is_change(),
                code => code.is_unavailable() || code == ErrorCode::RateLimited,
            });
            if !may_repeat || Instant::now() + 2 * PAUSE >= deadline {
                return self.note(result);
            }
            sleep(PAUSE).await;
        }
    }

    /// The request for a change that happens now and relies on no lock.
    pub fn request(&self, change: Change) -> ChangeVolume {
        let time = Timestamp::now();
        let sequence = self.next_sequence();
        ChangeVolume { volume: self.id(), change, time, sequence, fence: None }
    }

    /// Sends [`Self::request`].
    pub async fn change(&self, change: Change) -> Result<Changed, ApiError> {
        self.send(self.request(change)).await
    }
}
