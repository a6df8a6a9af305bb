//! Streaming calls to any provider of a service, with failover.
//!
//! Invariants:
//! - The pool learns the outcome of each attempt.
//! - A call moves to another node only if no sent or received data is lost.
//! - Between two responses, slowness never sends a call to the same node twice.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use net_balancer::{Attempts, Failure, Outcome, Plan, Step};
use net_rpc::{CallOptions, EndId, RpcError, ServiceName, Shape, Status, TOO_SLOW};
use net_types::limits::DEFAULT_CALL_DEADLINE;
use net_types::{Instant, NodeId};
use rand_core::{OsRng, RngCore};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep_until};

use super::{AnyOptions, Attempt, judge};
use crate::MeshNode;
use crate::call::Opening;
use crate::limits::PROVIDER_WATCH_INTERVAL;

/// The header that says how many responses the caller has already, in decimal digits.
pub(crate) const RESUMES_AT: &str = "net-resumes-at";

/// A call with streams to any node of its service: where it is, and what opens it at another one.
pub(crate) struct AnyStream {
    node: MeshNode,
    service: ServiceName,
    request: Bytes,
    shape: Shape,
    window: u32,
    options: AnyOptions,
    deadline: Instant,
    /// Those since the last response, and their nodes.
    attempts: Attempts,
    tried: Vec<NodeId>,
    /// The present one.
    attempt: Option<Attempt>,
    last_error: Option<RpcError>,
    /// Whether a node was sent the request.
    is_open: bool,
    /// Responses that came.
    had: u64,
    /// Whether one came from the present node.
    has_begun: bool,
    /// Of a call that can continue elsewhere.
    watch: Option<Watch>,
}

/// Looks at a node while a response is awaited from it.
struct Watch {
    clock: Interval,
    since: Option<Instant>,
}

/// A call that a node was sent.
pub(crate) type Opened = (Box<AnyStream>, NodeId, EndId);

impl AnyStream {
    /// A call that is to be opened. The responses of a service that `resumes` can continue at another node.
    pub(crate) fn new(
        node: &MeshNode,
        (service, request, shape, window): Opening<'_>,
        options: AnyOptions,
        resumes: bool,
    ) -> Box<Self> {
        let now = node.shared.now();
        let deadline = now + options.call.deadline;
        let is_idempotent = options.plan.is_idempotent || resumes;
        let plan = Plan { is_idempotent, hedge_after: None, ..options.plan };
        let max_wait = options.plan.hedge_after.unwrap_or(PROVIDER_WATCH_INTERVAL);
        let watch = (resumes && shape == Shape::ServerStream).then(|| {
            let pace = max_wait.clamp(Duration::from_millis(1), PROVIDER_WATCH_INTERVAL);
            let mut clock = interval(pace);
            clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
            Watch { clock, since: None }
        });
        Box::new(Self {
            node: node.clone(),
            service: service.clone(),
            request: request.clone(),
            shape,
            window,
            options,
            deadline,
            attempts: Attempts::new(now, plan, deadline),
            tried: Vec::new(),
            attempt: None,
            last_error: None,
            is_open: false,
            had: 0,
            has_begun: false,
            watch,
        })
    }

    /// Opens the call, at once or after a failure if that allows it. Fails with the last failure.
    pub(crate) async fn open(mut self: Box<Self>) -> Result<Opened, RpcError> {
        loop {
            let provider = match self.next_node().await {
                Ok(provider) => provider,
                Err(error) => return Err(self.last_error.take().unwrap_or(error)),
            };
            self.tried.push(provider);
            (self.is_open, self.has_begun) = (false, false);
            let call = self.call_options(provider);
            let opening = (&self.service, &self.request, self.shape, self.window);
            match self.node.open_call(provider, opening, &call).await {
                Ok(id) => {
                    self.is_open = true;
                    self.watch.iter_mut().for_each(|watch| watch.since = None);
                    return Ok((self, provider, id));
                }
                Err(error) => self.fail(error, true),
            }
        }
    }

    /// The node of the next attempt, once that is due.
    async fn next_node(&mut self) -> Result<NodeId, RpcError> {
        loop {
            if let Some(attempt) = &self.attempt {
                return Ok(attempt.provider);
            }
            let now = self.node.shared.now();
            match self.attempts.step(now, || false) {
                Step::Start => self.attempt = Some(self.next_attempt(now)?),
                Step::Wait(until) => sleep_until(self.node.shared.to_tokio(until)).await,
                Step::Fail => return Err(RpcError::Timeout),
            }
        }
    }

    /// Picks a node. One that fails counts as if it had taken the time of a call without a stream.
    fn next_attempt(&self, now: Instant) -> Result<Attempt, RpcError> {
        let end = self.deadline.min(now + DEFAULT_CALL_DEADLINE);
        self.node.attempt(&self.service, &self.options, &self.tried, end)
    }

    fn call_options(&self, provider: NodeId) -> CallOptions {
        let mut call = self.node.options_at(provider, &self.service, &self.options);
        if call.deadline != Duration::MAX {
            call.deadline = self.deadline.since(self.node.shared.now());
        }
        if self.had > 0 {
            call.headers.push((RESUMES_AT.to_owned(), self.had.to_string().into_bytes()));
        }
        call
    }

    /// A response came.
    pub(crate) fn note_response(&mut self) {
        self.had += 1;
        if !self.has_begun {
            self.has_begun = true;
            self.attempts.renew();
            if self.watch.is_none() {
                // It is sent to no other node.
                self.request = Bytes::new();
            }
            let present = self.tried.len().saturating_sub(1);
            self.tried.drain(..present);
        }
        self.watch.iter_mut().for_each(|watch| watch.since = None);
    }

    /// The call is over, and its node did what it was to do.
    pub(crate) fn finish(mut self: Box<Self>) {
        self.end_attempt(Outcome::Answered);
    }

    fn end_attempt(&mut self, outcome: Outcome) {
        if let Some(mut attempt) = self.attempt.take() {
            attempt.end(outcome);
        }
    }

    /// The call ended at its node with an error; [`AnyStream::open`] then says what follows. `is_asked` is
    /// whether all requests were sent, if there is a stream of them.
    pub(crate) fn fail(&mut self, error: RpcError, is_asked: bool) {
        let (outcome, failure) = judge(&error);
        let is_late = match &error {
            RpcError::ServerError { status, kind, .. } => {
                *status == Status::TIMEOUT && kind != TOO_SLOW
            }
            error => *error == RpcError::Timeout,
        };
        // A reader or a sender may have taken the time.
        let is_unknown = is_late && (self.has_begun || self.shape.has_requests() && !is_asked);
        let outcome = if is_unknown { Outcome::Unknown } else { outcome };
        let is_lost = if self.shape.has_requests() {
            self.is_open
        } else {
            self.had > 0 && self.watch.is_none()
        };
        let failure = match failure {
            _ if is_lost => Failure::Final,
            Failure::NotStarted | Failure::Declined if self.has_begun => Failure::Uncertain,
            failure => failure,
        };
        self.end_attempt(outcome);
        self.last_error = Some(error);
        let node = &self.node;
        let now = self.node.shared.now();
        let may_retry = || node.shared.pool(&self.service, |pool| pool.may_retry(now));
        self.attempts.on_failure(now, failure, OsRng.next_u64(), may_retry);
    }

    /// Ready when the call is to leave its node, from which a response is awaited: that is silent or slow, and
    /// another one is there.
    pub(crate) fn poll_leave(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let now = self.node.shared.now();
        while let Some(watch) = &mut self.watch {
            let since = *watch.since.get_or_insert(now);
            ready!(watch.clock.poll_tick(cx));
            let after = self.options.plan.hedge_after;
            let is_slow = after.is_some_and(|after| now.since(since) >= after);
            if (is_slow || self.node.shared.is_last_silent(now, &self.tried))
                && let Some(next) = self.better_attempt(now)
            {
                self.end_attempt(Outcome::Silent);
                self.attempt = Some(next);
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    /// An attempt at a node that the call was not at since the last response.
    fn better_attempt(&self, now: Instant) -> Option<Attempt> {
        let next = self.next_attempt(now).ok()?;
        let may_retry = || self.node.shared.pool(&self.service, |pool| pool.may_retry(now));
        (!self.tried.contains(&next.provider) && may_retry()).then_some(next)
    }
}
