//! Runs as people and programs read them.

use aspen_ci::requests::RunList;
use aspen_ci::{FileError, JobState, Run, RunJob, RunStatus, RunSummary};
use aspen_command::Outcome;
use aspen_command::show::{facts, relative, table};
use net_console::{Table, age, size};
use serde_json::{Value, json};

fn summary_json(run: &RunSummary) -> Value {
    json!({
        "id": run.id(),
        "repo": run.repo.as_str(),
        "number": run.number,
        "name": run.name,
        "status": run.status.name(),
        "note": run.note,
        "trigger": run.trigger.name(),
        "actor": run.actor.as_str(),
        "ref": run.ref_name.as_str(),
        "commit": run.commit.to_string(),
        "title": run.title,
        "patch": run.patch,
        "is_trusted": run.is_trusted,
        "is_protected": run.is_protected,
        "created_ms": run.created_ms,
        "started_ms": run.started_ms,
        "finished_ms": run.finished_ms,
    })
}

fn job_json(job: &RunJob) -> Value {
    json!({
        "stage": job.stage,
        "name": job.name,
        "status": job.state.name(),
        "note": job.note,
        "allow_failure": job.allow_failure,
        "lacks_secrets": job.lacks_secrets,
        "attempts": job.attempts,
        "worker": job.worker,
        "started_ms": job.started_ms,
        "finished_ms": job.finished_ms,
        "artifact_bytes": job.artifact.map(|artifact| artifact.bytes),
    })
}

pub(super) fn errors_json(errors: &[FileError]) -> Value {
    errors.iter().map(|error| json!({ "place": error.place, "problem": error.problem })).collect()
}

pub(super) fn json(run: &Run) -> Value {
    let mut json = summary_json(&run.summary);
    json["errors"] = errors_json(&run.errors);
    json["jobs"] = run.jobs.iter().map(job_json).collect();
    json
}

fn took(started_ms: Option<u64>, finished_ms: Option<u64>) -> Option<String> {
    Some(age(finished_ms?.saturating_sub(started_ms?) / 1_000))
}

pub(super) fn list(page: &RunList) -> Outcome {
    let mut rows =
        Table::new(&["RUN", "STATUS", "FOR", "COMMIT", "BY", "CREATED", " TOOK", "TITLE"]);
    for run in &page.runs {
        rows.row([
            run.id(),
            run.status.name().to_owned(),
            run.target(),
            format!("{:.8}", run.commit),
            run.actor.to_string(),
            relative(run.created_ms),
            took(run.started_ms, run.finished_ms).unwrap_or_default(),
            run.title.clone(),
        ]);
    }
    let runs: Vec<Value> = page.runs.iter().map(summary_json).collect();
    let json = json!({
        "count": runs.len(),
        "runs": runs,
        "is_truncated": page.before.is_some(),
        "has_waiting_events": page.has_waiting_events,
    });
    let outcome = table(json, &rows, "no runs. A push with the file .aspen/ci.json starts one");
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
    let summary = &run.summary;
    let trigger = summary.trigger.name();
    let created = relative(summary.created_ms);
    let mut parts = vec![facts([
        ("run", Some(format!("{} ({})", summary.id(), summary.name))),
        ("status", Some(summary.status.name().to_owned())),
        ("note", summary.note.clone()),
        ("for", Some(summary.target())),
        ("commit", Some(format!("{:.8} {}", summary.commit, summary.title))),
        ("trigger", Some(format!("{trigger} by {}, {created}", summary.actor))),
        ("took", took(summary.started_ms, summary.finished_ms)),
    ])];
    let mut rows = Table::new(&["STAGE", "JOB", "STATUS", " TOOK", "NOTE"]);
    for job in &run.jobs {
        let took = took(job.started_ms, job.finished_ms).unwrap_or_default();
        rows.row([
            job.stage.clone(),
            job.name.clone(),
            job.state.name().to_owned(),
            took,
            remark(job),
        ]);
    }
    parts.extend((!run.jobs.is_empty()).then(|| rows.lines(usize::MAX).join("\n")));
    parts.extend((!run.errors.is_empty()).then(|| error_lines(run)));
    Outcome::new(json(run), parts.join("\n\n"))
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
    let outcome = Outcome::new(json(run), run.summary.id());
    if matches!(run.summary.status, RunStatus::Failed | RunStatus::Blocked) {
        outcome.negative().with_note(sentence(run))
    } else {
        outcome.with_note(format!("follow it with: aspen ci logs {id} --follow"))
    }
}

pub(super) fn artifacts(run: &Run) -> Outcome {
    let mut rows = Table::new(&["JOB", " SIZE"]);
    let mut all = Vec::new();
    for (job, artifact) in run.jobs.iter().filter_map(|job| Some((&job.name, job.artifact?))) {
        rows.row([job.clone(), size(artifact.bytes)]);
        all.push(json!({ "job": job, "size_bytes": artifact.bytes }));
    }
    table(json!({ "count": all.len(), "artifacts": all }), &rows, "the run has no artifacts")
}
