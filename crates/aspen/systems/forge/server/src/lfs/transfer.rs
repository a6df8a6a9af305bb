//! Uploads and downloads of LFS objects. They count among the node's pushes and fetches.

use std::sync::Arc;

use aspen_api::team::{TeamName, scope};
use aspen_forge::{Repo, Role};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use net_blobs::Part;
use tokio::time::Instant;

use super::{Reply, checked_oid, checked_size, find, missing, repo_name, visitor};
use crate::edit::{retry, too_many_conflicts};
use crate::limits::{FORGE_RETRY_TIME, MAX_EDIT_ATTEMPTS};
use crate::{ApiResult, Forge, Person, conflict, rows};

type Named = Path<(String, String, String)>;

/// Writes the row of an object, unless its repository was removed. The repository's own row is written again,
/// since mirrors in other clusters watch it.
pub(crate) async fn record(forge: &Forge, repo: &Repo, oid: &str, data: Part) -> ApiResult<()> {
    let _lock = forge.lock(&repo.name).await;
    for _ in 0..MAX_EDIT_ATTEMPTS {
        let (row, txn) = forge.row(&repo.name, Instant::now() + FORGE_RETRY_TIME).await?;
        if row.repo.content_id != repo.content_id {
            return Err(conflict("the repository was removed or cleared during the upload"));
        }
        txn.set(&rows::LFS_OBJECTS, &(repo.content_id, oid.to_owned()), &data);
        txn.set(&rows::REPOS, &repo.name, &row);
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
    let person = visitor(forge, headers).await?;
    let name = repo_name(team, name)?;
    person.ensure(role, &name)?;
    checked_oid(oid)?;
    let repo = if role == Role::Write {
        forge.writable_repo(&name).await?
    } else {
        forge.git_repo(&name).await?
    };
    Ok((repo, person))
}

pub(super) async fn upload(
    State(forge): State<Arc<Forge>>,
    path: Named,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let (repo, person) = admit(&forge, &path, &headers, Role::Write).await?;
    let oid = &path.2;
    let _permit = forge.program.push_permit(person.quota_name()).await?;
    let (data, hold) = forge.receive_blob(body, &person, checked_size, Some(oid)).await?;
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
    Ok(forge.send_blob(data, &person).await?)
}
