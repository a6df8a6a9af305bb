//! Chooses the member to ask first, and sends one call to a member.
//!
//! Invariant: each preferred member is the index of a known member.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::MembersResult;
use aspen_api::{
    EncodedReply, Request, RequestFrame, RequestId, Response, Revision, service, unreadable_answer,
};
use bytes::Bytes;
use net_node::{CallOptions, MeshNode, PeerAddr, RpcError, ServiceName};
use net_types::{NodeId, lock};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::classify::Audience;
use crate::peers::Peers;

/// The members of a cluster as a client reaches them.
pub(crate) struct Routing {
    pub(crate) node: MeshNode,
    service: ServiceName,
    waits: ServiceName,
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
}

/// The frame of a request.
#[derive(Clone)]
pub(crate) struct Outgoing {
    pub(crate) body: Bytes,
    /// Whether the member may take long to answer, because the request waits for something.
    pub(crate) does_wait: bool,
    /// Whether only one member may get it.
    pub(crate) is_single: bool,
}

impl From<Bytes> for Outgoing {
    fn from(body: Bytes) -> Self {
        Self { body, does_wait: false, is_single: false }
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
            token: Mutex::new(token),
            should_follow_leader,
            peers: Mutex::new(Peers::new(peers)),
            preferred: watch::Sender::new(0),
            answering: watch::Sender::new(0),
            seen: AtomicU64::new(0),
            next_probe: Mutex::new(None),
            doubt: Arc::default(),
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
        Outgoing { body, does_wait, .. }: Outgoing,
        deadline: Duration,
    ) -> Result<Response<EncodedReply>, RpcError> {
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
