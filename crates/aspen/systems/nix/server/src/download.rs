//! Serves narinfo files and archives.
//!
//! Invariant: an archive is found only through a path of its cache, never by a hash alone.

use std::ops::Range;

use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode};
use aspen_nix::{PathHash, Sha256};
use aspen_transfers::limits::MAX_SMALL_TRANSFER_BYTES;
use aspen_transfers::{Outgoing, SendError};
use axum::body::{Body, to_bytes};
use axum::http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::BlobError::{self, Incomplete, Malformed, NotFound};

use crate::http::{Call, Opened};
use crate::rows::{PATHS, PathKey, PathRow, USES, no_path};
use crate::{Caches, unavailable};

/// A level of zstd that only copies.
const COPY_LEVEL: i32 = -1_000;

/// How an archive is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// With its length, and in ranges.
    Plain,
    /// A zstd frame for each piece. Nix reads this one.
    Zstd,
}

async fn frame_of(piece: Bytes) -> Result<Bytes, BlobError> {
    let frame = net_task::spawn_blocking(move || {
        net_blobs::compress(&piece).map_or_else(|| zstd::bulk::compress(&piece, COPY_LEVEL), Ok)
    });
    Ok(frame.await.map_err(|error| BlobError::Storage(error.to_string()))??.into())
}

/// The bytes that a header asks for (RFC 9110); an empty range if there are none. `None` for a header that a
/// server may ignore, such as one with several ranges.
fn range(header: &str, len: u64) -> Option<Range<u64>> {
    Some(match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", count) => len.saturating_sub(count.parse().ok()?)..len,
        (first, "") => first.parse().ok()?..len,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(len),
    })
}

/// Notes that an archive is lost. After a failure, the next download notes it again.
async fn note_loss(caches: &Caches, key: &PathKey) {
    let txn = caches.site.transactor().begin();
    if let Ok(Some(row @ PathRow { is_lost: false, .. })) = txn.get(&PATHS, key).await {
        store(&txn, key, &PathRow { is_lost: true, ..row }).await;
    }
}

/// Tries once to write a row, in the quota of its uploader.
async fn store(txn: &aspen_table::Txn, key: &PathKey, row: &PathRow) {
    txn.set(&PATHS, key, row);
    let team = row.team.as_deref().map(TeamName::new);
    if let Err(error) = team::scope(team, Box::pin(txn.commit())).await {
        tracing::debug!(%error, "cannot update a Nix path");
    }
}

impl Call {
    /// Finds a path, and notes its use unless the last note is recent.
    async fn use_path(&self, opened: &Opened, key: &PathKey) -> Result<PathRow, ApiError> {
        let used = opened.rows.get(&USES, key).await?.ok_or_else(|| no_path(key))?;
        let age_ms = self.caches.now_ms().saturating_sub(used.used_at_ms);
        let is_due = age_ms >= opened.cache.about.settings.min_age_ms / 2;
        if is_due && opened.access.as_ref().is_some_and(|access| access.may_write) {
            // An uploader skips the paths that it finds, so they must be safe before it hears of them.
            let transactor = self.caches.site.transactor();
            let hashes = [key.1];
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
        let is_writer = opened.access.as_ref().is_some_and(|access| access.may_write);
        let is_listed = if row.data.is_some() {
            // A writer must miss a lost path, so that `nix copy` uploads it again.
            !(row.is_lost && is_writer)
        } else {
            // `nix copy` skips an upstream path that it finds. Readers must ask the upstream cache.
            is_writer && row.info.is_signed_by(&opened.cache.about.settings.upstream_keys)
        };
        if !is_listed {
            return Err(no_path(&key));
        }
        if row.data.is_some() && row.key != opened.cache.key {
            match self.sign_again(opened, &key, &mut row).await {
                // While the keys are sealed, the stored signatures still serve the clients that trust them.
                Err(error) if error.code == ErrorCode::ServiceUnavailable => {}
                signed => signed?,
            }
        }
        Ok(([(CONTENT_TYPE, "text/x-nix-narinfo")], row.info.to_text(&row.signatures))
            .into_response())
    }

    /// Signs with the cache's last two keys. If the row is not stored, the next download signs again.
    async fn sign_again(
        &self,
        opened: &Opened,
        key: &PathKey,
        row: &mut PathRow,
    ) -> Result<(), ApiError> {
        let mut signatures = Vec::new();
        for number in [opened.cache.key].into_iter().chain(opened.cache.previous_key) {
            signatures.push(match row.signatures.first() {
                Some(stored) if number == row.key => stored.clone(),
                _ => self.caches.sign(&self.cache, number, &row.info).await?,
            });
        }
        (row.key, row.signatures) = (opened.cache.key, signatures);
        store(&opened.rows, key, row).await;
        Ok(())
    }

    pub(crate) async fn archive(
        &self,
        opened: &Opened,
        path: PathHash,
        hash: Sha256,
        encoding: Encoding,
    ) -> Result<Response, ApiError> {
        let key = (self.cache.clone(), path);
        let PathRow { info, data, .. } = self.use_path(opened, &key).await?;
        let data = data.filter(|_| info.nar_hash == hash).ok_or_else(|| no_path(&key))?;
        let len = data.bytes;
        let is_plain = encoding == Encoding::Plain;
        let asked = self.head.headers.get(RANGE).filter(|_| is_plain);
        let asked = asked.and_then(|text| range(text.to_str().ok()?, len));
        let range = asked.clone().unwrap_or(0..len);
        if range.is_empty() {
            let whole = [(CONTENT_RANGE, format!("bytes */{len}"))];
            return Ok((StatusCode::RANGE_NOT_SATISFIABLE, whole).into_response());
        }
        let part =
            asked.map(|it| [(CONTENT_RANGE, format!("bytes {}-{}/{len}", it.start, it.end - 1))]);
        let status = if part.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        let length = is_plain.then(|| [(CONTENT_LENGTH, range.end - range.start)]);
        let ranges = is_plain.then_some([(ACCEPT_RANGES, "bytes")]);
        let Some(body) = self.body(opened, key.clone(), data, range, encoding).await? else {
            note_loss(&self.caches, &key).await;
            let text = "the archive is lost. Upload the path again with `nix copy --refresh`\n";
            return Ok((StatusCode::GONE, text).into_response());
        };
        let kind = [(CONTENT_TYPE, "application/x-nix-nar")];
        Ok((status, kind, ranges, length, part, body).into_response())
    }

    /// `None` if all members answer, and none has the bytes.
    async fn body(
        &self,
        opened: &Opened,
        key: PathKey,
        data: net_blobs::Part,
        range: Range<u64>,
        encoding: Encoding,
    ) -> Result<Option<Body>, ApiError> {
        if self.head.method == Method::HEAD {
            // A body of known size would announce a length of 0.
            let nothing = futures_util::stream::empty::<Result<Bytes, BlobError>>();
            return Ok(Some(Body::from_stream(nothing)));
        }
        let caches = &self.caches;
        let is_small = data.bytes <= MAX_SMALL_TRANSFER_BYTES as u64;
        let budget =
            if opened.access.is_some() { &caches.downloads } else { &caches.public_downloads };
        let reservation = if is_small {
            None
        } else {
            Some(self.transfer(budget).download(data.bytes).await.map_err(unavailable)?)
        };
        let shared = std::sync::Arc::new((caches.clone(), key));
        let watch = move |piece: Result<Bytes, BlobError>| {
            let shared = shared.clone();
            async move {
                if matches!(piece, Err(NotFound(_) | Incomplete(_) | Malformed(_))) {
                    Box::pin(note_loss(&shared.0, &shared.1)).await;
                }
                piece
            }
        };
        let blobs = &caches.site.blobs;
        let started = match encoding {
            Encoding::Plain => Outgoing::start(blobs, data, range, reservation).await,
            Encoding::Zstd => {
                let frames = blobs.read_range(data, range).and_then(frame_of);
                Outgoing::of(frames.boxed(), 0, reservation).await
            }
        };
        let body = match started {
            Ok(pieces) => Body::from_stream(pieces.then(watch)),
            Err(SendError::Lost(_)) => return Ok(None),
            Err(error) => return Err(unavailable(error)),
        };
        // The listener charges an unauthenticated client less for a small body whose size it knows.
        Ok(Some(if is_small {
            let max_bytes = zstd::zstd_safe::compress_bound(MAX_SMALL_TRANSFER_BYTES);
            to_bytes(body, max_bytes).await.map_err(unavailable)?.into()
        } else {
            body
        }))
    }
}
