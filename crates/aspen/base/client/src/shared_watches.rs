//! Equal watches of one client share a request, as they do behind etcd's gRPC proxy.
//!
//! Requests are equal if their frames are, and a frame includes the token and the first revision.
//!
//! Invariants: any watcher drives the request, so a watcher that gives up delays no other; a request leaves the
//! table with its reply or with its last watcher, so the table is never larger than the number of watchers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use aspen_api::ApiError;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use net_types::lock;

type Exchange = BoxFuture<'static, Result<Bytes, ApiError>>;

/// The open requests of watches, by frame.
#[derive(Clone, Default)]
pub(crate) struct SharedWatches(Arc<Mutex<HashMap<Bytes, WeakShared<Exchange>>>>);

/// Removes a request from the table when dropped.
struct Registration {
    watches: SharedWatches,
    frame: Bytes,
}

impl Drop for Registration {
    fn drop(&mut self) {
        lock(&self.watches.0).remove(&self.frame);
    }
}

impl SharedWatches {
    /// Joins the open request with this frame, or starts it with `send`.
    pub(crate) fn join(&self, frame: Bytes, send: impl FnOnce() -> Exchange) -> Shared<Exchange> {
        let mut open = lock(&self.0);
        if let Some(request) = open.get(&frame).and_then(WeakShared::upgrade) {
            return request;
        }
        let request = send();
        let registration = Registration { watches: self.clone(), frame: frame.clone() };
        let request = request.inspect(move |_| drop(registration)).boxed().shared();
        open.extend(request.downgrade().map(|weak| (frame, weak)));
        request
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn equal_frames_share_a_request_until_its_reply() {
        let watches = SharedWatches::default();
        let join = |frame: &'static str, reply: &'static str| {
            watches.join(frame.into(), || ready(Ok(reply.into())).boxed())
        };
        let first = join("a", "1");
        let second = join("a", "2");
        let slow = join("a", "3");
        drop(first);
        assert_eq!(join("b", "4").await, Ok("4".into()));
        assert_eq!(second.await, Ok("1".into()));
        assert_eq!(join("a", "5").await, Ok("5".into()));
        assert_eq!(slow.await, Ok("1".into()));
    }

    #[test]
    fn a_request_ends_with_its_last_watcher() {
        let watches = SharedWatches::default();
        let both = [(); 2].map(|()| watches.join("a".into(), || pending().boxed()));
        assert_eq!(lock(&watches.0).len(), 1);
        drop(both);
        assert!(lock(&watches.0).is_empty());
    }
}
