//! Formats pipeline runs as text and JSON for `aspen ci`.

use aspen_ci::requests::RunList;
use aspen_ci::{FileError, JobState, Run, RunJob, RunStatus, RunSummary};
use aspen_command::{Columns, Outcome, columns};
use net_console::size;
use serde_json::{Value, json};

const RUN: Columns<RunSummary> = columns!(|it| {
    id "RUN": it.id(),
    status: it.status.name(),
    target "FOR": it.target(),
    short_commit "COMMIT": format!("{:.8}", it.commit),
    actor "BY": it.actor.as_str(),
    created_ms: it.created_ms,
    took_ms: took(it.started_ms, it.finished_ms),
    title: it.title;
    note: it.note,
    name: it.name,
    trigger: it.trigger.name(),
    commit: it.commit.to_string(),
    is_trusted: it.is_trusted,
    is_protected: it.is_protected,
    repo: it.repo.as_str(),
    number: it.number,
    ref: it.ref_name.as_str(),
    patch: it.patch,
    started_ms: it.started_ms,
    finished_ms: it.finished_ms,
});

const JOB: Columns<RunJob> = columns!(|it| {
    stage: it.stage,
    name "JOB": it.name,
    status: it.state.name(),
    took_ms: took(it.started_ms, it.finished_ms),
    remark "NOTE": remark(it);
    note: it.note,
    allow_failure: it.allow_failure,
    lacks_secrets: it.lacks_secrets,
    attempts: it.attempts,
    worker: it.worker,
    started_ms: it.started_ms,
    finished_ms: it.finished_ms,
    artifact_bytes: it.artifact.map(|artifact| artifact.bytes),
});

const ARTIFACT: Columns<RunJob> = columns!(|it| {
    job: it.name,
    size_bytes: it.artifact.map(|artifact| artifact.bytes),
});

pub(super) fn errors_json(errors: &[FileError]) -> Value {
    errors
        .iter()
        .map(|error| json!({ "location": error.location, "problem": error.problem }))
        .collect()
}

fn took(started_ms: Option<u64>, finished_ms: Option<u64>) -> Option<u64> {
    Some(finished_ms?.saturating_sub(started_ms?))
}

pub(super) fn list(page: &RunList) -> Outcome {
    let empty = "no runs. A push with the file .aspen/ci.json starts one";
    let outcome = Outcome::list(&RUN, &page.runs, empty)
        .with("is_truncated", page.before.is_some())
        .with("has_waiting_events", page.has_waiting_events);
    if page.has_waiting_events {
        return outcome.with_note(
            "a push or a patch still waits for its run. If that lasts, the group's pipelines may have used their \
             quota of the store; the leader's log says why",
        );
    }
    let waits = |run: &&RunSummary| matches!(run.status, RunStatus::Queued | RunStatus::Blocked);
    let note = page
        .runs
        .first()
        .filter(waits)
        .and_then(|run| Some(format!("{}: {}", run.id(), run.note.as_ref()?)));
    match note.or_else(|| page.before.map(|_| "there are older runs; raise --limit".to_owned())) {
        Some(note) => outcome.with_note(note),
        None => outcome,
    }
}

/// What a table says of a job beside its state.
fn remark(job: &RunJob) -> String {
    let remarks = [
        job.note.clone(),
        job.worker
            .as_ref()
            .filter(|_| job.state == JobState::Running)
            .map(|worker| format!("on {worker}")),
        (job.state == JobState::Failed && job.allow_failure)
            .then(|| "failure is allowed".to_owned()),
        (job.attempts > 1).then(|| format!("{} attempts", job.attempts)),
        (job.lacks_secrets && job.note.is_none()).then(|| "no secrets in this run".to_owned()),
        job.artifact.map(|artifact| format!("{} of artifacts", size(artifact.bytes))),
    ];
    remarks.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

pub(super) fn details(run: &Run) -> Outcome {
    let jobs = Outcome::list(&JOB, &run.jobs, "");
    let repeated = ["short_commit", "repo", "number", "ref", "patch", "started_ms", "finished_ms"];
    Outcome::record(&RUN, &run.summary)
        .with_sections(&repeated, [jobs.section(), error_lines(run)])
        .with("errors", errors_json(&run.errors))
        .with("jobs", &jobs.json["items"])
}

fn error_lines(run: &Run) -> String {
    run.errors.iter().map(FileError::to_string).collect::<Vec<_>>().join("\n")
}

/// How a run stands, with its errors.
pub(super) fn sentence(run: &Run) -> String {
    let phrase = match run.summary.status {
        RunStatus::Queued => "is queued",
        RunStatus::Running => "is running",
        RunStatus::Success => "has succeeded",
        RunStatus::Failed => "has failed",
        RunStatus::Cancelled => "was cancelled",
        RunStatus::Blocked => "is blocked",
    };
    let why = run.summary.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
    format!("the run {} {phrase}{why}\n{}", run.summary.id(), error_lines(run))
        .trim_end()
        .to_owned()
}

/// A new run. It has failed already if its file is invalid.
pub(super) fn started(run: &Run) -> Outcome {
    let id = run.summary.id();
    let outcome = details(run).with_text(&id);
    if matches!(run.summary.status, RunStatus::Failed | RunStatus::Blocked) {
        outcome.negative().with_note(sentence(run))
    } else {
        outcome.with_note(format!("follow it with: aspen ci logs {id} --follow"))
    }
}

pub(super) fn artifacts(run: &Run) -> Outcome {
    let jobs = run.jobs.iter().filter(|job| job.artifact.is_some());
    Outcome::list(&ARTIFACT, jobs, "the run has no artifacts")
}
