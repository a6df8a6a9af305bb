//! The web console's pages for volumes. A new file or folder gets the owner of the folder that it is in.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::service::{BoxFuture, Services};
use aspen_api::{ApiError, Request, Scope};
use aspen_blobs::{Rights, RowBlobs};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::when;
use aspen_console_ui::{Form, Page, PageResult, Visit, done, download, empty, link, pager, table};
use aspen_volumes::{
    Change, Child, Draft, Entry, Fault, FileKind, Inode, ListFolder, ListVolumes, NewInode,
    OpenedBlobs, RenameMode, Transport, VolumeClient,
};
use axum::body::{Body, HttpBody};
use axum::routing::{get, post};
use axum::{Extension, Router};
use futures_util::future::try_join;
use futures_util::stream::poll_fn;
use maud::html;
use net_blobs::Blobs;
use net_console::{Number, size};
use net_listener::Client;
use tokio::sync::mpsc::channel;

use super::folder::{Item, Location, may_replace};
use super::kinds;
use super::transfer::{pass_on, transfer, unavailable};
use crate::limits::{MESH_TIMEOUT, VOLUME_STEP_BYTES};
use crate::mesh::blobs;
use crate::values::entry;

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/volume", get(show))
        .route("/download", get(send))
        .route("/upload", post(receive))
        .route("/folder", post(create_folder))
        .route("/delete", post(delete))
}

/// Reaches volumes with the rights of a person.
struct AsPerson(Visit);

type Volume = VolumeClient<AsPerson>;

impl Transport for AsPerson {
    const CACHE_BYTES: u64 = VOLUME_STEP_BYTES as u64;

    fn deadline(&self) -> Duration {
        MESH_TIMEOUT
    }

    fn ask<R: Request>(
        &self,
        request: R,
        _: Duration,
    ) -> BoxFuture<'_, Result<R::Reply, ApiError>> {
        self.0.ask(request)
    }

    fn open_blobs(&self, rights: Rights) -> BoxFuture<'_, Result<OpenedBlobs, ApiError>> {
        Box::pin(async move {
            let blobs = blobs(&self.0, rights)?.with_free_space().await;
            Ok(Arc::new(Box::new(blobs)) as OpenedBlobs)
        })
    }

    fn row_blobs(&self, blobs: &Blobs) -> RowBlobs {
        RowBlobs::in_node(self.0.site.store.clone(), blobs)
    }
}

async fn open(visit: &Visit, location: &Location) -> Result<(Volume, Inode), ApiError> {
    let (volume, _) = Volume::open(AsPerson(visit.clone()), &location.name).await?;
    let inode = volume.resolve(&location.path, None).await?;
    Ok((volume, inode))
}

async fn list(visit: Visit) -> PageResult {
    let mut found = visit
        .ask(ListVolumes { prefix: String::new(), after: visit.query.optional("after")? })
        .await?;
    let has_more = found.has_more || found.volumes.len() > PAGE_ROWS;
    found.volumes.truncate(PAGE_ROWS);
    let rows = html! { @for it in &found.volumes { tr {
        td { (entry(it.volume.name.as_bytes(), &Location::top(Scope::Volumes, &it.volume.name).link(b""), true)) }
        td.number { (Number(it.inodes)) }
        td.number { (size(it.used_bytes)) }
        td.number { (it.quota_bytes.map_or("–".to_owned(), size)) }
        td.soft { (when(it.created_at_ms, visit.now_ms())) }
    } } };
    let last = found.volumes.last().filter(|_| has_more);
    Page::new("Files").command(["volume", "ls"]).show(html! {
        (kinds(&visit, "/volumes"))
        @if found.volumes.is_empty() { (empty("No volumes", "A volume is a file system that many machines mount.", &["aspen volume create shared"])) }
        @else { (table(&["Volume", " Files and folders", " Used", " Quota", "Created"], rows)) }
        (pager(None, last.map(|it| link("/volumes", &[("after", it.volume.name.as_bytes())]))))
    })
}

fn item(Child { name, inode }: &Child) -> Item {
    let is_file = inode.kind == FileKind::File;
    Item {
        name: name.iter().copied().chain(inode.is_folder().then_some(b'/')).collect(),
        bytes: is_file.then_some(inode.size),
        time_ms: Some(inode.modified.unix_ms()),
        special: (!is_file && !inode.is_folder()).then(|| inode.kind.name()),
    }
}

async fn show(visit: Visit) -> PageResult {
    let location = Location::of_folder(Scope::Volumes, &visit.query)?;
    let (volume, folder) = open(&visit, &location).await?;
    let after = Some(visit.query.bytes("after")).filter(|name| !name.is_empty());
    let mut found =
        visit.ask(ListFolder { volume: volume.id(), folder: folder.number, after }).await?;
    let has_more = found.has_more || found.children.len() > PAGE_ROWS;
    found.children.truncate(PAGE_ROWS);
    let next = found.children.last().filter(|_| has_more).map(|it| &it.name[..]);
    let mut items: Vec<_> = found.children.iter().map(item).collect();
    items.sort_by_key(|item| !item.name.ends_with(b"/"));
    let path = format!("/{}", String::from_utf8_lossy(&location.path));
    location.show(
        &visit,
        location.page().command(["volume", "files", &location.name, &path]),
        &items,
        next,
    )
}

async fn send(visit: Visit, Extension(client): Extension<Client>) -> PageResult {
    let location = Location::of(Scope::Volumes, &visit.query)?;
    let (volume, file) = open(&visit, &location).await?;
    let size = file.size;
    let mut memory = transfer(client).download(size).await.map_err(unavailable)?;
    // Before the answer begins, the person can still hear why the file cannot be read.
    let first = volume.read(&file, 0, VOLUME_STEP_BYTES as u64).await?;
    let (sender, mut pieces) = channel(1);
    net_task::spawn(async move {
        let mut first = Some(first);
        let mut sent = 0;
        while let Ok(Ok(slot)) = memory.wait(sender.reserve()).await
            && sent < size
        {
            let piece = match (visit.check_again().await, first.take()) {
                (Err(error), _) => Err(error),
                (Ok(()), Some(first)) => Ok(first),
                (Ok(()), None) => volume.read(&file, sent, VOLUME_STEP_BYTES as u64).await,
            };
            let length = piece.as_ref().ok().map(bytes::Bytes::len);
            slot.send(piece);
            let Some(length) = length else { break };
            memory.moved(length);
            sent += length as u64;
        }
    });
    download(&location.path, size, Body::from_stream(poll_fn(move |cx| pieces.poll_recv(cx))))
}

async fn fill(
    volume: &Volume,
    draft: &mut Draft,
    client: Client,
    body: Body,
) -> Result<(), ApiError> {
    let mut memory =
        transfer(client).upload(body.size_hint().exact()).await.map_err(unavailable)?;
    let (sender, mut pieces) = channel::<std::io::Result<bytes::Bytes>>(1);
    let write = async {
        let mut step = Vec::new();
        while let Some(piece) = pieces.recv().await {
            step.extend_from_slice(&piece.map_err(unavailable)?);
            if step.len() >= VOLUME_STEP_BYTES {
                let rest = step.split_off(VOLUME_STEP_BYTES);
                volume.append(draft, std::mem::replace(&mut step, rest).into()).await?;
            }
        }
        if step.is_empty() { Ok(()) } else { volume.append(draft, step.into()).await.map(drop) }
    };
    try_join(write, pass_on(body, sender, &mut memory)).await.map(drop)
}

async fn receive(visit: Visit, Extension(client): Extension<Client>, body: Body) -> PageResult {
    let (folder, file) = Location::of_new(Scope::Volumes, &visit.query)?;
    file.require_write(&visit)?;
    let (volume, folder) = open(&visit, &folder).await?;
    let entry = Entry::new(folder.number, file.split().1)?;
    let may_replace = may_replace(&visit, volume.find(&entry).await?.is_some())?;
    let mode = if may_replace { RenameMode::Replace } else { RenameMode::NoReplace };
    // A task of its own also removes the draft if the browser leaves.
    let task = net_task::spawn(async move {
        let mut draft = volume.draft(entry, 0o644, (folder.uid, folder.gid)).await?;
        let store = async {
            fill(&volume, &mut draft, client, body).await?;
            visit.check_again().await?;
            volume.publish(&draft, mode).await
        };
        let stored = store.await;
        if stored.is_err() {
            volume.discard(draft).await;
        }
        stored
    });
    task.await.map_err(unavailable)??;
    file.done("Uploaded")
}

async fn create_folder(visit: Visit, form: Form) -> PageResult {
    let (above, location) = Location::of_new(Scope::Volumes, &form)?;
    let (volume, above) = open(&visit, &above).await?;
    let entry = Entry::new(above.number, location.split().1)?;
    let new = NewInode::plain(FileKind::Folder, 0o755, (above.uid, above.gid));
    volume.change(Change::Create { entry, new }).await?;
    done(&location.join(b"/").link(b""), "Created.")
}

async fn delete(visit: Visit, form: Form) -> PageResult {
    let location = Location::of(Scope::Volumes, &form)?;
    location.require_write(&visit)?;
    let (folder, name) = location.split();
    let (volume, folder) = open(&visit, &folder).await?;
    let entry = Entry::new(folder.number, name)?;
    let inode = volume.find(&entry).await?.ok_or(Fault::NotFound)?;
    location.confirm_deletion(&form, inode.size, |page| page)?;
    volume.change(Change::Remove { entry, is_folder: location.is_folder() }).await?;
    location.done("Deleted")
}
