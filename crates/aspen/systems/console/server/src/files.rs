//! The web console's page for the files of `aspen blob put`. As on the command line, knowing a file's hash
//! allows reading it, and only administrators list the files of others.

mod access_keys;
pub(crate) mod buckets;
mod folder;
mod transfer;
pub(crate) mod volumes;

use aspen_api::kv::ScanKeys;
use aspen_api::service::Services;
use aspen_api::{ApiError, KeyRange, invalid};
use aspen_blobs::Rights;
use aspen_blobs_server::pin_of;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Form, Page, PageResult, Visit, button, done, empty, facts, link, pager, search, table, tabs,
};
use aspen_part::Tables;
use axum::Router;
use axum::response::{IntoResponse, Redirect};
use axum::routing::{get, post};
use bytes::Bytes;
use futures_util::future::join_all;
use maud::{Markup, html};
use net_blobs::{BlobError, BlobHash, BlobInfo};
use net_console::size;

use crate::limits::{MAX_SEARCHED_BLOB_PAGES, MAX_SEARCHED_FILES, MESH_TIMEOUT};
use crate::mesh::{Members, audit, blobs, failed};
use crate::values::entry;
pub(crate) use transfer::send_blob;

const TITLES: [&str; 5] = ["Name", "Hash", " Size", "Stored on", "Added"];

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(index))
        .route("/file", get(show))
        .route("/download", get(transfer::send))
        .route("/upload", post(transfer::receive))
        .route("/remove", post(remove))
}

/// Whether a system keeps its blobs by this name. No user may give or release it, in the console or on the
/// mesh.
pub fn is_reserved_blob_name(tables: &Tables, name: &str) -> bool {
    tables.all().iter().any(|table| table.blob_name() == Some(name))
        || name == aspen_blobs::large::NAME
        || net_daemons::is_blob_name(name)
}

fn check_name(visit: &Visit, name: &str) -> Result<(), ApiError> {
    if is_reserved_blob_name(&visit.site.tables, name) {
        Err(invalid(format!("the name {name:?} is for the cluster's own use. Choose another name")))
    } else {
        Ok(())
    }
}

fn file_link(page: &str, hash: BlobHash, name: &str) -> String {
    link(
        &format!("/files/{page}"),
        &[("hash", hash.to_string().as_bytes()), ("name", name.as_bytes())],
    )
}

async fn info(visit: &Visit, hash: BlobHash) -> Result<BlobInfo, ApiError> {
    let found = blobs(visit, Rights::Read)?.with_timeout(MESH_TIMEOUT).info(hash).await;
    found.and_then(|found| found.ok_or(BlobError::NotFound(hash))).map_err(failed)
}

fn row(
    visit: &Visit,
    members: &Members,
    (hash, name): (BlobHash, String),
    found: Result<BlobInfo, ApiError>,
) -> Markup {
    html! { tr {
        td { (entry(name.as_bytes(), &file_link("file", hash, &name), found.as_ref().is_ok_and(|it| it.is_folder))) }
        td.id.soft { (format!("{:.12}", hash.to_string())) }
        @match found {
            Ok(blob) => {
                td.number { (size(blob.bytes)) }
                td.soft { (members.names(blob.holders().map(|node| node.0))) @if !blob.is_readable() { " " span.badge.bad { "unreadable" } } }
                td.soft { @if let Some(date) = blob.named_ms.get(&name) { (when(*date, visit.now_ms())) } }
            }
            Err(error) => td.bad.wrap colspan="3" { (members.rename(&error.message)) },
        }
    } }
}

/// Reads the rows that name the files of users, and so skips the blobs of all systems.
async fn list(visit: &Visit) -> Result<Markup, ApiError> {
    let wanted = visit.query.text("q")?.to_lowercase();
    let from = visit.query.bytes("from");
    let all =
        visit.site.tables.all().iter().find(|it| it.name() == "blob_pins").map(|it| it.range(&[]));
    let all = all.ok_or_else(|| invalid("this member stores no files"))??;
    let range =
        KeyRange::new(all.start().max(&from).to_vec(), all.end().map(Bytes::copy_from_slice));
    let limit = Some(if wanted.is_empty() { PAGE_ROWS as u32 + 1 } else { MAX_SEARCHED_FILES });
    let scan =
        ScanKeys { limit, ..ScanKeys::newest(range.map_err(|error| invalid(error.to_string()))?) };
    let mut page = visit.ask(scan.clone()).await?;
    // A page ends early among deleted rows.
    while page.entries.len() < 2 && page.is_truncated() {
        let more = visit
            .ask(ScanKeys { continuation_token: page.continuation_token, ..scan.clone() })
            .await?;
        page.entries.extend(more.entries);
        page.continuation_token = more.continuation_token;
    }
    let unread = if page.is_truncated() { page.entries.pop() } else { None };
    page.entries.retain(|it| {
        pin_of(it).is_some_and(|(hash, name)| {
            name.to_lowercase().contains(&wanted) || hash.to_string().starts_with(&wanted)
        })
    });
    let next = page.entries.get(PAGE_ROWS).or(unread.as_ref());
    let next =
        next.map(|it| link("/files", &[("q", wanted.as_bytes()), ("from", it.key.as_bytes())]));
    let members = &Members::of(visit).await?;
    let rows =
        join_all(page.entries.iter().take(PAGE_ROWS).filter_map(pin_of).map(|pin| async move {
            let found = info(visit, pin.0).await;
            row(visit, members, pin, found)
        }))
        .await;
    Ok(html! {
        (search("q", &wanted, "Find a file by its name or hash", &[]))
        @if !rows.is_empty() { (table(&TITLES, html! { @for row in &rows { (row) } })) }
        @else if next.is_none() { (empty("No files found", "Upload a file. The cluster keeps copies on several members.", &["aspen blob put FILE"])) }
        @if next.is_some() && rows.len() < PAGE_ROWS { p.notice { "This page has searched only some files. Continue with Next." } }
        (pager(None, next))
    })
}

/// The files that a team has stored. Only their holders know the team, so this searches all blobs.
async fn uploads(visit: &Visit, team: &str) -> Result<Markup, ApiError> {
    let blobs = blobs(visit, Rights::Write)?.with_timeout(MESH_TIMEOUT);
    let members = Members::of(visit).await?;
    let mut after: Option<BlobHash> = visit.query.optional("after")?;
    let mut rows = Vec::new();
    let mut is_unsure = false;
    'pages: for _ in 0..MAX_SEARCHED_BLOB_PAGES {
        let page = blobs.list_page(after).await.map_err(failed)?;
        is_unsure |= !page.silent.is_empty();
        for blob in page.blobs.iter().filter(|blob| blob.team.as_deref() == Some(team)) {
            if rows.len() >= PAGE_ROWS {
                break 'pages;
            }
            let names = blob.names.keys().filter(|name| check_name(visit, name).is_ok());
            rows.extend(
                names.map(|name| row(visit, &members, (blob.hash, name.clone()), Ok(blob.clone()))),
            );
            after = Some(blob.hash);
        }
        after = page.next;
        // A hash allows reading, so a link has only the start of another's hash.
        let Some(last) = &mut after else { break };
        last.0[12..].fill(u8::MAX);
    }
    Ok(html! {
        h2 { "Your uploads" }
        @if is_unsure { p.notice { "Some members do not answer, so files may be missing here." } }
        @if !rows.is_empty() { (table(&TITLES, html! { @for row in &rows { (row) } })) }
        @else if after.is_none() { p.card.soft { "No files found." } }
        @if after.is_some() && rows.len() < PAGE_ROWS { p.notice { "This page has searched only some files. Continue with Next." } }
        (pager(None, after.map(|hash| format!("/files?after={hash}"))))
    })
}

/// The tabs that the person may open.
fn kinds(visit: &Visit, current: &str) -> Markup {
    let all = [
        ("Blobs", "/files", blobs(visit, Rights::Read).is_ok()),
        ("S3 buckets", "/buckets", visit.person.may_open("/buckets")),
        ("Volumes", "/volumes", visit.person.may_open("/volumes")),
        ("Access keys", access_keys::PATH, access_keys::may_open(&visit.person)),
    ];
    let open = all.into_iter().filter(|(.., is_open)| *is_open);
    tabs("Kinds of files", open.map(|(title, path, _)| (title, path.to_owned(), path == current)))
}

async fn index(visit: Visit) -> PageResult {
    let mut page = Page::new("Files");
    let may = |rights| blobs(&visit, rights).is_ok();
    if !may(Rights::Read) && visit.person.may_open("/buckets") {
        return Ok(Redirect::to("/buckets").into_response());
    }
    let files = if may(Rights::Manage) {
        page = page.command(["blob", "ls"]);
        list(&visit).await?
    } else {
        page = page.command(["blob", "show", "HASH"]);
        let own = match visit.person.team().filter(|_| may(Rights::Write)) {
            Some(team) => uploads(&visit, team).await?,
            None => Markup::default(),
        };
        html! {
            p.soft { "To open a file of another person, you need its link or its hash." }
            form.bar action="/files/file" { input.grow name="hash" required placeholder="The hash of a file" aria-label="Hash"; button { "Open" } }
            (own)
        }
    };
    page.show(html! {
        (kinds(&visit, "/files"))
        @if may(Rights::Write) {
            form.card.bar.upload method="post" action="/files/upload" {
                input.grow type="file" name="name" required aria-label="File to upload";
                button.primary { "Upload" }
                progress hidden aria-label="Progress" {}
            }
        }
        (files)
    })
}

async fn about(visit: &Visit, blob: &BlobInfo) -> Result<Markup, ApiError> {
    let members = Members::of(visit).await?;
    Ok(html! {
        @if !blob.is_readable() { p.alert.bad { "The members that answer have too little of this file to read it." } }
        (facts([
            ("Hash", html! { code { (blob.hash) } }),
            ("Size", html! { (size(blob.bytes)) }),
            ("Names", html! { @for name in blob.names.keys() { div { (visible(name)) } } }),
            ("Stored on", html! { (members.names(blob.holders().map(|node| node.0))) }),
            ("Team", html! { (visible(blob.team.as_deref().unwrap_or("–"))) }),
        ]))
    })
}

async fn show(visit: Visit) -> PageResult {
    let blob = info(&visit, visit.query.required("hash")?).await?;
    let hash = blob.hash.to_string();
    let wanted = visit.query.text("name")?;
    let name =
        blob.names.get_key_value(&wanted).or(blob.names.first_key_value()).map_or(&hash, |it| it.0);
    let page = Page::new(name).under("Files", "/files").actions(html! {
        @if !blob.is_folder { a.button.primary href=(file_link("download", blob.hash, name)) { "Download" } }
        @if blobs(&visit, Rights::Manage).is_ok() && check_name(&visit, name).is_ok() {
            (button("/files/remove", &[("hash", hash.as_bytes()), ("name", name.as_bytes())], "Remove"))
        }
    });
    let page = if blob.is_folder {
        page.command(["blob", "recv-dir", &hash, "--dest", "FOLDER"])
    } else {
        page.command(["blob", "get", &hash])
    };
    page.show(about(&visit, &blob).await?)
}

async fn remove(visit: Visit, form: Form) -> PageResult {
    let blobs = blobs(&visit, Rights::Manage)?;
    let hash: BlobHash = form.required("hash")?;
    let name: String = form.required("name")?;
    check_name(&visit, &name)?;
    let about = about(&visit, &info(&visit, hash).await?).await?;
    let page = Page::new(format!("Remove {name}?")).under("Files", "/files").command([
        "blob",
        "unpin",
        &hash.to_string(),
        &format!("--name={name}"),
    ]);
    form.confirm(page, html! { p { "This removes the name. The members delete a file that has no name left." } (about) }, "Remove")?;
    audit(&visit, format!("unpin the blob {hash} as {name:?}")).await?;
    blobs.release(hash, Some(&name)).await.map_err(failed)?;
    done("/files", &format!("Removed {name}."))
}
