//! One value of every request and of its reply.

use aspen_api::agents::{Agent, AgentList, GetAgentMetrics, ListAgents, OpenAgent, RemoveAgent};
use aspen_api::cluster::{
    AddLearner, AddPeer, ChangeMembership, ClusterMember, ClusterStateResult, Done,
    EndedCredential, EndedCredentials, ExpungeNode, GetClusterState, GetClusterTicket, GetHealth,
    GetLeader, GetMembers, GetMetrics, GetNodeInfo, GetQuotas, GetRaftMetrics, GetTime,
    HealthCheck, HealthReason, HealthResult, HealthStatus, InitCluster, KeyRevocation,
    LeaderResult, ListTokenKeys, Member, MembersResult, MetricsResult, NodeInfoResult, Ping, Pong,
    PromoteLearner, QuotaGap, QuotaReport, QuotaUsage, RaftMetricsResult, RaftState, RemoveMember,
    ReplicationProgress, RevokeTokenKey, SnapshotResult, TicketResult, TokenKey, TokenKeyList,
    TransferLeader, TriggerSnapshot,
};
use aspen_api::codec::Wire;
use aspen_api::kv::{
    BatchRead, BatchReadResult, Change, ChangeKind, ChangesResult, Compact, CompactResult, Compare,
    CompareTarget, Consistency, CountKeys, CountResult, HashKeys, HashResult, Item, KeyValue,
    Lifetime, NumberRange, Order, ReadChanges, ReadKey, ReadResult, Relation, ScanKeys, ScanResult,
    Transact, TransactResult, TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_api::lease::{
    LeaseGrant, LeaseGrantResult, LeaseImport, LeaseInfo, LeaseKeepalive, LeaseKeepaliveResult,
    LeaseList, LeaseListResult, LeaseRevoke, LeaseRevokeResult, LeaseTimeToLive,
    LeaseTimeToLiveResult,
};
use aspen_api::status::{
    GetHandover, GetRecentLog, GetStatus, GetVerdict, HandoverResult, ListLost, LogResult,
    StatusResult,
};
use aspen_api::{
    EncodedReply, Key, KeyRange, LeaseId, Level, LogTime, MemberId, Number, Request, RequestFrame,
    RequestId, Response, Revision, SecretText,
};
use bytes::Bytes;
use net_types::{EntityId, NodeId, PeerAddr};

/// A request and its reply as they travel, and how each is read.
pub(crate) struct Sample {
    pub(crate) number: Number,
    pub(crate) name: &'static str,
    pub(crate) request: Bytes,
    pub(crate) reply: Bytes,
    /// Reads a request and writes it again.
    pub(crate) reread_request: fn(Bytes) -> Option<Bytes>,
    /// The same for a reply.
    pub(crate) reread_reply: fn(Bytes) -> Option<Bytes>,
}

impl Sample {
    fn of<R: Request>(request: R, reply: R::Reply) -> Self {
        request.check().unwrap();
        reply.check().unwrap();
        Self {
            number: R::NUMBER,
            name: R::NAME,
            request: request.to_bytes(),
            reply: reply.to_bytes(),
            reread_request: |bytes| R::from_bytes(bytes).ok().map(|request| request.to_bytes()),
            reread_reply: |bytes| R::Reply::from_bytes(bytes).ok().map(|reply| reply.to_bytes()),
        }
    }

    /// The request's frame, without id and token.
    pub(crate) fn frame(&self) -> Bytes {
        let number = self.number;
        let body = self.request.clone();
        RequestFrame {
            request_id: RequestId::NONE,
            is_passed_on: false,
            team: None,
            token: None,
            number,
            body,
        }
        .encode()
    }

    /// The frame of the response with the reply.
    pub(crate) fn response(&self) -> Bytes {
        let result = Ok(EncodedReply(self.reply.clone()));
        Response { applied: Revision(300), result }.encode()
    }
}

fn key() -> Key {
    "k".parse().unwrap()
}

fn range() -> KeyRange {
    KeyRange::new("p", Some("q".into())).unwrap()
}

fn addr() -> PeerAddr {
    PeerAddr {
        entity_id: EntityId([0xee; 32]),
        addrs: vec!["127.0.0.1:80".parse().unwrap(), "[::1]:80".parse().unwrap()],
        relays: vec![EntityId([0xdd; 32])],
    }
}

fn item() -> Item {
    Item {
        value: "v".into(),
        version: 1,
        create_revision: Revision(2),
        mod_revision: Revision(300),
        expires_at_ms: Some(LogTime(4)),
        lease_id: None,
    }
}

fn lease_info() -> LeaseInfo {
    let lease_id = LeaseId(5);
    LeaseInfo { lease_id, granted_ttl_seconds: 60, remaining_ms: 1_000, key_count: 1 }
}

fn member() -> Member {
    Member { node_id: MemberId(3), addr: addr() }
}

fn state() -> ClusterStateResult {
    let member = ClusterMember {
        node_id: MemberId(3),
        addr: addr(),
        is_voter: true,
        is_learner: false,
        is_leader: true,
        top_level: Some(Level(2)),
        is_disk_full: true,
    };
    ClusterStateResult { nodes: vec![member], level: Level(1) }
}

fn node_samples() -> Vec<Sample> {
    let node_id = MemberId(3);
    let health = HealthResult {
        status: HealthStatus::Degraded,
        node_id: NodeId(7),
        raft_node_id: node_id,
        entity_id: EntityId([0xee; 32]),
        uptime_seconds: 300,
        is_initialized: true,
        membership_node_count: 3,
        reasons: vec![HealthReason { prevents: Some(HealthCheck::Writable), text: "why".into() }],
    };
    let metrics = RaftMetricsResult {
        node_id,
        state: RaftState::Leader,
        leader: Some(node_id),
        term: 2,
        last_log_index: Some(300),
        last_applied_index: Some(299),
        snapshot_index: None,
        purged_index: None,
        replication: vec![ReplicationProgress { node_id: MemberId(2), matched_index: Some(299) }],
    };
    let info = NodeInfoResult {
        node_id: NodeId(7),
        raft_node_id: node_id,
        addr: addr(),
        version: "0.1.0".into(),
        top_level: Level(2),
        requires_tokens: true,
    };
    vec![
        Sample::of(Ping {}, Pong {}),
        Sample::of(GetHealth {}, health),
        Sample::of(GetMetrics {}, MetricsResult { text: "m 1\n".into() }),
        Sample::of(GetRaftMetrics {}, metrics),
        Sample::of(GetNodeInfo {}, info),
        Sample::of(GetLeader {}, LeaderResult { leader: Some(member()) }),
        Sample::of(GetTime {}, aspen_api::ClusterTime { wall_ms: 9, log_time: LogTime(7) }),
        Sample::of(GetQuotas {}, quota_report()),
    ]
}

fn quota_report() -> QuotaReport {
    let row = QuotaUsage {
        resource: "r".into(),
        node_id: Some(MemberId(3)),
        team: Some("t".into()),
        used_bytes: 4,
        limit_bytes: 5,
    };
    let gap = QuotaGap { resource: "r".into(), node_id: None, reason: "x".into() };
    QuotaReport { rows: vec![row], gaps: vec![gap], has_leader: true }
}

fn member_samples() -> Vec<Sample> {
    let node_id = MemberId(3);
    let addr = addr();
    let promote =
        PromoteLearner { learner_id: node_id, replace_node: Some(MemberId(2)), is_force: true };
    let ticket = TicketResult { ticket: SecretText::new("aspenx".into()) };
    let since = Revision(300);
    let members = MembersResult {
        state: state(),
        since,
        told_by: node_id,
        age_ms: 1_000,
        is_removed: true,
        machines: Vec::new(),
    };
    vec![
        Sample::of(InitCluster {}, state()),
        Sample::of(GetClusterState {}, state()),
        Sample::of(GetClusterTicket {}, ticket),
        Sample::of(AddLearner { node_id, addr: addr.clone() }, state()),
        Sample::of(promote, state()),
        Sample::of(
            ChangeMembership { members: vec![MemberId(1), node_id], accepts_loss: false },
            state(),
        ),
        Sample::of(AddPeer { node_id, addr: addr.clone() }, Done {}),
        Sample::of(TransferLeader { target: Some(node_id) }, Done {}),
        Sample::of(TriggerSnapshot {}, SnapshotResult { snapshot_index: Some(300) }),
        Sample::of(ExpungeNode { node_id, accepts_loss: false }, state()),
        Sample::of(RemoveMember { node_id, accepts_loss: false }, state()),
        Sample::of(GetMembers { asker: Some(addr) }, members),
        Sample::of(
            ListTokenKeys { after: Some(token_key().key) },
            TokenKeyList { keys: vec![token_key()] },
        ),
        Sample::of(
            RevokeTokenKey {
                key: token_key().key,
                keep_before_ms: 300,
                keep_members: vec![MemberId(3)],
                keep_keys: vec![token_key().key],
                should_expunge: false,
                is_dry_run: true,
                accepts_loss: false,
            },
            KeyRevocation {
                keep_before_ms: 300,
                ended: vec![EndedCredentials {
                    kind: "k".into(),
                    count: 2,
                    named: vec![EndedCredential { name: "n".into(), since_ms: Some(300) }],
                }],
            },
        ),
        Sample::of(aspen_api::cluster::AcceptClusterSize {}, Done {}),
        Sample::of(GetStatus { has_names: true }, StatusResult { json: "{}".into() }),
        Sample::of(
            GetVerdict { has_names: true, without: vec![MemberId(3)], is_for_good: false },
            StatusResult { json: "{}".into() },
        ),
        Sample::of(ListLost { after: Some("{}".into()) }, StatusResult { json: "{}".into() }),
        Sample::of(GetHandover {}, HandoverResult { left: 1, bytes: 2 }),
        Sample::of(GetRecentLog {}, LogResult { text: "a".into() }),
        Sample::of(ListAgents {}, AgentList { agents: vec![agent()] }),
        Sample::of(
            RemoveAgent { node_id, accepts_loss: true },
            ClusterStateResult { nodes: Vec::new(), level: Level(1) },
        ),
        Sample::of(OpenAgent { key: agent().addr.entity_id }, Done {}),
        Sample::of(
            GetAgentMetrics { key: agent().addr.entity_id },
            MetricsResult { text: "a".into() },
        ),
    ]
}

fn agent() -> Agent {
    let build = Some(aspen_api::agents::Build { version: "1".into(), top_level: Level(2) });
    let addr = PeerAddr::direct(EntityId([0xee; 32]), ([127, 0, 0, 1], 80).into());
    Agent { node_id: MemberId(3), addr, machine: "a".into(), added_ms: 5, build }
}

fn token_key() -> TokenKey {
    let key = EntityId([0xee; 32]);
    TokenKey {
        key,
        node_id: MemberId(3),
        added_ms: 300,
        is_member: true,
        is_revoked: false,
        machine: None,
    }
}

fn transaction() -> Transact {
    let operations = [
        WriteOperation::set(key(), "v"),
        WriteOperation::Set { key: key(), value: "".into(), lifetime: Lifetime::Ttl { ttl_ms: 9 } },
        WriteOperation::Delete { key: key() },
    ];
    let target = |target| Compare { key: key(), relation: Relation::Less, target };
    let amount = 300;
    let is_subtraction = true;
    let range = NumberRange::Signed;
    Transact {
        compares: vec![
            target(CompareTarget::ModRevision { revision: Revision(4) }),
            target(CompareTarget::Number { magnitude: 300, is_negative: true }),
        ],
        then: operations.into_iter().map(Into::into).collect(),
        otherwise: vec![
            TransactionOperation::Read { key: key() },
            TransactionOperation::Add { key: key(), amount, is_subtraction, range },
            TransactionOperation::ReadRange {
                range: KeyRange::ALL,
                order: Order::Ascending,
                limit: 300,
                is_keys_only: false,
            },
            TransactionOperation::DeleteRange {
                range: KeyRange::ALL,
                should_return_previous: true,
            },
        ],
    }
}

fn store_samples() -> Vec<Sample> {
    let revision = Revision(300);
    let consistency = Consistency::Stale;
    let at = Some(revision);
    let scan = ScanKeys {
        range: range(),
        order: Order::Descending,
        is_keys_only: true,
        limit: Some(10),
        continuation_token: Some("t".into()),
        consistency: Consistency::Lease,
        revision: None,
    };
    let page = ScanResult {
        entries: vec![KeyValue { key: key(), item: item() }],
        continuation_token: Some("t".into()),
        revision,
    };
    let outcomes = vec![
        TransactionOutcome::Set { previous: Some(item()) },
        TransactionOutcome::Deleted { was_deleted: true, previous: None },
        TransactionOutcome::Read { item: Some(item()) },
        TransactionOutcome::Added { magnitude: 300, is_negative: true },
        TransactionOutcome::NotKept {},
        TransactionOutcome::Range { entries: page.entries.clone(), is_truncated: true },
        TransactionOutcome::RangeDeleted { count: 300, previous: Vec::new() },
    ];
    let changes = ChangesResult {
        changes: vec![Change {
            revision,
            committed_at_ms: 9,
            kind: ChangeKind::Set,
            key: key(),
            item: Some(item()),
        }],
        up_to: revision,
        revision,
        previous: Vec::new(),
    };
    let read_changes = ReadChanges {
        range: range(),
        from: revision,
        limit: Some(10),
        consistency,
        wait_ms: 0,
        should_include_previous: false,
        is_user_keys_only: false,
        should_hold: false,
    };
    let count = CountKeys {
        range: range(),
        continuation_token: Some("t".into()),
        consistency: Consistency::Lease,
        revision: at,
    };
    let counted = CountResult { count: 300, continuation_token: Some("t".into()), revision };
    let hash = HashKeys { range: range(), after: Some(key()), revision: at };
    let hashed = HashResult { hash: 400, count: 300, last_key: Some(key()), revision };
    let read = ReadKey { key: key(), consistency, revision: at };
    let batch = BatchRead { keys: vec![key(), key()], consistency, revision: at };
    vec![
        Sample::of(read, ReadResult { item: Some(item()), revision }),
        Sample::of(scan, page),
        Sample::of(batch, BatchReadResult { items: vec![None, Some(item())], revision }),
        Sample::of(transaction(), TransactResult { failed_compare: Some(1), outcomes, revision }),
        Sample::of(Compact { revision }, CompactResult { oldest_revision: revision }),
        Sample::of(count, counted),
        Sample::of(read_changes, changes),
        Sample::of(hash, hashed),
    ]
}

fn lease_samples() -> Vec<Sample> {
    let lease_id = LeaseId(5);
    let life = LeaseTimeToLiveResult {
        lease_id,
        granted_ttl_seconds: 60,
        remaining_ms: 1_000,
        key_count: 1,
        keys: vec![key()],
    };
    let granted = LeaseGrantResult { lease_id, ttl_seconds: 60 };
    let list = LeaseList { after: Some(lease_id), limit: Some(10) };
    vec![
        Sample::of(LeaseGrant { lease_id: None, ttl_seconds: 60 }, granted),
        Sample::of(LeaseRevoke { lease_id }, LeaseRevokeResult { keys_deleted: 2 }),
        Sample::of(LeaseKeepalive { lease_id }, LeaseKeepaliveResult { lease_id, ttl_seconds: 60 }),
        Sample::of(LeaseTimeToLive { lease_id, should_include_keys: true }, life),
        Sample::of(list, LeaseListResult { leases: vec![lease_info()], is_truncated: true }),
        Sample::of(
            LeaseImport { lease_id, ttl_seconds: 60 },
            LeaseGrantResult { lease_id, ttl_seconds: 60 },
        ),
    ]
}

/// One of every request of the core services, by number.
pub(crate) fn samples() -> Vec<Sample> {
    let finished = aspen_api::cluster::UpgradeResult { previous: Level(2), level: Level(3) };
    let upgrade = vec![Sample::of(aspen_api::cluster::FinishUpgrade {}, finished)];
    let groups = [node_samples(), store_samples(), member_samples(), lease_samples(), upgrade];
    groups.into_iter().flatten().collect()
}
