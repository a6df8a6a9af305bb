//! The web console's jobs page: counts for each type, the newest jobs, and pausing.

mod job;
pub(crate) mod schedules;

use aspen_api::service::Services;
use aspen_api::{Needs, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Form, Page, PageResult, Visit, button, done, empty, link, notice, pager, search, table, tabs,
};
use aspen_jobs::requests::{GetJobStats, JobStats, ListJobs, SetJobRules, right};
use aspen_jobs::{Job, JobId, JobStatus, JobType};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use net_console::Number;

const COUNTED: [JobStatus; 5] = [
    JobStatus::Pending,
    JobStatus::Running,
    JobStatus::Retrying,
    JobStatus::Failed,
    JobStatus::Completed,
];

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/pause", post(pause))
        .route("/job", get(job::show))
        .route("/log", get(job::download_log))
        .route("/retry", post(job::retry))
        .route("/cancel", post(job::cancel))
        .route("/remove", post(job::remove))
}

fn job_link(id: &JobId) -> String {
    link("/jobs/job", &[("id", id.to_string().as_bytes())])
}

fn may_change(visit: &Visit, job_type: &JobType) -> bool {
    visit.person.require(&Needs::Rights(vec![right(job_type)])).is_ok()
}

fn list_link(job_type: &str, status: &str) -> String {
    tagged_link(job_type, status, "", None)
}

fn tagged_link(job_type: &str, status: &str, tag: &str, before: Option<u64>) -> String {
    let before = before.map(|number| number.to_string()).unwrap_or_default();
    link(
        "/jobs",
        &[
            ("type", job_type.as_bytes()),
            ("status", status.as_bytes()),
            ("tag", tag.as_bytes()),
            ("before", before.as_bytes()),
        ],
    )
}

fn badge(job: &Job) -> Markup {
    let colour = match job.status {
        JobStatus::Completed => "good",
        JobStatus::Failed => "bad",
        JobStatus::Running | JobStatus::Retrying => "warn",
        _ => "",
    };
    html! { span class={ "badge " (colour) } { (if job.is_cancelling { "cancelling" } else { job.status.name() }) } }
}

fn types(visit: &Visit, stats: &JobStats) -> Markup {
    let may_pause = |job_type: &JobType| {
        visit.may(&SetJobRules { is_paused: Some(true), ..SetJobRules::of(job_type.clone()) })
    };
    let has_actions = stats.types.iter().any(|it| may_pause(&it.job_type));
    let rows = html! {
        @for it in stats.types.iter().take(PAGE_ROWS) {
            @let name = it.job_type.as_str();
            @let is_paused = it.rules.is_paused;
            @let workers = stats.workers.iter().filter(|worker| worker.types.contains(&it.job_type)).count();
            tr {
                td { a href=(list_link(name, "")) { (name) } @if is_paused { " " span.badge.warn { "paused" } } }
                @for status in COUNTED { td.number {
                    @if it.of(status) == 0 { span.soft { "0" } } @else {
                        a.bad[status == JobStatus::Failed] href=(list_link(name, status.name())) { (Number(it.of(status))) }
                    }
                } }
                td.number { @if workers == 0 && it.of(JobStatus::Pending) > 0 { b.warn { "none" } } @else { (workers) } }
                @if has_actions { td.number { @if may_pause(&it.job_type) {
                    @let fields = [("type", name.as_bytes()), ("paused", if is_paused { b"false" } else { b"true" })];
                    (button("/jobs/pause", &fields, if is_paused { "Resume" } else { "Pause" }))
                } } }
            }
        }
    };
    html! {
        (table(&["Type", " Pending", " Running", " Retrying", " Failed", " Completed", " Workers", " Action"][..7 + usize::from(has_actions)], rows))
        @if stats.types.len() > PAGE_ROWS { (notice(html! { "There are more types. See " code { "aspen job status" } "." })) }
    }
}

fn jobs(visit: &Visit, jobs: &[Job]) -> Markup {
    let rows = html! {
        @for job in jobs { tr {
            td { a href=(job_link(&job.id)) { (job.id) } }
            td { (badge(job)) }
            td { (when(job.created_ms, visit.now_ms())) }
            td.number { (job.attempts) }
            td.soft { (visible(job.error.as_deref().and_then(|error| error.lines().next()).unwrap_or_default())) }
        } }
    };
    table(&["Job", "Status", "Submitted", " Attempts", "Last error"], rows)
}

async fn list(visit: Visit) -> PageResult {
    let name = visit.query.text("type")?;
    let wanted = visit.query.text("status")?;
    let status = JobStatus::ALL.iter().copied().find(|status| status.name() == wanted);
    if status.is_none() && !wanted.is_empty() {
        return Err(invalid("jobs have no such status").into());
    }
    let job_type = visit.query.optional("type")?;
    let label = visit.query.text("tag")?;
    let tag = visit.query.optional("tag")?;
    let before = visit.query.optional("before")?;
    let found = visit
        .ask(ListJobs { status, job_type, before, tag, limit: Some(PAGE_ROWS as u32) })
        .await?;
    let mut stats = visit.ask(GetJobStats {}).await?;
    stats.types.retain(|it| name.is_empty() || it.job_type.as_str() == name);
    let statuses =
        [("all", "")].into_iter().chain(JobStatus::ALL.iter().map(|it| (it.name(), it.name())));
    let flags = [["--type", &name], ["--status", &wanted], ["--tag", &label]]
        .into_iter()
        .filter(|[_, value]| !value.is_empty());
    let page =
        if name.is_empty() { Page::new("Jobs") } else { Page::new(&name).under("Jobs", "/jobs") };
    page.command(["job", "status"]).command(["job", "ls"].into_iter().chain(flags.flatten())).show(html! {
        div #jobs data-live {
            @if stats.types.is_empty() && found.jobs.is_empty() && found.before.is_none() {
                @let lines = ["aspen job worker start --type hello -- cat", "aspen job submit hello --data '\"world\"'"];
                (empty("No jobs", "A job completes even if its worker dies. Start a worker, and submit a job:", &lines))
            } @else {
                (types(&visit, &stats))
                h2 { "Newest jobs" }
                (search("tag", &label, "Find jobs by a tag", &[("type", name.as_bytes()), ("status", wanted.as_bytes())]))
                (tabs("Status", statuses.map(|(title, word)| (title, tagged_link(&name, word, &label, None), word == wanted))))
                @if !found.jobs.is_empty() { (jobs(&visit, &found.jobs)) } @else {
                    p.card.soft { @if found.before.is_some() { "None so far. Next searches older jobs." } @else { "No such jobs." } }
                }
                (pager(None, found.before.map(|before| tagged_link(&name, &wanted, &label, Some(before)))))
            }
        }
    })
}

async fn pause(visit: Visit, form: Form) -> PageResult {
    let job_type: JobType = form.required("type")?;
    let is_paused: bool = form.required("paused")?;
    let name = job_type.as_str();
    let back = list_link(job_type.as_str(), "");
    if is_paused {
        let question =
            Page::new(format!("Pause {name}?")).under(name, &back).command(["job", "pause", name]);
        form.confirm(question, html! { p { "Running jobs finish. No further job of this type starts until you resume it." } }, "Pause")?;
    }
    visit.ask(SetJobRules { is_paused: Some(is_paused), ..SetJobRules::of(job_type) }).await?;
    done(&back, if is_paused { "Paused." } else { "Resumed." })
}
