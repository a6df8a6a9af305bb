//! The configuration of a node, including its Raft timeouts and checkpoint policy.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::{Level, MemberId};
use net_types::{NodeId, PeerAddr};

use super::auth::{Authorizer, TrustMesh};
use crate::clock::{Clock, SystemClock};
use crate::limits::COMPARE_INTERVAL;
use crate::runtime::Blocking;
use aspen_kv::HistoryPolicy;
use net_disk::{Disk, DiskQuotas};
use net_log::{LogOptions, WriterDrive};
use net_node::MeshSecrets;

/// What the machine of a node is called, if that is known.
pub type MachineNames = Arc<dyn Fn(NodeId) -> Option<String> + Send + Sync>;

/// How long members wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time between a leader's signs of life.
    pub heartbeat: Duration,
    /// Shortest silence after which a follower stands for election.
    pub election_min: Duration,
    /// Longest one; each follower draws its own between the two.
    pub election_max: Duration,
}

impl Default for Timing {
    /// 250 ms, 1 s and 2 s: a lost leader is replaced within 2 s, and a second without a sign of life
    /// needs more than a busy machine.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(1_000),
            election_max: Duration::from_millis(2_000),
        }
    }
}

impl Timing {
    /// openraft's timings: a follower's silence is a lease, during which it also refuses other
    /// candidates, and a random part after it.
    pub(crate) fn raft(&self) -> RaftTiming {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let heartbeat = ms(self.heartbeat);
        let min = ms(self.election_min);
        let max = ms(self.election_max);
        let lease = max / 2;
        RaftTiming { heartbeat, random_min: min.saturating_sub(lease).max(heartbeat + 1), lease }
    }

    /// How long a leader leads on without an answer.
    pub(super) fn lease(&self) -> Duration {
        Duration::from_millis(self.raft().lease)
    }
}

/// See [`Timing::raft`]. Milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RaftTiming {
    pub heartbeat: u64,
    pub random_min: u64,
    /// The lease, and the end of the random part.
    pub lease: u64,
}

/// When the state is made durable, so that the log before it may go. What comes first counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointPolicy {
    /// Bytes of log that a restart would have to apply again.
    pub log_bytes: u64,
    /// Memory for what is not in the state's file yet.
    pub memory_bytes: usize,
    /// Entries that a restart would have to apply again; about 5 us each.
    pub entries: u64,
    /// Age of the oldest change that is only in the log.
    pub age: Duration,
    /// Entries kept in the log behind a checkpoint, for followers that lag.
    pub kept_entries: u64,
    /// Bytes of them, which a restart reads.
    pub kept_bytes: u64,
    /// Bytes of the log kept for followers that need it: followers that restart, lag, or are receiving a
    /// snapshot. A restart reads them, about a second each GiB.
    pub held_bytes: u64,
}

impl Default for CheckpointPolicy {
    fn default() -> Self {
        Self {
            log_bytes: 64 << 20,
            memory_bytes: 32 << 20,
            entries: 50_000,
            age: Duration::from_secs(60),
            kept_entries: 10_000,
            kept_bytes: 64 << 20,
            held_bytes: 1 << 30,
        }
    }
}

impl CheckpointPolicy {
    /// The policy on a medium of so many bytes: on a small one memory and log stay small, so that both
    /// fit when it is almost full.
    pub(super) fn within(self, total_bytes: u64) -> Self {
        let memory = usize::try_from(total_bytes / 32).unwrap_or(usize::MAX);
        Self {
            log_bytes: self.log_bytes.min(total_bytes / 16),
            memory_bytes: self.memory_bytes.min(memory),
            kept_bytes: self.kept_bytes.min(total_bytes / 16),
            held_bytes: self.held_bytes.min(total_bytes / 16),
            ..self
        }
    }

    /// The policy while the disk is almost full: what was deleted frees space only once it is durable. Only
    /// entries that a follower needs are kept, since a single entry keeps its whole segment on the disk.
    pub(super) fn on_full_disk(self) -> Self {
        Self {
            age: self.age.min(Duration::from_secs(5)),
            kept_bytes: 0,
            held_bytes: self.kept_bytes / 8,
            ..self
        }
    }
}

/// A node's settings.
#[derive(Clone)]
pub struct ClusterConfig {
    /// Its number in the consensus group.
    pub member_id: MemberId,
    /// Its identity and addresses, as other members reach it.
    pub addr: PeerAddr,
    /// Tells the mesh's secrets, for tickets.
    pub mesh_secrets: Option<Arc<dyn Fn() -> MeshSecrets + Send + Sync>>,
    /// Tells the cluster's lasting identity, for tickets.
    pub identity: Arc<dyn Fn() -> Option<aspen_api::ClusterIdentity> + Send + Sync>,
    /// Whether a caller may have only a mesh secret that is about to end. It is then not to learn the new one,
    /// and not to administer the cluster.
    pub lacks_new_secret: Arc<dyn Fn(NodeId) -> bool + Send + Sync>,
    /// Whether a caller may know only the guest key of the mesh. It then gets a ticket for guests.
    pub is_guest: Arc<dyn Fn(NodeId) -> bool + Send + Sync>,
    /// The members that have invited this node. Until its log lists it as a member, it believes them about who
    /// leads.
    pub inviters: Vec<PeerAddr>,
    /// The version that it tells.
    pub version: String,
    /// The highest feature level that it understands.
    pub top_level: Level,
    /// Its data folder, locked by the caller.
    pub disk: Arc<dyn Disk>,
    /// How the store and the files of teams divide that disk. Teams have quotas of the store if they have
    /// quotas on this disk.
    pub disk_quotas: DiskQuotas,
    /// Whether it is known to have run on this folder before, which is then not empty.
    pub has_run: bool,
    /// A backup that a new folder is filled from; the node is then a cluster of its own.
    pub backup: Option<super::BackupRows>,
    /// How long members wait for each other.
    pub timing: Timing,
    /// Sizes of the log.
    pub log: LogOptions,
    /// Bytes of state kept in memory.
    pub state_cache_bytes: usize,
    /// When the state is made durable.
    pub checkpoint: CheckpointPolicy,
    /// How much history it keeps while it leads.
    pub history: HistoryPolicy,
    /// Time between two comparisons of the members' states while it leads.
    pub compare_interval: Duration,
    /// What runs the log's writer.
    pub writer: WriterDrive,
    /// Where work that blocks on the medium runs.
    pub blocking: Blocking,
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// What decides which caller may do what.
    pub authorizer: Arc<dyn Authorizer>,
    /// What the machines of members are called.
    pub machine_of: MachineNames,
    /// Decides about the changes of the members that clients ask for. Without one, all are made.
    pub member_guard: Option<Arc<dyn crate::MemberGuard>>,
}

impl ClusterConfig {
    /// The settings on a medium of so many bytes.
    pub(super) fn within(mut self, total_bytes: u64) -> Self {
        self.checkpoint = self.checkpoint.within(total_bytes);
        self.log.segment_bytes = self.log.segment_bytes.min(total_bytes / 32);
        self.log.max_segment_bytes = self.log.max_segment_bytes.min(total_bytes / 32);
        self
    }

    /// A node with the defaults of a real one.
    pub fn new(member_id: MemberId, addr: PeerAddr, disk: Arc<dyn Disk>) -> Self {
        Self {
            member_id,
            addr,
            mesh_secrets: None,
            identity: Arc::new(|| None),
            lacks_new_secret: Arc::new(|_| false),
            is_guest: Arc::new(|_| false),
            inviters: Vec::new(),
            version: env!("CARGO_PKG_VERSION").into(),
            top_level: Level::TOP,
            disk,
            disk_quotas: DiskQuotas::default(),
            has_run: false,
            backup: None,
            timing: Timing::default(),
            log: LogOptions::default(),
            state_cache_bytes: 16 << 20,
            checkpoint: CheckpointPolicy::default(),
            history: HistoryPolicy::default(),
            compare_interval: COMPARE_INTERVAL,
            writer: WriterDrive::Thread,
            blocking: Blocking::Pool,
            clock: Arc::new(SystemClock::new()),
            authorizer: Arc::new(TrustMesh),
            machine_of: Arc::new(|_| None),
            member_guard: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_log_leaves_a_small_disk_that_is_almost_full() {
        let total_bytes = 200 << 20;
        let disk = Arc::new(net_disk::MemoryDisk::new());
        let addr = crate::testing::addr(1);
        let config = ClusterConfig::new(MemberId(1), addr, disk).within(total_bytes);
        assert_eq!(config.checkpoint.on_full_disk().kept_bytes, 0);
        // The open segment and the spare stay.
        assert!(config.log.max_segment_bytes + config.log.segment_bytes <= total_bytes / 16);
    }

    #[test]
    fn silence_before_an_election_is_between_the_two_limits() {
        let timing = Timing::default();
        let raft = timing.raft();
        assert_eq!(raft, RaftTiming { heartbeat: 250, random_min: 251, lease: 1_000 });
        let fast = Timing {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
        };
        assert_eq!(fast.raft(), RaftTiming { heartbeat: 50, random_min: 51, lease: 300 });
        for timing in [timing, fast] {
            let raft = timing.raft();
            assert!(u128::from(raft.lease + raft.random_min) >= timing.election_min.as_millis());
            assert!(u128::from(2 * raft.lease) <= timing.election_max.as_millis());
            assert!(raft.random_min < raft.lease);
        }
    }
}
