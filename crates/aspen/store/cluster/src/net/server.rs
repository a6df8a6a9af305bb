//! The Raft RPC server: validates messages from other members and passes them to openraft.
//!
//! Invariant: openraft gets only messages from members, and only messages that a correct member can send.

use std::io;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::ReadKey;
use aspen_api::{ApiError, Key, Level};
use aspen_table::Only;
use bytes::Bytes;
use net_types::{EntityId, Instant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest,
};
use openraft::{Raft, Snapshot};
use tokio::sync::Mutex;

use super::branch::{Branch, DIVERGED};
use super::greeter::Greeter;
use super::message::{
    RaftReply, RaftReplyFrame, RaftRequest, RaftRequestFrame, Refusal, are_consecutive,
};
use super::peers::Peers;
use super::sender_check::SenderVerdict;
use super::starts::Greeting;
use super::trust::Trust;
use crate::condition::{Condition, ensure};
use crate::disk_space::DiskSpace;
use crate::rows::{GUARDED_MEMBERS, TOKEN_KEYS, TOKENS_REQUIRED};
use crate::runtime::Blocking;
use crate::snapshot::{ReceiveError, Receiver, SnapshotData, SnapshotFile, SnapshotId};
use crate::state::Progress;
use crate::storage::StateMachine;
use crate::types::{StoredMembership, Types, entry_id, log_id, raft_entry, raft_vote, stored_vote};
use net_log::{EntryId, LogEntry, StoredVote};

/// Answers the service `raft`.
pub(crate) struct RaftService {
    pub raft: Raft<Types, StateMachine>,
    pub peers: Arc<Peers>,
    pub trust: Trust,
    pub state: StateMachine,
    pub receiver: Arc<Mutex<Receiver>>,
    /// The highest feature level that this node understands.
    pub top_level: Level,
    pub blocking: Blocking,
    /// Until then no vote is given: before a restart this node may have promised a leader not to.
    pub votes_from: Instant,
    /// The node had joined before this start, and has no log. It votes only after a leader has reached it.
    pub resumes_join: bool,
    /// No vote is given once the log, on which votes depend, is damaged.
    pub condition: Arc<Condition>,
    /// Until it is welcome, the node answers nothing but greetings.
    pub greeter: Arc<Greeter>,
}

/// Maximum number of terms by which a message may be ahead: thousands of years of elections.
const MAX_TERM_STEP: u64 = 1 << 32;

/// The vote of the leader or candidate that sends a message; `None` if the message needs none.
fn vote_of(request: &RaftRequest) -> Option<StoredVote> {
    match request {
        RaftRequest::Append { vote, .. }
        | RaftRequest::Vote { vote, .. }
        | RaftRequest::PreVote { vote, .. }
        | RaftRequest::SnapshotInstall { vote, .. }
        | RaftRequest::Transfer { vote, .. } => Some(*vote),
        RaftRequest::SnapshotOffer { .. }
        | RaftRequest::SnapshotPart { .. }
        | RaftRequest::Greet { .. }
        | RaftRequest::Join { .. } => None,
    }
}

impl From<ReceiveError> for Refusal {
    fn from(error: ReceiveError) -> Self {
        match error {
            ReceiveError::Io(_) | ReceiveError::TooLarge => Self::Storage,
            ReceiveError::Unknown => Self::NoTransfer,
            ReceiveError::Damaged | ReceiveError::Mismatch => Self::Damaged,
        }
    }
}

impl RaftService {
    /// Answers one message of `from`, whose identity the transport has authenticated.
    pub(crate) async fn handle(&self, from: EntityId, body: Bytes) -> Bytes {
        let reply = match RaftRequestFrame::from_bytes(body) {
            Ok(frame) => self.hear(frame, from).await,
            Err(_) => Err(Refusal::Malformed),
        };
        let reply = reply.unwrap_or_else(|reason| RaftReply::Refused { reason });
        let Peers { clock, .. } = &*self.peers;
        let log_time = self.peers.log_time().tell(clock.now());
        let wall_ms = clock.wall().0;
        let top_level = self.top_level;
        let has_space = self.condition.disk_space.get().own == DiskSpace::Ample;
        let row_limit = self.condition.row_limits.get().own;
        RaftReplyFrame { wall_ms, top_level, log_time, has_space, row_limit, reply }.to_bytes()
    }

    async fn hear(&self, frame: RaftRequestFrame, from: EntityId) -> Result<RaftReply, Refusal> {
        let is_ours = self.ensure_this_cluster(&frame).await;
        if matches!(is_ours, Err(Refusal::OtherCluster)) {
            self.greeter.note_unknown_caller(format!(
                "member {} of another cluster takes this node for a member of its own: if this cluster \
                 was recovered from that one, stop the nodes that were given up",
                frame.sender
            ));
        }
        is_ours?;
        if self.peers.branch().diverges_from(&frame.branch) {
            self.greeter.note_unknown_caller(format!("node {} {DIVERGED}", frame.sender));
            return Err(Refusal::Diverged);
        }
        if let RaftRequest::Join { .. } = frame.request {
            return Ok(RaftReply::Joined {});
        }
        if let RaftRequest::Greet { start, held, boots, is_open, receipt, returned } = frame.request
        {
            if is_open && self.was_guarded(from) {
                return Ok(RaftReply::Greeted { greeting: Greeting::Outdated, other: Some(start) });
            }
            let members = self.members();
            let members = members.membership();
            // Other nodes have voters to ask. The receipt of a copy that has grown on its own must not end
            // them.
            if let Some(own) = returned.filter(|_| members.voter_ids().eq([self.peers.local])) {
                self.greeter.check_receipt(own);
            }
            if members.get_node(&frame.sender).is_none_or(|member| member.0.entity_id != from) {
                self.note_unknown(frame.sender, from);
                // It has nothing to fear from this node.
                return Ok(RaftReply::Greeted { greeting: Greeting::Welcome, other: None });
            }
            return self
                .greeter
                .answer(members, (frame.sender, from), start, (held, &boots), receipt)
                .await;
        }
        ensure(self.is_within_reach(&frame.request), || Refusal::Malformed)?;
        if !self.is_heard(&frame, from).await {
            self.note_unknown(frame.sender, from);
            return Err(Refusal::NotMember);
        }
        let has_entries = matches!(
            frame.request,
            RaftRequest::Append { .. } | RaftRequest::SnapshotInstall { .. }
        );
        // It has missed a change of the voters, or runs on a copy of its folder from before that.
        let draws = self.peers.branch().draws;
        ensure(frame.branch.draws >= draws, || Refusal::TooEarly)?;
        self.peers.observe_log_time(frame.log_time, has_entries);
        self.greeter.ensure_open(frame.sender, from)?;
        if has_entries && frame.branch.draws > draws {
            self.follow(&frame.branch).await?;
        }
        self.answer(frame.request).await
    }

    /// Takes the later branch of a leader. An only voter would have begun that branch itself.
    async fn follow(&self, branch: &Branch) -> Result<(), Refusal> {
        let stored = self.members();
        let members = stored.membership();
        if members.voter_ids().eq([self.peers.local]) && self.trust.has_arrived(members) {
            self.greeter.refuse_only_voter();
            return Err(Refusal::Stopped);
        }
        self.greeter.follow(branch).await.map_err(|_| Refusal::Storage)
    }

    fn members(&self) -> Arc<StoredMembership> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    fn has_members(&self) -> bool {
        self.members().membership().nodes().next().is_some()
    }

    /// Whether a node has required tokens. Its folder notes that, so only an older copy starts without them.
    fn was_guarded(&self, node: EntityId) -> bool {
        let keys = [TOKENS_REQUIRED.key(&Only), GUARDED_MEMBERS.key(&node.to_string())];
        keys.into_iter().all(|key| self.has_row(key) == Some(true))
    }

    /// `None` if the state cannot be read.
    fn has_row(&self, key: Result<Key, ApiError>) -> Option<bool> {
        let view = self.state.store().view().ok()?;
        Some(view.view().read(&ReadKey::newest(key.ok()?)).ok()?.item.is_some())
    }

    /// Notes a caller of this cluster that is no member here. A leader knows all present and former members,
    /// unless its folder is an old copy.
    fn note_unknown(&self, sender: u64, from: EntityId) {
        self.greeter.note_unknown(sender, from);
        if self.raft.is_leader() && self.has_row(TOKEN_KEYS.key(&from.to_string())) == Some(false) {
            self.greeter.note_unknown_caller(format!(
                "node {sender} calls as a member, and is unknown here: if this node runs on an old copy of \
                 its data folder, stop it, since the other members will not get its writes"
            ));
        }
    }

    /// Refuses messages of other clusters. A new node is asked to join before it is added, so any other
    /// message shows that it is a member which has lost its data. Its vote could undo acknowledged writes.
    async fn ensure_this_cluster(&self, frame: &RaftRequestFrame) -> Result<(), Refusal> {
        let is_ours = self.peers.cluster() == frame.cluster;
        match &frame.request {
            // Also a second time, since the voters may have changed after a join that failed.
            RaftRequest::Join { is_return, witnesses }
                if (is_ours || !is_return) && !self.has_members() =>
            {
                self.greeter
                    .join(frame.cluster, witnesses.clone())
                    .await
                    .map_err(|_| Refusal::Storage)
            }
            _ if is_ours => Ok(()),
            _ if self.has_members() => Err(Refusal::OtherCluster),
            RaftRequest::Join { .. } => Err(Refusal::LostData),
            _ if self.peers.cluster() != 0 => Err(Refusal::OtherCluster),
            _ => {
                self.greeter.refuse_empty_folder();
                Err(Refusal::LostData)
            }
        }
    }

    /// Whether the sender is a member, and speaks for no other.
    async fn is_heard(&self, frame: &RaftRequestFrame, from: EntityId) -> bool {
        let speaks_for = vote_of(&frame.request).map_or(frame.sender, |vote| vote.node);
        if speaks_for != frame.sender {
            return false;
        }
        let server = self.raft.server_metrics();
        let (standing, members) = {
            let metrics = server.borrow_watched();
            let members = &metrics.membership_config;
            let standing = self.trust.standing(members, frame.sender, from);
            (standing, (standing == SenderVerdict::Unknown).then(|| members.clone()))
        };
        match members {
            Some(members) => {
                self.trust.ask_members(&members, self.greeter.witnesses(), frame.sender, from).await
            }
            None => standing == SenderVerdict::Member,
        }
    }

    /// Whether elections can have led to the term of a request. Terms must not run out, as they would
    /// after one message with the last of them.
    fn is_within_reach(&self, request: &RaftRequest) -> bool {
        let term = vote_of(request).map_or(0, |vote| vote.term);
        term <= self.own_term().saturating_add(MAX_TERM_STEP)
    }

    fn own_term(&self) -> u64 {
        self.raft.server_metrics().borrow_watched().vote.leader_id.term
    }

    async fn answer(&self, request: RaftRequest) -> Result<RaftReply, Refusal> {
        match request {
            RaftRequest::Append { vote, previous, committed, entries } => {
                self.append(vote, previous, committed, entries).await
            }
            RaftRequest::Vote { vote, last, is_transfer } => {
                self.may_vote()?;
                let mut rpc = VoteRequest::new(raft_vote(vote), last.map(log_id));
                rpc.leadership_transfer = is_transfer;
                self.raft.vote(rpc).await.map(vote_reply).map_err(|_| Refusal::Stopped)
            }
            RaftRequest::PreVote { vote, last } => {
                self.may_vote()?;
                let rpc = VoteRequest::new(raft_vote(vote), last.map(log_id));
                self.raft.pre_vote(rpc).await.map(vote_reply).map_err(|_| Refusal::Stopped)
            }
            RaftRequest::SnapshotOffer { id, len } => {
                self.receive(move |receiver| receiver.offer(id, len)).await
            }
            RaftRequest::SnapshotPart { id, offset, crc, bytes } => {
                self.receive(move |receiver| receiver.part(id, offset, crc, &bytes)).await
            }
            RaftRequest::SnapshotInstall { vote, id, applied, membership_at, membership } => {
                let membership = StoredMembership::new(membership_at.map(log_id), membership.0);
                let progress = Progress { applied: Some(applied), membership };
                self.install(vote, id, applied, progress).await
            }
            RaftRequest::Greet { .. } | RaftRequest::Join { .. } => Err(Refusal::Malformed),
            RaftRequest::Transfer { vote, to, last } => {
                let rpc = TransferLeaderRequest::new(raft_vote(vote), to, last.map(log_id));
                match self.raft.handle_transfer_leader(rpc).await {
                    Ok(Ok(())) => Ok(RaftReply::Transferred {}),
                    Ok(Err(_)) => Err(Refusal::NotNow),
                    Err(_) => Err(Refusal::Stopped),
                }
            }
        }
    }

    fn may_vote(&self) -> Result<(), Refusal> {
        ensure(!self.condition.is_damaged(), || Refusal::Storage)?;
        ensure(!self.resumes_join || self.has_members(), || Refusal::TooEarly)?;
        ensure(self.peers.clock.now() >= self.votes_from, || Refusal::TooEarly)
    }

    async fn append(
        &self,
        vote: StoredVote,
        previous: Option<EntryId>,
        committed: Option<EntryId>,
        entries: Vec<LogEntry>,
    ) -> Result<RaftReply, Refusal> {
        // openraft takes these for granted, since no correct leader breaks them.
        let fits = entries.iter().all(|entry| entry.id.term <= vote.term);
        if !vote.committed || !fits || !are_consecutive(previous, &entries) {
            return Err(Refusal::Malformed);
        }
        // Consensus takes entries that cannot be written for the end of the node. It follows on without.
        let bytes = entries.iter().map(|entry| entry.payload.len().max(1)).sum();
        ensure(self.condition.disk_space.get().fits_append(bytes), || Refusal::Storage)?;
        let entries: io::Result<Vec<_>> = entries.into_iter().map(raft_entry).collect();
        let rpc = AppendEntriesRequest {
            vote: raft_vote(vote),
            prev_log_id: previous.map(log_id),
            entries: entries.map_err(|_| Refusal::Malformed)?,
            leader_commit: committed.map(log_id),
        };
        // Heard is heard, however long this node's disk keeps the answer back.
        if vote.term >= self.own_term() {
            self.peers.leader.note(vote.term, self.peers.clock.now());
        }
        let answer = self.raft.append_entries(rpc).await.map_err(|_| Refusal::Stopped)?;
        Ok(match answer {
            AppendEntriesResponse::Success => RaftReply::Appended {},
            AppendEntriesResponse::PartialSuccess(last) => {
                RaftReply::AppendedUpTo { last: last.as_ref().map(entry_id) }
            }
            AppendEntriesResponse::Conflict => RaftReply::Conflict {},
            AppendEntriesResponse::HigherVote(vote) => {
                RaftReply::HigherVote { vote: stored_vote(&vote) }
            }
        })
    }

    /// Continues a transfer, apart from what must not wait for a disk; tells the offset reached.
    async fn receive(
        &self,
        step: impl FnOnce(&mut Receiver) -> Result<u64, ReceiveError> + Send + 'static,
    ) -> Result<RaftReply, Refusal> {
        let mut receiver = self.receiver.clone().lock_owned().await;
        let stepped = self.blocking.run(move || step(&mut receiver)).await;
        Ok(RaftReply::SnapshotAt { offset: stepped.map_err(|_| Refusal::Storage)?? })
    }

    async fn install(
        &self,
        vote: StoredVote,
        id: SnapshotId,
        applied: EntryId,
        progress: Progress,
    ) -> Result<RaftReply, Refusal> {
        let local = self.state.store().applied();
        let contradicts =
            local.is_some_and(|local| applied > local && applied.index <= local.index);
        if !vote.committed || applied.term > vote.term || contradicts {
            return Err(Refusal::Malformed);
        }
        let mut receiver = self.receiver.clone().lock_owned().await;
        let view = self.state.store().view().ok();
        let snapshot = if let Some(view) = view.filter(|view| view.applied() >= Some(applied)) {
            // It was installed, but the leader has not heard of it: consensus has only to answer.
            Snapshot { meta: view.progress().meta(), snapshot: SnapshotData::View(view) }
        } else {
            let finish = move || (receiver.finish(id, progress), receiver);
            let finished = self.blocking.run(finish).await.map_err(|_| Refusal::Storage)?;
            receiver = finished.1;
            let file: SnapshotFile = finished.0?;
            Snapshot { meta: file.progress.meta(), snapshot: SnapshotData::File(file) }
        };
        let raft = self.raft.clone();
        let store = self.state.store().clone();
        let blocking = self.blocking;
        // Installing continues if the leader stops waiting. Another call waits for the lock: consensus would
        // answer it before the snapshot is durable.
        let installing = net_task::spawn(async move {
            let installed = raft.install_full_snapshot(raft_vote(vote), snapshot).await;
            let answer = installed.map_err(|_| Refusal::Stopped)?;
            // Consensus installs nothing for an outdated leader. The next one may need the file.
            if store.applied() >= Some(applied) {
                let removed = blocking.run(move || receiver.note_installed(id)).await;
                if let Err(error) = removed.and_then(|removed| removed) {
                    tracing::warn!(%error, "the file of an installed snapshot stays for a while");
                }
            }
            Ok(RaftReply::Installed { vote: stored_vote(&answer.vote) })
        });
        installing.await.map_err(|_| Refusal::Stopped)?
    }
}

fn vote_reply(answer: openraft::raft::VoteResponse<Types>) -> RaftReply {
    RaftReply::Vote {
        vote: stored_vote(&answer.vote),
        is_granted: answer.vote_granted,
        last: answer.last_log_id.as_ref().map(entry_id),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use aspen_api::MemberId;
    use net_disk::MemoryDisk;
    use net_log::WriterDrive;

    use super::super::time_estimate::TimeReport;
    use super::*;
    use crate::snapshot::Spool;
    use crate::testing::{NullTransport, addr, entity};
    use crate::types::MembershipRecord;
    use crate::{ClusterConfig, ClusterNode};

    async fn start(n: u64) -> ClusterNode {
        let config = ClusterConfig {
            writer: WriterDrive::Task(Arc::new(|| Duration::ZERO)),
            blocking: Blocking::Inline,
            ..ClusterConfig::new(MemberId(n), addr(n), Arc::new(MemoryDisk::new()))
        };
        ClusterNode::start(config, Arc::new(NullTransport)).await.unwrap()
    }

    /// Node 1 asks `node`.
    async fn ask(node: &ClusterNode, request: RaftRequest) -> RaftReply {
        let log_time = TimeReport { term: 0, log_ms: 0 };
        let frame = RaftRequestFrame {
            sender: 1,
            wall_ms: 0,
            cluster: 0,
            branch: Branch::default(),
            log_time,
            request,
        };
        let reply = node.handle_raft(entity(1), frame.to_bytes()).await;
        RaftReplyFrame::from_bytes(reply).unwrap().reply
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_of_an_outdated_leader_can_be_installed_once_it_leads_again() {
        let leader = start(1).await;
        let follower = start(2).await;
        leader.init().await.unwrap();
        let spool = Spool::open(Arc::new(MemoryDisk::new())).unwrap();
        let file = spool.file_of(&leader.local_view().unwrap()).unwrap();
        let id = file.id;
        let len = file.len;
        let applied = file.progress.applied.unwrap();
        let mut bytes = vec![0; len as usize];
        file.file.read_at(&mut bytes, 0).unwrap();
        let vote = |term| StoredVote { term, node: 1, committed: true };
        let install = |term| RaftRequest::SnapshotInstall {
            vote: vote(term),
            id,
            applied,
            membership_at: file.progress.membership.log_id().as_ref().map(entry_id),
            membership: MembershipRecord(file.progress.membership.membership().clone()),
        };
        let offer = RaftRequest::SnapshotOffer { id, len };

        assert_eq!(ask(&follower, offer.clone()).await, RaftReply::SnapshotAt { offset: 0 });
        let crc = crc32fast::hash(&bytes);
        let part = RaftRequest::SnapshotPart { id, offset: 0, crc, bytes: bytes.into() };
        assert_eq!(ask(&follower, part).await, RaftReply::SnapshotAt { offset: len });
        let previous = None;
        let committed = None;
        let entries = vec![];
        let heartbeat = RaftRequest::Append { vote: vote(8), previous, committed, entries };
        assert_eq!(ask(&follower, heartbeat).await, RaftReply::Appended {});

        assert_eq!(ask(&follower, install(7)).await, RaftReply::Installed { vote: vote(8) });
        assert_eq!(follower.applied(), None, "the vote is outdated");
        assert_eq!(ask(&follower, offer).await, RaftReply::SnapshotAt { offset: len });
        assert_eq!(ask(&follower, install(9)).await, RaftReply::Installed { vote: vote(9) });
        assert_eq!(follower.applied(), Some(applied));
        follower.shutdown().await;
        leader.shutdown().await;
    }
}
