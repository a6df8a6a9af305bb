//! From the number of a request to its meaning, with the frame around it.

use core::future::{Future, poll_fn, ready};
use core::sync::atomic::{AtomicU64, Ordering};
use core::task::Poll;
use std::sync::Arc;

use bytes::Bytes;

use super::{BoxFuture, Caller, Confirmation, Guard, OpenLine, Origin, RequestTimes, Work};
use crate::codec::DecodeError;
use crate::team::{self, TeamName};
use crate::{ApiError, ErrorCode, Number, Request, RequestFrame, Response};

/// Carries out one request and encodes the response.
type Run = dyn Fn(&Arc<dyn Guard>, &Arc<RequestTimes>, Origin, RequestFrame) -> BoxFuture<'static, Bytes>
    + Send
    + Sync;

/// The requests of a service and what they mean.
#[derive(Default)]
pub struct Routes {
    pub(super) all: Vec<Route>,
}

/// One request of a service.
pub(super) struct Route {
    pub(super) number: Number,
    pub(super) counts: Arc<RouteCounts>,
    pub(super) run: Box<Run>,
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
}

impl Routes {
    /// Adds a request: `meaning` is an `async fn(Arc<S>, Caller, R)`, such as a method of the
    /// service that takes `self: Arc<Self>`, and `R` says which request it is.
    #[must_use]
    pub fn on<S, R, F, A>(mut self, state: &Arc<S>, meaning: F) -> Self
    where
        S: Send + Sync + 'static,
        R: Request,
        F: Fn(Arc<S>, Caller, R) -> A + Send + Sync + 'static,
        A: Future<Output = Result<R::Reply, ApiError>> + Send + 'static,
    {
        let counts = Arc::new(RouteCounts {
            name: R::NAME,
            requests: AtomicU64::new(0),
            errors: AtomicU64::new(0),
        });
        let (state, meaning, counted) = (state.clone(), Arc::new(meaning), counts.clone());
        let run = move |guard: &Arc<dyn Guard>,
                        times: &Arc<RequestTimes>,
                        origin: Origin,
                        frame: RequestFrame| {
            counted.requests.fetch_add(1, Ordering::Relaxed);
            let (last_look, counted) = (guard.clone(), counted.clone());
            let respond = move |result: Result<R::Reply, ApiError>| {
                let result = result.map_err(|error| {
                    counted.errors.fetch_add(1, Ordering::Relaxed);
                    last_look.explain(error)
                });
                Response { applied: last_look.applied(), result }.encode()
            };
            match admitted::<R>(guard, origin, &frame) {
                Err(error) => Box::pin(ready(respond(Err(error)))) as BoxFuture<'static, Bytes>,
                Ok((caller, confirmation, request)) => {
                    let (state, meaning) = (state.clone(), meaning.clone());
                    let (clock, times) = (guard.clone(), times.clone());
                    let (begun, work) = (clock.now(), Work::of(&request));
                    let waiter = (work == Work::Wait && confirmation.is_some()).then(|| {
                        let (guard, request) = (guard.clone(), request.clone());
                        let change = guard.token_change(origin, &frame);
                        (Waiter { guard, origin, frame, request }, change)
                    });
                    let team = caller.team.as_deref().map(TeamName::new);
                    let answer = Box::pin(async move {
                        let confirmed = match confirmation {
                            Some(confirmation) => confirmation.await,
                            None => Ok(()),
                        };
                        let result = match (confirmed, waiter) {
                            (Ok(()), _) if R::IS_AUDITED => {
                                let line = request.audit().map(|what| clock.audit(&caller, what));
                                Box::pin(audited(line, meaning(state, caller, request))).await
                            }
                            (Ok(()), None) => meaning(state, caller, request).await,
                            (Ok(()), Some((waiter, change))) => {
                                let answer = Box::pin(meaning(state, caller, request));
                                Box::pin(waiter.wait(answer, change)).await
                            }
                            (Err(error), _) => Err(error),
                        };
                        times.add(work, clock.now().since(begun));
                        respond(result)
                    });
                    for_team(team, answer)
                }
            }
        };
        self.all.push(Route { number: R::NUMBER, counts, run: Box::new(run) });
        self
    }
}

/// Does work after its line of the audit is written.
async fn audited<T>(
    line: Option<BoxFuture<'static, Result<OpenLine, ApiError>>>,
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let Some(line) = line else { return work.await };
    let (line, result) = (line.await?, work.await);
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
struct Waiter<R> {
    guard: Arc<dyn Guard>,
    origin: Origin,
    frame: RequestFrame,
    request: R,
}

impl<R: Request> Waiter<R> {
    async fn authorize(&self) -> Result<(), ApiError> {
        let Self { guard, origin, frame, request } = self;
        let (_, confirmation) =
            guard.authorize(*origin, frame, request.kind(), &|| request.needs())?;
        match confirmation {
            Some(confirmation) => confirmation.await,
            None => Ok(()),
        }
    }

    /// Drops the request as soon as its token ends, so that it takes no job, item or lock from others. The
    /// guard tells of that a moment late, so the token is checked again before the answer leaves.
    async fn wait(
        self,
        mut answer: BoxFuture<'_, Result<R::Reply, ApiError>>,
        mut change: BoxFuture<'static, ()>,
    ) -> Result<R::Reply, ApiError> {
        loop {
            let next = poll_fn(|context| match change.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => answer.as_mut().poll(context).map(Some),
            });
            if let Some(reply) = next.await.transpose()? {
                return self.authorize().await.map(|()| reply);
            }
            change = self.guard.token_change(self.origin, &self.frame);
            self.authorize().await?;
        }
    }
}

/// The request in a frame and who asks, if the guard lets it pass, and what it has to wait for.
fn admitted<R: Request>(
    guard: &Arc<dyn Guard>,
    origin: Origin,
    frame: &RequestFrame,
) -> Result<(Caller, Option<Confirmation>, R), ApiError> {
    let request = R::from_bytes(frame.body.clone()).map_err(|error| match error {
        // Ignoring a field of a newer client would do something else than it asked for.
        DecodeError::TrailingBytes(_) => ApiError::new(
            ErrorCode::Unsupported,
            format!(
                "{} has fields that this version of the node does not know; update it",
                R::NAME
            ),
        ),
        error => error.into(),
    })?;
    let kind = request.kind();
    let (caller, confirmation) = guard.authorize(origin, frame, kind, &|| request.needs())?;
    guard.admit(kind)?;
    let level = guard.level();
    if R::SINCE > level {
        let (name, since) = (R::NAME, R::SINCE);
        return Err(ApiError::new(
            ErrorCode::Unsupported,
            format!(
                "{name} needs feature level {since}, and the cluster is at level {level} until all \
                 members understand more; see the cluster's status"
            ),
        ));
    }
    Ok((caller, confirmation, request))
}
