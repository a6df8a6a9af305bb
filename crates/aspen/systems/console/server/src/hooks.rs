//! The web console's pages that list, pause and remove hooks.

mod edit;

use aspen_api::ApiError;
use aspen_api::service::Services;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Fields, Form, Page, PageResult, Visit, button, done, empty, facts, link, pager, table,
};
use aspen_hooks::requests::{GetHook, HookDetails, HookStatus, ListHooks, PauseHook, RemoveHook};
use aspen_hooks::{EventType, HookName};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use net_console::Number;

use crate::values::boxed;

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/hook", get(show))
        .route("/new", get(edit::new))
        .route("/edit", get(edit::change))
        .route("/save", post(edit::save))
        .route("/pause", post(pause))
        .route("/remove", post(remove))
}

fn address(name: &HookName) -> String {
    link("/event-hooks/hook", &[("name", name.as_str().as_bytes())])
}

fn below(name: &HookName, title: &str) -> Page {
    Page::new(title).under("Hooks", "/event-hooks").under(name.as_str(), address(name))
}

async fn find(visit: &Visit, fields: &Fields) -> Result<HookDetails, ApiError> {
    visit.ask(GetHook { name: fields.required("name")?, should_include_secret: false }).await
}

fn state(status: &HookStatus) -> Markup {
    html! {
        @if status.is_paused { span.badge.warn { "paused" } }
        @else if status.problem.is_some() || status.last_error.is_some() { span.badge.bad { "failing" } }
        @else { span.badge.good { "active" } }
    }
}

async fn list(visit: Visit) -> PageResult {
    let from = visit.query.text("from")?;
    let mut hooks = visit.ask(ListHooks {}).await?.hooks;
    hooks.retain(|it| *it.hook.name.as_str() >= *from);
    let rows = html! { @for it in hooks.iter().take(PAGE_ROWS) { tr {
        td { a href=(address(&it.hook.name)) { (it.hook.name) } }
        td { (state(it)) }
        td { code { (visible(it.hook.source.to_string())) } }
        td { (visible(it.hook.target.summary())) }
        td.number { (Number(it.event_count)) }
    } } };
    let page = Page::new("Hooks")
        .actions(html! { a.button.primary href="/event-hooks/new" { "New hook" } });
    page.command(["hook", "ls"]).show(html! {
        @if hooks.is_empty() { (empty("No hooks", "A hook starts a webhook, a job or a plugin for each event.", &["aspen hook create deploy --on 'kv:app/*' --job deploy"])) }
        @else { (table(&["Hook", "State", "Source", "Target", " Events"], rows)) }
        (pager(None, hooks.get(PAGE_ROWS).map(|it| link("/event-hooks", &[("from", it.hook.name.as_str().as_bytes())]))))
    })
}

async fn show(visit: Visit) -> PageResult {
    let HookDetails { status, script, header_names, .. } = find(&visit, &visit.query).await?;
    let hook = &status.hook;
    let name = ("name", hook.name.as_str().as_bytes());
    let jobs = html! { a href=(link("/jobs", &[("type", hook.job_type().as_str().as_bytes())])) { @match status.deliveries {
        Some(it) => { (Number(it.delivered)) " delivered, " (Number(it.pending)) " pending, " (Number(it.failed)) " failed" },
        None => (hook.job_type().as_str()),
    } } };
    let all = [
        ("State", state(&status)),
        ("Source", html! { code { (visible(hook.source.to_string())) } }),
        ("Only", html! { (EventType::names(&hook.events)) }),
        ("Target", html! { (visible(hook.target.summary())) }),
        ("Headers", html! { (visible(&header_names)) }),
        ("Events", html! { (Number(status.event_count)) }),
        ("Jobs", jobs),
        ("Last gap", html! { (visible(status.last_gap.as_deref().unwrap_or_default())) }),
        ("Created", when(status.created_ms, visit.now_ms())),
    ];
    let page = Page::new(name.1).under("Hooks", "/event-hooks").actions(html! {
        a.button.primary href=(link("/event-hooks/edit", &[name])) { "Edit" }
        @if status.deliveries.is_some() {
            (button("/event-hooks/pause", &[name, ("paused", (!status.is_paused).to_string().as_bytes())], if status.is_paused { "Resume" } else { "Pause" }))
        }
        (button("/event-hooks/remove", &[name], "Remove"))
    });
    page.command(["hook", "show", hook.name.as_str()]).show(html! {
        div #hook data-live {
            @for problem in status.problem.iter().chain(&status.last_error) { p.alert.bad { (visible(problem)) } }
            (facts(all.into_iter().filter(|(_, value)| !value.0.is_empty())))
        }
        @if !script.is_empty() { h2 { "Script" } (boxed(&script)) }
    })
}

async fn pause(visit: Visit, form: Form) -> PageResult {
    let name: HookName = form.required("name")?;
    let is_paused = form.required("paused")?;
    visit.ask(PauseHook { name: name.clone(), is_paused }).await?;
    done(&address(&name), if is_paused { "Paused. The hook keeps its events." } else { "Resumed." })
}

async fn remove(visit: Visit, form: Form) -> PageResult {
    let name: HookName = form.required("name")?;
    let question =
        below(&name, &format!("Remove the hook {name}?")).command(["hook", "rm", name.as_str()]);
    form.confirm(
        question,
        html! { p { "Its secret, its URLs and its pending calls end. This cannot be undone." } },
        "Remove",
    )?;
    visit.ask(RemoveHook { name: name.clone() }).await?;
    done("/event-hooks", &format!("Removed {name}."))
}
