//! Request handlers for schedules.
//!
//! Invariant: a caller reads, replaces and removes a schedule only if it may use the schedule's jobs. In a
//! type that all teams share, only the schedule's team and administrators change or run it.

use std::sync::Arc;

use aspen_api::cluster::{Done, QuotaUsage};
use aspen_api::codec::Wire;
use aspen_api::service::{BoxFuture, Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, Role, Scope, family, invalid};
use aspen_jobs::limits::{MAX_JOB_TAGS, MAX_JOB_TEXT_BYTES};
use aspen_jobs::requests::{Admitted, GetJobStats};
use aspen_jobs::{Tag, Team};
use aspen_jobs_server::limits::{DEFAULT_JOB_STORAGE_BYTES, JOB_EXTRA_PARTS};
use aspen_jobs_server::{JobQuota, check_order_key, stored_bytes};
use aspen_part::Site;
use aspen_schedules::limits::MAX_LISTED_SCHEDULES;
use aspen_schedules::{
    Calendar, GetSchedule, ListSchedules, PauseSchedule, RemoveSchedule, RunSchedule, Schedule,
    SchedulePage, SetSchedule,
};
use aspen_table::Txn;
use prometheus::core::Collector;
use tokio::sync::Mutex;

use crate::limits::{MAX_SCHEDULE_NAME_BYTES, MAX_SCHEDULES};
use crate::metrics::Metrics;
use crate::rows::{self, DATA, FILES, SCHEDULES, Stored};
use crate::runner;

/// Schedules over the store of a node. The lock lets one schedule be set at a time, so that two cannot take the
/// same space.
pub(crate) struct ScheduleService(pub(crate) Site, pub(crate) Arc<Metrics>, pub(crate) Mutex<()>);

type ApiResult<T> = Result<T, ApiError>;

/// Fails if a schedule is another team's, and its type does not show that the caller may use it.
fn check_owner(caller: &Caller, stored: &Stored) -> ApiResult<()> {
    let spec = &stored.schedule.spec;
    if Team::of(caller).may_use(&spec.job_type, &stored.team) {
        return Ok(());
    }
    let text = format!(
        "the schedule {} belongs to {}. Give your own schedule another name, or ask an administrator",
        spec.name, stored.team
    );
    Err(ApiError::new(ErrorCode::Forbidden, text))
}

/// A schedule whose jobs the caller may use.
async fn read(txn: &Txn, caller: &Caller, role: Role, name: &Tag) -> ApiResult<Option<Stored>> {
    match rows::read(txn, name).await? {
        Some(stored) if !caller.may(role, Scope::Jobs, stored.schedule.spec.job_type.as_str()) => {
            let right = aspen_api::NamedRight::least(
                role,
                Scope::Jobs,
                stored.schedule.spec.job_type.as_str(),
            );
            let text = format!(
                "the token does not allow this caller to use the jobs of the schedule {name}: it lacks the \
                 capability {}. All teams share the names of schedules, so give your own schedule another name",
                right.map_or("admin".to_owned(), |it| it.to_string())
            );
            Err(ApiError::new(ErrorCode::Forbidden, text))
        }
        stored => Ok(stored),
    }
}

async fn find(txn: &Txn, caller: &Caller, role: Role, name: &Tag) -> ApiResult<Stored> {
    let missing = || ApiError::new(ErrorCode::NotFound, format!("there is no schedule {name}"));
    let stored = read(txn, caller, role, name).await?.ok_or_else(missing)?;
    if role == Role::Read && stored.team.shows(caller, &stored.schedule.spec.job_type) {
        return Ok(stored);
    }
    check_owner(caller, &stored).map(|()| stored)
}

impl ScheduleService {
    /// The bytes that teams use for these schedules. The capacity follows that of stored jobs.
    async fn sizes(&self, schedules: &[Stored]) -> ApiResult<JobQuota<DEFAULT_JOB_STORAGE_BYTES>> {
        let mut sizes = JobQuota::default();
        let of_jobs = self.0.others.ask(&GetJobStats {}).await?.storage_limit_bytes;
        sizes.set_capacity(of_jobs as usize / JOB_EXTRA_PARTS);
        for row in schedules {
            sizes.count(&row.team, row.bytes as usize, true);
        }
        Ok(sizes)
    }

    async fn all(&self) -> ApiResult<Vec<Stored>> {
        Ok(SCHEDULES.scan().all(&self.0.store).await?.values().collect())
    }

    /// Fails unless a team may store a schedule of so many bytes, in place of one with the same name.
    async fn check_quota(&self, team: &Team, name: &Tag, bytes: u64) -> ApiResult<()> {
        let mut others = self.all().await?;
        let is_new = !others.iter().any(|row| row.schedule.spec.name == *name && row.team == *team);
        others.retain(|row| row.schedule.spec.name != *name);
        let mut counts = JobQuota::<MAX_SCHEDULES>::default();
        for row in &others {
            counts.count(&row.team, 1, true);
        }
        counts.check_count(team, is_new.into(), "schedules", "Remove one first")?;
        let advice = "Remove a schedule, send less data, or ask for a higher --job-storage-mib";
        Ok(self.sizes(&others).await?.check_bytes(team, bytes as usize, "schedules", advice)?)
    }

    async fn set(self: Arc<Self>, caller: Caller, set: SetSchedule) -> ApiResult<Schedule> {
        let spec = &set.spec;
        if spec.name.as_str().len() > MAX_SCHEDULE_NAME_BYTES
            || spec.options.tags.len() >= MAX_JOB_TAGS
        {
            return Err(invalid(format!(
                "a schedule has a name of at most {MAX_SCHEDULE_NAME_BYTES} bytes, and fewer than {MAX_JOB_TAGS} tags"
            )));
        }
        spec.options.validate()?;
        check_order_key(&Team::of(&caller), &spec.options)?;
        let _alone = self.2.lock().await;
        self.0.transactor().run(|txn| self.store(txn, &caller, &set)).await
    }

    async fn store(&self, txn: Txn, caller: &Caller, set: &SetSchedule) -> ApiResult<Schedule> {
        let SetSchedule { spec, data, file } = set;
        let team = Team::of(caller);
        let first_ms = Calendar::new(&spec.when).map_err(invalid)?.after(self.0.member.wall().0);
        let old = read(&txn, caller, Role::Write, &spec.name).await?;
        old.iter().try_for_each(|old| check_owner(caller, old))?;
        let never = || invalid("the schedule has no time in the future");
        let (next_ms, rewound_from_ms) =
            match old.as_ref().filter(|old| old.schedule.spec.when == spec.when) {
                Some(old) => (old.schedule.next_ms, old.rewound_from_ms),
                None => (Some(first_ms.ok_or_else(never)?), 0),
            };
        // The leader may add an error to the row.
        let row_bytes = spec.to_bytes().len() + MAX_JOB_TEXT_BYTES;
        let bytes = (row_bytes + stored_bytes(data) + stored_bytes(file)) as u64;
        if old.as_ref().is_none_or(|old| old.team != team || old.bytes < bytes) {
            self.check_quota(&team, &spec.name, bytes).await?;
        }
        let name = &spec.name;
        let spec = spec.clone();
        let schedule = match old {
            Some(old) => Schedule { spec, next_ms, error: None, ..old.schedule },
            None => {
                let (is_paused, last, runs, skipped, missed, error) = Default::default();
                Schedule { spec, is_paused, next_ms, last, runs, skipped, missed, error }
            }
        };
        let stored = Stored { schedule, rewound_from_ms, team, bytes };
        txn.set(&SCHEDULES, name, &stored);
        txn.set(&DATA, name, data);
        txn.set(&FILES, name, file);
        Ok(stored.schedule)
    }

    async fn get(self: Arc<Self>, caller: Caller, get: GetSchedule) -> ApiResult<Schedule> {
        Ok(find(&self.0.transactor().begin(), &caller, Role::Read, &get.name).await?.schedule)
    }

    async fn list(self: Arc<Self>, caller: Caller, list: ListSchedules) -> ApiResult<SchedulePage> {
        let scan = SCHEDULES.scan().continuing(list.after.as_ref()).limit(MAX_LISTED_SCHEDULES);
        let page = scan.page(&self.0.store).await?;
        let after = page.next.clone();
        let own = page.values().filter(|stored| {
            let job_type = &stored.schedule.spec.job_type;
            caller.may(Role::Read, Scope::Jobs, job_type.as_str())
                && stored.team.shows(&caller, job_type)
        });
        Ok(SchedulePage { schedules: own.map(|stored| stored.schedule).collect(), after })
    }

    async fn pause(self: Arc<Self>, caller: Caller, pause: PauseSchedule) -> ApiResult<Schedule> {
        let caller = &caller;
        let name = &pause.name;
        let now_ms = self.0.member.wall().0;
        let change = |txn| async move {
            let mut stored = find(&txn, caller, Role::Write, name).await?;
            let schedule = &mut stored.schedule;
            if schedule.is_paused && schedule.next_ms.is_some_and(|next_ms| next_ms <= now_ms) {
                let calendar = Calendar::new(&schedule.spec.when).map_err(invalid)?;
                schedule.next_ms = calendar.after(now_ms);
            }
            schedule.is_paused = pause.is_paused;
            txn.set(&SCHEDULES, name, &stored);
            Ok(stored.schedule)
        };
        self.0.transactor().run(change).await
    }

    async fn run(self: Arc<Self>, caller: Caller, run: RunSchedule) -> ApiResult<Admitted> {
        let txn = self.0.transactor().begin();
        let stored = find(&txn, &caller, Role::Write, &run.name).await?;
        let request = caller
            .request_id
            .map(|id| format!("{:032x}{:x}", u128::from_be_bytes(id.client.0), id.counter));
        runner::submit(&self.0, stored.job(&txn, self.0.member.wall().0, request).await?).await
    }

    async fn remove(self: Arc<Self>, caller: Caller, remove: RemoveSchedule) -> ApiResult<Done> {
        let caller = &caller;
        let name = &remove.name;
        let remove = |txn| async move {
            find(&txn, caller, Role::Write, name).await?;
            txn.delete(&SCHEDULES, name);
            txn.delete(&DATA, name);
            txn.delete(&FILES, name);
            Ok(Done {})
        };
        self.0.update(caller.request_id, remove).await
    }
}

impl Service for ScheduleService {
    fn family(&self) -> Family {
        Family { number: family::SCHEDULE, name: "schedules", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, Self::set)
            .on(&self, Self::get)
            .on(&self, Self::list)
            .on(&self, Self::pause)
            .on(&self, Self::run)
            .on(&self, Self::remove)
    }

    fn quotas(&self, only: Option<String>) -> BoxFuture<'_, ApiResult<Vec<QuotaUsage>>> {
        Box::pin(async { Ok(self.sizes(&self.all().await?).await?.report("schedules", only)) })
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let metrics = self.1.clone();
        let member = self.0.member.clone();
        vec![net_metrics::collector("aspen_schedules", move |out| {
            metrics.collect(out, member.wall().0);
        })]
    }
}
