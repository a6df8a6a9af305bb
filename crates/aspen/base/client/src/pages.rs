//! Iterates over paginated replies.

use aspen_api::kv::{Consistency, ReadChanges};
use aspen_api::{ApiError, EncodedReply, Kind, Request, RequestId};
use futures_util::FutureExt;

use crate::Client;

/// The pages of a request, one after the other. A watch is the endless pages of
/// [`ReadChanges`](aspen_api::kv::ReadChanges).
///
/// Each page is a request of its own, so any member continues where another one stopped.
/// Equal watches of a client share their requests, so an empty page may come before `wait_ms` is over.
#[derive(Clone, Debug)]
pub struct Pages<R> {
    client: Client,
    next: Option<R>,
}

impl Client {
    /// The pages of a request from the first one on.
    pub fn pages<R: Request>(&self, request: R) -> Pages<R> {
        Pages { client: self.clone(), next: Some(request) }
    }
}

impl<R: Request> Pages<R> {
    /// The next page; `None` after the last one. After an error the same page is asked for again.
    pub async fn next(&mut self) -> Option<Result<R::Reply, ApiError>> {
        let request = self.next.clone()?;
        let page = self.fetch(&request).await;
        if let Ok(page) = &page {
            self.next = request.next(page);
        }
        Some(page)
    }

    async fn fetch(&self, request: &R) -> Result<R::Reply, ApiError> {
        let requests = &self.client.requests;
        let send = || {
            let requests = requests.clone();
            let request = request.clone();
            async move { requests.exchange(request, requests.deadline).await }.boxed()
        };
        // An earlier request may answer only a read that accepts stale data.
        let is_watch = R::NUMBER == ReadChanges::NUMBER
            && request.kind() == Kind::Read(Consistency::Stale)
            && request.waits_ms() > 0;
        let reply = if is_watch {
            requests.watches.join(requests.routing.frame(request, RequestId::NONE), send).await
        } else {
            send().await
        };
        EncodedReply(reply?).decode()
    }

    /// The request for the next page.
    pub fn request(&self) -> Option<&R> {
        self.next.as_ref()
    }
}
