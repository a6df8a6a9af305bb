//! The job workers that the leader knows, and their waiting requests.
//!
//! All this is in the leader's memory alone. After a change of leader, workers ask again.
//!
//! Invariant: a worker has at most one waiting request of each kind; a newer one replaces it.

use std::collections::{BTreeMap, BTreeSet};

use aspen_api::{ApiError, ErrorCode};
use aspen_jobs::limits::MAX_WORKERS;
use aspen_jobs::requests::WorkerInfo;
use aspen_jobs::work::{Attempt, KeepJobs, Stop, TakeJobs, WorkerSpec};
use aspen_jobs::{JobType, Team};
use tokio::sync::oneshot;

use crate::JobQuota;
use crate::engine::{Reply, reply};
use crate::job_table::{AssignedJob, JobTable};

/// Time after its last request for which a worker is known. A worker that lives asks within 20 seconds.
const KNOWN_MS: u64 = 60_000;

type Sender<T> = oneshot::Sender<Result<T, ApiError>>;

/// A request for jobs.
struct TakeRequest {
    /// Its position among all that wait.
    position: u64,
    count: usize,
    sender: Sender<Vec<AssignedJob>>,
}

struct Known {
    spec: WorkerSpec,
    team: Team,
    seen_ms: u64,
    round: u64,
    taker: Option<TakeRequest>,
    heartbeat: Option<(Vec<Attempt>, Sender<Vec<Stop>>)>,
}

/// The known workers, and their waiting requests.
#[derive(Default)]
pub(crate) struct Workers {
    workers: BTreeMap<u64, Known>,
    quota: JobQuota<MAX_WORKERS>,
    /// The positions and ids of the workers that wait for each type. The worker that has waited longest is
    /// first.
    waiting: BTreeMap<JobType, BTreeSet<(u64, u64)>>,
    last_position: u64,
    /// Whether the cluster was restored and is not released yet. No worker gets a job then.
    pub(crate) is_quiet: bool,
    /// The answers of this transaction.
    pub(crate) replies: Vec<Reply>,
}

impl Workers {
    /// Notes that a worker lives. Fails if there is no capacity for it.
    fn meet(&mut self, team: Team, spec: WorkerSpec, now_ms: u64) -> Result<&mut Known, ApiError> {
        if !self.workers.contains_key(&spec.id) {
            if !self.quota.allows(&team, 1) {
                self.forget_lost(now_ms);
            }
            self.quota.acquire(&team, "workers")?;
        }
        let new = || Known {
            spec: spec.clone(),
            team,
            seen_ms: 0,
            round: 0,
            taker: None,
            heartbeat: None,
        };
        let known = self.workers.entry(spec.id).or_insert_with(new);
        // Rights were checked for the types of this request, and jobs are handed out by the known ones.
        if known.spec != spec {
            let text = "a worker with this id has other settings; draw a new id";
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        known.seen_ms = now_ms;
        Ok(known)
    }

    fn forget_lost(&mut self, now_ms: u64) {
        let is_lost = |known: &Known| known.seen_ms.saturating_add(KNOWN_MS) < now_ms;
        let lost = self.workers.iter().filter(|(_, known)| is_lost(known)).map(|(id, _)| *id);
        for id in lost.collect::<Vec<_>>() {
            self.forget(id);
        }
    }

    /// Forgets a worker that has left or is silent. Its jobs end with their leases.
    pub(crate) fn forget(&mut self, worker: u64) {
        self.stop_waiting(worker);
        if let Some(known) = self.workers.remove(&worker) {
            self.quota.count(&known.team, 1, false);
        }
    }

    /// Removes the request for jobs of a worker.
    fn stop_waiting(&mut self, worker: u64) -> Option<TakeRequest> {
        let known = self.workers.get_mut(&worker)?;
        let taker = known.taker.take()?;
        for job_type in known.spec.types() {
            let Some(waiting) = self.waiting.get_mut(job_type) else { continue };
            waiting.remove(&(taker.position, worker));
            if waiting.is_empty() {
                self.waiting.remove(job_type);
            }
        }
        Some(taker)
    }

    /// See [`TakeJobs`].
    pub(crate) fn take(
        &mut self,
        job_table: &mut JobTable,
        team: Team,
        take: TakeJobs,
        sender: Sender<Vec<AssignedJob>>,
    ) {
        let id = take.worker.id;
        let count = take.count as usize;
        let known = match self.meet(team, take.worker, job_table.now_ms) {
            // A late copy of an old request must get nothing, since its worker does not wait for it.
            Ok(known) if take.round < known.round => return drop(sender.send(Ok(Vec::new()))),
            Ok(known) => known,
            Err(error) => return drop(sender.send(Err(error))),
        };
        known.round = take.round;
        let spec = known.spec.clone();
        if let Some(replaced) = self.stop_waiting(id) {
            let _ = replaced.sender.send(Ok(Vec::new()));
        }
        let mut taken = job_table.taken_in(&spec, take.round);
        if taken.is_empty() && take.wait_ms == 0 {
            taken = job_table.take(&spec, take.round, count);
        }
        if count == 0 {
            // A worker's last request asks for no job.
            self.forget(id);
        }
        if !taken.is_empty() || take.wait_ms == 0 || count == 0 {
            return self.replies.push(reply(sender, Ok(taken)));
        }
        self.last_position += 1;
        for job_type in spec.types() {
            self.waiting.entry(job_type.clone()).or_default().insert((self.last_position, id));
        }
        if let Some(known) = self.workers.get_mut(&id) {
            known.taker = Some(TakeRequest { position: self.last_position, count, sender });
        }
    }

    /// See [`KeepJobs`].
    pub(crate) fn keep(
        &mut self,
        job_table: &mut JobTable,
        team: Team,
        keep: KeepJobs,
        sender: Sender<Vec<Stop>>,
    ) {
        let id = keep.worker.id;
        job_table.keep(&keep);
        let stops = job_table.stops(id, &keep.attempts);
        match self.meet(team, keep.worker, job_table.now_ms) {
            Ok(known) if stops.is_empty() && keep.wait_ms > 0 => {
                known.heartbeat = Some((keep.attempts, sender));
            }
            Ok(_) | Err(_) => self.replies.push(reply(sender, Ok(stops))),
        }
    }

    /// The worker that has waited longest among those for which a job is ready.
    fn next_match(&self, job_table: &JobTable) -> Option<u64> {
        if self.is_quiet {
            return None;
        }
        let ready = self.waiting.iter().filter(|(job_type, _)| job_table.has_ready(job_type));
        let firsts = ready.filter_map(|(job_type, waiting)| {
            waiting.iter().find(|(_, worker)| job_table.next_for(*worker, job_type).is_some())
        });
        firsts.min().map(|(_, worker)| *worker)
    }

    /// Whether [`Workers::serve`] has something to do.
    pub(crate) fn has_work(&self, job_table: &JobTable) -> bool {
        self.next_match(job_table).is_some()
    }

    /// Hands ready jobs to waiting workers, as far as the transaction has space, and tells workers what to
    /// stop.
    pub(crate) fn serve(&mut self, job_table: &mut JobTable) {
        while job_table.draft.has_capacity()
            && let Some(worker) = self.next_match(job_table)
            && let Some(taker) = self.stop_waiting(worker)
        {
            if let Some(known) = self.workers.get(&worker).filter(|_| !taker.sender.is_closed()) {
                let taken = job_table.take(&known.spec, known.round, taker.count);
                self.replies.push(reply(taker.sender, Ok(taken)));
            }
        }
        for worker in std::mem::take(&mut job_table.alerted) {
            let heartbeat = self.workers.get_mut(&worker).and_then(|known| known.heartbeat.take());
            if let Some((attempts, sender)) = heartbeat {
                self.replies.push(reply(sender, Ok(job_table.stops(worker, &attempts))));
            }
        }
    }

    /// The workers, by name.
    pub(crate) fn list(&mut self, job_table: &JobTable) -> Vec<WorkerInfo> {
        self.forget_lost(job_table.now_ms);
        let info = |Known { spec, .. }: &Known| WorkerInfo {
            name: spec.name.clone(),
            types: spec.types().cloned().collect(),
            slots: spec.slots,
            sandbox: spec.sandbox.clone(),
            running: job_table.running_at(spec.id) as u32,
        };
        let mut all: Vec<WorkerInfo> = self.workers.values().map(info).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
}
