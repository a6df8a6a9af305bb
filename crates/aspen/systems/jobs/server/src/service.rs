//! Routes the API requests about jobs to their handlers.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use aspen_api::cluster::{Done, HealthReason, QuotaUsage};
use aspen_api::codec::Wire;
use aspen_api::service::{BoxFuture, Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, HOOK_JOBS, Key, Role, Scope, family, invalid};
use aspen_jobs::limits::{
    MAX_JOB_DEPENDENCIES, MAX_JOB_LEASE, MAX_JOB_REQUEST_BYTES, MAX_WORKER_SLOTS, MIN_JOB_LEASE,
};
use aspen_jobs::requests::{
    CancelJob, CancelJobs, Cancelled, CheckSubmit, GetJob, GetJobStats, JobDetails, JobLog,
    JobPage, JobStats, ListJobs, ReadJobLog, RemoveJob, RetryJob, SetJobRules, SubmitJobs,
    Submitted,
};
use aspen_jobs::work::{
    Assignment, Assignments, FinishJob, KeepJobs, Receipt, ReportJob, Reported, ReserveJobBytes,
    Stops, TakeJobs, WorkerSpec,
};
use aspen_jobs::{Job, JobId, JobType, NewJob, Rules, Team};
use aspen_part::Site;
use aspen_table::Hex;
use bytes::Bytes;
use net_types::lock;
use prometheus::core::Collector;
use tokio::sync::oneshot;

use crate::engine::{Engine, interrupted};
use crate::job_table::{AssignedJob, JobTable};
use crate::limits::MAX_COUNTED_JOB_BLOB_BYTES;
use crate::rows::{self, ANSWERS, DATA, FILES, KEYS, OPEN};
use crate::{indexes, reads, rights};

/// Jobs over the store of a node.
pub(crate) struct JobService {
    pub(crate) site: Site,
    pub(crate) engine: Arc<Engine>,
    pub(crate) keeps_logs_in_rows: bool,
    /// When storing the blob of a log last took too long.
    pub(crate) slow_upload: Mutex<Option<tokio::time::Instant>>,
}

type ApiResult<T> = Result<T, ApiError>;

/// What a request does to its team's quotas.
#[derive(Clone, Copy)]
enum Effect {
    /// It fails if the team has no capacity for its answer.
    UsesQuota,
    /// It is the way out of a full quota, so it also works if its answer cannot be kept.
    FreesQuota,
}

/// The team of a worker. Only an administrator works for hooks.
fn team_of(caller: &Caller, job_type: Option<&JobType>) -> Team {
    let hook = job_type.and_then(|job_type| job_type.as_str().strip_prefix(HOOK_JOBS));
    hook.map_or_else(|| Team::of(caller), |name| Team::Hook { name: name.to_owned() })
}

/// The team that pays for the jobs of a submit.
fn payer(caller: &Caller, jobs: &[NewJob]) -> ApiResult<Team> {
    let own = Team::of(caller);
    let named = jobs.first().and_then(|job| job.team.as_ref());
    if jobs.iter().any(|job| job.team.as_ref() != named) {
        return Err(invalid("the jobs of one request belong to one team"));
    }
    match named {
        Some(team) if caller.team.is_some() && *team != own => Err(ApiError::new(
            ErrorCode::Forbidden,
            "only an administrator submits for another team",
        )),
        named => Ok(named.cloned().unwrap_or(own)),
    }
}

fn check(worker: &WorkerSpec) -> ApiResult<()> {
    let leases = MIN_JOB_LEASE.as_millis()..=MAX_JOB_LEASE.as_millis();
    if !leases.contains(&worker.lease_ms.into()) {
        return Err(invalid("the lease of a worker lasts from one second to one hour"));
    }
    if worker.offers.is_empty() || !(1..=MAX_WORKER_SLOTS).contains(&(worker.slots as usize)) {
        return Err(invalid(format!("a worker needs a type, and 1 to {MAX_WORKER_SLOTS} slots")));
    }
    worker.offers.iter().try_for_each(|offer| offer.policy.validate())?;
    if worker.name.contains(char::is_control) {
        Err(invalid("the name of a worker has no control characters"))
    } else {
        Ok(())
    }
}

/// A client repeats a read only after an error that says so.
pub(crate) fn repeatable(error: ApiError) -> ApiError {
    if error.code == ErrorCode::Timeout {
        ApiError::new(ErrorCode::ServiceUnavailable, error.message)
    } else {
        error
    }
}

impl JobService {
    pub(crate) fn new(site: Site, keeps_logs_in_rows: bool) -> Self {
        Self { site, keeps_logs_in_rows, engine: Arc::default(), slow_upload: Mutex::default() }
    }

    /// Applies a change once, however often the caller repeats its request.
    async fn once<T: Wire + Send + Sync + 'static>(
        &self,
        (caller, team): (&Caller, Team),
        effect: Effect,
        mut reads: Vec<Key>,
        change: impl FnOnce(&mut JobTable, &Team) -> ApiResult<T> + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let key = caller.request_id.map(rows::request);
        reads.extend(key.as_ref().map(|key| rows::key(&ANSWERS, key)));
        let own = team.clone();
        let apply = move |job_table: &mut JobTable, _: &mut _| {
            let Some(key) = key else { return change(job_table, &own) };
            if let Some(first) = job_table.draft.get(&ANSWERS, &key)? {
                return Ok(T::from_newer(first)?);
            }
            match (job_table.ensure_answer(&own), effect) {
                (Err(_), Effect::FreesQuota) => return change(job_table, &own),
                (capacity_check, _) => capacity_check?,
            }
            let answer = change(job_table, &own)?;
            let bytes = job_table.draft.keep_answer(&key, &answer);
            job_table.count_answer(&own, bytes);
            Ok(answer)
        };
        self.engine.ask(team, reads, apply).await
    }

    /// Checks all that needs no job table. Returns the team of the jobs, and the rows that they need.
    async fn validate(&self, caller: &Caller, jobs: &[NewJob]) -> ApiResult<(Team, Vec<Key>)> {
        let bytes: usize = jobs.iter().map(|job| job.data.len() + job.file.len()).sum();
        let awaited: Vec<&JobId> = jobs.iter().flat_map(|job| &job.after).collect();
        if bytes > MAX_JOB_REQUEST_BYTES || awaited.len() > MAX_JOB_DEPENDENCIES {
            let text = format!(
                "one request submits at most {MAX_JOB_REQUEST_BYTES} bytes and {MAX_JOB_DEPENDENCIES} \
                 dependencies; send fewer jobs at once"
            );
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        let own = Team::of(caller);
        let mut named = jobs.iter().filter_map(|job| job.idempotency_key.as_deref());
        named.try_for_each(|key| rights::check_key(&own, key))?;
        jobs.iter().try_for_each(|job| job.options.validate())?;
        jobs.iter().try_for_each(|job| rights::check_order_key(&own, &job.options))?;
        let team = payer(caller, jobs)?;
        if !awaited.is_empty() {
            reads::find_all(&self.site.store, &own, &awaited).await?;
        }
        let keys = jobs.iter().filter_map(|job| {
            let key = rows::idempotency(&job.job_type, &team, job.idempotency_key.as_ref()?);
            Some(rows::key(&KEYS, &key))
        });
        let lines = jobs.iter().filter_map(|job| indexes::busy_key(&team, job));
        let awaited = awaited.iter().map(|id| rows::key(&OPEN, &Hex(id.number)));
        let keys = keys.chain(lines).chain(awaited).collect();
        Ok((team, keys))
    }

    async fn check_submit(
        self: Arc<Self>,
        caller: Caller,
        check: CheckSubmit,
    ) -> ApiResult<Submitted> {
        let CheckSubmit { job, value_bytes } = check;
        let (team, keys) = self.validate(&caller, std::slice::from_ref(&job)).await?;
        self.site.member.check_disk_space()?;
        let bytes = value_bytes.min(2 * u64::from(MAX_COUNTED_JOB_BLOB_BYTES)) as usize;
        let stand_in = self.engine.ask(team.clone(), keys, move |job_table, _| {
            job_table.check_submit(&team, &job, bytes)
        });
        Ok(Submitted { jobs: stand_in.await.map_err(repeatable)?.into_iter().collect() })
    }

    async fn submit(self: Arc<Self>, caller: Caller, submit: SubmitJobs) -> ApiResult<Submitted> {
        let jobs = submit.jobs;
        let (team, keys) = self.validate(&caller, &jobs).await?;
        let capacity_check = self.site.member.check_disk_space();
        self.once((&caller, team), Effect::UsesQuota, keys, |job_table, team| {
            Ok(Submitted { jobs: capacity_check.and_then(|()| job_table.submit(team, jobs))? })
        })
        .await
    }

    async fn get(self: Arc<Self>, caller: Caller, get: GetJob) -> ApiResult<JobDetails> {
        reads::get(&self.site.store, &Team::reading(&caller, &get.id.job_type), get, || {
            self.site.member.wall().0
        })
        .await
    }

    async fn list(self: Arc<Self>, caller: Caller, list: ListJobs) -> ApiResult<JobPage> {
        reads::list(&self.site.store, &caller, list, self.site.member.wall().0).await
    }

    async fn log(self: Arc<Self>, caller: Caller, read: ReadJobLog) -> ApiResult<JobLog> {
        self.read_output(Team::reading(&caller, &read.id.job_type), read).await
    }

    async fn cancel(self: Arc<Self>, caller: Caller, cancel: CancelJob) -> ApiResult<Job> {
        let reads = rows::row_keys(cancel.id.number).into();
        let apply = move |job_table: &mut JobTable, team: &Team| {
            job_table.ensure_owner(team, &cancel.id)?;
            job_table.cancel(&cancel.id, cancel.reason)
        };
        self.once((&caller, Team::of(&caller)), Effect::FreesQuota, reads, apply).await
    }

    async fn cancel_many(
        self: Arc<Self>,
        caller: Caller,
        cancel: CancelJobs,
    ) -> ApiResult<Cancelled> {
        if cancel.status.is_final() {
            return Err(invalid("only unfinished jobs can be cancelled; choose another status"));
        }
        let now_ms = self.site.member.wall().0;
        let found = reads::to_cancel(&self.site.store, &caller, &cancel, now_ms).await?;
        if cancel.is_dry_run {
            return Ok(found.1);
        }
        let reads = found.0.iter().map(|number| rows::key(&OPEN, &Hex(*number))).collect();
        let own = caller.clone();
        let apply = move |job_table: &mut JobTable, _: &Team| {
            Ok(job_table.cancel_many(&own, &cancel, found))
        };
        self.once((&caller, Team::of(&caller)), Effect::FreesQuota, reads, apply).await
    }

    async fn set_rules(self: Arc<Self>, caller: Caller, set: SetJobRules) -> ApiResult<Rules> {
        set.all.iter().chain(&set.per_key).try_for_each(|limit| limit.validate())?;
        rights::check_rules(&Team::of(&caller), &set)?;
        let apply = move |job_table: &mut JobTable, team: &Team| job_table.set_rules(team, &set);
        self.once((&caller, Team::of(&caller)), Effect::UsesQuota, Vec::new(), apply).await
    }

    async fn retry(self: Arc<Self>, caller: Caller, RetryJob { id }: RetryJob) -> ApiResult<Job> {
        let team = Team::of(&caller);
        let after = reads::find(&self.site.store, &team, &id, 0, |_| true).await?.row.job.after;
        let reads = after.iter().chain([&id]).flat_map(|id| rows::row_keys(id.number)).collect();
        self.once((&caller, team), Effect::UsesQuota, reads, move |job_table, team| {
            job_table.retry(team, &id)
        })
        .await
    }

    async fn remove(
        self: Arc<Self>,
        caller: Caller,
        RemoveJob { id }: RemoveJob,
    ) -> ApiResult<Done> {
        let reads = rows::row_keys(id.number).into();
        let apply = move |job_table: &mut JobTable, team: &Team| {
            job_table.ensure_owner(team, &id)?;
            job_table.remove(&id, u64::MAX).map(|()| Done {})
        };
        self.once((&caller, Team::of(&caller)), Effect::FreesQuota, reads, apply).await
    }

    async fn stats(self: Arc<Self>, caller: Caller, _: GetJobStats) -> ApiResult<JobStats> {
        let stats = self.engine.ask(Team::of(&caller), Vec::new(), move |job_table, workers| {
            let types = job_table.counts().collect();
            let workers = workers.list(job_table);
            Ok(JobStats { types, workers, storage_limit_bytes: job_table.storage_limit() as u64 })
        });
        let mut stats = stats.await.map_err(repeatable)?;
        stats.types.retain(|counts| caller.may(Role::Read, Scope::Jobs, counts.job_type.as_str()));
        stats.workers.retain_mut(|worker| {
            worker.types.retain(|job_type| caller.may(Role::Read, Scope::Jobs, job_type.as_str()));
            !worker.types.is_empty()
        });
        Ok(stats)
    }

    /// Waits for the answer to a worker. Returns nothing once `wait_ms` have passed, unless that is 0. A worker
    /// that falls silent is forgotten, so that no job goes to a process that was killed.
    async fn wait<T: Default>(
        &self,
        (caller, worker): (&Caller, u64),
        wait_ms: u64,
        answer: oneshot::Receiver<ApiResult<T>>,
    ) -> ApiResult<T> {
        let silence = async {
            match caller.origin {
                Origin::Mesh(peer) => self.site.mesh.silence(peer.node_id()).await,
                Origin::Process | Origin::Listener(_) => pending().await,
            }
        };
        tokio::select! {
            biased;
            answer = answer => answer.unwrap_or_else(|_| Err(interrupted(false))),
            () = tokio::time::sleep(reads::wait(wait_ms)), if wait_ms > 0 => Ok(T::default()),
            () = silence => {
                self.engine.send(Team::of(caller), Vec::new(), move |_, workers| workers.forget(worker))?;
                Ok(T::default())
            }
        }
    }

    async fn take(self: Arc<Self>, caller: Caller, take: TakeJobs) -> ApiResult<Assignments> {
        check(&take.worker)?;
        let (sender, answer) = oneshot::channel();
        let id = take.worker.id;
        let wait_ms = take.wait_ms;
        let team = team_of(&caller, take.worker.types().next());
        self.engine.send(team.clone(), Vec::new(), move |job_table, workers| {
            workers.take(job_table, team, take, sender);
        })?;
        let taken = self.wait((&caller, id), wait_ms, answer).await?;
        for AssignedJob { job, .. } in &taken {
            if let Some(parent) = &job.options.traceparent {
                let due = UNIX_EPOCH + Duration::from_millis(job.due_ms.max(job.created_ms));
                net_node::spans::record(
                    parent,
                    format!("wait for worker {}", job.id.job_type),
                    due,
                    None,
                );
            }
        }
        Ok(Assignments { jobs: self.with_values(taken).await? })
    }

    /// Adds their data and files to jobs.
    async fn with_values(&self, taken: Vec<AssignedJob>) -> ApiResult<Vec<Assignment>> {
        let keys = taken.iter().flat_map(|taken| {
            let key = |table| rows::key(table, &Hex(taken.job.id.number));
            [taken.has_data.then(|| key(&DATA)), taken.has_file.then(|| key(&FILES))]
        });
        let mut values = reads::values(&self.site.store, keys.flatten().collect(), None).await?;
        values.reverse();
        // A value is missing if this node has ceased to lead. The worker must not run the job without it.
        let mut next = |has_value: bool| {
            if has_value {
                values.pop().flatten().ok_or_else(|| interrupted(false))
            } else {
                Ok(Bytes::new())
            }
        };
        let assign = |AssignedJob { job, policy, team, keeps_slot, has_data, has_file }| {
            let data = next(has_data)?;
            let file = next(has_file)?;
            Ok(Assignment { job, data, file, policy, team, keeps_slot })
        };
        taken.into_iter().map(assign).collect()
    }

    async fn keep(self: Arc<Self>, caller: Caller, keep: KeepJobs) -> ApiResult<Stops> {
        check(&keep.worker)?;
        let (sender, answer) = oneshot::channel();
        let id = keep.worker.id;
        let wait_ms = keep.wait_ms;
        let team = team_of(&caller, keep.worker.types().next());
        self.engine.send(team.clone(), Vec::new(), move |job_table, workers| {
            workers.keep(job_table, team, keep, sender);
        })?;
        Ok(Stops { stops: self.wait((&caller, id), wait_ms, answer).await.map_err(repeatable)? })
    }

    async fn report(self: Arc<Self>, caller: Caller, report: ReportJob) -> ApiResult<Reported> {
        self.site.member.check_disk_space()?;
        self.take_output(Team::of(&caller), report).await
    }

    async fn reserve(
        self: Arc<Self>,
        caller: Caller,
        reserve: ReserveJobBytes,
    ) -> ApiResult<Receipt> {
        let apply = move |job_table: &mut JobTable, _: &mut _| job_table.reserve(&reserve);
        Ok(Receipt { is_accepted: self.engine.ask(Team::of(&caller), Vec::new(), apply).await? })
    }

    async fn finish(self: Arc<Self>, caller: Caller, finish: FinishJob) -> ApiResult<Receipt> {
        let attempt = finish.attempt.clone();
        let team = team_of(&caller, Some(&attempt.id.job_type));
        if self.engine.ask(team, Vec::new(), |job_table, _| Ok(job_table.finish(finish))).await? {
            return Ok(Receipt { is_accepted: true });
        }
        // The request may be a repetition. A worker runs the jobs of all teams.
        match reads::find(&self.site.store, &Team::Administrators {}, &attempt.id, 0, |_| true)
            .await
        {
            Ok(found) => Ok(Receipt { is_accepted: found.row.finished_attempt == attempt.number }),
            Err(error) if error.code == ErrorCode::NotFound => Ok(Receipt { is_accepted: false }),
            Err(error) => Err(error),
        }
    }
}

impl Service for JobService {
    fn family(&self) -> Family {
        Family { number: family::JOB, name: "jobs", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, Self::submit)
            .on(&self, Self::check_submit)
            .on(&self, Self::get)
            .on(&self, Self::list)
            .on(&self, Self::log)
            .on(&self, Self::cancel)
            .on(&self, Self::retry)
            .on(&self, Self::remove)
            .on(&self, Self::stats)
            .on(&self, Self::cancel_many)
            .on(&self, Self::set_rules)
            .on(&self, Self::take)
            .on(&self, Self::keep)
            .on(&self, Self::report)
            .on(&self, Self::reserve)
            .on(&self, Self::finish)
    }

    fn quotas(&self, only: Option<String>) -> BoxFuture<'_, ApiResult<Vec<QuotaUsage>>> {
        let team = only.clone().map_or(Team::Administrators {}, |name| Team::Named { name });
        let report = move |job_table: &mut JobTable, _: &mut _| Ok(job_table.storage_report(only));
        Box::pin(self.engine.ask(team, Vec::new(), report))
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        let text = lock(&self.engine.snapshot).quota_warning.clone();
        let text = text.filter(|_| self.engine.is_running());
        text.map(|text| HealthReason { prevents: None, text }).into_iter().collect()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let engine = self.engine.clone();
        let member = self.site.member.clone();
        vec![net_metrics::collector("aspen_jobs", move |families| {
            if engine.is_running() {
                lock(&engine.snapshot).collect(families, member.wall().0);
            }
        })]
    }
}
