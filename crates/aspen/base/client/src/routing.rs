//! Chooses the member to ask first, and sends one call to a member.
//!
//! Invariant: each preferred member is the index of a known member.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::MembersResult;
use aspen_api::{
    ApiError, EncodedReply, Request, RequestFrame, RequestId, Response, Revision, service,
    unreadable_answer,
};
use bytes::Bytes;
use net_node::{CallOptions, MeshNode, PeerAddr, RpcError, ServiceName};
use net_types::{NodeId, lock};
use tokio::sync::{Notify, SetOnce, watch};
use tokio::time::Instant;

use crate::attempts::UNREACHABLE_ADVICE;
use crate::classify::Audience;
use crate::discovery::Discovery;
use crate::peers::Peers;
use crate::watch_stream::{Subscription, WatchStreams};

/// The members of a cluster as a client reaches them.
pub(crate) struct Routing {
    pub(crate) node: MeshNode,
    service: ServiceName,
    waits: ServiceName,
    watches: WatchStreams,
    pub(crate) token: Mutex<Option<Bytes>>,
    should_follow_leader: bool,
    pub(crate) peers: Mutex<Peers>,
    /// The presumed leader: the peer that last answered as the leader, or was reported to lead.
    preferred: watch::Sender<usize>,
    /// The first peer to try for requests that any member can answer.
    answering: watch::Sender<usize>,
    /// The newest revision seen in an answer.
    seen: AtomicU64,
    /// When the next question about the leader is due.
    pub(crate) next_probe: Mutex<Option<Instant>>,
    /// Told when the members may have changed.
    pub(crate) doubt: Arc<Notify>,
    /// The result of the last search, if the cluster has a lasting identity.
    pub(crate) discovery: Mutex<Option<Discovery>>,
    /// Set once requests may leave.
    pub(crate) has_searched: SetOnce<()>,
    /// Whether a member has named a leader lately.
    pub(crate) has_heard: AtomicBool,
    /// Whether all nodes that the last search has found are of an earlier epoch.
    pub(crate) finds_only_outdated: AtomicBool,
}

/// The frame of a request.
#[derive(Clone)]
pub(crate) struct Outgoing {
    pub(crate) body: Bytes,
    /// Whether the member may take long to answer, because the request waits for something.
    pub(crate) does_wait: bool,
    /// Whether only one member may get it.
    pub(crate) is_single: bool,
    /// Set if the request starts a watch. The attempt that gets the first page leaves its subscription here.
    pub(crate) watch: Option<Arc<Mutex<Option<Subscription>>>>,
}

impl From<Bytes> for Outgoing {
    fn from(body: Bytes) -> Self {
        Self { body, does_wait: false, is_single: false, watch: None }
    }
}

impl Routing {
    /// The same members and token over another node.
    pub(crate) fn on(&self, node: MeshNode) -> Self {
        let peers = lock(&self.peers).addrs();
        Self::new(node, peers, lock(&self.token).clone(), self.should_follow_leader)
    }

    /// The members `peers`, at least one, over a node.
    pub(crate) fn new(
        node: MeshNode,
        peers: Vec<PeerAddr>,
        token: Option<Bytes>,
        should_follow_leader: bool,
    ) -> Self {
        Self {
            node,
            service: ServiceName::new(service::CLIENT).expect("a constant name is valid"),
            waits: ServiceName::new(service::WAITS).expect("a constant name is valid"),
            watches: WatchStreams::default(),
            token: Mutex::new(token),
            should_follow_leader,
            peers: Mutex::new(Peers::new(peers)),
            preferred: watch::Sender::new(0),
            answering: watch::Sender::new(0),
            seen: AtomicU64::new(0),
            next_probe: Mutex::new(None),
            doubt: Arc::default(),
            discovery: Mutex::default(),
            has_searched: SetOnce::new(),
            has_heard: AtomicBool::new(false),
            finds_only_outdated: AtomicBool::new(false),
        }
    }

    /// The newest revision seen in an answer.
    pub(crate) fn seen(&self) -> Revision {
        Revision(self.seen.load(Ordering::Relaxed))
    }

    /// How many peers may be asked.
    pub(crate) fn known(&self, audience: Audience) -> usize {
        match audience {
            Audience::First => 1,
            Audience::Leader | Audience::Any => lock(&self.peers).len(),
        }
    }

    /// Calls a member by index, with a session of its own if there is none. `was_sent` says from when
    /// on the member may have the request.
    pub(crate) async fn ask(
        &self,
        peer: usize,
        body: impl Into<Outgoing>,
        deadline: Duration,
        was_sent: &AtomicBool,
    ) -> Result<Response<EncodedReply>, RpcError> {
        let until = Instant::now() + deadline;
        let (entity, dial) = {
            let peers = lock(&self.peers);
            (peers.entity(peer), peers.dial(peer))
        };
        if let Some(addr) = dial {
            self.connect(&addr, until).await?;
        }
        // A search may have found a higher epoch during the handshake.
        if lock(&self.peers).entity(peer) != entity {
            return Err(RpcError::NoRoute("the member was replaced".into()));
        }
        if let Some(other) = lock(&self.peers).use_session(entity) {
            self.node.disconnect(other);
        }
        was_sent.store(true, Ordering::Relaxed);
        let left = until.saturating_duration_since(Instant::now());
        let answer = self.call_node(entity.node_id(), body.into(), left).await;
        match &answer {
            Ok(answer) => {
                self.seen.fetch_max(answer.applied.0, Ordering::Relaxed);
            }
            // Dialled again next time, perhaps at another address.
            Err(_) => lock(&self.peers).forget_session(entity),
        }
        answer
    }

    /// Returns once a member says nothing although it should.
    pub(crate) async fn silence(&self, peer: usize) {
        let entity = lock(&self.peers).entity(peer);
        self.node.silence(entity.node_id()).await;
    }

    /// Notes that a member may be offline. The next request dials it, and looks for another member meanwhile.
    pub(crate) fn suspect(&self, member: NodeId) {
        let mut peers = lock(&self.peers);
        let entity = peers.entities().find(|entity| entity.node_id() == member);
        entity.into_iter().for_each(|entity| peers.forget_session(entity));
    }

    /// Makes a session, then calls.
    pub(crate) async fn call(
        &self,
        peer: &PeerAddr,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Response<EncodedReply>, RpcError> {
        let until = Instant::now() + deadline;
        let node = self.connect(peer, until).await?;
        self.call_node(node, body.into(), until.saturating_duration_since(Instant::now())).await
    }

    /// Makes a session. What fails before there is one was never sent, whatever the time.
    async fn connect(&self, peer: &PeerAddr, until: Instant) -> Result<NodeId, RpcError> {
        tokio::time::timeout_at(until, self.node.connect(peer))
            .await
            .map_err(|_| RpcError::NoRoute("no session before the deadline".into()))?
            .map_err(|error| RpcError::NoRoute(error.to_string()))
    }

    async fn call_node(
        &self,
        node: NodeId,
        Outgoing { body, does_wait, watch, .. }: Outgoing,
        deadline: Duration,
    ) -> Result<Response<EncodedReply>, RpcError> {
        if let Some(slot) = watch {
            let mut subscription = self.watches.subscribe(&self.node, node, body)?;
            let first = tokio::time::timeout(deadline, subscription.next()).await;
            let first = first.map_err(|_| RpcError::Timeout)??;
            *lock(&slot) = first.result.is_ok().then_some(subscription);
            return Ok(first);
        }
        let options = CallOptions::with_deadline(deadline);
        let service = if does_wait { &self.waits } else { &self.service };
        let reply = self.node.call(node, service, body, options).await?;
        Ok(Response::decode(reply.body).unwrap_or_else(|error| Response {
            applied: Revision(0),
            result: Err(unreadable_answer(&error)),
        }))
    }

    pub(crate) fn frame<R: Request>(&self, request: &R, id: RequestId) -> Bytes {
        let token = lock(&self.token).clone();
        RequestFrame::of(request, id, token.as_ref())
    }

    /// The index of a member that was named as the leader.
    pub(crate) fn learn(&self, leader: PeerAddr) -> Option<usize> {
        lock(&self.peers).learn(leader, self.should_follow_leader)
    }

    /// Follows the cluster to its present members, of which the leader is asked first.
    pub(crate) fn follow(&self, told: MembersResult) {
        let leader = told.state.nodes.iter().find(|node| node.is_leader);
        let leader = leader.map(|node| node.addr.clone());
        self.has_heard.store(leader.is_some(), Ordering::Relaxed);
        // Voters first: there may be more learners than there is space for.
        let (mut members, learners): (Vec<_>, Vec<_>) =
            told.state.nodes.into_iter().partition(|node| node.is_voter);
        members.extend(learners);
        let members = members.into_iter().map(|node| node.addr).collect();
        lock(&self.peers).follow(members, told.since, self.should_follow_leader);
        if let Some(leader) = leader.and_then(|leader| self.learn(leader)) {
            let is_gone = |choice: &watch::Sender<usize>| {
                let chosen = *choice.borrow();
                !lock(&self.peers).is_listed(chosen)
            };
            if is_gone(&self.preferred) || is_gone(&self.answering) {
                self.choose(leader, Audience::Leader);
            }
        }
    }

    /// Uses the members that a search has found, at least one. In a new epoch, they replace all others.
    pub(crate) fn use_found(&self, found: Vec<PeerAddr>, is_new_epoch: bool) {
        let mut peers = lock(&self.peers);
        let outdated = if is_new_epoch { peers.replace(&found) } else { Vec::new() };
        let answering = peers.note_found(found);
        let chosen = *self.preferred.borrow();
        let is_silent = !answering.contains(&chosen) && !peers.has_session(chosen);
        drop(peers);
        for node in outdated {
            self.node.disconnect(node);
        }
        if let Some(first) = answering.first().filter(|_| is_silent) {
            self.choose(*first, Audience::Leader);
        }
    }

    /// Adds to the error of a request what the searches have found.
    pub(crate) fn explain(&self, mut error: ApiError) -> ApiError {
        let names = lock(&self.discovery).as_ref().map(|it| it.identity.names.replace(' ', ", "));
        let start = error.message.strip_suffix(UNREACHABLE_ADVICE);
        let Some((start, names)) = start.zip(names) else { return error };
        error.message = if self.finds_only_outdated.load(Ordering::Relaxed) {
            "the only nodes that answer have older keys or older data than this client has seen, so it refuses \
             them. If they are the real cluster, run this on a member: sudo aspen cluster rotate-keys --all"
                .to_owned()
        } else if names.is_empty() {
            format!(
                "{start}is the cluster running? If all its addresses have changed, ask for a new login"
            )
        } else {
            format!(
                "{start}is the cluster running, and does {names} lead to a member? A restored cluster answers \
                 after `aspen cluster release`"
            )
        };
        error
    }

    /// The peer that is asked first.
    pub(crate) fn first_choice(&self, audience: Audience) -> &watch::Sender<usize> {
        match audience {
            Audience::Leader => &self.preferred,
            Audience::Any | Audience::First => &self.answering,
        }
    }

    /// Prefers a peer from now on, and notifies the requests whose peer is silent.
    pub(crate) fn choose(&self, peer: usize, audience: Audience) {
        let set = |choice: &watch::Sender<usize>| {
            choice.send_if_modified(|chosen| std::mem::replace(chosen, peer) != peer);
        };
        match audience {
            // The leader answers everything, and there is a session with it.
            Audience::Leader => {
                set(&self.preferred);
                set(&self.answering);
            }
            Audience::Any => set(&self.answering),
            Audience::First => {}
        }
    }
}
