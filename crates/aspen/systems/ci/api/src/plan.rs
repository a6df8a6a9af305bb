//! The planner: given a run and the states of its jobs, what happens next.
//!
//! It changes only jobs that wait for other jobs, and the run's summary. Its caller submits the jobs that have
//! become queued, and writes down what the workers do with them.
//!
//! Invariant: a run ends only after all its jobs have ended.

use aspen_api::record;

use crate::limits::{MAX_QUEUE_MS, MAX_RUN_NOTE_BYTES};
use crate::pipeline::order;
use crate::{JobSpec, JobState, Pipeline, Run, RunJob, RunStatus, RunSummary, cut};

/// The start of the note of a job that is not meant for the ref of its run.
const LEFT_OUT: &str = "\"when\" leaves it out";

record! {
    /// Why a run is to end early.
    pub struct Stop {
        /// The status that it gets.
        pub status: RunStatus,
        /// Its note.
        pub note: String [MAX_RUN_NOTE_BYTES],
    }
}

impl JobSpec {
    /// Whether its pool is only for runs that get secrets: `trusted`, or `trusted-` and more. Other runs could
    /// read the secrets of the jobs beside them.
    pub fn has_trusted_pool(&self) -> bool {
        self.pool.as_ref().is_some_and(|pool| pool == "trusted" || pool.starts_with("trusted-"))
    }

    /// The note of the job while it is queued.
    pub fn queue_note(&self) -> String {
        let pool = self.pool.as_ref().map(|pool| format!(" --pool {pool}")).unwrap_or_default();
        format!(
            "waiting for a free worker; start one with: aspen job worker start --allow-shell{pool}"
        )
    }
}

impl Pipeline {
    /// The jobs of a new run. All jobs wait, except the jobs that `when` excludes.
    pub fn first_jobs(&self, run: &RunSummary) -> Vec<RunJob> {
        let job = |(spec, is_left_out): (&JobSpec, bool)| RunJob {
            stage: spec.stage.clone(),
            name: spec.name.clone(),
            state: if is_left_out { JobState::Skipped } else { JobState::Waiting },
            note: is_left_out
                .then(|| cut(format!("{LEFT_OUT} for {}", run.target()), MAX_RUN_NOTE_BYTES)),
            allow_failure: spec.allow_failure,
            lacks_secrets: !is_left_out
                && !run.is_trusted
                && (!spec.secrets.is_empty() || spec.has_trusted_pool()),
            attempts: 0,
            worker: None,
            started_ms: None,
            finished_ms: None,
            artifact: None,
        };
        self.jobs.iter().zip(self.left_out(&run.ref_name, run.patch.is_some())).map(job).collect()
    }

    /// When an unfinished run is stopped, in Unix milliseconds, and why.
    pub fn deadline(&self, run: &RunSummary) -> (u64, Stop) {
        let seconds = self.timeout_seconds;
        let (time_ms, note) = match run.started_ms {
            Some(started_ms) => (
                started_ms.saturating_add(seconds * 1_000),
                format!("the run took more than {seconds} seconds; raise \"timeout_secs\""),
            ),
            None => (
                run.created_ms.saturating_add(MAX_QUEUE_MS),
                "no job started for a day; start a worker, and rerun".to_owned(),
            ),
        };
        (time_ms, Stop { status: RunStatus::Failed, note })
    }

    /// Queues the jobs that can start, skips the jobs that never can, and updates the summary. The run has the
    /// jobs of [`Pipeline::first_jobs`]. With `stop`, no job is queued.
    pub fn advance(&self, run: &mut Run, stop: Option<&Stop>, now_ms: u64) {
        let left_out = self.left_out(&run.summary.ref_name, run.summary.patch.is_some());
        for index in order(&self.jobs) {
            if run.jobs[index].state == JobState::Waiting {
                let next = match stop {
                    Some(_) => (JobState::Cancelled, None),
                    None => next_state(&self.jobs[index], &run.jobs, &left_out),
                };
                (run.jobs[index].state, run.jobs[index].note) = next;
            }
        }
        let summary = &mut run.summary;
        let first_start = run.jobs.iter().filter_map(|job| job.started_ms).min();
        summary.started_ms = summary.started_ms.or(first_start);
        let (status, note) = if run.jobs.iter().all(|job| job.state.is_final()) {
            result(&run.jobs, stop)
        } else if summary.started_ms.is_some() {
            (RunStatus::Running, delay(&run.jobs, stop))
        } else {
            (RunStatus::Queued, delay(&run.jobs, stop))
        };
        (summary.status, summary.note) = (status, note.map(|note| cut(note, MAX_RUN_NOTE_BYTES)));
        summary.finished_ms = status.is_final().then_some(now_ms);
    }
}

impl Run {
    /// Why a successful run does not show that its commit is good, if it does not.
    pub fn gap(&self) -> Option<String> {
        let mut skipped =
            self.jobs.iter().filter(|job| job.state == JobState::Skipped && !job.allow_failure);
        let missed = skipped.find_map(|job| {
            let note = job.note.as_deref().unwrap_or_default();
            (!note.starts_with(LEFT_OUT)).then(|| format!("{} was skipped: {note}", job.name))
        });
        let has_success = self.jobs.iter().any(|job| job.state == JobState::Success);
        missed.or_else(|| (!has_success).then(|| "no job has succeeded".to_owned()))
    }
}

/// The state and the note of a job that has waited so far.
fn next_state(spec: &JobSpec, jobs: &[RunJob], left_out: &[bool]) -> (JobState, Option<String>) {
    let mut awaited =
        spec.after.iter().filter(|other| !left_out[**other]).map(|other| &jobs[*other]);
    let has_passed = |job: &RunJob| {
        job.state == JobState::Success || (job.state == JobState::Failed && job.allow_failure)
    };
    if let Some(job) = awaited.clone().find(|job| job.state.is_final() && !has_passed(job)) {
        return (JobState::Skipped, Some(format!("{} did not succeed", job.name)));
    }
    if awaited.any(|job| !job.state.is_final()) {
        return (JobState::Waiting, None);
    }
    // The artifacts of a failed job may be incomplete, so only people get them.
    let mut sources = spec.artifact_from.iter().map(|source| &jobs[*source]);
    match sources.find(|job| job.state != JobState::Success || job.artifact.is_none()) {
        Some(job) if job.artifact.is_some() => {
            (JobState::Skipped, Some(format!("{} failed", job.name)))
        }
        Some(job) => (JobState::Skipped, Some(format!("{} left no artifacts", job.name))),
        None => (JobState::Queued, Some(spec.queue_note())),
    }
}

/// Why an unfinished run makes no progress, if it makes none.
fn delay(jobs: &[RunJob], stop: Option<&Stop>) -> Option<String> {
    if let Some(stop) = stop {
        return Some(format!("stopping: {}", stop.note));
    }
    let is_idle = jobs.iter().all(|job| job.state != JobState::Running);
    jobs.iter().find(|job| is_idle && job.state == JobState::Queued)?.note.clone()
}

/// The status and the note of a run whose jobs have all ended.
fn result(jobs: &[RunJob], stop: Option<&Stop>) -> (RunStatus, Option<String>) {
    let failed = jobs.iter().find(|job| job.state == JobState::Failed && !job.allow_failure);
    let cancelled = jobs.iter().find(|job| job.state == JobState::Cancelled);
    let note = |job: &RunJob, verb| {
        let why = job.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
        Some(format!("{} {verb}{why}", job.name))
    };
    // A stop that came too late for every job changes nothing.
    match (cancelled, stop, failed) {
        (Some(_), Some(stop), _) => (stop.status, Some(stop.note.clone())),
        (_, _, Some(job)) => (RunStatus::Failed, note(job, "failed")),
        (Some(job), None, None) => (RunStatus::Cancelled, note(job, "was cancelled")),
        (None, _, None) => (RunStatus::Success, None),
    }
}
