//! The web console's pages that list logs, show their events live, and append to them.

mod consumers;
mod events;

use aspen_api::service::Services;
use aspen_api::{Role, Scope};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{count, visible};
use aspen_console_ui::{
    Form, Page, PageResult, Visit, done, empty, hidden, link, pager, search, table, tabs,
};
use aspen_logs::is_internal;
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use net_console::Number;
use net_redex::{LogsError, Settings};

use crate::mesh::{Members, audit, failed, has_role, name_of, readable_logs, to_append, to_read};
use crate::values::editor;
pub(crate) use events::Events;

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/log", get(show))
        .route("/new", get(new))
        .route("/append", post(append))
        .route("/consumers", get(consumers::list))
        .route("/group", get(consumers::show))
        .route("/retry", post(consumers::retry))
}

fn address(name: &str, from: Option<u64>) -> String {
    let from = from.map(|it| it.to_string()).unwrap_or_default();
    link("/logs/log", &[("name", name.as_bytes()), ("from", from.as_bytes())])
}

/// The name of a log, as a link if the person may read the log.
pub(crate) fn log_link(visit: &Visit, name: &str) -> Markup {
    html! { a href=[to_read(visit, name).ok().map(|_| address(name, None))] { (visible(name)) } }
}

fn views(current: &str) -> Markup {
    let all = [("Logs", "/logs"), ("Consumers", "/logs/consumers")];
    tabs("Views", all.map(|(title, path)| (title, path.to_owned(), path == current)))
}

async fn list(visit: Visit) -> PageResult {
    let wanted = visit.query.text("q")?.to_lowercase();
    let from = visit.query.text("from")?;
    let mut logs = readable_logs(&visit).await?;
    let members = Members::of(&visit).await?;
    logs.retain(|log| {
        !is_internal(&log.manifest.name)
            && log.manifest.name.contains(&wanted)
            && log.manifest.name >= from
    });
    let rows = html! { @for log in logs.iter().take(PAGE_ROWS) { tr {
        td { (log_link(&visit, &log.manifest.name)) }
        @if log.leader.is_some() { td.number { (Number(log.events)) } td { (members.names(log.leader)) } }
        @else { td.number.soft { "unknown" } td { span.badge.bad { "no leader" } } }
        td.soft { (members.names(log.manifest.members.iter().copied())) }
    } } };
    let actions = html! { @if has_role(&visit, Role::Write, Scope::Logs) { a.button.primary href="/logs/new" { "New log" } } };
    Page::new("Logs").actions(actions).command(["log", "ls"]).show(html! {
        (views("/logs"))
        (search("q", &wanted, "Find a log", &[]))
        @if logs.is_empty() {
            (empty("No logs found", "A log keeps events in order. Logs that your token may read appear here.", &["aspen log append clicks hello"]))
        } @else { (table(&["Log", " Events", "Leader", "Stored on"], rows)) }
        (pager(None, logs.get(PAGE_ROWS).map(|log| link("/logs", &[("q", wanted.as_bytes()), ("from", log.manifest.name.as_bytes())]))))
    })
}

async fn new() -> PageResult {
    Page::new("New log").under("Logs", "/logs").command(["log", "append", "NAME", "EVENT"]).show(html! {
        form.stack.narrow method="post" action="/logs/append" {
            label { "Name" input name="name" required autofocus; small { "If the log exists, it gets the event at its end." } }
            label { "First event" (editor("event", "", 3)) }
            div { button.primary { "Append" } }
        }
    })
}

async fn show(visit: Visit) -> PageResult {
    let name = name_of(&visit.query)?;
    let from = visit.query.optional("from")?;
    let events = Events::read(&visit, &name, from, PAGE_ROWS as u64, Some).await?;
    let Events { log, range, .. } = &events;
    let members = Members::of(&visit).await?;
    let is_live = from.is_none() && !events.is_cut;
    let page = Page::new(&name).under("Logs", "/logs").command([
        "log",
        "tail",
        &name,
        "--from",
        &range.start.to_string(),
    ]);
    let groups = link("/logs/consumers", &[("q", name.as_bytes())]);
    page.actions(html! { a.button href=(groups) { "Consumers" } }).show(html! {
        @if to_append(&visit, &name).is_ok() {
            form.bar method="post" action="/logs/append" {
                (hidden("name", &name))
                input.grow name="event" required autocomplete="off" placeholder="A new event" aria-label="A new event";
                button.primary { "Append" }
            }
        }
        div #events data-live[is_live] {
            div.bar {
                @if is_live { span.badge.good { "live" } } @else { span.badge { "paused" } }
                span.grow.soft { (count(log.events, "event")) " on " (members.names(log.manifest.members.iter().copied())) }
                @if range.start > log.first { a.button href=(address(&name, Some(range.start.saturating_sub(PAGE_ROWS as u64)))) { "Older" } }
                @if range.end < log.next { a.button href=(address(&name, Some(range.end))) { "Newer" } }
                a.button href=(address(&name, is_live.then_some(range.start))) { @if is_live { "Pause" } @else { "Follow" } }
            }
            (events.table("No events here. Append one to see it."))
        }
    })
}

async fn append(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    let event = form.lines("event")?;
    let logs = to_append(&visit, &name)?;
    let log = match logs.open(&name).await {
        Err(LogsError::NotFound { .. }) => {
            audit(&visit, format!("create the log {name}")).await?;
            logs.open_or_create(&name, Settings::default()).await
        }
        found => found,
    };
    let number = log.map_err(failed)?.append(event).await.map_err(failed)?;
    let next = to_read(&visit, &name).map_or("/logs".to_owned(), |_| address(&name, None));
    done(&next, &format!("Appended event {number}."))
}
