//! Jobs as people and programs read them.

use std::collections::BTreeMap;

use aspen_command::Outcome;
use aspen_command::show::{duration, facts, relative, table};
use aspen_command::values::{json_value, shown_value};
use aspen_jobs::requests::{JobDetails, JobStats};
use aspen_jobs::{Job, JobOptions, JobStatus, JobType};
use aspen_schedules::local_time;
use net_console::{Number, Table, size};
use serde_json::{Value, json};

use super::rules;

/// Characters of an error in a table, and of a value among the facts of a job.
const SHOWN: (usize, usize) = (60, 2_000);

fn cut(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

pub(super) fn joined<T: ToString>(all: &[T]) -> Option<String> {
    (!all.is_empty()).then(|| all.iter().map(T::to_string).collect::<Vec<_>>().join(", "))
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
        JobStatus::Waiting => format!("after {}", joined(&job.after).unwrap_or_default()),
        JobStatus::Running => {
            news(job).or_else(|| Some(format!("on {}", job.worker.as_ref()?))).unwrap_or_default()
        }
        JobStatus::Pending | JobStatus::Completed | JobStatus::Failed | JobStatus::Cancelled => {
            error()
        }
    }
}

pub(super) fn options_json(options: &JobOptions) -> Value {
    json!({
        "priority": options.priority.name(),
        "retries": options.policy.retries,
        "timeout_ms": options.policy.timeout_ms,
        "backoff_ms": options.policy.backoff_ms,
        "max_backoff_ms": options.policy.max_backoff_ms,
        "max_crashes": options.policy.max_crashes,
        "limit_key": options.limit_key,
        "tags": options.tags.iter().map(|tag| tag.as_str()).collect::<Vec<_>>(),
        "order_key": options.order_key,
    })
}

pub(super) fn option_facts(options: &JobOptions) -> [(&'static str, Option<String>); 7] {
    let priority = Some(options.priority).filter(|priority| *priority != Default::default());
    [
        ("priority", priority.map(|priority| priority.name().to_owned())),
        ("retries", options.policy.retries.map(|retries| retries.to_string())),
        ("time limit", options.policy.timeout_ms.map(duration)),
        ("max crashes", options.policy.max_crashes.map(|crashes| crashes.to_string())),
        ("limit key", options.limit_key.as_ref().map(|key| shown_value(key.as_bytes()))),
        ("tags", joined(&options.tags)),
        ("order key", options.order_key.as_ref().map(|key| shown_value(key.as_bytes()))),
    ]
}

fn job_json(job: &Job) -> Value {
    let progress = job.progress.as_ref();
    json!({
        "id": job.id.to_string(),
        "type": job.id.job_type.as_str(),
        "status": job.status.name(),
        "options": options_json(&job.options),
        "after": job.after.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "if_failed": job.if_failed.name(),
        "idempotency_key": job.idempotency_key,
        "created_ms": job.created_ms,
        "scheduled_ms": job.scheduled_ms,
        "due_ms": job.due_ms,
        "started_ms": job.started_ms,
        "finished_ms": job.finished_ms,
        "attempts": job.attempts,
        "failures": job.failures,
        "crashes": job.crashes,
        "worker": job.worker,
        "progress": progress.map(|of| json!({ "percent": of.percent, "message": of.message })),
        "error": job.error,
        "is_cancelling": job.is_cancelling,
        "log_bytes": job.log_bytes,
    })
}

pub(super) fn list(jobs: &[Job], has_more: bool) -> Outcome {
    let mut rows = Table::new(&["ID", "STATUS", " ATTEMPTS", "SUBMITTED", "NOTE"]);
    for job in jobs {
        let status = standing(job).to_owned();
        let attempts = job.attempts.to_string();
        rows.row([
            job.id.to_string(),
            status,
            attempts,
            relative(job.created_ms),
            cut(&remark(job), SHOWN.0),
        ]);
    }
    let all: Vec<Value> = jobs.iter().map(job_json).collect();
    let outcome =
        table(json!({ "count": all.len(), "has_more": has_more, "jobs": all }), &rows, "no jobs");
    if has_more { outcome.with_note("there are more jobs; raise --limit") } else { outcome }
}

pub(super) fn details(JobDetails { job, data, result, .. }: &JobDetails) -> Outcome {
    let document = |value: &[u8]| match value {
        [] => Value::Null,
        value => serde_json::from_slice(value).unwrap_or_else(|_| json_value(value)),
    };
    let mut json = job_json(job);
    (json["data"], json["result"]) = (document(data), document(result));
    let time = |time_ms| format!("{} ({})", local_time(time_ms, "UTC"), relative(time_ms));
    let value =
        |value: &[u8]| (!value.is_empty()).then(|| cut(&document(value).to_string(), SHOWN.1));
    let is_due = matches!(job.status, JobStatus::Scheduled | JobStatus::Retrying);
    let attempts =
        format!("{} ({} failed, {} lost their worker)", job.attempts, job.failures, job.crashes);
    let own = [
        ("id", Some(job.id.to_string())),
        ("status", Some(standing(job).to_owned())),
        ("progress", news(job).filter(|_| job.status == JobStatus::Running)),
        ("error", job.error.clone()),
        ("submitted", Some(time(job.created_ms))),
        ("scheduled", (job.scheduled_ms != job.created_ms).then(|| time(job.scheduled_ms))),
        ("due", is_due.then(|| time(job.due_ms))),
        ("started", job.started_ms.map(time)),
        ("finished", job.finished_ms.map(time)),
        ("attempts", Some(attempts)),
        ("worker", job.worker.clone()),
        ("after", joined(&job.after)),
    ];
    let log =
        (job.log_bytes > 0).then(|| format!("{}: aspen job logs {}", size(job.log_bytes), job.id));
    let values = [("log", log), ("data", value(data)), ("result", value(result))];
    Outcome::new(json, facts(own.into_iter().chain(option_facts(&job.options)).chain(values)))
}

pub(super) fn stats(stats: &JobStats) -> Outcome {
    let mut types: BTreeMap<&JobType, (Vec<u64>, u64)> =
        stats.types.iter().map(|of| (&of.job_type, (of.counts.clone(), 0))).collect();
    for job_type in stats.workers.iter().flat_map(|worker| &worker.types) {
        types.entry(job_type).or_insert_with(|| (vec![0; JobStatus::ALL.len()], 0)).1 += 1;
    }
    let statuses = JobStatus::ALL.iter().map(|status| format!(" {}", status.name().to_uppercase()));
    let titles: Vec<String> = ["TYPE".to_owned(), " WORKERS".to_owned()]
        .into_iter()
        .chain(statuses)
        .chain(["LIMITS".to_owned()])
        .collect();
    let mut rows = Table::new(&titles.iter().map(String::as_str).collect::<Vec<_>>());
    let mut all = Vec::new();
    for (job_type, (counts, workers)) in types {
        let numbers = [&workers].into_iter().chain(&counts).map(|count| Number(*count).to_string());
        let own = stats.types.iter().find(|of| of.job_type == *job_type);
        let rules = own.map(|of| of.rules).unwrap_or_default();
        rows.row([job_type.to_string()].into_iter().chain(numbers).chain([rules::text(&rules)]));
        let mut json = rules::document(job_type, &rules);
        json["workers"] = workers.into();
        json["pending_since_ms"] = own.and_then(|of| of.pending_since_ms).into();
        JobStatus::ALL
            .iter()
            .zip(counts)
            .for_each(|(status, count)| json[status.name()] = count.into());
        all.push(json);
    }
    table(json!({ "types": all }), &rows, "no jobs and no workers")
}
