//! The bytes of LFS objects, on their way into blobs and out of them. They count among the node's pushes and
//! fetches, and are never whole in its memory.

use std::io::{self, Read};
use std::sync::Arc;

use aspen_api::team::{TeamName, scope};
use aspen_forge::{Repo, Role};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use bytes::{Buf, Bytes};
use data_encoding::HEXLOWER;
use futures_util::{StreamExt, stream};
use net_blobs::Part;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::{Reply, checked_oid, checked_size, find, missing, repo_name, visitor};
use crate::edit::{retry, too_many_conflicts};
use crate::limits::{FORGE_RETRY_TIME, GIT_PACK_TIME, MAX_EDIT_ATTEMPTS};
use crate::{ApiResult, Forge, Person, conflict, invalid, rows, too_large, unavailable};

type Named = Path<(String, String, String)>;

/// Reads checked pieces. An empty piece is the end; without it, reading fails, and no blob is kept.
struct Pieces {
    coming: mpsc::Receiver<Bytes>,
    next: Bytes,
    is_whole: bool,
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.next.is_empty() && !self.is_whole {
            self.next = self.coming.blocking_recv().ok_or(io::ErrorKind::InvalidData)?;
            self.is_whole = self.next.is_empty();
        }
        let length = buffer.len().min(self.next.len());
        self.next.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Passes a body on, and ends it only if it is the object.
async fn pass(body: Body, oid: &str, pieces: mpsc::Sender<Bytes>) -> ApiResult<()> {
    let (mut body, mut hash, mut bytes) = (body.into_data_stream(), Context::new(&SHA256), 0);
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(|_| invalid("the connection broke during the upload"))?;
        bytes = checked_size(bytes + piece.len() as u64)?;
        hash.update(&piece);
        if !piece.is_empty() && pieces.send(piece).await.is_err() {
            // The result of the blob says why it takes no more.
            return Ok(());
        }
    }
    if HEXLOWER.encode(hash.finish().as_ref()) != oid {
        return Err(invalid(
            "the SHA-256 of the bytes is not the id of the object; run \"git lfs fsck\"",
        ));
    }
    let _ = pieces.send(Bytes::new()).await;
    Ok(())
}

/// Writes the row of an object, unless its repository was removed. The repository's own row stays as it is, so
/// uploads do not overtake each other.
async fn record(forge: &Forge, repo: &Repo, oid: &str, data: Part) -> ApiResult<()> {
    for _ in 0..MAX_EDIT_ATTEMPTS {
        let (row, txn) = forge.row(&repo.name, Instant::now() + FORGE_RETRY_TIME).await?;
        if row.repo.content_id != repo.content_id {
            return Err(conflict("the repository was removed or cleared during the upload"));
        }
        txn.set(&rows::LFS_OBJECTS, &(repo.content_id, oid.to_owned()), &data);
        if retry(|| txn.commit()).await? {
            return Ok(());
        }
    }
    Err(too_many_conflicts())
}

async fn admit(
    forge: &Forge,
    path: &Named,
    headers: &HeaderMap,
    role: Role,
) -> ApiResult<(Repo, Person)> {
    let Path((team, name, oid)) = path;
    let (person, name) = (visitor(forge, headers).await?, repo_name(team, name)?);
    person.ensure(role, &name)?;
    checked_oid(oid)?;
    Ok((forge.repo(&name).await?, person))
}

pub(super) async fn upload(
    State(forge): State<Arc<Forge>>,
    path: Named,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let ((repo, person), oid) = (admit(&forge, &path, &headers, Role::Write).await?, &path.2);
    let _turn = forge.program.push_turn(person.share()).await?;
    let (pieces, coming) = mpsc::channel(4);
    let input = Pieces { coming, next: Bytes::new(), is_whole: false };
    let stored = forge.store_blob(input, person.team());
    let both = timeout(GIT_PACK_TIME, async { tokio::join!(pass(body, oid, pieces), stored) });
    let (passed, stored) =
        both.await.map_err(|_| too_large("the upload took more than an hour"))?;
    let (data, hold) = passed.and(stored)?;
    scope(person.team().map(TeamName::new), Box::pin(record(&forge, &repo, oid, data))).await?;
    hold.end().await;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn download(
    State(forge): State<Arc<Forge>>,
    path: Named,
    headers: HeaderMap,
) -> Reply {
    let (repo, person) = admit(&forge, &path, &headers, Role::Read).await?;
    let data =
        find(&forge, repo.content_id, &[&path.2]).await?.pop().flatten().ok_or_else(missing)?;
    let turn = forge.program.fetch_turn(person.share()).await?;
    let mut rest = forge.site.blobs.read_range(data, 0..data.bytes).boxed();
    // Until the first piece is sent, the client can still hear why there is none.
    let first = rest.next().await.transpose().map_err(|error| {
        unavailable(format!("cannot read the object: {error}. Start the members that are down"))
    })?;
    let pieces = stream::iter(first.map(Ok)).chain(rest).take_until(async move {
        let _turn = turn;
        sleep(GIT_PACK_TIME).await;
    });
    let head = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
        (header::CONTENT_LENGTH, data.bytes.to_string()),
    ];
    Ok((head, Body::from_stream(pieces)).into_response())
}
