//! The connection through which a worker sends job requests to a cluster.

use std::time::Duration;

use aspen_api::{ApiError, Request, StoreFuture};
use aspen_blobs::{Hold, large};
use aspen_client::Client;
use bytes::Bytes;
use net_types::Backoff;

/// The first and the longest pause before a request is sent again.
pub(crate) const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// A [`Client`], or the `NodeLink` of `aspen-jobs-server`.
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

/// Repeats a request, which must be harmless to repeat, until it has an answer or an error that lasts.
pub async fn retry<R: Request>(link: &impl Link, request: R) -> Result<R::Reply, ApiError> {
    retry_and_report(link, request, |_| {}).await
}

/// The same, and tells of each error that passes.
pub(crate) async fn retry_and_report<R: Request>(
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
