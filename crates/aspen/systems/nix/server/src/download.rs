//! Serves narinfo files and archives.
//!
//! Invariant: an archive is found only through a path of its cache, never by a hash alone.

use std::ops::Range;

use aspen_api::ApiError;
use aspen_nix::{PathHash, Sha256};
use aspen_transfers::limits::MAX_SMALL_TRANSFER_BYTES;
use aspen_transfers::{Outgoing, SendError};
use axum::body::{Body, to_bytes};
use axum::http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::http::{Call, Opened};
use crate::rows::{PATHS, PathKey, PathRow, USES, no_path};
use crate::unavailable;

/// The bytes that a header asks for (RFC 9110); an empty range if there are none. `None` for a header that a
/// server may ignore, such as one with several ranges.
fn range(header: &str, len: u64) -> Option<Range<u64>> {
    Some(match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", count) => len.saturating_sub(count.parse().ok()?)..len,
        (first, "") => first.parse().ok()?..len,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(len),
    })
}

impl Call {
    /// Finds a path, and notes its use unless the last note is recent.
    async fn use_path(&self, opened: &Opened, key: &PathKey) -> Result<PathRow, ApiError> {
        let used = opened.rows.get(&USES, key).await?.ok_or_else(|| no_path(key))?;
        let age_ms = self.caches.now_ms().saturating_sub(used.used_at_ms);
        let is_due = age_ms >= opened.cache.about.settings.min_age_ms / 2;
        if is_due && opened.access.as_ref().is_some_and(|access| access.may_write) {
            // An uploader skips the paths that it finds, so they must be safe before it hears of them.
            let (transactor, hashes) = (self.caches.site.transactor(), [key.1]);
            let marked = transactor.run(|txn| self.caches.mark_used(txn, &key.0, &hashes));
            marked.await?.pop().flatten().ok_or_else(|| no_path(key))?;
        } else if is_due {
            self.caches.uses.add(key.clone());
        }
        opened.rows.get(&PATHS, key).await?.ok_or_else(|| no_path(key))
    }

    pub(crate) async fn narinfo(
        &self,
        opened: &Opened,
        path: PathHash,
    ) -> Result<Response, ApiError> {
        let key = (self.cache.clone(), path);
        let mut row = self.use_path(opened, &key).await?;
        if row.key != opened.cache.key {
            self.sign_again(opened, &key, &mut row).await?;
        }
        Ok(([(CONTENT_TYPE, "text/x-nix-narinfo")], row.info.to_text(&row.signatures))
            .into_response())
    }

    /// Adds the signature of the cache's new key. If the row is not stored, the next download signs again.
    async fn sign_again(
        &self,
        opened: &Opened,
        key: &PathKey,
        row: &mut PathRow,
    ) -> Result<(), ApiError> {
        row.signatures.truncate(1);
        row.signatures.insert(0, self.caches.sign(&opened.cache, &row.info).await?);
        row.key = opened.cache.key;
        opened.rows.set(&PATHS, key, row);
        let team = row.uploaded_by.as_deref().map(aspen_api::team::TeamName::new);
        if let Err(error) = aspen_api::team::scope(team, Box::pin(opened.rows.commit())).await {
            tracing::debug!(%error, "cannot store a new signature of a Nix path");
        }
        Ok(())
    }

    pub(crate) async fn archive(
        &self,
        opened: &Opened,
        path: PathHash,
        hash: Sha256,
    ) -> Result<Response, ApiError> {
        let key = (self.cache.clone(), path);
        let PathRow { info, data, .. } = self.use_path(opened, &key).await?;
        if info.nar_hash != hash {
            return Err(no_path(&key));
        }
        let len = data.bytes;
        let asked = self.head.headers.get(RANGE).and_then(|text| range(text.to_str().ok()?, len));
        let range = asked.clone().unwrap_or(0..len);
        if range.is_empty() {
            let whole = [(CONTENT_RANGE, format!("bytes */{len}"))];
            return Ok((StatusCode::RANGE_NOT_SATISFIABLE, whole).into_response());
        }
        let part =
            asked.map(|it| [(CONTENT_RANGE, format!("bytes {}-{}/{len}", it.start, it.end - 1))]);
        let status = if part.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        let length = [(CONTENT_LENGTH, range.end - range.start)];
        let Some(body) = self.body(opened, data, range).await? else {
            let text = "the archive is lost. Remove the path with `aspen-cli nix path rm`, and upload it again\n";
            return Ok((StatusCode::GONE, text).into_response());
        };
        let kind = [(CONTENT_TYPE, "application/x-nix-nar"), (ACCEPT_RANGES, "bytes")];
        Ok((status, kind, length, part, body).into_response())
    }

    /// `None` if all members answer, and none has the bytes.
    async fn body(
        &self,
        opened: &Opened,
        data: net_blobs::Part,
        range: Range<u64>,
    ) -> Result<Option<Body>, ApiError> {
        if self.head.method == Method::HEAD {
            return Ok(Some(Body::empty()));
        }
        let (caches, is_small) = (&self.caches, data.bytes <= MAX_SMALL_TRANSFER_BYTES as u64);
        let budget =
            if opened.access.is_some() { &caches.downloads } else { &caches.public_downloads };
        let reservation = match is_small {
            true => None,
            false => Some(self.transfer(budget).download(data.bytes).await.map_err(unavailable)?),
        };
        let body = match Outgoing::start(&caches.site.blobs, data, range, reservation).await {
            Ok(pieces) => Body::from_stream(pieces),
            Err(SendError::Lost(_)) => return Ok(None),
            Err(error) => return Err(unavailable(error)),
        };
        // The door charges a stranger less for a small body whose size it knows.
        Ok(Some(match is_small {
            true => to_bytes(body, MAX_SMALL_TRANSFER_BYTES).await.map_err(unavailable)?.into(),
            false => body,
        }))
    }
}
