//! The connection through which a worker sends job requests to a cluster.

use std::io::Cursor;
use std::time::Duration;

use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, ErrorCode, Request, StoreFuture};
use aspen_blobs::{BlobsError, Hold, RowBlobs, large};
use aspen_client::Client;
use aspen_jobs::{EndHold, Team};
use aspen_part::Site;
use bytes::Bytes;
use net_blobs::{BlobHash, KeepOptions};
use net_types::Backoff;

use crate::limits::MAX_NODE_JOB_VALUE_BYTES;

/// The first and the longest pause before a request is sent again.
pub(crate) const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// A [`Client`], or the [`Site`] of a node.
pub trait Link: Clone + Send + Sync + 'static {
    /// Carries out a request at the leader.
    fn send<R: Request>(&self, request: R) -> impl StoreFuture<R::Reply>;

    /// A value as a job holds it: above 1.5 MiB, a reference to a blob, which is added to `hold`. The blob
    /// counts for `team`, unless the link's token belongs to a team.
    fn store(&self, team: Option<&str>, value: Bytes, hold: &mut Hold) -> impl StoreFuture<Bytes>;

    /// The value that a job's data, file or result stands for.
    fn load(&self, held: Bytes) -> impl StoreFuture<Bytes>;
}

impl Link for Client {
    fn send<R: Request>(&self, request: R) -> impl StoreFuture<R::Reply> {
        Client::send(self, request)
    }

    async fn store(
        &self,
        team: Option<&str>,
        value: Bytes,
        hold: &mut Hold,
    ) -> Result<Bytes, ApiError> {
        Ok(large::stored_for(self, team, value, hold).await?)
    }

    async fn load(&self, held: Bytes) -> Result<Bytes, ApiError> {
        Ok(large::loaded(self, held).await?)
    }
}

impl Link for Site {
    async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        self.others.ask(&request).await
    }

    async fn store(
        &self,
        team: Option<&str>,
        value: Bytes,
        hold: &mut Hold,
    ) -> Result<Bytes, ApiError> {
        Ok(large::stored_in(&RowBlobs::of_site(self).for_team(team), value, hold).await?)
    }

    async fn load(&self, held: Bytes) -> Result<Bytes, ApiError> {
        if large::Reference::of(&held).is_some_and(|large| large.bytes > MAX_NODE_JOB_VALUE_BYTES) {
            let text =
                format!("a node runs jobs with values of at most {MAX_NODE_JOB_VALUE_BYTES} bytes");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        Ok(large::loaded_from(&self.blobs, held).await.map_err(BlobsError::from)?)
    }
}

/// How the job service of a node stores the output of jobs: see [`aspen_jobs::StoreBlob`].
pub fn store_blob(
    site: &Site,
    team: &Team,
    bytes: Vec<u8>,
    options: KeepOptions,
) -> BoxFuture<'static, Result<(BlobHash, EndHold), ApiError>> {
    let blobs = RowBlobs::of_site(site).for_team(team.name());
    Box::pin(async move {
        let (stored, hold) = blobs.put(Cursor::new(bytes), &options).await?;
        let end_hold: EndHold = Box::pin(hold.end());
        Ok((stored.hash, end_hold))
    })
}

/// Repeats a request, which must be harmless to repeat, until it has an answer or an error that lasts.
pub async fn persist<R: Request>(link: &impl Link, request: R) -> Result<R::Reply, ApiError> {
    persist_and_tell(link, request, |_| {}).await
}

/// The same, and tells of each error that passes.
pub(crate) async fn persist_and_tell<R: Request>(
    link: &impl Link,
    request: R,
    tell: impl Fn(ApiError),
) -> Result<R::Reply, ApiError> {
    let mut backoff = Backoff::new(PAUSES);
    loop {
        match link.send(request.clone()).await {
            Err(error) if error.code.is_retryable() => {
                tracing::debug!(%error, request = R::NAME, "the cluster does not answer; retrying");
                tell(error);
            }
            answer => return answer,
        }
        tokio::time::sleep(backoff.pause()).await;
    }
}
