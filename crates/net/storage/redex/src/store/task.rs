//! The task of one replica. It owns the Raft state machine and the log.
//!
//! Each turn handles all queued inputs. So concurrent appends cost one sync, and one message to each other
//! replica. The module `driver` starts the turns.
//!
//! Invariants:
//! - An append is answered once enough replicas have stored it, or with a retryable error.
//! - The published view changes only after the state that it shows.

use std::collections::VecDeque;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use net_disk::Growth;
use net_log::{EntryId, Known, LogEntry};
use net_node::NodeId;
use net_node::{earliest_wall_clock, wall_clock};
use net_replica::limits::MAX_REPLICATED_ENTRIES;
use net_replica::{Message, Output, Replica, Role, Store as _};
use net_types::{Instant, UnixMillis, lock};
use net_wire::schema::Wire;
use rand_core::{OsRng, RngCore};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::time::Instant as Clock;

use super::disk::{Disk, ReplicaInput};
use super::driver::Wait;
use super::files::{self, QuarantineReason};
use super::handle::{Shared, View, stranded};
use super::repair::Broken;
use crate::batch::Head;
use crate::limits::MAX_REPLICATED_BYTES;
use crate::protocol::Append;
use crate::seek::{Expired, expired, first_event, next_event};
use crate::{Appended, LogsError, Manifest, Settings};

/// Time after which a replica that does not fall asleep again lets the next one wake.
const WAKEUP_TIME: Duration = Duration::from_secs(1);
/// Time between two checks of what the settings drop.
pub(super) const RETENTION_INTERVAL: Duration = Duration::from_secs(10);
/// Milliseconds by which clocks of replicas may differ for the memory of appends.
const CLOCK_SLACK_MS: u64 = 2_000;
pub(super) type Reply = oneshot::Sender<Result<Appended, LogsError>>;

/// Says which members may lead a log.
pub(crate) type MayLead = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

pub(super) enum Input {
    Message(NodeId, Message),
    Append(Append, Reply),
    Trim(u64, oneshot::Sender<Result<u64, LogsError>>),
    /// Hides the events before a sequence number.
    Floor(u64, Reply),
    /// A member says that it lacks the log.
    Missing(NodeId),
    /// These nodes are to keep the log.
    Change(Vec<NodeId>),
    End(oneshot::Sender<Result<(), LogsError>>),
    /// One of these members is to lead the log.
    HandOver(MayLead),
    /// The replica is to check that it has a leader.
    Wake,
    /// The other members are lost.
    Alone,
    /// The data folder is an old copy. The answer comes once that is noted on the disk.
    Outdated(oneshot::Sender<std::io::Result<()>>),
    Stop,
}

pub(super) fn view_of(
    now: Instant,
    replica: &Replica,
    disk: &Disk,
    manifest: &Arc<Manifest>,
    is_full: bool,
) -> View {
    View {
        committed: replica.committed(),
        role: replica.role(),
        is_late: replica.is_recovering(),
        is_asleep: replica.is_asleep(),
        is_full,
        is_stranded: replica.is_stranded(),
        leader: replica.leader(),
        since: Clock::now(),
        term: replica.term(),
        manifest: manifest.clone(),
        fault: disk.failure.clone(),
        quota_fault: None,
        contact: replica.contact(now),
    }
}

/// An append that is not answered.
pub(super) struct PendingAppend {
    entry: EntryId,
    head: Head,
    is_repeat: bool,
    reply: Reply,
}

/// A reader that wants to know where the log ends: the question to the members, the answer, and who waits.
pub(super) type PendingRead = (u64, Appended, Reply);

/// The last look for expired events.
pub(super) struct RetentionCheck {
    committed: u64,
    settings: Settings,
    /// Until then, another look at the same entries with the same settings finds nothing.
    holds_until: UnixMillis,
}

/// The task that owns one replica and its replication.
pub(super) struct Task {
    pub(super) id: [u8; 16],
    pub(super) manifest: Arc<Manifest>,
    pub(super) replica: Replica,
    pub(super) disk: Disk,
    pub(super) shared: Shared,
    pub(super) news: mpsc::UnboundedSender<ReplicaInput>,
    pub(super) view: watch::Sender<View>,
    pub(super) waiting: VecDeque<PendingAppend>,
    pub(super) asking: VecDeque<PendingRead>,
    /// Those that wait until the log has ended.
    pub(super) ending: Vec<oneshot::Sender<Result<(), LogsError>>>,
    pub(super) started: Clock,
    pub(super) next_sweep: Clock,
    /// When what was written is synced, if it was not at once.
    pub(super) next_sync: Option<Clock>,
    pub(super) retention: Option<RetentionCheck>,
    /// The permit with which the replica has woken, and when it returns that permit at the latest.
    pub(super) permit: Option<(Clock, OwnedSemaphorePermit)>,
    /// The syncs of the log that are in [`Shared::syncs`].
    pub(super) syncs: u64,
    pub(super) is_late: bool,
    /// Whether the log has continued from this copy alone, in this process.
    pub(super) is_chosen: bool,
    /// Position up to which this replica is known to have had the log.
    pub(super) known_next: u64,
    /// Whether a damaged record was reported.
    pub(super) is_damaged: bool,
    /// When the last entries of the leader were refused for a full quota, and why.
    pub(super) quota_fault: Option<(Clock, String)>,
    /// Whether the log was recovered on another node, without this replica.
    pub(super) was_recovered: bool,
    pub(super) is_over: bool,
}

impl Task {
    fn now(&self) -> Instant {
        let nanos = self.started.elapsed().as_nanos();
        Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Tells the replica which nodes are alive. Each turn begins with this.
    pub(super) fn observe(&mut self) {
        let clock = Clock::now();
        let heartbeats = &self.shared.peers.heartbeats;
        self.replica.observe(self.now(), |node| heartbeats.of(node, clock));
    }

    /// Acts on timers and on the inputs of a turn. Returns `None` once the replica has ended.
    pub(super) fn end_turn(&mut self, permit: Option<OwnedSemaphorePermit>) -> Option<Wait> {
        let now = self.now();
        if self.disk.failure.is_some() {
            // Sleeping followers would not miss its heartbeats.
            self.replica.resign(now);
        } else {
            if permit.is_some() || !self.replica.is_asleep() {
                self.replica.tick(now, &mut self.disk);
            }
            self.care();
        }
        self.settle();
        let clock = Clock::now();
        let is_asleep = self.replica.is_asleep();
        let permit = permit.map(|permit| (clock + WAKEUP_TIME, permit)).or(self.permit.take());
        self.permit = permit.filter(|(until, _)| !is_asleep && clock < *until);
        if is_asleep {
            self.disk.log.close_file();
        }
        (!self.is_over).then(|| self.wait(clock))
    }

    fn wait(&self, clock: Clock) -> Wait {
        let is_asleep = self.replica.is_asleep();
        let permit_ends = self.permit.as_ref().map(|(until, _)| *until);
        if self.disk.failure.is_some() {
            return Wait { until: permit_ends, is_asleep, needs_permit: false };
        }
        let timeout = self.replica.next_timeout().map(|at| self.started + at.since(Instant::ZERO));
        let needs_permit = is_asleep && timeout.is_some_and(|at| at <= clock);
        let needs_sweep = !is_asleep
            || self.replica.role() == Role::Leader
            || self.known_next < self.replica.committed()
            || self.quota_fault.is_some()
            || self.disk.log.is_waiting();
        let sweep = needs_sweep.then_some(self.next_sweep);
        let timers = [timeout.filter(|_| !needs_permit), sweep, self.next_sync, permit_ends];
        Wait { until: timers.into_iter().flatten().min(), is_asleep, needs_permit }
    }

    /// Whether this replica leads a log that syncs each append, is awake, and has no append under way.
    pub(super) fn is_idle_leader(&self) -> bool {
        self.replica.role() == Role::Leader
            && !self.replica.is_asleep()
            && self.manifest.settings.sync_ms == 0
            && self.waiting.is_empty()
            && !self.is_over
    }

    pub(super) fn hear(&mut self, news: ReplicaInput) {
        let now = self.now();
        if matches!(
            news,
            ReplicaInput::Stored(_) | ReplicaInput::Vote(_) | ReplicaInput::Members(_)
        ) {
            self.shared.peers.starts.note_write();
            let syncs = self.disk.log.counters().syncs.count();
            let new = syncs - std::mem::replace(&mut self.syncs, syncs);
            self.shared.syncs.fetch_add(new, Ordering::Relaxed);
        }
        match news {
            ReplicaInput::Stored(id) => {
                self.disk.quota.note_written(id.index);
                self.replica.stored(id, &self.disk);
            }
            ReplicaInput::Vote(vote) => self.replica.vote_stored(now, vote, &mut self.disk),
            ReplicaInput::Failed(error) => self.fail(error),
            ReplicaInput::Read(to, from, entries) => {
                self.replica.send_entries(to, from, entries, &self.disk);
            }
            ReplicaInput::Expired(Expired { position, event, next_at }) => {
                self.replica.drop_before(now, position, &mut self.disk);
                if first_event(&self.disk.log).is_ok_and(|first| first < event) {
                    self.raise_floor(event, oneshot::channel().0);
                } else if let Some(check) = &mut self.retention {
                    check.holds_until = next_at;
                }
            }
            ReplicaInput::Members(members) => {
                self.was_recovered |= members.epoch.generation
                    > self.replica.members().epoch.generation
                    && members.voters != [self.shared.peers.own()];
                self.replica.members_stored(now, members, &mut self.disk);
                self.manifest = Arc::new(self.manifest.with(self.replica.members()));
                self.shared.peers.keep(self.manifest.members());
            }
        }
    }

    pub(super) fn take(&mut self, input: Input) {
        let now = self.now();
        match input {
            // A replica that cannot write is as good as dead for the others.
            Input::Message(..) if self.disk.failure.is_some() => {}
            Input::Message(from, mut message) => {
                if let Message::Append { entries, checksum, .. } = &mut message
                    && !self.has_space_for(entries)
                {
                    // The member stays behind until there is free space again.
                    entries.clear();
                    checksum.clear();
                }
                self.replica.handle(now, from, message, &mut self.disk);
            }
            Input::Append(append, reply) => {
                // Also a follower, whose leader may be dead.
                self.replica.wake(now);
                if let Err(error) = self.propose(now, &append, reply) {
                    let (reply, error) = *error;
                    let _ = reply.send(Err(error));
                }
            }
            Input::Trim(position, trimmed) => {
                self.replica.drop_before(now, position, &mut self.disk);
                // The caller may have given up.
                let _ = trimmed.send(first_event(&self.disk.log));
            }
            Input::Floor(event, reply) => self.raise_floor(event, reply),
            Input::Missing(member) => {
                if self.replica.members().contains(member) {
                    self.shared.peers.have_held(member, &self.manifest);
                }
            }
            Input::Change(members) => self.replica.change(now, members, &mut self.disk),
            Input::End(reply) => {
                self.replica.wake(now);
                self.replica.end(now, &mut self.disk);
                self.ending.push(reply);
            }
            Input::HandOver(may_lead) => {
                self.replica.hand_over(now, |member| may_lead(member));
            }
            Input::Wake => self.replica.wake(now),
            Input::Alone => {
                // Two nodes that are told so, one after the other, must not seem to be the same.
                let generation = wall_clock().0 << 16 | u64::from(OsRng.next_u32() as u16);
                self.replica.continue_alone(generation, &mut self.disk);
                self.is_chosen = true;
            }
            // The operator has chosen this copy, although others may remember more.
            Input::Outdated(noted) if self.is_chosen => drop(noted.send(Ok(()))),
            Input::Outdated(noted) => {
                self.replica.fall_behind(now);
                let was_late = std::mem::replace(&mut self.is_late, true);
                let result = if was_late { Ok(()) } else { files::note_late(&self.disk.dir) };
                let _ = noted.send(result);
            }
            Input::Stop => {
                if let Some(next) = self.replica.hand_over(now, |_| true) {
                    tracing::info!(target: "net::logs", log = %self.manifest.name, %next, "handed over");
                }
                self.is_over = true;
            }
        }
    }

    /// Whether this replica may store entries of its leader.
    fn has_space_for(&mut self, entries: &[LogEntry]) -> bool {
        if !entries.is_empty() {
            let bytes = entries.iter().map(|entry| entry.payload.len());
            let checked = self.disk.quota.check(&self.disk.log, bytes, Growth::Copy);
            let fault = |why| (Clock::now(), format!("this replica stays behind: {why}"));
            self.quota_fault = checked.err().map(fault);
        }
        self.quota_fault.is_none() && !self.shared.is_full.load(Ordering::Relaxed)
    }

    /// The log cannot be read or written any more. Another replica leads from then on.
    fn fail(&mut self, error: String) {
        let now = self.now();
        if self.disk.failure.is_none() {
            tracing::error!(target: "net::logs", log = %self.manifest.name, %error, "a log has failed");
        }
        self.disk.failure.get_or_insert(error);
        self.replica.resign(now);
    }

    fn refusal(&self, now: Instant) -> Option<LogsError> {
        match &self.disk.failure {
            Some(_) if self.manifest.members.len() > 1 => {
                return Some(LogsError::NotLeader { leader: None });
            }
            Some(fault) => return Some(LogsError::Storage(fault.clone())),
            None => {}
        }
        if self.replica.is_stranded() {
            return Some(LogsError::Storage(stranded(&self.manifest.name)));
        }
        if self.replica.role() != Role::Leader {
            return Some(LogsError::NotLeader { leader: self.replica.leader().map(|id| id.0) });
        }
        if self.replica.has_ended() {
            return Some(LogsError::NotFound { name: self.manifest.name.clone() });
        }
        let (have, need, all) = self.replica.contact(now);
        if have < need {
            let name = self.manifest.name.clone();
            return Some(LogsError::UnderReplicated { name, have, need, all });
        }
        let is_full = self.shared.is_full.load(Ordering::Relaxed) || self.disk.log.is_waiting();
        is_full.then_some(LogsError::DiskFull)
    }

    /// The error for writers of a log that lost its name when two lists were merged. `known_as` is the
    /// name or id by which they opened it.
    fn closed(&self, known_as: &str) -> Option<LogsError> {
        let Manifest { name, .. } = &*self.manifest;
        lock(&self.shared.names).is_displaced(&self.manifest).then(|| {
            if known_as == name {
                LogsError::Replaced { name: name.clone() }
            } else {
                LogsError::Settings(format!(
                    "the log {name} can only be read: another log has its name now"
                ))
            }
        })
    }

    /// The error for writers while events would go to a file that is gone.
    fn lost_end(&self) -> Option<LogsError> {
        self.disk.log.is_end_lost().then(|| {
            LogsError::Storage(format!(
                "the newest file of the log {0} is missing or cut off on its leader. Try again in a moment. If \
                 no replica has that file, copy the events with \
                 \"log tail {0} --from 0 --end\" before a node restarts",
                self.manifest.name
            ))
        })
    }

    fn propose(
        &mut self,
        now: Instant,
        append: &Append,
        reply: Reply,
    ) -> Result<(), Box<(Reply, LogsError)>> {
        let Append { id, age_ms, at, events, .. } = append;
        let refusal = self.refusal(now);
        let may_read = events.is_empty() && refusal == Some(LogsError::DiskFull);
        if let Some(error) = refusal.filter(|_| !may_read) {
            return Err(Box::new((reply, error)));
        }
        if events.is_empty() {
            return self.ask(reply);
        }
        if let Some(error) = self.closed(&append.log) {
            return Err(Box::new((reply, error)));
        }
        if let Some(error) = self.lost_end() {
            return Err(Box::new((reply, error)));
        }
        if append.is_import {
            return self.import(append, reply);
        }
        let done = match self.disk.done(id, *at) {
            Ok(done) => done,
            Err(error) => return Err(Box::new((reply, error))),
        };
        let window_ms = append.id_window_ms;
        // The window of a repeated attempt began with its first one.
        let counts = |head: &Head| {
            window_ms == 0
                || wall_clock().0.saturating_sub(*age_ms) < head.time.0.saturating_add(window_ms)
        };
        if let Some((entry, head)) = done.filter(|(_, head)| counts(head)) {
            // Appends wait in the order of their entries.
            let at = self.waiting.partition_point(|other| other.entry.index <= entry.index);
            self.waiting.insert(at, PendingAppend { entry, head, is_repeat: true, reply });
            return Ok(());
        }
        let first_try = wall_clock().0.saturating_sub(age_ms + CLOCK_SLACK_MS);
        if *age_ms > 0 && first_try < self.disk.recent.since().0 {
            let text = "the events may have been appended already; read the log to find out";
            return Err(Box::new((reply, LogsError::Uncertain(text.to_owned()))));
        }
        let end = self.disk.tip.end();
        if let Some(asked) = at.filter(|at| *at != end) {
            return Err(Box::new((reply, LogsError::Moved { asked, next: end })));
        }
        let head = self.disk.next_head(*id, events.len() as u64);
        let payload = head.encode(events);
        if let Err(error) = self.disk.quota.check(&self.disk.log, once(payload.len()), Growth::New)
        {
            return Err(Box::new((reply, error)));
        }
        if let Some(entry) = self.replica.propose(now, payload, &mut self.disk) {
            self.waiting.push_back(PendingAppend { entry, head, is_repeat: false, reply });
        }
        Ok(())
    }

    /// Appends an entry without events, which trims the log within an entry.
    fn raise_floor(&mut self, event: u64, reply: Reply) {
        if let Some(error) = self.refusal(self.now()).or_else(|| self.lost_end()) {
            return drop(reply.send(Err(error)));
        }
        let mut head = self.disk.next_head(Default::default(), 0);
        head.floor = head.floor.max(event.min(head.follows));
        let entry = self.replica.propose(self.now(), head.encode(&[]), &mut self.disk);
        self.waiting.extend(entry.map(|entry| PendingAppend {
            entry,
            head,
            is_repeat: false,
            reply,
        }));
    }

    /// Appends whole entries.
    fn import(&mut self, append: &Append, reply: Reply) -> Result<(), Box<(Reply, LogsError)>> {
        let tip = self.disk.tip;
        let mut last = None;
        let checked = match append.at.filter(|at| *at != tip.end()) {
            Some(asked) => Err(LogsError::Moved { asked, next: tip.end() }),
            None => crate::export::check_sequence(tip, &append.events),
        };
        let head = match checked {
            Ok(head) => head,
            Err(error) => return Err(Box::new((reply, error))),
        };
        for payload in &append.events {
            last = self.replica.propose(self.now(), payload.clone(), &mut self.disk);
        }
        self.waiting.extend(last.map(|entry| PendingAppend {
            entry,
            head,
            is_repeat: false,
            reply,
        }));
        Ok(())
    }

    /// Finds out where the log ends, without writing anything.
    fn ask(&mut self, reply: Reply) -> Result<(), Box<(Reply, LogsError)>> {
        let end = next_event(&self.disk.log, self.replica.committed());
        match (end, self.replica.ask(self.now(), &self.disk)) {
            (Err(error), _) => Err(Box::new((reply, error))),
            // It has just begun to lead.
            (Ok(_), None) => {
                let leader = self.replica.leader().map(|id| id.0);
                Err(Box::new((reply, LogsError::NotLeader { leader })))
            }
            (Ok(next), Some(question)) => {
                self.asking.push_back((
                    question,
                    Appended { first: next, next, is_repeat: false },
                    reply,
                ));
                Ok(())
            }
        }
    }

    /// Looks after what has a time of its own: syncs, and events that are too old.
    fn care(&mut self) {
        let now = Clock::now();
        let manifest = self.manifest.clone();
        let settings = &manifest.settings;
        if self.next_sync.is_some_and(|at| at <= now) {
            self.disk.sync();
            self.next_sync = None;
        }
        if settings.sync_ms > 0 && self.next_sync.is_none() && self.disk.is_unsynced() {
            self.next_sync = Some(now + Duration::from_millis(settings.sync_ms));
        }
        if now < self.next_sweep {
            return;
        }
        // At whole seconds, so that many sleeping leaders share one wake-up of the thread.
        let seconds = (now + RETENTION_INTERVAL).duration_since(self.shared.started).as_secs();
        self.next_sweep = self.shared.started + Duration::from_secs(seconds);
        if self.disk.log.is_waiting() {
            self.disk.log.retry();
        }
        if self.shared.is_full.load(Ordering::Relaxed) && self.manifest.members.len() > 1 {
            // Another replica may have free space.
            let now = self.now();
            self.replica.resign(now);
        }
        // Votes may have begun a segment, and entries that were cut off are never reported as written.
        self.disk.quota.count_growth(&self.disk.log);
        self.disk.quota.note_written(u64::MAX);
        // A leader sends refused entries again, unless it has dropped them meanwhile.
        self.quota_fault.take_if(|(at, _)| now.duration_since(*at) > RETENTION_INTERVAL);
        self.note_known();
        if self.replica.role() == Role::Leader {
            self.find_expired();
        }
    }

    /// Looks for the events that the retention drops, unless the last look still holds.
    fn find_expired(&mut self) {
        let names = lock(&self.shared.names);
        // The list may have a longer retention, and a node that has just started has not read it yet.
        if !names.has(&self.manifest.id) {
            return;
        }
        let settings = names.settings_of(&self.manifest);
        drop(names);
        let committed = self.replica.committed();
        let now = earliest_wall_clock();
        let still_holds = self.retention.as_ref().is_some_and(|last| {
            (last.committed, &last.settings) == (committed, &settings) && now < last.holds_until
        });
        if still_holds || [settings.keep_events, settings.keep_bytes, settings.keep_ms] == [0; 3] {
            return;
        }
        let holds_until = UnixMillis(0);
        self.retention =
            Some(RetentionCheck { committed, settings: settings.clone(), holds_until });
        let log = self.disk.log.clone();
        let news = self.news.clone();
        net_task::spawn_blocking(move || {
            if let Ok(expired) = expired(&log, committed, &settings, now) {
                let _ = news.send(ReplicaInput::Expired(expired));
            }
        });
    }

    /// Writes down what the log has, now and then.
    fn note_known(&mut self) {
        let next = self.disk.log.settled();
        if next <= self.known_next {
            return;
        }
        self.known_next = next;
        let dir = self.disk.dir.clone();
        let opening = self.disk.log.opening();
        net_task::spawn_blocking(move || {
            if let Err(error) = files::write_known(&dir, Known { opening, next }) {
                tracing::warn!(target: "net::logs", dir = %dir.display(), %error, "cannot note what a log has");
            }
        });
    }

    /// Does what the replica wants, and answers and shows what has changed.
    pub(super) fn settle(&mut self) {
        loop {
            self.replica.flush(&self.disk);
            let mut is_done = true;
            while let Some(output) = self.replica.poll() {
                is_done = false;
                match output {
                    Output::Send(to, message) => {
                        let mut frame = Vec::with_capacity(16 + message.size_hint());
                        frame.extend_from_slice(&self.id);
                        message.put(&mut frame);
                        self.shared.peers.send(to, frame.into());
                    }
                    Output::Read(to, from) => self.read(to, from),
                }
            }
            if is_done {
                break;
            }
        }
        let broken = self.broken();
        let committed = self.replica.committed();
        if let Some(last) = committed.checked_sub(1) {
            self.disk.log.note_committed(last);
        }
        if self.is_late && !self.replica.is_recovering() {
            self.is_late = false;
            if let Err(error) = files::note_caught_up(&self.disk.dir) {
                self.disk.failure.get_or_insert(error.to_string());
            }
        }
        let is_full = self.shared.is_full.load(Ordering::Relaxed);
        let mut view = view_of(self.now(), &self.replica, &self.disk, &self.manifest, is_full);
        view.quota_fault = self.quota_fault.as_ref().map(|(_, fault)| fault.clone());
        let mut has_other_role = false;
        self.view.send_if_modified(|old| {
            if old.leader == view.leader {
                view.since = old.since;
            }
            let is_new = *old != view;
            has_other_role = old.role != view.role;
            if is_new {
                *old = view;
            }
            is_new
        });
        if has_other_role {
            self.shared.leading.send_modify(|changes| *changes += 1);
        }
        // After the view: a caller whose event is stored finds it there.
        self.answer();
        if let Some(broken) = broken {
            let _ = self.shared.broken.send(broken);
        }
    }

    /// What the store must do about this replica.
    fn broken(&mut self) -> Option<Broken> {
        // A copy that a recovery has left out may have the only trace of lost events. It is never just deleted.
        let is_left_out = self.was_recovered && self.replica.is_replaced();
        if self.replica.has_diverged() || is_left_out && self.disk.log.last().is_some() {
            if self.disk.failure.is_some() {
                return None;
            }
            self.fail("the other replicas have lost events that this one has".to_owned());
            let why = if self.was_recovered {
                QuarantineReason::Recovered
            } else {
                QuarantineReason::Diverged
            };
            return Some(Broken::Differs(self.id, why));
        }
        if !self.is_damaged && self.manifest.members.len() > 1 && self.disk.log.damage().is_some() {
            self.is_damaged = true;
            return Some(Broken::Damaged(self.id));
        }
        if self.replica.is_replaced() && !self.is_over {
            self.is_over = true;
            return Some(Broken::Replaced(self.id));
        }
        None
    }

    /// Reads entries for another replica.
    fn read(&mut self, to: NodeId, from: u64) {
        let range = from..from + MAX_REPLICATED_ENTRIES as u64;
        if self.disk.log.is_in_memory(from)
            && let Ok(entries) = self.disk.log.read(range.clone(), MAX_REPLICATED_BYTES)
        {
            return self.replica.send_entries(to, from, entries, &self.disk);
        }
        let log = self.disk.log.clone();
        let news = self.news.clone();
        net_task::spawn_blocking(move || {
            let news_of_read = match log.read(range, MAX_REPLICATED_BYTES) {
                Ok(entries) => ReplicaInput::Read(to, from, entries),
                Err(error) => ReplicaInput::Failed(format!("cannot read events: {error}")),
            };
            let _ = news.send(news_of_read);
        });
    }

    /// Answers appends that are safe, and all of them if another replica leads now.
    fn answer(&mut self) {
        let is_leader = self.replica.role() == Role::Leader && self.disk.failure.is_none();
        let safe = self.replica.acknowledged();
        let answered = self.replica.answered();
        while let Some((_, end, reply)) =
            self.asking.pop_front_if(|(question, _, _)| !is_leader || *question <= answered)
        {
            let leader = self.replica.leader().map(|id| id.0);
            let _ =
                reply.send(if is_leader { Ok(end) } else { Err(LogsError::NotLeader { leader }) });
        }
        if !is_leader || self.replica.is_over(&self.disk) {
            for reply in self.ending.drain(..) {
                let leader = self.replica.leader().map(|id| id.0);
                let _ = reply.send(is_leader.then_some(()).ok_or(LogsError::NotLeader { leader }));
            }
        }
        while let Some(first) = self.waiting.front() {
            let is_safe = first.entry.index < safe;
            if is_leader && !is_safe {
                break;
            }
            let Some(PendingAppend { entry, head, is_repeat, reply }) = self.waiting.pop_front()
            else {
                break;
            };
            // A repeated append may name an entry that was trimmed since.
            let is_trimmed = self.disk.purged().is_some_and(|last| entry.index <= last.index);
            let is_there = is_trimmed || self.disk.term(entry.index) == Some(entry.term);
            let answer = if is_leader && is_there {
                Ok(Appended { first: head.first, next: head.next(), is_repeat })
            } else {
                Err(LogsError::NotLeader { leader: self.replica.leader().map(|id| id.0) })
            };
            // The caller may have given up.
            let _ = reply.send(answer);
        }
    }
}
