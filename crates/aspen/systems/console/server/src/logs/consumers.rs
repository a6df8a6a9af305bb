//! The web console's pages for the consumer groups of logs: their lag, and their dead letters.

use aspen_api::{ApiError, ErrorCode};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{count, visible};
use aspen_console_ui::{
    Form, Page, PageResult, Visit, button, done, empty, facts, link, pager, search, table,
};
use aspen_logs::is_internal;
use futures_util::future::join_all;
use maud::{Markup, html};
use net_console::Number;
use net_redex::Log;
use net_redex::consumers::GroupStatus;
use net_redex::limits::MAX_DEAD_LETTERS;
use tokio::time::timeout;

use super::{address, log_link, views};
use crate::limits::{MAX_SHOWN_EVENT_BYTES, MAX_SHOWN_ITEMS, MESH_TIMEOUT};
use crate::mesh::{failed, name_of, readable_logs, to_consume, to_read};
use crate::values::excerpt;

fn group_link(log: &str, group: &str) -> String {
    link("/logs/group", &[("name", log.as_bytes()), ("group", group.as_bytes())])
}

async fn groups(visit: &Visit, name: &str) -> Result<(Log, Vec<GroupStatus>), ApiError> {
    let log = to_read(visit, name)?.open(name).await.map_err(failed)?;
    let groups = log.groups().await.map_err(failed)?;
    Ok((log, groups))
}

fn consumers(group: &GroupStatus) -> Markup {
    html! { @if group.consumers == 0 && group.lag > 0 { b.warn { "none" } } @else { (group.consumers) } }
}

async fn rows(visit: &Visit, log: &str) -> Markup {
    let found = groups(visit, log).await;
    html! { @match found {
        Ok((_, groups)) => { @for it in &groups { tr {
            td { (log_link(visit, log)) }
            td { a href=(group_link(log, &it.group)) { (visible(&it.group)) } }
            td.number { (consumers(it)) }
            @for amount in [it.lag, it.in_flight, it.retrying] { td.number { (Number(amount)) } }
            td.number.bad[it.dead_letters > 0] { (Number(it.dead_letters)) }
        } } }
        Err(error) => { tr { td { (log_link(visit, log)) } td.bad.wrap colspan="6" { (visible(&error.message)) } } }
    } }
}

pub(super) async fn list(visit: Visit) -> PageResult {
    let wanted = visit.query.text("q")?.to_lowercase();
    let from = visit.query.text("from")?;
    let mut logs: Vec<_> =
        readable_logs(&visit).await?.into_iter().map(|log| log.manifest.name).collect();
    logs.retain(|name| !is_internal(name) && name.contains(&wanted) && *name >= from);
    let next = logs
        .get(PAGE_ROWS)
        .map(|log| link("/logs/consumers", &[("q", wanted.as_bytes()), ("from", log.as_bytes())]));
    let found = join_all(logs.iter().take(PAGE_ROWS).map(|log| rows(&visit, log))).await;
    let rows = html! { @for rows in &found { (rows) } };
    Page::new("Logs").command(["log", "consumers", "LOG"]).show(html! {
        (views("/logs/consumers"))
        (search("q", &wanted, "Find a log", &[]))
        @if !rows.0.is_empty() { (table(&["Log", "Group", " Consumers", " Lag", " In flight", " Retrying", " Dead letters"], rows)) }
        @else if next.is_some() { p.card.soft { "None so far. Next searches further logs." } }
        @else { (empty("No consumer groups found", "The programs of a group share the events of a log.", &["aspen log consume orders billing"])) }
        (pager(None, next))
    })
}

async fn dead_letters(visit: &Visit, log: &Log, group: &str) -> Result<Markup, ApiError> {
    let name = log.name();
    let from: u64 = visit.query.optional("from")?.unwrap_or(0);
    let mut letters = log.dead_letters(group).await.map_err(failed)?;
    letters.retain(|it| it.sequence >= from);
    let next = letters
        .get(MAX_SHOWN_ITEMS)
        .map(|it| format!("{}&from={}", group_link(name, group), it.sequence));
    letters.truncate(MAX_SHOWN_ITEMS);
    let sequences: Vec<_> = letters.iter().map(|it| it.sequence).collect();
    let events = timeout(MESH_TIMEOUT, log.events_at(&sequences)).await;
    let events = events
        .map_err(|_| ApiError::new(ErrorCode::Timeout, "the log does not answer"))?
        .map_err(failed)?;
    let may_retry = to_consume(visit, name).is_ok();
    let retry = |event: &str, title| {
        let fields =
            [("name", name.as_bytes()), ("group", group.as_bytes()), ("id", event.as_bytes())];
        button("/logs/retry", &fields, title)
    };
    let rows = html! { @for it in &letters { tr {
        td.number { a href=(address(name, Some(it.sequence))) { (it.sequence) } }
        td.wrap { @match events.iter().find(|event| event.seq == it.sequence) {
            Some(event) => code { (excerpt(&event.data, MAX_SHOWN_EVENT_BYTES)) },
            None => span.soft { "The log no longer has this event." },
        } }
        td.wrap { (visible(&it.reason)) }
        td.number { (it.attempts) }
        @if may_retry { td.number { (retry(&it.sequence.to_string(), "Retry")) } }
    } } };
    Ok(html! {
        div.bar { h2.grow { "Dead letters" } @if may_retry && !letters.is_empty() { (retry("", "Retry all")) } }
        @if letters.is_empty() { p.card.soft { "No dead letters." } }
        @else { (table(&[" Number", "Event", "Reason", " Attempts", " Action"][..4 + usize::from(may_retry)], rows)) }
        (pager(None, next))
    })
}

pub(super) async fn show(visit: Visit) -> PageResult {
    let name = name_of(&visit.query)?;
    let group: String = visit.query.required("group")?;
    let (log, groups) = groups(&visit, &name).await?;
    let it = groups.iter().find(|it| it.group == group);
    let it = it.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("the log has no group {group}"))
    })?;
    let letters = dead_letters(&visit, &log, &group).await?;
    let page =
        Page::new(&group).under("Consumers", "/logs/consumers").under(&name, address(&name, None));
    page.command(["log", "group", "dead-letters", &name, &group]).command(["log", "group", "retry", &name, &group]).show(html! {
        @if it.dead_letters >= MAX_DEAD_LETTERS as u64 { p.alert.bad { "The group takes no new events, since it has too many dead letters." } }
        @if it.trimmed > 0 { p.notice { "The log has dropped " (count(it.trimmed, "event")) " that the group had not finished." } }
        (facts([
            ("Consumers", consumers(it)),
            ("Lag", html! { (count(it.lag, "event")) ": " (it.in_flight) " in flight, " (it.retrying) " retrying" }),
            ("Position", html! { a href=(address(&name, Some(it.position))) { "event " (it.position) } }),
            ("Subjects", html! { (visible(it.options.subject.as_deref().unwrap_or("all"))) }),
        ]))
        (letters)
    })
}

pub(super) async fn retry(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    let group: String = form.required("group")?;
    let log = to_consume(&visit, &name)?.open(&name).await.map_err(failed)?;
    let retried = log.retry_dead_letters(&group, form.optional("id")?).await.map_err(failed)?;
    done(&group_link(&name, &group), &format!("The group gets {} again.", count(retried, "event")))
}
