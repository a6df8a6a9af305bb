//! The Raft RPC client: sends openraft's calls to one member. Messages leave in the order in which their
//! futures are first polled.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::codec::Wire;
use bytes::Bytes;
use futures_util::future::{Either, select};
use futures_util::stream::Stream;
use net_types::{PeerAddr, UnixMillis};
use net_wire::Class;
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes};

use super::branch::DIVERGED;
use super::message::{RaftReply, RaftReplyFrame, RaftRequest, RaftRequestFrame, Refusal};
use super::peers::{Peers, REPORT_TTL};
use super::pipeline::{Pipeline, RpcError};
use super::receipt::Receipt;
use super::starts::{Greeting, Held, Start};
use super::transport::TransportError;
use crate::limits::{GREETING_INTERVAL, SNAPSHOT_PART_BYTES};
use crate::runtime::Blocking;
use crate::snapshot::{SnapshotData, SnapshotFile, Spool};
use crate::state::{Store, StoreError, StoreView};
use crate::types::{
    Member, MembershipRecord, RaftVote, Types, entry_id, log_entry, log_id, raft_vote, stored_vote,
};

/// Time for the checks and the installation of a snapshot, in addition to what its size takes.
const INSTALL_DEADLINE: Duration = Duration::from_secs(60);
/// Slowest installation that is waited for, bytes a second.
const INSTALL_BYTES_PER_SECOND: u64 = 4 << 20;
/// Time for one part of a snapshot: the first try, and the longest. A part that is sent again does no harm, and
/// a receiver that has restarted answers only to that.
const FIRST_PART_DEADLINE: Duration = Duration::from_secs(2);
const PART_DEADLINE: Duration = Duration::from_secs(30);
/// Time for a node to write the file that names its cluster.
const JOIN_DEADLINE: Duration = Duration::from_secs(5);
/// Maximum number of parts in a row that may fail before a transfer is given up.
const MAX_PART_RETRIES: u32 = 8;
/// Waits before an unreachable peer is tried again.
const BACKOFF_MS: [u64; 5] = [50, 100, 200, 300, 500];

/// Makes the clients of a node.
#[derive(Clone)]
pub(crate) struct RaftDialer {
    pub peers: Arc<Peers>,
    pub store: Arc<Store>,
    pub spool: Arc<Spool>,
    pub blocking: Blocking,
    /// Time for one append: long enough for a slow disk, short enough to notice a dead peer.
    pub append_deadline: Duration,
    /// Whether this node requires no tokens.
    pub is_open: bool,
}

impl RaftNetworkFactory<Types> for RaftDialer {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, node: &Member) -> RaftClient {
        RaftClient { dialer: self.clone(), target, peer: node.0.clone() }
    }
}

/// Calls one member.
#[derive(Clone)]
pub(crate) struct RaftClient {
    dialer: RaftDialer,
    target: u64,
    peer: PeerAddr,
}

/// Why a call had no useful answer.
enum CallError {
    Transport(TransportError),
    Refused(Refusal),
    Malformed,
}

impl CallError {
    /// For openraft: the error of a call of `id` to `target`.
    fn into_rpc(self, action: RPCTypes, (id, target): (u64, u64), timeout: Duration) -> RpcError {
        match self {
            Self::Transport(TransportError::Timeout) => {
                RPCError::Timeout(Timeout { action, id, target, timeout })
            }
            Self::Transport(TransportError::Unreachable(text)) => {
                RPCError::Unreachable(Unreachable::from_string(text))
            }
            Self::Transport(TransportError::Failed(text)) => {
                RPCError::Network(NetworkError::from_string(text))
            }
            // A member that refuses for one of these reasons does so again at once.
            Self::Refused(
                reason @ (Refusal::Stopped
                | Refusal::Storage
                | Refusal::NotMember
                | Refusal::OtherCluster
                | Refusal::Diverged
                | Refusal::LostData),
            ) => RPCError::Unreachable(Unreachable::from_string(format!("refused: {reason:?}"))),
            Self::Refused(
                reason @ (Refusal::TooEarly
                | Refusal::NoTransfer
                | Refusal::Malformed
                | Refusal::Damaged
                | Refusal::NotNow),
            ) => RPCError::Network(NetworkError::from_string(format!("refused: {reason:?}"))),
            Self::Malformed => {
                RPCError::Network(NetworkError::from_string("answer is not one to the request"))
            }
        }
    }
}

impl RaftDialer {
    /// Has a node note this cluster in its folder; `None` if it does not answer.
    pub(crate) async fn ask_to_join(
        &self,
        target: u64,
        peer: PeerAddr,
        is_return: bool,
        witnesses: Vec<PeerAddr>,
    ) -> Option<Result<(), Refusal>> {
        let client = RaftClient { dialer: self.clone(), target, peer };
        let request = RaftRequest::Join { is_return, witnesses };
        match client.call(request, Class::Foreground, JOIN_DEADLINE).await {
            Ok(RaftReply::Joined {}) => Some(Ok(())),
            Err(CallError::Refused(reason)) => Some(Err(reason)),
            Ok(_) | Err(_) => None,
        }
    }

    /// Has a member judge this node's start; `None` if it does not answer.
    pub(super) fn greet(
        &self,
        target: u64,
        peer: PeerAddr,
        start: Start,
        (held, boots): (Held, Vec<u64>),
        (receipt, returned): (Option<Receipt>, Option<Receipt>),
    ) -> impl Future<Output = Option<(Greeting, Option<Start>)>> + Send + use<> {
        let client = RaftClient { dialer: self.clone(), target, peer };
        let request =
            RaftRequest::Greet { start, held, boots, is_open: self.is_open, receipt, returned };
        let call = client.call(request, Class::Realtime, GREETING_INTERVAL);
        async move {
            match call.await {
                Ok(RaftReply::Greeted { greeting, other }) => Some((greeting, other)),
                Ok(_) | Err(_) => None,
            }
        }
    }
}

impl RaftClient {
    /// The numbers of the caller and the called.
    fn ends(&self) -> (u64, u64) {
        (self.dialer.peers.local, self.target)
    }

    /// Sends a request. The transport's part happens when the future is first polled.
    fn call(
        &self,
        request: RaftRequest,
        class: Class,
        deadline: Duration,
    ) -> impl Future<Output = Result<RaftReply, CallError>> + Send + use<> {
        let peers = self.dialer.peers.clone();
        let target = self.target;
        let sent_at = peers.clock.now();
        let sent = peers.clock.wall();
        let frame = RaftRequestFrame {
            sender: peers.local,
            wall_ms: sent.0,
            cluster: peers.cluster(),
            branch: peers.branch(),
            log_time: peers.log_time().tell(sent_at),
            request,
        };
        let body = frame.to_bytes();
        let call =
            peers.transport.call(&self.peer, aspen_api::service::RAFT, class, body, deadline);
        async move {
            let bytes = call.await.map_err(CallError::Transport)?;
            let frame = RaftReplyFrame::from_bytes(bytes).map_err(|_| CallError::Malformed)?;
            peers.agreed.observe(target, sent_at, UnixMillis(frame.wall_ms));
            peers.note_report(target, frame.top_level, frame.has_space, frame.row_limit);
            peers.observe_log_time(frame.log_time, false);
            let RaftReply::Refused { reason } = frame.reply else { return Ok(frame.reply) };
            let complaint = match reason {
                Refusal::NotMember => Some(
                    "does not count this node among the members; if it was removed or expunged, \
                     stop it: it comes back with an empty data folder. Otherwise that node runs on an old \
                     copy of its folder",
                ),
                Refusal::OtherCluster => Some(
                    "belongs to another cluster, though both have the same mesh secret: one of the \
                     two was started on the folder or at the address of a member of the other",
                ),
                Refusal::Diverged => Some(DIVERGED),
                Refusal::LostData => {
                    Some("has lost its data: expunge it, and add a node with an empty folder")
                }
                Refusal::TooEarly
                | Refusal::Stopped
                | Refusal::Storage
                | Refusal::NoTransfer
                | Refusal::Malformed
                | Refusal::Damaged
                | Refusal::NotNow => None,
            };
            if peers.note_refusal(complaint.is_some())
                && let Some(complaint) = complaint
            {
                tracing::warn!("node {target} {complaint}");
            }
            Err(CallError::Refused(reason))
        }
    }

    /// Sends a request of consensus; `read` takes what was asked for from the reply.
    fn exchange<T: 'static>(
        &self,
        action: RPCTypes,
        class: Class,
        request: RaftRequest,
        deadline: Duration,
        read: fn(RaftReply) -> Option<T>,
    ) -> impl Future<Output = Result<T, RpcError>> + Send + use<T> {
        let call = self.call(request, class, deadline);
        let ends = self.ends();
        async move {
            let answer = call.await.and_then(|reply| read(reply).ok_or(CallError::Malformed));
            answer.map_err(|error| error.into_rpc(action, ends, deadline))
        }
    }

    fn append(
        &self,
        rpc: AppendEntriesRequest<Types>,
    ) -> impl Future<Output = Result<AppendEntriesResponse<Types>, RpcError>> + Send + use<> {
        let request = RaftRequest::Append {
            vote: stored_vote(&rpc.vote),
            previous: rpc.prev_log_id.as_ref().map(entry_id),
            committed: rpc.leader_commit.as_ref().map(entry_id),
            entries: rpc.entries.into_iter().map(log_entry).collect(),
        };
        let deadline = self.dialer.append_deadline;
        self.exchange(RPCTypes::AppendEntries, Class::Realtime, request, deadline, append_answer)
    }

    async fn ask_vote(
        &self,
        request: RaftRequest,
        deadline: Duration,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let read = |reply| match reply {
            RaftReply::Vote { vote, is_granted, last } => {
                Some(VoteResponse::new(raft_vote(vote), last.map(log_id), is_granted))
            }
            _ => None,
        };
        self.exchange(RPCTypes::Vote, Class::Realtime, request, deadline, read).await
    }

    /// Writes a snapshot to a file. A snapshot that cannot be written, for lack of space or because it is too
    /// large, must not end the leader, but be tried again later.
    async fn write_snapshot(
        &self,
        view: Arc<StoreView>,
    ) -> Result<SnapshotFile, Unreachable<Types>> {
        let RaftDialer { peers, store, spool, blocking, .. } = &self.dialer;
        if let Some(obstacle) = spool.obstacle(peers.clock.now()) {
            return Err(Unreachable::from_string(obstacle));
        }
        let writer = spool.clone();
        let written = blocking.run(move || writer.file_of(&view)).await;
        let written = written.map_err(StoreError::from).and_then(|written| written);
        spool.note(&written, peers.clock.now());
        written.map_err(|error| {
            tracing::error!(%error, "a follower needs a snapshot, which cannot be written");
            if error.is_damage() {
                store.note_damage(&error);
            }
            Unreachable::new(&error)
        })
    }

    async fn send_snapshot(
        &self,
        vote: RaftVote,
        data: SnapshotData,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if !self.dialer.peers.has_answered(self.target, REPORT_TTL) {
            // The whole state is not written, nor the log after it kept, for a member that is off.
            return Err(Unreachable::from_string("it does not answer").into());
        }
        let file = match data {
            SnapshotData::File(file) => file,
            SnapshotData::View(view) => self.write_snapshot(view).await?,
        };
        let action = RPCTypes::InstallSnapshot;
        let fail = |error: CallError| error.into_rpc(action, self.ends(), PART_DEADLINE);
        self.send_parts(&file).await.map_err(fail)?;
        let clock = &self.dialer.peers.clock;
        let slowest = Duration::from_secs(file.len / INSTALL_BYTES_PER_SECOND);
        // Most disks are far quicker, and an answer that was lost is asked for soon.
        let begun = clock.now();
        let mut deadline = FIRST_PART_DEADLINE + slowest / 16;
        let read = |reply| match reply {
            RaftReply::Installed { vote } => Some(SnapshotResponse::new(raft_vote(vote))),
            _ => None,
        };
        loop {
            let request = install_request(&vote, &file);
            let request = request.ok_or_else(|| fail(CallError::Malformed))?;
            match self.exchange(action, Class::Background, request, deadline, read).await {
                // The receiver is at work, or has never heard of it: asking again does no harm.
                Err(RPCError::Timeout(_))
                    if clock.now().since(begun) < INSTALL_DEADLINE + slowest =>
                {
                    deadline *= 2;
                }
                answer => return Ok(answer?),
            }
        }
    }

    /// The part of a file that begins at `at`.
    async fn part_request(&self, file: &SnapshotFile, at: u64) -> Result<RaftRequest, CallError> {
        let id = file.id;
        let len = (file.len - at).min(SNAPSHOT_PART_BYTES as u64) as usize;
        let file = file.file.clone();
        let read = move || {
            let mut part = vec![0; len];
            file.read_at(&mut part, at).map(|()| part)
        };
        let part = self.dialer.blocking.run(read).await.and_then(|part| part);
        let failed = |error: io::Error| TransportError::Failed(error.to_string());
        let part = part.map_err(failed).map_err(CallError::Transport)?;
        let crc = crc32fast::hash(&part);
        let bytes = Bytes::from(part);
        Ok(RaftRequest::SnapshotPart { id, offset: at, crc, bytes })
    }

    async fn send_parts(&self, file: &SnapshotFile) -> Result<(), CallError> {
        let clock = &self.dialer.peers.clock;
        let mut deadline = FIRST_PART_DEADLINE;
        let mut retries = 0;
        // Where to go on; the receiver says it when it is offered the file.
        let mut reached = None;
        while reached.is_none_or(|at| at < file.len) {
            let (request, max_wait) = match reached {
                None => {
                    let offer = RaftRequest::SnapshotOffer { id: file.id, len: file.len };
                    (offer, FIRST_PART_DEADLINE)
                }
                Some(at) => (self.part_request(file, at).await?, deadline),
            };
            let sent_at = clock.now();
            let answer = self.call(request, Class::Background, max_wait).await;
            match answer.and_then(offset_of) {
                Ok(next) => {
                    if reached.replace(next).is_some() {
                        let usual = 2 * clock.now().since(sent_at);
                        deadline = usual.clamp(FIRST_PART_DEADLINE, PART_DEADLINE);
                        retries = 0;
                    }
                }
                Err(
                    CallError::Refused(Refusal::NoTransfer | Refusal::Damaged)
                    | CallError::Transport(TransportError::Timeout),
                ) if retries < MAX_PART_RETRIES => {
                    retries += 1;
                    if reached.take().is_some() {
                        deadline = (2 * deadline).min(PART_DEADLINE);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// openraft's answer to an append; `None` if the reply is not one to an append.
fn append_answer(reply: RaftReply) -> Option<AppendEntriesResponse<Types>> {
    match reply {
        RaftReply::Appended {} => Some(AppendEntriesResponse::Success),
        RaftReply::AppendedUpTo { last } => {
            Some(AppendEntriesResponse::PartialSuccess(last.map(log_id)))
        }
        RaftReply::Conflict {} => Some(AppendEntriesResponse::Conflict),
        RaftReply::HigherVote { vote } => Some(AppendEntriesResponse::HigherVote(raft_vote(vote))),
        _ => None,
    }
}

/// Has the receiver install a snapshot of which it has every part; `None` for one of an empty state.
fn install_request(vote: &RaftVote, file: &SnapshotFile) -> Option<RaftRequest> {
    let membership = &file.progress.membership;
    Some(RaftRequest::SnapshotInstall {
        vote: stored_vote(vote),
        id: file.id,
        applied: file.progress.applied?,
        membership_at: membership.log_id().as_ref().map(entry_id),
        membership: MembershipRecord(membership.membership().clone()),
    })
}

fn offset_of(reply: RaftReply) -> Result<u64, CallError> {
    match reply {
        RaftReply::SnapshotAt { offset } => Ok(offset),
        _ => Err(CallError::Malformed),
    }
}

impl RaftNetworkV2<Types> for RaftClient {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RpcError> {
        self.append(rpc).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<Types>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let client = self.clone();
        let pipeline = Pipeline::new(move |rpc| client.append(rpc), input);
        Box::pin(async move {
            let stream: BoxStream<'s, _> = Box::pin(pipeline);
            Ok(stream)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let request = RaftRequest::Vote {
            vote: stored_vote(&rpc.vote),
            last: rpc.last_log_id.as_ref().map(entry_id),
            is_transfer: rpc.leadership_transfer,
        };
        self.ask_vote(request, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let request = RaftRequest::PreVote {
            vote: stored_vote(&rpc.vote),
            last: rpc.last_log_id.as_ref().map(entry_id),
        };
        self.ask_vote(request, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let cancel = pin!(cancel);
        let send = pin!(self.send_snapshot(vote, snapshot.snapshot));
        match select(cancel, send).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((result, _)) => result,
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let request = RaftRequest::Transfer {
            vote: stored_vote(req.from_leader()),
            to: *req.to_node_id(),
            last: req.last_log_id().map(entry_id),
        };
        let read = |reply| matches!(reply, RaftReply::Transferred {}).then_some(Ok(()));
        let action = RPCTypes::TransferLeader;
        let deadline = option.soft_ttl();
        self.exchange(action, Class::Realtime, request, deadline, read).await
    }

    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        let waits = BACKOFF_MS.into_iter().chain(std::iter::repeat(last));
        Some(Backoff::new(waits.map(Duration::from_millis)))
    }
}
