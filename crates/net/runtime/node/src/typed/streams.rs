//! The sender and the receiver of a typed streaming call. Callers and handlers use the same types.
//!
//! Invariants:
//! - Unread values apply backpressure to the sender.
//! - A caller that drops a half before its end cancels the call. A handler that drops a half does not.
//! - A stream that resumes on another node delivers each value once.
//! - A task whose stream is always ready yields to other tasks.

use std::collections::VecDeque;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use net_mesh_core::Cx;
use net_rpc::{Chunks, Codec, EndId, RpcError, Side, Unsent};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::coop::poll_proceed;

use super::codec;
use super::watch::{Traffic, Watched};
use crate::any::{AnyStream, Opened};
use crate::limits::CALL_BATCH_TIME;
use crate::shared::Shared;
use crate::state::Rpc;

/// What both halves of a call's end know of it.
#[derive(Clone)]
pub(super) struct End {
    pub(super) shared: Arc<Shared>,
    pub(super) id: EndId,
    pub(super) side: Side,
    pub(super) codec: Codec,
    pub(super) traffic: Arc<Traffic>,
}

impl End {
    /// Acts on the call, and has the driver send what follows.
    fn act<T>(&self, act: impl FnOnce(&mut Rpc, &mut Cx<'_>) -> T) -> T {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let out = core.rpc(now, act);
        core.wake();
        out
    }

    fn poll_send(&self, cx: &mut Context<'_>, unsent: &mut Unsent) -> Poll<Result<(), RpcError>> {
        let sent = cooperatively(cx, |cx| {
            self.act(|rpc, mesh| rpc.poll_send(mesh, self.id, unsent, cx.waker()))
        });
        self.count(true, unsent.take_sent());
        sent
    }

    fn poll_refusal(&self, cx: &Context<'_>) -> Poll<RpcError> {
        // Nothing follows for the driver.
        let now = self.shared.now();
        self.shared.lock().rpc(now, |rpc, _| rpc.poll_refusal(self.id, cx.waker()))
    }

    /// Adds a value to those that wait to be sent.
    fn encode<T: Serialize>(&self, item: &T, unsent: &mut Unsent) -> Result<(), RpcError> {
        unsent.push(|out| codec::encode_into(self.codec, item, out).map_err(RpcError::TooLarge))
    }

    /// Its owner reads nothing more.
    fn drop_receiver(&self) {
        self.act(|rpc, cx| rpc.drop_receiver(cx, self.id));
    }

    fn count(&self, is_sent: bool, bytes: usize) {
        let traffic: &AtomicU64 = if is_sent == (self.side == Side::Caller) {
            &self.traffic.requests
        } else {
            &self.traffic.responses
        };
        traffic.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// Polls what may be ready again and again, until the task must yield.
fn cooperatively<T>(
    cx: &mut Context<'_>,
    poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<T> {
    let turn = ready!(poll_proceed(cx));
    let polled = poll(cx);
    if polled.is_ready() {
        turn.made_progress();
    }
    polled
}

/// Sends values of one type on a call: requests for its caller, responses for its handler.
///
/// A caller that drops it without [`RpcSender::finish`] cancels the call, so that a part is not taken for the
/// whole.
pub struct RpcSender<T> {
    end: End,
    item: PhantomData<fn(T)>,
}

impl<T: Serialize> RpcSender<T> {
    pub(super) fn new(end: End) -> Self {
        Self { end, item: PhantomData }
    }

    /// Sends a value; waits while the reader is behind. Fails when the call is over, with the reason.
    pub async fn send(&mut self, item: &T) -> Result<(), RpcError> {
        let mut unsent = Unsent::default();
        self.end.encode(item, &mut unsent)?;
        std::future::poll_fn(|cx| self.end.poll_send(cx, &mut unsent)).await
    }

    /// Sends all values of a stream, those that are ready together: the way to send many short ones fast. Waits
    /// while the reader is behind, and fails as [`RpcSender::send`] does. Dropped before its end, it may have
    /// taken values that it did not send.
    pub async fn send_all(&mut self, items: impl Stream<Item = T>) -> Result<(), RpcError> {
        let mut items = pin!(items);
        let mut unsent = Unsent::default();
        let mut end = None;
        // Since when the first of them waits, which may be for several turns of the task.
        let mut waits_since = self.end.shared.now();
        std::future::poll_fn(|cx| {
            loop {
                if unsent.is_empty() {
                    waits_since = self.end.shared.now();
                }
                unsent.has_more = end.is_none();
                let mut is_late = false;
                while unsent.has_more && !unsent.is_full() {
                    let next = cooperatively(cx, |cx| items.as_mut().poll_next(cx));
                    end = match next
                        .map(|next| next.map(|item| self.end.encode(&item, &mut unsent)))
                    {
                        Poll::Ready(Some(Ok(()))) => {
                            is_late = self.end.shared.now().since(waits_since) >= CALL_BATCH_TIME;
                            unsent.has_more = !is_late;
                            continue;
                        }
                        // What came before one that cannot be sent is.
                        Poll::Ready(last) => Some(last.unwrap_or(Ok(()))),
                        Poll::Pending => None,
                    };
                    unsent.has_more = false;
                }
                if unsent.is_empty() {
                    let refused = || self.end.poll_refusal(cx).map(Err);
                    return end.take().map_or_else(refused, Poll::Ready);
                }
                ready!(self.end.poll_send(cx, &mut unsent))?;
                if is_late {
                    // The driver may wait for this thread.
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
        })
        .await
    }
}

impl<T> RpcSender<T> {
    /// Says that these were all. A handler need not: its return does.
    pub fn finish(self) {
        if self.end.side == Side::Caller {
            self.end.traffic.has_all_requests.store(true, Ordering::Relaxed);
            self.end.act(|rpc, cx| rpc.finish_requests(cx, self.end.id));
        }
    }
}

impl<T> Drop for RpcSender<T> {
    fn drop(&mut self) {
        self.end.act(|rpc, cx| rpc.drop_sender(cx, self.end.id));
    }
}

type Moving = Pin<Box<dyn Future<Output = Result<Opened, RpcError>> + Send>>;

/// What a caller has of its call beside the end.
pub(super) struct OwnCall {
    watched: Watched,
    /// Of a call to any node.
    failover: Option<Box<AnyStream>>,
    /// While the call is on its way to another node, or to its last error.
    moving: Option<Moving>,
}

impl OwnCall {
    pub(super) fn new(watched: Watched, failover: Option<Box<AnyStream>>) -> Self {
        Self { watched, failover, moving: None }
    }

    /// Waits for the end at another node, if the call is on its way there.
    fn poll_move(&mut self, cx: &mut Context<'_>, end: &mut End) -> Poll<Result<(), RpcError>> {
        let Some(moving) = &mut self.moving else { return Poll::Ready(Ok(())) };
        let moved = ready!(moving.as_mut().poll(cx));
        self.moving = None;
        Poll::Ready(moved.map(|(failover, peer, id)| {
            end.drop_receiver();
            end.id = id;
            self.watched.begin(peer);
            self.failover = Some(failover);
        }))
    }

    /// Waits until the call is to leave its node.
    fn poll_leave(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(failover) = &mut self.failover else { return Poll::Pending };
        ready!(failover.poll_leave(cx));
        self.moving = self.failover.take().map(|failover| Box::pin(failover.open()) as Moving);
        Poll::Ready(())
    }

    /// The call ended at its node. Returns the error if that is the last.
    fn fail(&mut self, error: RpcError, end: &End) -> Option<RpcError> {
        let Some(mut failover) = self.failover.take() else { return Some(error) };
        failover.fail(error, end.traffic.has_all_requests.load(Ordering::Relaxed));
        self.moving = Some(Box::pin(failover.open()));
        None
    }

    fn end(mut self, result: &Result<(), RpcError>) {
        if let Some(failover) = self.failover.take() {
            failover.finish();
        }
        self.watched.end(result);
    }
}

/// Receives values of one type on a call: responses for its caller, requests for its handler.
///
/// After an error nothing follows. A caller that drops it before its end cancels the call.
pub struct RpcStream<T> {
    end: End,
    /// Chunks that were taken from the node together.
    ready: VecDeque<Chunks>,
    is_over: bool,
    /// The call, at its caller.
    call: Option<OwnCall>,
    item: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> RpcStream<T> {
    pub(super) fn new(end: End, call: Option<OwnCall>) -> Self {
        Self { end, ready: VecDeque::new(), is_over: false, call, item: PhantomData }
    }

    /// The next value, or `None` after the last.
    pub async fn next(&mut self) -> Option<Result<T, RpcError>> {
        std::future::poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, RpcError>>> {
        cooperatively(cx, |cx| self.poll_call(cx))
    }

    /// The next value, wherever the call is by then.
    fn poll_call(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, RpcError>>> {
        while !self.is_over {
            if let Some(call) = &mut self.call
                && let Err(error) = ready!(call.poll_move(cx, &mut self.end))
            {
                return Poll::Ready(self.end_with(Some(error)));
            }
            let Poll::Ready(next) = self.poll_value(cx) else {
                let Some(call) = &mut self.call else { return Poll::Pending };
                ready!(call.poll_leave(cx));
                continue;
            };
            let error = match next {
                Some(Ok(value)) => {
                    let failover = self.call.as_mut().and_then(|call| call.failover.as_mut());
                    failover.into_iter().for_each(|failover| failover.note_response());
                    return Poll::Ready(Some(Ok(value)));
                }
                Some(Err(error)) => match &mut self.call {
                    Some(call) => call.fail(error, &self.end),
                    None => Some(error),
                },
                None => return Poll::Ready(self.end_with(None)),
            };
            if error.is_some() {
                return Poll::Ready(self.end_with(error));
            }
        }
        Poll::Ready(None)
    }

    fn end_with(&mut self, error: Option<RpcError>) -> Option<Result<T, RpcError>> {
        self.is_over = true;
        if let Some(call) = self.call.take() {
            call.end(&error.clone().map_or(Ok(()), Err));
        }
        error.map(Err)
    }

    /// The next value of the end that the call has now.
    fn poll_value(&mut self, cx: &Context<'_>) -> Poll<Option<Result<T, RpcError>>> {
        loop {
            if let Some(chunks) = self.ready.front() {
                if let Some(body) = chunks.first() {
                    let value = self.decode(body);
                    self.ready.front_mut().into_iter().for_each(Chunks::advance);
                    return Poll::Ready(Some(value));
                }
                self.ready.pop_front();
                continue;
            }
            let id = self.end.id;
            let ready = &mut self.ready;
            let next = self.end.act(|rpc, mesh| {
                let next = ready!(rpc.poll_next(mesh, id, cx.waker()));
                Poll::Ready(next.map(|chunks| {
                    ready.push_back(chunks?);
                    rpc.take_more(mesh, id, ready);
                    Ok(())
                }))
            });
            match ready!(next) {
                Some(Ok(())) => {}
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
    }

    fn decode(&self, body: &[u8]) -> Result<T, RpcError> {
        self.end.count(false, body.len());
        match self.end.side {
            Side::Caller => codec::decode_reply(self.end.codec, body),
            Side::Server => codec::decode_request(self.end.codec, body).map_err(|failure| {
                RpcError::ServerError {
                    status: failure.status,
                    kind: failure.kind.to_owned(),
                    detail: failure.detail,
                    body: failure.body,
                }
            }),
        }
    }
}

impl<T: DeserializeOwned> Stream for RpcStream<T> {
    type Item = Result<T, RpcError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll(cx)
    }
}

impl<T> Drop for RpcStream<T> {
    fn drop(&mut self) {
        self.end.drop_receiver();
    }
}
