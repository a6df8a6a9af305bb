//! Maps a request number to its handler, and wraps the handler with authorization, auditing and metrics.
//!
//! Only decoding, the handler and the encoding of its reply are compiled for each type of request. Rights,
//! waiting and the audit work on a [`Call`], so they are compiled once.

use core::future::{Future, poll_fn, ready};
use core::sync::atomic::{AtomicU64, Ordering};
use core::task::Poll;
use std::sync::Arc;

use bytes::Bytes;

use super::{BoxFuture, Caller, Confirmation, Guard, OpenLine, Origin, RequestTimes, Work};
use crate::cluster::Done;
use crate::codec::DecodeError;
use crate::team::{self, TeamName};
use crate::{ApiError, ErrorCode, Kind, Level, Needs, Number, Request, RequestFrame, Response};

/// The encoded response of a handler that succeeds, or its error.
type PendingReply = BoxFuture<'static, Result<Bytes, ApiError>>;

/// Reads the body of a frame.
type Decode = dyn Fn(Bytes) -> Result<Box<dyn Call>, DecodeError> + Send + Sync;

/// A decoded request of any type, with its handler. [`Request`] describes the first four methods.
trait Call: Send + Sync {
    fn kind(&self) -> Kind;
    fn needs(&self) -> Needs<'_>;
    fn audit(&self) -> Option<String>;
    fn waits_ms(&self) -> u64;
    /// Runs the handler once the future is polled.
    fn run(self: Box<Self>, caller: Caller, guard: Arc<dyn Guard>) -> PendingReply;
}

struct TypedCall<S, F, R> {
    state: Arc<S>,
    handler: Arc<F>,
    request: R,
}

impl<S, F, R, A> Call for TypedCall<S, F, R>
where
    S: Send + Sync + 'static,
    R: Request,
    F: Fn(Arc<S>, Caller, R) -> A + Send + Sync + 'static,
    A: Future<Output = Result<R::Reply, ApiError>> + Send + 'static,
{
    fn kind(&self) -> Kind {
        self.request.kind()
    }

    fn needs(&self) -> Needs<'_> {
        self.request.needs()
    }

    fn audit(&self) -> Option<String> {
        self.request.audit()
    }

    fn waits_ms(&self) -> u64 {
        self.request.waits_ms()
    }

    fn run(self: Box<Self>, caller: Caller, guard: Arc<dyn Guard>) -> PendingReply {
        let Self { state, handler, request } = *self;
        Box::pin(async move {
            let reply = handler(state, caller, request).await?;
            Ok(Response { applied: guard.applied(), result: Ok(reply) }.encode())
        })
    }
}

/// The requests of a service and what they mean.
#[derive(Default)]
pub struct Routes {
    pub(super) all: Vec<Route>,
}

/// One request of a service.
pub(super) struct Route {
    pub(super) number: Number,
    pub(super) counts: Arc<RouteCounts>,
    since: Level,
    decode: Box<Decode>,
}

/// How often a request was asked, and how often it failed.
#[derive(Debug)]
pub struct RouteCounts {
    /// The request.
    pub name: &'static str,
    requests: AtomicU64,
    errors: AtomicU64,
}

impl RouteCounts {
    /// Requests that arrived.
    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    /// Requests that were answered with an error.
    pub fn errors(&self) -> u64 {
        self.errors.load(Ordering::Relaxed)
    }

    /// Counts an error, and encodes its response.
    fn fail(&self, guard: &dyn Guard, error: ApiError) -> Bytes {
        self.errors.fetch_add(1, Ordering::Relaxed);
        let result = Err(guard.explain(error));
        Response::<Done> { applied: guard.applied(), result }.encode()
    }
}

impl Routes {
    /// Adds a request: `handler` is an `async fn(Arc<S>, Caller, R)`, such as a method of the
    /// service that takes `self: Arc<Self>`, and `R` says which request it is.
    #[must_use]
    pub fn on<S, R, F, A>(self, state: &Arc<S>, handler: F) -> Self
    where
        S: Send + Sync + 'static,
        R: Request,
        F: Fn(Arc<S>, Caller, R) -> A + Send + Sync + 'static,
        A: Future<Output = Result<R::Reply, ApiError>> + Send + 'static,
    {
        let state = state.clone();
        let handler = Arc::new(handler);
        let decode = move |body| -> Result<Box<dyn Call>, DecodeError> {
            let request = R::from_bytes(body)?;
            Ok(Box::new(TypedCall { state: state.clone(), handler: handler.clone(), request }))
        };
        self.add(R::NUMBER, R::NAME, R::SINCE, Box::new(decode))
    }

    fn add(
        mut self,
        number: Number,
        name: &'static str,
        since: Level,
        decode: Box<Decode>,
    ) -> Self {
        let counts = RouteCounts { name, requests: AtomicU64::new(0), errors: AtomicU64::new(0) };
        self.all.push(Route { number, counts: Arc::new(counts), since, decode });
        self
    }
}

impl Route {
    /// Carries out the request in a frame, and encodes the response.
    pub(super) fn run(
        &self,
        guard: &Arc<dyn Guard>,
        times: &Arc<RequestTimes>,
        origin: Origin,
        frame: RequestFrame,
    ) -> BoxFuture<'static, Bytes> {
        self.counts.requests.fetch_add(1, Ordering::Relaxed);
        let Admitted { caller, confirmation, call, waiter } = match self.admit(guard, origin, frame)
        {
            Ok(admitted) => admitted,
            Err(error) => return Box::pin(ready(self.counts.fail(&**guard, error))),
        };
        let guard = guard.clone();
        let times = times.clone();
        let counts = self.counts.clone();
        let begun = guard.now();
        let work = Work::of(call.kind(), call.waits_ms());
        let team = caller.team.as_deref().map(TeamName::new);
        let answer = Box::pin(async move {
            let result = async {
                if let Some(confirmation) = confirmation {
                    confirmation.await?;
                }
                let line = call.audit().map(|what| guard.audit(&caller, what));
                let answer = call.run(caller, guard.clone());
                match (line, waiter) {
                    (Some(line), _) => audited(line, answer).await,
                    (None, Some(waiter)) => waiter.wait(answer).await,
                    (None, None) => answer.await,
                }
            }
            .await;
            times.add(work, guard.now().since(begun));
            result.unwrap_or_else(|error| counts.fail(&*guard, error))
        });
        for_team(team, answer)
    }

    fn decode(&self, frame: &RequestFrame) -> Result<Box<dyn Call>, ApiError> {
        (self.decode)(frame.body.clone()).map_err(|error| match error {
            // Ignoring a field of a newer client would do something else than it asked for.
            DecodeError::TrailingBytes(_) => ApiError::new(
                ErrorCode::Unsupported,
                format!(
                    "{} has fields that this version of the node does not know; update it",
                    self.counts.name
                ),
            ),
            error => error.into(),
        })
    }

    /// Decodes a request, and asks the guard whether it may pass.
    fn admit(
        &self,
        guard: &Arc<dyn Guard>,
        origin: Origin,
        frame: RequestFrame,
    ) -> Result<Admitted, ApiError> {
        let call = self.decode(&frame)?;
        let kind = call.kind();
        let (caller, confirmation) = guard.authorize(origin, &frame, kind, &|| call.needs())?;
        guard.admit(kind)?;
        let level = guard.level();
        if self.since > level {
            return Err(ApiError::new(
                ErrorCode::Unsupported,
                format!(
                    "{} needs feature level {}, and the cluster is at level {level}. Upgrade all \
                     members, and run: aspen cluster upgrade finish",
                    self.counts.name, self.since
                ),
            ));
        }
        let mut waiter = None;
        if call.waits_ms() > 0 && confirmation.is_some() {
            let change = guard.token_change(origin, &frame);
            // The handler takes the request, so the waiter needs a copy to check its rights again.
            let call = self.decode(&frame)?;
            waiter = Some(Box::new(Waiter { guard: guard.clone(), origin, frame, call, change }));
        }
        Ok(Admitted { caller, confirmation, call, waiter })
    }
}

/// A request that the guard has let pass.
struct Admitted {
    caller: Caller,
    /// Must succeed before the handler runs.
    confirmation: Option<Confirmation>,
    call: Box<dyn Call>,
    waiter: Option<Box<Waiter>>,
}

/// Runs a handler after its line of the audit is written.
async fn audited(
    line: BoxFuture<'static, Result<OpenLine, ApiError>>,
    answer: PendingReply,
) -> Result<Bytes, ApiError> {
    let line = line.await?;
    let result = answer.await;
    line.close(result.as_ref().err().map(|error| error.code)).await;
    result
}

/// Has the rows that a handler writes count for its caller's team.
fn for_team(
    team: Option<TeamName>,
    answer: BoxFuture<'static, Bytes>,
) -> BoxFuture<'static, Bytes> {
    if team.is_some() { Box::pin(team::scope(team, answer)) } else { answer }
}

/// A request with a token that waits for something. The token may end meanwhile.
struct Waiter {
    guard: Arc<dyn Guard>,
    origin: Origin,
    frame: RequestFrame,
    call: Box<dyn Call>,
    /// Ends when the token may have changed.
    change: BoxFuture<'static, ()>,
}

impl Waiter {
    async fn authorize(&mut self) -> Result<(), ApiError> {
        let Self { guard, origin, frame, call, .. } = self;
        let (_, confirmation) = guard.authorize(*origin, frame, call.kind(), &|| call.needs())?;
        match confirmation {
            Some(confirmation) => confirmation.await,
            None => Ok(()),
        }
    }

    /// Drops the request as soon as its token ends, so that it takes no job, item or lock from others. The
    /// guard tells of that a moment late, so the token is checked again before the answer leaves.
    async fn wait(mut self: Box<Self>, mut answer: PendingReply) -> Result<Bytes, ApiError> {
        loop {
            let next = poll_fn(|context| match self.change.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => answer.as_mut().poll(context).map(Some),
            });
            if let Some(response) = next.await.transpose()? {
                return self.authorize().await.map(|()| response);
            }
            self.change = self.guard.token_change(self.origin, &self.frame);
            self.authorize().await?;
        }
    }
}
