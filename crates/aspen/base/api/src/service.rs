//! The [`Service`] trait, and the registry that routes requests to services.
//!
//! A service names its [`Family`] of requests and gives a handler for each ([`Routes`]). A node builds one
//! [`Registry`] from all its services. For every request, the registry decodes it, checks rights, feature level
//! and leadership, runs the handler, updates metrics and encodes the reply. A service uses the store through
//! [`KeyValueStore`](crate::KeyValueStore) and never sees Raft.
//!
//! Invariants:
//! - A request number has one route. A family and a name each have one service.
//! - A request runs only after the [`Guard`] has allowed it.
//! - A long poll is answered only if its token is still valid.
//! - Every request gets exactly one response.

mod interceptor;
mod member;
mod registry;
mod routes;
mod times;

use core::future::Future;
use core::pin::Pin;
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use net_types::{EntityId, Instant};

use crate::cluster::{HealthReason, QuotaUsage};
use crate::{
    ApiError, ErrorCode, KeySet, Kind, Level, NamedRight, Needs, RequestFrame, RequestId, Revision,
    Role, Scope,
};

pub use interceptor::Interceptor;
pub use member::Member;
pub use registry::{Others, Registry, RegistryError, Services};
pub use routes::{RouteCounts, Routes};
pub use times::{RequestTimes, Work};

/// The RPC service of a node that takes requests of clients and of other nodes.
pub const CLIENT: &str = "aspen";
/// The RPC service of a node that takes requests of clients that wait for something: a change of a key, or a
/// lock. They have limits of their own, so that they never keep others out.
pub const WAITS: &str = "aspen.waits";
/// The method of [`CLIENT`] that carries the watches of a client, as a stream in each direction. See
/// [`WatchCommand`](crate::kv::WatchCommand).
pub const WATCH_METHOD: &str = "watch";
/// The RPC service of a node that takes consensus traffic of members.
pub const RAFT: &str = "raft";

/// A future on the heap, for traits whose implementors are listed at run time.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Ends with an error if a caller is not let in after all.
pub type Confirmation = BoxFuture<'static, Result<(), ApiError>>;

/// A line of the audit about work that has begun. Its function marks it as done, or with `false` deletes it.
pub struct OpenLine(pub Box<dyn FnOnce(bool) -> BoxFuture<'static, ()> + Send>);

impl OpenLine {
    /// Notes how the work has ended. The line stays open after an error that leaves the effect unknown.
    pub async fn close(self, error: Option<ErrorCode>) {
        use ErrorCode::{InternalError, SessionExpired, Timeout};
        if !matches!(error, Some(Timeout | SessionExpired | InternalError)) {
            self.0(error.is_none()).await;
        }
    }
}

/// When a service starts, relative to others, and which families it may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tier {
    /// What everything else stands on: the node, its store, its members.
    Core,
    /// Services of this project.
    Native,
    /// Programs of users, in the families 900 to 999.
    Plugin,
}

/// What a service serves, and under which name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Family {
    /// The family of its request numbers; see [`crate::family`].
    pub number: u16,
    /// Its name in logs and metrics.
    pub name: &'static str,
    /// When it starts.
    pub tier: Tier,
}

/// A part of a node that answers the requests of one family.
pub trait Service: Send + Sync + 'static {
    /// What it serves.
    fn family(&self) -> Family;

    /// Its requests and what they mean.
    fn routes(self: Arc<Self>) -> Routes;

    /// Starts its background work. Called once, in the order in which services were registered,
    /// tier by tier, before the first request.
    fn start(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(core::future::ready(Ok(())))
    }

    /// Ends its background work within a time. Called in reverse order, after the last request.
    fn stop(&self, _within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(core::future::ready(()))
    }

    /// What keeps it from working well; empty while all is well. The node's health pages show each complaint,
    /// and `/readyz` fails for a complaint that prevents
    /// [`HealthCheck::Readable`](crate::cluster::HealthCheck::Readable).
    fn health_problems(&self) -> Vec<HealthReason> {
        Vec::new()
    }

    /// The usage of its quotas of stored bytes: of the team `only`, or else of all teams. Only the leader is
    /// asked.
    fn quotas(&self, _only: Option<String>) -> BoxFuture<'_, Result<Vec<QuotaUsage>, ApiError>> {
        Box::pin(core::future::ready(Ok(Vec::new())))
    }

    /// Its own metrics, beside the counts that the registry keeps for every request.
    fn collectors(&self) -> Vec<Box<dyn prometheus::core::Collector>> {
        Vec::new()
    }
}

/// Where a request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This process itself.
    Process,
    /// A peer, whose identity its session has authenticated.
    Mesh(EntityId),
    /// A client of a listener, who shows nothing but a token.
    Listener(&'static str),
}

/// Who asks, as far as the meaning of a request may depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Where the request comes from.
    pub origin: Origin,
    /// The id under which a write is to be applied once. A service passes it to the one transaction
    /// that carries the request out.
    pub request_id: Option<RequestId>,
    /// The keys of leases that the caller may touch; `None` means all. If the lease has
    /// another key, the request is refused with `FORBIDDEN`.
    pub reach: Option<KeySet>,
    /// The caller's rights over named things; `None` means all. See [`Caller::may`].
    pub rights: Option<Arc<[NamedRight]>>,
    /// The team whose quotas the caller uses. `None` for an administrator, and where no tokens
    /// are checked.
    pub team: Option<String>,
    /// Whether a service of another member asks. It sees the store itself, without plugins before it.
    pub is_service: bool,
    /// The token in the request, for services with rights of their own. The node may not have checked it.
    pub token: Option<ShownToken>,
}

/// The record of a token. It is a secret, so `Debug` leaves it out.
#[derive(Clone, PartialEq, Eq)]
pub struct ShownToken(pub Bytes);

impl core::fmt::Debug for ShownToken {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("ShownToken(redacted)")
    }
}

impl Caller {
    /// The node itself.
    pub fn process() -> Self {
        let request_id = None;
        let reach = None;
        let rights = None;
        let team = None;
        let token = None;
        Self { origin: Origin::Process, request_id, reach, rights, team, is_service: false, token }
    }

    /// Whether the caller has a role for a named thing. For requests that need
    /// [`Over::AnyName`](crate::Over::AnyName), such as lists.
    pub fn may(&self, role: Role, scope: Scope, name: &str) -> bool {
        let allows = |own: &NamedRight| own.allows(role, scope, name);
        self.rights.as_ref().is_none_or(|rights| rights.iter().any(allows))
    }
}

/// What a node decides about a request before its service sees it.
pub trait Guard: Send + Sync + 'static {
    /// Who the caller is, if it is allowed what the request in `frame`, of a kind, needs; and what the
    /// request has to wait for before that is certain. `needs` is asked only if it matters.
    fn authorize<'r>(
        &self,
        origin: Origin,
        frame: &RequestFrame,
        kind: Kind,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<(Caller, Option<Confirmation>), ApiError>;

    /// Ends once the token in `frame` may have expired or been revoked since this call. A request that waits is
    /// authorized again then.
    fn token_change(&self, _origin: Origin, _frame: &RequestFrame) -> BoxFuture<'static, ()> {
        Box::pin(core::future::pending())
    }

    /// Writes a line of the audit before a request is carried out, so that no change lacks its line.
    fn audit(
        &self,
        _caller: &Caller,
        _what: String,
    ) -> BoxFuture<'static, Result<OpenLine, ApiError>> {
        let none = OpenLine(Box::new(|_| Box::pin(core::future::ready(()))));
        Box::pin(core::future::ready(Ok(none)))
    }

    /// Whether this node answers requests of a kind now: it is not stopping, belongs to a cluster
    /// where the kind needs one, and leads where only the leader answers.
    fn admit(&self, kind: Kind) -> Result<(), ApiError>;

    /// The feature level of the cluster.
    fn level(&self) -> Level;

    /// The newest revision applied here.
    fn applied(&self) -> Revision;

    /// The time by which the registry measures how long requests take; without a clock none takes any.
    fn now(&self) -> Instant {
        Instant::ZERO
    }

    /// Passes a request of a listener on to the leader, which judges the caller's token again. Gives the frame
    /// of the response; `None` if this node knows no other leader.
    fn pass_on(&self, _frame: &Bytes) -> Option<BoxFuture<'static, Bytes>> {
        None
    }

    /// Returns once this node has applied a revision, or is too far behind to wait for it.
    fn reached(&self, _revision: Revision) -> BoxFuture<'static, ()> {
        Box::pin(core::future::ready(()))
    }

    /// A last look at an error before it leaves.
    fn explain(&self, error: ApiError) -> ApiError {
        error
    }
}
