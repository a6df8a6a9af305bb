//! The HTTP API of a binary cache: its files, and who may use them.
//!
//! Invariants: Nix remembers a 404 for an hour, so only the leader's answer gives one; a caller without a right
//! cannot tell a private cache from an absent one.

use std::sync::Arc;

use aspen_api::kv::Consistency;
use aspen_api::service::{Origin, Services};
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_listener::{Access, Credentials, HttpListener, Refusal, Web};
use aspen_nix::limits::MAX_NARINFO_BYTES;
use aspen_nix::{AddNixPath, CheckNixAccess, NarInfo, NixAccess, PathHash, STORE_DIR, Sha256};
use aspen_part::TokenPolicy;
use aspen_table::Txn;
use aspen_transfers::{Transfer, Transfers};
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Request, State};
use axum::http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use net_listener::Listener;
use tokio::time::timeout;

use crate::download::Encoding;
use crate::limits::{NIX_LOOKUP_TIMEOUT, NIX_RIGHT_CHECK_INTERVAL};
use crate::rows::{self, CACHES, CacheRow, PATHS, USES};
use crate::{Caches, unavailable};

/// A file of a cache.
#[derive(Clone, Copy)]
enum File {
    CacheInfo,
    NarInfo(PathHash),
    /// An archive as the cache names it.
    Archive(PathHash, Sha256, Encoding),
    /// An archive as an uploader names it.
    Upload,
    /// Such as a build log.
    Other,
}

impl File {
    fn parse(url: &str) -> Result<Self, ApiError> {
        if let Some(name) = url.strip_prefix("nar/") {
            let (name, encoding) = name
                .strip_suffix(".zst")
                .map_or((name, Encoding::Plain), |name| (name, Encoding::Zstd));
            return Ok(match name.strip_suffix(".nar").and_then(|name| name.split_once('-')) {
                Some((path, hash)) => Self::Archive(path.parse()?, hash.parse()?, encoding),
                None => Self::Upload,
            });
        }
        Ok(match url.strip_suffix(".narinfo") {
            Some(hash) => Self::NarInfo(hash.parse()?),
            None if url == "nix-cache-info" => Self::CacheInfo,
            None => Self::Other,
        })
    }
}

/// One HTTP request.
pub(crate) struct Call {
    pub(crate) caches: Arc<Caches>,
    pub(crate) cache: String,
    /// Below the cache.
    pub(crate) url: String,
    pub(crate) head: Parts,
    services: Services,
}

/// A cache that the caller may read.
pub(crate) struct Opened {
    pub(crate) cache: CacheRow,
    /// Has read the rows of the file.
    pub(crate) rows: Txn,
    /// `None` if the caller has no right, and the cache is public.
    pub(crate) access: Option<NixAccess>,
}

/// Public caches need no token, so the handler checks all rights itself.
pub(crate) fn page(caches: Arc<Caches>) -> Web {
    let routes = Router::new().route("/{cache}/{*url}", get(answer).put(answer));
    Web::new("/nix", routes.layer(Extension(caches))).open_to(Access::Everyone)
}

async fn answer(
    State(services): State<Services>,
    Extension(caches): Extension<Arc<Caches>>,
    Path((cache, url)): Path<(String, String)>,
    request: Request,
) -> Response {
    let (head, body) = request.into_parts();
    let call = Call { caches, cache, url, head, services };
    call.answer(body).await.unwrap_or_else(|error| {
        let code = error.code;
        let mut response = Refusal(error).into_response();
        if code.is_unavailable() {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        } else if code == ErrorCode::Unauthorized {
            let challenge = HeaderValue::from_static("Basic realm=\"nix\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    })
}

impl Call {
    async fn answer(&self, body: Body) -> Result<Response, ApiError> {
        crate::caches::check_name(&self.cache)?;
        let file = File::parse(&self.url)?;
        let late = |_| unavailable("the cluster's leader does not answer");
        let opened = timeout(NIX_LOOKUP_TIMEOUT, self.open(file)).await.map_err(late)??;
        if self.head.method == Method::PUT {
            return Box::pin(self.put(opened, file, body)).await.map(IntoResponse::into_response);
        }
        match file {
            File::CacheInfo => {
                let priority = opened.cache.about.settings.priority;
                let text =
                    format!("StoreDir: {STORE_DIR}\nWantMassQuery: 1\nPriority: {priority}\n");
                Ok(([(CONTENT_TYPE, "text/x-nix-cache-info")], text).into_response())
            }
            File::NarInfo(path) => self.narinfo(&opened, path).await,
            File::Archive(path, hash, encoding) => {
                self.archive(&opened, path, hash, encoding).await
            }
            // So Nix sends each archive, and never relies on an upload that is about to expire.
            File::Upload | File::Other => {
                Err(ApiError::new(ErrorCode::NotFound, "the cache has no such file"))
            }
        }
    }

    /// Sends a request with the caller's rights.
    async fn ask<R: aspen_api::Request>(&self, request: R) -> Result<R::Reply, ApiError> {
        let shown = Credentials::or_password(&self.head.headers);
        let ports = self.caches.site.ports;
        let has_none = shown.as_ref().is_ok_and(|shown| shown.token().is_none());
        match (ports.tokens.at(ports.host), has_none) {
            (Some(TokenPolicy::Ignored), _) | (Some(TokenPolicy::Optional), true) => {
                self.services.call(None, request).await
            }
            _ => {
                self.services
                    .of(Origin::Listener(HttpListener::NAME))
                    .call(shown?.token(), request)
                    .await
            }
        }
    }

    /// Checks the caller's right, and reads all rows of a file with one request.
    async fn open(&self, file: File) -> Result<Opened, ApiError> {
        let rows = self.caches.site.transactor().consistency(Consistency::Lease).begin();
        let mut keys = vec![CACHES.key(&self.cache)?];
        if let File::NarInfo(path) | File::Archive(path, ..) = file {
            let key = (self.cache.clone(), path);
            keys.extend([PATHS.key(&key)?, USES.key(&key)?]);
        }
        rows.load(keys).await?;
        let cache = rows::cache(&rows, &self.cache).await;
        let is_public = cache.as_ref().is_ok_and(|cache| cache.about.settings.is_public);
        // A netrc file has one token for each host, and that token may be for another cache.
        let access = match self.ask(CheckNixAccess { cache: self.cache.clone() }).await {
            Err(_) if is_public && self.head.method != Method::PUT => None,
            access => Some(access?),
        };
        Ok(Opened { cache: cache?, rows, access })
    }

    fn no_writer(&self) -> ApiError {
        let text = format!("an upload needs a token with nix-write:{}", self.cache);
        ApiError::new(ErrorCode::Forbidden, text)
    }

    /// Ends when the caller has lost its right to upload.
    pub(crate) async fn revoked(&self) -> ApiError {
        use ErrorCode::{Forbidden, Unauthorized};
        loop {
            tokio::time::sleep(NIX_RIGHT_CHECK_INTERVAL).await;
            match self.ask(CheckNixAccess { cache: self.cache.clone() }).await {
                Ok(access) if !access.may_write => return self.no_writer(),
                Err(error) if matches!(error.code, Forbidden | Unauthorized) => return error,
                _ => {}
            }
        }
    }

    async fn put(&self, opened: Opened, file: File, body: Body) -> Result<(), ApiError> {
        let Some(access) = opened.access.filter(|access| access.may_write) else {
            return Err(self.no_writer());
        };
        match file {
            File::Upload => self.upload(&opened.cache, access.team.as_deref(), body).await,
            File::NarInfo(path) => {
                let unread = |error| invalid(format!("cannot read the narinfo: {error}"));
                let bytes = to_bytes(body, MAX_NARINFO_BYTES).await.map_err(unread)?;
                let narinfo = String::from_utf8_lossy(&bytes).into_owned();
                if NarInfo::parse(&narinfo)?.0.path.hash != path {
                    return Err(invalid("the narinfo describes another path than its name says"));
                }
                self.ask(AddNixPath { cache: self.cache.clone(), narinfo }).await.map(drop)
            }
            File::CacheInfo | File::Archive(..) | File::Other => Err(invalid(
                "the cache takes only archives and narinfo files, and no logs, listings or realisations",
            )),
        }
    }

    pub(crate) fn transfer(&self, all: &Arc<Transfers>) -> Transfer {
        Transfer { all: all.clone(), client: self.head.extensions.get().cloned() }
    }
}
