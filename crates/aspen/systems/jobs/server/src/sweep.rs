//! Removes finished jobs after their retention time, or earlier if their hook is short of quota.

use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, UnixMillis};
use aspen_jobs::{Job, JobStatus, Team};
use aspen_table::Hex;

use crate::Settings;
use crate::rows;
use crate::service::JobService;

/// The shortest and the longest time between two sweeps.
const INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Jobs that are read, and removed, at once.
const PAGE: usize = 100;

/// Sweeps now and then, until it is dropped.
pub(crate) async fn run(service: &JobService, settings: &Settings) {
    let shortest = settings.job_retention.min(settings.failed_job_retention);
    loop {
        let before = service.site.member.wall();
        tokio::time::sleep(shortest.clamp(INTERVALS.0, INTERVALS.1)).await;
        // The earlier of two readings, so that a short jump of the clock removes nothing early.
        let now = before.min(service.site.member.wall());
        for status in JobStatus::FINAL {
            let retention = if status == JobStatus::Failed {
                settings.failed_job_retention
            } else {
                settings.job_retention
            };
            if let Err(error) = sweep(service, status, retention, now).await {
                tracing::info!(%error, "old jobs are removed later");
            }
        }
    }
}

/// Removes the oldest jobs of hooks that are short of capacity, until it is dropped.
pub(crate) async fn trim_hooks(service: &JobService) {
    loop {
        service.engine.hook_is_tight.notified().await;
        if let Err(error) = trim(service).await {
            tracing::info!(%error, "old jobs of hooks are removed later");
            tokio::time::sleep(INTERVALS.0).await;
        }
    }
}

/// Searches one page for each hook, so that no hook waits for the long search of another.
async fn trim(service: &JobService) -> Result<(), ApiError> {
    let engine = &service.engine;
    let admins = || Team::Administrators {};
    for (team, from) in
        engine.ask(admins(), Vec::new(), |job_table, _| Ok(job_table.begin_trim())).await?
    {
        let mut ids = Vec::new();
        let mut end = u64::MAX;
        for status in [JobStatus::Completed, JobStatus::Cancelled] {
            let scan = rows::jobs(status).scan().from(&Hex(from)).limit(4 * PAGE);
            let page = scan.page(&service.site.store).await?;
            end = page.next.map_or(end, |Hex(last)| end.min(last + 1));
            ids.extend(page.values().filter(|row| row.team == team).map(|row| row.job.id));
        }
        ids.sort_unstable_by_key(|id| id.number);
        end = ids.get(PAGE).map_or(end, |id| end.min(id.number));
        for id in ids.into_iter().filter(|id| id.number < end) {
            let team = team.clone();
            let reads = rows::row_keys(id.number).into();
            engine.send(admins(), reads, move |job_table, _| job_table.trim(&team, &id))?;
        }
        let finish = move |job_table: &mut crate::job_table::JobTable, _: &mut _| {
            job_table.end_trim(&team, end);
            Ok(())
        };
        engine.ask(admins(), Vec::new(), finish).await?;
    }
    Ok(())
}

async fn sweep(
    service: &JobService,
    status: JobStatus,
    retention: Duration,
    now: UnixMillis,
) -> Result<(), ApiError> {
    let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
    let old_ms = now.0.saturating_sub(retention_ms);
    let mut first = 0;
    loop {
        let scan = rows::jobs(status).scan().from(&Hex(first)).consistency(Consistency::Stale);
        let rows = scan.limit(PAGE).page(&service.site.store).await?.values();
        // Numbers rise with the time of the submit, and a job finishes after that. A job from the future
        // was submitted while the clock was wrong, and says nothing about later jobs.
        let is_young = |job: &Job| (old_ms + 1..=now.0).contains(&job.created_ms);
        let jobs: Vec<_> = rows.map(|row| row.job).take_while(|job| !is_young(job)).collect();
        let Some(last) = jobs.last() else { return Ok(()) };
        first = last.id.number + 1;
        for job in jobs.into_iter().filter(|job| job.finished_ms <= Some(old_ms)) {
            // It fails if a user has retried or removed the job meanwhile.
            service.engine.send(
                Team::Administrators {},
                rows::row_keys(job.id.number).into(),
                move |job_table, _| {
                    let _ = job_table.remove(&job.id, old_ms);
                },
            )?;
        }
        // The next page follows once this one is stored.
        service.engine.ask(Team::Administrators {}, Vec::new(), |_, _| Ok(())).await?;
    }
}
