//! The web console's page for one job, with its error, its data and the end of its log.

use aspen_blobs::large::Reference;
use aspen_console_ui::text::{visible, visible_lines, when};
use aspen_console_ui::{
    Form, Page, PageResult, Stop, Terminal, Visit, alert, button, done, download, facts, link,
    notice,
};
use aspen_jobs::requests::{CancelJob, GetJob, JobDetails, ReadJobLog, RemoveJob, RetryJob};
use aspen_jobs::{Job, JobId, JobStatus};
use bytes::Bytes;
use maud::{Markup, PreEscaped, html};

use super::{badge, job_link, list_link, may_change, tagged_link};
use crate::limits::MAX_SHOWN_JOB_BYTES;

fn summary(visit: &Visit, job: &Job) -> Markup {
    let time = |ms| when(ms, visit.now_ms());
    let is_timed = matches!(job.status, JobStatus::Scheduled | JobStatus::Retrying);
    let wait = net_console::age(job.due_ms.saturating_sub(visit.now_ms()) / 1_000);
    let all = [
        ("Status", Some(badge(job))),
        (
            "Progress",
            job.progress.as_ref().map(|it| html! { (it.percent) " % " (visible(&it.message)) }),
        ),
        ("Submitted", Some(time(job.created_ms))),
        ("Next attempt", is_timed.then(|| html! { "in " (wait) })),
        ("Started", job.started_ms.map(time)),
        ("Finished", job.finished_ms.map(time)),
        (
            "Attempts",
            Some(
                html! { (job.attempts) @if job.crashes > 0 { ", " (job.crashes) " with a lost worker" } },
            ),
        ),
        ("Worker", job.worker.as_ref().map(|worker| html! { (visible(worker)) })),
        (
            "After",
            job.after
                .first()
                .map(|_| html! { @for id in &job.after { a href=[visit.may(&GetJob::now(id.clone())).then(|| job_link(id))] { (id) } " " } }),
        ),
        (
            "Tags",
            job.options.tags.first().map(
                |_| html! { @for tag in &job.options.tags { a href=(tagged_link("", "", &tag.to_string(), None)) { (visible(tag.to_string())) } " " } },
            ),
        ),
    ];
    facts(all.into_iter().filter_map(|(title, value)| Some((title, value?))))
}

fn text(bytes: &[u8]) -> Markup {
    html! { pre.box.plain { (visible_lines(&String::from_utf8_lossy(bytes))) } }
}

fn output(bytes: &[u8]) -> Markup {
    let mut terminal = Terminal::default();
    html! { pre.box.plain { (PreEscaped(terminal.push(bytes) + &terminal.finish())) } }
}

fn value(title: &str, bytes: &Bytes) -> Markup {
    html! {
        @if !bytes.is_empty() {
            h2 { (title) }
            @if bytes.len() > MAX_SHOWN_JOB_BYTES || Reference::of(bytes).is_some() {
                (notice(html! { "This value is too large for the page." }))
            } @else { (text(bytes)) }
        }
    }
}

fn actions(visit: &Visit, job: &Job) -> Markup {
    if !may_change(visit, &job.id.job_type) {
        return Markup::default();
    }
    let action = |path, title| button(path, &[("id", job.id.to_string().as_bytes())], title);
    html! {
        div #actions data-live {
            @match job.status {
                JobStatus::Failed | JobStatus::Cancelled => (action("/jobs/retry", "Retry")),
                JobStatus::Scheduled | JobStatus::Retrying => (action("/jobs/retry", "Start now")),
                _ => {}
            }
            " " @if job.status.is_final() { (action("/jobs/remove", "Remove")) } @else { (action("/jobs/cancel", "Cancel")) }
        }
    }
}

pub(super) async fn show(visit: Visit) -> PageResult {
    let id: JobId = visit.query.required("id")?;
    let JobDetails { job, data, result, .. } =
        visit.ask(GetJob { should_include_data: true, ..GetJob::now(id.clone()) }).await?;
    let name = id.to_string();
    let job_type = job.id.job_type.as_str();
    let log = visit
        .ask(ReadJobLog {
            id,
            from: job.log_bytes.saturating_sub(MAX_SHOWN_JOB_BYTES as u64),
            wait_ms: 0,
        })
        .await;
    let page = Page::new(&name).under("Jobs", "/jobs").under(job_type, list_link(job_type, ""));
    page.actions(actions(&visit, &job)).command(["job", "show", &name]).command(["job", "logs", &name]).show(html! {
        div #job data-live {
            div { @if let Some(error) = &job.error { p.alert.bad { b { "Last error: " } (visible_lines(error)) } } }
            (summary(&visit, &job)) (value("Data", &data)) (value("Result", &result))
            div.bar {
                h2.grow { "Log" }
                @if job.log_bytes > 0 { a.button href=(link("/jobs/log", &[("id", name.as_bytes())])) { "Download" } }
            }
            @match &log {
                Ok(log) if log.bytes.is_empty() => p.soft { "There is no output." },
                Ok(log) => { @if log.from > 0 { (notice(html! { "This is only the end of the log." })) } (output(&log.bytes)) }
                Err(error) => (alert(error)),
            }
        }
    })
}

/// The log up to its present end. The cluster keeps only a few MiB of it.
pub(super) async fn download_log(visit: Visit) -> PageResult {
    let id: JobId = visit.query.required("id")?;
    let end = visit.ask(GetJob::now(id.clone())).await?.job.log_bytes;
    let mut all = Vec::new();
    let mut from = 0;
    while from < end {
        let part = visit.ask(ReadJobLog { id: id.clone(), from, wait_ms: 0 }).await?;
        if part.from > from {
            all.extend(format!("[{} bytes were dropped]\n", part.from - from).bytes());
        } else if part.bytes.is_empty() {
            break;
        }
        all.extend_from_slice(&part.bytes);
        from = part.from + part.bytes.len() as u64;
    }
    download(format!("{id}.log"), all.len() as u64, all.into())
}

pub(super) async fn retry(visit: Visit, form: Form) -> PageResult {
    let job = visit.ask(RetryJob { id: form.required("id")? }).await?;
    done(&job_link(&job.id), "The job runs again.")
}

async fn confirmed(
    visit: &Visit,
    form: &Form,
    [verb, command, effect]: [&str; 3],
) -> Result<JobId, Stop> {
    let job = visit.ask(GetJob::now(form.required("id")?)).await?.job;
    let name = job.id.to_string();
    let question = Page::new(format!("{verb} {name}?"))
        .under(&name, job_link(&job.id))
        .command(["job", command, &name].into_iter().chain((command == "rm").then_some("--yes")));
    form.confirm(
        question,
        html! { (summary(visit, &job)) p { (effect) } },
        &format!("{verb} the job"),
    )?;
    Ok(job.id)
}

pub(super) async fn cancel(visit: Visit, form: Form) -> PageResult {
    let id = confirmed(
        &visit,
        &form,
        ["Stop", "cancel", "Its worker stops it. You can retry it later."],
    )
    .await?;
    done(
        &job_link(&visit.ask(CancelJob { id, reason: None }).await?.id),
        "The job was told to stop.",
    )
}

pub(super) async fn remove(visit: Visit, form: Form) -> PageResult {
    let id =
        confirmed(&visit, &form, ["Remove", "rm", "Its data, its result and its log are lost."])
            .await?;
    visit.ask(RemoveJob { id }).await?;
    done("/jobs", "The job was removed.")
}
