//! The web console's pages that list daemons, and show a daemon's state, output and messages.

mod orders;

use aspen_api::ApiError;
use aspen_api::service::Services;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{count, visible};
use aspen_console_ui::{
    Page, PageResult, Visit, alert, button, empty, facts, link, pager, search, table, tabs,
};
use axum::Router;
use axum::routing::{get, post};
use futures_util::future::join_all;
use maud::{Markup, html};
use net_daemons::{DaemonInfo, history_of, line_of};

use crate::limits::{MAX_DAEMON_OUTPUTS, MAX_DAEMON_RECORDS};
use crate::logs::{Events, log_link};
use crate::mesh::{Members, daemons, failed, name_of, readable_logs};

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/daemon", get(show))
        .route("/nodes", get(orders::nodes))
        .route("/move", post(orders::move_to))
        .route("/stop", post(orders::stop))
        .route("/start", post(orders::start))
}

fn address(name: &str, view: &str) -> String {
    link("/daemons/daemon", &[("name", name.as_bytes()), ("view", view.as_bytes())])
}

async fn info(visit: &Visit, name: &str) -> Result<DaemonInfo, ApiError> {
    crate::mesh::daemons_to_read(visit, name)?.show(name).await.map_err(failed)
}

fn state(daemon: &DaemonInfo) -> Markup {
    let tone = match daemon.phase.as_str() {
        "running" => "good",
        "stopped" => "soft",
        "failed" | "crash loop" | "unreachable" => "bad",
        _ => "warn",
    };
    html! { span.badge.(tone) { (daemon.phase) } }
}

fn lag(daemon: &DaemonInfo) -> String {
    daemon.lag.map_or("unknown".to_owned(), |lag| count(lag, "event"))
}

fn log_links(visit: &Visit, names: &[String]) -> Markup {
    html! {
        @if names.is_empty() { "–" }
        @for (index, name) in names.iter().enumerate() { @if index > 0 { ", " } (log_link(visit, name)) }
    }
}

async fn list(visit: Visit) -> PageResult {
    let wanted = visit.query.text("q")?.to_lowercase();
    let from = visit.query.text("from")?;
    let logs = readable_logs(&visit).await?;
    let members = Members::of(&visit).await?;
    // `Daemons::list` would ask the hosts of all daemons, also for other pages and other teams.
    let mut names: Vec<_> =
        logs.iter().filter_map(|log| log.manifest.name.strip_prefix(&history_of(""))).collect();
    names.retain(|name| name.contains(&wanted) && **name >= *from);
    let found = join_all(names.iter().take(PAGE_ROWS).map(|name| info(&visit, name))).await;
    let rows = html! { @for (name, found) in names.iter().zip(&found) { tr {
        td { a href=(address(name, "")) { (visible(name)) } }
        @match found {
            Ok(it) => {
                td { (state(it)) } td { (members.names(it.host)) }
                td { (log_links(&visit, &it.settings.inputs)) } td { (log_links(&visit, it.settings.output.as_slice())) }
                td.number.soft { (lag(it)) }
            }
            Err(error) => td.bad.wrap colspan="5" { (members.rename(&error.message)) },
        }
    } } };
    Page::new("Daemons").command(["daemon", "ls"]).show(html! {
        (search("q", &wanted, "Find a daemon", &[]))
        @if names.is_empty() {
            (empty("No daemons found", "A daemon reads logs, keeps a state and moves between members. You see those that your token allows.",
                &["aspen daemon run native:counter --input clicks --output totals"]))
        } @else { (table(&["Daemon", "State", "Node", "Inputs", "Output", " Lag"], rows)) }
        (pager(None, names.get(PAGE_ROWS).map(|name| link("/daemons", &[("q", wanted.as_bytes()), ("from", name.as_bytes())]))))
    })
}

fn about(visit: &Visit, members: &Members, daemon: &DaemonInfo) -> Markup {
    let why = |reason: &Option<String>| html! { @if let Some(reason) = reason { " " span.soft { (members.rename(reason)) } } };
    let mut all = vec![
        ("State", html! { (state(daemon)) (why(&daemon.reason)) }),
        ("Node", html! { span #host { (members.names(daemon.host)) } }),
    ];
    if daemon.target.is_some() && daemon.target != daemon.host {
        all.push((
            "Moves to",
            html! { (members.names(daemon.target)) (why(&daemon.target_reason)) },
        ));
    }
    if !daemon.standbys.is_empty() {
        all.push(("Standbys", html! { (members.names(daemon.standbys.iter().copied())) }));
    }
    all.extend(
        (daemon.settings.replicas > 1).then(|| ("Replicas", html! { (daemon.settings.replicas) })),
    );
    all.extend(daemon.crashes_at.map(|event| ("Crashes at", html! { "event " (event) })));
    facts(all.into_iter().chain([
        ("Program", html! { code { (visible(&daemon.program)) } }),
        ("Inputs", log_links(visit, &daemon.settings.inputs)),
        ("Output", log_links(visit, daemon.settings.output.as_slice())),
        ("Lag", html! { (lag(daemon)) }),
    ]))
}

async fn show(visit: Visit) -> PageResult {
    let name = name_of(&visit.query)?;
    let daemon = info(&visit, &name).await?;
    let members = Members::of(&visit).await?;
    let output =
        daemon.settings.output.as_ref().filter(|_| visit.query.bytes("view") != "messages");
    let message = |event| Some(members.rename(&line_of(&event)?).into());
    let (events, none) = match output {
        Some(log) => {
            (Events::read(&visit, log, None, MAX_DAEMON_OUTPUTS, Some).await, "No output yet.")
        }
        None => (
            Events::read(&visit, &history_of(&name), None, MAX_DAEMON_RECORDS, message).await,
            "No recent messages.",
        ),
    };
    let views = [
        ("Output", address(&name, ""), output.is_some()),
        ("Recent messages", address(&name, "messages"), output.is_none()),
    ];
    let is_live = !events.as_ref().is_ok_and(|it| it.is_cut);
    let fields = [("name", name.as_bytes())];
    let page = Page::new(&name).under("Daemons", "/daemons").actions(html! { div #actions data-live[is_live] {
        @if daemons(&visit, &name).is_err() {}
        @else if daemon.is_wanted { a.button href=(link("/daemons/nodes", &fields)) { "Move" } (button("/daemons/stop", &fields, "Stop")) }
        @else { (button("/daemons/start", &fields, "Start")) }
    } });
    page.command(["daemon", "show", &name]).command(["daemon", "logs", &name]).show(html! {
        div #daemon data-live[is_live] {
            (about(&visit, &members, &daemon))
            (tabs("Events", views.into_iter().skip(daemon.settings.output.is_none().into())))
            @match &events { Ok(events) => (events.table(none)), Err(error) => (alert(error)) }
        }
    })
}
