//! The web console's pages for DNS records. [`zones`] has those for zones.

mod zones;

use aspen_api::codec::Wire;
use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, Key, Needs, Role, Scope, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::visible;
use aspen_console_ui::{
    Fields, Form, Page, PageResult, Person, Visit, button, done, empty, hidden, link, pager,
    search, table, tabs,
};
use aspen_dns::limits::MAX_DNS_RESULTS;
use aspen_dns::{
    DnsDeleteRecords, DnsGetRecords, DnsRecord, DnsScanRecords, DnsSetRecord, Domain, RecordData,
    RecordType, Soa,
};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};

use crate::limits::MAX_LISTED_CELL_CHARS;
use crate::values::{boxed, editor, ensure_seen, excerpt, seen};

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/new", get(new))
        .route("/record", get(show))
        .route("/save", post(save))
        .route("/delete", post(delete))
        .route("/zones", get(zones::list))
        .route("/zone", get(zones::edit).post(zones::save))
        .route("/zone/delete", post(zones::delete))
}

fn may(visit: &Visit, role: Role, domain: &str) -> bool {
    visit.person.require(&Needs::role(role, Scope::Dns, domain)).is_ok()
}

/// The first domain in which the person has a role. It is empty if that holds for all domains.
fn own_domain(visit: &Visit, role: Role) -> Option<String> {
    match &visit.person {
        Person::Holder(_, token) if !may(visit, role, "") => token
            .grant
            .named_rights()?
            .iter()
            .find(|it| it.scope == Scope::Dns && it.role >= role)
            .map(|it| it.prefix.clone()),
        _ => Some(String::new()),
    }
}

fn views(current: &str) -> Markup {
    tabs(
        "DNS",
        [("Records", "/dns"), ("Zones", "/dns/zones")]
            .map(|(title, path)| (title, path.to_owned(), title == current)),
    )
}

fn named(record: &DnsRecord) -> [(&str, &[u8]); 2] {
    [("name", record.domain.as_str().as_bytes()), ("type", record.record_type.name().as_bytes())]
}

/// The values as in a zone file.
fn values(record: &DnsRecord) -> Vec<String> {
    let data = RecordData::from_json(record.record_type, &record.data_json);
    match data {
        // The serial number is not stored, but a typed value needs one in its place.
        Ok(RecordData::Soa(Soa { mname, rname, refresh, retry, expire, minimum })) => {
            vec![format!("{mname} {rname} 0 {refresh} {retry} {expire} {minimum}")]
        }
        Ok(data) => data.texts(),
        Err(_) => vec![record.data_json.clone()],
    }
}

fn shown_ttl(seconds: Option<u32>) -> String {
    seconds.map_or("default".to_owned(), |seconds| format!("{seconds} s"))
}

/// A page of the matching records, and the link to the next page.
async fn scan(
    visit: &Visit,
    wanted: &str,
    zone: &str,
) -> Result<(Vec<DnsRecord>, Option<String>), ApiError> {
    let after = visit.query.bytes("after");
    let skip: usize = visit.query.optional("skip")?.unwrap_or(0);
    let limit = if wanted.is_empty() && zone.is_empty() { PAGE_ROWS } else { MAX_DNS_RESULTS };
    let from = Some(after.clone()).filter(|it| !it.is_empty()).and_then(|it| Key::new(it).ok());
    let page = visit
        .ask(DnsScanRecords { prefix: String::new(), limit: limit as u32, after: from })
        .await?;
    let matches = |it: &DnsRecord| {
        it.domain.as_str().contains(wanted) && (zone.is_empty() || it.domain.is_within(zone))
    };
    let mut records: Vec<_> = page.records.into_iter().filter(matches).skip(skip).collect();
    let at = |after: &[u8], skip: usize| {
        link(
            "/dns",
            &[
                ("q", wanted.as_bytes()),
                ("zone", zone.as_bytes()),
                ("after", after),
                ("skip", skip.to_string().as_bytes()),
            ],
        )
    };
    let next = if records.len() > PAGE_ROWS {
        Some(at(&after, skip + PAGE_ROWS))
    } else {
        page.next_after.map(|key| at(key.as_bytes(), 0))
    };
    records.truncate(PAGE_ROWS);
    Ok((records, next))
}

async fn list(visit: Visit) -> PageResult {
    let mut wanted = visit.query.text("q")?.trim().to_lowercase();
    let zone = visit.query.text("zone")?;
    let only = own_domain(&visit, Role::Read).filter(|domain| !domain.is_empty());
    let (records, next) = if let Some(own) = &only {
        if wanted.is_empty() {
            wanted.clone_from(own);
        }
        let domain = wanted.parse::<Domain>().map_err(|error| invalid(error.to_string()))?;
        (visit.ask(DnsGetRecords { domain, record_type: None }).await?.records, None)
    } else {
        scan(&visit, &wanted, &zone).await?
    };
    let rows = html! { @for it in &records { tr {
        td { a href=(link("/dns/record", &named(it))) { (visible(it.domain.as_str())) } }
        td { (it.record_type) }
        td.wrap { code { (excerpt(values(it).join("\n").as_bytes(), MAX_LISTED_CELL_CHARS)) } }
        td.number.soft { (shown_ttl(it.ttl_seconds)) }
    } } };
    let page =
        if zone.is_empty() { Page::new("DNS") } else { Page::new(&zone).under("DNS", "/dns") };
    let page = if only.is_some() {
        page.command(["dns", "get", &wanted])
    } else {
        page.command(["dns", "ls"])
    };
    let new = link("/dns/new", &[("name", zone.as_bytes())]);
    page.actions(html! { @if own_domain(&visit, Role::Write).is_some() { a.button.primary href=(new) { "New record" } } }).show(html! {
        @if only.is_some() { p.soft { "Your rights cover only some domains, so you cannot list records. Type a whole name." } } @else { (views("Records")) }
        (search("q", &wanted, "Find a name", &[("zone", zone.as_bytes())]))
        @if !records.is_empty() { (table(&["Name", "Type", "Values", " TTL"], rows)) }
        @else if next.is_none() { (empty("No records found", "Members with a DNS port answer queries for these records.", &["aspen dns set api.example.com A 10.0.0.5"])) }
        @if next.is_some() && records.len() < PAGE_ROWS { p.notice { "This page has searched only some records. Continue with Next." } }
        (pager(None, next))
    })
}

async fn find(visit: &Visit, fields: &Fields) -> Result<DnsRecord, ApiError> {
    let get = DnsGetRecords {
        domain: fields.required("name")?,
        record_type: Some(fields.required("type")?),
    };
    visit
        .ask(get)
        .await?
        .records
        .pop()
        .ok_or_else(|| ApiError::new(ErrorCode::NotFound, "there is no such record"))
}

fn form(head: Markup, values: &str, ttl: Option<u32>) -> Markup {
    html! { form.card.stack.narrow method="post" action="/dns/save" {
        (head)
        label { "Values" (editor("values", values, 3)) small { "One on each line, as in a zone file: 10.0.0.5, or 10 mail.example.com." } }
        label { "TTL in seconds" input type="number" name="ttl" min="0" value=[ttl]; small { "Leave it empty for the default of the zone." } }
        div.bar { button.primary { "Save" } a.button href="/dns" { "Cancel" } }
    } }
}

async fn new(visit: Visit) -> PageResult {
    let start = visit.query.text("name")?;
    let head = html! {
        label { "Name" input name="name" value=(start) required autofocus autocapitalize="off"; }
        label { "Type" select name="type" { @for it in RecordType::ALL { option { (it) } } } }
    };
    Page::new("New record")
        .under("DNS", "/dns")
        .command(["dns", "set", "NAME", "TYPE", "VALUE"])
        .show(form(head, "", None))
}

async fn show(visit: Visit) -> PageResult {
    let record = find(&visit, &visit.query).await?;
    let name = record.domain.as_str();
    let values = values(&record);
    let text = values.join("\n");
    let may_write = may(&visit, Role::Write, name);
    let fits_lines = values.iter().all(|it| !it.trim().is_empty() && visible(it) == *it);
    let head = html! { @for (field, value) in named(&record) { (hidden(field, value)) } (seen(record.to_bytes())) };
    let page = Page::new(format!("{name} {}", record.record_type)).under("DNS", "/dns");
    let page = page
        .actions(html! { @if may_write { (button("/dns/delete", &named(&record), "Delete")) } });
    page.command(["dns", "get", name, record.record_type.name()]).show(html! {
        @if may_write && fits_lines { (form(head, &text, record.ttl_seconds)) } @else {
            @if may_write { p.notice { "A text field would change these values. Use " code { "aspen dns set" } "." } }
            (boxed(text.as_bytes()))
            p.soft { "TTL: " (shown_ttl(record.ttl_seconds)) }
        }
    })
}

async fn save(visit: Visit, form: Form) -> PageResult {
    let domain: Domain = form.required("name")?;
    let record_type = form.required("type")?;
    let typed = form.lines("values")?;
    // Blanks are a part of a text record.
    let value =
        |line: &str| if record_type == RecordType::Txt { line } else { line.trim() }.to_owned();
    let texts: Vec<_> = typed.lines().filter(|line| !line.trim().is_empty()).map(value).collect();
    let data =
        RecordData::from_texts(record_type, &texts).map_err(|error| invalid(error.to_string()))?;
    let is_new = form.bytes("seen").is_empty();
    match find(&visit, &form).await {
        Err(error) if is_new && error.code == ErrorCode::NotFound => {}
        Ok(_) if is_new => {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                "the name has a record of this type. Add your values there",
            )
            .into());
        }
        old => ensure_seen(&form, old?.to_bytes())?,
    }
    let back = link("/dns", &[("q", domain.as_str().as_bytes())]);
    visit
        .ask(DnsSetRecord {
            domain,
            record_type,
            ttl_seconds: form.optional("ttl")?,
            data_json: data.to_json().to_string(),
        })
        .await?;
    done(&back, "Saved.")
}

async fn delete(visit: Visit, form: Form) -> PageResult {
    let record = find(&visit, &form).await?;
    let title = format!("{} {}", record.domain, record.record_type);
    let question = Page::new(format!("Delete {title}?")).under("DNS", "/dns");
    let preview =
        html! { (boxed(values(&record).join("\n").as_bytes())) (seen(record.to_bytes())) };
    form.confirm(
        question.command(["dns", "rm", record.domain.as_str(), record.record_type.name()]),
        preview,
        "Delete",
    )?;
    ensure_seen(&form, record.to_bytes())?;
    visit
        .ask(DnsDeleteRecords { domain: record.domain, record_type: Some(record.record_type) })
        .await?;
    done("/dns", &format!("Deleted {title}."))
}
