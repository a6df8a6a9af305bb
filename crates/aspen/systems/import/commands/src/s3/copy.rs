//! Compares and copies one object.
//!
//! A copy has the ETag of its original in its metadata. That tells an outdated copy from an object that a
//! client has written here, and lets objects in parts be compared, whose ETags depend on the size of the parts.

use std::sync::atomic::Ordering;

use aspen_command::{Exit, Failure};
use bytes::Bytes;
use net_types::Progress;
use rusty_s3::Method;
use ureq::http::Response;

use super::bucket::{Bucket, Object, Parts, element};
use crate::http::header;
use crate::limits::{MAX_PARTS, PART_BYTES};

const SOURCE_ETAG: &str = "x-amz-meta-imported-etag";
/// The headers that S3 stores with an object, beside `x-amz-meta-*`.
const STORED: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

/// What the cluster has under the name of an object.
pub(super) enum Found {
    Missing,
    /// The same ETag, which is a checksum of the contents.
    Equal,
    /// A copy of this version, with its size.
    Copied,
    /// A copy of an older version, with this ETag.
    Outdated(String),
    /// What a client has written, with this ETag.
    Other(String),
}

/// Follows the ETag in the metadata, since a client that copies or edits an object keeps its metadata.
fn binding(key: &str, bytes: &str) -> String {
    format!("/{}", &blake3::hash(format!("{bytes} {key}").as_bytes()).to_hex()[..12])
}

pub(super) async fn compare(target: &Bucket, object: &Object) -> Result<Found, Failure> {
    let head = match target.send(Method::Head, &object.key, Parts::default()).await {
        Err(failure) if failure.exit == Exit::NotFound => return Ok(Found::Missing),
        head => head?,
    };
    let etag = header(&head, "etag");
    let has_size = header(&head, "content-length") == object.bytes.to_string();
    let original = header(&head, SOURCE_ETAG)
        .strip_suffix(&binding(&object.key, header(&head, "content-length")));
    Ok(match original.unwrap_or_default() {
        _ if has_size && etag.trim_matches('"') == object.etag => Found::Equal,
        "" => Found::Other(etag.to_owned()),
        original if has_size && original == object.etag => Found::Copied,
        _ => Found::Outdated(etag.to_owned()),
    })
}

/// The copy of an object from one bucket to another.
pub(super) struct Transfer<'t> {
    pub(super) source: &'t Bucket,
    pub(super) target: &'t Bucket,
    pub(super) object: &'t Object,
    /// The ETag of the object that it replaces. The copy fails if a client writes in the meantime.
    pub(super) replaces: Option<&'t str>,
    pub(super) progress: &'t Progress,
}

impl Transfer<'_> {
    fn part_bytes(&self) -> u64 {
        PART_BYTES.max(self.object.bytes.div_ceil(MAX_PARTS))
    }

    fn condition(&self) -> (&str, &str) {
        self.replaces.map_or(("if-none-match", "*"), |etag| ("if-match", etag))
    }

    /// Reads a part of the listed version.
    async fn read(&self, part: u64) -> Result<Response<Bytes>, Failure> {
        let Object { key, bytes, etag } = self.object;
        let start = part * self.part_bytes();
        let end = (start + self.part_bytes()).min(*bytes);
        let range = format!("bytes={start}-{}", end.saturating_sub(1));
        let headers = Vec::from_iter((end - start < *bytes).then_some(("range", range.as_str())));
        let answer = self
            .source
            .send(Method::Get, key, Parts { headers: &headers, ..Parts::default() })
            .await?;
        let is_listed = *bytes == 0 || header(&answer, "etag").trim_matches('"') == etag;
        if !is_listed || answer.body().len() as u64 != end - start {
            return Err(Failure::other("it changed during the import: repeat the import"));
        }
        self.progress.done.fetch_add(end - start, Ordering::Relaxed);
        Ok(answer)
    }

    pub(super) async fn run(&self) -> Result<(), Failure> {
        let key = &self.object.key;
        let (head, first) = self.read(0).await?.into_parts();
        let original = self.object.etag.clone() + &binding(key, &self.object.bytes.to_string());
        let mut headers = vec![(SOURCE_ETAG, original.as_str())];
        for name in head.headers.keys().map(|name| name.as_str()) {
            if STORED.contains(&name) || name.starts_with("x-amz-meta-") && name != SOURCE_ETAG {
                let value = str::from_utf8(head.headers[name].as_bytes());
                headers.push((
                    name,
                    value.map_err(|_| Failure::other(format!("its header {name} is no text")))?,
                ));
            }
        }
        if self.object.bytes <= self.part_bytes() {
            headers.push(self.condition());
            let whole = Parts { query: &[], headers: &headers, body: Some(first) };
            return self.target.send(Method::Put, key, whole).await.map(drop);
        }
        let start =
            Parts { query: &[("uploads", "")], headers: &headers, body: Some(Bytes::new()) };
        let upload = element(self.target.send(Method::Post, key, start).await?.body(), "UploadId");
        let result = self.upload(&upload, first).await;
        if result.is_err() {
            // The first failure tells more.
            let abort = Parts { query: &[("uploadId", &upload)], ..Parts::default() };
            let _ = self.target.send(Method::Delete, key, abort).await;
        }
        result
    }

    async fn upload(&self, upload: &str, first: Bytes) -> Result<(), Failure> {
        let key = &self.object.key;
        let mut first = Some(first);
        let mut parts = Vec::new();
        for part in 0..self.object.bytes.div_ceil(self.part_bytes()) {
            let body = match first.take() {
                Some(first) => first,
                None => self.read(part).await?.into_body(),
            };
            let number = (part + 1).to_string();
            let query = [("uploadId", upload), ("partNumber", &number)];
            let stored = self
                .target
                .send(Method::Put, key, Parts { query: &query, headers: &[], body: Some(body) })
                .await?;
            let etag = header(&stored, "etag");
            parts
                .push(format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"));
        }
        let body = format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", parts.concat());
        let end = Parts {
            query: &[("uploadId", upload)],
            headers: &[self.condition()],
            body: Some(body.into()),
        };
        // This request can fail after its status was sent.
        match element(self.target.send(Method::Post, key, end).await?.body(), "Code") {
            code if code.is_empty() => Ok(()),
            code => Err(Failure::other(format!("the upload failed with {code}"))),
        }
    }
}
