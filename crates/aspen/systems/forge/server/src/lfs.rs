//! Git LFS at `/git/TEAM/NAME.git/info/lfs`: the batch API and the basic transfer (`docs/api` of git-lfs).
//!
//! An object is a blob and a row of its repository. Downloads need the right to fetch, and uploads the right to
//! push.
//!
//! Invariants:
//! - A row is written only for bytes that have the SHA-256 in its key, and are as durable as a pack.
//! - A repository gets an object only from a person who has its bytes, even if another repository has it.
//! - No row is written after its repository was removed or cleared.

mod transfer;

use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::{RepoId, RepoName, Role};
use aspen_listener::OwnAddress;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use data_encoding::HEXLOWER;
use net_blobs::Part;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

pub(crate) use self::transfer::record;
use crate::limits::{
    GIT_REQUEST_TIME, MAX_LFS_ADDRESS_BYTES, MAX_LFS_BATCH_BYTES, MAX_LFS_BATCH_OBJECTS,
    MAX_LFS_OBJECT_BYTES,
};
use crate::quotas::UploadQuota;
use crate::{ApiResult, Forge, PasswordRefusal, Person, invalid, not_found, rows, too_large};

const JSON: &str = "application/vnd.git-lfs+json";

/// A refusal with a message that git-lfs prints.
struct LfsRefusal(ApiError);

impl From<ApiError> for LfsRefusal {
    fn from(error: ApiError) -> Self {
        Self(error)
    }
}

impl IntoResponse for LfsRefusal {
    fn into_response(self) -> Response {
        let body = json!({ "message": self.0.message }).to_string();
        let (mut head, _) = PasswordRefusal(self.0).into_response().into_parts();
        // This type would win over the one below, and git-lfs reads no message from plain text.
        head.headers.remove(header::CONTENT_TYPE);
        // The body of the request may be unread, which ends the connection. Git-lfs must not use it again.
        (head, [(header::CONTENT_TYPE, JSON), (header::CONNECTION, "close")], body).into_response()
    }
}

type Reply = Result<Response, LfsRefusal>;

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Operation {
    Download,
    Upload,
}

#[derive(Deserialize)]
struct Batch {
    operation: Operation,
    objects: Vec<Pointer>,
    transfers: Option<Vec<String>>,
    hash_algo: Option<String>,
}

#[derive(Deserialize)]
struct Pointer {
    oid: String,
    size: u64,
}

/// The routes below `/git`.
pub(crate) fn routes() -> Router<Arc<Forge>> {
    Router::new()
        .route("/{team}/{name}/info/lfs/locks", any(no_locks))
        .route("/{team}/{name}/info/lfs/locks/{*rest}", any(no_locks))
        .route("/{team}/{name}/info/lfs/objects/batch", post(batch))
        .route(
            "/{team}/{name}/info/lfs/objects/{oid}",
            get(transfer::download).put(transfer::upload),
        )
}

/// Git-lfs asks before each push, and continues after this answer.
async fn no_locks() -> LfsRefusal {
    LfsRefusal(not_found("locks of files are not supported"))
}

/// The caller. A refused token is `FORBIDDEN`: after `UNAUTHORIZED`, git-lfs sends it again without end.
async fn visitor(forge: &Forge, headers: &HeaderMap) -> ApiResult<Person> {
    forge.visitor(headers).await.map_err(|error| match error.code {
        ErrorCode::Unauthorized if headers.contains_key(header::AUTHORIZATION) => {
            ApiError::new(ErrorCode::Forbidden, error.message)
        }
        _ => error,
    })
}

pub(crate) fn checked_oid(oid: &str) -> ApiResult<&str> {
    if HEXLOWER.decode(oid.as_bytes()).is_ok_and(|hash| hash.len() == 32) {
        Ok(oid)
    } else {
        Err(invalid("the id of an LFS object is its SHA-256, in 64 hexadecimal digits"))
    }
}

pub(crate) fn checked_size(bytes: u64) -> ApiResult<u64> {
    if bytes <= MAX_LFS_OBJECT_BYTES {
        Ok(bytes)
    } else {
        Err(too_large(format!("an LFS object has at most {} GiB", MAX_LFS_OBJECT_BYTES >> 30)))
    }
}

fn missing() -> ApiError {
    not_found("the repository lacks the object; run \"git lfs push --all\" in a clone that has it")
}

fn repo_name(team: &str, name: &str) -> ApiResult<RepoName> {
    crate::http::name(&Path((team.to_owned(), name.to_owned())))
}

/// The data of the objects that a repository has.
pub(crate) async fn find(forge: &Forge, id: RepoId, oids: &[&str]) -> ApiResult<Vec<Option<Part>>> {
    let keys: Vec<_> = oids.iter().map(|oid| (id, (*oid).to_owned())).collect();
    rows::values(&forge.site.store, (&rows::LFS_OBJECTS, &keys), None).await
}

async fn read_batch(headers: &HeaderMap, body: Body) -> ApiResult<Batch> {
    // A browser sends a saved password by itself, but no form can send this type.
    let kind = headers.get(header::CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(JSON.as_bytes())) {
        return Err(invalid(format!("the Content-Type must be {JSON}")));
    }
    let large = || too_large(format!("a batch has at most {MAX_LFS_BATCH_OBJECTS} objects"));
    let bytes = timeout(GIT_REQUEST_TIME, to_bytes(body, MAX_LFS_BATCH_BYTES)).await;
    let batch: Batch = serde_json::from_slice(&bytes.ok().and_then(Result::ok).ok_or_else(large)?)
        .map_err(|error| invalid(format!("invalid batch: {error}")))?;
    let is_basic = batch.transfers.as_ref().is_none_or(|all| all.iter().any(|one| one == "basic"));
    if !is_basic || batch.hash_algo.as_ref().is_some_and(|hash| hash != "sha256") {
        return Err(invalid("only the transfer \"basic\" and the hash \"sha256\" are supported"));
    }
    if batch.objects.len() > MAX_LFS_BATCH_OBJECTS { Err(large()) } else { Ok(batch) }
}

/// What a client does next with one object. `objects` is the URL that has them all.
fn next_step(
    (operation, quota): (Operation, &UploadQuota),
    pointer: &Pointer,
    found: Option<Part>,
    objects: &str,
) -> Value {
    let link = json!({ "href": format!("{objects}/{}", pointer.oid) });
    let actions = match (operation, found) {
        (_, Some(part)) if part.bytes != pointer.size => {
            Err(invalid(format!("the object has {} bytes", part.bytes)))
        }
        (Operation::Download, Some(_)) => Ok(Some(json!({ "download": link }))),
        (Operation::Download, None) => Err(missing()),
        (Operation::Upload, Some(_)) => Ok(None),
        (Operation::Upload, None) => {
            let fits = checked_size(pointer.size).and_then(|bytes| quota.check(bytes));
            fits.map(|()| Some(json!({ "upload": link })))
        }
    };
    let mut step = json!({ "oid": pointer.oid, "size": pointer.size });
    match actions {
        Ok(Some(actions)) => step["actions"] = actions,
        Ok(None) => {}
        Err(error) => {
            let code = if error.code == ErrorCode::NotFound { 404 } else { 422 };
            step["error"] = json!({ "code": code, "message": error.message });
        }
    }
    step
}

async fn batch(
    State(forge): State<Arc<Forge>>,
    Path((team, name)): Path<(String, String)>,
    OwnAddress(own): OwnAddress,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let person = visitor(&forge, &headers).await?;
    let name = repo_name(&team, &name)?;
    person.ensure(Role::Read, &name)?;
    let Batch { operation, objects, .. } = read_batch(&headers, body).await?;
    let repo = if operation == Operation::Upload {
        person.ensure(Role::Write, &name)?;
        forge.writable_repo(&name).await?
    } else {
        forge.git_repo(&name).await?
    };
    let oids =
        objects.iter().map(|pointer| checked_oid(&pointer.oid)).collect::<ApiResult<Vec<_>>>()?;
    let found = find(&forge, repo.content_id, &oids).await?;
    // The answer repeats the address for each object.
    if own.len() > MAX_LFS_ADDRESS_BYTES {
        return Err(invalid("the Host of the request is too long").into());
    }
    let url = format!("{own}/git/{name}.git/info/lfs/objects");
    let quota = UploadQuota::of(&forge.site, person.team());
    let steps = objects
        .iter()
        .zip(found)
        .map(|(one, found)| next_step((operation, &quota), one, found, &url));
    let answer = json!({ "transfer": "basic", "objects": steps.collect::<Vec<_>>() });
    Ok(([(header::CONTENT_TYPE, JSON)], answer.to_string()).into_response())
}
