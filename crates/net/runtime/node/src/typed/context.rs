//! The context of a typed call for its handler: caller, deadline, trace and cancellation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_rpc::{RpcContext, TraceContext};
use net_types::{EntityId, NodeId};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::any::RESUMES_AT;

/// A budget that stands for none.
const ENDLESS: Duration = Duration::from_millis(u32::MAX as u64);

/// Who calls, for how long, and with what beside the request. Give it to [`crate::Client::within`] for the
/// calls that the handler makes itself.
#[derive(Clone, Debug)]
pub struct CallContext {
    /// The caller's node, authenticated by its session.
    pub peer: NodeId,
    /// The caller's identity, authenticated by its session.
    pub entity: EntityId,
    /// Headers: name and value, at most 32.
    pub headers: Vec<(String, Bytes)>,
    pub(super) until: Option<Instant>,
    cancellation: Cancellation,
}

impl CallContext {
    /// The context of a call, and what tells others of its end.
    pub(super) fn new(context: RpcContext) -> (Self, EndGuard) {
        let RpcContext { peer, entity, budget, headers, .. } = context;
        let until = (budget < ENDLESS).then(|| Instant::now() + budget);
        let cancellation = Cancellation(Arc::default());
        let guard = EndGuard(cancellation.clone());
        (Self { peer, entity, headers, until, cancellation }, guard)
    }

    /// Time that the caller still waits; `None` if it waits without end.
    pub fn remaining(&self) -> Option<Duration> {
        self.until.map(|until| until.saturating_duration_since(Instant::now()))
    }

    /// The trace that the caller is in.
    pub fn trace(&self) -> Option<TraceContext> {
        TraceContext::of_headers(&self.headers)
    }

    /// Responses that the caller has of this stream already, from a node that failed: the handler begins behind
    /// them. 0 unless the caller says [`Client::resumes`](crate::Client::resumes).
    pub fn resumes_at(&self) -> u64 {
        let header = self.headers.iter().find(|(name, _)| name == RESUMES_AT);
        let digits = header.and_then(|(_, value)| std::str::from_utf8(value).ok());
        digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
    }

    /// Tells work outside of the handler that the call is over. The handler itself needs no sign: it is dropped
    /// where it waits.
    pub fn cancellation(&self) -> Cancellation {
        self.cancellation.clone()
    }
}

#[derive(Debug, Default)]
struct State {
    is_over: AtomicBool,
    changed: Notify,
}

/// Whether a call is over: answered, cancelled by its caller, out of time, or without its session. For what a
/// handler starts elsewhere, such as threads and tasks of their own.
#[derive(Clone, Debug)]
pub struct Cancellation(Arc<State>);

impl Cancellation {
    /// Whether the call is over.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_over.load(Ordering::Acquire)
    }

    /// Waits for the call's end.
    pub async fn cancelled(&self) {
        let mut change = std::pin::pin!(self.0.changed.notified());
        change.as_mut().enable();
        if !self.is_cancelled() {
            change.await;
        }
    }
}

/// Ends a call for the observers of its [`Cancellation`], when it is dropped with the handler.
pub(super) struct EndGuard(Cancellation);

impl Drop for EndGuard {
    fn drop(&mut self) {
        let State { is_over, changed } = &*self.0.0;
        is_over.store(true, Ordering::Release);
        changed.notify_waiters();
    }
}
