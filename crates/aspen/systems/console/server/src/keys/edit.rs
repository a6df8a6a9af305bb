//! The web console's forms that create, change and delete keys.
//!
//! Invariants:
//! - A write succeeds only if the key still has the revision that the user saw.
//! - Submitting an unchanged form keeps the key's value and lifetime.

use aspen_api::kv::{
    Compare, CompareTarget, Item, Lifetime, ReadKey, Relation, Transact, WriteOperation,
};
use aspen_api::{ApiError, ErrorCode, Key, Revision, invalid};
use aspen_blobs::large::is_large;
use aspen_console_ui::text::visible;
use aspen_console_ui::{Form, Page, PageResult, Visit, done, hidden};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use maud::{Markup, html};

use super::{folder_link, key_link, key_of, lifetime, read, with_command};
use crate::limits::MAX_EDITED_VALUE_BYTES;
use crate::values::{boxed, editable, editor, is_json};

pub(super) fn may_set(visit: &Visit, key: &Key) -> bool {
    visit.may(&Transact::always([WriteOperation::set(key.clone(), "")]))
}

pub(super) fn may_delete(visit: &Visit, key: &Key) -> bool {
    visit.may(&Transact::always([WriteOperation::Delete { key: key.clone() }]))
}

/// Whether a form can hold the value.
pub(super) fn fits(item: &Item) -> bool {
    item.value.len() <= MAX_EDITED_VALUE_BYTES && !is_large(&item.value)
}

fn needs_blob() -> ApiError {
    invalid("the value is too large for a form, or needs a blob. Use: aspen kv set KEY --file FILE")
}

fn form(
    visit: &Visit,
    key: Markup,
    value: &[u8],
    current: Option<&Item>,
    ttl: &str,
    back: &str,
) -> Markup {
    let text = editable(value);
    let hex = || value.chunks(32).map(|line| HEX.encode(line) + "\n").collect();
    let expiry =
        current.map_or("never".to_owned(), |item| format!("as before: {}", lifetime(visit, item)));
    html! { form.stack method="post" action="/keys/save" {
        (key) (hidden("revision", current.map_or(0, |item| item.mod_revision.0).to_string()))
        @if text.is_none() { p.notice { "A text field would hide or change some bytes of this value, so you see hexadecimal digits." } }
        label { "Value" (editor("value", &text.map_or_else(hex, str::to_owned), 10)) }
        label { input type="checkbox" name="hex" checked[text.is_none()]; "Written as hexadecimal digits" }
        label.narrow { "Expires" input name="ttl" value=(ttl) placeholder=(expiry); small { "A time such as 30s or 12h, or “never”." } }
        div.bar { button.primary { "Save" } a.button href=(back) { "Cancel" } }
    } }
}

fn key_field(start: &str) -> Markup {
    html! { label { "Key" input name="key" value=(start) required autofocus autocapitalize="off"; } }
}

pub(super) async fn new(visit: Visit) -> PageResult {
    let start = visit.query.text("key")?;
    let key = key_field(&start);
    let page = Page::new("New key").under("Keys", "/keys").command([
        "kv",
        "cas",
        "KEY",
        "--new-value",
        "VALUE",
    ]);
    page.show(form(&visit, key, b"", None, "", &folder_link(start.as_bytes())))
}

/// With a revision, the form begins with that older value.
pub(super) async fn change(visit: Visit) -> PageResult {
    let key = key_of(&visit.query)?;
    let current = visit.ask(ReadKey::newest(key.clone())).await?;
    let item =
        read(&visit, &key, visit.query.optional("revision")?.or(Some(current.revision))).await?;
    if !fits(&item) {
        return Err(needs_blob().into());
    }
    let back = key_link("key", &key, None);
    let page = Page::new("Edit the key").under("Keys", "/keys").under(&key, &back);
    let more = match lifetime_of(&visit, &key, "").await? {
        Lifetime::Forever {} => None,
        Lifetime::Ttl { ttl_ms } => Some(format!("--ttl={}s", ttl_ms.div_ceil(1_000))),
        Lifetime::Lease { lease_id } => Some(format!("--lease={lease_id}")),
    };
    let more: Vec<_> = ["--file", "FILE"].into_iter().chain(more.as_deref()).collect();
    with_command(page, "set", key.as_bytes(), &more).show(form(
        &visit,
        hidden("key", &key),
        &item.value,
        current.item.as_ref(),
        "",
        &back,
    ))
}

async fn lifetime_of(visit: &Visit, key: &Key, typed: &str) -> Result<Lifetime, ApiError> {
    Ok(match typed {
        "never" => Lifetime::Forever {},
        "" => match visit.ask(ReadKey::newest(key.clone())).await?.item {
            Some(Item { lease_id: Some(lease_id), .. }) => Lifetime::Lease { lease_id },
            Some(Item { expires_at_ms: Some(end), .. }) => Lifetime::Ttl {
                ttl_ms: end.0.saturating_sub(visit.site.member.log_time().0).max(1),
            },
            Some(_) | None => Lifetime::Forever {},
        },
        time => {
            let ms =
                humantime::parse_duration(time).ok().and_then(|it| it.as_millis().try_into().ok());
            Lifetime::Ttl {
                ttl_ms: ms.ok_or_else(|| {
                    invalid("invalid expiry. Write a time such as 30s or 12h, or “never”")
                })?,
            }
        }
    })
}

async fn write(
    visit: &Visit,
    revision: Revision,
    operation: WriteOperation,
) -> Result<(), ApiError> {
    let compare = Compare {
        key: operation.key().clone(),
        relation: Relation::Equal,
        target: CompareTarget::ModRevision { revision },
    };
    let result =
        visit.ask(Transact { compares: vec![compare], ..Transact::always([operation]) }).await?;
    let conflict = match revision.0 {
        0 => "the key exists already. Choose another name, or edit that key",
        _ => {
            "the key has changed since you opened this page, so nothing was done. Open the key again"
        }
    };
    result.is_success().then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Conflict, conflict))
}

/// The form again, with all that was typed, if it seems to have a mistake.
async fn second_look(
    visit: &Visit,
    typed: &Form,
    key: &Key,
    value: &[u8],
) -> Result<Option<Markup>, ApiError> {
    let revision: Revision = typed.required("revision")?;
    let read = ReadKey::newest(key.clone());
    let current =
        if revision.0 > 0 && visit.may(&read) { visit.ask(read).await?.item } else { None };
    // A conflict comes first: the new form must not take over a revision that the person has not seen.
    let current = current.filter(|item| item.mod_revision == revision);
    let (field, warning) =
        if let Some(name) = key.as_text().filter(|it| revision.0 == 0 && it.trim() != *it) {
            (key_field(name), format!("The key “{}” begins or ends with a space.", visible(name)))
        } else if current.as_ref().is_some_and(|item| is_json(&item.value))
            && let Err(error) = serde_json::from_slice::<serde_json::Value>(value)
        {
            (
                hidden("key", key),
                format!("The key holds JSON, but the new value is invalid JSON: {error}."),
            )
        } else {
            return Ok(None);
        };
    let head = html! {
        p.alert.warn role="alert" { (warning) " Nothing is saved yet." }
        label { input type="checkbox" name="confirmed"; "Save it anyway" }
        (field)
    };
    let back = if current.is_some() { key_link("key", key, None) } else { folder_link(b"") };
    Ok(Some(form(visit, head, value, current.as_ref(), &typed.text("ttl")?, &back)))
}

pub(super) async fn save(visit: Visit, form: Form) -> PageResult {
    let key = key_of(&form)?;
    let mut value = form.lines("value")?.into_bytes();
    if !form.bytes("hex").is_empty() {
        value.retain(|byte| !byte.is_ascii_whitespace());
        value = HEX
            .decode(&value)
            .map_err(|_| invalid("the value must be pairs of hexadecimal digits"))?;
    }
    if is_large(&value) {
        return Err(needs_blob().into());
    }
    if !form.is_confirmed()
        && let Some(again) = second_look(&visit, &form, &key, &value).await?
    {
        return Page::new(&key).under("Keys", "/keys").show(again);
    }
    let lifetime = lifetime_of(&visit, &key, form.text("ttl")?.trim()).await?;
    write(
        &visit,
        form.required("revision")?,
        WriteOperation::Set { key: key.clone(), value: value.into(), lifetime },
    )
    .await?;
    done(&key_link("key", &key, None), "Saved.")
}

pub(super) async fn delete(visit: Visit, form: Form) -> PageResult {
    let key = key_of(&form)?;
    let item = read(&visit, &key, None).await?;
    let page = Page::new(format!("Delete {key}?"))
        .under("Keys", "/keys")
        .under(&key, key_link("key", &key, None));
    let preview = html! { p { "The key has this value now:" } (boxed(&item.value)) (hidden("revision", item.mod_revision.to_string())) };
    form.confirm(with_command(page, "rm", key.as_bytes(), &[]), preview, "Delete")?;
    write(&visit, form.required("revision")?, WriteOperation::Delete { key: key.clone() }).await?;
    done(&key_link("key", &key, None), "Deleted.")
}
