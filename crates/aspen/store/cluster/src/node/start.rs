//! Starts a node: opens its storage and starts Raft.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use net_disk::Reserve;
use net_types::UnixMillis;
use openraft::{Config, Raft, SnapshotPolicy};

use super::config::ClusterConfig;
use super::consensus::{AppliedState, CheckpointTrigger, Consensus};
use super::discovery::VoterProbe;
use super::errors::{StartError, of_start};
use super::folder::{self, Folder, SNAPSHOT_FOLDER};
use super::handle::{ClusterNode, Parts};
use super::maintenance::{Maintenance, SnapshotCleanup};
use super::members::Members;
use super::read::Reader;
use super::replica::Replica;
use super::token_rule;
use super::write::Proposer;
use crate::condition::ensure;
use crate::limits::{MAX_APPEND_ENTRIES, MIN_VOTE_PROMISE};
use crate::net::{
    Greeter, MAX_ENTRIES_BYTES, Peers, RaftDialer, RaftService, Start, StoredTimes, Transport,
    Trust,
};
use crate::snapshot::{Receiver, Spool};
use crate::state::Progress;
use crate::storage::{LogStore, StateMachine};

/// Shortest time for an append; a disk that is busy needs tens of milliseconds.
const MIN_APPEND_DEADLINE: Duration = Duration::from_secs(1);

/// Maximum number of advances of the commit point that wait for the state, about 100 bytes each.
const MAX_WAITING_APPLIES: u64 = 65_536;

const BAD_TIMING: &str = "the heartbeat interval must be shorter than half of the longest election \
                          timeout, and the shortest election timeout shorter than the longest";

fn raft_config(config: &ClusterConfig) -> Result<Config, StartError> {
    let timing = config.timing.raft();
    if config.timing.lease() < MIN_VOTE_PROMISE {
        let least = 2 * MIN_VOTE_PROMISE;
        return Err(StartError::Config(format!(
            "the longest election timeout must be at least {least:?}"
        )));
    }
    let raft = Config {
        cluster_name: "aspen".into(),
        heartbeat_interval: timing.heartbeat,
        election_timeout_min: timing.random_min,
        election_timeout_max: timing.lease,
        max_payload_entries: MAX_APPEND_ENTRIES as u64,
        snapshot_policy: SnapshotPolicy::Never,
        // Purging also depends on disk space, so the node requests it itself.
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        // Followers get entries before the leader's own disk has them. A crash can take such entries
        // from the leader, which would then give out their indexes again if it led on in its term.
        enable_leader_restore: Some(false),
        // Consensus waits when this is full, and sends no heartbeat. Entries that wait for the state wait in
        // the log as well, so the commands cost little.
        state_machine_channel_size: Some(MAX_WAITING_APPLIES),
        ..Config::default()
    };
    raft.validate().map_err(|_| StartError::Config(BAD_TIMING.into()))
}

/// Opens the data folder, and fills it from the backup if one is to be restored.
fn open_folder(config: &ClusterConfig) -> Result<Folder, StartError> {
    let folder = folder::open(config)?;
    ensure(!folder.file.inspect(|record| record.is_outdated), || {
        let text = "the data folder is older than what the node has acknowledged: other members have \
                    refused it";
        StartError::Inconsistent(text.into())
    })?;
    if let Some(backup) = &config.backup {
        folder::restore(config, &folder, backup)?;
    }
    Ok(folder)
}

/// Whether the node may have promised another one something that it has forgotten.
fn has_promised(own: u64, folder: &Folder) -> bool {
    let Folder { log, store, .. } = folder;
    // A node that decides alone breaks no promise to another.
    let Progress { applied, membership } = store.progress();
    let is_alone = membership.voter_ids().eq([own])
        && !log.had_membership_from(applied.map_or(0, |applied| applied.index + 1));
    log.vote().is_some() && !is_alone
}

/// Consensus on what the folder holds, which does not run yet, and the service by which members reach it.
/// During `vote_delay` the node grants no votes.
async fn build(
    config: ClusterConfig,
    raft_config: Config,
    folder: Folder,
    transport: Arc<dyn Transport>,
    vote_delay: Option<Duration>,
) -> Result<(Arc<Consensus>, RaftService), StartError> {
    let Folder { log, store, file, .. } = folder;
    let id = config.member_id.0;
    let blocking = config.blocking;
    let clock = config.clock.clone();
    let snapshots = config.disk.folder(SNAPSHOT_FOLDER)?;
    let spool = Arc::new(Spool::open(snapshots.clone())?);
    let state = StateMachine::new(store.clone(), log.clone(), spool.clone(), blocking);
    let read_bytes = config.log.read_bytes.min(MAX_ENTRIES_BYTES);
    let log_store = LogStore::new(log.clone(), read_bytes, state.clone(), blocking);
    let passed = StoredTimes {
        logged: UnixMillis(store.view()?.header().log_time_ms),
        agreed: UnixMillis(file.inspect(|record| record.agreed_ms)),
    };
    let peers = Arc::new(Peers::new(id, transport, clock.clone(), passed));
    let append_deadline = (2 * config.timing.lease()).max(MIN_APPEND_DEADLINE);
    let is_open = config.authorizer.trusts_mesh();
    let dialer = RaftDialer {
        peers: peers.clone(),
        store: store.clone(),
        spool,
        blocking,
        append_deadline,
        is_open,
    };
    let boot = file.inspect(|record| record.boots.first().copied().unwrap_or_default());
    let start = Start { opening: log.opening(), boot, addr: config.addr.clone() };
    // A folder in which a join has begun may be a copy too.
    let has_members = store.progress().membership.nodes().next().is_some();
    let resumes_join =
        !has_members && log.vote().is_none() && file.inspect(|record| record.cluster != 0);
    let needs_welcome = vote_delay.is_some() || resumes_join;
    let greeter = Greeter::new(start, state.clone(), dialer.clone(), file, blocking, needs_welcome);
    let greeter = Arc::new(greeter);
    let raft = Raft::build(id, Arc::new(raft_config), dialer, log_store, state.clone());
    let raft = raft.await.map_err(of_start)?;
    let started_at = clock.now();
    let service = RaftService {
        raft: raft.clone(),
        peers: peers.clone(),
        trust: Trust::new(peers.clone(), config.addr.entity_id, config.authorizer.trusts_mesh())
            .invited_by(config.inviters.clone()),
        state,
        receiver: Arc::new(tokio::sync::Mutex::new(Receiver::new(snapshots))),
        top_level: config.top_level,
        blocking,
        votes_from: started_at + vote_delay.unwrap_or_default(),
        resumes_join,
        condition: Arc::default(),
        greeter: greeter.clone(),
    };
    let trigger = CheckpointTrigger::new(config.checkpoint, id, store.durable_next());
    let applied = Arc::new(AppliedState::new(&store, trigger, config.history, started_at)?);
    let listener = applied.clone();
    store.listen(move |header, batch| listener.note(header, batch, clock.now()));
    let differences = Mutex::default();
    let runtime = tokio::runtime::Handle::current();
    let consensus = Consensus {
        config,
        raft,
        log,
        store,
        applied,
        peers,
        greeter,
        started_at,
        runtime,
        differences,
        transfer_term: 0.into(),
        bars: Mutex::default(),
    };
    Ok((Arc::new(consensus), service))
}

/// The parts of a node around its consensus.
fn assemble(consensus: Arc<Consensus>, service: RaftService, reserve: Arc<Reserve>) -> Parts {
    let condition = service.condition.clone();
    let proposer = Arc::new(Proposer::new(consensus.clone(), condition.clone()));
    let voter_probe = Arc::new(VoterProbe::new(consensus.clone()));
    let reader = Arc::new(Reader::new(consensus.clone(), voter_probe.clone()));
    let replica = Replica { proposer, reader, keepalives: Arc::default() };
    let members = Arc::new(Members::new(consensus.clone(), replica.clone()));
    let upkeep = Arc::new(Maintenance {
        consensus: consensus.clone(),
        condition: condition.clone(),
        stalls: Mutex::default(),
        replica: replica.clone(),
        members: members.clone(),
        reserve,
        spool: service.state.spool().clone(),
        checkpoints: AtomicU64::new(0),
        tasks: Mutex::default(),
    });
    let (drains, revocations, issuers, credentials, audit_lines) = Default::default();
    Parts {
        consensus,
        condition,
        voter_probe,
        replica,
        members,
        upkeep,
        service,
        drains,
        revocations,
        issuers,
        rights: Default::default(),
        credentials,
        audit_lines,
    }
}

impl ClusterNode {
    /// Opens the data folder, applies what the log holds beyond the state, and starts to take part.
    ///
    /// Inside a tokio runtime. The node answers as soon as its services are offered; it joins
    /// nothing on its own: a new one waits for [`ClusterNode::init`] or for a leader.
    pub fn start(
        config: ClusterConfig,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // An `async fn` is compiled where it is awaited. Without the box, every caller would compile all of
        // Raft again, and with its own level of optimisation.
        Box::pin(Self::open(config, transport))
    }

    async fn open(
        config: ClusterConfig,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let disk_bytes = config.disk.usage()?.total_bytes;
        let config = config.within(disk_bytes);
        let raft_config = raft_config(&config)?;
        let folder = open_folder(&config)?;
        let reserve = folder.reserve.clone();
        let vote_delay = has_promised(config.member_id.0, &folder).then(|| config.timing.lease());
        let (consensus, service) =
            build(config, raft_config, folder, transport, vote_delay).await?;
        if let Err(error) = token_rule::ensure_obeyed(&consensus) {
            // It has sent nothing yet, so an unclean end loses nothing.
            let _ = consensus.raft.shutdown().await;
            return Err(error);
        }
        let parts = assemble(consensus, service, reserve);
        parts.consensus.run().await?;
        let leftovers = SnapshotCleanup {
            spool: parts.upkeep.spool.clone(),
            receiver: parts.service.receiver.clone(),
            blocking: parts.service.blocking,
        };
        parts.upkeep.start(vote_delay, leftovers);
        Ok(Self(Arc::new(parts)))
    }
}
