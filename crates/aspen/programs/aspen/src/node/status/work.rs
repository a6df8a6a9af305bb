//! Asks the leader for the jobs, schedules and hooks in the cluster's status report. The leader is asked.

use aspen_api::ApiError;
use aspen_api::service::Services;
use aspen_api::status::{HookStatus, JobTypeStatus, ScheduleStatus, WorkStatus};
use aspen_hooks::requests::ListHooks;
use aspen_jobs::JobStatus;
use aspen_jobs::requests::{GetJobStats, TypeCounts};
use aspen_schedules::{ListSchedules, Schedule};

/// Maximum number of rows of each list.
const MAX_LISTED: usize = 50;

pub(super) async fn work(own: &Services, now_ms: u64) -> Result<WorkStatus, ApiError> {
    let (stats, page, list) = tokio::try_join!(
        own.call(None, GetJobStats {}),
        own.call(None, ListSchedules::default()),
        own.call(None, ListHooks {}),
    )?;
    let jobs = |counts: &TypeCounts| JobTypeStatus {
        name: counts.job_type.to_string(),
        workers: stats
            .workers
            .iter()
            .filter(|worker| worker.types.contains(&counts.job_type))
            .count() as u64,
        pending: counts.of(JobStatus::Pending),
        delayed: [JobStatus::Scheduled, JobStatus::Waiting, JobStatus::Retrying]
            .map(|of| counts.of(of))
            .iter()
            .sum(),
        running: counts.of(JobStatus::Running),
        completed: counts.of(JobStatus::Completed),
        failed: counts.of(JobStatus::Failed),
    };
    let schedule = |schedule: &Schedule| ScheduleStatus {
        name: schedule.spec.name.to_string(),
        when: schedule.spec.when.to_string(),
        next_in_ms: schedule
            .next_ms
            .filter(|_| !schedule.is_paused)
            .map(|next_ms| next_ms.saturating_sub(now_ms)),
        last_job: schedule.last.as_ref().map(|run| run.job.to_string()),
        problem: schedule.error.clone(),
    };
    let hooks = list.hooks.iter().take(MAX_LISTED).map(|status| HookStatus {
        name: status.hook.name.to_string(),
        source: status.hook.source.to_string(),
        target: status.hook.target.summary(),
        events: status.event_count,
        problem: status.problem.clone().or_else(|| status.last_error.clone()),
    });
    Ok(WorkStatus {
        jobs: stats.types.iter().take(MAX_LISTED).map(jobs).collect(),
        schedules: page.schedules.iter().take(MAX_LISTED).map(schedule).collect(),
        hooks: hooks.collect(),
        has_more: stats.types.len().max(page.schedules.len()).max(list.hooks.len()) > MAX_LISTED,
    })
}
