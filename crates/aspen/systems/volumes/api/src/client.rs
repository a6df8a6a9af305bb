//! The client for one volume.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, Request};
use aspen_blobs::{ClusterBlobs, Rights, RowBlobs};
use aspen_client::Client;
use net_blobs::Blobs;

use crate::contents::Transfers;
use crate::{
    Change, ChangeVolume, Changed, Retries, ShowVolume, Timestamp, VolumeId, VolumeInfo,
    is_in_doubt, random,
};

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
    retries: Retries,
}

impl<C: Transport> VolumeClient<C> {
    /// Finds a volume. `NOT_FOUND` if there is none with the name.
    pub async fn open(client: C, name: &str) -> Result<(Self, VolumeInfo), ApiError> {
        let info = client.ask(ShowVolume { name: name.to_owned() }, client.deadline()).await?;
        let opened = Self {
            retries: Retries::new(client.deadline()),
            client,
            transfers: Transfers::new(info.may_write, C::CACHE_BYTES),
            volume: info.volume.clone(),
            sequence: AtomicU64::new(random() >> 1),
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

    /// For how long its calls wait for the cluster: at first, for the deadline of the transport.
    pub fn retries(&self) -> &Retries {
        &self.retries
    }

    /// Like [`Client::send`], and also waits for a lost majority. A change fails if it may have been applied.
    pub async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        let is_change = request.kind().is_change();
        self.send_while(request, |error| !is_change || !is_in_doubt(error)).await
    }

    /// Repeats a request during an outage while `may_repeat` accepts its errors. Each repetition has a new
    /// request id, so the request itself must be safe to repeat.
    pub async fn send_while<R: Request>(
        &self,
        request: R,
        may_repeat: impl Fn(&ApiError) -> bool,
    ) -> Result<R::Reply, ApiError> {
        self.retries.run(|time| self.client.ask(request.clone(), time), may_repeat).await
    }

    /// The request for a change that happens now and relies on no lock.
    pub fn request(&self, change: Change) -> ChangeVolume {
        let time = Timestamp::now();
        let sequence = self.next_sequence();
        ChangeVolume { volume: self.id(), change, time, sequence, fence: None, slot: None }
    }

    /// Sends [`Self::request`].
    pub async fn change(&self, change: Change) -> Result<Changed, ApiError> {
        self.send(self.request(change)).await
    }
}
