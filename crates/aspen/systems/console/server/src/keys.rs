//! The web console's page for one key, with its history.

mod deleted;
mod diff;
mod edit;
mod list;

use aspen_api::kv::{Item, ReadChanges, ReadKey};
use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, Key, Revision, invalid};
use aspen_blobs::large::Reference;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Fields, Page, PageResult, Visit, alert, button, copy, download, facts, link, pager, table,
};
use axum::routing::{get, post};
use axum::{Extension, Router};
use data_encoding::HEXLOWER;
use maud::{Markup, html};
use net_console::{age, size};
use net_listener::Client;

use crate::limits::{MAX_LISTED_CELL_CHARS, MAX_LISTED_VERSIONS};
use crate::values::{boxed, editable, excerpt, in_folders};

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list::show))
        .route("/key", get(show))
        .route("/download", get(send))
        .route("/new", get(edit::new))
        .route("/edit", get(edit::change))
        .route("/save", post(edit::save))
        .route("/delete", post(edit::delete))
}

fn key_of(fields: &Fields) -> Result<Key, ApiError> {
    Key::new(fields.bytes("key")).map_err(|error| invalid(error.to_string()))
}

fn folder_link(prefix: &[u8]) -> String {
    link("/keys", &[("prefix", prefix)])
}

fn key_link(page: &str, key: impl AsRef<[u8]>, revision: Option<Revision>) -> String {
    let revision = revision.map(|it| it.to_string()).unwrap_or_default();
    link(&format!("/keys/{page}"), &[("key", key.as_ref()), ("revision", revision.as_bytes())])
}

/// Adds a `kv` command. A key that cannot be an argument is written in hexadecimal digits.
fn with_command(page: Page, verb: &str, key: &[u8], more: &[&str]) -> Page {
    let hex = HEXLOWER.encode(key);
    let words = match str::from_utf8(key) {
        Ok("") => vec!["kv", verb],
        Ok(text) if !text.starts_with('-') && !text.contains('\0') => vec!["kv", verb, text],
        Ok(_) | Err(_) => vec!["kv", verb, "--hex", &hex],
    };
    page.command(words.into_iter().chain(more.iter().copied()))
}

async fn read(visit: &Visit, key: &Key, revision: Option<Revision>) -> Result<Item, ApiError> {
    let found = visit.ask(ReadKey { revision, ..ReadKey::newest(key.clone()) }).await?;
    found.item.ok_or_else(|| no_key(key))
}

fn no_key(key: &Key) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("there is no key {key}"))
}

fn size_of_value(item: &Item) -> String {
    size(Reference::of(&item.value).map_or(item.value.len() as u64, |blob| blob.bytes))
}

/// The cells "Value" and "Size" of a list.
fn value_cells(item: &Item) -> Markup {
    html! {
        @if Reference::of(&item.value).is_some() { td.soft { "stored as a blob" } }
        @else { td { code { (excerpt(&item.value, MAX_LISTED_CELL_CHARS)) } } }
        td.number.soft { (size_of_value(item)) }
    }
}

fn shown_value(item: &Item) -> Markup {
    html! {
        @if Reference::of(&item.value).is_some() { p.notice { "The value is stored as a blob. Download it to see it." } }
        @else { (boxed(&item.value)) }
    }
}

fn lifetime(visit: &Visit, item: &Item) -> String {
    match (
        item.lease_id,
        item.expires_at_ms.map(|end| end.0.checked_sub(visit.site.member.log_time().0)),
    ) {
        (Some(lease), _) => format!("with lease {lease}"),
        (None, Some(Some(left_ms))) => format!("in {}", age(left_ms / 1_000)),
        (None, Some(None)) => "already".to_owned(),
        (None, None) => "never".to_owned(),
    }
}

/// Each version names its revision, so one read finds the version before it.
async fn history(visit: &Visit, key: &Key, newest: Item) -> Markup {
    let mut rows = Vec::new();
    let mut next = Some(Ok(newest));
    while rows.len() < MAX_LISTED_VERSIONS
        && let Some(Ok(item)) = &next
    {
        let revision = item.mod_revision;
        let changes =
            visit.ask(ReadChanges { limit: Some(1), ..ReadChanges::since(key, revision) }).await;
        let date = changes.ok().and_then(|page| Some(page.changes.first()?.committed_at_ms));
        let older = if revision > item.create_revision {
            Some(read(visit, key, Some(Revision(revision.0 - 1))).await)
        } else {
            None
        };
        let changes = html! { @if let Some(Ok(older)) = &older { tr { td.changed colspan="4" {
            details open[rows.is_empty()] { summary.soft { "Changes" } (diff::diff(&older.value, &item.value)) }
        } } } };
        rows.push(html! { tr {
            td { a href=[date.map(|_| key_link("key", key, Some(revision)))] { "Version " (item.version) } }
            (value_cells(item))
            td.soft { @if let Some(date) = date { (when(date, visit.now_ms())) } @else { "unknown" } }
        } (changes) });
        next = older;
    }
    html! {
        (table(&["Version", "Value", " Size", "Written"], html! { @for row in rows { (row) } }))
        @match next {
            Some(Ok(older)) => (pager(None, Some(key_link("key", key, Some(older.mod_revision))))),
            Some(Err(error)) if error.code == ErrorCode::Compacted => p.soft { "Older versions are no longer kept." },
            Some(Err(error)) => (alert(&error)),
            None => {}
        }
    }
}

async fn show(visit: Visit) -> PageResult {
    let key = key_of(&visit.query)?;
    let revision = visit.query.optional("revision")?;
    let found = visit.ask(ReadKey { revision, ..ReadKey::newest(key.clone()) }).await?;
    let item = match found.item {
        None if revision.is_none() => return deleted::show(&visit, &key, found.revision).await,
        item => item.ok_or_else(|| no_key(&key))?,
    };
    let name = html! { code { (visible(&key)) } @if let Some(text) = editable(key.as_bytes()) { (copy(text)) } };
    let history = history(&visit, &key, item.clone()).await;
    let number = item.mod_revision.to_string();
    let asked = visit.query.text("revision")?;
    let more: &[&str] = if revision.is_some() { &["--revision", &asked] } else { &[] };
    let page = in_folders("Keys", key.as_bytes(), folder_link).actions(html! {
        @if edit::may_set(&visit, &key) && edit::fits(&item) {
            a.button.primary href=(key_link("edit", &key, revision)) { @if revision.is_some() { "Restore" } @else { "Edit" } }
        }
        a.button href=(key_link("download", &key, revision)) { "Download" }
        @if revision.is_none() && edit::may_delete(&visit, &key) { (button("/keys/delete", &[("key", key.as_bytes())], "Delete")) }
    });
    with_command(page, "get", key.as_bytes(), more).show(html! {
        @if revision.is_some() {
            p.notice { "This is the key at revision " (asked) ". " a href=(key_link("key", &key, None)) { "Show the newest version" } "." }
        }
        (shown_value(&item))
        (facts([("Key", name), ("Revision", html! { (number) }), ("Expires", html! { (lifetime(&visit, &item)) })]))
        h2 { "History" }
        (history)
    })
}

async fn send(visit: Visit, Extension(client): Extension<Client>) -> PageResult {
    let key = key_of(&visit.query)?;
    let value = read(&visit, &key, visit.query.optional("revision")?).await?.value;
    match Reference::of(&value) {
        Some(blob) => crate::files::send_blob(&visit, client, blob.hash, key.as_bytes()).await,
        None => download(&key, value.len() as u64, value.into()),
    }
}
