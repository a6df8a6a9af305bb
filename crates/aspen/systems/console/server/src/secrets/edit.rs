//! The web console's forms that write and delete secrets. A write names the version that the person saw, and
//! keeps the types of fields.

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_console_ui::limits::MAX_FORM_FIELDS;
use aspen_console_ui::text::visible;
use aspen_console_ui::{Form, Page, PageResult, Visit, done, hidden};
use aspen_secrets::Operation;
use maud::{Markup, html};
use serde_json::{Map, Value, json};

use super::calls::{Secret, changed};
use super::{plain, versions};
use crate::values::{editor, folder_of};

/// Rows of a form for new fields.
const EMPTY_ROWS: usize = 3;

fn under(title: impl AsRef<[u8]>, secret: &Secret<'_>) -> Page {
    Page::new(title)
        .under("Secrets", secret.link("", ""))
        .under(&secret.path, secret.link("/secret", &secret.path))
}

fn row(name: &str, value: &Value) -> Markup {
    let text = plain(value);
    html! { div.secret-field {
        label { "Field" input name="field" value=(name) autocapitalize="off"; }
        label { "Value" @if text.is_none() { ", as JSON" } (editor("value", &text.map_or_else(|| value.to_string(), str::to_owned), 1)) }
        (hidden("kind", if text.is_some() { "text" } else { "json" }))
    } }
}

fn fields_form(
    secret: &Secret<'_>,
    path: Markup,
    version: &str,
    fields: &Map<String, Value>,
) -> Markup {
    html! { form.stack method="post" action="/secrets/save" autocomplete="off" {
        (path) (hidden("mount", &secret.mount)) (hidden("version", version))
        @for (name, value) in fields { (row(name, value)) }
        @for _ in 0..EMPTY_ROWS { (row("", &json!(""))) }
        small { "Empty rows are left out. Save and edit again to get more rows." }
        div.bar { button.primary { "Save" } a.button href=(secret.link("", &secret.path)) { "Cancel" } }
    } }
}

pub(super) async fn new(visit: Visit) -> PageResult {
    let mut secret = Secret::of(&visit, &visit.query).await?;
    let path = html! { label { "Path" input name="path" value=(secret.path) required autofocus autocapitalize="off"; } };
    let form = fields_form(&secret, path, "0", &Map::new());
    secret.path += "NAME";
    secret
        .with_command(
            Page::new("New secret").under("Secrets", secret.link("", "")),
            "put",
            &["FIELD=-", "--if-version", "0"],
        )
        .show(form)
}

pub(super) async fn change(visit: Visit, form: Form) -> PageResult {
    let secret = Secret::of(&visit, &form).await?;
    let (version, fields) = match secret.read("data", None).await {
        Ok(found) => (
            found["metadata"]["version"].to_string(),
            found["data"].as_object().cloned().unwrap_or_default(),
        ),
        // The newest version is deleted.
        Err(error) if error.code == ErrorCode::NotFound => {
            (secret.read("metadata", None).await?["current_version"].to_string(), Map::new())
        }
        Err(error) => return Err(error.into()),
    };
    if fields.len() > MAX_FORM_FIELDS / 4
        || fields.keys().any(|name| name.is_empty() || visible(name) != *name)
    {
        return Err(invalid(
            "a form cannot hold so many fields, or their names. Use: aspen secret patch",
        )
        .into());
    }
    let page = secret.with_command(
        under("Edit the secret", &secret),
        "put",
        &["@FILE.json", "--if-version", &version],
    );
    page.show(fields_form(&secret, hidden("path", &secret.path), &version, &fields))
}

fn typed_fields(form: &Form) -> Result<Map<String, Value>, ApiError> {
    let mut fields = Map::new();
    let text = |bytes| str::from_utf8(bytes).map_err(|_| invalid("a field is not UTF-8"));
    for ((name, value), kind) in form.all("field").zip(form.all("value")).zip(form.all("kind")) {
        let name = text(name)?;
        let value = text(value)?.replace("\r\n", "\n");
        let value = match name {
            "" if value.is_empty() => continue,
            "" => return Err(invalid("a value has no field name. Name it, or empty it")),
            _ if kind == "json" => serde_json::from_str(&value).map_err(|_| {
                invalid(format!("the field {name} needs JSON. Put a text in quotes"))
            })?,
            _ => Value::String(value),
        };
        if fields.insert(name.to_owned(), value).is_some() {
            return Err(invalid(format!("the field {name} is there twice")));
        }
    }
    Some(fields)
        .filter(|fields| !fields.is_empty())
        .ok_or_else(|| invalid("a secret needs a field"))
}

pub(super) async fn save(visit: Visit, form: Form) -> PageResult {
    let secret = Secret::of(&visit, &form).await?;
    let version = form.required::<u64>("version")?;
    let arguments = json!({ "data": typed_fields(&form)?, "options": { "cas": version } });
    let written = secret.call(Operation::Write, "data", arguments).await?;
    done(&secret.link("/secret", &secret.path), &format!("Saved version {}.", written["version"]))
}

pub(super) async fn delete(visit: Visit, form: Form) -> PageResult {
    let secret = Secret::of(&visit, &form).await?;
    let version = form.required::<u64>("version")?;
    let page = under(format!("Delete version {version} of {}?", secret.path), &secret);
    let effect = html! { p { "Programs can no longer read this version, and get no older one in its place. You can restore it." } };
    form.confirm(
        secret.with_command(page, "delete", &["--versions", &version.to_string()]),
        effect,
        "Delete",
    )?;
    secret.call(Operation::Write, "delete", json!({ "versions": [version] })).await?;
    done(&secret.link("/secret", &secret.path), &format!("Deleted version {version}."))
}

pub(super) async fn undelete(visit: Visit, form: Form) -> PageResult {
    let secret = Secret::of(&visit, &form).await?;
    let version = form.required::<u64>("version")?;
    secret.call(Operation::Write, "undelete", json!({ "versions": [version] })).await?;
    done(&secret.link("/secret", &secret.path), &format!("Restored version {version}."))
}

pub(super) async fn erase(visit: Visit, form: Form) -> PageResult {
    let secret = Secret::of(&visit, &form).await?;
    let about = secret.read("metadata", None).await?;
    let seen = format!("{} {}", about["current_version"], about["created_time"]);
    let preview = html! {
        p { "This erases all these versions, and cannot be undone. Earlier backups keep them encrypted." }
        (versions(&visit, &secret, &about, |_, _| false)) (hidden("seen", &seen))
    };
    form.confirm(
        secret.with_command(under(format!("Erase {}?", secret.path), &secret), "rm", &["--yes"]),
        preview,
        "Erase",
    )?;
    if form.text("seen")? != seen {
        return Err(changed().into());
    }
    secret.call(Operation::Delete, "metadata", json!({ "cas": about["current_version"] })).await?;
    done(&secret.link("", folder_of(secret.path.as_bytes())), &format!("Erased {}.", secret.path))
}
