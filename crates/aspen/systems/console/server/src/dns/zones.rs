//! The web console's pages for DNS zones.

use aspen_api::{ApiError, ErrorCode, Role};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::visible;
use aspen_console_ui::{
    Form, Page, PageResult, Visit, button, done, empty, hidden, link, pager, table,
};
use aspen_dns::{DnsDeleteZone, DnsGetZone, DnsListZones, DnsSetZone, Domain};
use maud::html;

use super::{may, own_domain, shown_ttl, views};

const ZONES: &str = "/dns/zones";

pub(super) async fn list(visit: Visit) -> PageResult {
    let found = visit
        .ask(DnsListZones { limit: PAGE_ROWS as u32, after: visit.query.optional("after")? })
        .await?;
    let rows = html! { @for it in &found.zones { tr {
        @let name = it.name.as_str();
        td { a href=(link("/dns", &[("zone", name.as_bytes())])) { (visible(name)) } @if !it.is_enabled { " " span.badge.warn { "disabled" } } }
        td.wrap { (visible(&it.description)) }
        td.number.soft { (shown_ttl(it.default_ttl_seconds)) }
        td.number { @if may(&visit, Role::Admin, name) {
            a.button href=(link("/dns/zone", &[("name", name.as_bytes())])) { "Edit" } " "
            (button("/dns/zone/delete", &[("name", name.as_bytes())], "Delete"))
        } }
    } } };
    let new = html! { @if own_domain(&visit, Role::Admin).is_some() { a.button.primary href="/dns/zone" { "New zone" } } };
    Page::new("DNS").actions(new).command(["dns", "zone", "ls"]).show(html! {
        (views("Zones"))
        @if found.zones.is_empty() { (empty("No zones", "A zone is a name with all names below it.", &["aspen dns zone create example.com"])) }
        @else { (table(&["Zone", "Description", " TTL", " Actions"], rows)) }
        (pager(None, found.next_after.map(|name| link(ZONES, &[("after", name.as_str().as_bytes())]))))
    })
}

pub(super) async fn edit(visit: Visit) -> PageResult {
    let zone = match visit.query.optional("name")? {
        Some(name) => visit.ask(DnsGetZone { name }).await?.zone,
        None => None,
    };
    let zone = zone.as_ref();
    let page = match zone.map(|it| it.name.as_str()) {
        Some(name) => Page::new(name).command(["dns", "zone", "set", name, "--ttl", "TIME"]),
        None => Page::new("New zone").command(["dns", "zone", "create", "NAME"]),
    };
    let ttl = zone.and_then(|it| it.default_ttl_seconds);
    page.under("Zones", ZONES).show(html! { form.card.stack.narrow method="post" action="/dns/zone" {
        @if let Some(zone) = zone { (hidden("name", zone.name.as_str())) }
        @else { (hidden("new", "yes")) label { "Name" input name="name" required autofocus autocapitalize="off"; } }
        label { "Description" input name="description" value=[zone.map(|it| &it.description)]; }
        label { "Default TTL in seconds" input type="number" name="ttl" min="0" value=[ttl] required[ttl.is_some()]; }
        label { input type="checkbox" name="enabled" checked[zone.is_none_or(|it| it.is_enabled)]; "Answer queries" }
        div.bar { button.primary { "Save" } a.button href=(ZONES) { "Cancel" } }
    } })
}

pub(super) async fn save(visit: Visit, form: Form) -> PageResult {
    let name: Domain = form.required("name")?;
    if !form.bytes("new").is_empty()
        && visit.ask(DnsGetZone { name: name.clone() }).await?.zone.is_some()
    {
        return Err(ApiError::new(ErrorCode::Conflict, "the zone exists already").into());
    }
    let is_enabled = Some(!form.bytes("enabled").is_empty());
    let description = Some(form.text("description")?);
    visit
        .ask(DnsSetZone {
            name,
            is_enabled,
            default_ttl_seconds: form.optional("ttl")?,
            description,
        })
        .await?;
    done(ZONES, "Saved.")
}

pub(super) async fn delete(visit: Visit, form: Form) -> PageResult {
    let name: Domain = form.required("name")?;
    let question = Page::new(format!("Delete the zone {name}?")).under("Zones", ZONES);
    let preview = html! {
        p { "Its records stay and are answered, unless you delete them too." }
        label { input type="checkbox" name="records"; "Delete its records too" }
    };
    form.confirm(question.command(["dns", "zone", "rm", name.as_str()]), preview, "Delete")?;
    visit
        .ask(DnsDeleteZone { name, should_delete_records: !form.bytes("records").is_empty() })
        .await?;
    done(ZONES, "Deleted the zone.")
}
