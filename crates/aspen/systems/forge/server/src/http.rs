//! Git's smart HTTP protocol (`gitprotocol-http`), at `/git/TEAM/NAME.git`.
//!
//! Fetches go to `git upload-pack` in the cache, in protocol version 0 or 2. The node speaks the protocol of
//! pushes itself (`receive.rs`), since their refs go to the store.
//!
//! Invariant: rights are checked before a body is read, and before git starts.

use std::io::Read;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::{RepoName, Role};
use aspen_listener::{Access, OwnAddress, Refusal, Web};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use flate2::read::GzDecoder;
use futures_util::TryStreamExt;
use tokio::time::timeout;

use crate::limits::{GIT_REQUEST_TIME, MAX_GIT_REQUEST_BYTES};
use crate::{ApiResult, Forge, GitCall, Person, invalid, not_found, packet, receive, too_large};

const FETCH: &str = "git-upload-pack";
const PUSH: &str = "git-receive-pack";

/// A refusal that makes git and browsers ask for a password where a token is missing.
#[derive(Debug)]
pub struct PasswordRefusal(pub ApiError);

impl From<ApiError> for PasswordRefusal {
    fn from(error: ApiError) -> Self {
        Self(error)
    }
}

impl IntoResponse for PasswordRefusal {
    fn into_response(self) -> Response {
        let is_asked = self.0.code == ErrorCode::Unauthorized;
        let mut response = Refusal(self.0).into_response();
        if is_asked {
            let challenge =
                HeaderValue::from_static("Basic realm=\"Aspen: your token is the password\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

type Reply = Result<Response, PasswordRefusal>;
type Named = Path<(String, String)>;

pub(crate) fn page(forge: Arc<Forge>) -> Web {
    let routes = Router::new()
        .route("/{team}/{name}", get(browse))
        .route("/{team}/{name}/info/refs", get(advertise))
        .route(&format!("/{{team}}/{{name}}/{FETCH}"), post(fetch))
        .route(&format!("/{{team}}/{{name}}/{PUSH}"), post(push))
        .merge(crate::lfs::routes());
    let routes = routes
        .fallback(async || PasswordRefusal(not_found("repositories are at /git/TEAM/NAME.git")));
    // The forge checks tokens itself: git sends them as passwords.
    Web::new("/git", routes.with_state(forge)).open_to(Access::Everyone)
}

pub(crate) fn name(Path((team, name)): &Named) -> ApiResult<RepoName> {
    let name = format!("{team}/{}", name.strip_suffix(".git").unwrap_or(name));
    name.parse().map_err(|error: aspen_forge::InvalidName| not_found(error.to_string()))
}

/// The repository of a request and its caller, who may use a service there.
async fn admit(
    forge: &Forge,
    path: &Named,
    headers: &HeaderMap,
    service: &str,
) -> ApiResult<(RepoName, Person)> {
    let person = forge.visitor(headers).await?;
    let name = name(path)?;
    person.ensure(if service == PUSH { Role::Write } else { Role::Read }, &name)?;
    Ok((name, person))
}

fn respond(service: &str, kind: &str, body: Body) -> Response {
    let kind = (header::CONTENT_TYPE, format!("application/x-{service}-{kind}"));
    ([kind, (header::CACHE_CONTROL, "no-cache".to_owned())], body).into_response()
}

fn is_version_2(headers: &HeaderMap) -> bool {
    let options = headers.get("git-protocol").and_then(|options| options.to_str().ok());
    options.is_some_and(|options| options.split(':').any(|option| option == "version=2"))
}

/// `git upload-pack` in the cache of a repository, which is up to date.
async fn upload_pack(
    forge: &Arc<Forge>,
    name: &RepoName,
    headers: &HeaderMap,
    more: &[&str],
) -> ApiResult<GitCall> {
    let call = forge.open(name).await?.git.upload_pack(&[&["--stateless-rpc"], more].concat());
    Ok(if is_version_2(headers) { call.variable("GIT_PROTOCOL", "version=2") } else { call })
}

/// The body of a request that is read whole: a fetch, or a compressed push.
async fn whole(headers: &HeaderMap, body: Body) -> ApiResult<Bytes> {
    let large = || {
        too_large(format!(
            "the request is incomplete, or has more than {MAX_GIT_REQUEST_BYTES} bytes"
        ))
    };
    let bytes = timeout(GIT_REQUEST_TIME, to_bytes(body, MAX_GIT_REQUEST_BYTES)).await;
    let bytes = bytes.ok().and_then(Result::ok).ok_or_else(large)?;
    match headers.get(header::CONTENT_ENCODING).map(HeaderValue::as_bytes) {
        None => Ok(bytes),
        Some(b"gzip" | b"x-gzip") => {
            let inflated = crate::on_disk(move || {
                let mut plain = Vec::new();
                let limit = MAX_GIT_REQUEST_BYTES as u64 + 1;
                Ok(GzDecoder::new(&bytes[..]).take(limit).read_to_end(&mut plain).map(|_| plain))
            });
            let plain = inflated.await?.map_err(|_| invalid("the request is not valid gzip"))?;
            if plain.len() > MAX_GIT_REQUEST_BYTES { Err(large()) } else { Ok(plain.into()) }
        }
        Some(_) => Err(invalid("only gzip is supported as Content-Encoding")),
    }
}

/// A browser sends a saved password by itself, but no form can send this type.
fn ensure_type(headers: &HeaderMap, service: &str) -> ApiResult<()> {
    let wanted = format!("application/x-{service}-request");
    if headers.get(header::CONTENT_TYPE).is_some_and(|kind| *kind == wanted) {
        Ok(())
    } else {
        Err(invalid(format!("the Content-Type must be {wanted}")))
    }
}

/// Leads from the address of a clone to the pages of the repository.
pub(crate) async fn browse(path: Named) -> Reply {
    Ok(Redirect::to(&format!("/repos/{}", name(&path)?)).into_response())
}

async fn advertise(
    State(forge): State<Arc<Forge>>,
    path: Named,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Reply {
    let asked = query
        .iter()
        .flat_map(|query| query.split('&'))
        .find_map(|pair| pair.strip_prefix("service="));
    let service = asked.filter(|service| [FETCH, PUSH].contains(service));
    let service = service.ok_or_else(|| invalid("only git's smart HTTP protocol is supported"))?;
    let (name, _) = admit(&forge, &path, &headers, service).await?;
    let mut body = Vec::new();
    if service == PUSH || !is_version_2(&headers) {
        packet::put(&mut body, &format!("# service={service}"));
        body.extend(packet::FLUSH);
    }
    body.extend(match service {
        PUSH => receive::advertise(&forge, &name).await?,
        _ => upload_pack(&forge, &name, &headers, &["--advertise-refs"]).await?.bytes().await?,
    });
    Ok(respond(service, "advertisement", body.into()))
}

async fn fetch(
    State(forge): State<Arc<Forge>>,
    path: Named,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let (name, person) = admit(&forge, &path, &headers, FETCH).await?;
    ensure_type(&headers, FETCH)?;
    let permit = forge.program.fetch_permit(person.quota_name()).await?;
    let request = whole(&headers, body).await?;
    let output =
        upload_pack(&forge, &name, &headers, &[]).await?.input(request).stream_in(permit).await?;
    Ok(respond(FETCH, "result", Body::from_stream(output)))
}

async fn push(
    State(forge): State<Arc<Forge>>,
    path: Named,
    OwnAddress(own): OwnAddress,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let (name, person) = admit(&forge, &path, &headers, PUSH).await?;
    ensure_type(&headers, PUSH)?;
    let permit = forge.program.push_permit(person.quota_name()).await?;
    let body = if headers.contains_key(header::CONTENT_ENCODING) {
        whole(&headers, body).await?.into()
    } else {
        body
    };
    let body = body.into_data_stream().map_err(|_| invalid("the connection broke during the push"));
    let pages = Some(format!("{own}/repos/{name}"));
    let report = receive::receive(forge, (name, person, pages), body, permit).await?;
    Ok(respond(PUSH, "result", Body::from_stream(report)))
}
