//! The leader's task that starts the runs of all schedules.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_jobs::requests::{Admission, Admitted, SubmitJobs};
use aspen_jobs::{NewJob, Tag, shortened};
use aspen_part::Site;
use aspen_schedules::{Calendar, Run, Schedule};
use aspen_table::{Txn, Update};
use futures_util::{StreamExt, stream};
use tokio::time::sleep;

use crate::limits::MAX_FIRING_SCHEDULES;
use crate::metrics::{Metrics, Watched};
use crate::rows::{self, SCHEDULES, Stored};

/// Time until a failed run is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// Longest wait for a run, in milliseconds: the clock may be set meanwhile.
const CLOCK_CHECK_MS: u64 = 1_000;

/// Starts runs until it is dropped.
pub(crate) async fn run(site: &Site, metrics: &Metrics) {
    loop {
        follow(site, metrics).await;
    }
}

/// When each schedule is to be looked at.
struct DueTimes<'m>(BTreeMap<Tag, u64>, Watched<'m>);

impl DueTimes<'_> {
    fn note(&mut self, name: Tag, schedule: Option<Schedule>, now_ms: u64) {
        self.1.note(&name, schedule.as_ref());
        let next_ms = schedule.filter(|schedule| !schedule.is_paused).and_then(|schedule| {
            let next_ms = schedule.next_ms?;
            let calendar = Calendar::new(&schedule.spec.when);
            let is_wrong = |calendar: Calendar| calendar.corrected(next_ms, 0, now_ms).0 != next_ms;
            Some(if calendar.is_ok_and(is_wrong) { now_ms } else { next_ms })
        });
        match next_ms {
            Some(next_ms) => self.0.insert(name, next_ms),
            None => self.0.remove(&name),
        };
    }

    /// Starts the runs that are due.
    async fn start_due(&mut self, site: &Site, now_ms: u64) {
        let due = self.0.iter_mut().filter(|(_, next_ms)| **next_ms <= now_ms);
        let due = due.map(|(name, next_ms)| {
            // A run that succeeds changes the row, and with it this time.
            *next_ms = now_ms + RETRY.as_millis() as u64;
            name.clone()
        });
        let start = async |name: Tag| {
            if let Err(error) = start_runs(site, &name).await {
                tracing::info!(schedule = %name, %error, "a run is started later");
            }
        };
        let due = stream::iter(due.collect::<Vec<_>>());
        due.for_each_concurrent(MAX_FIRING_SCHEDULES, start).await;
    }
}

/// Reads all schedules, and then waits for their times and for changes. Returns if the clock is set back.
async fn follow(site: &Site, metrics: &Metrics) {
    let mut due_times = DueTimes(BTreeMap::new(), metrics.watch());
    let mut watch = SCHEDULES.watch(&site.store);
    let mut now_ms = site.member.wall().0;
    loop {
        let next_ms = due_times.0.values().min();
        let wait_ms = next_ms.map(|next_ms| next_ms.saturating_sub(site.member.wall().0));
        let due = sleep(Duration::from_millis(wait_ms.unwrap_or(0).min(CLOCK_CHECK_MS)));
        let update = tokio::select! {
            biased;
            update = watch.next() => Some(update),
            () = due, if wait_ms.is_some() => None,
        };
        let last_ms = std::mem::replace(&mut now_ms, site.member.wall().0);
        if last_ms > now_ms.saturating_add(CLOCK_CHECK_MS) {
            return;
        }
        match update {
            Some(Update::Reset) => {
                drop(due_times);
                due_times = DueTimes(BTreeMap::new(), metrics.watch());
            }
            Some(Update::Rows(rows)) => {
                for (name, row) in rows {
                    due_times.note(name, row.map(|row| row.value.schedule), now_ms);
                }
            }
            Some(Update::Failed(error)) => tracing::debug!(%error, "cannot read the schedules"),
            Some(Update::Current(_)) | None => due_times.start_due(site, now_ms).await,
        }
    }
}

/// Submits the jobs of a schedule that are due, and stores what became of them.
async fn start_runs(site: &Site, name: &Tag) -> Result<(), ApiError> {
    let txn = site.transactor().begin();
    let Some(stored) = rows::read(&txn, name).await? else { return Ok(()) };
    let (next_ms, rewound_from_ms) = corrected(&stored, site.member.wall().0);
    let schedule = match advanced(site, &txn, &stored, next_ms).await {
        Ok(schedule) => schedule,
        // These last, so that users need to see them.
        Err(error)
            if matches!(
                error.code,
                ErrorCode::RateLimited
                    | ErrorCode::InvalidRequest
                    | ErrorCode::DiskFull
                    | ErrorCode::QuotaExceeded
            ) =>
        {
            Schedule { next_ms, error: Some(shortened(error.message)), ..stored.schedule.clone() }
        }
        Err(error) => return Err(error),
    };
    if schedule != stored.schedule {
        // If a user has changed the schedule meanwhile, it is looked at again.
        txn.set(&SCHEDULES, name, &Stored { schedule, rewound_from_ms, ..stored });
        txn.allow_on_full_disk();
        txn.commit().await?;
    }
    Ok(())
}

/// The next run of a schedule and its `rewound_from_ms`, after jumps of the clock.
fn corrected(stored: &Stored, now_ms: u64) -> (Option<u64>, u64) {
    let (Ok(calendar), Some(next_ms)) =
        (Calendar::new(&stored.schedule.spec.when), stored.schedule.next_ms)
    else {
        return (stored.schedule.next_ms, 0);
    };
    let (next_ms, rewound_from_ms) = calendar.corrected(next_ms, stored.rewound_from_ms, now_ms);
    (Some(next_ms), rewound_from_ms)
}

/// The schedule after its due runs were submitted.
async fn advanced(
    site: &Site,
    txn: &Txn,
    stored: &Stored,
    next_ms: Option<u64>,
) -> Result<Schedule, ApiError> {
    let mut schedule = stored.schedule.clone();
    let Some(next_ms) = next_ms.filter(|_| !schedule.is_paused) else {
        return Ok(schedule);
    };
    let calendar = Calendar::new(&schedule.spec.when);
    let calendar = calendar.map_err(|text| ApiError::new(ErrorCode::InvalidRequest, text))?;
    let due = calendar.due(next_ms, site.member.wall().0, schedule.spec.missed);
    // Runs that are made up for wait for each other, or only the first would run.
    let is_backlog = due.runs.len() > 1;
    for time_ms in due.runs {
        let mut job = stored.job(txn, time_ms, Some(time_ms.to_string())).await?;
        job.should_skip_if_busy &= !is_backlog;
        let Admitted { id, admission } = submit(site, job).await?;
        match admission {
            Admission::Skipped => schedule.skipped += 1,
            Admission::Created | Admission::Duplicate => {
                (schedule.runs, schedule.last) =
                    (schedule.runs + 1, Some(Run { time_ms, job: id }));
            }
        }
    }
    Ok(Schedule {
        next_ms: due.next_ms,
        missed: schedule.missed + due.missed,
        error: None,
        ..schedule
    })
}

pub(crate) async fn submit(site: &Site, job: NewJob) -> Result<Admitted, ApiError> {
    let mut submitted = site.others.ask(&SubmitJobs { jobs: vec![job] }).await?;
    submitted
        .jobs
        .pop()
        .ok_or_else(|| ApiError::new(ErrorCode::InternalError, "the answer has no job"))
}
