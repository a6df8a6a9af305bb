//! This node's replica of the store: writes go through the Raft log, and reads come from the local state.
//! [`Forwarding`] also sends leader-only operations to the leader.
//!
//! Invariant: a write is retried only if it was not applied.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::{Consistency, ReadKey};
use aspen_api::lease::{LeaseKeepalive, LeaseKeepaliveResult};
use aspen_api::limits::DEFAULT_REQUEST_DEADLINE;
use aspen_api::{
    ApiError, ErrorCode, KeySet, KeyValueStore, Lineage, Request, RequestFrame, RequestId,
    Response, unreadable_answer,
};
use aspen_auth::{Rejection, TokenId, has_ended, issued_key, revocation_key};
use aspen_kv::{Command, Mutation, Query, ReplicatedState, Reply, Store, Watchers};
use bytes::Bytes;
use net_types::{EntityId, PeerAddr};
use net_wire::Class;
use tokio::time::Instant;

use super::read::Reader;
use super::write::{Keepalives, Proposer};
use crate::condition::{ensure, unavailable};

/// Time for the cluster to elect a leader.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
/// Time between two looks at who leads.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The replicated store as this node holds it. Clones are handles of the same one.
#[derive(Clone)]
pub(crate) struct Replica {
    pub(super) proposer: Arc<Proposer>,
    pub(super) reader: Arc<Reader>,
    pub(super) keepalives: Arc<Keepalives>,
}

/// `UNAUTHORIZED` if a token or a sponsor was revoked; another error if that cannot be read. What only the
/// leader answers is judged by all that was acknowledged before: a new leader may not have applied it yet.
pub(super) async fn ensure_none_revoked(
    replica: Replica,
    tokens: Vec<TokenId>,
    sponsors: Lineage,
    is_for_leader: bool,
) -> Result<(), ApiError> {
    let revoked = || ApiError::new(ErrorCode::Unauthorized, Rejection::Revoked.to_string());
    let reader = &replica.reader;
    if is_for_leader && reader.consensus.is_new_leader() {
        reader.wait_until(Consistency::Linearizable).await?;
    }
    let consistency = Consistency::Stale;
    for token in &tokens {
        let read = ReadKey { key: revocation_key(token), consistency, revision: None };
        let found = reader.answer(consistency, &read).await?;
        ensure(found.item.is_none(), revoked)?;
    }
    ensure(!has_ended(&sponsors, &Store(replica.clone()), consistency).await?, revoked)?;
    match tokens.first() {
        Some(token) if !sponsors.sponsors.is_empty() => ensure_listed(replica, token).await,
        _ => Ok(()),
    }
}

/// `UNAUTHORIZED` if the cluster has no row for a token that a member has signed for a caller. A restored
/// cluster trusts the signer, but knows neither the later tokens nor the later keys that have asked for them.
async fn ensure_listed(replica: Replica, token: &TokenId) -> Result<(), ApiError> {
    let read = ReadKey { key: issued_key(token), consistency: Consistency::Stale, revision: None };
    if replica.reader.answer(Consistency::Stale, &read).await?.item.is_some() {
        return Ok(());
    }
    // This node may lag, and git erases a saved password after `UNAUTHORIZED`. So only the leader says no.
    let found = Store(Forwarding(replica)).get(read.key).await.map_err(|error| {
        unavailable(&format!("this node cannot check the token; try again: {}", error.message))
    })?;
    ensure(found.item.is_some(), || {
        ApiError::new(ErrorCode::Unauthorized, Rejection::Unlisted.to_string())
    })
}

impl ReplicatedState for Replica {
    async fn propose(
        &self,
        command: Command,
        id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> Result<Reply, ApiError> {
        self.proposer.commit_within(command, id, reach, aspen_api::team::current()).await
    }

    async fn query<Q: Query>(&self, at: Consistency, query: Q) -> Result<Q::Reply, ApiError> {
        self.reader.answer(at, &query).await
    }

    fn watchers(&self) -> &Arc<Watchers> {
        &self.reader.consensus.store.watchers
    }

    fn is_cut_off(&self) -> bool {
        self.reader.consensus.live_leader().is_none()
    }

    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(time)
    }

    async fn keep_alive(
        &self,
        reach: Option<KeySet>,
        keepalive: LeaseKeepalive,
    ) -> Result<LeaseKeepaliveResult, ApiError> {
        self.keepalives.renew(&self.proposer, reach, keepalive).await
    }
}

/// A replica that forwards requests to the leader, and waits a moment for one while there is none.
///
/// The leader gives a forwarded request the rights of this node, which cover every key. So a request whose
/// caller may touch some keys only is not forwarded; the caller is told who leads.
#[derive(Clone)]
pub struct Forwarding(pub(super) Replica);

/// The store as services of a node hold it.
pub type NodeStore = Store<Forwarding>;

impl Forwarding {
    /// Gives the leader that `error` names a request that this node could not answer. `TIMEOUT` as soon as
    /// that node no longer leads, since it may never answer.
    async fn forward<R: Request>(
        &self,
        error: ApiError,
        id: Option<RequestId>,
        request: R,
    ) -> Result<R::Reply, ApiError> {
        let named = error.leader_hint.clone().filter(|_| error.code == ErrorCode::NotLeader);
        let Some(leader) = named else { return Err(error) };
        if !self.leads(leader.entity_id) {
            return Err(ApiError::not_leader(None));
        }
        let body = RequestFrame::passed_on(&request, id.unwrap_or(RequestId::NONE));
        let answer = self.ask_leader(&leader, body).await?;
        Response::<R::Reply>::decode(answer).map_err(|error| unreadable_answer(&error))?.result
    }

    /// Gives the leader the frame of a request and returns that of the response. `TIMEOUT` if there is none.
    pub(super) async fn ask_leader(
        &self,
        leader: &PeerAddr,
        body: Bytes,
    ) -> Result<Bytes, ApiError> {
        let service = aspen_api::service::CLIENT;
        let class = Class::Foreground;
        let transport = &self.0.reader.consensus.peers.transport;
        let silent = || ApiError::new(ErrorCode::Timeout, "the leader did not answer");
        tokio::select! {
            answer = transport.call(leader, service, class, body, DEFAULT_REQUEST_DEADLINE) => {
                answer.map_err(|error| {
                    tracing::debug!(%error, "the leader did not answer");
                    silent()
                })
            }
            () = self.replaced(leader.entity_id) => Err(silent()),
        }
    }

    /// Whether a node leads and is heard of.
    fn leads(&self, node: EntityId) -> bool {
        let consensus = &self.0.reader.consensus;
        let addr = consensus.live_leader().and_then(|id| consensus.member_addr(id));
        addr.is_some_and(|addr| addr.entity_id == node)
    }

    /// Returns once a node does not lead any more, as far as this one knows.
    async fn replaced(&self, leader: EntityId) {
        while self.leads(leader) {
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
    }

    /// Repeats what changed nothing, until there is a leader that answers.
    async fn with_leader<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        is_read: bool,
        attempt: impl Fn() -> F,
    ) -> Result<T, ApiError> {
        let until = Instant::now() + ELECTION_WAIT;
        loop {
            let answer = attempt().await;
            let code = answer.as_ref().err().map(|error| error.code);
            let is_undone = code == Some(ErrorCode::NotLeader);
            let may_repeat = is_undone || (is_read && code == Some(ErrorCode::Timeout));
            if !may_repeat || Instant::now() >= until {
                return answer;
            }
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
    }
}

impl ReplicatedState for Forwarding {
    async fn propose(
        &self,
        command: Command,
        id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> Result<Reply, ApiError> {
        self.0.propose(command, id, reach).await
    }

    async fn query<Q: Query>(&self, at: Consistency, query: Q) -> Result<Q::Reply, ApiError> {
        let attempt = || async {
            match self.0.query(at, query.clone()).await {
                Err(error) => self.forward(error, None, query.clone()).await,
                answer => answer,
            }
        };
        self.with_leader(true, attempt).await
    }

    fn watchers(&self) -> &Arc<Watchers> {
        self.0.watchers()
    }

    fn is_cut_off(&self) -> bool {
        self.0.is_cut_off()
    }

    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.0.pause(time)
    }

    async fn keep_alive(
        &self,
        reach: Option<KeySet>,
        keepalive: LeaseKeepalive,
    ) -> Result<LeaseKeepaliveResult, ApiError> {
        if reach.is_some() {
            return self.0.keep_alive(reach, keepalive).await;
        }
        let attempt = || async {
            match self.0.keep_alive(None, keepalive.clone()).await {
                Err(error) => self.forward(error, None, keepalive.clone()).await,
                answer => answer,
            }
        };
        self.with_leader(false, attempt).await
    }

    async fn mutate<M: Mutation>(
        &self,
        id: Option<RequestId>,
        reach: Option<KeySet>,
        request: M,
    ) -> Result<M::Reply, ApiError> {
        if reach.is_some() {
            return self.0.mutate(id, reach, request).await;
        }
        let attempt = || async {
            match self.0.mutate(id, None, request.clone()).await {
                Err(error) => self.forward(error, id, request.clone()).await,
                answer => answer,
            }
        };
        self.with_leader(false, attempt).await
    }
}
