//! The web console's pages that define roles.

use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, NamedRight, invalid};
use aspen_auth::Capability;
use aspen_auth::rights::RoleDefinition;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::visible;
use aspen_console_ui::{
    Form, Page, PageResult, Visit, button, done, facts, hidden, link, pager, table,
};
use aspen_identity::{ChangeRole, ListNames, ListRoles, Principal, RemoveRole, RightsChange};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};

use crate::people::{self, rights};
use crate::values::{editor, ensure_seen, seen};

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/role", get(show))
        .route("/new", get(new))
        .route("/save", post(save))
        .route("/remove", post(remove))
}

pub(crate) fn address(name: &str) -> String {
    link("/roles/role", &[("name", name.as_bytes())])
}

/// One capability on each line.
pub(crate) fn lines<'c>(all: impl IntoIterator<Item = &'c Capability>) -> String {
    all.into_iter().map(|it| visible(it.to_string()) + "\n").collect()
}

/// The change from some capabilities to the typed [`lines`]. An untouched line keeps its exact bytes.
pub(crate) fn change_to(old: &[Capability], typed: &str) -> Result<RightsChange, ApiError> {
    let read = |line: &str| match old.iter().find(|it| visible(it.to_string()) == line) {
        Some(known) => Ok(known.clone()),
        None => line.trim().parse::<Capability>().map_err(|error| invalid(error.to_string())),
    };
    let new: Vec<_> =
        typed.lines().filter(|line| !line.trim().is_empty()).map(read).collect::<Result<_, _>>()?;
    let only = |own: &[Capability], other: &[Capability]| {
        own.iter().filter(|it| !other.contains(it)).cloned().collect()
    };
    Ok(RightsChange { grant: only(&new, old), revoke: only(old, &new) })
}

pub(crate) fn rights_field(title: &str, text: &str) -> Markup {
    let plain = ["read:PREFIX", "write:PREFIX", "delete:PREFIX", "full:PREFIX", "policy:NAME"]
        .map(str::to_owned);
    html! {
        label { (title) (editor("rights", text, 4)) small { "One on each line, such as read:shop/ or secret-read:shop/." } }
        details { summary.soft { "All capabilities" } code { (Vec::from_iter(plain.into_iter().chain(NamedRight::forms())).join(", ")) } }
    }
}

async fn find(visit: &Visit, name: &str) -> Result<RoleDefinition, ApiError> {
    let found = visit.ask(ListRoles {}).await?.roles.into_iter().find(|it| it.name == name);
    found.ok_or_else(|| ApiError::new(ErrorCode::NotFound, format!("there is no role {name}")))
}

fn holders<'n>(names: &'n [Principal], role: &str) -> Vec<&'n Principal> {
    names
        .iter()
        .filter(|name| name.capabilities.iter().any(|it| it.role_name() == Some(role)))
        .collect()
}

async fn list(visit: Visit) -> PageResult {
    let skip: usize = visit.query.optional("skip")?.unwrap_or(0);
    let (roles, names) = tokio::try_join!(visit.ask(ListRoles {}), visit.ask(ListNames {}))?;
    let roles = roles.roles.get(skip..).unwrap_or_default();
    let rows = html! { @for it in roles.iter().take(PAGE_ROWS) { tr {
        td { a href=(address(&it.name)) { (it.name) } }
        td.soft { @if RoleDefinition::built_in(&it.name).is_some() { "Built in" } @else { "Custom" } }
        td.wrap { (rights(&it.capabilities)) }
        td.number { (holders(&names.names, &it.name).len()) }
    } } };
    let page =
        Page::new("Roles").actions(html! { a.button.primary href="/roles/new" { "New role" } });
    page.command(["role", "ls"]).show(html! {
        (table(&["Role", "Kind", "Rights", " Holders"], rows))
        (pager(None, (roles.len() > PAGE_ROWS).then(|| format!("/roles?skip={}", skip + PAGE_ROWS))))
    })
}

fn form(head: Markup, text: &str) -> Markup {
    html! { form.card.stack.narrow method="post" action="/roles/save" {
        (head) (rights_field("Rights", text))
        div.bar { button.primary { "Save" } a.button href="/roles" { "Cancel" } }
    } }
}

async fn new(visit: Visit) -> PageResult {
    let text = match visit.query.optional::<String>("from")? {
        Some(from) => lines(&find(&visit, &from).await?.capabilities),
        None => String::new(),
    };
    let name = html! { label { "Name" input name="name" required autofocus autocapitalize="off"; small { "Small letters, digits, - and _." } } };
    let page = Page::new("New role").under("Roles", "/roles");
    page.command(["role", "create", "shop", "--grant", "read:shop/"]).show(form(name, &text))
}

async fn show(visit: Visit) -> PageResult {
    let name = visit.query.text("name")?;
    let (role, names) = tokio::try_join!(find(&visit, &name), visit.ask(ListNames {}))?;
    let is_built_in = RoleDefinition::built_in(&name).is_some();
    let holders = holders(&names.names, &name);
    let links = html! {
        @for it in holders.iter().take(PAGE_ROWS) { a href=(people::address(&it.name)) { (visible(&it.name)) } " " }
        @if holders.is_empty() { "None" } @else if holders.len() > PAGE_ROWS { "and " (holders.len() - PAGE_ROWS) " more" }
    };
    let page = Page::new(&name).under("Roles", "/roles").actions(html! {
        @if name != aspen_auth::rights::ADMIN { a.button href=(link("/roles/new", &[("from", name.as_bytes())])) { "Duplicate" } }
        @if !is_built_in { (button("/roles/remove", &[("name", name.as_bytes())], "Remove")) }
    });
    let text = lines(&role.capabilities);
    page.command(["role", "show", &name]).show(html! {
        (facts([("Rights", rights(&role.capabilities)), ("Holders", links)]))
        @if is_built_in { p.soft { "A built-in role cannot be changed." } }
        @else { (form(html! { (hidden("name", &name)) (seen(&text)) }, &text)) }
    })
}

async fn save(visit: Visit, form: Form) -> PageResult {
    let name: String = form.required("name")?;
    let is_new = form.bytes("seen").is_empty();
    let mut old = Vec::new();
    if !is_new {
        old = find(&visit, &name).await?.capabilities;
        ensure_seen(&form, lines(&old))?;
    }
    let change = change_to(&old, &form.lines("rights")?)?;
    if change == RightsChange::default() {
        return Err(invalid("nothing would change. Add or remove a right").into());
    }
    let role = visit.ask(ChangeRole { name, is_new, change }).await?;
    done(&address(&role.name), "Saved. All logins with this role follow at once.")
}

async fn remove(visit: Visit, form: Form) -> PageResult {
    let RoleDefinition { name, capabilities } = find(&visit, &form.text("name")?).await?;
    let question = Page::new(format!("Remove the role {name}?"))
        .under("Roles", "/roles")
        .under(&name, address(&name));
    form.confirm(
        question.command(["role", "rm", &name]),
        facts([("Rights", rights(&capabilities))]),
        "Remove",
    )?;
    visit.ask(RemoveRole { name: name.clone() }).await?;
    done("/roles", &format!("Removed {name}."))
}
