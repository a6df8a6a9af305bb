//! The web console's pages for queues: their backlog, their items and their dead letters.

use aspen_api::service::Services;
use aspen_api::{Action, ApiError, ErrorCode, Key, KeySet, Prefix, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{count, visible};
use aspen_console_ui::{
    Fields, Form, Page, PageResult, Person, Visit, button, done, empty, facts, link, pager, search,
    table, tabs,
};
use aspen_coordination::objects::{ListObjects, ObjectKind};
use aspen_coordination::queue::{
    DeadReason, ItemState, QueueItem, QueuePart, QueuePeek, QueueRedrive, QueueStatus,
};
use axum::Router;
use axum::routing::{get, post};
use futures_util::future::join_all;
use maud::{Markup, html};
use net_console::Number;

use crate::limits::{MAX_SHOWN_EVENT_BYTES, MAX_SHOWN_ITEMS, MAX_SHOWN_VALUE_BYTES};
use crate::values::excerpt;

const DEAD: &str = "dead";

pub(crate) fn routes() -> Router<Services> {
    Router::new().route("/", get(list)).route("/queue", get(show)).route("/retry", post(retry))
}

fn address(name: &Key, view: &str) -> String {
    link("/queues/queue", &[("name", name.as_bytes()), ("view", view.as_bytes())])
}

fn name_of(fields: &Fields) -> Result<Key, ApiError> {
    Key::new(fields.bytes("name")).map_err(|error| invalid(error.to_string()))
}

/// A page of the names that the person may read, and whether more may follow.
async fn names(visit: &Visit, prefix: Prefix) -> Result<(Vec<Key>, bool), ApiError> {
    let after = Key::new(visit.query.bytes("after")).ok();
    let mut readable = KeySet::under([prefix]).and(&KeySet::unreserved());
    if let Person::Holder(_, token) = &visit.person {
        readable = readable.and(token.grant.keys(Action::Read));
    }
    let mut ranges = readable.into_ranges();
    ranges.retain(|range| {
        range.end().zip(after.as_ref()).is_none_or(|(end, after)| after.as_bytes() < end)
    });
    let pages = join_all(ranges.into_iter().map(|range| {
        let after = after.clone().filter(|after| range.contains(after.as_bytes()));
        visit.ask(ListObjects { range, kind: ObjectKind::Queue, after })
    }));
    let mut names = Vec::new();
    for page in pages.await {
        let page = page?;
        names.extend(page.names);
        if page.is_truncated || names.len() > PAGE_ROWS {
            names.truncate(PAGE_ROWS);
            return Ok((names, true));
        }
    }
    Ok((names, false))
}

async fn row(visit: &Visit, name: &Key) -> Option<Markup> {
    let cells = match visit.ask(QueueStatus { name: name.clone() }).await {
        // A record can outlive its queue.
        Ok(it) if it.settings.is_none() => return None,
        Ok(it) => html! {
            @for amount in [it.ready, it.delayed, it.in_flight, it.total_acknowledged] { td.number.soft[amount == 0] { (Number(amount)) } }
            td.number.soft { @if it.dead == 0 { "0" } @else { a.bad href=(address(name, DEAD)) { (Number(it.dead)) } } }
        },
        Err(error) => html! { td.bad.wrap colspan="5" { (visible(&error.message)) } },
    };
    Some(html! { tr { td { a href=(address(name, "")) { (visible(name)) } } (cells) } })
}

async fn list(visit: Visit) -> PageResult {
    let wanted = visit.query.text("q")?;
    let (names, has_more) = names(&visit, visit.query.optional("q")?.unwrap_or_default()).await?;
    let found = join_all(names.iter().map(|name| row(&visit, name))).await;
    let rows = html! { @for row in found.iter().flatten() { (row) } };
    let last = names.last().filter(|_| has_more);
    Page::new("Queues").command(["queue", "ls"]).show(html! {
        (search("q", &wanted, "The start of a name", &[]))
        @if rows.0.is_empty() && !has_more {
            (empty("No queues found", "Each item goes to one consumer, until that one acknowledges it.", &["aspen queue enqueue mail hello"]))
        } @else { (table(&["Queue", " Ready", " Delayed", " In flight", " Done", " Dead letters"], rows)) }
        (pager(None, last.map(|last| link("/queues", &[("q", wanted.as_bytes()), ("after", last.as_bytes())]))))
    })
}

fn state(state: &ItemState) -> Markup {
    match state {
        ItemState::Ready {} => html! { span.badge { "ready" } },
        ItemState::Delayed { .. } => html! { span.badge { "delayed" } },
        ItemState::InFlight { consumer, .. } => {
            html! { span.badge.warn { "in flight" } " " (visible(consumer)) }
        }
        ItemState::Dead { reason, .. } => html! { span.badge.bad { (match reason {
            DeadReason::MaxDeliveryAttemptsExceeded => "too many attempts",
            DeadReason::ExplicitlyRejected => "rejected",
            DeadReason::ExpiredWhilePending => "expired",
        }) } },
    }
}

fn retry_button(name: &Key, item: &str, title: &str) -> Markup {
    button("/queues/retry", &[("name", name.as_bytes()), ("item", item.as_bytes())], title)
}

fn items(name: &Key, items: &[QueueItem], may_retry: bool) -> Markup {
    let rows = html! { @for QueueItem { item_id, info, payload } in items { tr {
        td.number.soft { (item_id) }
        td.wrap {
            code { (excerpt(payload, MAX_SHOWN_EVENT_BYTES)) }
            @if let Some(error) = &info.last_error { div.bad { (visible(error)) } }
        }
        td { (state(&info.state)) }
        td.number { (info.attempts) }
        @if may_retry { td.number { (retry_button(name, &item_id.to_string(), "Retry")) } }
    } } };
    html! { div.events { (table(&[" Number", "Item", "State", " Attempts", " Action"][..4 + usize::from(may_retry)], rows)) } }
}

async fn show(visit: Visit) -> PageResult {
    let name = name_of(&visit.query)?;
    let view = visit.query.text("view")?;
    let is_dead = view == DEAD;
    let it = visit.ask(QueueStatus { name: name.clone() }).await?;
    let settings = it
        .settings
        .ok_or_else(|| ApiError::new(ErrorCode::NotFound, format!("there is no queue {name}")))?;
    let part = if is_dead { QueuePart::Dead } else { QueuePart::Live };
    let after = visit.query.optional("after")?.unwrap_or(0);
    let found = visit
        .ask(QueuePeek { name: name.clone(), part, after, limit: MAX_SHOWN_ITEMS as u32 })
        .await?;
    let last = found.items.last().filter(|_| found.is_truncated);
    // Large items cost too much to be read again and again.
    let is_live = found.items.iter().all(|item| item.payload.len() <= MAX_SHOWN_VALUE_BYTES);
    let may_retry = is_dead && visit.may(&QueueRedrive { name: name.clone(), item_id: None });
    let word = String::from_utf8_lossy(name.as_bytes());
    let page = Page::new(&name).under("Queues", "/queues");
    let page = if is_dead {
        page.command(["queue", "dlq", &word]).command(["queue", "redrive", &word, "--all"])
    } else {
        page.command(["queue", "peek", &word, "--all"])
    };
    let dead = format!("Dead letters ({})", Number(it.dead));
    let actions = html! { div #actions data-live[is_live] { @if may_retry && it.dead > 0 { (retry_button(&name, "", "Retry all")) } } };
    page.actions(actions).show(html! { div #queue data-live[is_live] {
        (facts([
            ("Backlog", html! { (Number(it.ready)) " ready, " (Number(it.delayed)) " delayed, " (Number(it.in_flight)) " in flight" }),
            ("Done", html! { (Number(it.total_acknowledged)) " of " (count(it.total_enqueued, "item")) }),
            ("Attempts", html! { @if settings.max_attempts == 0 { "no limit" } @else { "at most " (settings.max_attempts) } }),
        ]))
        (tabs("Items", [("Items", address(&name, ""), !is_dead), (dead.as_str(), address(&name, DEAD), is_dead)]))
        @if found.items.is_empty() { p.card.soft { "No items here." } } @else { (items(&name, &found.items, may_retry)) }
        (pager(None, last.map(|last| format!("{}&after={}", address(&name, &view), last.item_id))))
    } })
}

async fn retry(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    let moved =
        visit.ask(QueueRedrive { name: name.clone(), item_id: form.optional("item")? }).await?;
    done(&address(&name, DEAD), &format!("Returned {} to the queue.", count(moved.count, "item")))
}
