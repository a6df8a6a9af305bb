//! The retry loop of one request.
//!
//! Invariants:
//! - A write keeps its request id across attempts. It gets a new id only if no attempt can have been applied.
//! - A request that is unsafe to repeat is sent again only if no member can have run it.
//! - No more requests are in flight than a node accepts from one client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::GetRaftMetrics;
use aspen_api::limits::{MAX_REQUESTS_PER_CLIENT, MAX_WAITS_PER_CLIENT};
use aspen_api::{
    ApiError, ClientId, EncodedReply, ErrorCode, Kind, Request, RequestFrame, RequestId, Response,
    Revision,
};
use bytes::Bytes;
use net_node::RpcError;
use net_types::lock;
use rand_core::{OsRng, RngCore};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::attempts::Attempts;
use crate::classify::{Audience, may_have_run};
use crate::request_ids::RequestIds;
use crate::retry_policy::{Failure, Rotation, Step};
use crate::routing::{Outgoing, Routing};
use crate::watch_stream::Subscription;

/// Time between two looks whether a request was sent.
const SEND_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Makes the frame of a request, once the request has its id.
type Encode = Box<dyn FnOnce(&Routing, RequestId) -> Bytes + Send>;

/// Waits for a slot among so many requests.
async fn acquire_permit(
    permits: &Semaphore,
    count: usize,
    until: Instant,
) -> Result<SemaphorePermit<'_>, ApiError> {
    match tokio::time::timeout_at(until, permits.acquire()).await {
        Ok(Ok(permit)) => Ok(permit),
        Ok(Err(_)) | Err(_) => Err(ApiError::new(
            ErrorCode::ServiceUnavailable,
            format!(
                "not sent: {count} requests of this client were under way all the time; use more \
                 clients, or give it more time"
            ),
        )),
    }
}

/// The requests of a client.
pub(crate) struct Requests {
    pub(crate) routing: Routing,
    /// Time for one request that names none.
    pub(crate) deadline: Duration,
    ids: Mutex<RequestIds>,
    /// As many requests under way as a node takes from one client.
    permits: Semaphore,
    /// The same for requests that wait for something.
    waits: Semaphore,
    origin: Instant,
}

/// What one attempt came to.
enum Attempt {
    Answer(Bytes),
    Failed(Failure),
    /// Refused for a reason that rotation cannot fix.
    Refused(ApiError),
}

/// The id of a write; given back when the request is over, however it ends.
struct OpenId<'a> {
    requests: &'a Requests,
    id: RequestId,
}

impl Drop for OpenId<'_> {
    fn drop(&mut self) {
        if self.id.some().is_some() {
            lock(&self.requests.ids).close(self.id);
        }
    }
}

impl Requests {
    /// Requests over `routing`.
    pub(crate) fn new(routing: Routing, deadline: Duration) -> Self {
        let permits = Semaphore::new(MAX_REQUESTS_PER_CLIENT);
        let waits = Semaphore::new(MAX_WAITS_PER_CLIENT);
        Self { routing, deadline, ids: Mutex::default(), permits, waits, origin: Instant::now() }
    }

    pub(crate) async fn send<R: Request>(
        &self,
        request: R,
        deadline: Duration,
    ) -> Result<R::Reply, ApiError> {
        request.check()?;
        let kind = request.kind();
        let wait = Duration::from_millis(request.waits_ms());
        let encode = Box::new(move |routing: &Routing, id| routing.frame(&request, id));
        EncodedReply(self.exchange(kind, wait, encode, deadline).await?).decode()
    }

    /// Starts a watch at some member, and waits at most `limit` for its first page. The subscription has the
    /// pages after it.
    #[net_task::boxed]
    pub(crate) async fn subscribe(
        &self,
        kind: Kind,
        frame: Bytes,
        limit: Duration,
    ) -> Result<(EncodedReply, Option<Subscription>), ApiError> {
        self.routing.has_searched.wait().await;
        let slot = Arc::new(Mutex::new(None));
        let body = Outgoing { does_wait: true, watch: Some(slot.clone()), ..frame.into() };
        let id = OpenId { requests: self, id: RequestId::NONE };
        let page = self.carry_out(kind, id, body, Instant::now() + limit).await;
        let page = page.map_err(|error| self.routing.explain(error))?;
        Ok((EncodedReply(page), lock(&slot).take()))
    }

    /// The part of [`Requests::send`] that is the same for all types of requests.
    #[net_task::boxed]
    async fn exchange(
        &self,
        kind: Kind,
        wait: Duration,
        encode: Encode,
        deadline: Duration,
    ) -> Result<Bytes, ApiError> {
        self.routing.has_searched.wait().await;
        let does_wait = !wait.is_zero();
        let until = Instant::now() + deadline + wait;
        if kind == Kind::Write && self.routing.seen() == Revision(0) {
            self.see_a_revision(deadline / 2).await;
        }
        let _permit = if does_wait {
            acquire_permit(&self.waits, MAX_WAITS_PER_CLIENT, until).await?
        } else {
            self.permit(until).await?
        };
        let id = match kind {
            Kind::Write => self.new_id()?,
            Kind::Local | Kind::Node | Kind::Once | Kind::Read(_) | Kind::Membership => {
                OpenId { requests: self, id: RequestId::NONE }
            }
        };
        let body = encode(&self.routing, id.id);
        let body = Outgoing { body, does_wait, is_single: kind == Kind::Once, watch: None };
        self.carry_out(kind, id, body, until).await.map_err(|error| self.routing.explain(error))
    }

    /// Has the request in `body` answered by some member, in as many attempts as it takes.
    async fn carry_out(
        &self,
        kind: Kind,
        mut id: OpenId<'_>,
        mut body: Outgoing,
        until: Instant,
    ) -> Result<Bytes, ApiError> {
        let audience = Audience::of(kind);
        let is_write = id.id.some().is_some();
        let is_change = kind.is_change();
        let mut attempts = Attempts { is_write, is_change, ids: 1, ..Attempts::default() };
        let mut rotation = match audience {
            Audience::First => Rotation::start(1, 0, self.instant(until)),
            Audience::Leader | Audience::Any => {
                let first = *self.routing.first_choice(audience).borrow();
                Rotation::start(self.routing.known(audience), first, self.instant(until))
            }
        };
        loop {
            let peer = rotation.current();
            attempts.count += 1;
            tracing::trace!(peer, attempt = attempts.count, "asking");
            let failure = match self.attempt(peer, &body, until, audience, &mut attempts).await {
                Attempt::Answer(reply) => {
                    self.routing.choose(peer, audience);
                    if attempts.count > 1 {
                        self.routing.doubt.notify_one();
                    }
                    return Ok(reply);
                }
                Attempt::Refused(error) if attempts.may_have_new_id(&error) => {
                    attempts.ids += 1;
                    self.probe_revision(peer, until).await;
                    (id, body) = self.replace_id(id, &body)?;
                    continue;
                }
                Attempt::Refused(error) => return Err(attempts.refusal(error)),
                Attempt::Failed(failure) => failure,
            };
            tracing::debug!(peer, ?failure, "retrying the request");
            let known = self.routing.known(audience);
            if body.is_single && attempts.is_open {
                return Err(attempts.error(known));
            }
            let now = self.instant(Instant::now());
            match rotation.after(now, failure, known) {
                Step::Ask { peer, wait } if !attempts.dead_ends.are_all(peer, Instant::now()) => {
                    if !wait.is_zero() {
                        tokio::time::sleep(wait).await;
                    }
                }
                Step::Ask { .. } | Step::GiveUp => return Err(attempts.error(known)),
            }
        }
    }

    /// Waits until one more request may be under way. The questions about the leader need no permit:
    /// each is asked for a request that waits elsewhere.
    pub(crate) async fn permit(&self, until: Instant) -> Result<SemaphorePermit<'_>, ApiError> {
        acquire_permit(&self.permits, MAX_REQUESTS_PER_CLIENT, until).await
    }

    /// Asks one peer and, while it is silent, looks out for a better one.
    async fn attempt(
        &self,
        peer: usize,
        body: &Outgoing,
        until: Instant,
        audience: Audience,
        attempts: &mut Attempts,
    ) -> Attempt {
        let until = attempts.dead_ends.bound(until);
        let left = until.saturating_duration_since(Instant::now());
        let was_sent = AtomicBool::new(false);
        let answer = tokio::select! {
            biased;
            answer = self.routing.ask(peer, body.clone(), left, &was_sent) => answer,
            failure = self.overdue(peer, audience, body, &was_sent) => {
                attempts.is_open |= was_sent.load(Ordering::Relaxed);
                return Attempt::Failed(failure);
            }
        };
        match answer {
            Ok(Response { result: Ok(reply), .. }) => Attempt::Answer(reply.0),
            Ok(Response { result: Err(error), .. }) => self.judge(peer, error, attempts),
            Err(RpcError::TooLarge(text)) => {
                Attempt::Refused(ApiError::new(ErrorCode::TooLarge, text))
            }
            Err(error) => {
                attempts.is_open |= may_have_run(&error);
                attempts.last_silence = Some(error.to_string());
                Attempt::Failed(match error {
                    RpcError::ServerError { .. } => Failure::Unavailable,
                    RpcError::Backpressure => Failure::NotReady,
                    RpcError::Timeout
                    | RpcError::Transport
                    | RpcError::Cancelled
                    | RpcError::NoRoute(_)
                    | RpcError::BadReply(_)
                    | RpcError::TooLarge(_) => Failure::Silent,
                })
            }
        }
    }

    /// Returns once it is better not to wait for `peer` any longer.
    async fn overdue(
        &self,
        peer: usize,
        audience: Audience,
        body: &Outgoing,
        was_sent: &AtomicBool,
    ) -> Failure {
        let max_wait = self.routing.max_wait(peer);
        let better = async {
            let better = self.routing.better_than(peer, audience, max_wait).await;
            // Another member would carry it out too.
            if body.is_single && was_sent.load(Ordering::Relaxed) {
                std::future::pending().await
            } else {
                better
            }
        };
        if !body.does_wait && !body.is_single {
            return Failure::Superseded { by: better.await };
        }
        // With a session the request is sent already, and this ends at once.
        let sent = async {
            while !was_sent.load(Ordering::Relaxed) {
                tokio::time::sleep(SEND_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            // A member that waits for something, or works, says nothing for long. Only its end matters.
            () = sent => {
                self.routing.silence(peer).await;
                Failure::Silent
            }
            by = better => Failure::Superseded { by },
        }
    }

    fn judge(&self, peer: usize, error: ApiError, attempts: &mut Attempts) -> Attempt {
        let failure = match error.code {
            ErrorCode::NotLeader => {
                let hint = error.leader_hint.clone().and_then(|leader| self.routing.learn(leader));
                Failure::NotLeader { hint }
            }
            ErrorCode::ServiceUnavailable | ErrorCode::NoQuorum | ErrorCode::AtCapacity => {
                Failure::Unavailable
            }
            ErrorCode::NotInitialized | ErrorCode::PluginLoading => Failure::NotReady,
            ErrorCode::Timeout if attempts.is_write => {
                // The entry may be in a log; the next leader recognizes it by its request id.
                attempts.is_open = true;
                Failure::Unavailable
            }
            ErrorCode::Timeout
            | ErrorCode::CapabilityUnavailable
            | ErrorCode::Unauthorized
            | ErrorCode::Forbidden
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidToken
            | ErrorCode::TooLarge
            | ErrorCode::RateLimited
            | ErrorCode::Compacted
            | ErrorCode::NotFound
            | ErrorCode::Conflict
            | ErrorCode::HandingOver
            | ErrorCode::SessionExpired
            // The leader speaks for all, and waiting does not make capacity.
            | ErrorCode::DiskFull
            | ErrorCode::QuotaExceeded
            | ErrorCode::FeatureDisabled
            | ErrorCode::Unsupported
            | ErrorCode::InternalError => return Attempt::Refused(error),
        };
        attempts.note_refusal(peer, error, Instant::now());
        Attempt::Failed(failure)
    }

    fn new_id(&self) -> Result<OpenId<'_>, ApiError> {
        let since = self.routing.seen();
        let mut client = [0; 16];
        let mut failed = None;
        let id = lock(&self.ids).open(since, || {
            failed = OsRng.try_fill_bytes(&mut client).err();
            ClientId(client)
        });
        let id = OpenId { requests: self, id };
        match failed {
            None => Ok(id),
            // Without randomness two clients could take each other's answers.
            Some(error) => Err(ApiError::new(
                ErrorCode::InternalError,
                format!("the system's random source failed: {error}"),
            )),
        }
    }

    /// Gives the write in `body`, which was not carried out, a new id instead of `old`.
    fn replace_id<'a>(
        &'a self,
        old: OpenId<'a>,
        request: &Outgoing,
    ) -> Result<(OpenId<'a>, Outgoing), ApiError> {
        drop(old);
        let id = self.new_id()?;
        let frame = RequestFrame::decode(request.body.clone())?;
        let frame = RequestFrame { request_id: id.id, ..frame };
        Ok((id, Outgoing { body: frame.encode(), ..request.clone() }))
    }

    /// Asks any member how far the log is applied, so that the id of the first write has a revision. A
    /// store that has forgotten answers refuses an id without one; if several members were asked by
    /// then, it would stay open whether the write was carried out.
    async fn see_a_revision(&self, deadline: Duration) {
        let looking = Box::pin(self.send(GetRaftMetrics {}, deadline));
        if let Err(error) = looking.await {
            // The write itself will tell what is wrong.
            tracing::debug!(%error, "the newest revision is not known");
        }
    }

    /// Asks a peer how far it has applied the log, which [`Routing::ask`] takes note of.
    async fn probe_revision(&self, peer: usize, until: Instant) {
        let left = until.saturating_duration_since(Instant::now());
        let body = self.routing.frame(&GetRaftMetrics {}, RequestId::NONE);
        if let Err(error) = self.routing.ask(peer, body, left, &AtomicBool::new(false)).await {
            tracing::debug!(peer, %error, "the newest revision is not known");
        }
    }

    fn instant(&self, at: Instant) -> net_types::Instant {
        net_types::Instant::ZERO + at.saturating_duration_since(self.origin)
    }
}
