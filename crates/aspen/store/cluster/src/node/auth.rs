//! Authenticates and authorizes each request before it runs.
//!
//! Members trust each other by the identity of their sessions. Any other caller shows a capability token
//! (`aspen-auth`). If tokens are not required, the mesh secret is enough.
//!
//! A cached reply may contain data that only its caller may read. So the first member that gets a request binds
//! the request id to the caller's identity, and marks it as bound when it forwards the request.
//!
//! Invariants:
//! - A verified token is cached only for the identity that it was checked for.
//! - A retried request has the same id in the log, whichever members forward it, even while they join or leave.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};

use aspen_api::service::Origin;
use aspen_api::{
    Action, ApiError, ClientId, ErrorCode, KeySet, Lineage, NamedRight, Needs, RequestFrame,
    RequestId, Right,
};
use aspen_auth::{Grant, Rejection, TokenId, Verified, Verifier};
use bytes::Bytes;
use net_types::{EntityId, NodeId, lock};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;

use super::handle::Parts;
use crate::condition::{ensure, unavailable};
use crate::limits::MAX_REMEMBERED_TOKENS;
use crate::net::ClusterClock;
use crate::storage::StateMachine;
use crate::types::{Membership, Types};

/// The keys of the table `token_keys`, as far as the node has read them. Only an administrator adds to them, 32
/// bytes with each new member.
#[derive(Debug, Default)]
pub(super) struct Issuers {
    pub(super) keys: HashSet<EntityId>,
    /// Whether the node has read them from a leader since it started. Before, its copy may lack some.
    pub(super) is_complete: bool,
}

/// A call that is judged, and what the node knows.
pub struct AuthContext<'n> {
    pub(super) raft: &'n Raft<Types, StateMachine>,
    pub(super) clock: &'n ClusterClock,
    /// The node's own identity.
    pub(super) own: EntityId,
    pub(super) node: &'n Parts,
    /// Where it comes from.
    pub origin: Origin,
    /// The token that it shows.
    pub token: Option<&'n Bytes>,
}

/// What a caller may do, unless one of its tokens was taken back.
#[derive(Debug, Default)]
pub struct Permit {
    /// The keys of leases that it may touch, `None` for all.
    pub reach: Option<KeySet>,
    /// Its rights over named things, `None` for all.
    pub rights: Option<Arc<[NamedRight]>>,
    /// The ids of the token and of all that it derives from. Revoking any of them ends it.
    pub tokens: Vec<TokenId>,
    /// See [`Verified::sponsors`].
    pub sponsors: Lineage,
    /// The team whose quotas the caller uses; `None` for an administrator.
    pub team: Option<String>,
    /// What the token allows, if that depends on rows of the store.
    pub resolved: Option<Grant>,
}

impl Permit {
    /// What the holder of a valid token may do. `FORBIDDEN` if the token does not cover `needs`.
    pub(super) fn of(verified: Verified, needs: &Needs<'_>) -> Result<Self, ApiError> {
        let is_resolved = verified.needs_resolving();
        let Verified { grant, chain, team, sponsors, .. } = verified;
        let permitted = grant.permits(needs);
        let reach =
            permitted.map_err(|error| ApiError::new(ErrorCode::Forbidden, error.to_string()))?;
        Ok(Self {
            reach,
            rights: grant.named_rights(),
            tokens: chain,
            sponsors,
            team,
            resolved: is_resolved.then_some(grant),
        })
    }
}

/// Decides whether a caller may do what it asks, before anything is done.
pub trait Authorizer: Send + Sync + 'static {
    /// What the caller may do, if that is what it asks. `needs` is asked only if it matters.
    fn authorize<'r>(
        &self,
        call: &AuthContext<'_>,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<Permit, ApiError>;

    /// Checks a token for a service with rights of its own, also if the node needs none for its requests.
    fn verify(&self, call: &AuthContext<'_>, record: &Bytes) -> Result<Verified, ApiError> {
        let is_sure = call.knows_issuers();
        let roots = call.issuers();
        let verifier = Verifier { roots: &roots, caller: call.caller(), now: call.now() };
        call.resolve(
            verifier.verify(record.clone()).map_err(|rejection| refusal(&rejection, is_sure))?,
        )
    }

    /// Whether every holder of the mesh's secret may do everything.
    fn trusts_mesh(&self) -> bool;

    /// Whether settings name the keys that sign tokens, so that the keys of members do not count.
    fn has_fixed_issuers(&self) -> bool {
        false
    }
}

/// Trusts every caller that holds the mesh's secret, reserved prefixes included.
#[derive(Clone, Copy, Debug, Default)]
pub struct TrustMesh;

impl Authorizer for TrustMesh {
    fn authorize<'r>(
        &self,
        call: &AuthContext<'_>,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<Permit, ApiError> {
        match call.origin {
            // It passes on what a client of its listener has asked for, and this node could not limit that.
            Origin::Mesh(caller) if call.token.is_some() && call.is_member(caller) => {
                Err(unauthorized(
                    "the leader checks no tokens; start all nodes with --enable-token-auth",
                ))
            }
            Origin::Process | Origin::Mesh(_) => Ok(Permit::default()),
            Origin::Listener(_) if needs() == Needs::Open => Ok(Permit::default()),
            Origin::Listener(_) => Err(unauthorized("this node checks no tokens")),
        }
    }

    fn trusts_mesh(&self) -> bool {
        true
    }
}

/// Checks the tokens of requests.
#[derive(Debug)]
pub struct CheckTokens {
    /// Issuers that are trusted; none means the keys of the cluster.
    roots: Vec<EntityId>,
    /// Whether a request without a token is refused, instead of trusted.
    is_required: bool,
    /// Tokens whose signatures were checked, each for the identity that used it.
    verified: Mutex<HashMap<(TokenId, Option<EntityId>), Verified>>,
}

/// The answer to who may not learn the new mesh secret.
pub(super) fn old_ticket() -> ApiError {
    let text = "the cluster is changing its mesh secret, and this needs a ticket with the new one. Run the command \
                on a member, or copy the ticket from there";
    ApiError::new(ErrorCode::Forbidden, text)
}

fn unauthorized(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, text)
}

/// Git erases a saved password after `UNAUTHORIZED`, so a node that is not sure of the issuers avoids it.
fn refusal(rejection: &Rejection, is_sure: bool) -> ApiError {
    match rejection {
        Rejection::Untrusted if !is_sure => unavailable(
            "this node has not caught up with its cluster, and cannot check the token; try again",
        ),
        _ => unauthorized(rejection.to_string()),
    }
}

impl CheckTokens {
    /// Trusts `roots`, or the keys of the cluster if there are none.
    pub fn new(roots: Vec<EntityId>, is_required: bool) -> Self {
        Self { roots, is_required, verified: Mutex::default() }
    }

    fn check(
        &self,
        call: &AuthContext<'_>,
        caller: Option<EntityId>,
        record: &Bytes,
    ) -> Result<Verified, ApiError> {
        let now = call.now();
        let key = (TokenId::of(record), caller);
        let known = lock(&self.verified).get(&key).cloned();
        let holds = |known: &Verified| {
            (known.valid.0..=known.valid.1).contains(&now)
                && (self.has_fixed_issuers() || call.is_issuer(known.root))
        };
        if let Some(known) = known.filter(holds) {
            return call.resolve(known);
        }
        let (is_sure, roots) = if self.has_fixed_issuers() {
            (true, self.roots.clone())
        } else {
            (call.knows_issuers(), call.issuers())
        };
        let verified = Verifier { roots: &roots, caller, now }.verify(record.clone());
        let verified = verified.map_err(|rejection| refusal(&rejection, is_sure))?;
        let mut all = lock(&self.verified);
        if all.len() >= MAX_REMEMBERED_TOKENS {
            all.clear();
        }
        all.insert(key, verified.clone());
        drop(all);
        call.resolve(verified)
    }
}

impl Authorizer for CheckTokens {
    fn authorize<'r>(
        &self,
        call: &AuthContext<'_>,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<Permit, ApiError> {
        let caller = match call.origin {
            Origin::Process => return Ok(Permit::default()),
            // A member that shows a token passes on what a client of its listener has asked for.
            Origin::Mesh(caller) if call.is_member(caller) && call.token.is_some() => None,
            Origin::Mesh(caller) if call.is_member(caller) => return Ok(Permit::default()),
            Origin::Mesh(caller) => Some(caller),
            Origin::Listener(_) => None,
        };
        let needs = needs();
        match (&needs, call.token) {
            (Needs::Open, _) => Ok(Permit::default()),
            // A leader asks a node that is to join and knows no issuer yet.
            (Needs::AnyToken, _) if call.with_members(|all| all.nodes().next().is_none()) => {
                Ok(Permit::default())
            }
            (_, None) if self.is_required || caller.is_none() => {
                Err(unauthorized("a token is required"))
            }
            (_, None) => Ok(Permit::default()),
            (_, Some(record)) => {
                let token = self.check(call, caller, record)?;
                // These requests describe the cluster. Only a client in the mesh needs them.
                let is_outside = token.app_user.is_some() && caller.is_none();
                ensure(!is_outside || needs != Needs::AnyToken, || {
                    let text = "the token of an application's user cannot ask about the cluster";
                    ApiError::new(ErrorCode::Forbidden, text)
                })?;
                Permit::of(token, &needs)
            }
        }
    }

    fn verify(&self, call: &AuthContext<'_>, record: &Bytes) -> Result<Verified, ApiError> {
        self.check(call, call.caller(), record)
    }

    fn trusts_mesh(&self) -> bool {
        !self.is_required
    }

    fn has_fixed_issuers(&self) -> bool {
        !self.roots.is_empty()
    }
}

impl AuthContext<'_> {
    fn resolve(&self, token: Verified) -> Result<Verified, ApiError> {
        self.node.rights.resolve(&self.node.consensus, token)
    }

    /// Unix seconds.
    pub(super) fn now(&self) -> u64 {
        self.clock.latest_wall().0 / 1_000
    }

    /// The identity for which a token must be, if it is not for any bearer.
    fn caller(&self) -> Option<EntityId> {
        match self.origin {
            Origin::Mesh(caller) => Some(caller),
            Origin::Process | Origin::Listener(_) => None,
        }
    }

    fn with_members<T>(&self, look: impl FnOnce(&Membership) -> T) -> T {
        look(self.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    fn is_member(&self, entity: EntityId) -> bool {
        self.with_members(|all| all.nodes().any(|(_, member)| member.0.entity_id == entity))
    }

    /// Whether [`Self::issuers`] is complete. A node without a cluster has nothing to catch up with, and tells
    /// that to an operator who calls it through the mesh.
    fn knows_issuers(&self) -> bool {
        let is_known = lock(&self.node.issuers).is_complete;
        is_known || self.caller().is_some() && self.with_members(|all| all.nodes().next().is_none())
    }

    /// The keys of the cluster. The keys of this node and of the members count before the leader has recorded
    /// them, so that the first token of a cluster holds at once.
    fn issuers(&self) -> Vec<EntityId> {
        let mut issuers: Vec<_> = self.with_members(|all| {
            all.nodes().map(|(_, member)| member.0.entity_id).chain([self.own]).collect()
        });
        issuers.extend(&lock(&self.node.issuers).keys);
        issuers
    }

    /// Whether a key is among [`Self::issuers`].
    fn is_issuer(&self, key: EntityId) -> bool {
        let is_recorded = lock(&self.node.issuers).keys.contains(&key);
        is_recorded || key == self.own || self.is_member(key)
    }

    /// Refuses what would let a caller in permanently if `lacks_new_secret` says that it has only a mesh secret
    /// that is about to end: its ticket may be stolen.
    pub(super) fn ensure_may_stay<'r>(
        &self,
        lacks_new_secret: impl FnOnce(NodeId) -> bool,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<(), ApiError> {
        let Origin::Mesh(caller) = self.origin else { return Ok(()) };
        if !lacks_new_secret(caller.node_id()) || caller == self.own || self.is_member(caller) {
            return Ok(());
        }
        let is_reserved = |right: &Right<'_>| {
            right.action != Action::Read && right.over.reserved_prefix().is_some()
        };
        let is_refused = match needs() {
            Needs::Admin(_) | Needs::AdminOf(..) => true,
            Needs::Rights(rights) => rights.iter().any(is_reserved),
            Needs::Open | Needs::AnyToken => false,
        };
        ensure(!is_refused, old_ticket)
    }

    /// Whether a service of a member asks.
    pub(super) fn is_service(&self, frame: &RequestFrame) -> Result<bool, ApiError> {
        match self.origin {
            Origin::Mesh(from) if frame.is_passed_on => {
                // A member that has just left may ask in good faith; its caller is to ask another.
                let text = "the node that passes this request on is no member";
                ensure(self.is_member(from), || unavailable(text)).map(|()| true)
            }
            Origin::Process | Origin::Mesh(_) | Origin::Listener(_) => Ok(false),
        }
    }

    /// The id under which the cluster knows the request in `frame`.
    pub(super) fn request_id(&self, frame: &RequestFrame, is_service: bool) -> Option<RequestId> {
        let id = frame.request_id.some()?;
        if is_service { Some(id) } else { Some(RequestId { client: self.name(id.client), ..id }) }
    }

    /// The name of a client, which no other caller can have.
    fn name(&self, client: ClientId) -> ClientId {
        let (kind, caller) = match self.origin {
            Origin::Process => (0, [0; 32]),
            Origin::Mesh(entity) => (1, entity.0),
            // Who comes through a listener is known by the token alone.
            Origin::Listener(_) => {
                (2, self.token.map_or([0; 32], |token| blake3::hash(token).into()))
            }
        };
        let mut name = [0; 16];
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[kind]).update(&caller).update(&client.0);
        hasher.finalize_xof().fill(&mut name);
        ClientId(name)
    }
}
