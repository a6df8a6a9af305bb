//! [`ClusterNode`]: the public handle of a running node. Each method delegates to a component.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aspen_api::cluster::{
    ClusterMember, ClusterStateResult, Done, Machine, MembersResult, PromoteLearner, SnapshotResult,
};
use aspen_api::service::{BoxFuture, Caller, Confirmation, Guard, Origin, ShownToken};
use aspen_api::{
    ApiError, ClusterTime, ErrorCode, Kind, Level, LogTime, MemberId, Needs, RequestFrame,
    Response, Revision, UnixMillis,
};
use aspen_auth::Verified;
use aspen_kv::{ReplicatedState, Store};
use aspen_table::AnyTable;
use bytes::Bytes;
use net_log::EntryId;
use net_types::{EntityId, Instant, PeerAddr, lock};
use tokio::sync::{Notify, watch};

use super::auth::{AuthContext, Issuers, Permit};
use super::consensus::{Consensus, MembersWatch};
use super::discovery::VoterProbe;
use super::maintenance::Maintenance;
use super::members::{Changed, Members};
use super::replica::{Forwarding, NodeStore, Replica, ensure_none_revoked};
use super::rights::RightsCache;
use crate::condition::{Condition, ensure, unavailable};
use crate::limits::APPLY_TIMEOUT;
use crate::net::{RaftService, Refused};
use crate::state::{StoreError, StoreView};

/// A node. Clones are handles of the same one.
///
/// Start it with [`ClusterNode::start`], pass it what arrives for the services of
/// [`aspen_api::service`], and end it with [`ClusterNode::shutdown`].
#[derive(Clone)]
pub struct ClusterNode(pub(super) Arc<Parts>);

/// The parts of a node.
pub(super) struct Parts {
    pub(super) consensus: Arc<Consensus>,
    /// Lines of the audit that this process has written.
    pub(super) audit_lines: std::sync::atomic::AtomicU64,
    pub(super) condition: Arc<Condition>,
    pub(super) voter_probe: Arc<VoterProbe>,
    pub(super) replica: Replica,
    pub(super) members: Arc<Members>,
    pub(super) upkeep: Arc<Maintenance>,
    pub(super) service: RaftService,
    /// Tells when the node begins to drain.
    pub(super) drains: Notify,
    /// Tells when a token may have been revoked.
    pub(super) revocations: watch::Sender<()>,
    pub(super) issuers: Mutex<Issuers>,
    pub(super) rights: RightsCache,
    /// The tables of all systems whose rows are credentials.
    pub(super) credentials: OnceLock<Vec<&'static dyn AnyTable>>,
}

impl ClusterNode {
    /// The node's number.
    pub fn member_id(&self) -> MemberId {
        self.0.consensus.own()
    }

    /// Checks a capability token that the caller at `origin` shows to a service with rights of its own.
    /// `UNAUTHORIZED` if it is not valid here, or was revoked; another error if the node cannot tell.
    pub async fn verify_token(&self, origin: Origin, token: Bytes) -> Result<Verified, ApiError> {
        let call = self.auth_context(origin, Some(&token));
        let verified = self.0.consensus.config.authorizer.verify(&call, &token)?;
        let tokens = verified.chain.clone();
        let sponsors = verified.sponsors.clone();
        ensure_none_revoked(self.0.replica.clone(), tokens, sponsors, false).await?;
        Ok(verified)
    }

    /// A follower may not know a new right yet, so it leaves the refusal of the leader's requests to the
    /// leader.
    fn refusal(&self, call: &AuthContext<'_>, kind: Kind, error: ApiError) -> ApiError {
        let verify = |token| self.0.consensus.config.authorizer.verify(call, token).ok();
        let may_be_stale = error.code == ErrorCode::Forbidden
            && call.token.and_then(verify).is_some_and(|token| token.needs_resolving());
        if may_be_stale { self.admit(kind).err().unwrap_or(error) } else { error }
    }

    fn auth_context<'n>(&'n self, origin: Origin, token: Option<&'n Bytes>) -> AuthContext<'n> {
        let Consensus { config, raft, peers, .. } = &*self.0.consensus;
        let clock = &peers.agreed;
        let own = config.addr.entity_id;
        AuthContext { raft, clock, own, node: &self.0, origin, token }
    }

    /// Answers one message of the service `raft`. `from` is the identity that the transport has
    /// authenticated. The first poll hands the message to consensus, so messages that are polled
    /// in the order of their arrival are handled in it.
    pub async fn handle_raft(&self, from: EntityId, body: Bytes) -> Bytes {
        self.0.service.handle(from, body).await
    }

    /// Whether the node belongs to a cluster.
    pub fn is_initialized(&self) -> bool {
        self.0.consensus.is_initialized()
    }

    /// `NOT_INITIALIZED` if the node belongs to no cluster.
    pub(crate) fn ensure_initialized(&self) -> Result<(), ApiError> {
        let text = "this node belongs to no cluster yet";
        ensure(self.is_initialized(), || ApiError::new(ErrorCode::NotInitialized, text))
    }

    /// Whether the node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.0.consensus.is_leader()
    }

    /// Whether the node finishes what is under way, and takes nothing new.
    pub fn is_draining(&self) -> bool {
        self.0.replica.watchers().is_closed()
    }

    /// Ends all waits of requests, and the work that systems do while the node leads.
    pub(crate) fn begin_to_drain(&self) {
        self.0.replica.watchers().close();
        self.0.drains.notify_waiters();
    }

    /// Log time now, as this node would stamp an entry.
    pub fn log_time(&self) -> LogTime {
        LogTime(self.0.replica.proposer.log_now_ms(true))
    }

    /// The wall clock that most members agree on.
    pub fn wall(&self) -> UnixMillis {
        self.0.consensus.peers.agreed.wall()
    }

    /// Both clocks.
    pub fn time(&self) -> ClusterTime {
        let log_time = LogTime(self.0.replica.proposer.log_now_ms(false));
        ClusterTime { wall_ms: self.wall().0, log_time }
    }

    /// The leader that the node knows.
    pub fn leader_id(&self) -> Option<MemberId> {
        self.0.consensus.leader_id()
    }

    /// Tells of changes of members, leader and term.
    pub fn watch_members(&self) -> MembersWatch {
        self.0.consensus.watch()
    }

    /// Returns why consensus has ended, once it has without being asked to: storage failed, or there is a
    /// defect. Acknowledged writes are safe; the node can do nothing more but start again.
    pub async fn ended(&self) -> String {
        self.0.consensus.ended().await
    }

    /// Returns once the node takes no part any more because the others know another process, or a later
    /// state of its folder.
    pub async fn refused(&self) -> Refused {
        self.0.consensus.greeter.gate.refused().await
    }

    /// The last entry whose effects the node shows.
    pub fn applied(&self) -> Option<EntryId> {
        self.0.consensus.store.applied()
    }

    /// The state as the node has applied it.
    pub fn local_view(&self) -> Result<Arc<StoreView>, StoreError> {
        self.0.consensus.store.view()
    }

    /// How the store and the files of teams divide the data disk.
    pub fn disk_quotas(&self) -> &net_disk::DiskQuotas {
        &self.0.consensus.config.disk_quotas
    }

    /// The replicated store, for services of this process.
    pub fn store(&self) -> NodeStore {
        Store(Forwarding(self.0.replica.clone()))
    }

    /// The replicated state, for the services of keys: without forwarding, since clients find the leader.
    pub fn state(&self) -> impl ReplicatedState + use<> {
        self.0.replica.clone()
    }

    /// The replicated store without forwarding.
    pub(crate) fn replica(&self) -> &Replica {
        &self.0.replica
    }

    /// What the node knows of consensus.
    pub(crate) fn consensus(&self) -> &Consensus {
        &self.0.consensus
    }

    /// Makes the state durable as it is and drops the log before it, but for what followers may
    /// still need.
    #[net_task::boxed]
    pub async fn snapshot(&self) -> Result<SnapshotResult, ApiError> {
        self.0.upkeep.snapshot().await
    }

    /// Makes this node the single voter of a new cluster and waits until it leads.
    ///
    /// `CONFLICT` if it belongs to a cluster already; nothing changes then.
    #[net_task::boxed]
    pub async fn init(&self) -> Changed {
        self.0.members.init().await
    }

    /// Members as this node knows them, itself included.
    pub fn cluster_state(&self) -> ClusterStateResult {
        self.0.members.state()
    }

    /// The members, and how far that can be relied on. A node that was removed tells who took its
    /// place, as far as it can find out.
    pub fn members(&self) -> MembersResult {
        let members = self.0.voter_probe.members(|| self.0.members.state());
        MembersResult { machines: self.machines(&members.state.nodes), ..members }
    }

    /// The machines of some members, as far as they are known.
    pub fn machines(&self, members: &[ClusterMember]) -> Vec<Machine> {
        let machine = |it: &ClusterMember| self.0.consensus.machine(it.node_id, it.addr.entity_id);
        members.iter().filter_map(machine).collect()
    }

    /// The name of a member for people.
    pub fn member_name(&self, id: MemberId) -> String {
        aspen_api::cluster::member_name(id, &self.machines(&self.cluster_state().nodes))
    }

    /// Takes note of where a member says that it is.
    pub(crate) fn note_address(&self, addr: &PeerAddr) {
        self.0.voter_probe.addresses.note(addr);
    }

    /// Takes note of where a node is said to be, and tells it where this one is.
    pub(crate) fn meet(&self, peer: &PeerAddr) {
        self.0.voter_probe.meet(peer);
    }

    /// Adds a node that receives the log without voting, or changes a learner's addresses.
    ///
    /// A new one is asked for its number and its cluster first. `INVALID_REQUEST` without an address,
    /// since it could not be reached, and if it has another number; `CONFLICT` if another member has
    /// its number or its identity, if it does not answer, if it has a cluster of its own, and if it
    /// was expunged.
    #[net_task::boxed]
    pub async fn add_learner(&self, id: MemberId, addr: PeerAddr) -> Changed {
        self.0.members.add_learner(id, addr, None).await
    }

    /// Whether a member answers this leader and has its log. Waits a moment for that.
    #[net_task::boxed]
    pub async fn has_caught_up(&self, id: MemberId) -> bool {
        self.0.members.has_caught_up(id).await
    }

    pub(crate) async fn set_roles(&self, voters: &[MemberId]) -> Changed {
        self.0.members.set_roles(voters).await
    }

    /// Makes a learner a voter, and removes `replace` from the voters in the same change.
    ///
    /// Unless `is_force`, `CONFLICT` if the learner lags, cannot be reached, or the voters changed
    /// a short time ago.
    #[net_task::boxed]
    pub async fn promote(
        &self,
        id: MemberId,
        replace: Option<MemberId>,
        is_force: bool,
    ) -> Changed {
        self.0.members.promote(id, replace, is_force).await
    }

    /// Replaces the voters by joint consensus. Removed voters leave the cluster; a leader that is
    /// removed steps down once the change is committed.
    #[net_task::boxed]
    pub async fn change_membership(&self, members: &[MemberId]) -> Changed {
        self.0.members.change_voters(members).await
    }

    /// Fails as [`Self::promote`] would, and changes nothing.
    pub(crate) async fn check_promotion(&self, request: &PromoteLearner) -> Result<(), ApiError> {
        let PromoteLearner { learner_id, replace_node, is_force } = *request;
        self.0.members.promoted(learner_id, replace_node, is_force).await.map(drop)
    }

    /// Removes a member, which may be added again. `NOT_FOUND` if there is no such member.
    #[net_task::boxed]
    pub async fn remove(&self, id: MemberId) -> Changed {
        self.0.members.remove(id).await
    }

    /// Removes a member, voter or learner, dead or alive, and refuses its identity from now on.
    ///
    /// A member that has left already is refused from now on. `NOT_FOUND` if there was no such member,
    /// `CONFLICT` if it is the leader or the only voter.
    #[net_task::boxed]
    pub async fn expunge(&self, id: MemberId) -> Changed {
        self.0.members.expunge(id).await
    }

    /// Hands leadership to `target`, or to the voter whose log is longest, and waits until another
    /// node leads.
    #[net_task::boxed]
    pub async fn transfer_leader(&self, target: Option<MemberId>) -> Result<(), ApiError> {
        self.0.members.transfer_leader(target).await
    }

    /// Raises the feature level. `CONFLICT` unless all voters and learners have lately reported that they
    /// understand it.
    pub async fn raise_level(&self, level: Level) -> Result<(), ApiError> {
        self.0.members.raise_level(level).await
    }

    /// Hands leadership to a voter that `is_fit` and has nearly the whole log, and waits until another node
    /// leads. `CONFLICT` if there is no such voter.
    pub async fn transfer_to_any(&self, is_fit: impl Fn(MemberId) -> bool) -> Result<(), ApiError> {
        self.0.members.transfer_to_any(|id| is_fit(MemberId(id))).await
    }

    /// Puts the node's own addresses in place of `old`, the address that members know, and returns once the
    /// membership has them. Returns at once on a node that has joined no cluster.
    #[net_task::boxed]
    pub async fn announce_move(&self, old: SocketAddr) {
        self.0.members.announce_move(old).await;
    }

    /// Stops consensus and makes everything durable. Later calls do nothing.
    #[net_task::boxed]
    pub async fn shutdown(&self) {
        if !self.0.condition.stop() {
            return;
        }
        let mut tasks = std::mem::take(&mut *lock(&self.0.upkeep.tasks));
        tasks.shutdown().await;
        // What waits for space on the disk would keep the node from its end.
        self.0.consensus.log.stop_waiting_for_space();
        if let Err(error) = self.0.consensus.raft.shutdown().await {
            tracing::error!(%error, "consensus did not stop cleanly");
        }
        // With a checkpoint the next start has nothing to apply again.
        if let Err(error) = self.0.service.state.checkpoint().await {
            tracing::warn!(%error, "no checkpoint at shutdown; the log will be applied again");
        }
        let Consensus { store, config, greeter, .. } = &*self.0.consensus;
        greeter.note_held().await;
        let store = store.clone();
        // If it has no thread left, the process ends and the merge with it.
        let _ = config.blocking.run(move || store.close()).await;
    }
}

impl Guard for ClusterNode {
    fn authorize<'r>(
        &self,
        origin: Origin,
        frame: &RequestFrame,
        kind: Kind,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<(Caller, Option<Confirmation>), ApiError> {
        let config = &self.0.consensus.config;
        let token = frame.token.as_ref();
        let call = self.auth_context(origin, token);
        let may_be_stolen =
            |caller| (config.lacks_new_secret)(caller) && !(config.is_guest)(caller);
        call.ensure_may_stay(may_be_stolen, needs)?;
        let may_lag = kind.is_for_leader()
            && token.is_some()
            && (!self.is_leader() || self.0.consensus.is_new_leader());
        let mut permit = config
            .authorizer
            .authorize(&call, needs)
            .map_err(|error| self.refusal(&call, kind, error))?;
        if let Some(token) = token.filter(|_| permit.tokens.is_empty() && needs().obeys_any_token())
        {
            permit = Permit::of(config.authorizer.verify(&call, token)?, &needs())?;
        }
        let Permit { reach, rights, tokens, sponsors, team, resolved } = permit;
        let is_service = call.is_service(frame)?;
        let may_name_team = is_service || origin == Origin::Process;
        let team = team.or(frame.team.as_ref().filter(|_| may_name_team).map(ToString::to_string));
        let request_id = call.request_id(frame, is_service);
        let token = token.cloned().map(ShownToken);
        let caller = Caller { origin, request_id, reach, rights, team, is_service, token };
        if tokens.is_empty() {
            return Ok((caller, None));
        }
        let replica = self.0.replica.clone();
        let is_for_leader = kind.is_for_leader();
        let unrevoked = ensure_none_revoked(replica, tokens, sponsors, is_for_leader);
        let Some((grant, token)) = resolved.filter(|_| may_lag).zip(frame.token.clone()) else {
            return Ok((caller, Some(Box::pin(unrevoked))));
        };
        // A new leader may not have applied the last change of rights. The first check waits for that.
        let node = self.clone();
        let confirmation = async move {
            unrevoked.await?;
            let is_same = node.verify_token(origin, token).await?.grant == grant;
            ensure(is_same, || unavailable("the rights of the token have just changed; try again"))
        };
        Ok((caller, Some(Box::pin(confirmation))))
    }

    fn token_change(&self, origin: Origin, frame: &RequestFrame) -> BoxFuture<'static, ()> {
        let mut revocations = self.0.revocations.subscribe();
        let config = &self.0.consensus.config;
        let token = frame.token.as_ref();
        let call = self.auth_context(origin, token);
        let verified = token.and_then(|token| config.authorizer.verify(&call, token).ok());
        let last_second = verified.map_or(0, |verified| verified.valid.1);
        let left = last_second.saturating_sub(call.now()).saturating_add(1);
        Box::pin(async move {
            let _ = tokio::time::timeout(Duration::from_secs(left), revocations.changed()).await;
        })
    }

    fn audit(
        &self,
        caller: &Caller,
        what: String,
    ) -> BoxFuture<'static, Result<aspen_api::service::OpenLine, ApiError>> {
        let node = self.clone();
        let caller = caller.clone();
        Box::pin(async move { node.note_change(&caller, what).await })
    }

    fn admit(&self, kind: Kind) -> Result<(), ApiError> {
        self.0.condition.ensure_serving()?;
        match kind {
            Kind::Local | Kind::Once => Ok(()),
            // Clients would take it for their way to logs and blobs.
            Kind::Node => {
                ensure(!self.0.voter_probe.is_removed(), || self.0.voter_probe.no_leader())
            }
            Kind::Read(_) | Kind::Write | Kind::Membership => {
                self.ensure_initialized()?;
                self.0.condition.ensure_intact()?;
                // What such a node holds is old, and stays so.
                ensure(!self.0.voter_probe.is_removed(), || self.0.voter_probe.no_leader())?;
                if !kind.is_for_leader() {
                    return Ok(());
                }
                ensure(self.is_leader(), || ApiError::not_leader(self.leader_addr()))?;
                match self.0.voter_probe.lost_quorum() {
                    Some(text) => Err(ApiError::new(ErrorCode::NoQuorum, text)),
                    None => Ok(()),
                }
            }
        }
    }

    fn level(&self) -> Level {
        self.0.consensus.applied.level()
    }

    fn applied(&self) -> Revision {
        self.0.consensus.applied.revision()
    }

    fn now(&self) -> Instant {
        self.0.consensus.config.clock.now()
    }

    fn pass_on(&self, frame: &Bytes) -> Option<BoxFuture<'static, Bytes>> {
        let leader = self.leader_addr().filter(|leader| {
            self.0.consensus.live_leader().is_some()
                && leader.entity_id != self.0.consensus.config.addr.entity_id
        })?;
        let forwarding = Forwarding(self.0.replica.clone());
        let frame = frame.clone();
        let applied = Guard::applied(self);
        Some(Box::pin(async move {
            let answer = forwarding.ask_leader(&leader, frame).await;
            answer.unwrap_or_else(|error| Response::<Done> { applied, result: Err(error) }.encode())
        }))
    }

    fn reached(&self, revision: Revision) -> BoxFuture<'static, ()> {
        let consensus = self.0.consensus.clone();
        Box::pin(async move {
            let reached = consensus.applied.reached(revision);
            // The change has happened, so its answer must not wait for a member that is far behind.
            let _ = tokio::time::timeout(APPLY_TIMEOUT, reached).await;
        })
    }

    /// A caller does not wait for a leader that is gone, and hears what is known of the others.
    fn explain(&self, error: ApiError) -> ApiError {
        if error.code == ErrorCode::NotLeader && self.0.consensus.live_leader().is_none() {
            self.0.voter_probe.no_leader()
        } else {
            error
        }
    }
}
