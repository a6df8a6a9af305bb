//! The web console's pages for versioned secrets.
//!
//! Invariant: only the response to a `POST` contains a value, so no URL reveals one.

mod calls;
mod edit;
pub(crate) mod policies;

use aspen_api::ErrorCode;
use aspen_api::service::Services;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Form, PageResult, Visit, alert, button, copy, empty, encode, facts, pager, table,
};
use aspen_secrets::Operation;
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::values::{editable, entry};
use calls::{Secret, texts};

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/secret", get(show))
        .route("/unlock", get(calls::ask_for_token).post(calls::unlock))
        .route("/reveal", post(reveal))
        .route("/new", get(edit::new))
        .route("/edit", post(edit::change))
        .route("/save", post(edit::save))
        .route("/delete", post(edit::delete))
        .route("/undelete", post(edit::undelete))
        .route("/erase", post(edit::erase))
}

async fn list(visit: Visit) -> PageResult {
    let folder = Secret::of(&visit, &visit.query).await?;
    if !folder.path.is_empty() && !folder.path.ends_with('/') {
        return show(visit.clone()).await;
    }
    let after = visit.query.text("after")?;
    let arguments = json!({ "limit": PAGE_ROWS + 1, "after": after });
    let granted: Vec<_> = folder.granted_names().into_iter().filter(|name| *name > after).collect();
    let found = match folder.call(Operation::List, "metadata", arguments).await {
        Err(error) if error.code == ErrorCode::Forbidden && !granted.is_empty() => {
            Ok(json!({ "keys": granted }))
        }
        found => found,
    };
    let listed: Vec<_> = found.iter().flat_map(|it| texts(&it["keys"])).take(PAGE_ROWS).collect();
    let (may, closed) = tokio::join!(folder.rights(), folder.closed(&listed));
    let row = |name: &str| {
        if closed.contains(name) {
            return html! { tr { td { (visible(name)) " " span.badge { "no access" } } } };
        }
        let link = folder.link(
            if name.ends_with('/') { "" } else { "/secret" },
            format!("{}{name}", folder.path),
        );
        html! { tr { td { (entry(name.as_bytes(), &link, name.ends_with('/'))) } } }
    };
    let page = folder.page().actions(html! {
        @if visit.person.token().is_none() { a.button href="/secrets/unlock" { "Use another token" } }
        @if found.is_ok() && may("create", "data") { a.button.primary href=(folder.link("/new", &folder.path)) { "New secret" } }
    });
    folder.with_command(page, "ls", &[]).show(html! {
        form.bar role="search" action="/secrets" {
            label { "Mount" input name="mount" size="8" value=(folder.mount); }
            label.grow { "Path" input type="search" name="path" value=(folder.path) placeholder="A folder such as app/, or a secret such as app/db"; }
            button { "Open" }
        }
        @match found.as_ref().map(|found| texts(&found["keys"])) {
            Err(error) => (alert(error)),
            Ok(names) if names.is_empty() => (empty("No secrets here", "Secrets are encrypted, and keep their older versions.", &["aspen secret put app/db user=app password=-"])),
            Ok(names) => {
                (table(&["Name"], html! { @for name in names.iter().take(PAGE_ROWS) { (row(name)) } }))
                (pager(None, (names.len() > PAGE_ROWS).then(|| format!("{}&after={}", folder.link("", &folder.path), encode(names[PAGE_ROWS - 1])))))
            }
        }
    })
}

fn action(secret: &Secret<'_>, page: &str, version: &str, title: &str) -> Markup {
    let fields = [
        ("mount", secret.mount.as_bytes()),
        ("path", secret.path.as_bytes()),
        ("version", version.as_bytes()),
    ];
    button(&format!("/secrets/{page}"), &fields, title)
}

fn date_ms(date: &Value) -> Option<u64> {
    date.as_str()?.parse::<jiff::Timestamp>().ok()?.as_millisecond().try_into().ok()
}

fn versions(
    visit: &Visit,
    secret: &Secret<'_>,
    about: &Value,
    may: impl Fn(&str, &str) -> bool,
) -> Markup {
    let mut all: Vec<_> = about["versions"].as_object().into_iter().flatten().collect();
    all.sort_by_key(|(number, _)| number.parse::<u64>().ok());
    table(
        &["Version", "State", "Written", " Actions"],
        html! { @for (number, it) in all.into_iter().rev() {
            @let is_erased = it["destroyed"] == true;
            @let is_deleted = date_ms(&it["deletion_time"]).is_some_and(|date| date <= visit.site.member.latest_wall().0);
            tr {
                td { "Version " (number) }
                td {
                    @if is_erased { span.badge.bad { "erased" } } @else if is_deleted { span.badge.warn { "deleted" } }
                    @else if about["current_version"].as_u64() == number.parse().ok() { span.badge.good { "current" } }
                    @else { span.badge { "older" } }
                }
                td.soft { @if let Some(date) = date_ms(&it["created_time"]) { (when(date, visit.now_ms())) } }
                td.number { @if !is_erased {
                    @if is_deleted && may("update", "undelete") { (action(secret, "undelete", number, "Restore")) }
                    @if !is_deleted && may("read", "data") { (action(secret, "reveal", number, "Show")) " " }
                    @if !is_deleted && may("update", "delete") { (action(secret, "delete", number, "Delete")) }
                } }
            }
        } },
    )
}

async fn show(visit: Visit) -> PageResult {
    let secret = Secret::of(&visit, &visit.query).await?;
    let may = secret.rights().await;
    let versions = match secret.read("metadata", None).await {
        Err(error) if error.code == ErrorCode::Forbidden && may("read", "data") => alert(&error),
        about => versions(&visit, &secret, &about?, &may),
    };
    let page = secret.page().actions(html! {
        @if may("update", "data") && may("read", "data") { (action(&secret, "edit", "", "Edit")) }
        @if may("delete", "metadata") { (action(&secret, "erase", "", "Erase")) }
    });
    secret.with_command(page, "metadata", &[]).show(html! {
        div.card.bar.covered {
            span.grow.soft { "The values are hidden." }
            @if may("read", "data") { (action(&secret, "reveal", "", "Reveal")) }
        }
        h2 { "Versions" }
        (versions)
    })
}

/// The value of a field, if it can be shown and edited as it is. Other values appear as JSON.
fn plain(value: &Value) -> Option<&str> {
    editable(value.as_str()?.as_bytes())
}

async fn reveal(visit: Visit, form: Form) -> PageResult {
    let secret = Secret::of(&visit, &form).await?;
    let found = secret.read("data", form.optional("version")?).await?;
    let version = found["metadata"]["version"].to_string();
    let fields: Vec<_> = found["data"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| (visible(name), value))
        .collect();
    let shown = |value: &Value| {
        html! {
            @if let Some(text) = plain(value) { code.revealed { (text) } (copy(text)) }
            @else { code.revealed { (visible(value.to_string())) } " " span.badge { "JSON" } }
        }
    };
    let page = secret
        .page()
        .actions(html! { a.button href=(secret.link("/secret", &secret.path)) { "Hide" } });
    secret.with_command(page, "get", &["--version", &version]).show(html! {
        p.soft { "Version " (version) ". Click a value to select it." }
        (facts(fields.iter().map(|(name, value)| (name.as_str(), shown(value)))))
    })
}
