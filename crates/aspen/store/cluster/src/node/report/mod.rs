//! Reports a node's status, health and metrics.
//!
//! Invariant: a report changes nothing and waits for no other node.

mod health;

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_api::cluster::{
    HealthCheck, HealthReason, HealthResult, HealthStatus, LeaderResult, Member as ApiMember,
    NodeInfoResult, RaftMetricsResult, RaftState, ReplicationProgress, TicketResult,
};
use aspen_api::limits::{MAX_CLUSTER_PEERS, MAX_HEALTH_REASON_BYTES, MAX_HEALTH_REASONS};
use aspen_api::service::Origin;
use aspen_api::{ApiError, ClusterId, ClusterTicket, ErrorCode, MemberId, MeshKey};
use net_health::Fault;
use net_metrics::{Families, collector};
use net_types::limits::MAX_TICKET_PEERS;
use net_types::{PeerAddr, lock};
use net_wire::MeshTicket;
use openraft::{Instant as _, RaftMetrics, ServerState};
use prometheus::core::Collector;

use super::auth::old_ticket;
use super::handle::ClusterNode;
use super::replica::Replica;
use crate::condition::ensure;
use crate::disk_space::DiskSpace;
use crate::limits::SNAPSHOT_RETRY;
use crate::types::{LogId, Types, next_index};
use health::{Observed, faults, judge};

fn state_of(state: ServerState) -> RaftState {
    match state {
        ServerState::Learner => RaftState::Learner,
        ServerState::Follower => RaftState::Follower,
        ServerState::Candidate => RaftState::Candidate,
        ServerState::Leader => RaftState::Leader,
        ServerState::Shutdown => RaftState::Stopped,
    }
}

fn index(id: &Option<LogId>) -> Option<u64> {
    id.as_ref().map(|id| id.index())
}

impl ClusterNode {
    /// How the node judges its cluster.
    pub fn health(&self) -> HealthResult {
        let config = &self.0.consensus.config;
        let (status, mut reasons) = self.judge();
        reasons.truncate(MAX_HEALTH_REASONS);
        for HealthReason { text, .. } in &mut reasons {
            text.truncate(text.floor_char_boundary(MAX_HEALTH_REASON_BYTES));
        }
        HealthResult {
            status,
            node_id: config.addr.entity_id.node_id(),
            raft_node_id: config.member_id,
            entity_id: config.addr.entity_id,
            uptime_seconds: config.clock.now().since(self.0.consensus.started_at).as_secs(),
            is_initialized: self.is_initialized(),
            membership_node_count: self.0.consensus.members(|m| m.nodes().count() as u32),
            reasons,
        }
    }

    /// Whether the node can do something for clients.
    pub fn can(&self, health_check: HealthCheck) -> bool {
        self.health().can(health_check)
    }

    /// The node's faults, for the verdict about the cluster.
    pub fn faults(&self) -> Vec<Fault> {
        let node_id = |id: &u64| Some(self.member_addr(MemberId(*id))?.entity_id.node_id().0);
        let mut faults = faults(self.observe(), &|id| self.member_name(MemberId(id)));
        for fault in &mut faults {
            fault.text = self.0.consensus.with_names(&fault.text);
            fault.caused_by = fault.caused_by.iter().filter_map(node_id).collect();
        }
        faults
    }

    fn judge(&self) -> (HealthStatus, Vec<HealthReason>) {
        let (status, mut reasons) = judge(&self.observe(), &|id| self.member_name(MemberId(id)));
        reasons.iter_mut().for_each(|it| it.text = self.0.consensus.with_names(&it.text));
        (status, reasons)
    }

    fn observe(&self) -> Observed {
        let absence = self.0.voter_probe.absence();
        let offline_voters = self.0.voter_probe.offline_voters();
        let voters = self.0.consensus.members(|members| members.voter_ids().collect());
        let different = self.different();
        let now = self.0.consensus.config.clock.now();
        self.0.consensus.metrics(|metrics| Observed {
            own: self.0.consensus.own().0,
            is_damaged: self.0.condition.is_damaged(),
            unreadable: self.0.consensus.store.damage().map(str::to_owned),
            has_log_failed: self.0.consensus.log.has_failed(),
            disk_space: self.0.condition.disk_space.get(),
            is_running: metrics.running_state.is_ok(),
            leadership: self.0.consensus.leadership(metrics),
            absence,
            voters,
            offline_voters,
            lag: next_index(&metrics.cluster_committed)
                .saturating_sub(next_index(&metrics.last_applied)),
            followers: self.followers(metrics),
            stalled: self.stalled(),
            // It is tried again meanwhile, if it is still needed.
            unwritten: self.0.upkeep.spool.failure(now, 2 * SNAPSHOT_RETRY),
            refusals: self.0.consensus.greeter.refusals(),
            different: different.clone(),
            odd_clocks: self.0.consensus.peers.agreed.odd(),
        })
    }

    /// Members whose state differs from that of the others, whether each is this node, and how.
    fn different(&self) -> Vec<(u64, bool, String)> {
        let consensus = &self.0.consensus;
        let members: Vec<_> = consensus.members(|members| {
            members.nodes().map(|(id, member)| (*id, member.0.entity_id)).collect()
        });
        let how =
            |(id, entity)| Some((id, id == consensus.own().0, consensus.difference(&entity)?));
        members.into_iter().filter_map(how).collect()
    }

    /// A leader's followers that store nothing although others do, and for how many seconds.
    fn stalled(&self) -> Vec<(u64, u64)> {
        let stalled = lock(&self.0.upkeep.stalls).all(self.0.consensus.config.clock.now());
        stalled.into_iter().map(|(id, time)| (id, time.as_secs())).collect()
    }

    /// A leader's followers: entries that each lacks, and whether it answers.
    fn followers(&self, metrics: &RaftMetrics<Types>) -> Vec<(u64, u64, bool)> {
        let last = metrics.last_log_index.map_or(0, |index| index + 1);
        let answers = |id: &u64| self.0.consensus.answers(metrics, *id);
        let followers = metrics.replication.iter().flatten();
        followers
            .map(|(id, matched)| (*id, last.saturating_sub(next_index(matched)), answers(id)))
            .collect()
    }

    /// The state of consensus.
    pub fn raft_metrics(&self) -> RaftMetricsResult {
        let leader = self.0.consensus.live_leader();
        let own = self.0.consensus.own();
        // Consensus notes later what the state has applied.
        let applied = Some(self.0.consensus.applied.revision().0).filter(|applied| *applied > 0);
        self.0.consensus.metrics(|metrics| RaftMetricsResult {
            node_id: own,
            state: state_of(metrics.state),
            leader,
            term: metrics.current_term,
            last_log_index: metrics.last_log_index,
            last_applied_index: index(&metrics.last_applied).max(applied),
            snapshot_index: index(&metrics.snapshot),
            purged_index: index(&metrics.purged),
            replication: (metrics.replication.iter().flatten())
                .filter(|(id, _)| **id != own.0)
                .take(MAX_CLUSTER_PEERS)
                .map(|(id, matched)| ReplicationProgress {
                    node_id: MemberId(*id),
                    matched_index: index(matched),
                })
                .collect(),
        })
    }

    /// The node's number, identity, addresses and version.
    pub fn info(&self) -> NodeInfoResult {
        let config = &self.0.consensus.config;
        NodeInfoResult {
            node_id: config.addr.entity_id.node_id(),
            raft_node_id: config.member_id,
            addr: config.addr.clone(),
            version: config.version.clone(),
            top_level: config.top_level,
            requires_tokens: !config.authorizer.trusts_mesh(),
        }
    }

    /// The leader that the node knows, and where it is.
    pub fn leader(&self) -> LeaderResult {
        let leader = self.0.consensus.live_leader().and_then(|id| {
            let addr = self.member_addr(id)?;
            Some(ApiMember { node_id: id, addr })
        });
        LeaderResult { leader }
    }

    /// Where the leader is, as far as this node knows.
    pub(super) fn leader_addr(&self) -> Option<PeerAddr> {
        self.0.consensus.leader_id().and_then(|id| self.member_addr(id))
    }

    fn member_addr(&self, id: MemberId) -> Option<PeerAddr> {
        if id == self.0.consensus.own() {
            Some(self.0.consensus.config.addr.clone())
        } else {
            self.0.consensus.member_addr(id)
        }
    }

    /// The cluster's ticket: this node first, then the members it knows.
    ///
    /// `FEATURE_DISABLED` if the node was started without the mesh's secret.
    pub fn ticket(&self) -> Result<ClusterTicket, ApiError> {
        self.ticket_for(false)
    }

    fn ticket_for(&self, is_guest: bool) -> Result<ClusterTicket, ApiError> {
        let secrets = self.0.consensus.config.mesh_secrets.as_ref().ok_or_else(|| {
            ApiError::new(ErrorCode::FeatureDisabled, "this node holds no mesh secret")
        })?;
        let secrets = secrets();
        let mesh_key = MeshKey(*secrets.current.as_bytes());
        let own = self.0.consensus.config.addr.clone();
        let mut peers = vec![own.clone()];
        self.0.consensus.members(|members| {
            let others = members.nodes().map(|(_, member)| &member.0);
            peers.extend(others.filter(|peer| peer.entity_id != own.entity_id).cloned());
        });
        peers.truncate(MAX_TICKET_PEERS);
        let mesh = MeshTicket { label: String::new(), peers };
        let identity = (self.0.consensus.config.identity)();
        // Clients store logins by this id, and those of a rehearsal must not replace the real ones.
        let cluster_id = match &identity {
            Some(identity) if !identity.is_quiet => ClusterId(*identity.root.as_bytes()),
            _ => cluster_id(secrets.first.as_bytes(), self.0.consensus.peers.cluster()),
        };
        let ticket = ClusterTicket { cluster_id, mesh_key, mesh, identity };
        Ok(if is_guest {
            ticket.for_guests(MeshKey(*secrets.guest_key().as_bytes()))
        } else {
            ticket
        })
    }

    /// The ticket as its text; only callers that know the mesh's secret get it. `FORBIDDEN` for callers that
    /// may have only a secret which is about to end.
    pub fn ticket_text(&self, caller: Origin) -> Result<TicketResult, ApiError> {
        let config = &self.0.consensus.config;
        let is_guest = match caller {
            Origin::Process => false,
            Origin::Listener(_) => true,
            Origin::Mesh(caller) if (config.is_guest)(caller.node_id()) => true,
            Origin::Mesh(caller) => {
                ensure(!(config.lacks_new_secret)(caller.node_id()), old_ticket).map(|()| false)?
            }
        };
        Ok(TicketResult { ticket: self.ticket_for(is_guest)?.to_text() })
    }

    /// What the node measures.
    pub fn collector(&self) -> Box<dyn Collector> {
        let node = self.clone();
        collector("node", move |out| {
            node.collect_store(out);
            node.collect_consensus(out);
        })
    }

    fn collect_store(&self, out: &mut Families) {
        let Replica { proposer, reader, .. } = self.replica();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        for (name, help, count) in [
            ("aspen_kv_writes_total", "Commands proposed.", count(&proposer.proposals)),
            ("aspen_kv_reads_total", "Reads of the store.", count(&reader.reads)),
            (
                "aspen_read_confirmations_total",
                "Confirmations of leadership, shared by reads.",
                reader.barrier.rounds(),
            ),
            ("aspen_checkpoints_total", "Checkpoints begun.", count(&self.0.upkeep.checkpoints)),
        ] {
            out.counter(name, help, count);
        }
        let held = count(&proposer.held_us) as f64 / 1e6;
        let help = "Time from a command to its application by the leader.";
        out.histogram("aspen_raft_commit_seconds", help, &lock(&proposer.commits));
        let watches = self.0.consensus.store.watchers.len() as f64;
        out.gauge("aspen_watches", "Requests that wait for changes of keys.", watches);
        let help = "Time that commands waited since the data disk was behind.";
        out.seconds("aspen_kv_held_back_seconds_total", help, held);
        let (batches, time) = self.0.consensus.store.applying();
        let help = "Batches of entries applied, and the time that they took.";
        out.summary("aspen_apply_seconds", help, time.as_secs_f64(), batches);
        let memory = self.0.consensus.store.memory_bytes() as f64;
        out.gauge("aspen_state_memory_bytes", "Rows that no checkpoint holds yet.", memory);
        let (bytes, written) = self.0.consensus.store.file_bytes();
        out.gauge("aspen_state_file_bytes", "Files of the state.", bytes as f64);
        let name = "aspen_state_checkpoint_bytes_total";
        out.counter(name, "Bytes written by checkpoints.", written.added);
        let name = "aspen_state_merge_bytes_total";
        out.counter(name, "Bytes written by merging files.", written.merged);
        if let Ok(usage) = self.0.consensus.config.disk.usage() {
            let available = usage.available_bytes as f64;
            out.gauge("aspen_disk_available_bytes", "Free bytes of the data disk.", available);
        }
        let reserve = self.0.upkeep.reserve.bytes() as f64;
        out.gauge("aspen_disk_reserve_bytes", "Bytes kept back for a full data disk.", reserve);
        let is_low = f64::from(self.0.condition.disk_space.get().own != DiskSpace::Ample);
        out.gauge("aspen_disk_is_low", "Whether the data disk lacks space for more data.", is_low);
        let Ok(view) = self.local_view() else { return };
        let header = view.header();
        for (name, help, value) in [
            ("aspen_kv_keys", "Keys.", header.key_count as f64),
            ("aspen_kv_leases", "Leases.", header.lease_count as f64),
            ("aspen_kv_history_rows", "Superseded versions.", header.history_count() as f64),
            ("aspen_kv_history_bytes", "Bytes of them.", header.history_bytes() as f64),
            (
                "aspen_kv_system_history_bytes",
                "The part of systems' rows.",
                header.systems.bytes as f64,
            ),
            ("aspen_feature_level", "Feature level of the cluster.", header.level.0.into()),
        ] {
            out.gauge(name, help, value);
        }
    }

    fn collect_consensus(&self, out: &mut Families) {
        let raft = self.raft_metrics();
        let index = |index: Option<u64>| index.map_or(-1.0, |index| index as f64);
        let leads = f64::from(raft.state == RaftState::Leader);
        for (name, help, value) in [
            ("aspen_raft_term", "Term.", raft.term as f64),
            ("aspen_raft_is_leader", "Whether the node leads.", leads),
            ("aspen_raft_last_log_index", "End of the log.", index(raft.last_log_index)),
            ("aspen_raft_applied_index", "Last applied entry.", index(raft.last_applied_index)),
            ("aspen_raft_snapshot_index", "Last durable entry.", index(raft.snapshot_index)),
            ("aspen_raft_purged_index", "Last dropped entry.", index(raft.purged_index)),
        ] {
            out.gauge(name, help, value);
        }
        let stalled = self.stalled().len() as f64;
        out.gauge("aspen_raft_stalled_followers", "Followers that store nothing.", stalled);
        self.collect_followers(out);
        let silence = self.0.consensus.peers.leader.longest_silence().as_secs_f64();
        let help = "Longest time between two messages of one leader to this node.";
        out.gauge("aspen_raft_longest_silence_seconds", help, silence);
        let log = self.0.consensus.log.counters();
        out.counter("aspen_log_entries_total", "Entries appended.", log.entries);
        out.counter("aspen_log_bytes_total", "Bytes written to the log.", log.bytes);
        out.histogram("aspen_log_sync_seconds", "Time of a sync of the log.", &log.syncs);
        let drift = self.0.consensus.peers.agreed.drift().as_secs_f64();
        out.gauge("aspen_clock_drift_seconds", "Distance of the farthest peer's clock.", drift);
    }

    /// What a leader knows of each follower.
    fn collect_followers(&self, out: &mut Families) {
        let own = self.0.consensus.own().0;
        let mut lags = Vec::new();
        let mut silences = Vec::new();
        self.0.consensus.metrics(|metrics| {
            let followers = self.followers(metrics).into_iter().filter(|(id, ..)| *id != own);
            lags.extend(followers.map(|(id, lag, _)| (id.to_string(), lag as f64)));
            for (id, answered) in metrics.heartbeat.iter().flatten().filter(|(id, _)| **id != own) {
                let silence = answered.as_ref().map(|at| at.elapsed().as_secs_f64());
                silences.extend(silence.map(|silence| (id.to_string(), silence)));
            }
        });
        let help = "Entries that a follower lacks.";
        out.gauges("aspen_raft_follower_lag_entries", help, "node", lags);
        let help = "Time since a follower's last answer.";
        out.gauges("aspen_raft_follower_silence_seconds", help, "node", silences);
    }
}

/// Names the cluster that drew the number `formed` by a hash, which tells nothing about its secret.
fn cluster_id(mesh_key: &[u8; 32], formed: u64) -> ClusterId {
    let mut hasher = blake3::Hasher::new_derive_key("aspen cluster 2026 identity");
    hasher.update(mesh_key);
    hasher.update(&formed.to_le_bytes());
    ClusterId(*hasher.finalize().as_bytes())
}
