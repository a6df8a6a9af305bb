//! How a worker in a node reaches the jobs of the cluster.

use aspen_api::{ApiError, ErrorCode, Request};
use aspen_blobs::{BlobsError, Hold, RowBlobs, large};
use aspen_part::Site;
use aspen_worker::Link;
use bytes::Bytes;

use crate::limits::MAX_NODE_JOB_VALUE_BYTES;

/// The [`Link`] of a system that submits or runs jobs in a node.
#[derive(Clone)]
pub struct NodeLink(pub Site);

impl Link for NodeLink {
    async fn send<R: Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        self.0.others.ask(&request).await
    }

    async fn store(
        &self,
        team: Option<&str>,
        value: Bytes,
        hold: &mut Hold,
    ) -> Result<Bytes, ApiError> {
        Ok(large::stored_in(
            &RowBlobs::in_node(self.0.store.clone(), &self.0.blobs).for_team(team),
            value,
            hold,
        )
        .await?)
    }

    async fn load(&self, held: Bytes) -> Result<Bytes, ApiError> {
        if large::Reference::of(&held).is_some_and(|large| large.bytes > MAX_NODE_JOB_VALUE_BYTES) {
            let text =
                format!("a node runs jobs with values of at most {MAX_NODE_JOB_VALUE_BYTES} bytes");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        Ok(large::loaded_from(&self.0.blobs, held).await.map_err(BlobsError::from)?)
    }
}
