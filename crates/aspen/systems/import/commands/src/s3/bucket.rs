//! A bucket on an S3 server: the source, or the cluster's own port.

use std::collections::VecDeque;

use aspen_command::{Exit, Failure};
use bytes::Bytes;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, Method, UrlStyle};
use ureq::http::Response;
use url::Url;

use crate::http::Http;

/// Life of a signature.
const SIGNATURE_SECONDS: u64 = 6 * 3_600;

pub(super) struct Bucket {
    address: rusty_s3::Bucket,
    credentials: Credentials,
    http: Http,
}

/// The parts of a request beside its method and its key.
#[derive(Default)]
pub(super) struct Parts<'p> {
    pub(super) query: &'p [(&'p str, &'p str)],
    pub(super) headers: &'p [(&'p str, &'p str)],
    pub(super) body: Option<Bytes>,
}

/// An object in a list.
pub(super) struct Object {
    pub(super) key: String,
    pub(super) bytes: u64,
    /// Without its quotes.
    pub(super) etag: String,
}

/// The text of the first XML element with a name.
pub(super) fn element(body: &[u8], name: &str) -> String {
    let text = String::from_utf8_lossy(body);
    let rest = text.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    rest.chars().take_while(|c| *c != '<' && !c.is_control()).take(300).collect()
}

impl Bucket {
    pub(super) fn new(
        server: Url,
        name: &str,
        region: &str,
        credentials: Credentials,
        authorities: &str,
    ) -> Result<Self, Failure> {
        let address =
            rusty_s3::Bucket::new(server, UrlStyle::Path, name.to_owned(), region.to_owned());
        let address =
            address.map_err(|error| Failure::usage(format!("invalid bucket {name:?}: {error}")))?;
        Ok(Self { address, credentials, http: Http::new(authorities)? })
    }

    /// Sends a request for an object, or for the bucket if the key is empty. A refusal is a failure.
    pub(super) async fn send(
        &self,
        method: Method,
        key: &str,
        parts: Parts<'_>,
    ) -> Result<Response<Bytes>, Failure> {
        // A URL would name another object.
        if key.split('/').any(|part| part == "." || part == "..") {
            return Err(Failure::other("its name has . or .. between slashes: copy it by hand"));
        }
        let [mut query, mut headers] = [parts.query, parts.headers].map(<[_]>::to_vec);
        query.sort_unstable();
        headers.sort_unstable();
        let url = rusty_s3::signing::sign(
            &jiff::Timestamp::now(),
            method,
            self.address.object_url(key),
            self.credentials.key(),
            self.credentials.secret(),
            self.credentials.token(),
            self.address.region(),
            SIGNATURE_SECONDS,
            query.iter().copied(),
            headers.iter().copied(),
        );
        let answer = self.http.send(method.to_str(), &url, &headers, parts.body).await?;
        let status = answer.status().as_u16();
        let (exit, advice) = match status {
            200..=299 => return Ok(answer),
            412 => return Err(Failure::other("it changed during the import: repeat the import")),
            301 | 307 => (Exit::Failed, " Check the address and --region"),
            401 | 403 => (Exit::Denied, " Check the access key, its rights, and the clock"),
            404 => (Exit::NotFound, ""),
            503 => (Exit::NotConnected, ""),
            _ => (Exit::Failed, ""),
        };
        let [code, message] = ["Code", "Message"].map(|name| element(answer.body(), name));
        let message = message.trim_end_matches('.');
        Err(Failure::new(
            exit,
            format!("{} answers {status} {code}: {message}.{advice}", self.address.base_url()),
        ))
    }

    /// Whether the bucket exists.
    pub(super) async fn exists(&self) -> Result<bool, Failure> {
        match self.send(Method::Head, "", Parts::default()).await {
            Err(failure) if failure.exit == Exit::NotFound => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    pub(super) fn list<'b>(&'b self, prefix: &'b str) -> Cursor<'b> {
        Cursor { bucket: self, prefix, page: VecDeque::new(), token: Some(String::new()) }
    }
}

/// The objects with a prefix, with one page in memory.
pub(super) struct Cursor<'b> {
    bucket: &'b Bucket,
    prefix: &'b str,
    page: VecDeque<Object>,
    /// Empty before the first page, and `None` after the last.
    token: Option<String>,
}

impl Cursor<'_> {
    pub(super) async fn next(&mut self) -> Result<Option<Object>, Failure> {
        while let Some(token) = self.token.take_if(|_| self.page.is_empty()) {
            let mut query =
                vec![("list-type", "2"), ("encoding-type", "url"), ("prefix", self.prefix)];
            query.extend((!token.is_empty()).then_some(("continuation-token", token.as_str())));
            let answer = self
                .bucket
                .send(Method::Get, "", Parts { query: &query, ..Parts::default() })
                .await?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(answer.body()));
            let address = self.bucket.address.base_url();
            let page = page.map_err(|_| {
                Failure::other(format!("{address} does not answer as S3 does. Check the port"))
            })?;
            self.token = page.next_continuation_token;
            self.page.extend(page.contents.into_iter().map(|it| Object {
                key: it.key,
                bytes: it.size.unwrap_or_default(),
                etag: it.etag.unwrap_or_default().trim_matches('"').to_owned(),
            }));
        }
        Ok(self.page.pop_front())
    }
}
