//! The web console's pages for S3 buckets. As in other S3 programs, an empty object whose name ends with a
//! slash stands for a folder.

use aspen_api::service::Services;
use aspen_api::{ApiError, Role, Scope, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::when;
use aspen_console_ui::{Form, Page, PageResult, Person, Visit, done, empty, link, pager, table};
use aspen_s3::{Buckets, Contents};
use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, header};
use axum::routing::{get, post};
use axum::{Extension, Router};
use futures_util::future::try_join;
use maud::html;
use net_listener::Client;
use tokio::sync::mpsc::channel;

use super::folder::{Item, Location, may_replace};
use super::transfer::{pass_on, send_part, transfer, unavailable};
use super::{access_keys, kinds};
use crate::mesh::has_role;
use crate::values::entry;

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/create", post(create))
        .route("/bucket", get(show))
        .route("/download", get(download))
        .route("/upload", post(upload))
        .route("/folder", post(create_folder))
        .route("/delete", post(delete))
        .route("/keys", get(access_keys::list))
        .route("/keys/create", post(access_keys::create))
        .route("/keys/revoke", post(access_keys::revoke))
}

fn buckets(visit: &Visit) -> Result<Buckets, ApiError> {
    visit.person.require_login()?;
    let token = if let Person::Holder(_, token) = &visit.person { Some(&**token) } else { None };
    Ok(Buckets::new(&visit.site, token))
}

fn key(location: &Location) -> Result<&str, ApiError> {
    str::from_utf8(&location.path).map_err(|_| invalid("the name of an object is UTF-8"))
}

fn with_command(page: Page, verb: &str, location: &Location) -> Page {
    let url = format!("s3://{}/{}", location.name, String::from_utf8_lossy(&location.path));
    page.program("aws", ["s3", verb, &url])
}

async fn list(visit: Visit) -> PageResult {
    let mut found = buckets(&visit)?.list(visit.query.optional("after")?, PAGE_ROWS + 1).await?;
    let has_more = found.len() > PAGE_ROWS;
    found.truncate(PAGE_ROWS);
    let rows = html! { @for it in &found { tr {
        td { (entry(it.name.as_bytes(), &Location::top(Scope::Buckets, &it.name).link(b""), true)) }
        td.soft { @if let Some(ms) = it.time_ms { (when(ms, visit.now_ms())) } }
    } } };
    Page::new("Files").program("aws", ["s3", "ls"]).show(html! {
        (kinds(&visit, "/buckets"))
        @if has_role(&visit, Role::Admin, Scope::Buckets) {
            form.bar method="post" action="/buckets/create" {
                input.grow name="name" required autocomplete="off" placeholder="New bucket" aria-label="New bucket";
                button.primary { "Create" }
            }
        }
        @if found.is_empty() { (empty("No buckets", "Programs that speak S3 keep their files in buckets. Those that you may read appear here.", &[])) }
        @else { (table(&["Bucket", "Created"], rows)) }
        (pager(None, found.last().filter(|_| has_more).map(|it| link("/buckets", &[("after", it.name.as_bytes())]))))
    })
}

async fn create(visit: Visit, form: Form) -> PageResult {
    let name: String = form.required("name")?;
    buckets(&visit)?.create(&name).await?;
    done(&Location::top(Scope::Buckets, &name).link(b""), "Created.")
}

async fn show(visit: Visit) -> PageResult {
    let location = Location::of_folder(Scope::Buckets, &visit.query)?;
    let prefix = key(&location)?;
    let after: Option<String> = visit.query.optional("after")?;
    let (found, next) =
        buckets(&visit)?.folder(&location.name, prefix, after.as_deref(), PAGE_ROWS).await?;
    let items = found.iter().filter_map(|it| {
        let name = it.name.strip_prefix(prefix).filter(|name| !name.is_empty())?;
        Some(Item { name: name.into(), bytes: it.bytes, time_ms: it.time_ms, special: None })
    });
    let page = with_command(location.page(), "ls", &location);
    location.show(&visit, page, &Vec::from_iter(items), next.as_ref().map(String::as_bytes))
}

async fn download(visit: Visit, Extension(client): Extension<Client>) -> PageResult {
    let location = Location::of(Scope::Buckets, &visit.query)?;
    let Contents { data, inline } =
        buckets(&visit)?.contents(&location.name, key(&location)?).await?;
    if let Some(contents) = inline {
        return aspen_console_ui::download(&location.path, data.bytes, contents.into());
    }
    let memory = transfer(client).download(data.bytes).await.map_err(unavailable)?;
    send_part(&visit, memory, data, &location.path).await
}

async fn upload(
    visit: Visit,
    Extension(client): Extension<Client>,
    headers: HeaderMap,
    body: Body,
) -> PageResult {
    let (_, file) = Location::of_new(Scope::Buckets, &visit.query)?;
    file.require_write(&visit)?;
    let buckets = buckets(&visit)?;
    let name = key(&file)?;
    let may_replace = may_replace(&visit, buckets.contents(&file.name, name).await.is_ok())?;
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let mut memory =
        transfer(client).upload(body.size_hint().exact()).await.map_err(unavailable)?;
    let (sender, pieces) = channel(1);
    let feed = async {
        pass_on(body, sender.clone(), &mut memory).await?;
        visit.check_again().await?;
        drop(sender);
        Ok(())
    };
    try_join(buckets.put(&file.name, name, kind, may_replace, pieces), feed).await?;
    file.done("Uploaded")
}

async fn create_folder(visit: Visit, form: Form) -> PageResult {
    let folder = Location::of_new(Scope::Buckets, &form)?.1.join(b"/");
    let (_, nothing) = channel(1);
    buckets(&visit)?.put(&folder.name, key(&folder)?, None, false, nothing).await?;
    done(&folder.link(b""), "Created.")
}

async fn delete(visit: Visit, form: Form) -> PageResult {
    let location = Location::of(Scope::Buckets, &form)?;
    location.require_write(&visit)?;
    let buckets = buckets(&visit)?;
    let bytes = buckets.contents(&location.name, key(&location)?).await?.data.bytes;
    location.confirm_deletion(&form, bytes, |page| with_command(page, "rm", &location))?;
    buckets.delete(&location.name, key(&location)?).await?;
    location.done("Deleted")
}
