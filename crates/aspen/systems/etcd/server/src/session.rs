//! The client behind an etcd call, and that client's access to the node.
//!
//! Invariant: every request of a client goes through the node's services with the client's token, so the
//! node checks its rights. Only the server's own rows and the headers of answers are read without one.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use aspen_api::cluster::{
    GetClusterTicket, GetHealth, GetNodeInfo, GetRaftMetrics, HealthCheck, RaftMetricsResult,
};
use aspen_api::service::Services;
use aspen_api::{ApiError, ClusterTicket, ErrorCode, Request, Revision};
use aspen_part::TokenPolicy;
use bytes::Bytes;
use net_listener::Stop;
use net_types::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{ETCD_LEADER_TIMEOUT, MAX_ETCD_LONG_ANSWERS, MAX_ETCD_MEMORY_KIB};
use crate::proto::ResponseHeader;
use crate::status::Status;

/// Time between two retries while there is no leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time for which the server caches the Raft term.
const TERM_AGE: Duration = Duration::from_secs(1);
/// Answers below this size need no memory permits.
const SMALL_ANSWER: usize = 64 << 10;

/// The state that all calls share.
pub(crate) struct Node {
    /// The services for callers with a token, and for callers who need one.
    judged: Services,
    /// The services with all rights.
    pub(crate) own: Services,
    pub(crate) tokens: TokenPolicy,
    /// The ids of the cluster and of this member.
    ids: OnceLock<(u64, u64)>,
    term: Mutex<Option<(Instant, u64)>>,
    /// The result of the last health check, and its time.
    can_read: Mutex<Option<(Instant, bool)>>,
    /// One permit for each KiB of large answers and of incomplete messages.
    pub(crate) memory: Arc<Semaphore>,
    /// Held by the one read that waits for memory.
    pub(crate) range_lock: tokio::sync::Mutex<()>,
    /// One permit for each answer that is sent page by page.
    pub(crate) long_answers: Arc<Semaphore>,
    stop: Stop,
}

/// The caller of one call.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) node: Arc<Node>,
    /// The capability token, unless the node ignores them.
    pub(crate) token: Option<Bytes>,
    /// Whether a stream ends if there is no leader.
    pub(crate) needs_leader: bool,
    /// Memory permits for a large answer. They are free again after the answer is sent.
    memory_permit: Arc<Mutex<Option<OwnedSemaphorePermit>>>,
}

impl Node {
    pub(crate) fn new(judged: Services, own: Services, tokens: TokenPolicy, stop: Stop) -> Self {
        Self {
            judged,
            own,
            tokens,
            ids: OnceLock::new(),
            term: Mutex::new(None),
            can_read: Mutex::new(None),
            memory: Arc::new(Semaphore::new(MAX_ETCD_MEMORY_KIB)),
            range_lock: tokio::sync::Mutex::default(),
            long_answers: Arc::new(Semaphore::new(MAX_ETCD_LONG_ANSWERS)),
            stop,
        }
    }

    /// Returns when the server closes. Calls that wait then end with this error.
    pub(crate) async fn stopping(&self) -> Status {
        self.stop.clone().requested().await;
        Status::STOPPED
    }

    /// The Raft state of this member.
    pub(crate) async fn metrics(&self) -> Option<RaftMetricsResult> {
        self.own.call(None, GetRaftMetrics {}).await.ok()
    }

    /// The cluster's id and the member's, 0 before the member belongs to a cluster.
    pub(crate) async fn ids(&self) -> (u64, u64) {
        if let Some(ids) = self.ids.get() {
            return *ids;
        }
        let Ok(info) = self.own.call(None, GetNodeInfo {}).await else { return (0, 0) };
        let ticket = self.own.call(None, GetClusterTicket {}).await;
        let ticket =
            ticket.ok().and_then(|found| found.ticket.expose().parse::<ClusterTicket>().ok());
        let Some(ticket) = ticket else { return (0, info.raft_node_id.0) };
        let [a, b, c, d, e, f, g, h, ..] = ticket.cluster_id.0;
        *self
            .ids
            .get_or_init(|| (u64::from_be_bytes([a, b, c, d, e, f, g, h]), info.raft_node_id.0))
    }

    async fn term(&self) -> u64 {
        let known = *lock(&self.term);
        match known {
            Some((at, term)) if at.elapsed() < TERM_AGE => term,
            _ => {
                let term = self.metrics().await.map_or(0, |metrics| metrics.term);
                *lock(&self.term) = Some((Instant::now(), term));
                term
            }
        }
    }

    /// Whether the cluster answers reads.
    async fn can_read(&self) -> bool {
        let known = *lock(&self.can_read);
        if let Some((at, can_read)) = known
            && at.elapsed() < LEADER_POLL_INTERVAL
        {
            return can_read;
        }
        let health = self.own.call(None, GetHealth {}).await;
        let can_read = health.is_ok_and(|health| health.can(HealthCheck::Readable));
        *lock(&self.can_read) = Some((Instant::now(), can_read));
        can_read
    }

    /// Returns when the cluster has no leader for longer than an election takes. Raft itself reports a lost
    /// majority much later.
    async fn lost_majority(&self) -> ApiError {
        let mut silent = 0;
        while silent < 3 {
            tokio::time::sleep(ETCD_LEADER_TIMEOUT / 4).await;
            silent = if self.can_read().await { 0 } else { silent + 1 };
        }
        ApiError::new(ErrorCode::Timeout, "the cluster has no majority")
    }

    /// The header of an answer at a revision.
    pub(crate) async fn header(&self, revision: Revision) -> ResponseHeader {
        let (cluster_id, member_id) = self.ids().await;
        let raft_term = self.term().await;
        ResponseHeader { cluster_id, member_id, revision: signed(revision.0), raft_term }
    }

    /// The newest revision that this member has applied.
    pub(crate) async fn applied(&self) -> Revision {
        let metrics = self.metrics().await;
        Revision(metrics.and_then(|metrics| metrics.last_applied_index).unwrap_or(0))
    }
}

impl Session {
    pub(crate) fn new(node: Arc<Node>, token: Option<Bytes>, needs_leader: bool) -> Self {
        let token = token.filter(|_| node.tokens != TokenPolicy::Ignored);
        Self { node, token, needs_leader, memory_permit: Arc::default() }
    }

    /// Whether the caller has shown no token where the node requires tokens.
    pub(crate) fn is_unauthenticated(&self) -> bool {
        self.token.is_none() && self.node.tokens == TokenPolicy::Required
    }

    /// Runs a request with the rights of the caller. Waits for a new leader, and fails soon after the cluster
    /// loses its majority.
    pub(crate) async fn try_ask<R: Request>(&self, request: &R) -> Result<R::Reply, ApiError> {
        let is_judged = self.token.is_some() || self.is_unauthenticated();
        let services = if is_judged { &self.node.judged } else { &self.node.own };
        let begun = Instant::now();
        let kind = request.kind();
        loop {
            let answer = services.ask(self.token.as_ref(), request);
            let answer = if kind.is_for_leader() {
                tokio::select! {
                    answer = answer => answer,
                    error = self.node.lost_majority() => return Err(error),
                }
            } else {
                answer.await
            };
            let may_repeat = |error: &ApiError| match error.code {
                ErrorCode::NotLeader => true,
                // A change may have happened.
                ErrorCode::Timeout => !kind.is_change(),
                _ => false,
            };
            if !answer.as_ref().is_err_and(may_repeat) || begun.elapsed() > ETCD_LEADER_TIMEOUT {
                return answer;
            }
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
    }

    /// The same with etcd's error.
    pub(crate) async fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, Status> {
        self.try_ask(request).await.map_err(|error| self.refusal(error))
    }

    /// Converts an error to etcd's.
    pub(crate) fn refusal(&self, error: ApiError) -> Status {
        Status::of(error, self.token.is_some())
    }

    pub(crate) async fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        Some(self.node.header(revision).await)
    }

    /// The header of an answer that has no revision of its own.
    pub(crate) async fn newest_header(&self) -> Option<ResponseHeader> {
        self.header(self.node.applied().await).await
    }

    /// Reserves memory for more bytes of the answer. The error says whether a retry can succeed.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Status> {
        let mut memory_permit = lock(&self.memory_permit);
        if bytes < SMALL_ANSWER && memory_permit.is_none() {
            return Ok(());
        }
        let kib = bytes.div_ceil(1 << 10);
        if kib + memory_permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
            > MAX_ETCD_MEMORY_KIB
        {
            return Err(Status::ANSWER_TOO_LARGE);
        }
        let kib = u32::try_from(kib).unwrap_or(u32::MAX);
        let more = self.node.memory.clone().try_acquire_many_owned(kib);
        let more = more.map_err(|_| Status::TOO_MANY_REQUESTS)?;
        match memory_permit.as_mut() {
            Some(memory_permit) => memory_permit.merge(more),
            None => *memory_permit = Some(more),
        }
        Ok(())
    }

    /// The memory permits for the answer.
    pub(crate) fn take_permits(&self) -> Option<OwnedSemaphorePermit> {
        lock(&self.memory_permit).take()
    }
}

/// Converts a number to etcd's signed type.
pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// A revision from a client. A negative one counts as 0.
pub(crate) fn revision(number: i64) -> Revision {
    Revision(u64::try_from(number).unwrap_or(0))
}
