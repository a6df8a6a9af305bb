//! Sends remote calls from this node.
//!
//! Invariants:
//! - Dropping a call's future before the reply cancels the call, also at the server.
//! - A call without a reply is counted at most once.
//! - The deadline includes the time to establish the session.
//! - A call times out even while the driver is blocked.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_mesh_core::Protocol;
use net_rpc::{CallOptions, CallResult, EndId, Outgoing, RpcError, RpcReply, ServiceName, Shape};
use net_types::{CallId, Instant, NodeId};
use tokio::sync::oneshot;

use crate::shared::Shared;
use crate::state::{Core, ResultSender};
use crate::{ConnectError, MeshNode};

/// Time after its deadline in which the driver ends a call. Beyond it the driver is held up by a handler, and
/// [`watch_deadlines`] ends the call.
const DEADLINE_GRACE: Duration = Duration::from_millis(100);

/// Cancels its call when dropped before the reply.
struct OpenCall<'a> {
    shared: &'a Shared,
    call: CallId,
    is_done: bool,
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        if self.is_done {
            return;
        }
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let is_cancelled = core.rpc(now, |rpc, cx| {
            let is_cancelled = rpc.cancel(cx, self.call);
            if is_cancelled {
                rpc.count_error(&RpcError::Cancelled);
            }
            is_cancelled
        });
        if is_cancelled {
            core.wake();
        }
    }
}

/// Ends the calls whose deadlines the driver misses, with one timer for all of them. Ends with the node.
pub(crate) async fn watch_deadlines(shared: Arc<Shared>) {
    loop {
        let until = {
            let core = shared.lock();
            if core.is_closed {
                return;
            }
            core.watched_until + DEADLINE_GRACE
        };
        tokio::select! {
            () = tokio::time::sleep_until(shared.to_tokio(until)) => {}
            () = shared.earlier_deadline.notified() => continue,
        }
        let now = shared.now();
        let mut core = shared.lock();
        let next = |core: &Core| core.mesh.get(core.rpc).next_timeout();
        if next(&core).is_some_and(|at| at + DEADLINE_GRACE <= now) {
            core.rpc(now, |rpc, cx| rpc.on_timeout(cx));
            core.wake();
        }
        core.watched_until = next(&core).unwrap_or(Instant::FAR_FUTURE);
    }
}

impl Shared {
    /// A call was made that ends at `deadline`.
    fn watch_deadline(&self, core: &mut Core, deadline: Instant) {
        // Most calls have the same time, and so a later end than those before them.
        if deadline < core.watched_until {
            core.watched_until = deadline;
            self.earlier_deadline.notify_one();
        }
    }
}

/// What a call with streams begins with: the service, the first request, its shape, and how many responses may
/// be unread.
pub(crate) type Opening<'a> = (&'a ServiceName, &'a Bytes, Shape, u32);

/// A call under way and what cancels it.
type Started<'a> = (oneshot::Receiver<CallResult>, OpenCall<'a>);

impl MeshNode {
    /// Calls a service of a peer, or of this node itself, and waits for its reply. Dropping the future
    /// cancels the call and tells the server.
    pub async fn call(
        &self,
        peer: NodeId,
        service: &ServiceName,
        body: Bytes,
        options: CallOptions,
    ) -> Result<RpcReply, RpcError> {
        let started = match self.start(peer, service, &body, &options) {
            Ok(None) => self.connect_and_start(peer, service, &body, options).await,
            Ok(Some(started)) => Ok(started),
            Err(error) => Err(error),
        };
        let (reply, mut open) = started.map_err(|e| self.counted(e))?;
        let result = reply.await;
        open.is_done = true;
        result.unwrap_or(Err(RpcError::Cancelled)).map_err(|e| self.counted(e))
    }

    /// Opens a call with streams, whose owner is to drop both halves.
    pub(crate) async fn open_call(
        &self,
        peer: NodeId,
        opening: Opening<'_>,
        options: &CallOptions,
    ) -> Result<EndId, RpcError> {
        let opened = match self.start_streams(peer, opening, options) {
            Ok(None) => match self.session_within(peer, options.deadline).await {
                Ok(deadline) => {
                    let options = CallOptions { deadline, ..options.clone() };
                    self.start_streams(peer, opening, &options)
                }
                Err(error) => Err(error),
            },
            opened => opened,
        };
        let gone = || Err(RpcError::NoRoute("the session just ended".to_owned()));
        opened.and_then(|opened| opened.map_or_else(gone, Ok)).map_err(|e| self.counted(e))
    }

    fn start_streams(
        &self,
        peer: NodeId,
        (service, body, shape, window): Opening<'_>,
        options: &CallOptions,
    ) -> Result<Option<EndId>, RpcError> {
        let request = Outgoing::new(service, body, options)?;
        let mut core = self.shared.lock();
        if core.is_ending {
            return Err(RpcError::Cancelled);
        }
        let now = self.shared.now();
        let id = core.rpc(now, |rpc, cx| rpc.open(cx, peer, &request, shape, window))?;
        self.shared.watch_deadline(&mut core, now + options.deadline);
        core.wake();
        Ok(id)
    }

    fn counted(&self, error: RpcError) -> RpcError {
        let now = self.shared.now();
        self.shared.lock().rpc(now, |rpc, _| rpc.count_error(&error));
        error
    }

    /// Opens a call and queues its request; `None` when there is no session.
    fn start(
        &self,
        peer: NodeId,
        service: &ServiceName,
        body: &Bytes,
        options: &CallOptions,
    ) -> Result<Option<Started<'_>>, RpcError> {
        let request = Outgoing::new(service, body, options)?;
        let (tell, reply) = oneshot::channel();
        let mut core = self.shared.lock();
        if core.is_ending {
            return Err(RpcError::Cancelled);
        }
        let now = self.shared.now();
        let call = core.rpc(now, |rpc, cx| rpc.call(cx, peer, &request, ResultSender(tell)))?;
        let Some(call) = call else { return Ok(None) };
        self.shared.watch_deadline(&mut core, now + options.deadline);
        core.wake();
        Ok(Some((reply, OpenCall { shared: &self.shared, call, is_done: false })))
    }

    async fn connect_and_start(
        &self,
        peer: NodeId,
        service: &ServiceName,
        body: &Bytes,
        options: CallOptions,
    ) -> Result<Started<'_>, RpcError> {
        let deadline = self.session_within(peer, options.deadline).await?;
        let options = CallOptions { deadline, ..options };
        self.start(peer, service, body, &options)?
            .ok_or_else(|| RpcError::NoRoute("the session just ended".to_owned()))
    }

    /// Waits for a session; returns what is left of the time.
    async fn session_within(&self, peer: NodeId, time: Duration) -> Result<Duration, RpcError> {
        let started = tokio::time::Instant::now();
        match tokio::time::timeout(time, self.ensure_session(peer)).await {
            Err(_) => Err(RpcError::Timeout),
            Ok(Err(ConnectError::Closed)) => Err(RpcError::Cancelled),
            Ok(Err(error)) => Err(RpcError::NoRoute(error.to_string())),
            Ok(Ok(())) if time == Duration::MAX => Ok(time),
            Ok(Ok(())) => Ok(time.saturating_sub(started.elapsed())),
        }
    }
}
