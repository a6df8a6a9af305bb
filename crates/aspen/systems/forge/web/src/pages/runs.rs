//! The forge's web pages that list a repository's pipeline runs, and that show one run with its stages and
//! jobs.

use aspen_ci::requests::{GetRun, ListRuns, RepeatRun, RunList};
use aspen_ci::{JobState, Run, RunJob, RunStatus, RunSummary};
use aspen_console_ui::button;
use aspen_forge_server::{ApiResult, PIPELINE_FILE};
use axum::response::Response;
use maud::{Markup, html};
use net_console::{age, size};

use super::history::id;
use crate::layout::{Tab, commands, pager};
use crate::limits::ROWS_PER_PAGE;
use crate::read::tip;
use crate::text::{visible, when};
use crate::url::encode;
use crate::visit::Visit;

/// The newest runs: of one patch, or of all refs.
pub(crate) async fn newest(
    visit: &Visit,
    patch: Option<u64>,
    before: Option<u64>,
    count: usize,
) -> ApiResult<RunList> {
    let all = ListRuns::of(visit.repo.name.clone());
    visit
        .forge()
        .site
        .others
        .ask(&ListRuns { patch, before, limit: Some(count as u32), ..all })
        .await
}

pub(crate) async fn read(visit: &Visit, number: u64) -> ApiResult<Run> {
    visit.forge().site.others.ask(&GetRun::now(visit.repo.name.clone(), number)).await
}

pub(crate) async fn list(visit: Visit) -> ApiResult<Response> {
    let list = newest(&visit, None, visit.query.get("before"), ROWS_PER_PAGE).await?;
    let write = move |visit: &Visit| {
        let main = html! {
            @if list.runs.is_empty() {
                div.blank {
                    h1 { "No runs" }
                    p { "A push starts a run if its commit has the file " code { (PIPELINE_FILE) } ". For example:" }
                    (commands(&[EXAMPLE.to_owned()]))
                }
            } @else {
                (rows(visit, &list.runs))
            }
            (pager(None, list.before.map(|before| format!("?before={before}"))))
        };
        visit.frame(Tab::Runs, "Runs", html! { div #runs data-live { (main) } }).command([
            "ci",
            "ls",
            "--repo",
            visit.repo.name.as_str(),
        ])
    };
    visit.render(write).await
}

const EXAMPLE: &str = r#"{
  "stages": [
    {"name": "test", "jobs": [{"name": "unit", "script": "make test"}]}
  ]
}"#;

pub(crate) fn rows(visit: &Visit, runs: &[RunSummary]) -> Markup {
    html! {
        ul.box.rows {
            @for run in runs {
                li {
                    (run_badge(run.status))
                    div {
                        a.title href=(visit.links.page(format_args!("runs/{}", run.number))) { (title(run)) }
                        small { "Run " (run.number) " · " (cause(visit, run)) }
                    }
                    small.side { (duration(run.started_ms, run.finished_ms, visit.now_ms)) }
                }
            }
        }
    }
}

fn title(run: &RunSummary) -> String {
    visible(if run.title.is_empty() { &run.name } else { &run.title })
}

fn cause(visit: &Visit, run: &RunSummary) -> Markup {
    html! {
        @match run.patch {
            Some(patch) => a href=(visit.links.page(format_args!("patches/{patch}"))) { (run.target()) },
            None => (visible(run.target())),
        }
        " at " (id(visit, run.commit))
        " · " (run.trigger.name()) " by " (run.actor) " · " (when(run.created_ms, visit.now_ms))
    }
}

fn duration(started_ms: Option<u64>, finished_ms: Option<u64>, now_ms: u64) -> String {
    let seconds = |start| finished_ms.unwrap_or(now_ms).saturating_sub(start) / 1_000;
    started_ms.map(seconds).map(age).unwrap_or_default()
}

fn run_badge(status: RunStatus) -> Markup {
    html! { span class={ "badge " (status.name()) } { (status.name()) } }
}

pub(crate) fn job_badge(state: JobState) -> Markup {
    html! { span class={ "badge " (state.name()) } { (state.name()) } }
}

/// Only administrators rerun an old commit of a protected ref.
async fn may_rerun(visit: &mut Visit, run: &RunSummary) -> bool {
    if !visit.console.may(&RepeatRun { repo: run.repo.clone(), number: run.number }) {
        return false;
    }
    if visit.is_admin() || !run.is_protected || !visit.repo.settings.protects(&run.ref_name) {
        return true;
    }
    // The run stays readable if git fails.
    let Ok(open) = visit.open().await else { return false };
    tip(&open.git, &run.ref_name).await.is_ok_and(|tip| tip == Some(run.commit))
}

pub(crate) async fn show(mut visit: Visit, number: u64) -> ApiResult<Response> {
    let run = read(&visit, number).await?;
    let is_final = run.summary.status.is_final();
    let may_rerun = is_final && may_rerun(&mut visit, &run.summary).await;
    let write = move |visit: &Visit| {
        let summary = &run.summary;
        let (verb, label, is_allowed) = if is_final {
            ("rerun", "Rerun", may_rerun)
        } else {
            ("cancel", "Cancel", visit.may_write())
        };
        let main = html! {
            h1 { (title(summary)) " " span.soft { "run " (number) } }
            div.bar {
                (run_badge(summary.status))
                span.grow.soft { (cause(visit, summary)) }
                small { (duration(summary.started_ms, summary.finished_ms, visit.now_ms)) }
                @if is_allowed { (button(&visit.links.page(format_args!("runs/{number}/{verb}")), &[], label)) }
            }
            @if let Some(note) = &summary.note { p.box.notice { (visible(note)) } }
            @if !run.errors.is_empty() {
                h2 { "Errors in " (PIPELINE_FILE) }
                ul.box.rows { @for error in &run.errors { li { code { (visible(error.to_string())) } } } }
            }
            @for (stage, jobs) in run.stages() {
                section.box {
                    div.head { b { (visible(stage)) } }
                    ul.rows { @for job in jobs { (job_row(visit, number, job)) } }
                }
            }
        };
        let id = format!("{}/{number}", visit.repo.name);
        let main = html! { div #run data-live[!is_final] { (main) } };
        visit
            .frame(Tab::Runs, &format!("Run {number}"), main)
            .command(["ci", "logs", &id, "--follow"])
            .command(["ci", verb, &id])
    };
    visit.render(write).await
}

/// The page `log`, `text` or `artifact` of a job.
pub(crate) fn job_link(visit: &Visit, number: u64, page: &str, job: &RunJob) -> String {
    visit.links.page(format_args!("runs/{number}/{page}/{}", encode(&job.name)))
}

fn job_row(visit: &Visit, number: u64, job: &RunJob) -> Markup {
    let notes = [
        job.note.as_ref().map(visible),
        job.worker.as_ref().map(|worker| format!("on {}", visible(worker))),
        (job.attempts > 1).then(|| format!("attempt {}", job.attempts)),
        job.allow_failure.then(|| "may fail".to_owned()),
        job.lacks_secrets.then(|| "gets no secrets in this run".to_owned()),
    ];
    html! {
        li {
            (job_badge(job.state))
            div {
                a.title href=(job_link(visit, number, "log", job)) { (visible(&job.name)) }
                small { (notes.into_iter().flatten().collect::<Vec<_>>().join(" · ")) }
            }
            small.side {
                @if let Some(artifact) = &job.artifact {
                    a href=(job_link(visit, number, "artifact", job)) { "Artifact, " (size(artifact.bytes)) }
                }
                a href=(job_link(visit, number, "log", job)) { "Log" }
                span { (duration(job.started_ms, job.finished_ms, visit.now_ms)) }
            }
        }
    }
}
