//! The client for one volume.
//!
//! Invariant: during an outage a call waits for the client's deadline. Once a call has timed out, further
//! calls fail sooner, since the kernel queues some calls behind others.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, Request};
use aspen_client::Client;
use tokio::time::{Instant, sleep};

use crate::contents::Transfers;
use crate::{Change, ChangeVolume, Changed, ShowVolume, Timestamp, VolumeId, VolumeInfo, random};

/// The deadline of calls while the cluster is known to be unreachable.
const OUTAGE_DEADLINE: Duration = Duration::from_secs(2);
/// The pause between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(200);

/// Sends the requests of a volume, and moves the bytes of its files.
pub struct VolumeClient {
    pub(crate) client: Client,
    pub(crate) transfers: Transfers,
    volume: VolumeId,
    sequence: AtomicU64,
    is_unreachable: AtomicBool,
}

impl VolumeClient {
    /// Finds a volume. `NOT_FOUND` if there is none with the name.
    pub async fn open(client: Client, name: &str) -> Result<(Self, VolumeInfo), ApiError> {
        let info = client.send(ShowVolume { name: name.to_owned() }).await?;
        let opened = Self {
            client,
            transfers: Transfers::new(info.may_write),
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
            let result = self.client.send_within(request.clone(), deadline - Instant::now()).await;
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
