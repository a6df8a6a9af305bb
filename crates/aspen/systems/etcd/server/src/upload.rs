//! The HTTP body of an etcd request. A handler need not read the body to its end.

use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::{Request, Version};

use crate::limits::ETCD_BODY_DRAIN_TIMEOUT;

/// The body of a request. If a call answers early, the rest of the body is read and discarded.
///
/// HTTP/2 would otherwise reset the stream after the answer. RFC 9113, 8.1 allows that, and gRPC's clients
/// expect it. But curl, for example 7.88, then reports a stream error in place of the answer.
pub(crate) struct Upload {
    body: Option<Incoming>,
    is_discarded: bool,
}

impl Upload {
    pub(crate) fn take(request: Request<Incoming>, is_grpc: bool) -> Request<Self> {
        let is_discarded = request.version() == Version::HTTP_2 && !is_grpc;
        request.map(|body| Self { body: Some(body), is_discarded })
    }

    /// The next bytes, or `None` at the end. It is safe to cancel.
    pub(crate) async fn next(&mut self) -> Option<hyper::Result<bytes::Bytes>> {
        let frame = self.body.as_mut()?.frame().await?;
        Some(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let rest = self.body.take().filter(|body| self.is_discarded && !body.is_end_stream());
        let (Some(mut rest), Ok(runtime)) = (rest, tokio::runtime::Handle::try_current()) else {
            return;
        };
        // The task ends with its stream, so the limit of streams also limits these tasks.
        runtime.spawn(async move {
            let discard = async { while let Some(Ok(_)) = rest.frame().await {} };
            let _ = tokio::time::timeout(ETCD_BODY_DRAIN_TIMEOUT, discard).await;
        });
    }
}
