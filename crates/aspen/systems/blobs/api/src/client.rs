//! The client for a cluster's blobs.

use std::ops::Deref;
use std::time::Duration;

use aspen_api::ApiError;
use aspen_client::{Access, Client};
use net_blobs::{BlobError, Blobs};
use net_node::NodeId;
use tokio::time::Instant;

use crate::{BlobsError, OpenBlobs, Rights};

/// Longest time that a member has for an answer, before the work fails and can be repeated with another member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Members that are tried for one piece of work.
const ATTEMPTS: u32 = 3;

/// The time that a member has for an answer: an equal part of the client's deadline.
fn max_wait(deadline: Duration) -> Duration {
    (1..=ATTEMPTS)
        .map(|parts| deadline / parts)
        .find(|part| *part <= REQUEST_TIMEOUT)
        .unwrap_or(REQUEST_TIMEOUT)
}

/// Limits the attempts of one piece of work. The client's deadline applies to the waits for silent members,
/// since a transfer may take any time.
pub struct Attempts {
    deadline: Duration,
    begun: Instant,
    waited: Duration,
    count: u32,
}

impl Attempts {
    /// Begins the first attempt.
    pub fn begin(client: &Client) -> Self {
        Self {
            deadline: client.deadline(),
            begun: Instant::now(),
            waited: Duration::ZERO,
            count: 1,
        }
    }

    /// Notes that a member was unreachable. Returns whether another attempt may begin.
    pub fn retry(&mut self) -> bool {
        let max_wait = max_wait(self.deadline);
        self.waited += self.begun.elapsed().min(max_wait);
        (self.begun, self.count) = (Instant::now(), self.count + 1);
        self.count <= ATTEMPTS && self.waited + max_wait / 2 < self.deadline
    }
}

/// Does work with the blobs of a cluster, again with another member if one is lost meanwhile.
pub async fn with_blobs<T, E: Into<BlobsError>, Work: Future<Output = Result<T, E>>>(
    client: &Client,
    rights: Rights,
    work: impl Fn(Blobs) -> Work,
) -> Result<T, BlobsError> {
    let mut attempts = Attempts::begin(client);
    loop {
        let blobs = ClusterBlobs::open(client, rights).await?;
        match work(blobs.blobs.clone()).await.map_err(Into::into) {
            Err(BlobsError::Blob(BlobError::Unreachable(_))) if attempts.retry() => {}
            done => return done,
        }
    }
}

/// The blobs of a cluster through one of its members, for as long as this lives.
pub struct ClusterBlobs {
    blobs: Blobs,
    access: Access,
}

impl Deref for ClusterBlobs {
    type Target = Blobs;

    fn deref(&self) -> &Blobs {
        &self.blobs
    }
}

impl ClusterBlobs {
    /// Asks all members for access and uses the first that gives it. If that member is lost later, calls fail
    /// with [`Unreachable`](net_blobs::BlobError::Unreachable); open again then and repeat them.
    ///
    /// `FORBIDDEN` if the client's token allows less than `rights`.
    #[net_task::boxed]
    pub async fn open(client: &Client, rights: Rights) -> Result<Self, ApiError> {
        let access = Access::open(client, OpenBlobs { rights }, |opened| opened.ttl_ms).await?;
        let blobs = Blobs::through(client.node(), access.member())
            .with_timeout(max_wait(client.deadline()));
        Ok(Self { blobs, access })
    }

    /// The member that is used.
    pub fn member(&self) -> NodeId {
        self.access.member()
    }
}
