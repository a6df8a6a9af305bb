//! Serves the raw contents of a repository's files over HTTP.
//!
//! Invariant: a browser shows a file only as plain text or as an image without scripts, and in a sandbox, which
//! has an origin of its own. It downloads all other files.

use aspen_forge_server::ApiResult;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::limits::MAX_SHOWN_FILE_BYTES;
use crate::read::{self, Kind};
use crate::url;
use crate::visit::{Visit, not_found};

pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const BYTES: &str = "application/octet-stream";
const SVG: &str = "image/svg+xml";

/// The type of a file whose name is that of an image.
pub(crate) fn image_type(path: &[u8]) -> Option<&'static str> {
    let dot = path.iter().rposition(|byte| *byte == b'.')?;
    match &path[dot + 1..].to_ascii_lowercase()[..] {
        b"png" => Some("image/png"),
        b"jpg" | b"jpeg" => Some("image/jpeg"),
        b"gif" => Some("image/gif"),
        b"webp" => Some("image/webp"),
        b"avif" => Some("image/avif"),
        b"svg" => Some(SVG),
        _ => None,
    }
}

/// A file that somebody else wrote.
pub(crate) fn respond(path: &[u8], kind: &'static str, body: Body) -> Response {
    // SVG can have scripts. An `img` element runs none, and shows the file although it is a download.
    let how = if [BYTES, SVG].contains(&kind) { "attachment" } else { "inline" };
    let name = format!("{how}; filename*=UTF-8''{}", url::encode(read::file_name(path)));
    let policy = "sandbox; default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    let headers = [(header::CONTENT_TYPE, kind), (header::CONTENT_SECURITY_POLICY, policy)];
    (headers, [(header::CONTENT_DISPOSITION, name)], body).into_response()
}

pub(crate) async fn file(mut visit: Visit, words: &[&str]) -> ApiResult<Response> {
    let open = visit.open().await?;
    let no_file = || not_found("only files can be downloaded");
    let location = read::location(&open, words).await?.ok_or_else(no_file)?;
    let entry = read::entry(&open.git, &location).await?;
    if matches!(entry.kind, Kind::Folder | Kind::Submodule) {
        return Err(no_file());
    }
    let start = read::blob(&open.git, entry.id, MAX_SHOWN_FILE_BYTES).await?;
    let other = if read::is_binary(&start.bytes) { BYTES } else { TEXT };
    let kind = image_type(&location.path).unwrap_or(other);
    if !start.is_cut {
        return Ok(respond(&location.path, kind, start.bytes.into()));
    }
    // The download may wait for its permit among the node's fetches. Other pages need not wait for it.
    drop((visit, start));
    let stream =
        open.git.call(["cat-file", "blob", &entry.id.to_string()]).stream("raw files").await?;
    let response = respond(&location.path, kind, Body::from_stream(stream));
    Ok(([(header::CONTENT_LENGTH, entry.bytes)], response).into_response())
}
