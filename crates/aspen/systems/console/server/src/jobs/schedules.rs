//! The web console's pages for schedules, which need the rights over their jobs.

use aspen_api::service::Services;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, visible_lines, when};
use aspen_console_ui::{
    Form, Page, PageResult, Visit, button, done, empty, facts, link, pager, table,
};
use aspen_jobs::Tag;
use aspen_jobs::requests::{Admission, ListJobs};
use aspen_schedules::{
    GetSchedule, ListSchedules, PauseSchedule, RunSchedule, Schedule, When, local_time,
};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use net_console::Number;

use super::{job_link, jobs, list_link, may_change, tagged_link};
use crate::limits::MAX_SHOWN_ITEMS;

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/schedule", get(show))
        .route("/run", post(run))
        .route("/pause", post(|visit: Visit, form: Form| pause(visit, form, true)))
        .route("/resume", post(|visit: Visit, form: Form| pause(visit, form, false)))
}

fn address(name: &Tag) -> String {
    link("/schedules/schedule", &[("name", name.to_string().as_bytes())])
}

fn next_run(it: &Schedule) -> Markup {
    let zone =
        if let When::Cron { timezone, .. } = &it.spec.when { timezone.as_str() } else { "UTC" };
    html! {
        @if it.is_paused { span.badge.warn { "paused" } }
        @else if it.error.is_some() { span.badge.bad { "failing" } }
        @else if let Some(ms) = it.next_ms { (local_time(ms, zone)) }
        @else { span.badge { "finished" } }
    }
}

fn actions(visit: &Visit, it: &Schedule) -> Markup {
    let action =
        |path, title| button(path, &[("name", it.spec.name.to_string().as_bytes())], title);
    html! { @if may_change(visit, &it.spec.job_type) {
        (action("/schedules/run", "Run now")) " "
        @if it.is_paused { (action("/schedules/resume", "Resume")) } @else { (action("/schedules/pause", "Pause")) }
    } }
}

async fn list(visit: Visit) -> PageResult {
    let mut found = visit.ask(ListSchedules { after: visit.query.optional("after")? }).await?;
    if found.schedules.len() > PAGE_ROWS {
        found.schedules.truncate(PAGE_ROWS);
        found.after = found.schedules.last().map(|it| it.spec.name.clone());
    }
    let has_actions = found.schedules.iter().any(|it| may_change(&visit, &it.spec.job_type));
    let rows = html! { @for it in &found.schedules { tr {
        td { a href=(address(&it.spec.name)) { (visible(it.spec.name.to_string())) } }
        td { code { (visible(it.spec.when.to_string())) } }
        td { (next_run(it)) }
        td.soft { @if let Some(run) = &it.last { (when(run.time_ms, visit.now_ms())) } @else { "never" } }
        @if has_actions { td.number { (actions(&visit, it)) } }
    } } };
    let next =
        found.after.map(|name| link("/schedules", &[("after", name.to_string().as_bytes())]));
    Page::new("Schedules").command(["job", "schedule", "ls"]).show(html! { div #schedules data-live {
        @if found.schedules.is_empty() && next.is_none() {
            (empty("No schedules", "A schedule submits a job at set times.", &["aspen job schedule create sync --every 10m --type sync"]))
        } @else { (table(&["Schedule", "Times", "Next run", "Last timed run", " Action"][..4 + usize::from(has_actions)], rows)) }
        (pager(None, next))
    } })
}

async fn show(visit: Visit) -> PageResult {
    let it = visit.ask(GetSchedule { name: visit.query.required("name")? }).await?;
    let name = it.spec.name.to_string();
    let kind = it.spec.job_type.as_str();
    let tag = format!("schedule={name}");
    let job_type = Some(it.spec.job_type.clone());
    let limit = Some(MAX_SHOWN_ITEMS as u32);
    let found = visit
        .ask(ListJobs { status: None, job_type, tag: tag.parse().ok(), before: None, limit })
        .await?;
    let page = Page::new(&name).under("Schedules", "/schedules");
    let verbs = ["show", "run", if it.is_paused { "resume" } else { "pause" }];
    let page =
        verbs.into_iter().fold(page, |page, verb| page.command(["job", "schedule", verb, &name]));
    page.actions(html! { div #actions data-live { (actions(&visit, &it)) } }).show(html! { div #schedule data-live {
        div { @if let Some(error) = &it.error { p.alert.bad { (visible_lines(error)) } } }
        (facts([
            ("Times", html! { code { (visible(it.spec.when.to_string())) } }),
            ("Next run", next_run(&it)),
            ("Type of jobs", html! { a href=(list_link(kind, "")) { (kind) } }),
            ("Timed runs", html! { (Number(it.runs)) " started, " (Number(it.skipped)) " skipped, " (Number(it.missed)) " missed" }),
            ("If runs overlap", html! { (it.spec.overlap.name()) }),
        ]))
        h2 { "Newest jobs" }
        @if !found.jobs.is_empty() { (jobs(&visit, &found.jobs)) } @else { p.card.soft { "No recent jobs." } }
        (pager(None, found.before.map(|before| tagged_link(kind, "", &tag, Some(before)))))
    } })
}

async fn run(visit: Visit, form: Form) -> PageResult {
    let job = visit.ask(RunSchedule { name: form.required("name")? }).await?;
    let is_skipped = job.admission == Admission::Skipped;
    let note = if is_skipped { "Skipped: this earlier job is unfinished." } else { "Submitted." };
    done(&job_link(&job.id), note)
}

async fn pause(visit: Visit, form: Form, is_paused: bool) -> PageResult {
    let it = visit.ask(PauseSchedule { name: form.required("name")?, is_paused }).await?;
    done(&address(&it.spec.name), if is_paused { "Paused." } else { "Resumed." })
}
