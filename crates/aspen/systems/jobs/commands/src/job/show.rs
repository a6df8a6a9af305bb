//! Formats jobs as text and JSON for `aspen job`.

use std::collections::BTreeMap;

use aspen_command::show::relative;
use aspen_command::values::json_value;
use aspen_command::{Columns, Outcome, columns};
use aspen_jobs::requests::{JobDetails, JobStats};
use aspen_jobs::{Job, JobOptions, JobStatus, JobType, Rules};
use serde_json::Value;

use super::rules;

/// Maximum number of characters in the note in a table, and of the data or the result in the text of a job.
const MAX_NOTE_CHARS: usize = 60;
const MAX_VALUE_CHARS: usize = 2_000;

const JOB: Columns<Job> = columns!(|it| {
    id: it.id.to_string(),
    status: it.status.name(),
    attempts: it.attempts,
    created_ms "SUBMITTED": it.created_ms,
    note: if it.is_cancelling { standing(it).to_owned() } else { cut(&remark(it), MAX_NOTE_CHARS) };
    type: it.id.job_type.as_str(),
    error: it.error,
    is_cancelling: it.is_cancelling,
    progress_percent: it.progress.as_ref().map(|progress| progress.percent),
    progress_message: it.progress.as_ref().map(|progress| &progress.message),
    worker: it.worker,
    failures: it.failures,
    crashes: it.crashes,
    scheduled_ms: it.scheduled_ms,
    due_ms: it.due_ms,
    started_ms: it.started_ms,
    finished_ms: it.finished_ms,
    after: texts(&it.after),
    if_failed: it.if_failed.name(),
    idempotency_key: it.idempotency_key,
    log_bytes: it.log_bytes,
    options: OPTIONS.json(&it.options),
});

pub(super) const OPTIONS: Columns<JobOptions> = columns!(|it| {
    priority: it.priority.name(),
    retries: it.policy.retries,
    timeout_ms: it.policy.timeout_ms,
    backoff_ms: it.policy.backoff_ms,
    max_backoff_ms: it.policy.max_backoff_ms,
    max_crashes: it.policy.max_crashes,
    limit_key: it.limit_key,
    tags: texts(&it.tags),
    order_key: it.order_key,
});

fn cut(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

pub(crate) fn texts(all: &[impl ToString]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

/// The status of a job, in a word.
pub fn standing(job: &Job) -> &'static str {
    if job.is_cancelling { "cancelling" } else { job.status.name() }
}

/// What a user who waits for the job wants to know now.
pub(super) fn news(job: &Job) -> Option<String> {
    match (job.status, &job.progress, &job.error) {
        (JobStatus::Running, Some(progress), _) => {
            Some(format!("{} % {}", progress.percent, progress.message).trim_end().to_owned())
        }
        (JobStatus::Retrying | JobStatus::Pending, _, Some(error)) => {
            Some(format!("attempt {} failed: {error}", job.attempts))
        }
        _ => None,
    }
}

/// The most useful thing to know about a job beside its status.
pub fn remark(job: &Job) -> String {
    let error = || job.error.clone().unwrap_or_default();
    match job.status {
        JobStatus::Scheduled => format!("starts {}", relative(job.due_ms)),
        JobStatus::Retrying => format!("again {}: {}", relative(job.due_ms), error()),
        JobStatus::Waiting => format!("after {}", texts(&job.after).join(", ")),
        JobStatus::Running => {
            news(job).or_else(|| Some(format!("on {}", job.worker.as_ref()?))).unwrap_or_default()
        }
        JobStatus::Pending | JobStatus::Completed | JobStatus::Failed | JobStatus::Cancelled => {
            error()
        }
    }
}

pub(super) fn list(jobs: &[Job], has_more: bool) -> Outcome {
    Outcome::list(&JOB, jobs, "no jobs").with_truncation(has_more)
}

pub(super) fn details(JobDetails { job, data, result, .. }: &JobDetails) -> Outcome {
    let mut outcome = Outcome::record(&JOB, job);
    let mut values = Vec::new();
    for (key, bytes) in [("data", data), ("result", result)] {
        outcome.json[key] = if bytes.is_empty() {
            Value::Null
        } else {
            let value = serde_json::from_slice(bytes).unwrap_or_else(|_| json_value(bytes));
            values.push(format!("{key:<6}  {}", cut(&value.to_string(), MAX_VALUE_CHARS)));
            value
        };
    }
    // The text leaves out fields that repeat others, or that do not apply to this job.
    let mut hidden = vec!["note", "type", "options"];
    let is_due = matches!(job.status, JobStatus::Scheduled | JobStatus::Retrying);
    hidden.extend((!is_due).then_some("due_ms"));
    hidden.extend((job.scheduled_ms == job.created_ms).then_some("scheduled_ms"));
    hidden.extend((!job.is_cancelling).then_some("is_cancelling"));
    hidden.extend(job.after.is_empty().then_some("if_failed"));
    let options = Outcome::record(&OPTIONS, &job.options).section();
    outcome.with_sections(&hidden, [options, values.join("\n")])
}

/// The jobs and workers of one type.
#[derive(Default)]
struct TypeRow {
    workers: u64,
    /// In the order of [`JobStatus::ALL`].
    counts: Vec<u64>,
    rules: Rules,
    pending_since_ms: Option<u64>,
}

impl TypeRow {
    fn count(&self, status: JobStatus) -> u64 {
        let mut counts = JobStatus::ALL.iter().zip(&self.counts);
        counts.find(|(own, _)| **own == status).map_or(0, |(_, count)| *count)
    }
}

const TYPE: Columns<(JobType, TypeRow)> = columns!(|(job_type, it)| {
    type: job_type.as_str(),
    workers: it.workers,
    waiting: it.count(JobStatus::Waiting),
    scheduled: it.count(JobStatus::Scheduled),
    pending: it.count(JobStatus::Pending),
    running: it.count(JobStatus::Running),
    retrying: it.count(JobStatus::Retrying),
    completed: it.count(JobStatus::Completed),
    failed: it.count(JobStatus::Failed),
    cancelled: it.count(JobStatus::Cancelled),
    limits: rules::text(&it.rules);
    is_paused: it.rules.is_paused,
    limit: rules::limit_json(it.rules.all),
    limit_per_key: rules::limit_json(it.rules.per_key),
    pending_since_ms: it.pending_since_ms,
});

pub(super) fn stats(stats: JobStats) -> Outcome {
    let mut types = BTreeMap::new();
    for of in stats.types {
        let row = TypeRow {
            workers: 0,
            counts: of.counts,
            rules: of.rules,
            pending_since_ms: of.pending_since_ms,
        };
        types.insert(of.job_type, row);
    }
    for job_type in stats.workers.into_iter().flat_map(|worker| worker.types) {
        types.entry(job_type).or_default().workers += 1;
    }
    Outcome::list(&TYPE, types, "no jobs and no workers")
}
