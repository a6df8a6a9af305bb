//! Iterates over paginated replies, and over the pages of a watch.
//!
//! Invariant: the subscription of a watch continues with the page that `next` asks for.

use std::fmt;
use std::time::Duration;

use aspen_api::kv::ReadChanges;
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::{ApiError, EncodedReply, Request, RequestId, Response};
use tokio::time::timeout;

use crate::Client;
use crate::watch_stream::Subscription;

/// The pages of a request, one after the other. Any member continues where another one stopped.
///
/// A watch is the endless pages of a [`ReadChanges`] with a `wait_ms`. A member pushes them on a stream that
/// all watches of the client share. A page has about 1,000 changes at most, and an empty page comes at the
/// latest after `wait_ms`. `consistency` applies to the first page; the others continue it.
pub struct Pages<R> {
    client: Client,
    next: Option<R>,
    subscription: Option<Subscription>,
}

impl Client {
    /// The pages of a request from the first one on.
    pub fn pages<R: Request>(&self, request: R) -> Pages<R> {
        Pages { client: self.clone(), next: Some(request), subscription: None }
    }
}

impl<R: Request> Pages<R> {
    /// The next page; `None` after the last one. After an error the same page is asked for again. It is safe to
    /// cancel.
    pub async fn next(&mut self) -> Option<Result<R::Reply, ApiError>> {
        let request = self.next.clone()?;
        let page = if R::NUMBER == ReadChanges::NUMBER && request.waits_ms() > 0 {
            self.watch(&request).await.and_then(EncodedReply::decode)
        } else {
            self.client.send(request.clone()).await
        };
        match &page {
            Ok(page) => self.next = request.next(page),
            Err(_) => self.subscription = None,
        }
        Some(page)
    }

    async fn watch(&mut self, request: &R) -> Result<EncodedReply, ApiError> {
        let requests = &self.client.requests;
        let limit =
            requests.deadline + Duration::from_millis(request.waits_ms()).min(MAX_WATCH_WAIT);
        if let Some(subscription) = &mut self.subscription {
            match timeout(limit, subscription.next()).await {
                Ok(Ok(Response { result: Ok(page), .. })) => return Ok(page),
                Ok(Ok(Response { result: Err(error), .. })) => {
                    tracing::debug!(%error, "the member has ended a watch");
                }
                Ok(Err(_)) | Err(_) => requests.routing.suspect(subscription.member),
            }
        }
        // After any failure the watch starts again, with the newest token. The retry policy then decides which
        // member to ask, and which errors are final.
        self.subscription = None;
        request.check()?;
        let frame = requests.routing.frame(request, RequestId::NONE);
        let (page, subscription) = requests.subscribe(request.kind(), frame, limit).await?;
        self.subscription = subscription;
        Ok(page)
    }

    /// The request for the next page.
    pub fn request(&self) -> Option<&R> {
        self.next.as_ref()
    }
}

impl<R: fmt::Debug> fmt::Debug for Pages<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pages").field("next", &self.next).finish_non_exhaustive()
    }
}
