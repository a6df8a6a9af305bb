//! Streams the web console's file uploads and downloads within a memory budget.
//!
//! Invariant: a file gets its name only if its whole body has come, and the token is still valid then.

use std::io;
use std::sync::{Arc, LazyLock};

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_blobs::{BlobsError, Rights};
use aspen_console_ui::{PageResult, Visit, done, download};
use aspen_transfers::{Incoming, Outgoing, Reservation, Transfer, Transfers};
use axum::Extension;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::try_join;
use net_blobs::{BlobError, BlobHash, KeepOptions, Part};
use net_listener::Client;
use tokio::sync::mpsc::Sender;

use super::{check_name, file_link, info};
use crate::limits::TRANSFER_MIB;
use crate::mesh::{blobs, failed};

static TRANSFERS: LazyLock<Arc<Transfers>> =
    LazyLock::new(|| Arc::new(Transfers::new(TRANSFER_MIB)));

pub(super) fn transfer(client: Client) -> Transfer {
    Transfer { all: TRANSFERS.clone(), client: Some(client) }
}

pub(super) fn unavailable(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, error.to_string())
}

pub(super) async fn send(visit: Visit, Extension(client): Extension<Client>) -> PageResult {
    send_blob(&visit, client, visit.query.required("hash")?, &visit.query.bytes("name")).await
}

/// Answers with a blob, if the person may read blobs.
pub(crate) async fn send_blob(
    visit: &Visit,
    client: Client,
    hash: BlobHash,
    name: &[u8],
) -> PageResult {
    let blobs = blobs(visit, Rights::Read)?;
    let blob = info(visit, hash).await?;
    if blob.is_folder {
        return Err(failed(BlobError::IsFolder(hash)).into());
    }
    let memory = transfer(client).download(blob.bytes).await.map_err(unavailable)?;
    let (_, is_node) = blobs.piece(hash, hash).await.map_err(failed)?;
    send_part(visit, memory, Part { hash, bytes: blob.bytes, is_node }, name).await
}

/// Answers with a blob. The caller has checked the person's right to it.
pub(super) async fn send_part(
    visit: &Visit,
    memory: Reservation,
    data: Part,
    name: &[u8],
) -> PageResult {
    let bytes = Outgoing::start(&visit.site.blobs, data, 0..data.bytes, Some(memory)).await;
    let visit = Arc::new(visit.clone());
    let checked = bytes.map_err(unavailable)?.then(move |piece| {
        let visit = visit.clone();
        async move { visit.check_again().await.and(piece.map_err(unavailable)) }
    });
    download(name, data.bytes, Body::from_stream(checked))
}

pub(super) async fn pass_on(
    body: Body,
    to: Sender<io::Result<Bytes>>,
    memory: &mut Reservation,
) -> Result<(), ApiError> {
    let mut body = body.into_data_stream();
    while let Some(piece) = memory.wait(body.next()).await.map_err(unavailable)? {
        let piece = piece.map_err(|_| invalid("the upload was cut off. Try again"))?;
        memory.moved(piece.len());
        to.send(Ok(piece)).await.map_err(|_| unavailable("the member has ended the upload"))?;
    }
    Ok(())
}

pub(super) async fn receive(
    visit: Visit,
    Extension(client): Extension<Client>,
    body: Body,
) -> PageResult {
    let blobs = blobs(&visit, Rights::Write)?.with_free_space().await;
    let name: String = visit
        .query
        .optional("name")?
        .ok_or_else(|| invalid("uploads need JavaScript. Use: aspen blob put FILE"))?;
    check_name(&visit, &name)?;
    let mut memory =
        transfer(client).upload(body.size_hint().exact()).await.map_err(unavailable)?;
    let (sender, reader) = Incoming::channel();
    let store = async {
        let (data, ()) = try_join(
            async { Ok(blobs.send(reader).await.map_err(BlobsError::from)?) },
            pass_on(body, sender, &mut memory),
        )
        .await?;
        visit.check_again().await?;
        // A member may lower the copies of an existing name, but an upload must not. Three are usual.
        let copies = blobs.info(data.hash).await?.and_then(|blob| blob.names.get(&name).copied());
        let options = KeepOptions {
            name: name.clone(),
            replicas: copies.filter(|copies| *copies > 3).unwrap_or(0),
        };
        Ok::<_, BlobsError>(blobs.keep_part(data, &options).await?.hash)
    };
    done(&file_link("file", blobs.uploading(Box::pin(store)).await?, &name), "Uploaded.")
}
