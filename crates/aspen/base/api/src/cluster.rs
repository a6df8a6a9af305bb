//! Requests about a node and its cluster, and their results.

use net_types::{EntityId, NodeId, PeerAddr};

use crate::limits::{
    MAX_CLUSTER_PEERS, MAX_CREDENTIAL_KINDS, MAX_CREDENTIAL_NAME_BYTES, MAX_ERROR_MESSAGE_BYTES,
    MAX_HEALTH_REASON_BYTES, MAX_HEALTH_REASONS, MAX_LISTED_TOKEN_KEYS, MAX_MACHINE_NAME_BYTES,
    MAX_NAMED_CREDENTIALS, MAX_QUOTA_ROWS, MAX_TEAM_BYTES, MAX_TEXT_ANSWER_BYTES, MAX_VOTERS,
};
use crate::request::Consistency;
use crate::{Kind, Level, MemberId, Needs, Revision, SecretText, family};
use crate::{numbers, record, request};

/// Maximum size of a version text in bytes.
pub const MAX_VERSION_BYTES: usize = 64;

numbers! {
    /// How a node judges its cluster.
    pub enum HealthStatus {
        /// There is a leader and this node follows it closely.
        Healthy = 1 as "healthy",
        /// The cluster works, but this node lags or members are missing.
        Degraded = 2 as "degraded",
        /// No leader is known that can act.
        Unhealthy = 3 as "unhealthy",
    }

    /// What a node can do for clients. Each needs those before it.
    pub enum HealthCheck {
        /// Its consensus runs and its log takes writes. If not, a restart may fix it, and nothing else
        /// does.
        Alive = 1 as "alive",
        /// It answers reads that see all that was acknowledged, or leads to who does.
        Readable = 2 as "readable",
        /// The same for writes.
        Writable = 3 as "writable",
    }

    /// What a node is in the consensus group.
    pub enum RaftState {
        /// Receives the log without voting.
        Learner = 1 as "learner",
        /// Follows a leader.
        Follower = 2 as "follower",
        /// Asks for votes.
        Candidate = 3 as "candidate",
        /// Leads.
        Leader = 4 as "leader",
        /// Stopped, by request or after a storage error.
        Stopped = 5 as "stopped",
    }
}

record! {
    /// The answer to [`Ping`].
    pub struct Pong {}

    /// The answer to [`GetHealth`].
    pub struct HealthResult {
        /// The judgement.
        pub status: HealthStatus,
        /// The node's routing address.
        pub node_id: NodeId,
        /// Its number in the consensus group.
        pub raft_node_id: MemberId,
        /// Its identity.
        pub entity_id: EntityId,
        /// Seconds since it started.
        pub uptime_seconds: u64,
        /// Whether it holds a membership.
        pub is_initialized: bool,
        /// Voters and learners in that membership.
        pub membership_node_count: u32,
        /// Why it is not healthy, at most 64 reasons.
        pub reasons: Vec<HealthReason> [MAX_HEALTH_REASONS],
    }

    /// One reason why a node is not healthy.
    pub struct HealthReason {
        /// The first thing that it cannot do for this reason, nor what needs that; absent if it can do
        /// everything all the same.
        pub prevents: Option<HealthCheck>,
        /// For people.
        pub text: String [MAX_HEALTH_REASON_BYTES],
    }

    /// The answer to [`GetMetrics`].
    pub struct MetricsResult {
        /// Prometheus text, at most 1 MiB.
        pub text: String [MAX_TEXT_ANSWER_BYTES],
    }

    /// What a leader knows of one follower's log.
    pub struct ReplicationProgress {
        /// The follower.
        pub node_id: MemberId,
        /// The last log index it holds; absent while nothing is known.
        pub matched_index: Option<u64>,
    }

    /// The answer to [`GetRaftMetrics`].
    pub struct RaftMetricsResult {
        /// The node's number.
        pub node_id: MemberId,
        /// Its role in Raft.
        pub state: RaftState,
        /// The leader it knows.
        pub leader: Option<MemberId>,
        /// Its term.
        pub term: u64,
        /// The end of its log.
        pub last_log_index: Option<u64>,
        /// The last entry it has applied.
        pub last_applied_index: Option<u64>,
        /// The last entry in its newest snapshot.
        pub snapshot_index: Option<u64>,
        /// The last entry dropped from its log.
        pub purged_index: Option<u64>,
        /// The followers' progress; empty unless it leads.
        pub replication: Vec<ReplicationProgress> [MAX_CLUSTER_PEERS],
    }

    /// The answer to [`GetNodeInfo`].
    pub struct NodeInfoResult {
        /// Its routing address.
        pub node_id: NodeId,
        /// Its number in the consensus group.
        pub raft_node_id: MemberId,
        /// Its identity and addresses.
        pub addr: PeerAddr,
        /// The version of its program.
        pub version: String [MAX_VERSION_BYTES],
        /// The highest feature level that it understands.
        pub top_level: Level,
        /// Whether it rejects requests without a token.
        pub requires_tokens: bool,
    }

    /// The answer to [`FinishUpgrade`].
    pub struct UpgradeResult {
        /// The feature level before the request.
        pub previous: Level,
        /// The feature level now.
        pub level: Level,
    }

    /// A member and where it can be reached.
    pub struct Member {
        /// Its number.
        pub node_id: MemberId,
        /// Its identity and addresses.
        pub addr: PeerAddr,
    }

    /// The answer to [`GetLeader`].
    pub struct LeaderResult {
        /// The leader; absent if none is known.
        pub leader: Option<Member>,
    }

    /// One member of [`ClusterStateResult`].
    pub struct ClusterMember {
        /// Its number.
        pub node_id: MemberId,
        /// Its identity and addresses.
        pub addr: PeerAddr,
        /// Whether it votes.
        pub is_voter: bool,
        /// Whether it receives the log without voting.
        pub is_learner: bool,
        /// Whether it leads, as far as the answering node knows.
        pub is_leader: bool,
        /// The highest feature level that it understands, as far as the answering node knows. The
        /// leader knows it of all members that answer.
        pub top_level: Option<Level>,
        /// Whether its data disk lacks space for more data, as far as the answering node knows.
        pub is_disk_full: bool,
    }

    /// The members after or without a change.
    pub struct ClusterStateResult {
        /// Voters and learners, by number.
        pub nodes: Vec<ClusterMember> [MAX_CLUSTER_PEERS],
        /// The feature level of the cluster.
        pub level: Level,
    }

    /// The machine of a member.
    pub struct Machine {
        /// The member's number.
        pub node_id: MemberId,
        /// What the machine is called.
        pub name: String [MAX_MACHINE_NAME_BYTES],
    }

    /// The answer to [`GetMembers`].
    pub struct MembersResult {
        /// The members, with the leader if one can act.
        pub state: ClusterStateResult,
        /// The log entry that made them the members. Of two answers the one with the later entry is
        /// the newer.
        pub since: Revision,
        /// The source of this list: the node that answers, or the member that informed it.
        pub told_by: MemberId,
        /// Milliseconds for which no leader has confirmed it; 0 while there is one.
        pub age_ms: u64,
        /// Whether the node that answers was removed from the cluster.
        pub is_removed: bool,
        /// The machines whose names are known.
        pub machines: Vec<Machine> [MAX_CLUSTER_PEERS] = Vec::new(),
    }

    /// The answer to [`GetClusterTicket`].
    pub struct TicketResult {
        /// The ticket's text. It holds the mesh secret.
        pub ticket: SecretText,
    }

    /// The answer to [`TriggerSnapshot`].
    pub struct SnapshotResult {
        /// The last entry in the newest snapshot, which may still be the one before.
        pub snapshot_index: Option<u64>,
    }

    /// The public key of a node that is or was a member. The cluster accepts the tokens that it has signed.
    pub struct TokenKey {
        /// The key, which is the node's identity.
        pub key: EntityId,
        /// The number that the node had when the key was added.
        pub node_id: MemberId,
        /// When the key was added, Unix milliseconds.
        pub added_ms: u64,
        /// Whether the node is a member now.
        pub is_member: bool,
        /// Whether the key was revoked.
        pub is_revoked: bool,
        /// The last name of the node's machine that the cluster has recorded.
        pub machine: Option<String> [MAX_MACHINE_NAME_BYTES],
    }

    /// The answer to [`ListTokenKeys`].
    pub struct TokenKeyList {
        /// The next keys, in their order; none after the last key.
        pub keys: Vec<TokenKey> [MAX_LISTED_TOKEN_KEYS],
    }

    /// A credential that ends with a key.
    pub struct EndedCredential {
        /// Its name or id. It is no secret.
        pub name: String [MAX_CREDENTIAL_NAME_BYTES],
        /// The [time](crate::Sponsor::since_ms) that decides whether it is kept; absent if it cannot be kept.
        pub since_ms: Option<u64>,
    }

    /// The credentials of one kind that end with a key.
    pub struct EndedCredentials {
        /// The kind, such as `S3 access key`.
        pub kind: String [MAX_CREDENTIAL_NAME_BYTES],
        /// How many end.
        pub count: u64,
        /// The first of them.
        pub named: Vec<EndedCredential> [MAX_NAMED_CREDENTIALS],
    }

    /// The answer to [`RevokeTokenKey`].
    pub struct KeyRevocation {
        /// What ends beside the tokens of the key. Kinds without such a credential are left out.
        pub ended: Vec<EndedCredentials> [MAX_CREDENTIAL_KINDS],
        /// The time that holds: that of the request, or an earlier one with which the key was revoked before.
        pub keep_before_ms: u64,
    }

    /// Done; there is nothing to add.
    pub struct Done {}
}

impl EndedCredentials {
    /// No credential of a kind.
    pub fn none_of(kind: &str) -> Self {
        Self { kind: kind.to_owned(), count: 0, named: Vec::new() }
    }

    /// Counts a credential that ends with a sponsor, and names it if the list is not full.
    pub fn add(&mut self, mut name: String, sponsor: &crate::Sponsor) {
        self.count += 1;
        if self.named.len() < MAX_NAMED_CREDENTIALS {
            name.truncate(name.floor_char_boundary(MAX_CREDENTIAL_NAME_BYTES));
            let since_ms = Some(sponsor.since_ms).filter(|time| *time != crate::Sponsor::BOUND);
            self.named.push(EndedCredential { name, since_ms });
        }
    }
}

/// The one name that people see for a member: that of its machine, such as `db-1`. Members that share a machine
/// get their numbers too, as in `db-1/2`. A member whose machine is unknown is `node-2`.
pub fn member_name(node: MemberId, machines: &[Machine]) -> String {
    match machines.iter().find(|machine| machine.node_id == node) {
        None => format!("node-{node}"),
        Some(Machine { name, .. }) => match machines.iter().filter(|it| it.name == *name).count() {
            1 => name.clone(),
            _ => format!("{name}/{node}"),
        },
    }
}

/// A text with the names of members in place of `node` and a number, which is all that consensus knows. An
/// option, as in `--node 2`, stays as it is.
pub fn with_member_names(text: &str, machines: &[Machine]) -> String {
    let mut parts = text.split("node ");
    let mut named = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (number, rest) =
            part.split_at(part.find(|c: char| !c.is_alphanumeric()).unwrap_or(part.len()));
        let is_known = |id: &MemberId| machines.iter().any(|machine| machine.node_id == *id);
        match number.parse().ok().filter(|id| is_known(id) && !named.ends_with('-')) {
            Some(id) => named.extend([&*member_name(id, machines), rest]),
            None => named.extend(["node ", part]),
        }
    }
    named
}

impl MembersResult {
    /// See [`member_name`].
    pub fn name(&self, node: MemberId) -> String {
        member_name(node, &self.machines)
    }

    /// What the machine of a member is called, if that is known.
    pub fn machine(&self, node: MemberId) -> Option<&str> {
        let machine = self.machines.iter().find(|machine| machine.node_id == node);
        machine.map(|machine| &*machine.name)
    }
}

impl HealthResult {
    /// The reasons why the node cannot do something; none if it can.
    pub fn obstacles(&self, health_check: HealthCheck) -> impl Iterator<Item = &HealthReason> {
        let prevents =
            move |reason: &&HealthReason| reason.prevents.is_some_and(|p| p <= health_check);
        self.reasons.iter().filter(prevents)
    }

    /// Whether the node can do something.
    pub fn can(&self, health_check: HealthCheck) -> bool {
        self.obstacles(health_check).next().is_none()
    }
}

record! {
    /// What one team stores of one resource.
    pub struct QuotaUsage {
        /// `store`, `disk`, `jobs` or `schedules`. Systems may add others.
        pub resource: String [64],
        /// The member, for a resource that each member has. Absent for a resource of the whole cluster.
        pub node_id: Option<MemberId>,
        /// The team. Absent for administrators.
        pub team: Option<String> [MAX_TEAM_BYTES],
        /// The bytes that it uses. They can be above the limit.
        pub used_bytes: u64,
        /// The bytes that it may use, while other teams use what they do now.
        pub limit_bytes: u64,
    }

    /// Usage that is missing from a report. It is unknown, and not zero.
    pub struct QuotaGap {
        /// The resource, or the service that has it.
        pub resource: String [64],
        /// The member, for a resource that each member has.
        pub node_id: Option<MemberId>,
        /// Why it is missing.
        pub reason: String [MAX_ERROR_MESSAGE_BYTES],
    }

    /// The answer to [`GetQuotas`].
    #[derive(Default)]
    pub struct QuotaReport {
        /// The usage that is known.
        pub rows: Vec<QuotaUsage> [MAX_QUOTA_ROWS],
        /// The usage that is not.
        pub gaps: Vec<QuotaGap> [MAX_QUOTA_ROWS],
        /// Whether the leader has answered, so that the report covers the resources of the whole cluster.
        pub has_leader: bool,
    }
}

request! {
    /// Asks for a sign of life.
    pub struct Ping {}
    number: family::NODE, 0;
    reply: Pong;
    kind: |_| Kind::Local;
    needs: |_| Needs::Open;

    /// Asks how the node is.
    pub struct GetHealth {}
    number: family::NODE, 1;
    reply: HealthResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::Open;

    /// Asks for the node's metrics.
    pub struct GetMetrics {}
    number: family::NODE, 2;
    reply: MetricsResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Asks for the state of consensus on the node.
    pub struct GetRaftMetrics {}
    number: family::NODE, 3;
    reply: RaftMetricsResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Asks who the node is.
    pub struct GetNodeInfo {}
    number: family::NODE, 4;
    reply: NodeInfoResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::Open;

    /// Asks who leads.
    pub struct GetLeader {}
    number: family::NODE, 5;
    reply: LeaderResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Asks for the cluster's clocks, to convert log times to dates.
    pub struct GetTime {}
    number: family::NODE, 6;
    reply: crate::ClusterTime;
    kind: |_| Kind::Local;
    needs: |_| Needs::Open;

    /// Asks one member for the quotas of stored bytes: those of its disk, and those of the whole cluster if it
    /// leads. An administrator sees all teams, and another caller sees its own team. `Client::quotas` asks all
    /// members.
    pub struct GetQuotas {}
    number: family::NODE, 7;
    reply: QuotaReport;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Makes the node the single voter of a new cluster; `CONFLICT` if it is in one.
    pub struct InitCluster {}
    number: family::CLUSTER, 0;
    reply: ClusterStateResult;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("change the cluster");

    /// Asks for the members.
    pub struct GetClusterState {}
    number: family::CLUSTER, 1;
    reply: ClusterStateResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Asks for the cluster's ticket.
    pub struct GetClusterTicket {}
    number: family::CLUSTER, 2;
    reply: TicketResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Adds a node that receives the log without voting. `INVALID_REQUEST` without an address: an
    /// unreachable learner can never catch up.
    pub struct AddLearner {
        /// Its number.
        pub node_id: MemberId,
        /// Its identity and addresses.
        pub addr: PeerAddr,
    }
    number: family::CLUSTER, 3;
    reply: ClusterStateResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Makes a learner a voter.
    ///
    /// Unless forced it must be reachable and lag at most 100 entries, and 300 s must have passed
    /// since the last change.
    pub struct PromoteLearner {
        /// The learner.
        pub learner_id: MemberId,
        /// The voter that leaves in the same change, as with [`RemoveMember`].
        pub replace_node: Option<MemberId>,
        /// Whether neither the last change of the voters nor what the learner lacks matters.
        pub is_force: bool,
    }
    number: family::CLUSTER, 4;
    reply: ClusterStateResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Replaces the set of voters by joint consensus. Voters that are not listed leave as with
    /// [`RemoveMember`].
    pub struct ChangeMembership {
        /// The voters afterwards; each must be known.
        pub members: Vec<MemberId> [MAX_VOTERS],
        /// Whether members leave at once, although data or a majority may be lost.
        pub accepts_loss: bool = false,
    }
    number: family::CLUSTER, 5;
    reply: ClusterStateResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Tells a node where another is. If both are members, they tell the others.
    pub struct AddPeer {
        /// The peer's number.
        pub node_id: MemberId,
        /// Its identity and addresses.
        pub addr: PeerAddr,
    }
    number: family::CLUSTER, 6;
    reply: Done;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("change the cluster");

    /// Removes a member permanently: its identity is refused from now on. A node with an empty data
    /// folder has a new one.
    pub struct ExpungeNode {
        /// The member. It leaves as with [`RemoveMember`].
        pub node_id: MemberId,
        /// Whether members leave at once, although data or a majority may be lost.
        pub accepts_loss: bool = false,
    }
    number: family::CLUSTER, 9;
    reply: ClusterStateResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Takes a member out of the cluster. It can be added again, unlike an expunged node.
    ///
    /// `HANDING_OVER` while the member gives its data to others: repeat the request until it succeeds.
    /// `CONFLICT` if data or a majority would be lost, and during a freeze. `NOT_FOUND` if it is no member.
    pub struct RemoveMember {
        /// The member.
        pub node_id: MemberId,
        /// Whether members leave at once, although data or a majority may be lost.
        pub accepts_loss: bool = false,
    }
    number: family::CLUSTER, 10;
    reply: ClusterStateResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Asks for the members, and how far that can be relied on. A node that was removed tells who took
    /// its place, as far as it can find out.
    pub struct GetMembers {
        /// The caller's address, so that the receiver can reach the caller too.
        pub asker: Option<PeerAddr>,
    }
    number: family::CLUSTER, 11;
    reply: MembersResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Asks the leader to let another voter lead.
    pub struct TransferLeader {
        /// The voter; absent lets the leader choose.
        pub target: Option<MemberId>,
    }
    number: family::CLUSTER, 7;
    reply: Done;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Takes a snapshot of the node's state and trims its log.
    pub struct TriggerSnapshot {}
    number: family::CLUSTER, 8;
    reply: SnapshotResult;
    kind: |_| Kind::Node;
    needs: |_| Needs::Admin("change the cluster");

    /// Lists the keys that sign tokens. `FEATURE_DISABLED` if the node's settings name the trusted keys.
    pub struct ListTokenKeys {
        /// The last key of the page before.
        pub after: Option<EntityId>,
    }
    number: family::CLUSTER, 13;
    reply: TokenKeyList;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("list the keys of tokens");
    next: |_, page| page.keys.last().map(|last| Self { after: Some(last.key) });

    /// Revokes all tokens that the key of a former member has signed or will sign, and all credentials
    /// that have the key in their [`Lineage`](crate::Lineage), such as the keys of nodes that it has added.
    /// This cannot be undone, and may be repeated.
    ///
    /// `CONFLICT` if it would end the key of a member that is not to be expunged, or the caller's token.
    pub struct RevokeTokenKey {
        /// The key.
        pub key: EntityId,
        /// Keeps the credentials that were created before this time, in Unix milliseconds; 0 keeps none.
        pub keep_before_ms: u64,
        /// Keeps the keys of these present or former members, although the key has added them. `CONFLICT` for a
        /// number that several keys have had.
        pub keep_members: Vec<MemberId> [MAX_CLUSTER_PEERS],
        /// Keeps these keys in the same way.
        pub keep_keys: Vec<EntityId> [MAX_CLUSTER_PEERS],
        /// Expunges the members whose keys end, before any other node can join.
        pub should_expunge: bool,
        /// Only tells what would end.
        pub is_dry_run: bool,
        /// Expunges them also during a freeze, and although data or a majority may be lost. Without it,
        /// that is a `CONFLICT`.
        pub accepts_loss: bool,
    }
    number: family::CLUSTER, 14;
    reply: KeyRevocation;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("revoke the keys of tokens");
    audit: |it| (!it.is_dry_run).then(|| format!("revoke the key {}", it.key));

    /// Accepts the present number of voters. Until then, health reports a cluster that once had more.
    pub struct AcceptClusterSize {}
    number: family::CLUSTER, 20;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("accept a smaller cluster");

    /// Raises the feature level to that of the members' programs. Older versions cannot start afterwards.
    /// `CONFLICT` while a server or an agent runs an older version, or a server does not answer.
    pub struct FinishUpgrade {}
    number: family::UPGRADE, 0;
    reply: UpgradeResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("finish an upgrade");
    audit: |_| "finish the upgrade".to_owned();
}
