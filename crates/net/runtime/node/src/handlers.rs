//! Running the handlers of calls: what arrived is taken under the lock, run without it, and
//! answered under it.
//!
//! Invariants: no handler's code runs, and no handler's future is dropped, while the lock is held;
//! a handler that panics fails its call alone.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use net_directory::caps::CapabilitySet;
use net_rpc::{Arrived, HandlerFuture, ReplyTo, RpcContext, RpcFailure, Status};
use net_types::Instant;
use tokio::task::AbortHandle;

use crate::access::denied;
use crate::conditions;
use crate::shared::Shared;
use crate::state::{Core, Handler};

/// Handlers that run between two checks of the clock, which takes as long as a short one.
const HANDLERS_PER_CLOCK_READ: usize = 4;

type ReplyResult = Result<Bytes, RpcFailure>;
type ReplyFuture = Pin<Box<dyn Future<Output = ReplyResult> + Send>>;

/// The handlers of one turn.
#[derive(Default)]
pub(crate) struct Handlers {
    arrived: VecDeque<Arrived<Handler>>,
    answers: Vec<(ReplyTo, ReplyResult)>,
    /// Handlers that take time, each a task by now.
    unfinished: Vec<(ReplyTo, AbortHandle)>,
    /// Handlers that will not run, to be dropped once the lock is free.
    unused: Vec<Handler>,
    /// What this node can do in this turn.
    capabilities: Arc<CapabilitySet>,
    panics: u64,
}

impl Handlers {
    /// Takes the calls that arrived.
    pub(crate) fn take(&mut self, core: &mut Core, now: Instant) {
        core.rpc(now, |rpc, cx| rpc.take_arrived(cx, &mut self.arrived, &mut self.unused));
        if self.arrived.iter().any(|call| conditions::find(&call.request.headers).is_some()) {
            self.capabilities = core.mesh.get(core.directory).own_capabilities().clone();
        }
        if self.arrived.iter().any(|call| call.handler.callers.is_some() || core.is_closed_to(call))
        {
            self.refuse_unauthorized(core, now);
        }
    }

    /// Refuses the calls of services whose callers are others.
    fn refuse_unauthorized(&mut self, core: &mut Core, now: Instant) {
        for arrived in core::mem::take(&mut self.arrived) {
            let caller = arrived.entity;
            let headers = &arrived.request.headers;
            let callers = arrived.handler.callers.as_deref();
            if !core.is_closed_to(&arrived)
                && callers.is_none_or(|callers| core.admits(now, caller, callers, headers))
            {
                self.arrived.push_back(arrived);
            } else {
                self.answers.push((arrived.to, Err(denied())));
                self.unused.push(arrived.handler);
            }
        }
    }

    /// Whether nothing waits to be run.
    pub(crate) fn is_idle(&self) -> bool {
        self.arrived.is_empty()
    }

    /// Polls the handlers of arrived calls without streams once, as long as there is time, and spawns tasks for
    /// those that are not done.
    pub(crate) fn run(&mut self, shared: &Arc<Shared>, has_time: impl Fn() -> bool) {
        let mut count = 0;
        while (count % HANDLERS_PER_CLOCK_READ != 0 || has_time())
            && let Some(arrived) = self.arrived.pop_front()
        {
            count += 1;
            let Arrived { to, peer, entity, handler, request } = arrived;
            if let Some(condition) = conditions::find(&request.headers)
                && let Err(refusal) = conditions::check(condition, &self.capabilities)
            {
                self.answers.push((to, Err(refusal)));
                self.unused.push(handler);
                continue;
            }
            let budget = match request.budget_ms {
                u32::MAX => Duration::MAX,
                budget_ms => Duration::from_millis(budget_ms.into()),
            };
            let codec = request.codec;
            let headers = request.headers;
            let context = RpcContext { call: to, peer, entity, budget, codec, headers };
            let started = catch_unwind(AssertUnwindSafe(|| {
                let mut answer = handler.answers.handle(context, request.body);
                // One with streams would send all that a session queues, while packets wait.
                if let HandlerFuture::Later(future) = &mut answer
                    && !to.has_stream()
                {
                    let mut cx = Context::from_waker(Waker::noop());
                    if let Poll::Ready(ready) = future.as_mut().poll(&mut cx) {
                        answer = HandlerFuture::Ready(ready);
                    }
                }
                answer
            }));
            match started {
                Ok(HandlerFuture::Ready(answer)) => self.answers.push((to, answer)),
                Ok(HandlerFuture::Later(future)) => {
                    // A runtime that shuts down drops the future here, whose destructors may use the node.
                    let task = tokio::spawn(finish_later(shared.clone(), to, budget, future));
                    self.unfinished.push((to, task.abort_handle()));
                }
                Err(_) => {
                    self.panics += 1;
                    self.answers.push((to, Err(panicked())));
                }
            }
        }
    }

    /// Queues the answers, and has cancels stop the tasks.
    pub(crate) fn settle(&mut self, core: &mut Core, now: Instant) {
        if self.answers.is_empty() && self.unfinished.is_empty() {
            return;
        }
        core.rpc(now, |rpc, cx| {
            (0..core::mem::take(&mut self.panics)).for_each(|_| rpc.count_panic());
            for (to, answer) in self.answers.drain(..) {
                rpc.finish(cx, to, answer);
            }
            for (to, task) in self.unfinished.drain(..) {
                if rpc.keep(to) {
                    rpc.set_stop(to, move || task.abort());
                } else {
                    // It is done, or its caller gave it up.
                    task.abort();
                }
            }
        });
    }

    /// Drops the handlers that do not run, which may run destructors.
    pub(crate) fn drop_unused(&mut self) {
        for handler in self.unused.drain(..) {
            let _ = catch_unwind(AssertUnwindSafe(|| drop(handler)));
        }
    }
}

fn panicked() -> RpcFailure {
    RpcFailure::new(Status::INTERNAL, "HandlerPanic", "the handler panicked")
}

async fn finish_later(shared: Arc<Shared>, to: ReplyTo, budget: Duration, future: ReplyFuture) {
    let answer = match tokio::time::timeout(budget, CatchPanic(future)).await {
        Ok(answer) => answer,
        Err(_) => Some(Err(RpcFailure::timed_out("the budget ran out"))),
    };
    let now = shared.now();
    let mut core = shared.lock();
    core.rpc(now, |rpc, cx| {
        if answer.is_none() {
            rpc.count_panic();
        }
        rpc.finish(cx, to, answer.unwrap_or_else(|| Err(panicked())));
    });
    core.wake();
}

/// A future whose panic, `None`, fails its call alone.
struct CatchPanic(ReplyFuture);

impl Future for CatchPanic {
    type Output = Option<ReplyResult>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ReplyResult>> {
        catch_unwind(AssertUnwindSafe(|| self.0.as_mut().poll(cx).map(Some)))
            .unwrap_or(Poll::Ready(None))
    }
}

#[cfg(test)]
mod tests {
    use net_crypto::{EntityKeypair, MeshSecret, Seeded};
    use net_directory::Callers;
    use net_mesh_core::{Endpoint, EndpointConfig, Protocols};
    use net_rpc::limits::MAX_WAITING_OWN_CALLS;
    use net_rpc::{CallOptions, CallResult, Outgoing, RpcError, ServiceName, Shape};
    use net_types::NodeId;
    use net_types::limits::MAX_IN_FLIGHT_PER_CALLER;
    use tokio::sync::oneshot;

    use super::*;
    use crate::state::ResultSender;

    const NOW: Instant = Instant::ZERO;

    /// As many calls of a node to itself as a turn takes.
    fn calls(core: &mut Core, service: &ServiceName) -> Vec<oneshot::Receiver<CallResult>> {
        let own = core.mesh.endpoint().node_id();
        let body = Bytes::new();
        let options = CallOptions::default();
        let request = Outgoing::new(service, &body, &options).unwrap();
        let call = |_| {
            let (tell, result) = oneshot::channel();
            core.rpc(NOW, |rpc, cx| rpc.call(cx, own, &request, ResultSender(tell)))
                .unwrap()
                .unwrap();
            result
        };
        (0..MAX_WAITING_OWN_CALLS).map(call).collect()
    }

    #[test]
    fn a_call_that_waited_is_refused_to_an_outsider_also_when_its_service_has_stopped() {
        let config =
            EndpointConfig::new(EntityKeypair::from_seed([1; 32]), MeshSecret::from_cookie("m"));
        let endpoint = Endpoint::new(NOW, config, [1; 32]).unwrap();
        let mut core = Core::new(endpoint, Seeded::from_u64(1), Protocols::default(), None);
        let service = ServiceName::new("secret").unwrap();
        let callers = Callers::only([NodeId(7)], []);
        let answers = Arc::new(|_: RpcContext, body| HandlerFuture::ready(Ok(body)));
        let handler = Handler { callers: Some(Arc::new(callers)), ..Handler::for_all(answers) };
        assert!(core.rpc(NOW, |rpc, _| rpc.serve(service.clone(), Shape::Unary, handler)));
        let mut handlers = Handlers::default();
        let mut results = Vec::new();
        // The last of them wait for a slot.
        for _ in 0..=MAX_IN_FLIGHT_PER_CALLER / MAX_WAITING_OWN_CALLS {
            results.extend(calls(&mut core, &service));
            handlers.take(&mut core, NOW);
        }
        drop(core.rpc(NOW, |rpc, _| rpc.unserve(&service)));
        handlers.settle(&mut core, NOW);
        assert!(results.last_mut().unwrap().try_recv().is_err());
        handlers.take(&mut core, NOW);
        assert!(handlers.is_idle());
        handlers.settle(&mut core, NOW);
        for mut result in results {
            let result = result.try_recv().unwrap();
            let Err(RpcError::ServerError { status, .. }) = result else { panic!("{result:?}") };
            assert_eq!(status, Status::CAPABILITY_DENIED);
        }
    }
}
