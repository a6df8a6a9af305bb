//! The web console's pages for the policies of secrets.

use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::visible;
use aspen_console_ui::{
    Fields, Form, Page, PageResult, Stop, Visit, button, done, hidden, link, pager, table,
};
use aspen_secrets::Operation;
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use serde_json::{Value, json};

use super::calls::{Secret, texts};
use crate::values::{boxed, editor, ensure_seen, seen};

const EXAMPLE: &str = "path \"secret/data/shop/*\" { capabilities = [\"read\"] }\n";

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/policy", get(show))
        .route("/new", get(new))
        .route("/save", post(save))
        .route("/remove", post(remove))
}

fn address(name: &str) -> String {
    link("/policies/policy", &[("name", name.as_bytes())])
}

/// The name in the spelling of the secrets system. It becomes a part of a path.
fn name_of(fields: &Fields) -> Result<String, ApiError> {
    let name = fields.text("name")?.trim().to_lowercase();
    Some(name)
        .filter(|it| !it.is_empty() && !it.contains('/'))
        .ok_or_else(|| invalid("a policy needs a name without a slash"))
}

async fn call(
    visit: &Visit,
    operation: Operation,
    name: &str,
    arguments: Value,
) -> Result<Value, Stop> {
    let secrets = Secret::of(visit, &Fields::default()).await?;
    Ok(secrets
        .call_path(operation, format!("sys/policies/acl/{name}").trim_end_matches('/'), arguments)
        .await?)
}

async fn read(visit: &Visit, name: &str) -> Result<String, Stop> {
    let found = call(visit, Operation::Read, name, json!({})).await?;
    let missing = || ApiError::new(ErrorCode::NotFound, format!("there is no policy {name}"));
    Ok(found["policy"].as_str().ok_or_else(missing)?.to_owned())
}

async fn list(visit: Visit) -> PageResult {
    let from = visit.query.text("from")?;
    let found = call(&visit, Operation::List, "", json!({})).await?;
    let names: Vec<_> = texts(&found["keys"]).into_iter().filter(|name| **name >= *from).collect();
    let rows = html! { @for name in names.iter().take(PAGE_ROWS) { tr {
        td { a href=[(*name != "root").then(|| address(name))] { (visible(name)) } }
        td.soft { @match *name {
            "root" => "Administrators. It allows everything",
            "default" => "All tokens",
            "developer" | "viewer" => { "The role " (name) },
            _ => { "Roles and people with " code { "policy:" (visible(name)) } },
        } }
    } } };
    let page = Page::new("Policies of secrets")
        .actions(html! { a.button.primary href="/policies/new" { "New policy" } });
    page.command(["secret", "policy", "ls"]).show(html! {
        (table(&["Policy", "Applies to"], rows))
        (pager(None, names.get(PAGE_ROWS).map(|name| link("/policies", &[("from", name.as_bytes())]))))
    })
}

fn form(page: Page, name: &str, head: Markup, rules: &str) -> PageResult {
    page.under("Policies", "/policies").command(["secret", "policy", "set", name, "FILE"]).show(html! {
        form.stack method="post" action="/policies/save" {
            (head)
            label { "Rules" (editor("rules", rules, 10)) small { "In Vault's HCL or JSON. They apply at once." } }
            div.bar { button.primary { "Save" } a.button href="/policies" { "Cancel" } }
        }
    })
}

async fn new() -> PageResult {
    let name = html! { label.narrow { "Name" input name="name" required autofocus autocapitalize="off"; } };
    form(Page::new("New policy"), "NAME", name, EXAMPLE)
}

async fn show(visit: Visit) -> PageResult {
    let name = name_of(&visit.query)?;
    let rules = read(&visit, &name).await?;
    let remove = html! { @if name != "default" { (button("/policies/remove", &[("name", name.as_bytes())], "Remove")) } };
    form(
        Page::new(&name).actions(remove),
        &name,
        html! { (hidden("name", &name)) (seen(&rules)) },
        &rules,
    )
}

async fn save(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    if !form.bytes("seen").is_empty() {
        ensure_seen(&form, read(&visit, &name).await?)?;
    } else if texts(&call(&visit, Operation::List, "", json!({})).await?["keys"]).contains(&&*name)
    {
        return Err(ApiError::new(
            ErrorCode::Conflict,
            "the policy exists already. Edit it, or choose another name",
        )
        .into());
    }
    call(&visit, Operation::Write, &name, json!({ "policy": form.lines("rules")? })).await?;
    done(&address(&name), "Saved.")
}

async fn remove(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    let rules = read(&visit, &name).await?;
    let question = Page::new(format!("Remove the policy {name}?"))
        .under("Policies", "/policies")
        .under(&name, address(&name));
    let preview = html! { p { "These rules stop applying at once, also those that deny." } (boxed(rules.as_bytes())) (seen(&rules)) };
    form.confirm(question.command(["secret", "policy", "rm", &name]), preview, "Remove")?;
    ensure_seen(&form, &rules)?;
    call(&visit, Operation::Delete, &name, json!({})).await?;
    done("/policies", &format!("Removed {name}."))
}
