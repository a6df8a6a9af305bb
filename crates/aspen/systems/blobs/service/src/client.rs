//! The blobs of a cluster, for its clients.

use std::ops::Deref;
use std::time::Duration;

use aspen_api::ApiError;
use aspen_client::{Access, Client};
use net_blobs::{BlobError, Blobs};
use net_node::NodeId;

use crate::{BlobsError, OpenBlobs, Rights};

/// Time that a member has for an answer, before the work fails and can be repeated with another member.
const PATIENCE: Duration = Duration::from_secs(15);

/// Members that are tried for one piece of work.
const ATTEMPTS: usize = 3;

/// Does work with the blobs of a cluster, again with another member if one is lost meanwhile.
pub async fn with_blobs<T, E: Into<BlobsError>, Work: Future<Output = Result<T, E>>>(
    client: &Client,
    rights: Rights,
    work: impl Fn(Blobs) -> Work,
) -> Result<T, BlobsError> {
    let mut attempt = 1;
    loop {
        let blobs = ClusterBlobs::open(client, rights).await?;
        match work(blobs.blobs.clone()).await.map_err(Into::into) {
            Err(BlobsError::Blob(BlobError::Unreachable(_))) if attempt < ATTEMPTS => attempt += 1,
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
    pub async fn open(client: &Client, rights: Rights) -> Result<Self, ApiError> {
        let access = Access::open(client, OpenBlobs { rights }, |opened| opened.ttl_ms).await?;
        let blobs = Blobs::through(client.node(), access.member()).with_timeout(PATIENCE);
        Ok(Self { blobs, access })
    }

    /// The member that is used.
    pub fn member(&self) -> NodeId {
        self.access.member()
    }
}
