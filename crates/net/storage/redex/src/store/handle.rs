//! [`ReplicaHandle`]: opens a replica, sends requests to its task, reads its events, and stops it.
//!
//! Invariant: only the replica's [`Task`] writes to the log.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use net_disk::{DiskQuotas, FsDisk};
use net_log::{Known, Log, LogError, LogOptions, Until, WriterDrive, WriterPool};
use net_node::NodeId;
use net_replica::{Config, Message, Replica, Role};
use net_types::{Instant, lock};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::Instant as Clock;

use super::disk::{Disk, Done};
use super::driver::Driver;
use super::peers::Peers;
use super::quota::ReplicaQuota;
use super::reader::{Reader, run_blocking};
use super::repair::Broken;
use super::task::{Input, MayLead, RETENTION_INTERVAL, Task, view_of};
use super::{files, id_bytes};
use crate::export::Entry;
use crate::limits::{
    FIRST_LOG_SEGMENT_BYTES, LOG_CACHE_BYTES, LOG_HEARTBEAT, LOG_SEGMENT_BYTES,
    MAX_LOG_BATCH_EVENTS, MAX_LOG_EVENT_BYTES, MAX_LOG_SEGMENT_BYTES, MAX_WAITING_APPENDS,
};
use crate::names::Names;
use crate::protocol::{Append, LogSummary, Position, QUOTA_FULL, ReplicaReport};
use crate::seek::{count_events, first_event, locate, next_event};
use crate::{Appended, EntryCheck, LogsError, Manifest, admin};

/// Time that a log has to write what is queued when it is closed.
const CLOSE_TIME: Duration = Duration::from_secs(5);

/// Time in which a log gets a leader if enough of its nodes can be reached.
const ELECTION_TIME: Duration = Duration::from_secs(5);

/// What all replicas of a node share.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) pool: WriterPool,
    pub(crate) peers: Arc<Peers>,
    /// Whether the disk is almost full. Writes that free space still succeed then.
    pub(crate) is_full: Arc<AtomicBool>,
    /// Counts the files of logs for their teams.
    pub(crate) disk_quotas: DiskQuotas,
    /// The list of names that the node follows.
    pub(crate) names: Arc<Mutex<Names>>,
    /// See [`crate::StorageOptions::entry_check`].
    pub(crate) entry_check: Option<EntryCheck>,
    /// How often a replica of this node may have begun or ceased to lead.
    pub(crate) leading: watch::Sender<u64>,
    /// Logs that need their other replicas.
    pub(crate) broken: mpsc::UnboundedSender<Broken>,
    /// Permits for sleeping replicas to act on their timeouts.
    pub(crate) wakeups: Arc<Semaphore>,
    /// Syncs of the records of all logs.
    pub(crate) syncs: Arc<AtomicU64>,
    /// When the store was opened.
    pub(crate) started: Clock,
}

/// What others see of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    /// The position up to which entries are committed.
    pub(crate) committed: u64,
    pub(crate) fault: Option<String>,
    /// Why the replica stays behind its leader, if the quota of its team is full on this node.
    pub(super) quota_fault: Option<String>,
    pub(super) role: Role,
    pub(super) is_late: bool,
    pub(super) is_asleep: bool,
    /// See [`Shared::is_full`].
    pub(super) is_full: bool,
    /// See [`Replica::is_stranded`].
    pub(super) is_stranded: bool,
    pub(super) leader: Option<NodeId>,
    /// When the leader, or the lack of one, was noticed.
    pub(super) since: Clock,
    pub(super) term: u64,
    pub(super) manifest: Arc<Manifest>,
    /// See [`Replica::contact`].
    pub(super) contact: (usize, usize, usize),
}

/// Says that the only replica of a log waits for a person.
pub(super) fn stranded(name: &str) -> String {
    format!(
        "the only replica of {name} is an old copy, and may lack acknowledged events. To continue without them, run: \
         aspen log recover {name}"
    )
}

/// Why a log cannot be opened.
pub(crate) enum OpenError {
    /// What its files hold is not what was written.
    Damaged(String),
    /// Something else.
    Failed(LogsError),
}

impl From<LogError> for OpenError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Missing { .. } => {
                Self::Damaged("the files with the events are missing".into())
            }
            LogError::Corrupt { .. }
            | LogError::BadSegmentHeader { .. }
            | LogError::Outdated { .. }
            | LogError::Foreign => Self::Damaged(error.to_string()),
            _ => Self::Failed(error.into()),
        }
    }
}

/// A replica that runs.
pub(crate) struct ReplicaHandle {
    pub(super) dir: PathBuf,
    own: NodeId,
    pub(super) log: Log<Done>,
    inputs: mpsc::Sender<Input>,
    pub(super) view: watch::Receiver<View>,
    driver: Arc<Driver>,
    names: Arc<Mutex<Names>>,
    entry_check: Option<EntryCheck>,
}

impl ReplicaHandle {
    /// Opens the log in a folder and starts to take part in it.
    pub(crate) async fn open(
        own: NodeId,
        shared: Shared,
        manifest: Manifest,
        dir: PathBuf,
        is_new: bool,
    ) -> Result<Self, OpenError> {
        let id = id_bytes(&manifest.id)
            .ok_or_else(|| OpenError::Failed(LogsError::Settings("invalid id of a log".into())))?;
        let folder = dir.join("events");
        let of_log = dir.clone();
        let pool = shared.pool.clone();
        let is_unsynced = manifest.settings.sync_ms > 0;
        let is_shared = manifest.members.len() > 1;
        let opened = net_task::spawn_blocking(move || {
            let known = files::read_known(&of_log)?;
            let disk = Arc::new(FsDisk::open(folder)?);
            let options = LogOptions {
                segment_bytes: LOG_SEGMENT_BYTES,
                first_segment_bytes: FIRST_LOG_SEGMENT_BYTES,
                max_segment_bytes: MAX_LOG_SEGMENT_BYTES,
                cache_bytes: LOG_CACHE_BYTES,
                ..LogOptions::default()
            };
            let log = Log::<Done>::reopen(disk, id, known, options, WriterDrive::Pool(pool))?;
            let next = known.next.max(log.settled());
            files::write_known(&of_log, Known { opening: log.opening(), next })?;
            if is_unsynced {
                files::note_open(&of_log, is_shared)?;
            }
            Ok::<_, LogError>((log, next, files::is_late(&of_log)))
        });
        let (log, known_next, is_late) =
            opened.await.map_err(|e| OpenError::Failed(LogsError::Storage(e.to_string())))??;
        let until = if manifest.settings.sync_ms == 0 { Until::Durable } else { Until::Written };
        let (news, heard) = mpsc::unbounded_channel();
        let manifest = Arc::new(manifest);
        let quota = ReplicaQuota::new(&shared.disk_quotas, own, &manifest, &log);
        let disk =
            Disk::new(log.clone(), dir.clone(), manifest.clone(), news.clone(), until, quota);
        let disk = disk.map_err(OpenError::Failed)?;
        shared.peers.keep(manifest.members());
        let is_first = manifest.members.first() == Some(&own.0);
        let config = Config {
            own,
            members: manifest.replicas(),
            min_in_sync: manifest.settings.min_in_sync,
            heartbeat: LOG_HEARTBEAT,
            is_recovering: is_late,
            seed: u64::from_le_bytes(id[..8].try_into().unwrap_or_default()),
        };
        // The log itself learns of a commit only with its next record.
        let committed = log.committed().map_or(0, |id| id.index + 1).max(known_next);
        let Shared { names, entry_check, .. } = shared.clone();
        let started = Clock::now();
        let now = Instant::ZERO;
        let mut replica = Replica::new(now, config, log.vote(), committed, &disk);
        if !is_new {
            replica.start_asleep();
        } else if is_first {
            replica.campaign_now(now);
        }
        let (inputs, inbox) = mpsc::channel(MAX_WAITING_APPENDS);
        let is_full = shared.is_full.load(Ordering::Relaxed);
        let (tell, view) = watch::channel(view_of(now, &replica, &disk, &manifest, is_full));
        // The node may have stopped after it heard of a recovery, and before it set this copy aside.
        let was_recovered = replica.is_replaced() && replica.members().epoch.generation > 0;
        let task = Task {
            id,
            manifest,
            replica,
            disk,
            shared,
            news,
            view: tell,
            waiting: VecDeque::new(),
            asking: VecDeque::new(),
            ending: Vec::new(),
            started,
            next_sweep: started + RETENTION_INTERVAL,
            next_sync: None,
            retention: None,
            permit: None,
            syncs: 0,
            is_late,
            is_chosen: false,
            known_next,
            is_damaged: false,
            quota_fault: None,
            was_recovered,
            is_over: false,
        };
        let driver = Driver::start(task, inbox, heard);
        Ok(Self { dir, own, log, inputs, view, driver, names, entry_check })
    }

    pub(crate) fn manifest(&self) -> Arc<Manifest> {
        self.view.borrow().manifest.clone()
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether this replica has no events yet, and waits for others to have them.
    pub(crate) fn is_new_and_late(&self) -> bool {
        self.view.borrow().is_late && self.log.last().is_none()
    }

    /// Whether this replica must catch up before it votes.
    pub(crate) fn is_late(&self) -> bool {
        self.view.borrow().is_late
    }

    pub(crate) fn is_asleep(&self) -> bool {
        self.view.borrow().is_asleep
    }

    /// Whether this replica has heard no leader for longer than an election takes.
    pub(crate) fn lacks_leader(&self) -> bool {
        let view = self.view.borrow();
        view.leader.is_none() && view.since.elapsed() > ELECTION_TIME
    }

    /// Stops voting and leading until this replica has caught up, also after a restart.
    pub(super) async fn fall_behind(&self) -> std::io::Result<()> {
        let (noted, is_noted) = oneshot::channel();
        let _ = self.inputs.send(Input::Outdated(noted)).await;
        // A replica that has ended may be opened again.
        is_noted.await.unwrap_or_else(|_| files::note_late(&self.dir))
    }

    /// Whether this replica leads the log.
    pub(crate) fn leads(&self) -> bool {
        self.view.borrow().role == Role::Leader
    }

    /// Whether this replica leads a log whose members all answer and stay.
    pub(crate) fn leads_all(&self) -> bool {
        let view = self.view.borrow();
        let (have, _, all) = view.contact;
        view.role == Role::Leader
            && have == all
            && !view.manifest.is_changing()
            && !view.manifest.has_ended()
    }

    /// The bytes of the events, and of one usual segment, so that small logs spread over the nodes too. All
    /// replicas agree on it, while their files differ.
    pub(crate) fn weight(&self) -> u64 {
        self.log.kept_bytes() + LOG_SEGMENT_BYTES
    }

    /// Whether the log is still on its way to this node.
    pub(crate) fn is_joining(&self) -> bool {
        let view = self.view.borrow();
        view.is_late && !view.manifest.members.contains(&self.own.0)
    }

    /// Whether other nodes keep the log too.
    pub(crate) fn is_shared(&self) -> bool {
        self.manifest().members.len() > 1
    }

    /// Has other nodes keep the log, if this replica leads.
    pub(crate) fn change(&self, members: Vec<NodeId>) {
        let _ = self.inputs.try_send(Input::Change(members));
    }

    /// Has another replica lead the log, if this one does and `may_lead` allows it.
    pub(crate) fn hand_over(&self, may_lead: MayLead) {
        let _ = self.inputs.try_send(Input::HandOver(may_lead));
    }

    /// Has a sleeping replica check that it has a leader.
    pub(crate) fn wake(&self) {
        let _ = self.inputs.try_send(Input::Wake);
    }

    /// Ends the log, if this replica leads: no replica takes events from then on.
    pub(crate) async fn end(&self) -> Result<(), LogsError> {
        admin::check_removal(&self.manifest(), &lock(&self.names))?;
        let (reply, ended) = oneshot::channel();
        self.inputs.send(Input::End(reply)).await.map_err(|_| LogsError::Stopping)?;
        ended.await.unwrap_or(Err(LogsError::Stopping))
    }

    /// Continues the log with what this replica has, without the others.
    pub(crate) async fn continue_alone(&self) -> Result<(), LogsError> {
        self.inputs.send(Input::Alone).await.map_err(|_| LogsError::Stopping)
    }

    /// Gives the replica a message, unless it has too much to do.
    pub(crate) fn deliver(&self, from: NodeId, message: Message) {
        let _ = self.inputs.try_send(Input::Message(from, message));
    }

    pub(crate) fn is_missing_at(&self, member: NodeId) {
        let _ = self.inputs.try_send(Input::Missing(member));
    }

    /// Appends events, if this replica leads.
    pub(crate) async fn append(&self, append: Append) -> Result<Appended, LogsError> {
        let first = append.events.first().filter(|_| append.is_import && append.at == Some(0));
        let begins_at = first.cloned().map(Entry::decode).transpose()?.as_ref().map(Entry::follows);
        let appended = self.submit(append).await?.await.unwrap_or(Err(LogsError::Stopping))?;
        if let Some(first) = begins_at {
            // The leader's own first entry would be newer than all events, and hide that some were dropped.
            let _ = self.drop_before(first).await;
        }
        Ok(appended)
    }

    /// Queues an append behind all that were submitted before, and returns the receiver of its answer.
    pub(crate) async fn submit(
        &self,
        append: Append,
    ) -> Result<oneshot::Receiver<Result<Appended, LogsError>>, LogsError> {
        let imported =
            append.events.iter().filter(|_| append.is_import).cloned().map(Entry::decode);
        let imported = imported.collect::<Result<Vec<_>, _>>()?;
        let unpacked = imported.iter().map(Entry::events).collect::<Result<Vec<_>, _>>()?.concat();
        let events = if append.is_import { &unpacked } else { &append.events };

        let found: usize = events.iter().map(Bytes::len).sum();
        if found > MAX_LOG_EVENT_BYTES || events.len() > MAX_LOG_BATCH_EVENTS {
            return Err(LogsError::TooLarge { found, limit: MAX_LOG_EVENT_BYTES });
        }
        admin::check_events(&self.manifest().name, events, self.entry_check.as_ref())?;
        let (reply, answer) = oneshot::channel();
        self.driver.append(&self.inputs, append, reply).await?;
        Ok(answer)
    }

    /// Drops the events before one, if this replica leads.
    /// Returns the sequence number of the first event that is left.
    pub(crate) async fn trim(&self, before: u64) -> Result<u64, LogsError> {
        admin::check_trim(&self.manifest().name)?;
        let first = self.drop_before(before).await?;
        if first >= before {
            return Ok(first);
        }
        let (reply, raised) = oneshot::channel();
        self.inputs.send(Input::Floor(before, reply)).await.map_err(|_| LogsError::Stopping)?;
        match raised.await.unwrap_or(Err(LogsError::Stopping)) {
            // The space is freed, which is all that a full disk allows.
            Err(LogsError::DiskFull) => Ok(first),
            Err(error) => Err(error),
            Ok(_) => self.drop_before(before).await,
        }
    }

    /// The same for this node itself, which may shorten a system log.
    pub(crate) async fn drop_before(&self, before: u64) -> Result<u64, LogsError> {
        let View { committed, role, leader, .. } = self.view.borrow().clone();
        if role != Role::Leader {
            return Err(LogsError::NotLeader { leader: leader.map(|id| id.0) });
        }
        let log = self.log.clone();
        let inspect = move || {
            let end = next_event(&log, committed)?;
            if before > end {
                let text = format!("the log ends at {end}. To drop all events, use {end}");
                return Err(LogsError::Settings(text));
            }
            locate(&log, committed, before)
        };
        let (trimmed, first) = oneshot::channel();
        let input = Input::Trim(run_blocking(inspect).await?, trimmed);
        self.inputs.send(input).await.map_err(|_| LogsError::Stopping)?;
        first.await.map_err(|_| LogsError::Stopping)?
    }

    /// Reads committed events.
    pub(crate) async fn read(
        &self,
        from: Position,
        until: Option<u64>,
    ) -> Result<Reader, LogsError> {
        if self.is_joining() {
            // It cannot tell yet where the newest events are, or those of a time.
            return Err(LogsError::Unreachable("this replica is still getting the log".to_owned()));
        }
        Reader::new(self.log.clone(), self.view.clone(), from, until).await
    }

    /// What is wrong with the log.
    pub(crate) fn fault(&self) -> Option<String> {
        let no_leader = || crate::dataset::NO_LEADER.to_owned();
        let damage = || self.damage().map(|(_, fault)| fault);
        let View { fault, quota_fault, is_stranded, manifest, .. } = self.view.borrow().clone();
        let stranded = || is_stranded.then(|| stranded(&manifest.name));
        let fault = fault.or_else(damage).or_else(stranded).or(quota_fault);
        fault.or_else(|| self.lacks_leader().then(no_leader))
    }

    /// The first entry that was found damaged since the log was opened, and what is wrong.
    pub(crate) fn damage(&self) -> Option<(u64, String)> {
        self.log.damage()
    }

    /// Bytes of its files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.log.file_bytes()
    }

    /// What this replica does.
    pub(crate) fn role(&self) -> String {
        let view = self.view.borrow();
        match (&view.fault, view.is_late) {
            (Some(_), _) => "failed".to_owned(),
            (None, _) if self.damage().is_some() => "damaged".to_owned(),
            (None, true) => "catching up".to_owned(),
            (None, false) if view.quota_fault.is_some() => QUOTA_FULL.to_owned(),
            (None, false) => view.role.name().to_owned(),
        }
    }

    /// How the log and this replica of it are.
    pub(crate) fn inspect(&self) -> (LogSummary, ReplicaReport) {
        let View { committed, leader, term, fault, manifest, .. } = self.view.borrow().clone();
        let event = |position| next_event(&self.log, position).unwrap_or_default();
        let settings = lock(&self.names).settings_of(&manifest);
        let is_work_queue = lock(&self.names).is_work_queue(&manifest.id);
        let log = LogSummary {
            manifest: Manifest { settings, ..(*manifest).clone() },
            leader: leader.map(|id| id.0),
            term,
            first: first_event(&self.log).unwrap_or_default(),
            next: event(committed),
            events: count_events(&self.log, committed).unwrap_or_default(),
            is_nameless: false,
            set_replicas: None,
            bytes: self.log.kept_bytes(),
            is_work_queue,
        };
        let report = ReplicaReport {
            node: self.own.0,
            role: self.role(),
            next: event(self.log.last().map_or(0, |id| id.index + 1)),
            bytes: files::size(&self.dir),
            fault: fault.or_else(|| self.damage().map(|(_, fault)| fault)),
            generation: manifest.epoch()[0],
            last_term: self.log.last().map_or(0, |id| id.term),
        };
        (log, report)
    }

    /// Hands over, if this replica leads, and ends once nothing is written any more.
    pub(crate) async fn stop(&self) {
        let _ = self.inputs.send(Input::Stop).await;
        self.inputs.closed().await;
        let (done, idle) = oneshot::channel();
        if self.log.barrier(Done::Idle(done)).is_ok() {
            // A full disk may keep it waiting; what waits is not acknowledged.
            let is_done = tokio::time::timeout(CLOSE_TIME, idle).await.is_ok();
            if is_done && self.manifest().settings.sync_ms > 0 {
                let dir = self.dir.clone();
                let closed = move || {
                    files::note_closed(&dir).map_err(|error| LogsError::Storage(error.to_string()))
                };
                // It catches up at the next start otherwise.
                let _ = run_blocking(closed).await;
            }
        }
    }
}
